"""Apply: the values that wait for their job. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.encrypted_env import value_keys, value_names
from daemon.model.releases.env_overrides import WAITING_JOBS_MAX, WaitingEnv, without_overrides
from daemon.state import since
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.env import WaitingEnvPut
from daemon.state.job_index import JobKey
from daemon.state.scopes import Scopes


@applies(WaitingEnvPut)
def apply_put(draft: Draft, command: WaitingEnvPut) -> None:
    """Replace the row, and keep only the values that it names."""
    if (refusal := _refusal(draft, command)) is not None:
        draft.changes.result = refusal
        return
    for value in command.values:
        draft.put(draft.tables.encrypted_values, value)
    before = draft.tables.waiting_env.get(command.row.key)
    _replace_row(draft, replace(command.row, purged=before.purged if before is not None else None))


def keep_values(draft: Draft, job: Job) -> None:
    """Let the values of a job that is about to be purged wait for its next deployment, as its volumes do."""
    is_derived = job.parent_id or job.rehearsal is not None
    # each `batch run` brings its own
    has_values = job.env_overrides or (value_names(job) and not job.has_workspace)
    if draft.tables.feature_level < since.KEPT_VALUES or is_derived or not has_values:
        return

    def emptied(_: TaskGroup, task: Task) -> Task:
        secrets = tuple(template for template in task.templates if template.secret)
        return replace(
            task, config={}, env={}, meta={}, templates=secrets, artifacts=(), services=(), actions=()
        )

    purged = replace(
        without_overrides(job).with_tasks(emptied),
        files_id=None,
        mounts=None,
        plain_versions=None,
        plain_files={},
    )
    row = WaitingEnv(namespace=job.namespace, job_id=job.id, overrides=job.env_overrides, purged=purged)
    draft.put(draft.tables.waiting_env, row)


def forget_values_of(draft: Draft, key: JobKey) -> None:
    """Remove the values that wait for a job, unless it has just taken them."""
    _replace_row(draft, WaitingEnv(namespace=key[0], job_id=key[1]))


def forget_waiting_env(draft: Draft, namespace: str) -> None:
    """Remove the rows of a deleted namespace: whoever gets its name next must not inherit them."""
    for row in _rows_in(draft, namespace):
        forget_values_of(draft, row.key)


def _refusal(draft: Draft, command: WaitingEnvPut) -> EncampError | None:
    row = command.row
    if row.key in draft.tables.jobs:
        return Conflict(f'job "{row.job_id}" was deployed meanwhile; run the command again')
    if Scopes(draft.tables).namespace(row.namespace) is None:
        return NotFound(f"there is no namespace {row.namespace!r}; `encamp namespace list` lists them")
    others = {other.job_id for other in _rows_in(draft, row.namespace) if other.purged is None} - {row.job_id}
    if row.overrides and len(others) >= WAITING_JOBS_MAX:
        return InvalidInput(
            f"{len(others)} jobs of the namespace have values but were never deployed, such as {min(others)!r}; "
            "`encamp job stop -purge JOB` deletes the values of one"
        )
    return key_fault(draft, *(value.secret for value in command.values))


def _replace_row(draft: Draft, row: WaitingEnv) -> None:
    tables = draft.tables
    before = tables.waiting_env.get(row.key)
    if before is not None:
        used = value_keys(tables.versions(row.key)) | tables.job_index.launch_values.keys()
        for key in sorted(before.value_keys - row.value_keys - used):
            draft.remove(tables.encrypted_values, key)
    if row.overrides or row.purged is not None:
        draft.put(tables.waiting_env, row)
    else:
        draft.remove(tables.waiting_env, row.key)


def _rows_in(draft: Draft, namespace: str) -> list[WaitingEnv]:
    rows = (row for row in draft.tables.waiting_env.values() if row.namespace == namespace)
    return sorted(rows, key=lambda row: row.job_id)
