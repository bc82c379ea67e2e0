"""What the rules of a group say about moving one of its allocations, while a plan changes where they are. Pure."""

from collections import Counter
from collections.abc import Hashable, Iterable

import numpy as np

from daemon.fleet.columns import Codes, Ints, Mask
from daemon.fleet.deltas import amounts
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.health import migrate_rules
from daemon.model.policies import START_FIRST
from daemon.scheduler.fit.distinct import DistinctProperty, distinct_rules
from daemon.scheduler.fit.feasible import cached, location_checks, suited
from daemon.scheduler.fit.ports import port_ask
from daemon.scheduler.rank.preferences import affinities_of, affinity_column
from daemon.scheduler.rank.spread import SpreadBlock, spreads_of
from daemon.scheduler.usage import group_usage
from daemon.scheduler.working import Working

#: shares that differ by less are equal.
EPSILON = 1e-9


class Tally:
    """Counts allocations by a value of their nodes. `codes`: each row's value, or -1; None: the row itself."""

    def __init__(self, codes: Ints | Codes | None, rows: Iterable[int]) -> None:
        self.codes = codes
        self.counts = Counter(rows if codes is None else codes[list(rows)].tolist())

    def code(self, row: int) -> int:
        return row if self.codes is None else self.codes.item(row)

    def move(self, source: int, target: int) -> None:
        self.counts[self.code(target)] += 1
        self.counts[code := self.code(source)] -= 1
        if not self.counts[code]:
            del self.counts[code]


class Group:
    """One group. `rows`: where each group of its job runs; `shared`: the tallies that count the whole job."""

    def __init__(
        self,
        job: Job,
        spec: TaskGroup,
        working: Working,
        rows: dict[str, list[int]],
        shared: dict[str, Tally],
    ) -> None:
        fleet, own, ports = working.fleet, rows[spec.name], port_ask(spec)
        self.name = (*job.key, spec.name)
        self.starts_first = migrate_rules(spec).order == START_FIRST
        self.interrupts = spec.count == 1 and not self.starts_first
        #: cpu, memory, disk, allocations, dynamic ports.
        self.ask = (*amounts(group_usage(spec)), len(ports.dynamic))
        self.ports = tuple(port.value for port in ports.exclusive)
        found = suited(job, spec, fleet)
        self.mask = found.mask
        self._checks = location_checks(job, fleet)[:2]
        self._checks += [
            each for each in found.checks if each.kind == "constraint" and not each.is_about_driver
        ]
        affinities = affinities_of(job, spec)
        self._affinity = cached(fleet, ("affinities", affinities), lambda: affinity_column(fleet, affinities))
        spreads = spreads_of(fleet, job, spec)
        self.spreads = [(each, Tally(each.counter_of, own)) for each in (spreads.blocks if spreads else ())]
        self.hosts = Tally(None, own)
        self._tallies = [self.hosts, *(tally for _, tally in self.spreads)]
        self._keys: dict[Hashable, Hashable] = {}
        self._distinct = []
        for rule in distinct_rules(job, spec, working):
            codes = rule.codes if isinstance(rule, DistinctProperty) else None
            if rule.scope == "job" and rule.reason not in shared:
                shared[rule.reason] = Tally(codes, (row for each in rows.values() for row in each))
            tally = shared[rule.reason] if rule.scope == "job" else Tally(codes, own)
            self._distinct.append((rule, tally))
            if tally not in self._tallies:
                self._tallies.append(tally)
        #: False: `violation` finds nothing, now or after any move.
        self.may_violate = not self.mask[own].all() or any(
            -1 in tally.counts or max(tally.counts.values()) > rule.allowed for rule, tally in self._distinct
        )

    def move(self, source: int, target: int) -> None:
        self._keys.clear()
        for tally in self._tallies:
            tally.move(source, target)

    def violation(self, row: int) -> str:
        """The rule that an allocation on this row breaks; "": none."""
        for check in () if self.mask[row] else self._checks:
            if not check.mask[row]:
                return check.reason
        for rule, tally in self._distinct:
            if (code := tally.code(row)) < 0 or tally.counts[code] > rule.allowed:
                return rule.reason
        return ""

    def forbidden(self, source: int, *, may_gather: bool) -> Iterable[Mask | list[int]]:
        """The rows that other allocations of the job close. `may_gather`: the whole group may end up on one node."""
        yield [source]
        if not may_gather and len(self.hosts.counts) == 2 and self.hosts.counts[source] == 1:
            yield list(self.hosts.counts)
        for rule, tally in self._distinct:
            freed = None if self.starts_first else tally.code(source)
            full = [code for code, count in tally.counts.items() if count - (code == freed) >= rule.allowed]
            yield full if tally.codes is None else np.isin(tally.codes, [-1, *full])

    def improvable(self, source: int) -> list[SpreadBlock]:
        """The spreads that a move from this row may improve: not an even one in which it is alone."""
        return [
            block
            for block, tally in self.spreads
            if block.desired is not None or (code := tally.code(source)) < 0 or tally.counts[code] > 1
        ]

    def preferred(self, source: int, improved: SpreadBlock | None = None) -> Mask:
        """The feasible rows that are no worse for any affinity or spread, and better for the spread `improved`."""
        mask = self.mask
        if self._affinity is not None:
            mask = mask & (self._affinity >= self._affinity[source])
        for block, tally in self.spreads:
            is_open = np.ones(block.size + 1, dtype=np.bool_)
            is_open[list(_closed(block, tally, source, must_improve=block is improved))] = False
            mask = mask & is_open.take(block.counter_of)
        return mask

    def key(self, source: int, improved: SpreadBlock | None = None) -> Hashable:
        """Allocations with equal keys need the same, and prefer the same rows. It is far cheaper than `preferred`."""
        affinity = None if self._affinity is None else (id(self._affinity), self._affinity.item(source))
        if not self.spreads:
            return id(self.mask), self.ask, self.ports, affinity
        place = affinity, improved, *[tally.code(source) for _, tally in self.spreads]
        if place not in self._keys:
            closed = [
                (each, _closed(each, tally, source, must_improve=each is improved))
                for each, tally in self.spreads
            ]
            self._keys[place] = id(self.mask), self.ask, self.ports, affinity, *closed
        return self._keys[place]


def _closed(block: SpreadBlock, tally: Tally, source: int, *, must_improve: bool) -> frozenset[int]:
    """The counters to which a move would raise, or not lower, the sum of the squared deviations from the targets."""
    own = tally.code(source)
    if own < 0:
        return frozenset([own] * must_improve)
    excess: dict[int, float] = dict(tally.counts)
    for counter, wanted in enumerate(block.desired or ()):
        excess[counter] = tally.counts[counter] - wanted
    most = excess[own] - 1 + (-EPSILON if must_improve else EPSILON)
    return frozenset(
        [-1, *(at for at, each in excess.items() if each > most and (must_improve or at != own))]
    )
