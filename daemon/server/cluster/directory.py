"""Directory: which servers of its region this server knows, itself included, and the connection to their leader."""

from collections.abc import Callable

import encamp
from daemon.consensus.log import Log
from daemon.model.server import ServerRecord
from daemon.server.cluster.bootstrap import Bootstrap
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.cluster.peers import Connection, Peers
from daemon.server.config import ClusterConfig, ServerConfig


class Directory:
    """Owned by the server, which sets `log`, `pool` and `bootstrap` while it starts."""

    def __init__(self, config: ServerConfig, peers: Peers, leads: Callable[[], bool]) -> None:
        """`leads`: whether this server leads now."""
        self._config = config
        self._peers = peers
        self._leads = leads
        self.log: Log | None = None
        self.pool: GossipPool | None = None
        self.bootstrap: Bootstrap | None = None
        #: where this server listens.
        self.address = ""

    def record(self, log_: Log) -> ServerRecord:
        """This server's own record."""
        config = self._config
        cluster = config.cluster or ClusterConfig(
            name=config.name,
            datacenter=config.datacenter,
            rpc_address=self.address.removeprefix("tcp://"),
        )
        return ServerRecord(
            id=log_.server_id,
            name=cluster.name,
            datacenter=cluster.datacenter,
            rpc_address=cluster.rpc_address,
            raft_address=cluster.raft_address,
            version=encamp.__version__,
            feature_level=config.feature_level,
        )

    def all(self) -> dict[str, ServerRecord]:
        """All known servers, by id. A record in the state replaces one from elsewhere, unless that server gossips now.

        So servers find each other after they have moved, also when there is no leader who could store that.
        """
        found = dict(self.bootstrap.known) if self.bootstrap is not None else {}
        if self.log is not None:
            found.update((server.id, server) for server in self.log.state.servers())
        if self.pool is not None:
            found.update((each.record.id, each.record) for each in self.pool.others if each.is_here)
        return found

    def _one(self, server_id: str) -> ServerRecord | None:
        """Like `all`, for one server. Each call that is passed on to the leader needs it."""
        present = self.pool.other(server_id) if self.pool is not None else None
        if present is not None and present.is_here:
            return present.record
        stored = self.log.state.server(server_id) if self.log is not None else None
        known = self.bootstrap.known if self.bootstrap is not None else {}
        return stored or known.get(server_id)

    def seeds(self) -> list[str]:
        """RPC addresses at which other servers may be."""
        configured = self.bootstrap.retry_join if self.bootstrap is not None else ()
        stored = self.log.state.servers() if self.log is not None else ()
        return [*configured, *(server.rpc_address for server in stored)]

    async def leader(self) -> Connection | None:
        """The connection to the leader; None when this server leads. Raises: Unavailable."""
        if self._leads() or self.log is None:
            return None
        leader = self._one(self.log.leader)
        return await self._peers.at(leader.rpc_address if leader is not None else "")

    def leader_address(self) -> str:
        """The address of the leader; "" when there is none."""
        if self._leads() or self.log is None:
            cluster = self._config.cluster
            return cluster.rpc_address if cluster is not None else self.address
        leader = self._one(self.log.leader)
        return leader.rpc_address if leader is not None else ""
