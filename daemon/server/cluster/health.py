"""The health of a server, for people: from the consensus and from the server's own record. Pure."""

from collections.abc import Sequence

from daemon.consensus.peer_status import PeerStatus
from daemon.model.base import NS_PER_S
from daemon.model.server import ServerHealth, ServerRecord

ALIVE = "alive"
FAILED = "failed"
UNKNOWN = "unknown"
#: a server counts as failed after this long without contact.
FAILED_S = 5.0


def server_health(member: PeerStatus, record: ServerRecord | None, stable_since_ns: int = 0) -> ServerHealth:
    """The health of one member. `stable_since_ns`: since when the autopilot finds it healthy; 0: it does not."""
    record = record or ServerRecord(id=member.id)
    last_contact_s = member.last_contact_s
    status = UNKNOWN if last_contact_s is None else FAILED if last_contact_s > FAILED_S else ALIVE
    return ServerHealth(
        id=member.id,
        name=record.name,
        datacenter=record.datacenter,
        address=record.rpc_address,
        raft_address=record.raft_address or member.address,
        version=record.version,
        status=status,
        leader=member.is_leader,
        voter=member.is_voter,
        last_contact_ns=-1 if last_contact_s is None else int(last_contact_s * NS_PER_S),
        last_term=member.last_term,
        last_index=member.last_index,
        healthy=stable_since_ns > 0,
        stable_since_ns=stable_since_ns,
    )


def quorum_obstacle(servers: Sequence[ServerHealth], leaving: ServerHealth) -> str:
    """Why the others could not continue without this server; or ""."""
    others = [server for server in servers if server.voter and server.id != leaving.id]
    alive = sum(server.status == ALIVE for server in others)
    needed = len(others) // 2 + 1
    if not leaving.voter or alive >= needed:
        return ""
    if not others and any(server.status == ALIVE and server.id != leaving.id for server in servers):
        return "no other server votes yet; a new one does so soon after it has caught up"
    if not others:
        return "it is the only voter; add another server first, or end the cluster with `encamp uninstall`"
    return f"{alive} of the {len(others)} other voters are alive, and {needed} must be; remove the dead ones first"
