"""When backups are due, which steps they have, and which operations must wait or cannot continue. Pure."""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from typing import NamedTuple

from daemon.health.availability import Purpose, group_availability
from daemon.health.budget import Budget
from daemon.health.conditions import condition_of, is_paused
from daemon.health.vacancies import SETTLE_NS, waits_for_volume
from daemon.jobspec.cron import next_launch_ns
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType, NodeStatus, TaskStateName
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.health import migrate_rules
from daemon.model.policies import PeriodicConfig
from daemon.model.scheduling.disruption import Availability
from daemon.model.scheduling.stops import StopReason
from daemon.model.storage.volume import BACKUP, MOVE, DynamicVolume, Step
from daemon.server.controllers.volumes.databases import needs_base_backup
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: until a failed backup, or a failed move of a drain, is tried again.
BACKUP_RETRY_NS = 3600 * NS_PER_S
MOVE_RETRY_NS = 300 * NS_PER_S
#: until a backup with `stop_tasks` that was interrupted is tried again.
_INTERRUPTED_RETRY_NS = 900 * NS_PER_S
#: how long a scheduled backup waits for the disruption budget.
BACKUP_WAIT_NS = 3600 * NS_PER_S
STEPS_WITHOUT_STOP = Step.CHECK, Step.BACKUP, Step.PRUNE
STEPS_WITH_STOP = Step.CHECK, Step.UPLOAD, Step.WAIT, Step.PAUSED_BACKUP, Step.PRUNE
_RETURNING = (Availability.STARTING, Availability.SETTLING)


def backup_due_ns(volume: DynamicVolume, wall_ns: int) -> int:
    """The time of day of the next scheduled backup; 0: there is none."""
    policy = volume.backup
    last = volume.operation
    if policy is None or not policy.cron:
        return 0
    if volume.backup_tried_ns > wall_ns + BACKUP_RETRY_NS:
        return wall_ns  # a clock was wrong
    schedule = PeriodicConfig(specs=(policy.cron,), time_zone=policy.time_zone)
    due_ns = next_launch_ns(schedule, volume.backup_tried_ns)
    if last is None or last.kind != BACKUP or not last.error:
        return due_ns
    if not policy.may_stop:
        return min(due_ns, volume.backup_tried_ns + BACKUP_RETRY_NS)
    # tasks are stopped again only if that is likely to help, and only near the time that the user has chosen
    retry_ns = max(wall_ns, volume.backup_tried_ns + _INTERRUPTED_RETRY_NS)
    is_near_scheduled_time = next_launch_ns(schedule, retry_ns - BACKUP_RETRY_NS) <= volume.backup_tried_ns
    if last.is_scheduled and last.is_interrupted and is_near_scheduled_time:
        return min(due_ns, retry_ns)
    return due_ns


def backup_steps(state: State, volumes: Sequence[DynamicVolume]) -> tuple[Step, ...]:
    """The steps of a backup of these volumes, with a pause of their users if a policy needs one.

    A `before` command needs a running task. If there is none, the volumes are kept offline during the backup instead.
    """
    policies = [each.backup for each in volumes if each.backup and not needs_base_backup(state, each)]
    jobs = (state.job(user.namespace, user.job_id) for user in state.volumes.users(volumes, leaving=False))
    is_unused = all(job is not None and job.is_one_off for job in jobs)
    if not any(each.stop_tasks or (each.before and is_unused) for each in policies):
        return STEPS_WITHOUT_STOP
    return STEPS_WITH_STOP


class Obstacle(NamedTuple):
    why: str
    is_node_lost: bool = False


def obstacle(state: State, record: DynamicVolume) -> Obstacle | None:
    """Why the record's operation must fail; None while it can continue."""
    operation = record.operation
    node = state.node(record.node_id)
    assert operation is not None
    if record.copy_of and record.state_description:
        return Obstacle(f"the new directory was not created: {record.state_description}")
    if operation.is_forced and not record.copy_of:
        if node is not None and node.status == NodeStatus.READY:
            return Obstacle(f"node {node.name} has returned, and its data may be newer than the backup")
        return None
    if node is None:
        return Obstacle(f"node {record.node_id[:8]} is unreachable", is_node_lost=True)
    # stopped jobs do not wait for an agent that has announced a restart
    keeps_jobs_stopped = node.is_absent and record.copy_of and record.is_offline
    if node.lost or keeps_jobs_stopped:
        return Obstacle(f"node {node.name} is unreachable", is_node_lost=True)
    return None


