"""Which groups have no say in whether a change succeeds. Pure.

Theory: a change is judged by what it changes. A group that it leaves alone, and that fails already, says nothing about
it. That is decided once, before the change, so a group that breaks during the rollout is not excused.
"""

from daemon.health.availability import Assessor, Purpose
from daemon.jobspec.updates import leaves_alone
from daemon.model.alloc import AllocOutline
from daemon.model.enums import ClientStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.disruption import Availability
from daemon.model.scheduling.stops import StopReason
from daemon.model.storage.database import Activity
from daemon.state.job_versions import newest_stable
from daemon.state.state import State


def failing_bystanders(state: State, current: Job, changed: Job, now_ns: int) -> set[str]:
    """The names of the groups that fail now, and that the next version, `changed`, would leave as they are."""
    names = set()
    for group in current.task_groups:
        allocs = _instances(state, current, group)
        is_untouched = _is_untouched(state, changed, group, allocs)
        if group.once or not is_untouched or _is_being_released(state, current, group):
            continue
        assessor = Assessor(state, current, group, Purpose.UPDATE, now_ns)
        if any(_is_failing(assessor, alloc) for alloc in allocs):
            names.add(group.name)
    return names


def unprotected_databases(state: State, changed: Job) -> set[str]:
    """The databases that take writes but lack a standby, and that `changed` would leave as they are.

    Their clients need no standby, and a new one may take hours.
    """
    names = set()
    for group in changed.task_groups:
        row = state.databases.get(changed, group) if group.postgres is not None else None
        if row is None or not row.store.is_writable:
            continue
        is_untouched = _is_untouched(state, changed, group, _instances(state, changed, group))
        activities = [member.activity for member in row.store.members.values()]
        following = activities.count(Activity.STREAMING) if row.store.successors else 0
        if is_untouched and following < group.count - 1:
            names.add(group.name)
    return names


def needed_by_change(current: Job, changed: Job) -> set[str]:
    """The groups in the `depends_on` of those that the change restarts, which cannot start without them."""
    restarted = (
        group
        for group in changed.task_groups
        if group.count and not leaves_alone(current, changed, group.name)
    )
    dependencies = (dependency for group in restarted for dependency in changed.dependencies(group))
    return {dependency.group for dependency in dependencies if dependency.job in ("", changed.id)}


def _is_untouched(state: State, changed: Job, group: TaskGroup, allocs: list[AllocOutline]) -> bool:
    numbers = {alloc.job_version for alloc in allocs}
    versions = (state.job_version(*changed.key, number) for number in numbers)
    return all(leaves_alone(version, changed, group.name) for version in versions)


def _instances(state: State, job: Job, group: TaskGroup) -> list[AllocOutline]:
    """The allocations that run, or have failed and are not replaced."""
    allocs = (alloc for alloc in state.alloc_outlines(*job.key) if alloc.task_group == group.name)
    wanted = (alloc for alloc in allocs if not (alloc.server_terminal or alloc.next_allocation))
    return [alloc for alloc in wanted if not alloc.terminal or alloc.client_status is ClientStatus.FAILED]


def _is_being_released(state: State, job: Job, group: TaskGroup) -> bool:
    """A change takes the place of a deployment in progress, and must judge what that one has changed."""
    deployment = state.latest_deployment(*job.key)
    if deployment is None or not deployment.active or group.name not in deployment.task_groups:
        return False
    return not leaves_alone(newest_stable(state.job_versions(*job.key)), job, group.name)


def _is_failing(assessor: Assessor, alloc: AllocOutline) -> bool:
    """Also between two crashes."""
    if alloc.client_status is ClientStatus.FAILED:
        return True
    availability = assessor.of(alloc)
    if availability not in (Availability.STARTING, Availability.SETTLING):
        return availability is Availability.FAILING
    crash = assessor.condition(alloc).crash
    stop = alloc.predecessor_stop
    replaces_failed = stop is not None and stop.reason is StopReason.RESCHEDULE
    return alloc.is_unhealthy or replaces_failed or (crash is not None and crash.is_repeated)
