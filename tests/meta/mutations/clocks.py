"""Mistakes with time, and with who is woken by what."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_CLOCK = ("daemon/server/clock.py", ("tests/unit/server/test_clock.py",))
_CALENDAR = ("daemon/state/calendar.py", ("tests/unit/server/test_clock.py",))
_KEEPER = ("daemon/server/wall_time/controller.py", ("tests/unit/server/wall_time/test_clock_jumps.py",))
_LAUNCHER = ("daemon/server/launches/controller.py", ("tests/unit/server/wall_time/test_clock_jumps.py",))
_TIMES = ("daemon/server/nodes/reports.py", ("tests/unit/server/wall_time/test_clock_jumps.py",))
_NODE = ("daemon/node/clock.py", ("tests/unit/node/test_clock.py",))
_PARKED = ("daemon/server/waiters.py", ("tests/unit/server/test_waiters.py",))

_TEXTS: list[tuple[tuple[str, tuple[str, ...]], str, str]] = [
    (_CLOCK, "gap_ns <= GAP_NS or", "True or"),
    (_CLOCK, "if time_ns <= self._heard_ns:", "if False:"),
    (_CLOCK, "if not leads or time_ns > self.now_ns():", "if True:"),
    (_CALENDAR, "if step.from_ns < from_ns", "if True"),
    (_KEEPER, "elif now - state.time_ns >= TICK_S * NS_PER_S:", "elif False:"),
    (_KEEPER, "if is_apart and is_due", "if False"),
    (_LAUNCHER, "if now < self._last_wall_ns:", "if False:"),
    (_LAUNCHER, "return is_planned_only or row", "return row"),
    (_TIMES, "return update if abs(ahead_ns) <= SLACK_NS else", "return update if True else"),
    (_TIMES, "if not sent_at_ns and health is not None:", "if False:"),
    (_NODE, "if boot == boot_id:", "if True:"),
    (_PARKED, "self._wake(changes.tables)", "self._wake(list(self._waiting))"),
    (_PARKED, 'self._wake(("jobs", each.key)', 'self._wake(("jobs", each.id)'),
]  # fmt: skip

MUTATIONS = [Mutation(file, before, after, tests) for (file, tests), before, after in _TEXTS]
