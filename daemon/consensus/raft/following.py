"""Following: how a server handles entries, heartbeats and snapshots from the leader.

Theory: entries are compared one by one, and the log is truncated only at the first difference. So a late or shorter
message cannot undo what a newer one has added. The commit index advances only as far as this same message has proved
that the logs agree. Every acknowledgement waits for the disk.
Pure.

Source: Raft paper 5.3, 7.
"""

from daemon.consensus.port import Entry, SnapshotMark
from daemon.consensus.raft.context import Context
from daemon.consensus.raft.log import UNKNOWN
from daemon.consensus.raft.messages import (
    Append,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
)
from daemon.model.errors import PeerFault


class Following:
    """The part of a core that keeps its log equal to the leader's."""

    def __init__(self, context: Context) -> None:
        self._context = context
        #: a snapshot that replaces the state and the log; `take` returns it once.
        self.snapshot: SnapshotMark | None = None

    def on_append(self, message: Append) -> None:
        """Handle entries from the leader.

        Raises: PeerFault when they contradict committed entries.
        """
        context = self._context
        log = context.log
        prev_index, entries = message.prev_index, message.entries
        if prev_index < context.commit_index:
            # the committed part is the same on all servers: check it as far as possible, and skip it
            self._check_committed(entries)
            entries = entries[context.commit_index - prev_index :]
            prev_index = context.commit_index
        elif not self._agrees(prev_index, message.prev_term):
            self._reject(message)
            return
        conflict = self._first_difference(entries)
        if conflict is not None:
            if conflict.index <= log.last_index:
                context.truncate(conflict.index)
            context.append(entries[conflict.index - entries[0].index :])
        last_new = prev_index + len(entries)
        context.commit_to(self._safe_commit(message.commit, last_new))
        self._acknowledge(message.sender, last_new)

    def _agrees(self, index: int, term: int) -> bool:
        """Whether the log has an entry with this index and term; then all earlier entries are equal too."""
        return self._context.log.term(index) == term

    def _first_difference(self, entries: tuple[Entry, ...]) -> Entry | None:
        """The first entry that is missing in the log, or has another term there."""
        for entry in entries:
            if self._context.log.term(entry.index) != entry.term:
                return entry
        return None

    def _safe_commit(self, commit: int, last_new: int) -> int:
        """The new commit index: never beyond the last entry that this message has proved equal."""
        return min(commit, last_new)

    def _check_committed(self, entries: tuple[Entry, ...]) -> None:
        context = self._context
        for entry in entries:
            if entry.index > context.commit_index:
                return
            held = context.log.term(entry.index)
            if held not in (UNKNOWN, entry.term):
                raise PeerFault(
                    f"the leader of term {context.term} sends entry {entry.index} of term {entry.term}, but that of "
                    f"term {held} is committed here; one of the two servers has lost a part of its log",
                    index=entry.index,
                )

    def _reject(self, message: Append) -> None:
        """Tell the leader where the logs may agree: at the last entry here whose term is not above the refused one."""
        context = self._context
        log = context.log
        hint = min(message.prev_index, log.last_index)
        while hint > context.commit_index and log.term(hint) > message.prev_term:
            hint -= 1
        context.send(
            AppendResponse(
                **context.head(message.sender),
                index=message.prev_index,
                is_rejected=True,
                hint_index=hint,
                hint_term=max(0, log.term(hint)),
            )
        )

    def _acknowledge(self, leader: str, index: int) -> None:
        context = self._context
        context.send_after_sync(AppendResponse(**context.head(leader), index=index))

    def on_heartbeat(self, message: Heartbeat) -> None:
        """Handle a heartbeat, which may bring a new commit index."""
        context = self._context
        if message.commit > context.log.last_index:
            context.retire(
                f"the leader {message.sender} has this server's acknowledgement of entry {message.commit}, but "
                f"this server's log ends at {context.log.last_index}: its disk has lost data. Remove server "
                f"{context.server_id} from the cluster, and let it join with an empty data directory as a new "
                "one."
            )
            return
        context.commit_to(message.commit)
        context.send(HeartbeatResponse(**context.head(message.sender), round=message.round))

    def on_snapshot(self, message: InstallSnapshot) -> None:
        """Handle a snapshot that was received completely. It is used only when it is ahead of this server's log."""
        context = self._context
        mark = message.mark
        if mark.index <= context.commit_index:
            self._acknowledge(message.sender, context.commit_index)
            return
        if self._agrees(mark.index, mark.term):
            # the log already has this entry, and perhaps acknowledged later ones; only its commit is new
            context.commit_to(mark.index)
            self._acknowledge(message.sender, mark.index)
            return
        context.log.reset(mark)
        context.history.reset(message.members_index, message.members)
        context.commit_to(mark.index)
        self.snapshot = mark
        self._acknowledge(message.sender, mark.index)
