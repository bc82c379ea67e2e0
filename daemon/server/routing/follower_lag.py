"""What a follower does while its state lags behind the log: it stops answering from that state.

Theory: nodes read their work and the service catalog from the server that they are connected to. While that server
lags, it ends the reads that wait there, and refuses each node once, so that the node fails over. A node that returns
has found no better server; its reads are forwarded to the leader, as are those of callers that cannot fail over.

A server that has lost the leader cannot tell how far it lags. Other nodes notice that by their heartbeats, and leave.
The heartbeats of the node in this process are relayed, so its waiting reads are ended, and then relayed too.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

from daemon.consensus.log import Log
from daemon.model.errors import Unavailable
from daemon.rpc.timeouts import LOST_S, lag_max_s

log = logging.getLogger("encamp.server")

_POLL_S = 0.25


class FollowerLag:
    """Owned by the router."""

    def __init__(self, log_: Log) -> None:
        self._log = log_
        self.is_lagging = False
        #: the reads that are being answered from this server's state, and whether each ends when the leader is lost.
        self._reads: dict[asyncio.Timeout, bool] = {}
        #: the nodes that were refused since the lag began.
        self._refused: set[str] = set()

    async def watch(self) -> None:
        """Notice when the lag begins and ends. Never returns."""
        while True:
            seen = self._log.changed.value
            is_leader = self._log.is_leader
            self._set(not is_leader and self._log.lag_s >= lag_max_s(self._log.state.node_count))
            if not is_leader and self._log.last_contact_s >= LOST_S:
                _end(read for read, needs_leader in self._reads.items() if needs_leader)
            await self._log.changed.wait_past(seen, None if is_leader else _POLL_S)

    def _set(self, is_lagging: bool) -> None:
        if is_lagging == self.is_lagging:
            return
        self.is_lagging = is_lagging
        self._refused.clear()
        if not is_lagging:
            log.info("this server has caught up with the log")
            return
        log.warning("%s; it sends its nodes to other servers until it has caught up", self._words())
        _end(self._reads)

    def _words(self) -> str:
        return f"this server is {self._log.lag_s:.0f} s behind the log (is its disk full or slow?)"

    def refuse_once(self, node_id: str) -> None:
        """Raises Unavailable, which makes the node fail over, unless the node was refused before."""
        if node_id not in self._refused:
            self._refused.add(node_id)
            # `no_leader` is what makes agents of every version fail over
            raise Unavailable(self._words(), retry_after_s=1, no_leader=True)

    @asynccontextmanager
    async def local_read(self, *, needs_leader: bool) -> AsyncIterator[None]:
        """Surrounds a read of this server's state, which may wait. Raises: Unavailable, as soon as the lag begins."""
        limit = asyncio.timeout(None)
        try:
            async with limit:
                self._reads[limit] = needs_leader
                yield
        except TimeoutError:
            if not limit.expired():
                raise
            reason = self._words() if self.is_lagging else "this server has lost contact with the leader"
            raise Unavailable(f"{reason}; try again", retry_after_s=0) from None
        finally:
            self._reads.pop(limit, None)


def _end(reads: Iterable[asyncio.Timeout]) -> None:
    for read in reads:
        if not read.expired():
            read.reschedule(0)
