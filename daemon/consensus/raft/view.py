"""CoreView: the data of a core that the shell, autopilot and operators may read.

Pure.
"""

from daemon.consensus.port import Entry, Role
from daemon.consensus.raft.changing import Changing
from daemon.consensus.raft.context import Context
from daemon.consensus.raft.leading import Leading
from daemon.consensus.raft.members import Config
from daemon.consensus.raft.progress import Progress


class CoreView:
    """The read-only part of a core."""

    _context: Context
    _leading: Leading
    _changing: Changing

    @property
    def server_id(self) -> str:
        return self._context.server_id

    @property
    def role(self) -> Role:
        """The current role of this server."""
        return self._context.role

    @property
    def term(self) -> int:
        return self._context.term

    @property
    def leader(self) -> str:
        """The id of the leader, as far as it is known; otherwise ""."""
        return self._context.leader

    @property
    def has_room(self) -> bool:
        """True while this server leads and accepts proposals."""
        return (
            self.role is Role.LEADER
            and not self._changing.successor
            and self._leading.uncommitted_bytes <= self._context.options.uncommitted_bytes_max
        )

    @property
    def last_index(self) -> int:
        """Index of the newest entry, persisted or not."""
        return self._context.log.last_index

    @property
    def commit_index(self) -> int:
        """Index of the newest entry known to be committed."""
        return self._context.commit_index

    @property
    def persisted_index(self) -> int:
        """Index of the newest entry that is durable on this server."""
        return self._context.log.persisted_index

    def entries(self, low: int, high: int) -> tuple[Entry, ...]:
        """Those in memory, both ends included. All that are not both applied and persisted are there."""
        return self._context.log.slice(low, high, 1 << 62, 1 << 62)

    @property
    def config(self) -> Config:
        """The members in force."""
        return self._context.config

    @property
    def fault(self) -> str:
        """Why this server takes no part in the consensus any more, and what to do; "" while it does."""
        return self._context.fault

    @property
    def is_removed(self) -> bool:
        """True when another member has reported that this server was removed."""
        return self._context.is_removed

    @property
    def silent_ticks(self) -> int:
        """Ticks since the last message from a leader; 0 for the leader itself."""
        return 0 if self.role is Role.LEADER else self._context.leader_idle_ticks

    @property
    def election_ticks(self) -> int:
        """The minimum time without a leader's message before an election."""
        return self._context.options.election_ticks

    @property
    def peers(self) -> tuple[Progress, ...]:
        """The leader's data about the other servers, read-only; empty when this server does not lead."""
        return tuple(self._leading.peers.values())

    @property
    def successor(self) -> str:
        """The server that shall take over the leadership; "": none."""
        return self._changing.successor

    def members_at(self, index: int) -> Config:
        """The members at an index that is still in the log; a snapshot at that index must contain them."""
        return self._context.history.at(index)

    def term_at(self, index: int) -> int:
        """Term of an entry in memory; -1 when it is not in memory."""
        return self._context.log.term(index)
