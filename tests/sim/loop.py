"""An asyncio loop on virtual time: one thread, one order, no waiting.

Theory: when nothing is runnable, time jumps to the next timer; each step takes STEP_S, so a loop that waits for time to
pass by turning comes to its end. Work for threads runs inline, at the moment at which a thread would have finished; an
executor with one worker keeps its order. Each step belongs to a process (`world.CURRENT`, carried by the context that
asyncio copies with every callback): what belongs to a dead process is never run again, not even its `finally`, and what
belongs to a paused one waits. Sockets, signals and subprocesses do not exist here.
"""

import asyncio
import contextvars
import heapq
import itertools
from collections import deque

from tests.sim.process import CURRENT

#: where the wall clocks begin: 2023-11-14 22:13:20 UTC.
EPOCH_NS = 1_700_000_000 * 10**9
#: virtual seconds that one step takes.
STEP_S = 2e-6
#: steps without a timer between them that mean that something turns in circles.
TURNS_MAX = 300_000


class Stuck(AssertionError):
    """The simulated programs turn in circles, or wait for ever."""


class VirtualLoop(asyncio.AbstractEventLoop):
    """Runs until told to stop. `on_error` hears of exceptions that nobody handled."""

    def __init__(self, on_error):
        self._now = 0.0
        self._ready = deque()
        self._timers = []
        self._count = itertools.count()
        self._on_error = on_error
        self._running = self._stopping = False
        self._closed = False
        self.steps = 0

    # time and order

    def time(self):
        return self._now

    def call_soon(self, callback, *args, context=None):
        handle = asyncio.Handle(callback, args, self, context)
        self._ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon

    def call_later(self, delay, callback, *args, context=None):
        return self.call_at(self._now + delay, callback, *args, context=context)

    def call_at(self, when, callback, *args, context=None):
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        heapq.heappush(self._timers, (when, next(self._count), handle))
        return handle

    def _timer_handle_cancelled(self, handle):
        pass

    def run(self):
        """Run until `stop`. Stuck, when that can never come."""
        asyncio.events._set_running_loop(self)
        self._running = True
        self._stopping = False
        try:
            turns = 0
            while not self._stopping:
                timers = self._timers
                if not self._ready:
                    if not timers:
                        raise Stuck("nothing is left to do, and nothing will happen")
                    self._now = max(self._now, timers[0][0])
                    turns = 0
                while timers and timers[0][0] <= self._now:
                    self._ready.append(heapq.heappop(timers)[2])
                handle = self._ready.popleft()
                if handle._cancelled:
                    continue
                process = handle._context.get(CURRENT)
                if process is not None and not process.may_run(handle):
                    continue
                self._now += STEP_S
                self.steps += 1
                turns += 1
                if turns > TURNS_MAX:
                    raise Stuck(f"{turns} steps without a pause; the last was {handle!r}")
                handle._run()
        finally:
            self._running = False
            asyncio.events._set_running_loop(None)

    def stop(self):
        self._stopping = True

    # tasks, futures, threads

    def create_future(self):
        return asyncio.Future(loop=self)

    def create_task(self, coro, *, name=None, context=None):
        task = asyncio.Task(coro, loop=self, name=name, context=context)
        process = (context or contextvars.copy_context()).get(CURRENT)
        if process is not None:
            process.owns(task)
        return task

    def run_in_executor(self, executor, func, *args):
        """Run `func` at the moment at which a thread would have done it."""
        process = CURRENT.get()
        future = self.create_future()
        self.call_at(process.job(executor, future, func, args), process.run_job, future)
        return future

    def run_again(self, handles):
        """Steps that were held back while their process was paused."""
        self._ready.extend(handles)

    # what asyncio asks of a loop

    def call_exception_handler(self, context):
        self._on_error(context)

    def get_debug(self):
        return False

    def is_running(self):
        return self._running

    def is_closed(self):
        return self._closed

    def close(self):
        self._closed = True
        self._ready.clear()
        self._timers.clear()
