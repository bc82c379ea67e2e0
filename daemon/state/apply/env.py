"""Apply: the overrides that wait for their job. Pure."""

from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound
from daemon.model.releases.encrypted_env import value_key
from daemon.model.releases.env_overrides import WAITING_JOBS_MAX, WaitingEnv
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.env import WaitingEnvPut
from daemon.state.scopes import Scopes


@applies(WaitingEnvPut)
def apply_put(draft: Draft, command: WaitingEnvPut) -> None:
    """Replace the row, and keep only the values that it names."""
    if (refusal := _refusal(draft, command)) is not None:
        draft.changes.result = refusal
        return
    for value in command.values:
        draft.put(draft.tables.encrypted_values, value)
    _replace_row(draft, command.row)


def forget_waiting_env(draft: Draft, namespace: str) -> None:
    """Remove the rows of a deleted namespace: whoever gets its name next must not inherit them."""
    for job_id in _waiting_jobs(draft, namespace):
        _replace_row(draft, WaitingEnv(namespace=namespace, job_id=job_id))


def _refusal(draft: Draft, command: WaitingEnvPut) -> EncampError | None:
    row = command.row
    if row.key in draft.tables.jobs:
        return Conflict(f'job "{row.job_id}" was deployed meanwhile; run the command again')
    if Scopes(draft.tables).namespace(row.namespace) is None:
        return NotFound(f"there is no namespace {row.namespace!r}; `encamp namespace list` lists them")
    others = set(_waiting_jobs(draft, row.namespace)) - {row.job_id}
    if row.overrides and len(others) >= WAITING_JOBS_MAX:
        return InvalidInput(
            f"{len(others)} jobs of the namespace have values but were never deployed, such as {min(others)!r}; "
            "`encamp job stop -purge JOB` deletes the values of one"
        )
    return key_fault(draft, *(value.secret for value in command.values))


def _replace_row(draft: Draft, row: WaitingEnv) -> None:
    before = draft.tables.waiting_env.get(row.key)
    kept_ids = {override.value_id for override in row.overrides}
    stored_overrides = before.overrides if before is not None else ()
    for override in stored_overrides:
        if override.value_id not in kept_ids:
            draft.remove(draft.tables.encrypted_values, value_key(*row.key, override.value_id))
    if row.overrides:
        draft.put(draft.tables.waiting_env, row)
    else:
        draft.remove(draft.tables.waiting_env, row.key)


def _waiting_jobs(draft: Draft, namespace: str) -> list[str]:
    return sorted(row.job_id for row in draft.tables.waiting_env.values() if row.namespace == namespace)
