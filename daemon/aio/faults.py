"""Keeps an unexpected exception to the object for which it was raised, and paces the retries.

Theory: a bug that one stored object triggers recurs on every server and after every restart, so ending the agent would
end the cluster. Each kind of work calls its step for one object through a `Work`, which records the exception, skips
that object for a growing delay, and returns None. The caller goes on with the others, and comes back to that object.
A fault that nobody retries lapses: its object no longer needs the work.

Not here: the alerts (daemon/server/controllers/alerts/faults.py), loops that have no object (plugins/loops.py).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from math import inf
from typing import TypeGuard

from daemon.model.errors import EncampError, InvariantBroken, NotLeader, Unavailable
from daemon.model.monitoring.fault import Fault, Subject
from daemon.model.monitoring.internal_errors import without_secrets
from plugins.loops import FAILURES

log = logging.getLogger("encamp.faults")

_FIRST_S, _MAX_S = 1.0, 60.0
#: how long a fault outlasts the time for its retry.
_LAPSE_S = 30.0
#: how long a success must last.
_RECOVERY_S = 5.0
#: the most faults that one agent reports.
_REPORTED_MAX = 200


@dataclass(slots=True)
class _Streak:
    error: str
    delay_s: float
    due_s: float
    #: when a step has succeeded since. One object may have several steps, of which only one fails. So a success does
    #: not reset the delay, and must last before the fault is no longer reported.
    recovered_s: float = inf


class Work:
    """One kind of work, such as that of one controller. It is an `Isolate`."""

    def __init__(self, name: str, now_s: Callable[[], float], lapse_s: float = _LAPSE_S) -> None:
        self.name = name
        self._now_s = now_s
        self._lapse_s = lapse_s
        self._streaks: dict[Subject, _Streak] = {}

    def __call__[**P, R](
        self, subject: Subject, step: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs
    ) -> R | None:
        """The result of a step that writes nothing; None if it fails, or has to wait.

        Raises: Unavailable, NotLeader, which are not the object's fault.
        """
        if self._streaks and self.wait_s(subject):
            return None
        try:
            result = step(*args, **kwargs)
        except Unavailable, NotLeader:
            raise
        except Exception as error:
            self.fail(subject, error)
            return None
        self.succeed(subject)
        return result

    async def run[**P, R](
        self, subject: Subject, step: Callable[P, Awaitable[R]], /, *args: P.args, **kwargs: P.kwargs
    ) -> R | None:
        """Like a call, for a step that makes requests. Raises: the EncampError with which one was refused."""
        if self.wait_s(subject):
            return None
        try:
            result = await step(*args, **kwargs)
        except Exception as error:
            if is_refusal(error):
                raise
            self.fail(subject, error)
            return None
        self.succeed(subject)
        return result

    async def repeat(
        self,
        subject: Subject,
        step: Callable[[], Awaitable[None]],
        on_fault: Callable[[Exception], None] = lambda error: None,
    ) -> None:
        """Take a step until it returns. While it lasts, an earlier fault lapses."""
        while True:
            try:
                return await step()
            except Exception as error:
                self.fail(subject, error)
                on_fault(error)
            await asyncio.sleep(self.wait_s(subject))

    def fail(self, subject: Subject, error: BaseException) -> None:
        """Record an exception, and log it with its traceback if it is a new one."""
        FAILURES[self.name] += 1
        self._forget_lapsed()
        text = without_secrets(error)
        before = self._streaks.get(subject)
        is_new = before is None or before.error != text
        delay_s = min(2 * before.delay_s, _MAX_S) if before else _FIRST_S
        self._streaks[subject] = _Streak(text, delay_s, self._now_s() + delay_s)
        log.error(
            "internal error in %s for %s: %r; it will be retried",
            self.name,
            subject,
            error,
            exc_info=error if is_new else None,
        )

    def succeed(self, subject: Subject) -> None:
        if self._streaks and self.is_failing(subject):
            self._streaks[subject].recovered_s = self._now_s()

    def is_failing(self, subject: Subject) -> bool:
        streak = self._streaks.get(subject)
        return streak is not None and streak.recovered_s == inf

    def wait_s(self, subject: Subject) -> float:
        """The time until this object is tried again; 0: now."""
        return max(0.0, self._streaks[subject].due_s - self._now_s()) if self.is_failing(subject) else 0.0

    def next_retry_s(self) -> float | None:
        """When to come back for a failed object; None: there is none. One that is overdue may no longer be wanted."""
        return min((self.wait_s(subject) or _FIRST_S for subject in self.failing()), default=None)

    def failing(self) -> list[Subject]:
        self._forget_lapsed()
        return list(filter(self.is_failing, self._streaks))

    def faults(self) -> list[Fault]:
        self._forget_lapsed()
        return [
            Fault(subject=subject, work=self.name, error=streak.error)
            for subject, streak in self._streaks.items()
            if self._now_s() < streak.recovered_s + _RECOVERY_S
        ]

    def _forget_lapsed(self) -> None:
        if self._streaks:
            oldest_s = self._now_s() - self._lapse_s
            self._streaks = {
                subject: each for subject, each in self._streaks.items() if each.due_s > oldest_s
            }


class Faults:
    """All kinds of work of one server or node."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._works: dict[str, Work] = {}

    def work(self, name: str, lapse_s: float = _LAPSE_S) -> Work:
        """Begin a kind of work, in place of an earlier one with this name."""
        work = self._works[name] = Work(name, self._now_s, lapse_s)
        return work

    def current(self) -> tuple[Fault, ...]:
        return tuple(fault for work in self._works.values() for fault in work.faults())[:_REPORTED_MAX]


def is_refusal(error: BaseException) -> TypeGuard[EncampError]:
    """Whether the error is an expected response to a request, and no bug."""
    return isinstance(error, EncampError) and not isinstance(error, InvariantBroken)
