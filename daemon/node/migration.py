"""Moves the data of an allocation to its replacement on another node: `ephemeral_disk { migrate = true }`.

Theory: the new node asks for one page after the other, through the servers, so that no node needs an open port. The
pages are gathered beside the new allocation, which gets all of the data or none. If the old node is lost, or silent
for too long, the tasks start with an empty disk, and their events say why.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from weakref import WeakKeyDictionary

from daemon.aio.threads import in_thread
from daemon.api.disks import NODE_FETCH_DISK, DiskPage, FetchDiskRequest, Position, ReadDiskRequest
from daemon.model.base import NS_PER_S
from daemon.model.errors import DeadlineExceeded, EncampError, NotFound, NotLeader, PeerFault, Unavailable
from daemon.node.disk.layout import AllocLayout
from daemon.node.identity import Identity
from daemon.node.machine import Machine
from daemon.node.ports import ServerPort
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.taskconfig import Placed
from daemon.rpc.timeouts import NODE_DISK_CALL_S
from plugins.driver import DriverError
from plugins.sizes import size

log = logging.getLogger("encamp.node")

#: how long one page is asked for, besides the time that the predecessor may need to stop.
PATIENCE_S = 120.0
_AGAIN_S = 1.0
_PROGRESS_NS = 30 * NS_PER_S
#: how long the old node keeps the data after the allocation's end, and after each page.
KEPT_NS = 600 * NS_PER_S


class Migration:
    """Both sides of it, for one node."""

    def __init__(
        self, identity: Identity, server: ServerPort, runners: Mapping[str, AllocRunner], machine: Machine
    ) -> None:
        self._identity = identity
        self._server = server
        self._runners = runners
        self._disk = machine.disk
        self._now_ns = machine.clock.now_ns
        self._read_at_ns: WeakKeyDictionary[AllocRunner, int] = WeakKeyDictionary()
        #: few pages are on their way here at a time, so that the answers to heartbeats do not wait behind many.
        self._asking = asyncio.Semaphore(2)

    # the old node

    async def read(self, request: ReadDiskRequest) -> DiskPage:
        """Allocations.ReadDisk. Raises: NotFound; Unavailable while the allocation runs."""
        runner = self._runners.get(request.id)
        if runner is None:
            raise NotFound("its node has removed its directory")
        if not runner.done.is_set():
            raise Unavailable("it has not terminated")
        self._read_at_ns[runner] = self._now_ns()
        tasks = tuple(task.name for task in runner.placed.group.tasks)
        try:
            return await asyncio.to_thread(self._disk.read_page, runner.layout, tasks, request.start)
        except OSError as error:
            raise NotFound(f"its node cannot read it: {error}") from error

    def is_wanted(self, runner: AllocRunner) -> bool:
        """Whether a replacement may still come for the data of this ended allocation."""
        if not runner.placed.group.ephemeral_disk.migrate and runner not in self._read_at_ns:
            return False
        return self._now_ns() < self._read_at_ns.get(runner, runner.core.record.done_at_ns) + KEPT_NS

    # the new node

    async def fetch(self, placed: Placed, target: AllocLayout, tell: Callable[[str], None]) -> None:
        """Leave all data of the allocation's predecessor in `target`, or nothing. `tell` gets messages for people.

        Raises: OSError, when a part of the data is there and cannot be removed.
        """
        previous = placed.alloc.previous_allocation[:8]
        tell(f"Fetching the data of allocation {previous} from its node")
        try:
            tell(
                f"The data of allocation {previous} has arrived: {size(await self._copy(placed, target, tell))}"
            )
        except (EncampError, DriverError, OSError, ValueError, LookupError) as error:
            log.warning("allocation %s starts without the data of %s: %s", placed.alloc.id, previous, error)
            tell(f"Starting without the data of allocation {previous}: {error}")
            await in_thread(self._disk.remove, target)

    async def _copy(self, placed: Placed, target: AllocLayout, tell: Callable[[str], None]) -> int:
        # an earlier agent may have begun
        await in_thread(self._disk.remove, target)
        count, told_ns = 0, self._now_ns()
        start: Position | None = Position()
        while start is not None:
            page = await self._page(placed, start)
            await in_thread(self._disk.write_page, target, page)
            count += sum(len(piece.data) for piece in page.pieces)
            start = page.next
            if self._now_ns() > told_ns + _PROGRESS_NS:
                told_ns = self._now_ns()
                tell(f"Fetched {size(count)} so far")
        return count

    async def _page(self, placed: Placed, start: Position) -> DiskPage:
        request = FetchDiskRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            alloc_id=placed.alloc.id,
            state_index=placed.alloc.create_index,
            start=start,
        )
        until_ns = self._now_ns() + PATIENCE_S * NS_PER_S + placed.group.stop_limit_ns
        while True:
            try:
                async with self._asking:
                    return await self._server.call(NODE_FETCH_DISK, request, timeout_s=NODE_DISK_CALL_S)
            except Unavailable, DeadlineExceeded, NotLeader, PeerFault:
                if self._now_ns() > until_ns:
                    raise
            await asyncio.sleep(_AGAIN_S)
