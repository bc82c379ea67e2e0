"""Decides which moves of a rebalance begin and end now, and when an automatic one may start. Pure.

Theory: level-triggered, like a drain. A move begins when its allocation is marked with its new node; the scheduler then
replaces it there, or leaves it alone. It ends when the old allocation has stopped and the new one is healthy. A move
that no longer suits the cluster is skipped. An unhealthy replacement fails the whole rebalance, because its node may
break the next one, too.
"""

from dataclasses import dataclass, field
from enum import Enum

from daemon.health.availability import Assessor, Purpose
from daemon.model.alloc import Allocation
from daemon.model.enums import EvalStatus, NodeStatus
from daemon.model.monitoring.health import health_rules
from daemon.model.policies import HOUR, MINUTE
from daemon.model.scheduling.disruption import Availability
from daemon.model.scheduling.rebalance import CANCELED, FAILED, RUNNING, AutoRebalance, Move, Rebalance
from daemon.scheduler.rebalance.movable import (
    Movable,
    live_by_group,
    movable,
)
from daemon.state.state import State

#: moves in progress at a time, and the moves that one step looks at.
AT_ONCE, WINDOW = 64, 512
#: how long a lost node pauses automatic rebalancing.
LOSS_NS = 10 * MINUTE
#: how long the scheduler may take to place the replacement.
_PLACEMENT_NS = 5 * MINUTE


class MoveOutcome(Enum):
    """How far a move is. The values of those that end it are stored, and shown as the reason for a skipped move."""

    IN_PROGRESS = "in progress"
    SUCCEEDED = ""
    CHANGED = "stopped or replaced meanwhile"
    NODE_DOWN = "the planned node went down"
    NO_ROOM = "the scheduler could not use the planned node"
    FAILED = FAILED


@dataclass
class Step:
    """See `RebalanceStep`. `jobs`: those that need an evaluation."""

    begin: list[Move] = field(default_factory=list)
    ended: dict[str, str] = field(default_factory=dict)
    failure: str = ""
    #: a set that keeps the order of insertion.
    jobs: dict[tuple[str, str], None] = field(default_factory=dict)

    def evaluate_job_of(self, alloc: Allocation) -> None:
        self.jobs[alloc.namespace, alloc.job_id] = None


def step(state: State, row: Rebalance, now_ns: int) -> Step:
    """The next step of a rebalance that has moves left."""
    result = Step()
    for alloc_id, since_ns in row.begun.items():
        old = state.alloc(alloc_id)
        if old is None:
            result.ended[alloc_id] = MoveOutcome.CHANGED.value
            continue
        outcome = _outcome(state, old, since_ns, now_ns, result)
        if outcome is not MoveOutcome.IN_PROGRESS:
            result.ended[alloc_id] = outcome.value
        elif row.status == RUNNING:
            continue
        elif old.next_allocation:
            # the rebalance has ended, but this move cannot be taken back any more
            result.ended[alloc_id] = MoveOutcome.SUCCEEDED.value
        else:
            result.ended[alloc_id] = row.status
        if not old.terminal:
            # the old allocation stays, so the scheduler must stop any replacement that it has started beside it
            result.evaluate_job_of(old)
    if reason := _halt_reason(state, row, now_ns):
        result.ended |= {move.alloc_id: reason for move in row.moves if move.alloc_id not in row.begun}
    elif not result.ended:
        _begin(state, row, now_ns, result)
    return result


def _halt_reason(state: State, row: Rebalance, now_ns: int) -> str:
    """Why no further move may begin, or ""."""
    if row.status != RUNNING:
        return row.status
    if row.is_automatic:
        return unrest(state, now_ns)
    return ""


def _outcome(state: State, old: Allocation, since_ns: int, now_ns: int, result: Step) -> MoveOutcome:
    """How far the move of an allocation is. If it has failed, this also sets `result.failure`."""
    job = state.job(old.namespace, old.job_id)
    group = job.group(old.task_group) if job is not None else None
    if job is None or group is None or job.stop or old.desired_transition.migrate:
        return MoveOutcome.CHANGED
    planned_node = state.node(old.desired_transition.to_node)
    if planned_node is not None and planned_node.status == NodeStatus.DOWN:
        return MoveOutcome.NODE_DOWN
    age_ns = now_ns - since_ns
    new = _replacement(state, old)
    if new is None:
        return _outcome_without_replacement(state, old, age_ns)
    if new.is_unhealthy:
        return _fail(result, old, new, "is unhealthy")
    if new.terminal or new.node_id != old.desired_transition.to_node:
        return MoveOutcome.CHANGED
    assessor = Assessor(state, job, group, Purpose.MOVE, now_ns)
    if old.client_terminal and assessor.of(new) is Availability.AVAILABLE:
        return MoveOutcome.SUCCEEDED
    rules = health_rules(job, group, "")
    if rules and age_ns < rules.healthy_deadline_ns + group.stop_limit_ns + MINUTE:
        return MoveOutcome.IN_PROGRESS
    return _fail(result, old, new, "has not taken over in time")


