"""The rules distinct_hosts and distinct_property. Pure.

Theory: both depend on where the job's allocations are, so every placement and every stop of the plan can change the
result. distinct_hosts allows one allocation per row. distinct_property counts the allocations per value of a property,
and closes all rows with a value that has reached its limit. A system job runs on every node anyway, so distinct_hosts
does not apply to it.
"""

from collections.abc import Iterable

import numpy as np

from daemon.fleet.columns import Codes, Ints, Mask
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import Constraint
from daemon.scheduler.fit.targets import column_of
from daemon.scheduler.working import Working

_OFF = frozenset({"false", "f", "0", "False", "FALSE", "F"})


class DistinctHosts:
    """At most one allocation of the job (or group) on a node."""

    def __init__(self, scope: str, group: str, reason: str = "distinct_hosts") -> None:
        self.scope = scope
        self.group = group
        self.allowed = 1
        self.reason = reason

    def open_rows(self, working: Working) -> Mask:
        """Rows that have no such allocation."""
        if self.scope == "job":
            total = working.job_total(working.present)
        else:
            total = working.counts(working.present, self.group)
        free: Mask = total == 0
        return free

    def is_open(self, working: Working, row: int) -> bool:
        """Like `open_rows`, for one row."""
        if self.scope == "job":
            return not any(column[row] for column in working.present.values())
        return not working.counts(working.present, self.group)[row]

    def counts(self, working: Working) -> Ints:
        """Wanted allocations on each row."""
        if self.scope == "job":
            return working.job_total(working.live)
        return working.counts(working.live, self.group).copy()

    def place(self, row: int) -> int:
        """Index of the row's count in `counts`."""
        return row


class DistinctProperty:
    """At most `allowed` allocations of the job (or group) per value of a node's property."""

    def __init__(self, constraint: Constraint, scope: str, group: str, working: Working) -> None:
        self.constraint = constraint
        self.scope = scope
        self.group = group
        right = constraint.r_target
        self.allowed = int(right) if right.isascii() and right.isdigit() and int(right) > 0 else 1
        self.reason = f"distinct_property: {constraint.l_target}"
        column = column_of(working.fleet, constraint.l_target)
        length = working.fleet.length
        self.words: list[str] = [] if column is None else column.vocabulary
        self.codes: Codes = np.full(length, -1, dtype=np.int32) if column is None else column.codes

    def counts(self, working: Working) -> Ints:
        """Wanted allocations per value of the property, by the value's code."""
        if self.scope == "job":
            live = working.job_total(working.live)
        else:
            live = working.counts(working.live, self.group)
        has = self.codes >= 0
        used = np.bincount(self.codes[has], weights=live[has], minlength=max(1, len(self.words)))
        return used.astype(np.int64)

    def place(self, row: int) -> int:
        """Index of the row's count in `counts`; -1: the node has no such property."""
        return int(self.codes[row])

    def open_rows(self, working: Working) -> Mask:
        """Rows whose value may take one more. A row without the property is never open."""
        open_values = self.counts(working) < self.allowed
        mask: Mask = np.append(open_values, False)[self.codes] & (self.codes >= 0)
        return mask


Distinct = DistinctHosts | DistinctProperty


class PropertyCounts:
    """Counts of property values while many allocations are placed at once."""

    def __init__(self, rules: list[DistinctProperty], working: Working) -> None:
        self.rules = rules
        self._counts = [rule.counts(working).tolist() for rule in rules]

    def take(self, row: int) -> bool:
        """Count one more on the row. False, without a change, when one of the row's values is at its limit."""
        places = [
            (counts, int(rule.codes[row])) for rule, counts in zip(self.rules, self._counts, strict=True)
        ]
        if any(counts[at] >= rule.allowed for rule, (counts, at) in zip(self.rules, places, strict=True)):
            return False
        for counts, at in places:
            counts[at] += 1
        return True


class InPlaceCheck:
    """Decides which running allocations may stay under newer rules. Of too many, the ones checked last stay."""

    def __init__(self, job: Job, working: Working) -> None:
        self.job = job
        self.working = working
        self._rules: dict[str, list[Distinct]] = {}
        #: (scope, group, rule) -> the rule's `counts`, without the allocations that must go.
        self._counts: dict[tuple[str, str, str], Ints] = {}

    def may_stay(self, row: int, group: TaskGroup) -> bool:
        """True when one of the group's allocations on the row may stay. If not, it no longer counts."""
        if self.job.type in (JobType.SYSTEM, JobType.SYSBATCH):
            return True
        rules = self._rules.get(group.name)
        if rules is None:
            rules = self._rules[group.name] = distinct_rules(self.job, group, self.working)
        found = [(self._of(rule), rule.place(row), rule.allowed) for rule in rules]
        if all(at >= 0 and counts[at] <= allowed for counts, at, allowed in found):
            return True
        for counts, at, _ in found:
            if at >= 0:
                counts[at] -= 1
        return False

    def _of(self, rule: Distinct) -> Ints:
        key = (rule.scope, "" if rule.scope == "job" else rule.group, rule.reason)
        if key not in self._counts:
            self._counts[key] = rule.counts(self.working)
        return self._counts[key]


def distinct_rules(job: Job, group: TaskGroup, working: Working) -> list[Distinct]:
    """The rules that apply to the group."""
    of_tasks = tuple(constraint for task in group.tasks for constraint in task.constraints)
    rules: list[Distinct] = []
    for scope, constraints in (("job", job.constraints), ("group", (*group.constraints, *of_tasks))):
        rules.extend(_rules(scope, constraints, group.name, working))
    if job.type in (JobType.SYSTEM, JobType.SYSBATCH):
        return [rule for rule in rules if isinstance(rule, DistinctProperty)]
    return rules


def _rules(scope: str, constraints: Iterable[Constraint], group: str, working: Working) -> Iterable[Distinct]:
    for constraint in constraints:
        if constraint.operand == "distinct_hosts" and constraint.r_target not in _OFF:
            yield DistinctHosts(scope, group)
        elif constraint.operand == "distinct_property":
            yield DistinctProperty(constraint, scope, group, working)
