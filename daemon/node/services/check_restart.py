"""Decides when a failing check restarts its task (`check_restart`). Pure.

Not here: the restart. `daemon/node/runner/hooks/services.py` posts `CheckFailed`, and the task counts as failed.
"""

from __future__ import annotations

from dataclasses import dataclass

from daemon.model.service import CheckRestart, Health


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
