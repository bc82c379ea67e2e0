"""Timeouts for waits that hardly ever time out, with one timer for all of them.

Theory: `asyncio.timeout` creates one timer of the event loop for each wait. That often costs more than the awaited
work. Here, each wait is an entry in a slot of time, and a single timer checks the slots that are due. Therefore a
timeout can come up to STEP_S late, which does not matter to a caller that waits for a disk or another machine.
"""

import asyncio
import heapq

#: seconds by which a timeout may come late.
STEP_S = 0.1


class Deadlines:
    """All timeouts of one owner, on one event loop."""

    def __init__(self) -> None:
        self._slots: dict[int, dict[Limit, None]] = {}
        #: heap of the slots' numbers.
        self._order: list[int] = []
        self._timer: asyncio.TimerHandle | None = None

    def within(self, seconds: float | None) -> Limit:
        """`with deadlines.within(5): await ...` raises TimeoutError after 5 seconds; None: no timeout."""
        return Limit(self, seconds)

    def slot(self, seconds: float) -> dict[Limit, None]:
        """The slot for timeouts that end so many seconds from now."""
        loop = asyncio.get_running_loop()
        number = int((loop.time() + seconds) / STEP_S) + 1
        slot = self._slots.get(number)
        if slot is None:
            slot = self._slots[number] = {}
            heapq.heappush(self._order, number)
            if self._order[0] == number:
                self._arm(loop)
        return slot

    def _arm(self, loop: asyncio.AbstractEventLoop) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = loop.call_at(self._order[0] * STEP_S, self._on_timer, loop) if self._order else None

    def _on_timer(self, loop: asyncio.AbstractEventLoop) -> None:
        """End the waits of the first slot, which is due."""
        for limit in self._slots.pop(heapq.heappop(self._order)):
            limit.expire()
        self._arm(loop)


class Limit:
    """One wait with a timeout; see `Deadlines.within`."""

    __slots__ = ("_before", "_has_passed", "_owner", "_seconds", "_slot", "_task")

    def __init__(self, owner: Deadlines, seconds: float | None) -> None:
        self._owner = owner
        self._seconds = seconds
        self._slot: dict[Limit, None] | None = None
        self._task: asyncio.Task[object] | None = None
        #: cancellations of the task that came from elsewhere.
        self._before = 0
        self._has_passed = False

    def __enter__(self) -> None:
        if self._seconds is None:
            return
        task = self._task = asyncio.current_task()
        if task is None:
            raise RuntimeError("a wait with a deadline needs a task")
        self._before = task.cancelling()
        slot = self._slot = self._owner.slot(self._seconds)
        slot[self] = None

    def expire(self) -> None:
        """Time is up: cancel the wait."""
        self._has_passed = True
        if self._task is not None:
            self._task.cancel()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: object) -> None:
        if self._slot is not None:
            self._slot.pop(self, None)
        if self._has_passed and self._task is not None:
            # another caller may have cancelled the task as well: that cancellation wins
            is_ours = self._task.uncancel() <= self._before
            if is_ours and kind is asyncio.CancelledError:
                raise TimeoutError from error
