"""The supervisor's event loop: file descriptors, timers and signals.

Theory: one thread, level-triggered. Callbacks never block, except when they write to the disk with the log. An
exception in a callback is a defect of the supervisor. It is written to the supervisor's log, and the loop continues,
because all tasks of the node depend on this process. A timer's callback is then tried again, as is that of a descriptor
which stays readable.
"""

import heapq
import os
import selectors
import signal
import sys
import time
lazy import traceback
lazy from collections.abc import Callable

_DEFECT_PAUSE_S = 0.05
_DEFECT_RETRY_S = 1.0
#: seconds for which the same defect is not logged again.
_DEFECT_QUIET_S = 60.0


def log(text: str) -> None:
    """Write one line to the supervisor's log (its standard error)."""
    stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    try:
        sys.stderr.write(f"{stamp} supervisor[{os.getpid()}] {text}\n")
        sys.stderr.flush()
    except OSError:
        pass  # a full disk must not prevent the supervisor from reaping


class Timer:
    """A callback that runs once at a given time, unless `cancel` is called before."""

    __slots__ = ("callback", "due_s")

    def __init__(self, due_s: float, callback: Callable[[], None]) -> None:
        self.due_s = due_s
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        """Cancel the callback. Idempotent."""
        self.callback = None


class Loop:
    """A selector, timers, and a pipe that wakes the loop after signals."""

    def __init__(self) -> None:
        self._selector = selectors.EpollSelector()
        self._timers: list[tuple[float, int, Timer]] = []
        self._count = 0
        #: the defect that was logged last, and when.
        self._logged_defect = ""
        self._logged_s = 0.0
        self._running = True
        self._signals: dict[int, Callable[[], None]] = {}
        self._wake_read, self._wake_write = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        self.watch(self._wake_read, self._on_wake)

    def on_signal(self, number: int, callback: Callable[[], None]) -> None:
        """Call the callback on the loop after each signal of this number."""
        self._signals[number] = callback
        signal.signal(number, lambda *_: None)
        signal.set_wakeup_fd(self._wake_write, warn_on_full_buffer=False)

    def _on_wake(self) -> None:
        try:
            numbers = set(os.read(self._wake_read, 4096))
        except BlockingIOError:
            return
        for number in sorted(numbers):
            callback = self._signals.get(number)
            if callback is not None:
                callback()

    def watch(self, fd: int, on_read: Callable[[], None]) -> None:
        """Call the callback while a file descriptor is readable or hung up."""
        self._selector.register(fd, selectors.EVENT_READ, on_read)

    def watch_write(self, fd: int, on_ready: Callable[[], None]) -> None:
        """Call the callback while a watched descriptor is readable or writable (the callback handles both)."""
        self._selector.modify(fd, selectors.EVENT_READ | selectors.EVENT_WRITE, on_ready)

    def watch_read(self, fd: int, on_read: Callable[[], None]) -> None:
        """Undo `watch_write`: watch only for reading again."""
        self._selector.modify(fd, selectors.EVENT_READ, on_read)

    def unwatch(self, fd: int) -> None:
        """Stop watching. Idempotent; call it before closing the file descriptor."""
        try:
            self._selector.unregister(fd)
        except KeyError, ValueError:
            pass

    def later(self, delay_s: float, callback: Callable[[], None]) -> Timer:
        """Call the callback once after a delay."""
        timer = Timer(time.monotonic() + delay_s, callback)
        self._count += 1
        heapq.heappush(self._timers, (timer.due_s, self._count, timer))
        return timer

    def insist(self, callback: Callable[[], None]) -> None:
        """Call the callback now, and again later for as long as it raises."""
        if not self._guard(callback):
            self.later(_DEFECT_RETRY_S, callback)

    def stop(self) -> None:
        """End `run` after the current turn."""
        self._running = False

    def run(self) -> None:
        """Run the loop until `stop`."""
        while self._running:
            for key, _ in self._selector.select(self._timeout_s()):
                # an earlier callback of this turn may have closed this descriptor
                if self._selector.get_map().get(key.fd) != key:
                    continue
                if not self._guard(key.data):
                    time.sleep(_DEFECT_PAUSE_S)  # the descriptor may stay readable, and the loop would spin
            self._run_due_timers()

    def _run_due_timers(self) -> None:
        now_s = time.monotonic()
        while self._timers:
            due_s, _, timer = self._timers[0]
            if due_s > now_s:
                return
            heapq.heappop(self._timers)
            if timer.callback is not None:
                callback, timer.callback = timer.callback, None
                self.insist(callback)

    def _timeout_s(self) -> float | None:
        """The time until the next timer; None if there is none. Cancelled ones are dropped on the way."""
        while self._timers:
            due_s, _, timer = self._timers[0]
            if timer.callback is not None:
                return max(0.0, due_s - time.monotonic())
            heapq.heappop(self._timers)
        return None

    def _guard(self, callback: Callable[[], None]) -> bool:
        """Call the callback. If it raises, log the defect and return False."""
        try:
            callback()
        except Exception as error:
            text = f"defect in {callback!r}: {error!r}"
            now_s = time.monotonic()
            if text != self._logged_defect or now_s - self._logged_s > _DEFECT_QUIET_S:
                self._logged_defect = text
                self._logged_s = now_s
                log(f"{text}\n{traceback.format_exc()}")
            return False
        return True
