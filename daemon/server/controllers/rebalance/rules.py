"""Decides which moves of a rebalance begin and end now, and when an automatic one may start. Pure.

Theory: level-triggered, like a drain. A move begins when its allocation is marked with its new node; the scheduler then
replaces it there, or leaves it alone. It ends when the old allocation has stopped and the new one is healthy. A move
that no longer suits the cluster is skipped. An unhealthy replacement fails the whole rebalance, because its node may
break the next one, too.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from daemon.health.availability import Assessor, Purpose
from daemon.model.alloc import Allocation
from daemon.model.disruption import Availability
from daemon.model.enums import EvalStatus, NodeStatus
from daemon.model.health import health_rules
from daemon.model.policies import HOUR, MINUTE
from daemon.model.rebalance import CANCELED, FAILED, RUNNING, AutoRebalance, Move, Rebalance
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
CHANGED = "stopped or replaced meanwhile"
NODE_DOWN = "the planned node went down"
NO_ROOM = "the scheduler could not use the planned node"


@dataclass
class Step:
    """See `RebalanceStep`. `jobs`: those that need an evaluation."""

    begin: list[Move] = field(default_factory=list)
    ended: dict[str, str] = field(default_factory=dict)
    failure: str = ""
    jobs: dict[tuple[str, str], None] = field(default_factory=dict)


def step(state: State, row: Rebalance, now_ns: int) -> Step:
    """The next step of a rebalance that has moves left."""
    result = Step()
    for id_, since_ns in row.begun.items():
        old = state.alloc(id_)
        outcome = CHANGED if old is None else _outcome(state, old, since_ns, now_ns, result)
        if outcome is None and old is not None and row.status != RUNNING:
            outcome = "" if old.next_allocation else row.status
        if outcome is not None:
            result.ended[id_] = outcome
            if old is not None and not old.terminal:
                # stops a replacement that was started first
                result.jobs[old.namespace, old.job_id] = None
    halt = row.status if row.status != RUNNING else unrest(state, now_ns) if row.is_automatic else ""
    if halt:
        result.ended |= {each.alloc_id: halt for each in row.moves if each.alloc_id not in row.begun}
    elif not result.ended:
        _begin(state, row, now_ns, result)
    return result


def _outcome(state: State, old: Allocation, since_ns: int, now_ns: int, result: Step) -> str | None:
    """None: the move is in progress; "": it has succeeded; else why it has not."""
    job = state.job(old.namespace, old.job_id)
    group = job.group(old.task_group) if job is not None else None
    if job is None or group is None or job.stop or old.desired_transition.migrate:
        return CHANGED
    if (node := state.node(old.desired_transition.to_node)) is not None and node.status == NodeStatus.DOWN:
        return NODE_DOWN
    age_ns = now_ns - since_ns
    assessor = Assessor(state, job, group, Purpose.MOVE, now_ns)
    new = _replacement(state, old)
    if new is None:
        evaluations = state.evals_by_job(*job.key)
        is_pending = any(each.status == EvalStatus.PENDING and not each.wait_until_ns for each in evaluations)
        return CHANGED if old.terminal else None if is_pending and age_ns < 5 * MINUTE else NO_ROOM
    if new.is_unhealthy:
        problem = "is unhealthy"
    elif new.terminal or new.node_id != old.desired_transition.to_node:
        return CHANGED
    elif old.client_terminal and assessor.of(new) is Availability.AVAILABLE:
        return ""
    elif (
        rules := health_rules(job, group, "")
    ) and age_ns < rules.healthy_deadline_ns + group.stop_limit_ns + MINUTE:
        return None
    else:
        problem = "has not taken over in time"
    result.failure = f'the replacement of {old.name} on node "{new.node_name}" {problem}; '
    result.failure += f"see `encamp alloc status {new.id[:8]}`"
    return FAILED


def _replacement(state: State, old: Allocation) -> Allocation | None:
    if old.next_allocation:
        return state.alloc(old.next_allocation)
    there = state.allocs_by_node(old.desired_transition.to_node)
    # those of earlier attempts are older than the mark, and stopped
    found = (each for each in there if each.overlaps == old.id)
    return next(
        (each for each in found if each.create_index > old.modify_index or not each.server_terminal), None
    )


def _begin(state: State, row: Rebalance, now_ns: int, result: Step) -> None:
    """A move waits for earlier ones that leave its new node, because it may need their room."""
    moves = row.moves[:WINDOW]
    allocs = state.allocs_by_id([each.alloc_id for each in moves])
    busy = {
        (each.namespace, each.job_id, each.task_group) for each in allocs if each and each.id in row.begun
    }
    groups: dict[tuple[str, str, str], Movable] = {}
    left: set[str] = set()
    for move, alloc in zip(moves, allocs, strict=True):
        if len(row.begun) + len(result.begin) >= AT_ONCE:
            return
        waits = move.alloc_id in row.begun or move.node_id in left
        left.add(alloc.node_id if alloc is not None else "")
        if waits:
            continue
        job = state.job(alloc.namespace, alloc.job_id) if alloc is not None else None
        if (
            alloc is None
            or job is None
            or alloc.terminal
            or alloc.is_leaving
            or alloc.node_id == move.node_id
        ):
            result.ended[move.alloc_id] = CHANGED
            continue
        if (key := (*job.key, alloc.task_group)) not in groups:
            live = live_by_group(state, job)[alloc.task_group]
            groups[key] = movable(state, job, live, now_ns, is_automatic=row.is_automatic)
        found = groups[key]
        if found.at_once and any(each.id == alloc.id for each in found.allocs):
            groups[key] = found._replace(at_once=found.at_once - 1)
            busy.add(key)
            result.begin.append(move)
            result.jobs[job.key] = None
        elif key not in busy:
            result.ended[alloc.id] = found.reason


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
        if node.is_absent and (node.held or not node.lost or now_ns - node.status_updated_at_ns < LOSS_NS):
            return f'node "{node.name}" is unreachable'
    return ""


def pause(state: State, now_ns: int) -> str:
    """Why no automatic rebalance may start; "": one may."""
    last = state.table("rebalance").get("")
    if last is not None and last.status in (FAILED, CANCELED) and now_ns - last.modify_time_ns < HOUR:
        return "a rebalance has failed or was canceled in the last hour"
    return unrest(state, now_ns) or (
        "" if budget(state, now_ns) > 0 else "the budget of this hour is used up"
    )
