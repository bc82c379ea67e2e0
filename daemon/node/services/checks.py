"""Tracks the results of an allocation's checks, derives the status of checks and services, and judges restarts. Pure.

Theory: only the newest result of a check counts. A check that has not run yet is pending, unless the agent was
restarted: then the status before the restart holds until there is a new result, so that nothing changes for others.
A check that an in-place update adds or edits while its instance is listed is `unchecked` instead: the instance stays
listed until that check fails, but a deployment waits until it passes.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.monitoring.condition import Cause
from daemon.model.networking.service import Check, CheckRestart, Health, check_title
from daemon.node.runner.inputs import CheckFailed
from daemon.node.services.probes import Result
from daemon.node.services.registrations import ServiceCheck

#: what a container engine says when a full disk keeps it from starting a command.
_NOT_LAUNCHED = re.compile(r"OCI runtime exec failed: .*no space left on device")
#: after a freeze, a task has requests to catch up with. An engine keeps its verdict until its own next check.
_CATCH_UP_S = 2.0
_ENGINE_CATCH_UP_S = 60.0

# Decides when a failing check restarts its task (`check_restart`).
#
# Not here: the restart. `daemon/node/runner/hooks/services.py` posts `CheckFailed`, and the task counts as failed.


@dataclass(slots=True)
class RestartCounter:
    """Counts the consecutive failures of one check after its grace period."""

    began_ns: int
    failures: int = 0

    def should_restart(self, rule: CheckRestart | None, result: Health, now_ns: int) -> bool:
        """Record a result of the check, and return whether the limit is reached."""
        if rule is None or not rule.limit or now_ns - self.began_ns < rule.grace_ns:
            return False
        passed = result == Health.PASSING or (result == Health.WARNING and rule.ignore_warnings)
        self.failures = 0 if passed else self.failures + 1
        if self.failures < rule.limit:
            return False
        # the restarted task gets a new grace period
        self.failures, self.began_ns = 0, now_ns
        return True


@dataclass(slots=True)
class _Chances:
    """Counts the failures of one check as Docker does: warnings too, but none while its task may still be starting."""

    began_ns: int
    has_passed: bool = False
    failures: int = 0
    #: describes the failure that has used up the last chance; "": there are some left.
    exhausted: str = ""

    def renew(self) -> None:
        self.failures = 0
        self.exhausted = ""

    def record(self, check: Check, result: Result, description: str, now_ns: int) -> None:
        passes = _is_good(check, result.status) or check.may_fail
        self.has_passed |= passes
        if passes or result.blames_driver:
            self.renew()
            return
        is_starting = result.is_premature or now_ns < self.began_ns + check.start_period_ns
        if is_starting and not self.has_passed:
            return
        self.failures += 1
        # an engine has made its own retries, but a single failure may be that of a container which has just ended
        retries = 2 if check.from_image else max(1, check.failures_before_critical)
        if self.failures >= retries and not self.exhausted:
            self.exhausted = description


_WORST_FIRST = (Health.FAILING, Health.PENDING, Health.WARNING, Health.UNCHECKED, Health.PASSING)


@dataclass(slots=True)
class _CheckState:
    """The state of one check. `streak`: the number of consecutive equal results."""

    spec: ServiceCheck
    status: Health
    restarts: RestartCounter
    chances: _Chances
    result: Result | None = None
    at_ns: int = 0
    streak: int = 0
    good_since_ns: int = 0
    #: it has had a failure that was not inconclusive, and has not recovered since.
    has_failed: bool = False


class CheckChange(NamedTuple):
    """`task`: "" for a check of the group. `is_first`: the check has had no result since its task started."""

    task: str
    status: Health
    text: str
    is_first: bool


class Checks:
    """The running checks of one allocation."""

    def __init__(self, before: Mapping[str, str]) -> None:
        """`before`: the statuses that an earlier agent has stored."""
        self._before = dict(before)
        self._states: dict[str, _CheckState] = {}
        #: the changes of status that the owner has yet to take.
        self.changes: list[CheckChange] = []
        self._is_suspended = False
        self._resumed_ns: int | None = None

    def suspend(self) -> None:
        """The tasks are frozen, so a failure says nothing about them."""
        self._is_suspended = True

    def resume(self, now_ns: int) -> None:
        self._is_suspended = False
        self._resumed_ns = now_ns

    def _may_have_met_freeze(self, spec: ServiceCheck, now_ns: int) -> bool:
        if self._is_suspended or self._resumed_ns is None:
            return self._is_suspended
        catch_up_s = _ENGINE_CATCH_UP_S if spec.check.from_image else _CATCH_UP_S
        return now_ns < self._resumed_ns + (spec.probe.timeout_s + catch_up_s) * NS_PER_S

    def set_checks(self, checks: Iterable[ServiceCheck], now_ns: int, listed: Collection[str] = ()) -> None:
        """Run exactly these checks from now on. `listed`: ids of the checks whose instances are listed already."""
        wanted = {each.id: each for each in checks}
        for check_id in [check_id for check_id in self._states if check_id not in wanted]:
            del self._states[check_id]
        for check_id, each in wanted.items():
            state = self._states.get(check_id)
            if state is not None and state.spec.probe.has_target_of(each.probe):
                state.spec = each
                continue
            untried = Health.UNCHECKED if check_id in listed else Health.PENDING
            status = Health(self._before.pop(check_id, untried))
            since_ns = now_ns if _is_good(each.check, status) else 0
            self._states[check_id] = _CheckState(
                each, status, RestartCounter(now_ns), _Chances(now_ns), good_since_ns=since_ns
            )

    def record(self, check_id: str, result: Result, now_ns: int) -> CheckFailed | None:
        """Record a result. Returns the input for the core if tasks must restart."""
        state = self._states.get(check_id)
        if state is None:
            return None
        if not result.good and self._may_have_met_freeze(state.spec, now_ns):
            return None
        check, status = state.spec.check, result.status
        if check.type == "script" and state.result is not None and _NOT_LAUNCHED.match(result.output):
            # that says nothing about the task, so only the output changes
            state.result = replace(state.result, output=result.output)
            return None
        same = state.result is not None and state.result.status == status
        state.result, state.at_ns, state.streak = result, now_ns, state.streak + 1 if same else 1
        self._count_chance(state, result, now_ns)
        needed = check.failures_before_critical if status == Health.FAILING else check.success_before_passing
        if status != state.status and state.streak >= needed:
            is_first = state.status in (Health.PENDING, Health.UNCHECKED)
            self.changes.append(CheckChange(state.spec.task, status, _describe(state), is_first))
            state.status = status
            if not check.may_fail:
                state.good_since_ns = (state.good_since_ns or now_ns) if _is_good(check, status) else 0
        if status == Health.FAILING:
            state.has_failed |= not result.is_inconclusive
        elif state.status != Health.FAILING:
            state.has_failed = False
        if check.may_fail and not state.good_since_ns:
            # a deployment ignores its failures, but not that it has never run
            state.good_since_ns = now_ns
        if not result.blames_driver and state.restarts.should_restart(check.check_restart, status, now_ns):
            return CheckFailed(task=state.spec.task, reason=_describe(state))
        return None

    def _count_chance(self, state: _CheckState, result: Result, now_ns: int) -> None:
        """A check's first pass shows that a start has just ended. The others may not have run since."""
        had_passed = state.chances.has_passed
        state.chances.record(state.spec.check, result, _describe(state), now_ns)
        if state.chances.has_passed and not had_passed:
            for other in self._states.values():
                if not other.chances.has_passed:
                    other.chances.renew()

    @property
    def statuses(self) -> dict[str, str]:
        """The status of each check by its id."""
        return {check_id: str(state.status) for check_id, state in self._states.items()}

    def health(self, checks: Iterable[ServiceCheck]) -> Health:
        """The worst status of these checks. Those that are not running count as pending."""
        found = [
            self._states[each.id].status if each.id in self._states else Health.PENDING for each in checks
        ]
        return next((status for status in _WORST_FIRST if status in found), Health.UNCHECKED)

    @property
    def inconclusive(self) -> frozenset[str]:
        """The ids of the checks that are failing only because they have timed out, or could not be run."""
        return frozenset(
            check_id
            for check_id, state in self._states.items()
            if state.status == Health.FAILING and state.result is not None and not state.has_failed
        )

    @property
    def exhausted(self) -> str:
        """Describes a check that has used up its chances. A start may take as long as its most patient check allows."""
        states = self._states.values()
        if any(state.result is not None and state.result.blames_driver for state in states):
            return ""
        unproven = [state.chances for state in states if not state.chances.has_passed]
        may_still_start = not all(chances.exhausted for chances in unproven)
        counted = (state.chances for state in states if state.chances.has_passed or not may_still_start)
        return next((chances.exhausted for chances in counted if chances.exhausted), "")

    def is_suspected(self, checks: Collection[ServiceCheck]) -> bool:
        """Whether only such checks keep an instance from being usable."""
        inconclusive = self.inconclusive
        others = [each for each in checks if each.id not in inconclusive]
        return len(others) < len(checks) and self.health(others) not in (Health.FAILING, Health.PENDING)

    def good_since_ns(self, wanted: Iterable[ServiceCheck]) -> int:
        """Since when all of these checks are good enough for a deployment; 0: they are not."""
        times = [self._states[each.id].good_since_ns if each.id in self._states else 0 for each in wanted]
        return max(times, default=0) if all(times) else 0

    def cause(self, check: ServiceCheck) -> Cause:
        """How one check, by its own settings, keeps its instance from being ready."""
        status = self._states[check.id].status if check.id in self._states else Health.PENDING
        if status == Health.UNCHECKED or _is_good(check.check, status):
            return Cause.NONE
        return Cause.OPTIONAL_CHECK if check.check.may_fail and status == Health.FAILING else Cause.CHECK

    def why_not(self) -> str:
        """Describes the first check that is not good; "" if all are."""
        bad = [state for state in self._states.values() if not state.good_since_ns]
        bad.sort(key=lambda state: state.status != Health.FAILING)
        return _describe(bad[0]) if bad else ""

    def results(self) -> list[tuple[ServiceCheck, Health, Result | None, int]]:
        """Each check with its status, its newest result and the time of that result."""
        return [(state.spec, state.status, state.result, state.at_ns) for state in self._states.values()]


def _is_good(check: Check, status: Health) -> bool:
    """Whether a deployment accepts this status."""
    return status == Health.PASSING or (status == Health.WARNING and check.on_update != "require_healthy")


def _describe(state: _CheckState) -> str:
    return f"{check_title(state.spec.service, state.spec.check.name)} {_outcome(state.result)}"


def _outcome(result: Result | None) -> str:
    if result is None:
        return "has not run yet"
    code = f"HTTP status {result.code}" if result.code else ""
    text = " ".join(result.output.split())[:200]
    verb = "warns: " if result.warns else "fails: "
    return verb + (f"{code}: {text}" if code and text else code or text) if not result.good else "passes"
