"""What the checks of an allocation say: the status of each, of its services, and whether tasks must restart. Pure.

Theory: only the newest result of a check counts. A check that has not run yet is pending, unless the agent was
restarted: then the status before the restart holds until there is a new result, so that nothing changes for others.
A check that an in-place update adds or edits while its instance is listed is `unchecked` instead: the instance stays
listed until that check fails, but a deployment waits until it passes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from daemon.model.service import Health, check_title
from daemon.node.services.probes import Result
from daemon.node.services.registrations import Watched

_WORST_FIRST = (Health.FAILING, Health.PENDING, Health.UNCHECKED, Health.PASSING)


class Unwell(NamedTuple):
    """A check has failed so often that tasks restart. `task` "": all of the group."""

    task: str
    reason: str


@dataclass(slots=True)
class _Seen:
    """One check. `streak`: equal results in a row that disagree with the status; `failures`: failures in a row after
    the grace."""

    watched: Watched
    status: Health
    began_ns: int
    result: Result | None = None
    at_ns: int = 0
    streak: int = 0
    failures: int = 0
    good_since_ns: int = 0


class Checks:
    """The checks of one allocation that are being made now."""

    def __init__(self, before: Mapping[str, str]) -> None:
        """`before`: the statuses that an earlier agent has stored."""
        self._before = dict(before)
        self._seen: dict[str, _Seen] = {}

    def keep(self, watched: Iterable[Watched], now_ns: int, listed: Collection[str] = ()) -> None:
        """Run exactly these checks from now on. `listed`: ids of the checks whose instances are listed already."""
        wanted = {each.id: each for each in watched}
        for check_id in [check_id for check_id in self._seen if check_id not in wanted]:
            del self._seen[check_id]
        for check_id, each in wanted.items():
            seen = self._seen.get(check_id)
            if seen is not None and seen.watched.probe == each.probe:
                seen.watched = each
                continue
            untried = Health.UNCHECKED if check_id in listed else Health.PENDING
            status = Health(self._before.pop(check_id, untried))
            since_ns = now_ns if status == Health.PASSING else 0
            self._seen[check_id] = _Seen(each, status, now_ns, good_since_ns=since_ns)

    def take(self, check_id: str, result: Result, now_ns: int) -> Unwell | None:
        """Note a result. Returns what follows from it, if tasks must restart."""
        seen = self._seen.get(check_id)
        if seen is None:
            return None
        same = seen.result is not None and seen.result.good == result.good
        seen.result, seen.at_ns, seen.streak = result, now_ns, seen.streak + 1 if same else 1
        check, status = seen.watched.check, Health.PASSING if result.good else Health.FAILING
        needed = check.success_before_passing if result.good else check.failures_before_critical
        if status != seen.status and seen.streak >= needed:
            seen.status = status
            if not check.may_fail:
                seen.good_since_ns = now_ns if result.good else 0
        if check.may_fail and not seen.good_since_ns:
            # a rollout ignores its failures, but not that it has never run
            seen.good_since_ns = now_ns
        return self._restart(seen, now_ns)

    @staticmethod
    def _restart(seen: _Seen, now_ns: int) -> Unwell | None:
        rule = seen.watched.check.check_restart
        if rule is None or not rule.limit or now_ns - seen.began_ns < rule.grace_ns:
            return None
        seen.failures = 0 if seen.result is None or seen.result.good else seen.failures + 1
        if seen.failures < rule.limit:
            return None
        # it counts anew from the start that follows
        seen.failures, seen.began_ns = 0, now_ns
        return Unwell(seen.watched.task, f"{_named(seen)} {_said(seen)}")

    @property
    def statuses(self) -> dict[str, str]:
        """The status of each check by its id."""
        return {check_id: str(seen.status) for check_id, seen in self._seen.items()}

    def health(self, checks: Iterable[Watched]) -> Health:
        """What these checks say together. Those that are not made now are pending."""
        found = [self._seen[each.id].status if each.id in self._seen else Health.PENDING for each in checks]
        return next((status for status in _WORST_FIRST if status in found), Health.UNCHECKED)

    def good_since_ns(self, wanted: Iterable[Watched]) -> int:
        """Since when all of these checks are good enough for a rollout; 0: they are not."""
        times = [self._seen[each.id].good_since_ns if each.id in self._seen else 0 for each in wanted]
        return max(times, default=0) if all(times) else 0

    def why_not(self) -> str:
        """The first check that is not good, with what it got; "" when all are."""
        bad = [seen for seen in self._seen.values() if not seen.good_since_ns]
        bad.sort(key=lambda seen: seen.status != Health.FAILING)
        return f"{_named(bad[0])} {_said(bad[0])}" if bad else ""

    def results(self) -> list[tuple[Watched, Health, Result | None, int]]:
        """For people: each check with its newest result, and when that came."""
        return [(seen.watched, seen.status, seen.result, seen.at_ns) for seen in self._seen.values()]


def _named(seen: _Seen) -> str:
    return check_title(seen.watched.service, seen.watched.check.name)


def _said(seen: _Seen) -> str:
    result = seen.result
    if result is None:
        return "has not run yet"
    code = f"HTTP status {result.code}" if result.code else ""
    text = " ".join(result.output.split())[:200]
    return "fails: " + (f"{code}: {text}" if code and text else code or text) if not result.good else "passes"
