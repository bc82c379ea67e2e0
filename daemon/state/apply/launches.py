"""Apply: launches of periodic jobs, dispatches of parameterized ones, and the history of both. Pure.

Theory: the leader computes the times of launches, because only the leader has a clock and a time zone database. Whether
a launch is allowed is decided here, from the stored state: the parent exists and accepts launches, there was no launch
for this time, and no child is active when overlap is prohibited. So two leaders in a row launch only once.
"""

from msgspec.structs import replace

from daemon.model.enums import JobStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.runs.launch import RUNS_KEPT, Launches, Run
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state import since
from daemon.state.apply.draft import Draft, applies
from daemon.state.changes import Launched
from daemon.state.commands import JobDispatch, PeriodicLaunch


def plan_launches(draft: Draft, before: Job | None, job: Job, next_ns: int) -> None:
    """Store when a job is due, after it was registered or stopped. An unchanged schedule keeps its times."""
    _plan_schedules(draft, before, job)
    if job.periodic is None or job.parameterized_job is not None:
        return
    row = draft.tables.launches.get(job.key)
    resumed = before is None or before.stop
    if row is not None and not resumed and before is not None and before.periodic == job.periodic:
        draft.put(
            draft.tables.launches,
            replace(row, next_ns=0 if job.stop else row.next_ns, modify_index=draft.index),
        )
        return
    runs = row.runs if row is not None else ()
    planned = next_ns if job.periodic.enabled and not job.stop else 0
    last_ns = draft.day_ns
    if planned and draft.tables.feature_level >= since.CALENDAR:
        # the job was planned by the leader's clock, which may be a little behind
        last_ns = min(last_ns, planned - 1)
    draft.put(
        draft.tables.launches,
        Launches(
            namespace=job.namespace,
            job_id=job.id,
            last_ns=last_ns,
            next_ns=planned,
            runs=runs,
            last_success_ns=row.last_success_ns if row is not None else 0,
            modify_index=draft.index,
        ),
    )


def _plan_schedules(draft: Draft, before: Job | None, job: Job) -> None:
    """A new or changed schedule of a group counts from now on, and so does that of a job that was stopped."""
    table = draft.tables.schedules
    earlier = before.schedules if before is not None else {}
    for name in sorted(earlier.keys() - job.schedules.keys()):
        draft.remove(table, (*job.key, name))
    is_resumed = before is not None and before.stop
    for name, schedule in job.schedules.items():
        if is_resumed or earlier.get(name) != schedule:
            row = table.get((*job.key, name)) or Launches(namespace=job.namespace, job_id=job.id, group=name)
            draft.put(table, replace(row, last_ns=draft.day_ns, next_ns=0, modify_index=draft.index))


@applies(PeriodicLaunch)
def apply_launch(draft: Draft, command: PeriodicLaunch) -> None:
    """Launch a periodic job once, or record that this launch is skipped."""
    key = (command.namespace, command.job_id)
    parent = draft.tables.jobs.get(key)
    if parent is None or parent.periodic is None or parent.stop:
        draft.changes.result = NotFound(
            f"there is no periodic job {command.job_id} in namespace {command.namespace} that can be launched",
            job_id=command.job_id,
        )
        return
    row = draft.tables.launches.get(key) or Launches(namespace=parent.namespace, job_id=parent.id)
    if not command.forced and command.launch_ns <= row.last_ns:
        draft.changes.result = Conflict(
            f"job {parent.id} was launched for this moment or a later one already", job_id=parent.id
        )
        return
    row = row if command.forced else replace(row, last_ns=command.launch_ns, next_ns=command.next_ns)
    children = draft.tables.job_index.children(key)
    reason = command.skip
    if (
        not reason
        and parent.periodic.prohibit_overlap
        and not command.forced
        and children
        and children.active
    ):
        reason = "the previous launch is still running, and prohibit_overlap is set"
    child = None if reason else command.child
    run = Run(
        job_id=child.id if child is not None else "",
        launch_ns=command.launch_ns,
        forced=command.forced,
        outcome="skipped" if child is None else "",
        reason=reason,
    )
    if child is None:
        draft.put(draft.tables.launches, with_run(row, run, draft.index))
        draft.changes.result = Launched(skipped=reason)
        return
    existing = draft.tables.jobs.get(child.key)
    if existing is not None:
        draft.put(draft.tables.launches, replace(row, modify_index=draft.index))
        draft.changes.result = Launched(job_id=existing.id, existing=True, create_index=existing.create_index)
        return
    draft.put(draft.tables.launches, with_run(row, run, draft.index))
    add_child(draft, child, command.evaluation)


@applies(JobDispatch)
def apply_dispatch(draft: Draft, command: JobDispatch) -> None:
    """Register a dispatched child, unless its idempotency token belongs to an existing one."""
    child = command.child
    key = (child.namespace, child.parent_id)
    parent = draft.tables.jobs.get(key)
    if parent is None:
        draft.changes.result = NotFound(f"there is no job {key[1]} in namespace {key[0]}", job_id=key[1])
        return
    if parent.parameterized_job is None or parent.stop:
        what = "stopped" if parent.stop else "not parameterized"
        draft.changes.result = InvalidInput(
            f"job {parent.id} is {what}: it cannot be dispatched", job_id=parent.id
        )
        return
    children = draft.tables.job_index.children(key)
    token = child.dispatch_idempotency_token
    known = children.tokens.get(token) if children is not None and token else None
    existing = draft.tables.jobs.get((child.namespace, known or child.id))
    if existing is not None:
        evals = draft.tables.evals_of_job(existing.key)
        draft.changes.result = Launched(
            job_id=existing.id,
            existing=True,
            create_index=existing.create_index,
            eval_id=evals[0].id if evals else "",
        )
        return
    row = draft.tables.launches.get(key) or Launches(namespace=parent.namespace, job_id=parent.id)
    run = Run(job_id=child.id, launch_ns=draft.day_ns)
    draft.put(draft.tables.launches, replace(with_run(row, run, draft.index), last_ns=draft.day_ns))
    add_child(draft, child, command.evaluation)


def with_run(row: Launches, run: Run, index: int) -> Launches:
    return replace(row, runs=(run, *row.runs[: RUNS_KEPT - 1]), modify_index=index)


def add_child(draft: Draft, child: Job, evaluation: Evaluation | None) -> None:
    job = replace(
        child,
        version=0,
        status=JobStatus.RUNNING if child.periodic is not None else JobStatus.PENDING,
        create_index=draft.index,
        modify_index=draft.index,
        job_modify_index=draft.index,
    )
    draft.put_job(job)
    plan_launches(draft, None, job, 0)
    draft.summary_groups(job.key, [group.name for group in job.task_groups])
    if evaluation is not None:
        draft.put_eval(replace(evaluation, job_modify_index=draft.index))
    draft.changes.result = Launched(
        job_id=job.id,
        eval_id=evaluation.id if evaluation is not None else "",
        create_index=draft.index,
    )
