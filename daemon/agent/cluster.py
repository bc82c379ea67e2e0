"""The agent's part in a cluster of servers: sockets for the consensus, and connections to the other servers.

Used only with the cluster key, because servers trust each other with everything.
"""

from collections.abc import Mapping
from pathlib import Path

from daemon.agent.advertise import advertised
from daemon.agent.keys import AgentKeys
from daemon.config.keys import split
from daemon.config.settings import AgentConfig
from daemon.consensus.sockets import RaftSockets
from daemon.model.networking.addresses import host_port
from daemon.rpc.address import parse_address
from daemon.rpc.client import Client
from daemon.rpc.discovery import resolve, resolve_all
from daemon.rpc.dispatch import Dispatcher
from daemon.server.config import ClusterConfig
from daemon.server.ports import ServerPorts
from gossip import LAN, WAN, Check, Config, Gossip
lazy from daemon.rpc.cluster_key import ClusterSecrets
lazy from daemon.server.cluster.gossip_pool import MakeGossip

#: seconds to wait for a connection to another server. The wait is short: if that server is dead, another leads soon.
READY_S = 1.0


async def open_ports(
    config: AgentConfig, keys: AgentKeys, data_dir: Path
) -> tuple[ClusterConfig | None, ServerPorts, RaftSockets | None]:
    """Open what the server role needs to be one of several servers. The caller must close the returned sockets.

    Raises: Unavailable when the port is taken; InvalidInput when this machine's address cannot be found out.
    """
    if keys.cluster is None:
        return None, ServerPorts(), None
    sockets = RaftSockets(keys.credentials)
    try:
        bound = await sockets.start(parse_address(host_port(config.listens_on("raft"), config.ports.raft)))
        cluster = ClusterConfig(
            name=config.name,
            datacenter=config.datacenter,
            rpc_address=advertised(config, "rpc", config.ports.rpc),
            raft_address=advertised(config, "raft", int(bound.rpartition(":")[2])),
            retry_join=config.server.retry_join,
            retry_join_wan=config.server.retry_join_wan,
            bootstrap_expect=config.server.bootstrap_expect,
        )
    except BaseException:
        await sockets.close()
        raise

    def connect(address: str, back: Dispatcher) -> Client:
        return Client(parse_address(address), back, credentials=keys.credentials, ready_s=READY_S)

    ports = ServerPorts(
        wire=sockets,
        connect=connect,
        resolve=resolve_all,
        gossip=_gossip_maker(config, keys.cluster, data_dir / "gossip"),
        gossip_wan=_gossip_maker(config, keys.cluster, data_dir / "gossip-wan", is_wide=True),
    )
    return cluster, ports, sockets


def _gossip_maker(
    config: AgentConfig, secrets: ClusterSecrets, files: Path, *, is_wide: bool = False
) -> MakeGossip:
    """Makes this server's member of its region's pool, at the port `serf`, or of that of all regions, at `serf_wan`."""
    service, own_port = ("serf_wan", config.ports.serf_wan) if is_wide else ("serf", config.ports.serf)

    async def make(name: str, tags: Mapping[str, str], admit: Check) -> Gossip:
        (address, *_) = await resolve(advertised(config, service, own_port))
        host, port = split(address)
        return Gossip(
            Config(
                name=name,
                member_id=name,
                host=config.listens_on(service),
                port=own_port,
                advertise_host=host,
                advertise_port=int(port),
                label="encamp regions" if is_wide else f"encamp region {config.region}",
                timing=WAN if is_wide else LAN,
                tags=tags,
                lasting_keys=secrets.gossip,
                keyring_path=f"{files}.keyring",
                # after a restart under another address, a server finds those that no configuration names
                snapshot_path=f"{files}.members",
            ),
            admit=admit,
        )

    return make
