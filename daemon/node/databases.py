"""What the instances of databases need of their node: the runtime of Patroni, and the way to its store."""

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from subprocess import SubprocessError

from daemon.aio.threads import in_thread
from daemon.api.databases import NODE_ASK_STORE, NODE_BRIEF_INSTANCE, BriefingResponse, InstanceRequest
from daemon.model.errors import EncampError
from daemon.model.storage.database import LEASE_S, Ask, Reply
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.runner.taskconfig import Placed
lazy from daemon.postgres import runtime

#: Patroni repeats a request, which may then go to another server.
_CALL_S = 2.0


class NodeDatabases:
    """One for a node."""

    def __init__(
        self,
        server: ServerPort,
        identity: Identity,
        directory: Path,
        living: Callable[[], Iterable[Placed]],
    ) -> None:
        """`directory`: for the runtime. `living`: the allocations that have not ended."""
        self._living = living
        self._server = server
        self._identity = identity
        self._directory = directory
        self._preparing = asyncio.Lock()

    async def runtime(self, alloc_id: str) -> Path:
        """For a start of this allocation. Raises: OSError."""
        async with self._preparing:
            try:
                path = await in_thread(runtime.prepare, self._directory)
            except SubprocessError as error:
                raise OSError(f"the runtime of Patroni cannot be made: {error}") from None
            others = (each for each in self._living() if each.alloc.id != alloc_id)
            # another instance may run on that of an earlier version
            if not any(each.group.postgres for each in others):
                await in_thread(runtime.forget_unused, self._directory, [path])
            return path

    async def briefing(self, alloc_id: str) -> BriefingResponse:
        """Raises: EncampError."""
        return await self._server.call(NODE_BRIEF_INSTANCE, self._request(alloc_id, Ask()), timeout_s=_CALL_S)

    async def ask(self, alloc_id: str, ask: Ask) -> Reply:
        timeout_s = _CALL_S + min(max(ask.wait_s, 0.0), LEASE_S)
        try:
            return (
                await self._server.call(NODE_ASK_STORE, self._request(alloc_id, ask), timeout_s=timeout_s)
            ).reply
        except EncampError as error:
            return Reply(error=error.message)

    def _request(self, alloc_id: str, ask: Ask) -> InstanceRequest:
        node = self._identity
        return InstanceRequest(node_id=node.node_id, secret_id=node.secret_id, alloc_id=alloc_id, ask=ask)
