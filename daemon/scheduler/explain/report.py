"""Builds the AllocMetric of one group, from the same masks that decided. Pure.

Theory: the checks run in order, and each one counts the nodes that it is the first to remove. A node that passes all
checks but has no room counts under the first resource that is short. No node is counted twice.
"""

from dataclasses import dataclass

import msgspec
import numpy as np

from daemon.fleet.columns import Column, Ints, Mask
from daemon.fleet.deltas import STATE_WORDS
from daemon.fleet.fleet import RESOURCES, Fleet
from daemon.model.job import Job
from daemon.model.scheduling.metrics import NO_CLASS, AllocMetric, NearestMiss, NodeScore
from daemon.scheduler.explain.unit_lack import unit_checks
from daemon.scheduler.fit.feasible import Check, Suited, cached
from daemon.scheduler.rank.parts import parts_of
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score_cache import ORDER
from daemon.scheduler.working import Working

_BEST = 5


class GroupView(msgspec.Struct):
    """The checks and the ranks of one group."""

    job: Job
    group: str
    fleet: Fleet
    #: checks of node pool, datacenter and state, in this order.
    location: list[Check]
    feasibility: list[Check]
    ranker: Ranker
    #: the only rows to consider; None: every row.
    only: Mask | None = None
    #: the kept result of `suited`, if the checks come from there.
    suited: Suited | None = None
    forbidden_pools: tuple[str, ...] = ()


def capacity_checks(ranker: Ranker) -> list[Check]:
    """Resources and ports as checks, in the order in which a shortage is reported."""
    working = ranker.working
    capacity = working.fleet.capacity
    checks = []
    for i in ORDER:
        fits: Mask = working.used[i] + ranker.ask[i] <= capacity[i]
        checks.append(Check(RESOURCES[i], RESOURCES[i], fits, ranker.ask[i]))
    return [*checks, *port_checks(ranker)]


def port_checks(ranker: Ranker) -> list[Check]:
    """Ports, cores and devices as checks."""
    working, checks = ranker.working, []
    for port in ranker.ports.exclusive:
        free = np.ones(working.fleet.length, dtype=np.bool_)
        free[working.rows_with_port(port.value)] = False
        checks.append(Check("port", f"port {port.value}", free, port.value))
    wanted = len(ranker.ports.dynamic)
    if wanted:
        checks.append(Check("ports", "ports", working.free_dynamic >= wanted, wanted))
    return [*checks, *unit_checks(ranker)]


def distinct_checks(ranker: Ranker, working: Working) -> list[Check]:
    """distinct_hosts and distinct_property as checks, for the plan made so far."""
    return [
        Check(
            rule.reason.split(":")[0],
            rule.reason,
            rule.open_rows(working),
            rule,
        )
        for rule in ranker.distinct
    ]


def _tally(column: Column, mask: Mask | Ints) -> dict[str, int]:
    codes = column.codes[mask]
    # code -1 means no value; its count comes first and is left out.
    counts = np.bincount(codes + 1, minlength=1)[1:].tolist()
    return {column.vocabulary[i] or NO_CLASS: count for i, count in enumerate(counts) if count}


def _merge(into: dict[str, int], more: dict[str, int]) -> None:
    for word, count in more.items():
        into[word] = into.get(word, 0) + count


@dataclass(frozen=True)
class _Located:
    """Counts of nodes by location and readiness, before any check of a group."""

    remaining: Mask
    registered: int
    in_pool: int
    located: int
    evaluated: int
    not_ready: dict[str, int]
    available: dict[str, int]


def _located(view: GroupView) -> _Located:
    fleet = view.fleet
    pool, datacenter, state = (check.mask for check in view.location)
    alive = fleet.alive if view.only is None else fleet.alive & view.only
    in_pool = alive & pool
    located = in_pool & datacenter
    remaining = located & state
    states = np.bincount(fleet.state[located & ~state], minlength=len(STATE_WORDS)).tolist()
    return _Located(
        remaining=remaining,
        registered=int(np.count_nonzero(fleet.alive)),
        in_pool=int(np.count_nonzero(in_pool)),
        located=int(np.count_nonzero(located)),
        evaluated=int(np.count_nonzero(remaining)),
        not_ready={STATE_WORDS[i]: count for i, count in enumerate(states) if count},
        available=_tally(fleet.datacenter, in_pool & state),
    )


