"""Chooses the one node of a job with `colocate`. Pure.

Theory: the job stays where its allocations are, even if that node is full or ineligible. It leaves only a node that is
lost or drained. A new node must suit every group and have room for all of them, although their dependencies may hold
most of them back for now. Nothing reserves that room meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from daemon.fleet.columns import Mask
from daemon.fleet.deltas import STATE_WORDS, amounts
from daemon.model.job import TaskGroup
from daemon.scheduler.context import PlanContext
from daemon.scheduler.fit.feasible import Check
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import CLOSED
from daemon.scheduler.usage import group_usage


def colocation(
    plan: PlanContext, first: TaskGroup, ranker_of: Callable[[TaskGroup, Mask | None], Ranker]
) -> Check:
    """The check that only that node passes. `first`: the group whose preferences choose among new nodes."""
    fleet, chosen = plan.fleet, plan.working.colocated
    row = _current(plan) if chosen is None else chosen
    if row < 0 and chosen is None:
        groups = [group for group in plan.job.task_groups if group.count]
        total = sum(np.array(amounts(group_usage(group)), dtype=np.int64) * group.count for group in groups)
        suitable = (plan.working.used + np.reshape(total, (-1, 1)) <= fleet.capacity).all(axis=0)
        for group in groups:
            suitable &= ranker_of(group, None).keys != CLOSED
        row = ranker_of(first, suitable).pick()
    plan.working.colocated = row
    mask = np.zeros(fleet.length, dtype=np.bool_)
    if row < 0:
        remedy = "add a node with the drivers, volumes, ports and room for all groups, or remove colocate"
        return Check("colocate", "no node suits all groups of the colocated job", mask, remedy)
    mask[row] = True
    name = fleet.names[row]
    return Check("colocate", f'the job is colocated on node "{name}"', mask, f'make room on node "{name}"')


def _current(plan: PlanContext) -> int:
    """The row of the job's newest allocation that stays on its node; -1: there is none."""
    allocs = [each for each in plan.input.allocs if not each.terminal and each.id not in plan.working.ended]
    for alloc in sorted(allocs, key=lambda each: -each.create_index):
        row = plan.working.row(alloc.node_id)
        if row >= 0 and STATE_WORDS[int(plan.fleet.state[row])] not in ("down", "disconnected", "draining"):
            return row
    return -1
