"""PeerStatus: the status of the cluster's members, as one server knows it. Pure.

Theory: a leader knows the last entry of each other server, and when it last answered. A follower knows only its leader.
"""

from typing import NamedTuple

from daemon.consensus.port import Role
from daemon.consensus.raft.core import RaftCore


class PeerStatus(NamedTuple):
    """The status of one member."""

    id: str
    address: str
    is_voter: bool
    is_leader: bool
    #: seconds since its last message; None: unknown to this server.
    last_contact_s: float | None
    #: the newest entry that is durable there, and its term; 0 and -1 when unknown.
    last_index: int = 0
    last_term: int = -1


def peer_statuses(core: RaftCore, tick_s: float) -> list[PeerStatus]:
    """The status of all members, sorted by id."""
    peers = {peer.id: peer for peer in core.peers}
    found = []
    for member in core.config.members.members:
        last_contact_s: float | None = None
        index = 0
        if member.id == core.server_id:
            last_contact_s, index = 0.0, core.persisted_index
        elif core.role is Role.LEADER and member.id in peers:
            last_contact_s, index = peers[member.id].silent_ticks * tick_s, peers[member.id].match
        elif member.id == core.leader:
            last_contact_s = core.silent_ticks * tick_s
        found.append(
            PeerStatus(
                member.id,
                member.address,
                member.is_voter,
                member.id == core.leader,
                last_contact_s,
                index,
                core.term_at(index) if index else -1,
            )
        )
    return found
