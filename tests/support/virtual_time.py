"""The simulation's loop for single tests, and clocks that follow whichever loop is running.

On a `TestLoop`, waiting takes no real time, and a busy machine changes nothing: no timer fires early relative to other
work. Its wall clock always starts at the same instant, so the time of day cannot make a schedule fire in a test.
It has no sockets and no subprocesses; a test that needs them has the marker `real_time`.
"""

import asyncio
import sys
import time
import weakref

from daemon.model.base import NS_PER_S
from tests.sim.loop import EPOCH_NS, VirtualLoop

#: virtual seconds that work for a thread takes.
THREAD_S = 0.001


class TestLoop(VirtualLoop):
    """A `VirtualLoop` without simulated processes, with the methods that `asyncio.Runner` needs."""

    __test__ = False

    def __init__(self):
        super().__init__(
            lambda context: asyncio.log.logger.error("%s", context, exc_info=context.get("exception"))
        )
        self._generators = weakref.WeakSet()

    def run_until_complete(self, work):
        future = asyncio.ensure_future(work, loop=self)
        future.add_done_callback(lambda _: self.stop())
        hooks = sys.get_asyncgen_hooks()
        sys.set_asyncgen_hooks(self._generators.add, lambda generator: self.create_task(generator.aclose()))
        try:
            self.run()
        finally:
            sys.set_asyncgen_hooks(*hooks)
        return future.result()

    def run_in_executor(self, executor, func, *args):
        future = self.create_future()

        def work():
            try:
                result = func(*args)
            except Exception as error:
                if not future.cancelled():
                    future.set_exception(error)
            else:
                if not future.cancelled():
                    future.set_result(result)

        self.call_later(THREAD_S, work)
        return future

    async def shutdown_asyncgens(self):
        for generator in list(self._generators):
            await generator.aclose()

    async def shutdown_default_executor(self, timeout=None):
        pass

    def time_ns(self):
        """The wall clock."""
        return EPOCH_NS + int(self.time() * NS_PER_S)

    def set_debug(self, enabled):
        pass


def loop_factories(item):
    """The answer to `pytest_asyncio_loop_factories` in a folder whose tests run in virtual time."""
    return {"real": asyncio.new_event_loop} if item.get_closest_marker("real_time") else {"virtual": TestLoop}


def is_virtual():
    return isinstance(asyncio.get_running_loop(), TestLoop)


def monotonic():
    """`time.monotonic` of the running loop."""
    return asyncio.get_running_loop().time()


def time_ns():
    """`time.time_ns` of the running loop."""
    return asyncio.get_running_loop().time_ns() if is_virtual() else time.time_ns()
