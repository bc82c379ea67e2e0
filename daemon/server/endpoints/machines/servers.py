"""Status.Members, Operator.Raft* and Operator.Autopilot*: the servers of the cluster, for operators."""

import asyncio
import logging
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput, NotFound, NotLeader, Unavailable
from daemon.model.server import ServerHealth
from daemon.rpc.dispatch import Call, handles
from daemon.server.cluster.health import ALIVE, FAILED, quorum_obstacle, server_health
from daemon.server.cluster.member import MemberInfo, health_of
from daemon.server.controllers.autopilot.controller import remove_server
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.state.commands.cluster import AutopilotConfigSet
from gossip import Status

log = logging.getLogger("encamp.server")

_FRESH_S = 1.0


class ServerEndpoints(Endpoints):
    """Handlers about servers."""

    def __init__(self, parts: Parts, pool: Callable[[], Sequence[MemberInfo]]) -> None:
        super().__init__(parts)
        """`me`: the record of this server; if it is alone, the state has none. `other_regions`: servers of other
        regions. `pool`: the others of this region, as the gossip knows them."""
        self._pool = pool

    @handles(api.SERVER_MEMBERS)
    async def members(self, request: api.MembersRequest, call: Call) -> api.MembersResponse:
        """All members, with the health that the autopilot finds. A follower knows only its contact with the leader."""
        state = self._context.state
        try:
            servers = self._leader().autopilot.health()
        except NotLeader:
            servers = [replace(server, healthy=server.status == ALIVE) for server in self.seen()]
        gossip_status = {member.record.id: member.status.value for member in self._pool()}
        if gossip_status:
            gossip_status[self._log.server_id] = Status.ALIVE.value
        servers = [replace(server, gossip=gossip_status.get(server.id, "")) for server in servers]
        if request.wan:
            servers = [*servers, *(health_of(each) for each in self._regions.servers())]
        return api.MembersResponse(
            index=state.index,
            known_leader=bool(self._log.leader),
            last_contact_ns=int(self._log.last_contact_s * 1e9),
            server_id=self._log.server_id,
            cluster_id=self._log.cluster_id,
            region=self._context.region,
            feature_level=state.feature_level,
            servers=tuple(servers),
        )

    def seen(self) -> list[ServerHealth]:
        """The members, as the consensus has heard from them."""
        records = {
            server.id: server
            for server in (*self._context.state.servers(), self._parts.directory.record(self._log))
        }
        return [server_health(member, records.get(member.id)) for member in self._log.members()]

    def former(self) -> list[ServerHealth]:
        """Those that the autopilot, `remove-peer` or a recovery has removed, and that the gossip still knows."""
        known = {member.id for member in self._log.members()}
        known.update(row.server_id for row in self._context.state.table("removed_nodes").values())
        found = []
        for info in self._pool():
            if info.record.id in known:
                continue
            # its last gossip may say that it leads
            server = replace(health_of(info), leader=False)
            if info.cluster_id == self._log.cluster_id:
                found.append(server)
            elif info.cluster_id:
                # a recovery has given this cluster a new id; the server cannot return, even if it is running
                found.append(replace(server, status=FAILED))
        return found

    @handles(api.SERVER_HEALTH)
    async def health(self, request: api.Query, call: Call) -> api.HealthResponse:
        """The health that the autopilot finds."""
        autopilot = self._leader().autopilot
        servers = tuple(autopilot.health())
        return api.HealthResponse(
            index=self._context.state.index,
            healthy=all(server.healthy for server in servers),
            failure_tolerance=autopilot.failure_tolerance,
            servers=servers,
        )

    @handles(api.AUTOPILOT_GET_CONFIG)
    async def get_config(self, request: api.Query, call: Call) -> api.AutopilotConfigResponse:
        """The autopilot's settings."""
        config = self._context.state.autopilot
        return api.AutopilotConfigResponse(index=max(config.modify_index, 1), config=config)

    @handles(api.AUTOPILOT_SET_CONFIG)
    async def set_config(
        self, request: api.AutopilotConfigRequest, call: Call
    ) -> api.AutopilotConfigResponse:
        """Replace the settings; with `cas`, only if they have not changed since that index."""
        changes = await self._context.propose(
            AutopilotConfigSet(
                time_ns=self._context.clock.now_ns(),
                config=request.config,
                check_index=request.modify_index if request.cas else None,
            )
        )
        return api.AutopilotConfigResponse(index=changes.index, config=self._context.state.autopilot)

    @handles(api.RAFT_REMOVE_PEER)
    async def remove(self, request: api.PeerRequest, call: Call) -> api.PeerResponse:
        """Remove a server from the cluster, unless the others could not continue without it."""
        server = self._find(request.id, is_leaving=True)
        await self.require_quorum_without(server.id)
        await remove_server(self._context, self._log, server.id)
        log.warning("server %s (%s) was removed by an operator", server.id, server.name)
        return api.PeerResponse(index=self._context.state.index, server=server)

    async def require_quorum_without(self, server_id: str) -> None:
        """Raises Conflict, if the other servers would have no quorum without this one.

        Waits for new heartbeats first, because a server that has just died still counts as alive.
        """
        await asyncio.sleep(2 * _FRESH_S)
        servers = []
        for member in self.seen():
            has_responded = member.leader or member.last_contact_ns < _FRESH_S * NS_PER_S
            servers.append(member if has_responded else replace(member, status=FAILED))
        for server in servers:
            if server.id == server_id and (why := quorum_obstacle(servers, server)):
                raise Conflict(f"server {server_id} was not removed: {why}", id=server_id)

    @handles(api.RAFT_TRANSFER)
    async def transfer(self, request: api.PeerRequest, call: Call) -> api.PeerResponse:
        """Transfer the leadership. Returns when that is done."""
        if len(self._log.core.config.voters) == 1:
            raise InvalidInput("there is no other voter to transfer the leadership to")
        wanted = self._find(request.id) if request.id else None
        if wanted is not None and wanted.id == self._log.server_id:
            # it leads already: nothing is left to do
            return api.PeerResponse(index=self._context.state.index, server=wanted)
        chosen = self._log.transfer(wanted.id if wanted is not None else "")
        while self._log.core.successor:
            await self._log.changed.wait_past(self._log.changed.value, 1.0)
        server = self._find(chosen)
        if self._log.is_leader:
            raise Unavailable(
                f"server {server.name or server.id} did not take over in time, and this server remains the "
                "leader; `encamp operator autopilot health` shows the health of the servers",
                retry_after_s=None,
            )
        return api.PeerResponse(index=self._context.state.index, server=server)

    def _find(self, named: str, *, is_leaving: bool = False) -> ServerHealth:
        """The server with that id, name, or beginning of an id.

        If a lost server and a live one both match, the lost one is chosen if `is_leaving`, otherwise the live one.
        Raises: NotFound; InvalidInput, when several are meant.
        """
        servers = self.seen()
        found = [each for each in servers if named and named in (each.id, each.name)]
        if not found and len(named) >= 2:
            found = [each for each in servers if each.id.startswith(named)]
        alive = [each for each in found if each.status == ALIVE]
        lost = [each for each in found if each.status != ALIVE]
        if alive and lost:
            found = lost if is_leaving else alive
        if len(found) == 1:
            return found[0]
        known = ", ".join(f"{each.id} ({each.name})" for each in found or servers)
        if found:
            raise InvalidInput(f"{named!r} names several servers: {known}; give the id")
        raise NotFound(f"no server of the cluster is named {named!r}; there are: {known}")
