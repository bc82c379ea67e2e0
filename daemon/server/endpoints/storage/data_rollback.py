"""Job.RevertWithData: returns a job to an earlier version, and its volumes to a backup of that, in one switch."""

from collections.abc import Sequence
from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.base import Empty
from daemon.model.errors import Conflict, NotFound
from daemon.model.job import Job
from daemon.model.storage.local_data import leaves_anonymous_volume_unused
from daemon.model.storage.path_mounts import written_by_path
from daemon.model.storage.snapshots import Snapshot, taken_together
from daemon.model.storage.volume import DynamicVolume, anonymous_name
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.freezes import restored_together
from daemon.server.controllers.volumes.moves import backed_up_together
from daemon.server.controllers.volumes.repositories import stored_repository
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.jobs.rollbacks import rolled_back
from daemon.server.endpoints.jobs.versions import revert_entry
from daemon.state.commands import JobRegister
from daemon.state.job_versions import same_code
from daemon.state.state import State


class _Prepared(NamedTuple):
    plan: api.DataRevertPlan
    records: tuple[DynamicVolume, ...]
    entry: JobRegister


class DataRollbackEndpoints(Endpoints):
    """The handlers."""

    @handles(api.JOB_PLAN_DATA_REVERT)
    async def plan(self, request: api.DataRevertRequest, call: Call) -> api.DataRevertPlan:
        return self._prepare(request, call).plan

    @handles(api.JOB_REVERT_WITH_DATA)
    async def revert(self, request: api.DataRevertRequest, call: Call) -> Empty:
        """Begin the restore whose switch also registers the version."""
        prepared = self._prepare(request, call)
        return Empty(index=await self._leader().volumes.begin_with_revert(prepared.records, prepared.entry))

    def _prepare(self, request: api.DataRevertRequest, call: Call) -> _Prepared:
        """Raises: NotFound, InvalidInput, Conflict."""
        state = self._context.state
        job: Job = call.target
        call.require("host-volume-restore", job.namespace)
        _require_no_rollback(state, job)
        entry, revert = revert_entry(self._context, self._admission, request, call)
        earlier = revert.version
        written = _written_volumes(state, earlier)
        volumes = _one_set(state, _wanted(earlier, written, request.volumes))
        rows = {volume.name: stored_repository(state, volume) for volume in volumes}
        snapshots = _backup_of(state, earlier, volumes, request.snapshot)
        snapshot = snapshots[volumes[0].name]
        restored = {name: each.id for name, each in snapshots.items()}
        _require_change(state, job, earlier, snapshots)
        if entry.note is not None:
            entry = replace(entry, note=replace(entry.note, restored=restored))
        repositories = {name: row.key for name, row in rows.items() if row is not None}
        restore = api.VolumeRestoreRequest(id=volumes[0].id, snapshot=snapshot.id, in_place=True)
        records = self._leader().volumes.planner().restore(volumes, None, repositories, restore)
        writers = {job_id for volume in volumes for job_id in state.volumes.bound_jobs(volume)}
        plan = api.DataRevertPlan(
            index=state.index,
            volume_id=volumes[0].id,
            snapshot=snapshot,
            restored=tuple(volume.name for volume in volumes),
            kept=tuple(volume.name for volume in written if volume not in volumes),
            other_jobs=tuple(sorted(writers - {job.id})),
            warnings=revert.warnings,
        )
        return _Prepared(plan, records, entry)


def usual_backup(state: State, job: Job, earlier: Job) -> dict[str, Snapshot]:
    """By volume, the snapshots to which a rollback without options would return. Raises: Conflict."""
    _require_no_rollback(state, job)
    volumes = _one_set(state, _wanted(earlier, _written_volumes(state, earlier), ()))
    snapshots = _backup_of(state, earlier, volumes, "")
    _require_change(state, job, earlier, snapshots)
    return snapshots


def _require_change(state: State, job: Job, earlier: Job, snapshots: dict[str, Snapshot]) -> None:
    """Raises Conflict if the job has that code and that data already."""
    releases = state.releases(*job.key)
    is_restored = all(releases.restored.get(name) == snapshot.id for name, snapshot in snapshots.items())
    if is_restored and same_code(earlier, job):
        raise rolled_back(job, releases)


def _require_no_rollback(state: State, job: Job) -> None:
    """A repeated command follows the restore that the first has begun. Raises: Conflict."""
    for volume in state.volumes.all():
        is_restoring = (
            volume.step and volume.operation is not None and volume.operation.reverted_job == job.id
        )
        if is_restoring and volume.namespace == job.namespace and not volume.copy_of:
            raise Conflict(
                f'job "{job.id}" is being rolled back with its data; `encamp volume status {volume.id[:8]}` shows '
                "how far that is",
                reason="rolling_back",
                volume_id=volume.id,
            )


