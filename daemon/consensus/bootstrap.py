"""The entries that bootstrap a cluster's log, and those with which one server recovers a lost cluster.

Theory: the first servers of a cluster start with the same entries, which one of them creates, and with the hard state
of their term. A server that joins later starts with an empty log, and gets everything from the leader. A server may
have to continue alone: because its quorum is permanently lost, or because its log is from a version that supported only
one server. It then appends a new set of members to its log, in a new term and with a new cluster id. The old servers
belong to another cluster from then on, and can neither outvote nor disturb it.
Pure.

Source: Ongaro's thesis 4.1.
"""

from collections.abc import Sequence
from typing import NamedTuple

from daemon.consensus.port import Entry, EntryKind, HardState
from daemon.consensus.proposals import encoded
from daemon.consensus.raft.members import Member, Members, checked, read_members
from daemon.model.base import encode
from daemon.model.server import ServerRecord
from daemon.state.commands.cluster import ClusterInit


class InitialLog(NamedTuple):
    """The data that is written to a store so that its log continues as the log of a cluster."""

    cluster_id: str
    entries: tuple[Entry, ...]
    hard_state: HardState

    @property
    def server_ids(self) -> tuple[str, ...]:
        """The servers that start with this log."""
        return tuple(member.id for member in read_members(self.entries[0].data).members)


def members_of_records(servers: Sequence[ServerRecord]) -> Members:
    """A set with these servers, all of them voters."""
    found = [Member(id=server.id, address=server.raft_address) for server in servers]
    return checked(Members(members=tuple(sorted(found, key=lambda member: member.id))))


def first_entries(cluster_id: str, servers: Sequence[ServerRecord], time_ns: int) -> InitialLog:
    """The start of a new cluster's log, which is the same on each of its first servers."""
    return _initial_log(cluster_id, servers, time_ns, 0, 1, "")


def stored_first_entries(cluster_id: str, log: Sequence[Entry]) -> InitialLog | None:
    """The start of the cluster's log, if `log` has nothing else. Every leader adds an entry of a later term."""
    if [(entry.index, entry.term) for entry in log[:3]] != [(1, 1), (2, 1)]:
        return None
    return InitialLog(cluster_id, tuple(log), HardState(term=1))


def recovery_entries(
    cluster_id: str, server: ServerRecord, time_ns: int, last_index: int, term: int, replaces: str
) -> InitialLog:
    """The entries with which one server continues alone.

    `last_index`, `term`: the end of its log; `replaces`: the id of its old cluster.
    """
    return _initial_log(cluster_id, (server,), time_ns, last_index, term + 1, replaces)


def _initial_log(
    cluster_id: str, servers: Sequence[ServerRecord], time_ns: int, after: int, term: int, replaces: str
) -> InitialLog:
    members = encode(members_of_records(servers))
    init = ClusterInit(time_ns=time_ns, cluster_id=cluster_id, servers=tuple(servers), replaces=replaces)
    entries = (
        Entry(index=after + 1, term=term, kind=EntryKind.MEMBERS, data=members),
        Entry(index=after + 2, term=term, kind=EntryKind.COMMAND, data=encoded(init)),
    )
    return InitialLog(cluster_id, entries, HardState(term=term))