def _outcome_without_replacement(state: State, old: Allocation, age_ns: int) -> MoveOutcome:
    if old.terminal:
        return MoveOutcome.CHANGED
    evaluations = state.evals_by_job(old.namespace, old.job_id)
    is_pending = any(each.status == EvalStatus.PENDING and not each.wait_until_ns for each in evaluations)
    if is_pending and age_ns < _PLACEMENT_NS:
        return MoveOutcome.IN_PROGRESS
    return MoveOutcome.NO_ROOM


def _fail(result: Step, old: Allocation, new: Allocation, problem: str) -> MoveOutcome:
    advice = f"see `encamp alloc status {new.id[:8]}`"
    result.failure = f'the replacement of {old.name} on node "{new.node_name}" {problem}; {advice}'
    return MoveOutcome.FAILED


def _replacement(state: State, old: Allocation) -> Allocation | None:
    if old.next_allocation:
        return state.alloc(old.next_allocation)
    for alloc in state.allocs_by_node(old.desired_transition.to_node):
        if alloc.overlaps != old.id:
            continue
        is_of_earlier_attempt = alloc.create_index <= old.modify_index and alloc.server_terminal
        if not is_of_earlier_attempt:
            return alloc
    return None


def _begin(state: State, row: Rebalance, now_ns: int, result: Step) -> None:
    """Add the moves that may begin to `result`, and skip those that no longer can.

    A move waits for earlier ones that leave its new node, because it may need their room.
    """
    moves = row.moves[:WINDOW]
    allocs = state.allocs_by_id([each.alloc_id for each in moves])
    moving_groups = {
        (each.namespace, each.job_id, each.task_group) for each in allocs if each and each.id in row.begun
    }
    movable_by_group: dict[tuple[str, str, str], Movable] = {}
    earlier_source_nodes: set[str] = set()
    for move, alloc in zip(moves, allocs, strict=True):
        if len(row.begun) + len(result.begin) >= AT_ONCE:
            return
        waits_for_room = move.node_id in earlier_source_nodes
        earlier_source_nodes.add(alloc.node_id if alloc is not None else "")
        if move.alloc_id in row.begun or waits_for_room:
            continue
        job = state.job(alloc.namespace, alloc.job_id) if alloc is not None else None
        if alloc is None or job is None or _is_obsolete(move, alloc):
            result.ended[move.alloc_id] = MoveOutcome.CHANGED.value
            continue
        group_key = (*job.key, alloc.task_group)
        if group_key not in movable_by_group:
            live = live_by_group(state, job)[alloc.task_group]
            movable_by_group[group_key] = movable(state, job, live, now_ns, is_automatic=row.is_automatic)
        movable_now = movable_by_group[group_key]
        if movable_now.at_once and any(each.id == alloc.id for each in movable_now.allocs):
            movable_by_group[group_key] = movable_now._replace(at_once=movable_now.at_once - 1)
            moving_groups.add(group_key)
            result.begin.append(move)
            result.evaluate_job_of(alloc)
        elif group_key not in moving_groups:
            # no move of its group is under way, so waiting would not help
            result.ended[alloc.id] = movable_now.reason


def _is_obsolete(move: Move, alloc: Allocation) -> bool:
    return alloc.terminal or alloc.is_leaving or alloc.node_id == move.node_id


def setting(state: State) -> AutoRebalance:
    """The stored setting of `-auto`."""
    return state.table("auto_rebalance").get("") or AutoRebalance()


def budget(state: State, now_ns: int) -> int:
    """How many automatic moves may begin now."""
    auto = setting(state)
    return auto.moves_per_hour - sum(each > now_ns - HOUR for each in auto.recent)


def unrest(state: State, now_ns: int) -> str:
    """Why no automatic move may begin; "": they may."""
    if not setting(state).moves_per_hour:
        return "automatic rebalancing is off"
    if state.active_deployments():
        return "a deployment is in progress"
    for node in state.nodes():
        if node.drain_strategy is not None:
            return f'node "{node.name}" is draining'
        is_long_gone = node.lost and not node.held and now_ns - node.status_updated_at_ns >= LOSS_NS
        if node.is_absent and not is_long_gone:
            return f'node "{node.name}" is unreachable'
    return ""


def pause(state: State, now_ns: int) -> str:
    """Why no automatic rebalance may start; "": one may."""
    last = state.table("rebalance").get("")
    if last is not None and last.status in (FAILED, CANCELED) and now_ns - last.modify_time_ns < HOUR:
        return "a rebalance has failed or was canceled in the last hour"
    if reason := unrest(state, now_ns):
        return reason
    if budget(state, now_ns) <= 0:
        return "the budget of this hour is used up"
    return ""