@dataclass(frozen=True)
class _Filtered:
    """Counts of the nodes that the group's own checks removed; room is not one of them."""

    remaining: Mask
    reasons: dict[str, int]
    classes: dict[str, int]
    by_class: int


def _filtered(view: GroupView, remaining: Mask, *, by_class: bool = False) -> _Filtered:
    fleet = view.fleet
    classes: dict[str, int] = {}
    reasons: dict[str, int] = {}
    settled = 0
    for check in (*view.feasibility, *distinct_checks(view.ranker, view.ranker.working)):
        removed = remaining & ~check.mask
        count = int(np.count_nonzero(removed))
        if count:
            reasons[check.reason] = reasons.get(check.reason, 0) + count
            _merge(classes, _tally(fleet.node_class, removed))
            if check.by_class and by_class:
                settled += count - len(np.unique(fleet.computed_class.codes[removed]))
            remaining = remaining & check.mask
    return _Filtered(remaining, reasons, classes, settled)


def build_metric(
    view: GroupView,
    *,
    coalesced: int = 0,
    nearest: NearestMiss | None = None,
    suggestions: tuple[str, ...] = (),
    with_scores: bool = True,
) -> AllocMetric:
    """Build the metric for the plan made so far."""
    fleet = view.fleet
    if view.only is None:
        key = ("located", view.job.node_pool, view.job.datacenters)
        located = cached(fleet, key, lambda: _located(view))
    else:
        located = _located(view)
    if view.suited is not None and with_scores and not view.ranker.distinct:
        filtered = cached(fleet, ("filtered", view.suited.key), lambda: _filtered(view, located.remaining))
    else:
        filtered = _filtered(view, located.remaining, by_class=not with_scores)
    exhausted: dict[str, int] = {}
    exhausted_classes: dict[str, int] = {}
    full = view.ranker.full_rows(filtered.remaining)
    if len(full):
        short = view.ranker.short(full)
        counts = np.bincount(short + 1, minlength=len(RESOURCES) + 1).tolist()
        exhausted = {RESOURCES[i]: counts[i + 1] for i in ORDER if counts[i + 1]}
        exhausted_classes = _tally(fleet.node_class, full[short >= 0])
        full = full[short < 0]
        for check in port_checks(view.ranker) if len(full) else ():
            lacking = full[~check.mask[full]]
            if len(lacking):
                exhausted[check.reason] = exhausted.get(check.reason, 0) + len(lacking)
                _merge(exhausted_classes, _tally(fleet.node_class, lacking))
                full = full[check.mask[full]]
    return AllocMetric(
        nodes_registered=located.registered,
        nodes_in_datacenters=located.located,
        nodes_not_ready=located.not_ready,
        nodes_evaluated=located.evaluated,
        nodes_filtered=sum(filtered.reasons.values()),
        nodes_class_ineligible=filtered.by_class,
        nodes_in_pool=located.in_pool,
        nodes_available=located.available,
        class_filtered=filtered.classes,
        constraint_filtered=filtered.reasons,
        nodes_exhausted=sum(exhausted.values()),
        class_exhausted=exhausted_classes,
        dimension_exhausted=exhausted,
        score_meta_data=_scores(view.ranker) if with_scores else (),
        coalesced_failures=coalesced,
        nearest_miss=nearest,
        suggestions=suggestions,
    )


def _scores(ranker: Ranker) -> tuple[NodeScore, ...]:
    rows, ids = ranker.best_rows(_BEST), ranker.working.fleet.ids
    return tuple(
        [
            NodeScore(node_id=ids[row], norm_score=sum(parts.values()) / len(parts), scores=parts)
            for row, parts in zip(rows, parts_of(ranker, rows), strict=True)
        ]
    )
