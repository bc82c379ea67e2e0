"""When backups are due, which steps they have, and which operations cannot continue. Pure."""

from __future__ import annotations

from daemon.jobspec.cron import next_launch_ns
from daemon.model.base import NS_PER_S
from daemon.model.policies import PeriodicConfig
from daemon.model.volume import BACKUP, MOVE, RESTORE, DynamicVolume, Step
from daemon.state.state import State

#: until a failed backup, or a failed move of a drain, is tried again.
BACKUP_RETRY_NS = 3600 * NS_PER_S
MOVE_RETRY_NS = 300 * NS_PER_S
#: between two moves of drains, so that the scheduler has placed the jobs of the first.
_SETTLE_NS = 2 * NS_PER_S


def backup_due_ns(volume: DynamicVolume, wall_ns: int) -> int:
    """The time of day of the next scheduled backup; 0: there is none."""
    policy, last = volume.backup, volume.operation
    if policy is None or not policy.cron:
        return 0
    if volume.backup_tried_ns > wall_ns + BACKUP_RETRY_NS:
        return wall_ns  # a clock was wrong
    due_ns = next_launch_ns(
        PeriodicConfig(specs=(policy.cron,), time_zone=policy.time_zone), volume.backup_tried_ns
    )
    # a backup that stops tasks is not repeated outside of its schedule
    if last is not None and last.kind == BACKUP and last.error and not policy.stop_tasks:
        return min(due_ns, volume.backup_tried_ns + BACKUP_RETRY_NS)
    return due_ns


def backup_steps(state: State, volume: DynamicVolume) -> tuple[Step, ...]:
    """Without a user there is no task for `before`, so the volume stays offline until its files are read."""
    assert volume.backup is not None
    if volume.backup.stop_tasks or (volume.backup.before and next(state.volumes.uses(volume), None) is None):
        return Step.CHECK, Step.WAIT, Step.STOP, Step.OFFLINE_BACKUP, Step.PRUNE
    return Step.CHECK, Step.BACKUP, Step.PRUNE


def obstacle(state: State, record: DynamicVolume) -> str:
    """Why the record's operation must fail; "" while it can continue."""
    operation, node = record.operation, state.node(record.node_id)
    assert operation is not None
    if record.copy_of and record.state_description:
        return f"the new directory was not created: {record.state_description}"
    is_needed = record.copy_of or operation.kind != RESTORE or Step.STOP in operation.steps
    # stopped jobs do not wait for an agent that has announced a restart
    is_awaited = node is not None and (node.lost or (node.is_absent and record.copy_of and record.is_offline))
    if is_needed and (node is None or is_awaited):
        return f"node {node.name if node else record.node_id[:8]} is unreachable"
    return ""


def next_for_drains(state: State, node_ids: list[str], now_ns: int) -> DynamicVolume | None:
    """The volume to move now. Only one move runs at a time, so that replicas of a database never stop together."""
    moves = [each.operation for each in state.volumes.all() if each.operation and each.operation.kind == MOVE]
    if any(each.steps or now_ns < each.modify_time_ns + _SETTLE_NS for each in moves):
        return None
    for node in filter(None, map(state.node, node_ids)):
        began_ns = node.last_drain.updated_at_ns if node.last_drain else 0
        for volume in state.volumes.to_drain(node.id):
            last = volume.operation
            has_failed = (
                last
                and last.kind == MOVE
                and last.error
                and last.modify_time_ns > max(began_ns, now_ns - MOVE_RETRY_NS)
            )
            if not volume.step and not has_failed:
                return volume
    return None