def _written_volumes(state: State, job: Job) -> list[DynamicVolume]:
    """The volumes in which this version of a job keeps data."""
    anonymous = {
        anonymous_name(job.id, group.name)
        for group in job.task_groups
        if group.keep_anonymous_volumes and not leaves_anonymous_volume_unused(group)
    }
    requests = (request for group in job.task_groups for request in group.volumes.values())
    names = {request.source or request.name for request in requests if not request.read_only}

    def is_written(volume: DynamicVolume) -> bool:
        if volume.name in anonymous:
            return True
        is_named = volume.name.partition("[")[0] in names
        is_mounted = is_named or any(written_by_path(group, volume) for group in job.task_groups)
        return is_mounted and job.id in state.volumes.bound_jobs(volume)

    return [
        volume for volume in state.volumes.all() if volume.namespace == job.namespace and is_written(volume)
    ]


def _wanted(job: Job, written: list[DynamicVolume], names: Sequence[str]) -> list[DynamicVolume]:
    """The volumes to restore. A name may lack the project's prefix. Raises: Conflict, NotFound."""
    volumes = [volume for volume in written if volume.backup is not None]
    if not volumes:
        raise Conflict(
            f'that version of job "{job.id}" writes to no volume with a backup block; `encamp help backups` shows how '
            "to add one"
        )
    by_name = {volume.name: volume for volume in volumes}
    full_names = [name if name in by_name else f"{job.id}-{name}" for name in names]
    for name, full_name in zip(names, full_names, strict=True):
        if full_name not in by_name:
            raise NotFound(
                f'job "{job.id}" writes to no volume "{name}" with a backup; -volume takes {", ".join(by_name)}'
            )
    return [volume for volume in volumes if volume.name in full_names or not names]


def _one_set(state: State, volumes: list[DynamicVolume]) -> list[DynamicVolume]:
    """Raises Conflict, unless one backup reads all of them."""
    together = {volume.key for volume in restored_together(state, backed_up_together(state, volumes[0]))}
    if apart := [volume.name for volume in volumes if volume.key not in together]:
        raise Conflict(
            f'the volumes "{volumes[0].name}" and "{apart[0]}" are not backed up together, so they cannot return in '
            "one pause. Add `-volume NAME` for the one that the release has damaged, and repeat the command for any "
            f"other: {', '.join(volume.name for volume in volumes)}"
        )
    return volumes


def _listings(state: State, volumes: Sequence[DynamicVolume]) -> dict[str, list[Snapshot]]:
    rows = {volume.name: stored_repository(state, volume) for volume in volumes}
    return {name: row.listed if row is not None else [] for name, row in rows.items()}


def _backup_of(
    state: State, earlier: Job, volumes: Sequence[DynamicVolume], wanted: str
) -> dict[str, Snapshot]:
    """By volume, the snapshots of the wanted backup, or else of the last one of that release. Raises: Conflict."""
    listings = _listings(state, volumes)
    name, own = next(iter(listings.items()))
    if wanted:
        candidates = [each for listing in listings.values() for each in listing if each.id == wanted[:8]]
    else:
        candidates = _of_release(state, earlier, volumes[0], own)
    for snapshot in candidates:
        if snapshot.backup_id and (snapshots := taken_together(listings, snapshot.backup_id)):
            return snapshots
    which = f"the snapshot {wanted}" if wanted else f"version {earlier.version}"
    raise Conflict(
        f"no backup of {', '.join(listings)} is known for {which}; choose one from `encamp volume backups {name}` "
        "with -snapshot. `encamp deploy -backup` takes one before a release"
    )


def _of_release(
    state: State, earlier: Job, volume: DynamicVolume, listed: Sequence[Snapshot]
) -> list[Snapshot]:
    """The snapshots with the data of a release before a deployment replaced it, the best first."""
    releases = state.releases(*earlier.key)
    number = releases.record(earlier.version).release
    deployment = releases.deployment_after(number)
    if deployment is not None and volume.name in deployment.backup:
        # an older one would give up more writes than the user expects
        return [snapshot for snapshot in listed if snapshot.id == deployment.backup[volume.name]]
    # after a revert, the same code runs on whatever that deployment has left
    until = deployment.version if deployment is not None else inf
    versions = {each.version for each in releases.records if each.release == number and each.version < until}
    row = stored_repository(state, volume)
    return [
        snapshot
        for snapshot in reversed(row.restorable if row is not None else [])
        if snapshot.cluster in state.volumes.writer.lineage
        and any(release.is_of(earlier) and release.version in versions for release in snapshot.releases)
    ]
