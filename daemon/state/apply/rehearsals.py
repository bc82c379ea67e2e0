"""Apply: begins rehearsals, and records how they go. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict, EncampError
from daemon.model.releases.rehearsal import JobRehearsals, Result, last_verdict, trimmed
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.jobs import add_version
from daemon.state.apply.uploads import removed_upload
from daemon.state.commands import RehearsalBegin, RehearsalsSchedule, RehearsalUpdate


def _row(draft: Draft, namespace: str, job_id: str) -> JobRehearsals:
    return draft.tables.rehearsals.get((namespace, job_id)) or JobRehearsals(
        namespace=namespace, job_id=job_id
    )


@applies(RehearsalBegin)
def apply_begin(draft: Draft, command: RehearsalBegin) -> None:
    """All of it, or nothing."""
    tables = draft.tables
    rehearsal = replace(command.rehearsal, create_index=draft.index)
    row = _row(draft, rehearsal.namespace, rehearsal.job_id)
    if refusal := _refusal(draft, row, command):
        draft.changes.result = refusal
        return
    add_version(draft, None, command.copy, None)
    for value in command.values:
        draft.put(tables.encrypted_values, value)
    for volume in command.volumes:
        draft.put_volume(volume)
    row = replace(row, rehearsals=trimmed((rehearsal, *row.rehearsals)))
    if rehearsal.is_scheduled:
        row = replace(row, counted_from_ns=rehearsal.day_ns)
    draft.put(tables.rehearsals, row)


def _refusal(draft: Draft, row: JobRehearsals, command: RehearsalBegin) -> EncampError | None:
    """The leader has found all that the rehearsal needs, but an earlier entry may have changed something since."""
    tables = draft.tables
    if row.active is not None:
        return Conflict(
            f'job "{row.job_id}" is being rehearsed already; `encamp job rehearse -status` follows that, and '
            "`-cancel` ends it"
        )
    is_gone = row.key not in tables.jobs or command.rehearsal.node_id not in tables.nodes
    is_taken = command.copy.key in tables.jobs or any(
        volume.key in tables.volumes for volume in command.volumes
    )
    if is_gone or is_taken:
        return Conflict(f'job "{row.job_id}" or its node has just changed; try again')
    if fault := key_fault(draft, *(value.secret for value in command.values)):
        return fault
    return removed_upload(draft, command.copy)


@applies(RehearsalUpdate)
def apply_update(draft: Draft, command: RehearsalUpdate) -> None:
    """A cancellation and the controller may both change it. The first one counts."""
    rehearsal = command.rehearsal
    row = _row(draft, rehearsal.namespace, rehearsal.job_id)
    active = row.active
    if active is None or (active.copy_id, active.stage) != (rehearsal.copy_id, command.before):
        draft.changes.result = Conflict(f'the rehearsal of job "{row.job_id}" has just changed; try again')
        return
    row = replace(row, rehearsals=(rehearsal, *row.rehearsals[1:]))
    if rehearsal.result is not Result.OPEN and last_verdict(row.rehearsals) is rehearsal:
        row = replace(row, refusal="")
    draft.put(draft.tables.rehearsals, row)
    copy = draft.tables.jobs.get((rehearsal.namespace, rehearsal.copy_id))
    if command.evaluation is not None and copy is not None:
        started = add_version(draft, copy, replace(copy, stop=False), None)
        draft.put_eval(replace(command.evaluation, job_modify_index=started.job_modify_index))


@applies(RehearsalsSchedule)
def apply_schedule(draft: Draft, command: RehearsalsSchedule) -> None:
    """The row stays as long as its copy, which nothing else would delete."""
    row = _row(draft, command.namespace, command.job_id)
    if row.key not in draft.tables.jobs and row.active is None:
        draft.remove(draft.tables.rehearsals, row.key)
        return
    row = replace(row, schedules=command.schedules, counted_from_ns=command.day_ns, refusal=command.refusal)
    draft.put(draft.tables.rehearsals, row)
