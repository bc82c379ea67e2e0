"""ReadIndex: linearizable reads without a write to the log.

Theory: a leader may have been replaced without knowing it. So before it answers a read, it confirms its leadership with
a quorum; one round of heartbeats serves all reads of a step. Then it waits until its state contains everything that was
committed when the read arrived.

Source: Ongaro's thesis 6.4.
"""

import asyncio
import itertools
from collections.abc import Callable, Sequence

from daemon.aio.futures import fail
from daemon.consensus.applying import Applier
from daemon.consensus.raft.core import RaftCore
from daemon.model.errors import DeadlineExceeded, NotLeader


class ReadIndex:
    """The readers that wait for permission to read."""

    def __init__(self, core: RaftCore, applier: Applier, kick: Callable[[], None]) -> None:
        self._core = core
        self._applier = applier
        self._kick = kick
        self._numbers = itertools.count(1)
        self._open: dict[int, asyncio.Future[None]] = {}
        #: (index, read): the read may be answered when this index is applied.
        self._waiting: list[tuple[int, int]] = []

    async def wait_readable(self, timeout_s: float) -> None:
        """Return when this server's state contains everything that was acknowledged before the call.

        Raises: NotLeader; Unavailable when too many reads wait; DeadlineExceeded.
        """
        number = next(self._numbers)
        self._core.read_index(number)
        future = self._open[number] = asyncio.get_running_loop().create_future()
        self._kick()
        try:
            done, _ = await asyncio.wait([future], timeout=timeout_s)
            if not done:
                raise DeadlineExceeded(
                    f"the other servers have not confirmed within {timeout_s:g} s that this server is the "
                    "leader; try again, or allow a stale read"
                )
            future.result()
        finally:
            self._open.pop(number, None)

    def answer(self, served: Sequence[tuple[int, int]], lost: Sequence[int]) -> None:
        """Handle the core's answers to the reads."""
        for number in lost:
            self._settle(number, is_lost=True)
        if served:
            self._waiting.extend((index, number) for number, index in served)
            self.applied()

    def applied(self) -> None:
        """Answer the reads for which the state is new enough now."""
        if not self._waiting:
            return
        index = self._applier.state.log_index
        ripe = [number for wanted, number in self._waiting if wanted <= index]
        self._waiting = [pair for pair in self._waiting if pair[0] > index]
        for number in ripe:
            self._settle(number)

    def close(self) -> None:
        """Fail all open reads."""
        for number in list(self._open):
            self._settle(number, is_lost=True)

    def _settle(self, number: int, *, is_lost: bool = False) -> None:
        future = self._open.pop(number, None)
        if future is None or future.done():
            return
        if is_lost:
            fail(
                future, NotLeader("this server is no longer the leader; try again", leader=self._core.leader)
            )
        else:
            future.set_result(None)
