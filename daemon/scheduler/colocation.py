"""Chooses the one node of a job with `colocate`, which is also that of its runs. Pure.

Theory: the job stays where its allocations are, even if that node is full or ineligible. It leaves only a node that is
lost, or that a drain lets it leave. A new node must suit every group and have room for all of them, although their
dependencies may hold most of them back for now. Nothing reserves that room meanwhile.
"""

from collections.abc import Callable

import numpy as np

from daemon.fleet.columns import Ints, Mask
from daemon.fleet.deltas import STATE_WORDS, amounts
from daemon.model.job import Job, TaskGroup
from daemon.model.runs.one_off import Home
from daemon.model.storage.volume import data_nodes, source_of
from daemon.scheduler.context import PlanContext
from daemon.scheduler.fit.feasible import Check, present
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import CLOSED
from daemon.scheduler.usage import group_usage

#: the states of a node that a colocated job leaves.
_LEFT = ("down", "disconnected", "draining")


def colocation(
    plan: PlanContext, first: TaskGroup, ranker_of: Callable[[TaskGroup, Mask | None], Ranker]
) -> Check:
    """The check that only that node passes. `first`: the group whose preferences choose among new nodes."""
    chosen = plan.working.colocated
    row = _current(plan) if chosen is None else chosen
    if row < 0 and chosen is None:
        suitable = _missing(plan).max(axis=0) <= 0
        for group in (each for each in plan.job.task_groups if each.count):
            suitable &= ranker_of(group, None).keys != CLOSED
        row = ranker_of(first, suitable).pick()
    plan.working.colocated = row
    if row < 0:
        return _nowhere(plan)
    return _only_on(plan, row)


def beside_parent(plan: PlanContext, home: Home) -> Check:
    """The check of a run of a colocated job."""
    row = -1 if home.is_moving else plan.working.row(home.node_id)
    if row >= 0:
        return _only_on(plan, row)
    nowhere = np.zeros(plan.fleet.length, dtype=np.bool_)
    reason = "the colocated job is being moved or restored, or has lost its node"
    return Check("colocate", reason, nowhere, "wait until the job runs again")


def _only_on(plan: PlanContext, row: int) -> Check:
    fleet = plan.fleet
    mask = np.zeros(fleet.length, dtype=np.bool_)
    mask[row] = True
    name = fleet.names[row]
    return Check("colocate", f'the job is colocated on node "{name}"', mask, f'make room on node "{name}"')


def _total(job: Job) -> Ints:
    total: Ints = np.sum(
        [np.multiply(amounts(group_usage(each)), each.count) for each in job.task_groups], axis=0
    )
    return total


def _missing(plan: PlanContext) -> Ints:
    """By resource and node, how much more than is free all groups need together."""
    return plan.working.used + _total(plan.job).reshape(-1, 1) - plan.fleet.capacity


def _nowhere(plan: PlanContext) -> Check:
    """The check of a job that no node can take now."""
    fleet, missing = plan.fleet, _missing(plan)
    reason = "no node is feasible for all groups of the colocated job"
    remedy = "add a node with the drivers, volumes, ports and room for all groups, or remove colocate"
    for what, needed, lacks in zip(
        ("MHz of cpu", "MB of memory", "MB of disk"), _total(plan.job), missing, strict=False
    ):
        if fleet.alive.any() and (least := lacks[fleet.alive].min()) > 0:
            reason += f"; they need {needed} {what}, and at most {max(0, needed - least)} are free"
            remedy = f"request {least} {what} less, or {remedy}"
    nodes_by_volume = _nodes_by_volume(plan)
    if absent := [name for name, node_ids in nodes_by_volume.items() if not node_ids]:
        reason += f"; these host volumes do not exist: {', '.join(absent)}"
        remedy = "create the missing volumes on one node; for a Compose project, run its file again"
    elif nodes_by_volume and not set.intersection(*nodes_by_volume.values()):
        reason += f"; its host volumes are on different nodes: {', '.join(nodes_by_volume)}"
        remedy = "bring the volumes to one node with `encamp volume move`"
    # these nodes take no work anyway; they pass, so that the explanation names their state as the obstacle
    is_away = np.isin(fleet.state, [STATE_WORDS.index(each) for each in ("ineligible", *_LEFT)])
    return Check("colocate", reason, is_away & (missing.max(axis=0) <= 0), remedy)


def _nodes_by_volume(plan: PlanContext) -> dict[str, set[str]]:
    """For each dynamic host volume that the job needs, the ids of the nodes that have one of that name."""
    requests = (
        request for group in plan.job.task_groups if group.count for request in group.volumes.values()
    )
    names = {source_of(request, 0) for request in requests if request.type != "csi"}
    found = {}
    for name in sorted(names):
        is_static = present(plan.fleet, f"volume.{name}").any()
        if not is_static:
            found[name] = {volume.node_id for volume in plan.input.volumes if volume.name == name}
    return found


def _current(plan: PlanContext) -> int:
    """The row of the job's newest allocation that stays on its node; -1: there is none.

    Allocations of a version that was spread count last: the job gathers where the others are, or else at its data.
    """
    spread = {job.version for job in plan.input.old_jobs if job.uses_private_network}
    allocs = [each for each in plan.input.allocs if not each.terminal and each.id not in plan.working.ended]
    allocs.sort(key=lambda each: -each.create_index)
    node_ids = [alloc.node_id for alloc in allocs if alloc.job_version not in spread]
    if spread:
        node_ids += data_nodes(plan.job, plan.input.bindings, plan.input.volumes)
        node_ids += [alloc.node_id for alloc in allocs]
    for node_id in node_ids:
        row = plan.working.row(node_id)
        is_home = any(node_id in homes for homes in plan.input.closed_homes.values())
        if row >= 0 and (is_home or STATE_WORDS[int(plan.fleet.state[row])] not in _LEFT):
            return row
    return -1
