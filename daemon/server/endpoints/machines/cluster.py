"""Server.*, Raft.* and Worker.*: the requests that servers send to each other."""

import asyncio
import logging
from collections.abc import AsyncIterator

from daemon.aio.scope import Scope
from daemon.api import catalog as api
from daemon.consensus.raft.members import ChangeKind, MemberChange
from daemon.consensus.raft.messages import InstallSnapshot, decode_message
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.server import REJOIN_ADVICE
from daemon.rpc.dispatch import Call, handles, require
from daemon.rpc.timeouts import LOST_S
from daemon.server.cluster.bootstrap import Bootstrap
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.state.commands.cluster import ServerUpsert

log = logging.getLogger("encamp.cluster")


class ClusterEndpoints(Endpoints):
    """Handlers of the requests that only servers may send."""

    def __init__(self, parts: Parts, bootstrap: Bootstrap) -> None:
        super().__init__(parts)
        self._bootstrap = bootstrap

    @handles(api.SERVER_STATUS)
    async def status(self, request: api.Query, call: Call) -> api.ServerStatusResponse:
        """Who this server is, and which cluster it belongs to."""
        return self._bootstrap.status()

    @handles(api.SERVER_PLEDGE)
    async def pledge(self, request: api.PledgeRequest, call: Call) -> api.PledgeResponse:
        """Whether this server promises to be one of the first members of another server's cluster."""
        return self._bootstrap.pledge(require(request.founder, "the id of the founder"))

    @handles(api.SERVER_REGISTER)
    async def register(self, request: api.ServerRegisterRequest, call: Call) -> api.ServerRegisterResponse:
        """Store where a server is. A new one becomes a member without a vote, and gets one when it has caught up."""
        server = request.server
        state = self._context.state
        require(server.id, "a server id")
        if request.cluster_id != self._log.cluster_id:
            raise PermissionDenied(
                f"server {server.id} ({server.name}) belongs to cluster {request.cluster_id}, this is "
                f"{self._log.cluster_id}: to move it here, stop it, move its data_dir away, and start it again"
            )
        if why := server.age_refusal:
            raise PermissionDenied(why)
        if server.feature_level < state.feature_level:
            raise PermissionDenied(
                f"server {server.id} ({server.name}) runs version {server.version}, which cannot read the log "
                "any more: all servers were upgraded; install the version that they run"
            )
        is_member = server.id in self._log.core.config.ids
        if not is_member and not request.is_new:
            raise PermissionDenied(
                f"server {server.id} ({server.name}) was removed from this cluster: {REJOIN_ADVICE}"
            )
        if not server.says_same(state.server(server.id)):
            await self._context.propose(ServerUpsert(time_ns=self._context.clock.now_ns(), server=server))
        if not is_member:
            await self._add(server.id, server.raft_address)
        return api.ServerRegisterResponse(index=state.index, servers=tuple(state.servers()))

    async def _add(self, server_id: str, address: str) -> None:
        change = MemberChange(kind=ChangeKind.ADD_NON_VOTER, id=server_id, address=address)
        await self._log.change_members(change)
        log.info("server %s joins the cluster", server_id)

    @handles(api.RAFT_SNAPSHOT)
    async def snapshot(self, request: api.RaftSnapshotRequest, call: Call) -> None:
        """Receive a snapshot from the leader."""
        head = decode_message(request.head)
        if not isinstance(head, InstallSnapshot):
            raise InvalidInput(f"a snapshot begins with its header, not with a {type(head).__name__}")

        async def pieces() -> AsyncIterator[bytes]:
            while (piece := await call.stream.recv()) is not None:
                yield piece

        await self._log.membership.receive_snapshot(head, pieces())

    @handles(api.WORKER_LEND)
    async def lend(self, request: api.WorkerLendRequest, call: Call) -> None:
        """Let another server's worker evaluate for this leader."""
        name = require(request.name, "the worker's name")
        pool = self._leader().evaluation.pool
        async with Scope("borrowed worker") as scope:
            borrowing = scope.spawn(pool.borrow(name, call.stream), "stream")
            # after a power loss, the stream would stay open until the machine's own work is long due elsewhere
            while not (await asyncio.wait([borrowing], timeout=LOST_S / 2))[0]:
                if self._is_silent(name.partition("/")[0]):
                    pool.on_ended(name, f"the server of the borrowed worker {name} is silent")
                    return

    def _is_silent(self, id_prefix: str) -> bool:
        return any(
            member.id.startswith(id_prefix) and (member.last_contact_s or 0.0) > LOST_S
            for member in self._log.members()
        )
