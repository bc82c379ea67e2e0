"""Context: the data that all parts of a core share: ids, term, role, log, and messages to send.

Theory: only `become_follower` ends a leadership or a candidacy, and only `hear_leader` ends the time without a leader.
The term and the vote change only here, and each change marks the hard state for the disk.
Pure.
"""

from collections.abc import Callable
from typing import Any

from daemon.consensus.port import Entry, HardState, Role
from daemon.consensus.raft.log import RaftLog
from daemon.consensus.raft.members import Config, MemberHistory
from daemon.consensus.raft.messages import AnyMessage
from daemon.consensus.raft.options import RaftOptions
from daemon.model.errors import check

#: returns a random number below the argument, from a seeded source.
Draw = Callable[[int], int]


class Context:
    """One server's state, as the paper lists it. Only the parts of the core read and change it."""

    def __init__(
        self,
        server_id: str,
        cluster_id: str,
        options: RaftOptions,
        draw: Draw,
        hard_state: HardState,
        log: RaftLog,
        history: MemberHistory,
    ) -> None:
        self.server_id = server_id
        self.cluster_id = cluster_id
        self.options = options
        self.draw = draw
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.log = log
        self.history = history
        self.role = Role.FOLLOWER
        #: "" when it is unknown.
        self.leader = ""
        self.commit_index = log.mark_index
        #: ticks since the election timer was set, and ticks since the last message from a leader.
        self.elapsed = 0
        self.leader_idle_ticks = 0
        self.timeout = 0
        #: another member has reported that this server was removed; reset by the next message from a leader.
        self.is_removed = False
        #: ticks for which this server does not start an election, because its disk refused a write.
        self.full_ticks = 0
        #: why this server takes no part in the consensus any more; "" while it does.
        self.fault = ""
        self.is_hard_state_new = False
        self.before_sync: list[tuple[str, AnyMessage]] = []
        self.after_sync: list[tuple[str, AnyMessage]] = []
        #: called when this server stops leading.
        self.on_step_down: Callable[[], None] = lambda: None
        self.rearm()

    @property
    def config(self) -> Config:
        """The members in force."""
        return self.history.latest

    @property
    def is_voter(self) -> bool:
        """True when this server is a voter, according to its own set of members."""
        return self.server_id in self.history.latest.voters

    @property
    def may_stand(self) -> bool:
        """Whether this server may start an election.

        True for a voter, and for a server whose removal is in its log but not known to be committed. Such a server may
        have the best log of all. Then no other server can be elected to commit or undo the removal.
        """
        config = self.history.latest
        if self.server_id in config.voters:
            return not self.is_removed
        return (
            config.index > self.commit_index
            and self.server_id in self.history.at(config.index - 1).voters
            and not self.is_removed
        )

    @property
    def hard_state(self) -> HardState:
        """The hard state, which must be durable before any message that depends on it is sent."""
        return HardState(term=self.term, vote=self.vote)

    def head(self, receiver: str) -> dict[str, Any]:
        """The fields that every message contains."""
        return {
            "cluster_id": self.cluster_id,
            "sender": self.server_id,
            "receiver": receiver,
            "term": self.term,
            "config_index": self.history.latest.index,
        }

    def send(self, message: AnyMessage) -> None:
        """Send a message at once, without waiting for the disk."""
        self.before_sync.append((message.receiver, message))

    def send_after_sync(self, message: AnyMessage) -> None:
        """Send a message when everything that is in memory now is durable."""
        self.after_sync.append((message.receiver, message))

    def rearm(self) -> None:
        """Restart the election timer with a new random timeout."""
        self.elapsed = 0
        self.timeout = self.options.election_ticks + self.draw(self.options.election_ticks)

    def open_term(self, term: int, vote: str) -> None:
        """Enter a later term, or vote in the current one."""
        check(term >= self.term, "terms never go back", term=self.term, new=term)
        check(
            term > self.term or self.vote in ("", vote),
            "one vote a term",
            term=term,
            vote=self.vote,
            new=vote,
        )
        if term > self.term:
            # messages that wait for the disk belong to the old term: the new leader may undo the entries that they
            # acknowledge before these are on disk, and no server needs the messages any more
            self.after_sync.clear()
        if (term, vote) != (self.term, self.vote):
            self.term, self.vote = term, vote
            self.is_hard_state_new = True

    def become_follower(self, term: int, leader: str) -> None:
        """Follow a leader, or none if it is unknown, in this term or a later one."""
        if term > self.term:
            self.open_term(term, "")
        was_leader = self.role is Role.LEADER
        self.role = Role.FOLLOWER
        self.leader = leader
        self.rearm()
        if was_leader:
            self.on_step_down()

    def hear_leader(self, term: int, leader: str) -> None:
        """Handle a sign of life from the leader of the current term or a later one."""
        if term > self.term or self.role is not Role.FOLLOWER or self.leader != leader:
            self.become_follower(term, leader)
        self.elapsed = 0
        self.leader_idle_ticks = 0
        self.is_removed = False

    def hears_leader(self, asker: str) -> bool:
        """True while another election is unnecessary, because a leader other than the asker is known to be alive."""
        if self.role is Role.LEADER:
            return True
        return self.leader not in ("", asker) and self.leader_idle_ticks < self.options.election_ticks

    def commit_to(self, index: int) -> None:
        """Mark the entries up to this index as committed."""
        if index > self.commit_index:
            check(index <= self.log.last_index, "what is committed is in the log", index=index)
            self.commit_index = index

    def append(self, entries: tuple[Entry, ...]) -> None:
        """Append entries to the log; new members take effect at once."""
        self.log.append(entries)
        self.history.append(entries)

    def truncate(self, index: int) -> None:
        """Delete entries from the log, together with the members that they contain."""
        check(
            index > self.commit_index, "committed entries stay", index=index, commit_index=self.commit_index
        )
        self.log.truncate(index)
        self.history.truncate(index)

    def retire(self, reason: str) -> None:
        """Stop taking part in the consensus, because this server's disk cannot be trusted."""
        if not self.fault:
            self.become_follower(self.term, "")
            self.fault = reason
        self.before_sync.clear()
        self.after_sync.clear()
