"""Finds the groups of a job whose `spread` is not met, although a rebalance could improve it. Pure."""

import numpy as np

from daemon.fleet.fleet import Fleet
from daemon.model.job import Job
from daemon.scheduler.rebalance.groups import Group, Tally
from daemon.scheduler.rebalance.movable import live_by_group, movable
from daemon.scheduler.working import Working
from daemon.state.state import State


def unmet_spreads(state: State, fleet: Fleet, job: Job, now_ns: int) -> list[str]:
    """The names of these groups."""
    live = live_by_group(state, job)
    if any(alloc.node_id not in fleet.row_of for allocs in live.values() for alloc in allocs):
        return []  # a node is gone, and the scheduler is about to replace its allocations
    rows = {name: [fleet.row_of[alloc.node_id] for alloc in allocs] for name, allocs in live.items()}
    working = Working(fleet, ())
    shared: dict[str, Tally] = {}
    unmet = []
    for spec in job.task_groups:
        if spec.name not in live or not (job.spreads or spec.spreads):
            continue
        allocs = movable(state, job, live[spec.name], now_ns, is_automatic=False).allocs
        sources = {fleet.row_of[alloc.node_id] for alloc in allocs}
        if sources and _can_improve(Group(job, spec, working, rows, shared), working, sources):
            unmet.append(spec.name)
    return unmet


def _can_improve(group: Group, working: Working, sources: set[int]) -> bool:
    fleet = working.fleet
    free = np.vstack((fleet.capacity - fleet.wanted, fleet.free_dynamic))
    has_room = np.logical_and.reduce(free >= np.array(group.ask)[:, None])
    for port in group.ports:
        has_room[working.rows_with_port(port)] = False
    # allocations with equal keys have the same options
    moves = {
        group.key(source, spread): (source, spread)
        for source in sources
        if fleet.ready[source]
        for spread in group.improvable(source)
    }
    for source, spread in moves.values():
        targets = group.preferred(source, spread) & has_room
        for closed in group.forbidden(source, may_gather=False):
            targets[closed] = False
        if targets.any():
            return True
    return False
