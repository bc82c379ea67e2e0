"""What a rollback or a purge will do. Pure.

The command and the UIs show these same sentences.
"""

from collections.abc import Iterator, Sequence

from daemon.model.storage.kept_data import risk
from daemon.model.wording import some_names
lazy from daemon.api.deployments import DataRevertPlan, RollbackPlan
lazy from daemon.api.volumes import JobVolumesResponse


def kept_values_warning(names: Sequence[str]) -> str:
    return f"these values were different in that version, and stay as they are now: {some_names(names)}"


def restored_values_warning(names: Sequence[str]) -> str:
    return (
        f"that version differs only in these values, so their earlier ones return: {some_names(names)}. "
        "To keep them and return to earlier code, revert the job to a version of an earlier release"
    )


def rollback_warnings(plan: RollbackPlan, *, with_data: bool) -> Iterator[str]:
    if plan.kept_values:
        yield kept_values_warning(plan.kept_values)
    if plan.restored_values:
        yield restored_values_warning(plan.restored_values)
    if plan.data_at_risk and not with_data:
        yield f"{risk(plan.data_at_risk)}; go on only if the old image can read that"


def data_warnings(data: DataRevertPlan) -> Iterator[str]:
    if data.kept:
        yield f"these volumes are not restored, and keep their data: {', '.join(data.kept)}"
    if data.other_jobs:
        yield f"these jobs lose their writes there too: {', '.join(data.other_jobs)}"


def purge_obstacle(plan: JobVolumesResponse) -> str:
    """Why a purge with volumes must not begin; "" if it may."""
    for row in plan.volumes:
        if row.obstacle and not row.why_kept:
            return (
                f'nothing was changed, because the volume "{row.volume.name}" cannot be deleted: {row.obstacle}. '
                f"Try again later, or see `encamp volume status {row.volume.id[:8]}`"
            )
    return ""


def purge_steps(job_name: str, plan: JobVolumesResponse) -> Iterator[str]:
    if plan.job_exists:
        yield f'stop the job "{job_name}", and delete it with its versions and logs'
    if plan.values:
        yield f"delete the encrypted values {some_names(plan.values)}"
    if plan.has_results:
        yield "delete its results on the servers; `encamp batch results` fetches them before that"
    for row in sorted(plan.volumes, key=lambda row: bool(row.why_kept)):
        volume = row.volume
        what = f'an earlier copy of "{volume.copy_of}"' if volume.copy_of else f'the volume "{volume.name}"'
        if row.why_kept:
            yield f"keep {what} ({volume.id[:8]}), because {row.why_kept}"
        elif volume.plugin_id:
            yield f"delete {what} on {row.node_name}, with its data"
        else:
            yield f"deregister {what}, and leave {volume.host_path} on {row.node_name}"
    if any(row.volume.backup for row in plan.volumes):
        yield "keep the snapshots in the backup target"
