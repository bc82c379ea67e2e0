"""Allocations on silent nodes: which wait, which are replaced meanwhile, and which delay their group. Pure.

Theory: when a node is silent, its allocations become unknown and wait for `lost_after`; an evaluation runs at the end
of that time. With `replace`, such an allocation does not count meanwhile, and a replacement with the same name is
placed. Without `replace`, it keeps its place. A group with `stop_on_client_after` is different: its lost allocations
stop themselves after that time. Nothing of the group is placed before they must have stopped, so that two never run at
once.
"""

from dataclasses import dataclass, field

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.scheduler.reconcile.classify import lost_after_ns, node_lost
from daemon.scheduler.reconcile.facts import GroupFacts


@dataclass
class Away:
    """What the rest of the pass needs to know."""

    #: to be replaced, in addition to what is lost.
    unreplaced: list[Allocation] = field(default_factory=list)
    #: nothing of the group may be placed yet.
    hold: bool = False


def set_apart(at: GroupFacts) -> Away:
    """Record new unknown allocations, remove replaced ones from `untainted`, and say whether the group must wait."""
    group, sets, decision = at.group, at.sets, at.decision
    away = Away()
    until = at.job.input.now_ns + lost_after_ns(group.disconnect)
    decision.unknown = [(until, alloc) for alloc in sets.disconnecting]
    replaced = group.disconnect is not None and group.disconnect.replace
    waiting = [
        alloc
        for alloc in (*sets.untainted, *sets.disconnecting)
        if alloc in sets.disconnecting or alloc.client_status == ClientStatus.UNKNOWN
    ]
    for alloc in waiting:
        counted = not replaced or at.deployment.is_canary(alloc) or _is_about_to_report(at, alloc)
        if counted and alloc not in sets.untainted:
            sets.untainted.append(alloc)
        elif not counted:
            sets.untainted = [other for other in sets.untainted if other.id != alloc.id]
            decision.ignored += alloc not in sets.disconnecting
            if not alloc.next_allocation:
                away.unreplaced.append(alloc)
    _hold_back(at, away)
    return away


def _is_about_to_report(at: GroupFacts, alloc: Allocation) -> bool:
    """True when an unknown allocation's node is back and nothing has replaced it: a replacement would run beside it."""
    node = at.job.nodes.get(alloc.node_id)
    if node is None or node.silent or node_lost(node) or alloc.next_allocation:
        return False
    return not any(each.name == alloc.name and each.id != alloc.id for each in at.sets.untainted)


def _hold_back(at: GroupFacts, away: Away) -> None:
    limit_ns, now_ns = at.group.self_stop_limit_ns, at.job.input.now_ns
    if limit_ns is None:
        return
    at.decision.delayed = [(now_ns + limit_ns, alloc) for alloc in at.sets.lost]
    before = [each for each in at.sets.ignored if each.is_lost_without_replacement and each.followup_eval_id]
    due = [
        alloc
        for alloc in before
        if alloc.followup_eval_id == at.job.input.evaluation.id or now_ns >= alloc.away_since_ns + limit_ns
    ]
    away.hold = bool(at.decision.delayed) or len(due) < len(before)
    if not away.hold:
        away.unreplaced.extend(due)