def blocking_groups(
    state: State, users: Iterable[Allocation], now_ns: int, *, is_overdue: bool = False
) -> list[tuple[JobKey, str]]:
    """The (job, group) pairs whose disruption budget does not let these allocations stop now.

    An overdue backup ignores the budget, and waits only for replicas that other volume operations have stopped.
    """
    by_group: defaultdict[tuple[JobKey, str], list[Allocation]] = defaultdict(list)
    for user in users:
        by_group[(user.namespace, user.job_id), user.task_group].append(user)
    blocking = []
    for (key, name), allocs in by_group.items():
        job = state.job(*key)
        group = job.group(name) if job is not None and not job.stop else None
        if job is None or group is None or job.ends(group):
            continue
        budget = Budget(group_availability(state, job, group, Purpose.MOVE, now_ns))
        # the instances that share a volume can only stop together
        max_parallel = max(migrate_rules(group).max_parallel, len(allocs))
        own_replicas = {_replica(job, alloc) for alloc in allocs}
        absent = _absent_replicas(state, job, group, budget, now_ns) - own_replicas
        if is_overdue:
            is_allowed = not absent
        elif len(absent) >= max_parallel or any(_is_coming_up(alloc, budget) for alloc in allocs):
            is_allowed = False
        else:
            is_allowed = len(budget.reserve(allocs, max_parallel)) == len(allocs)
        if not is_allowed:
            blocking.append((key, name))
    return blocking


def _is_coming_up(alloc: Allocation, budget: Budget) -> bool:
    """Whether an instance runs but does not serve yet. A series of operations must not keep it from ever serving."""
    has_started = all(task.state is not TaskStateName.PENDING for task in alloc.task_states.values())
    return (
        alloc.began and has_started and not alloc.terminal and budget.status(alloc) is Availability.STARTING
    )


def _absent_replicas(state: State, job: Job, group: TaskGroup, budget: Budget, now_ns: int) -> set[str]:
    """The instances that a volume operation has stopped, and that are still on their way back."""
    allocs = [alloc for alloc in state.allocs_by_job(*job.key, brief=True) if alloc.task_group == group.name]
    history: defaultdict[str, list[Allocation]] = defaultdict(list)
    for alloc in sorted(allocs, key=lambda alloc: alloc.create_index):
        history[_replica(job, alloc)].append(alloc)
    absent = set()
    for replica, (*earlier, newest) in history.items():
        was_stopped = bool(earlier) and earlier[-1].stop_reason is StopReason.VOLUME
        is_judged = newest.is_healthy or newest.is_unhealthy
        is_returning = was_stopped and not is_judged and budget.status(newest) in _RETURNING
        is_in_pause = not newest.terminal and _is_paused(state, job, group, newest, budget)
        if is_returning or is_in_pause or waits_for_volume(state, job, group, newest, now_ns):
            absent.add(replica)
    return absent


def _is_paused(state: State, job: Job, group: TaskGroup, alloc: Allocation, budget: Budget) -> bool:
    """Whether a volume operation has paused the allocation, or it is starting again after such a pause."""
    requested = (volume for _, volume in state.volumes.asked_for(job, group, alloc.node_id, alloc.index))
    for volume in (*requested, *state.volumes.written_by_path(job, group, alloc.node_id)):
        if volume.is_offline or volume.step is Step.PAUSED_BACKUP:
            return True
    return budget.status(alloc) in _RETURNING and is_paused(condition_of(state, alloc, group))


def _replica(job: Job, alloc: Allocation) -> str:
    """What an allocation has in common with its replacements."""
    return alloc.node_id if job.type is JobType.SYSTEM else alloc.name


def next_for_drains(
    state: State, node_ids: list[str], now_ns: int, failing: Container[str]
) -> DynamicVolume | None:
    """The volume to move now. Only one move runs at a time, so one whose users may stop comes first.

    `failing`: the ids of the volumes that must not hold up the others.
    """
    moves = [each.operation for each in state.volumes.all() if each.operation and each.operation.kind == MOVE]
    if any(each.steps or now_ns < each.modify_time_ns + SETTLE_NS for each in moves):
        return None
    volumes = [volume for volume in _to_drain(state, node_ids, now_ns) if volume.id not in failing]
    for volume in volumes:
        if not blocking_groups(state, state.volumes.users([volume], leaving=True), now_ns):
            return volume
    # all must wait for a disruption budget. Begin one anyway, because its data is copied while its users run
    return next(iter(volumes), None)


def _to_drain(state: State, node_ids: list[str], now_ns: int) -> Iterator[DynamicVolume]:
    """The volumes of these nodes that can begin to move: they are idle, and no move of theirs has just failed."""
    for node_id in node_ids:
        node = state.node(node_id)
        if node is None or node.is_absent:
            continue
        began_ns = node.last_drain.updated_at_ns if node.last_drain else 0
        since_ns = max(began_ns, now_ns - MOVE_RETRY_NS)
        for volume in state.volumes.to_drain(node.id):
            if not volume.step and not _has_failed_to_move(volume, since_ns):
                yield volume


def _has_failed_to_move(volume: DynamicVolume, since_ns: int) -> bool:
    """Whether its move has failed since that time, for another reason than a lost node."""
    last = volume.operation
    if last is None or last.kind != MOVE or not last.error:
        return False
    return last.modify_time_ns > since_ns and not last.is_interrupted
