"""Finds the nodes that could take a group if nothing were in use: one check per reason, each a mask over rows. Pure.

Theory: the checks stay separate, because their order and their counts explain a failure. The nearest miss is the node
with the fewest failed checks. A suggestion is a check without which, alone, a node would remain.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial, reduce
from typing import Any, NamedTuple

import numpy as np

from daemon.fleet.columns import Column, Ints, Mask
from daemon.fleet.deltas import DRIVER_DETECTED, DRIVER_HEALTHY
from daemon.fleet.fleet import Fleet
from daemon.model.job import Job, TaskGroup
from daemon.model.levels import ATTRIBUTE, LEVEL, OLDEST, Newer, newest
from daemon.model.node import BEHIND_NAT, DISK_LOW
from daemon.model.policies import Constraint
from daemon.scheduler.fit.addresses import is_own, offering
from daemon.scheduler.fit.nat import names_its_nodes
from daemon.scheduler.fit.operators import DISTINCT
from daemon.scheduler.fit.targets import constraint_mask, escapes, remember
from daemon.scheduler.fit.unit_ask import UnitAsk, offers, unit_ask

ALL_POOL = "all"
DRIVER_CHECKS = ("driver", "driver_health")


@dataclass(frozen=True)
class Check:
    """One reason to reject nodes. `kind` is the type of the check; metrics count the nodes under `reason`."""

    kind: str
    reason: str
    mask: Mask
    #: what it is about: a constraint, driver name, volume request, port, amount asked.
    subject: Any = None
    #: nodes of one computed class all give the same answer.
    by_class: bool = False

    @property
    def is_about_driver(self) -> bool:
        """True when it fails while an engine is slow or down, which says nothing about the tasks that run already."""
        if self.kind == "constraint":
            return bool(self.subject.l_target.startswith("${attr.driver."))
        return self.kind in DRIVER_CHECKS


def conjunction(fleet: Fleet, checks: Sequence[Check]) -> Mask:
    """Rows that pass all checks."""
    every: Mask = reduce(np.logical_and, (check.mask for check in checks), fleet.alive)
    return every


def cached[T](fleet: Fleet, key: Hashable, make: Callable[[], T]) -> T:
    """The result of `make`, kept until a node changes. It may depend on everything except usage."""
    kept = fleet.cache.get(key)
    if kept is not None and kept[0] == fleet.shape_version:
        found: T = kept[1]
        return found
    made = make()
    remember(fleet, key, (fleet.shape_version, made))
    return made


def location_checks(job: Job, fleet: Fleet) -> list[Check]:
    """Checks of node pool and datacenter, and whether the node accepts new work."""
    key = ("location", job.node_pool, job.datacenters)
    return cached(fleet, key, lambda: _location_checks(job, fleet))


def _location_checks(job: Job, fleet: Fleet) -> list[Check]:
    if job.node_pool == ALL_POOL:
        in_pool = fleet.alive
    else:
        in_pool = fleet.pool.codes == fleet.pool.code(job.node_pool)
    table = [any(fnmatchcase(word, glob) for glob in job.datacenters) for word in fleet.datacenter.vocabulary]
    in_datacenter = np.array([*table, False], dtype=np.bool_)[fleet.datacenter.codes]
    return [
        Check("pool", f'node pool "{job.node_pool}"', in_pool, job.node_pool, by_class=True),
        Check("datacenter", "datacenters", in_datacenter, job.datacenters, by_class=True),
        Check("state", "not ready", fleet.ready),
    ]


def feasibility_checks(job: Job, group: TaskGroup, fleet: Fleet) -> list[Check]:
    """All checks of the node itself except volumes, in the order in which they are reported."""
    checks = [_constraint(fleet, constraint) for constraint in _plain(job.constraints)]
    needed = _level_to_check(job, group, fleet)
    if needed.level > 1:
        mask = cached(fleet, ("level", needed.level), partial(_knowing, fleet, needed.level))
        checks.append(Check("version", f"agent too old for {needed.place}", mask, needed.place))
    drivers = dict.fromkeys(task.driver for task in group.tasks)
    for driver in drivers:
        checks.extend(cached(fleet, ("driver", driver), partial(_driver, fleet, driver)))
    of_tasks = (constraint for task in group.tasks for constraint in task.all_constraints)
    seen = {check.subject for check in checks if check.kind == "constraint"}
    for constraint in (*_plain(group.constraints), *_plain(tuple(of_tasks))):
        if constraint not in seen:
            seen.add(constraint)
            checks.append(_constraint(fleet, constraint))
    for network in group.networks[:1]:
        if network.mode not in ("host", "none", ""):
            mask = present(fleet, f"mode.{network.mode}")
            checks.append(Check("network", f'network mode "{network.mode}" missing', mask, network.mode))
        if group.uses_private_network and not names_its_nodes(job.node_pool, seen):
            checks.append(Check("nat", "behind NAT", ~present(fleet, f"attr.{BEHIND_NAT}")))
        named = (port.host_network for port in (*network.reserved_ports, *network.dynamic_ports))
        for alias in dict.fromkeys(name for name in named if not is_own(name)):
            mask = cached(fleet, ("host network", alias), partial(offering, fleet, alias))
            checks.append(Check("host_network", f'missing host network "{alias}"', mask, alias))
    if group.has_workspace:
        checks.append(Check("low_disk", "disk nearly full", ~present(fleet, f"attr.{DISK_LOW}")))
    ask = unit_ask(group)
    if ask:
        checks.extend(cached(fleet, ("units", ask), partial(_by_the_piece, fleet, ask)))
    return checks


class Suited(NamedTuple):
    """Result of the location and feasibility checks: the nodes that could take the group if nothing were in use."""

    key: Hashable
    checks: list[Check]
    mask: Mask
    #: the rows of the mask; None: every row that has capacity.
    rows: Ints | None


def suited(job: Job, group: TaskGroup, fleet: Fleet) -> Suited:
    """The result for a group without volumes. It is kept, and reused for groups that ask for the same."""
    key = (
        _level_to_check(job, group, fleet),
        job.node_pool,
        job.datacenters,
        job.constraints,
        group.constraints,
        group.networks,
        group.has_workspace,
        tuple(
            (task.driver, task.all_constraints, task.resources.cores, task.resources.devices)
            for task in group.tasks
        ),
    )
    return cached(fleet, ("suited", key), lambda: _suited(key, job, group, fleet))


def _suited(key: Hashable, job: Job, group: TaskGroup, fleet: Fleet) -> Suited:
    checks = feasibility_checks(job, group, fleet)
    mask = conjunction(fleet, (*location_checks(job, fleet), *checks))
    return Suited(key, checks, mask, rows_of(fleet, mask))


def rows_of(fleet: Fleet, mask: Mask) -> Ints | None:
    """The rows of a mask; None: every row that has capacity (a fleet that has grown also has unused rows)."""
    return None if (mask | (fleet.capacity[3] <= 0)).all() else np.flatnonzero(mask)


def _level_to_check(job: Job, group: TaskGroup, fleet: Fleet) -> Newer:
    """Outside an upgrade every node can run every job, so the job need not be searched for new settings."""
    is_upgraded = cached(fleet, "upgraded", lambda: bool(_knowing(fleet, LEVEL)[fleet.alive].all()))
    return OLDEST if is_upgraded else level_needed(job, group)


def level_needed(job: Job, group: TaskGroup) -> Newer:
    """The highest feature level among the group's settings, which a node's agent must have, and what needs it."""
    return max(newest(group), newest(job, besides="task_groups"))


def _knowing(fleet: Fleet, level: int) -> Mask:
    """Nodes whose agent has at least this level."""
    column = fleet.column(f"attr.{ATTRIBUTE}")
    if column is None:
        return np.zeros(fleet.length, dtype=np.bool_)
    table = [word.isdecimal() and int(word) >= level for word in column.vocabulary]
    return np.array([*table, False], dtype=np.bool_)[column.codes]


def _plain(constraints: tuple[Constraint, ...]) -> tuple[Constraint, ...]:
    return tuple(constraint for constraint in constraints if constraint.operand not in DISTINCT)


def _constraint(fleet: Fleet, constraint: Constraint) -> Check:
    mask = constraint_mask(fleet, constraint)
    return Check("constraint", str(constraint), mask, constraint, by_class=not escapes(constraint))


def present(fleet: Fleet, key: str) -> Mask:
    """Rows that have any value in a column."""
    column = fleet.column(key)
    return np.zeros(fleet.length, dtype=np.bool_) if column is None else column.codes >= 0


def holding(fleet: Fleet, column: Column | None, wanted: set[str]) -> Mask:
    """Rows that have one of the wanted values in a column."""
    if column is None:
        return np.zeros(fleet.length, dtype=np.bool_)
    table = [word in wanted for word in column.vocabulary]
    return np.array([*table, False], dtype=np.bool_)[column.codes]


def _driver(fleet: Fleet, driver: str) -> list[Check]:
    """Checks that the driver is detected and healthy. If a node does not report the driver, its attribute decides."""
    column = fleet.column(f"driver.{driver}")
    told = present(fleet, f"driver.{driver}")
    attribute = fleet.column(f"attr.driver.{driver}")
    by_attribute = ~told & holding(fleet, attribute, {"1", "true", "True", "TRUE", "t", "T"})
    detected = holding(fleet, column, {str(DRIVER_DETECTED), str(DRIVER_HEALTHY)}) | by_attribute
    sick = holding(fleet, column, {str(DRIVER_DETECTED)})
    healthy = holding(fleet, column, {str(DRIVER_HEALTHY)}) | by_attribute
    checks = [Check("driver", f"missing driver {driver}", detected, driver)]
    if sick.any():
        # a node without the driver fails one check, not two.
        checks.append(Check("driver_health", f"driver {driver} unhealthy", healthy | ~detected, driver))
    return checks


def _by_the_piece(fleet: Fleet, ask: UnitAsk) -> list[Check]:
    """Nodes that could give the cores and devices if nothing were in use."""
    checks = []
    if ask.cores:
        mask = np.zeros(fleet.length, dtype=np.bool_)
        for row, (cores, _) in fleet.units.cores.items():
            mask[row] = len(cores) >= ask.core_count
        checks.append(Check("cores", "too few cores", mask, ask.core_count))
    if ask.devices:
        mask = np.zeros(fleet.length, dtype=np.bool_)
        for row, devices in fleet.units.devices.items():
            mask[row] = offers(devices, ask)
        checks.append(Check("device", "missing devices", mask, ask))
    return checks


def class_eligibility(fleet: Fleet, checks: Sequence[Check]) -> dict[str, bool]:
    """For each computed class: could one of its nodes take the group, if it were ready and had room?"""
    codes = fleet.computed_class.codes
    known = fleet.alive & (codes >= 0)
    size = len(fleet.computed_class.vocabulary)
    passing = known & conjunction(fleet, [check for check in checks if check.by_class])
    seen = np.bincount(codes[known], minlength=size)
    good = np.bincount(codes[passing], minlength=size)
    return {
        word: bool(good[code])
        for code, word in enumerate(fleet.computed_class.vocabulary)
        if word and seen[code]
    }
