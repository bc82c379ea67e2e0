"""Judges work that ends: whether it has succeeded, is stuck, or is overdue. Pure."""

from collections.abc import Iterable

from daemon.health.deadlines import Deadlines
from daemon.health.doubts import why_in_doubt
from daemon.jobspec.cron import next_launch_ns
from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, EvalStatus, JobStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.runs.completion import did_its_work
from daemon.model.runs.job_kinds import is_parent, is_system
from daemon.state.state import State

#: how long batch work may take to start.
START_NS = 600 * NS_PER_S
#: a launch of a frequent job may take this long, although that is more than its period.
_RUN_MIN_NS = 300 * NS_PER_S


def is_unfinished(state: State, job: Job) -> bool:
    """Whether a job that has ended has work that failed, was cut off by a drain, or gave up on its `depends_on`."""
    if job.run is not None:
        return not all(map(did_its_work, state.allocs_by_job(*job.key)))
    if job.has_dependencies:
        evals = (each for each in state.evals_by_job(*job.key) if each.status == EvalStatus.COMPLETE)
        newest = max(evals, key=lambda each: each.modify_index, default=None)
        if newest is not None and newest.abandoned:
            return True
    if not any(_may_be_unfinished(job, alloc) for alloc in state.alloc_outlines(*job.key)):
        return False
    allocs = sorted(state.allocs_by_job(*job.key), key=lambda alloc: alloc.create_index)
    latest = {(alloc.name, is_system(job) and alloc.node_id): alloc for alloc in allocs}
    return any(_may_be_unfinished(job, alloc) and not did_its_work(alloc) for alloc in latest.values())


def _may_be_unfinished(job: Job, alloc: AllocOutline) -> bool:
    if alloc.next_allocation or alloc.job_version != job.version:
        return False
    has_failed = alloc.client_status in (ClientStatus.FAILED, ClientStatus.LOST)
    return has_failed or alloc.desired_transition.migrate_disable_placement


def stuck_allocations(state: State, job: Job, deadlines: Deadlines) -> list[AllocOutline]:
    """Those that nothing observes, or whose main tasks have not started in time."""
    stuck = []
    for alloc in state.alloc_outlines(*job.key):
        group = job.group(alloc.task_group)
        if alloc.terminal or group is None:
            continue
        if why_in_doubt(state, alloc, group, deadlines):
            stuck.append(alloc)
        elif alloc.client_status is ClientStatus.RUNNING and len(group.tasks) == 1:
            continue
        elif deadlines.has_passed(alloc.create_time_ns + max(START_NS, _preparation_ns(alloc, group))):
            states = state.whole_alloc(alloc).task_states
            main = (states.get(task.name) for task in group.tasks if task.lifecycle is None)
            if not all(task is not None and task.started_at_ns for task in main):
                stuck.append(alloc)
    return stuck


def _preparation_ns(alloc: AllocOutline, group: TaskGroup) -> int:
    """A prestart task may do much of the work, and `max_run_duration` says how long that may take."""
    return group.max_run_duration_ns if alloc.client_status is ClientStatus.RUNNING else 0


def waits_in_vain(state: State, job: Job, deadlines: Deadlines) -> bool:
    """Whether it has long depended on a job that does not exist or is stopped, and so has no alert of its own."""
    if not job.has_dependencies or not deadlines.has_passed(job.submit_time_ns + START_NS):
        return False
    deadlines.check_again_in(10 * NS_PER_S)
    names = {each.job or job.id for group in job.task_groups for each in job.dependencies(group)}
    return any((other := state.job(job.namespace, name)) is None or other.stop for name in names)


def _launches(state: State, parent: Job, group_name: str) -> Iterable[Job]:
    """The launches of a job, unless none of them runs; or the scheduled runs of one of its groups."""
    if group_name:
        return (run for run in state.runs_of(*parent.key) if not run.is_one_off and run.group(group_name))
    children = state.children(*parent.key)
    if children is None or not children.by_status[JobStatus.RUNNING]:
        return ()
    return filter(None, (state.job(parent.namespace, id_) for id_ in children.ids))


def overdue_launch(state: State, parent: Job, deadlines: Deadlines, group_name: str = "") -> Job | None:
    """The oldest running launch of a periodic job or a scheduled group, if it has outlasted its period and has no
    limit of its own."""
    periodic = parent.schedules[group_name].periodic if group_name else parent.periodic
    if periodic is None:
        return None
    launches = _launches(state, parent, group_name)
    running = (each for each in launches if each.status is JobStatus.RUNNING and not is_parent(each))
    oldest = min(running, key=lambda each: each.create_index, default=None)
    if oldest is None or all(group.max_run_duration_ns for group in oldest.task_groups):
        return None
    if not deadlines.has_passed(oldest.submit_time_ns + _RUN_MIN_NS):
        return None
    launch_ns = state.calendar.day_ns(oldest.submit_time_ns)
    next_ns = next_launch_ns(periodic, launch_ns)
    if not next_ns:
        return None
    # a launch may have been forced just before a scheduled one
    period_ns = max(next_ns - launch_ns, next_launch_ns(periodic, next_ns) - next_ns)
    return oldest if deadlines.has_passed(oldest.submit_time_ns + period_ns) else None
