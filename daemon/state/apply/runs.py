"""Apply: starts and removes runs. Pure."""

from msgspec.structs import replace

from daemon.model.enums import JobStatus
from daemon.model.errors import Conflict, EncampError, NotFound
from daemon.model.job import Job
from daemon.model.releases.encrypted_env import EncryptedValue, value_keys
from daemon.model.runs.launch import Run
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.jobs import is_on_nodes, purge_with_evaluations
from daemon.state.apply.launches import add_child, with_run
from daemon.state.apply.run_stops import stop_run
from daemon.state.apply.uploads import removed_upload
from daemon.state.changes import Launched
from daemon.state.commands import OneOffLaunch, RunsRemove, ScheduledLaunch


@applies(OneOffLaunch)
def apply_one_off(draft: Draft, command: OneOffLaunch) -> None:
    """Register a one-off run, with the values of its own variables."""
    if refusal := _refusal(draft, command.run, command.values):
        draft.changes.result = refusal
        return
    for value in command.values:
        draft.put(draft.tables.encrypted_values, value)
    add_child(draft, command.run, command.evaluation)


@applies(ScheduledLaunch)
def apply_scheduled(draft: Draft, command: ScheduledLaunch) -> None:
    """Register the run of a schedule, or record that it is skipped because the last one has not ended."""
    tables = draft.tables
    job = command.run
    group_name = job.task_groups[0].name
    row = tables.schedules.get((job.namespace, job.parent_id, group_name))
    if row is None:
        draft.changes.result = NotFound(f"{job.parent_id}/{group_name} has no schedule any more")
        return
    if refusal := _refusal(draft, job, ()):
        draft.changes.result = refusal
        return
    if not command.forced:
        row = replace(row, last_ns=command.launch_ns, next_ns=command.next_ns, modify_index=draft.index)
    if (existing := tables.jobs.get(job.key)) is not None:
        draft.put(tables.schedules, row)
        draft.changes.result = Launched(job_id=existing.id, existing=True, create_index=existing.create_index)
        return
    previous = _unfinished_run(draft, job)
    if previous is not None and not is_on_nodes(draft, previous):
        # it has waited in vain, and may ask for a release that its job has left since
        stop_run(draft, previous)
        previous = None
    if previous is None:
        run = Run(job_id=job.id, launch_ns=command.launch_ns, forced=command.forced)
        draft.put(tables.schedules, with_run(row, run, draft.index))
        add_child(draft, job, command.evaluation)
    elif command.forced:
        draft.changes.result = Conflict(
            f"{job.parent_id}/{group_name} is still running; wait for it, or end it with "
            f"`encamp job stop {previous.id}`"
        )
    else:
        run = Run(launch_ns=command.launch_ns, outcome="skipped", reason="the previous run has not ended")
        draft.put(tables.schedules, with_run(row, run, draft.index))
        draft.changes.result = Launched(skipped=run.reason)


def _unfinished_run(draft: Draft, job: Job) -> Job | None:
    """An earlier run of the same schedule that has not ended on its node."""
    for other in draft.tables.runs_of((job.namespace, job.parent_id)):
        is_same_schedule = not other.is_one_off and other.task_groups[0].name == job.task_groups[0].name
        if is_same_schedule and (other.status is not JobStatus.DEAD or is_on_nodes(draft, other)):
            return other
    return None


def _refusal(draft: Draft, run: Job, new_values: tuple[EncryptedValue, ...]) -> EncampError | None:
    """The leader has found all that the run needs, but an earlier entry may have removed something since."""
    parent = draft.tables.jobs.get((run.namespace, run.parent_id))
    if parent is None or parent.stop:
        return Conflict(f'nothing was run, because job "{run.parent_id}" has just been stopped')
    if fault := key_fault(draft, *(value.secret for value in new_values)):
        return fault
    needed_keys = value_keys([run]) - {value.key for value in new_values}
    if not all(key in draft.tables.encrypted_values for key in needed_keys):
        return Conflict(f'nothing was run, because job "{run.parent_id}" has just changed; try again')
    return removed_upload(draft, run)


@applies(RunsRemove)
def apply_remove(draft: Draft, command: RunsRemove) -> None:
    """Remove one-off runs. One that is still on its node is stopped, and removed like a purged job."""
    for run in filter(None, map(draft.tables.jobs.get, command.runs)):
        if not run.is_one_off:
            continue
        if is_on_nodes(draft, run):
            stop_run(draft, run)
            draft.put(draft.tables.purges, run.key)
        else:
            purge_with_evaluations(draft, run)
