"""RaftCore: one of several servers that agree on a log; implements the consensus port for a cluster.

Theory: the parts (elections, following, leading, reads, changing) share one context. This class passes each input to
the right part, and `take` collects what the shell must do. Time comes from `tick`, randomness from `draw`; nothing here
waits. A cluster with one voter uses the same code: the server elects itself, and its own disk is the quorum. Rules for
the shell, in addition to those of the port: it writes the Readys durably in the order in which it took them. It sends
the `messages_after_sync` of a Ready only when this Ready and all earlier ones are durable. It calls `persisted` once
for each Ready with entries or a snapshot. It writes the snapshot of a Ready durably before its entries. After
`not_persisted`, the same entries are returned again at the next tick, and the messages in `messages_after_sync` are
dropped. The shell may take a snapshot and compact the log only up to an entry that is both applied and persisted.
Pure.

Not here: sockets, files, the chunks of snapshots, the choice of members.

Source: Ongaro and Ousterhout, "In search of an understandable consensus algorithm"; Ongaro's thesis.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from daemon.consensus.port import Entry, EntryKind, HardState, Ready, Role, SnapshotMark
from daemon.consensus.raft.changing import Changing
from daemon.consensus.raft.context import Context, Draw
from daemon.consensus.raft.elections import Elections
from daemon.consensus.raft.following import Following
from daemon.consensus.raft.incoming import Incoming
from daemon.consensus.raft.leading import Leading
from daemon.consensus.raft.log import RaftLog
from daemon.consensus.raft.members import Config, MemberChange, MemberHistory, Members
from daemon.consensus.raft.messages import InstallSnapshot, TimeoutNow
from daemon.consensus.raft.options import RaftOptions
from daemon.consensus.raft.reads import Reads
from daemon.consensus.raft.validation import validate
from daemon.consensus.raft.view import CoreView
from daemon.model.errors import NotLeader, Unavailable, check


class RaftCore(CoreView):
    """The core of one server in a cluster. Owned by the shell; not thread-safe; never blocks."""

    def __init__(
        self,
        server_id: str,
        cluster_id: str,
        *,
        draw: Draw,
        hard_state: HardState,
        log: Iterable[Entry] = (),
        mark: SnapshotMark | None = None,
        members: Members | None = None,
        members_index: int = 0,
        commit_index: int = 0,
        options: RaftOptions | None = None,
    ) -> None:
        """`log`: the entries on disk after the snapshot at `mark`; `members`: the members there (None: none yet)."""
        entries = list(log)
        mark = mark or SnapshotMark(index=0, term=0)
        context = Context(
            server_id,
            cluster_id,
            options or RaftOptions(),
            draw,
            hard_state,
            RaftLog(mark, entries),
            MemberHistory(members_index, members or Members(), entries),
        )
        check(
            context.log.last_term <= hard_state.term,
            "the hard state on disk is not older than the log",
            term=hard_state.term,
            last_term=context.log.last_term,
        )
        context.commit_to(commit_index)
        self._context = context
        self._reads = Reads(context)
        self._leading = Leading(context, self._reads)
        self._changing = Changing(context, self._leading)
        self._following = Following(context)
        self._elections = Elections(context, self._leading.start)
        self._incoming = Incoming(context, self._elections, self._following, self._leading, self._reads)
        context.on_step_down = self._step_down
        #: index of the last entry that was returned for applying, and of the last applied one.
        self._emitted_index = mark.index
        self._applied_index = mark.index
        #: the disk is full: nothing is returned for it before the next tick.
        self._is_held = False

    # requests from the shell -----------------------------------------------------------------------------

    def tick(self) -> None:
        """Count one unit of time."""
        context = self._context
        self._is_held = False
        if context.fault:
            return
        if context.role is Role.LEADER:
            self._changing.tick()
            self._leading.tick()
        else:
            self._elections.tick()

    def campaign(self) -> None:
        """Start an election without waiting for the timeout; a single voter becomes leader at once."""
        if self.role is not Role.LEADER:
            self._elections.stand(is_pre=True)

    def propose(self, batch: Sequence[bytes]) -> range:
        """Append commands; returns their indexes.

        Raises: NotLeader; Unavailable when too much is uncommitted, or during a transfer of the leadership.
        """
        self._check_leads()
        if self._changing.successor:
            raise Unavailable(
                f"leadership is being transferred to {self._changing.successor}; try again in a moment",
                retry_after_s=1,
            )
        if self._leading.uncommitted_bytes > self._context.options.uncommitted_bytes_max:
            raise Unavailable(
                f"{self._leading.uncommitted_bytes} bytes wait for the other servers; try again in a moment",
                retry_after_s=1,
            )
        return self._leading.append(EntryKind.COMMAND, tuple(batch))

    def propose_change(self, change: MemberChange) -> int:
        """Change one member; returns the index of the entry.

        Raises: NotLeader; Unavailable when no change is possible now; Conflict, NotFound, InvalidInput.
        """
        self._check_leads()
        return self._changing.propose(change)

    def read_index(self, context: int) -> None:
        """Ask for the index from which a linearizable read may be answered.

        Raises: NotLeader; Unavailable when too many reads wait.
        """
        self._check_leads()
        self._reads.ask(context)

    def transfer(self, to: str = "") -> str:
        """Transfer the leadership to a voter ("": the best one); returns the choice. `role` shows when it is done.

        Raises: NotLeader, InvalidInput, Unavailable.
        """
        self._check_leads()
        return self._changing.transfer(to)

    def _check_leads(self) -> None:
        context = self._context
        if context.role is not Role.LEADER:
            known = (
                f"; ask {context.leader}" if context.leader else "; no leader is known, try again in a moment"
            )
            raise NotLeader(f"server {context.server_id} is not the leader{known}", leader=context.leader)

    # messages --------------------------------------------------------------------------------------------

    def step(self, sender: str, message: Any) -> None:
        """Handle a message from another server.

        Raises: PeerFault when no working server of this cluster would send it; the message is then ignored.
        """
        validate(self._context, sender, message)
        if self._context.fault:
            return
        self._incoming.take(message)
        # a snapshot that has replaced the log counts as given out and applied
        self._emitted_index = max(self._emitted_index, self._context.log.mark_index)
        self._applied_index = max(self._applied_index, self._context.log.mark_index)

    def snapshot_message(self, receiver: str, mark: SnapshotMark, config: Config) -> InstallSnapshot:
        """The message for a snapshot. The receiver's core gets it when all pieces of the snapshot have arrived."""
        return InstallSnapshot(
            **self._context.head(receiver), mark=mark, members=config.members, members_index=config.index
        )

    def report_unreachable(self, server_id: str) -> None:
        """Report that the connection to a server is down."""
        self._leading.report_unreachable(server_id)

    def report_snapshot(self, server_id: str, ok: bool) -> None:
        """Report that a snapshot has arrived at a server, or could not be sent."""
        self._leading.report_snapshot(server_id, ok)

    # disk and state --------------------------------------------------------------------------------------

    def take(self) -> Ready:
        """What the shell must do now."""
        context = self._context
        if context.role is Role.LEADER:
            self._lead()
        hard_state: HardState | None = None
        truncate_from = 0
        entries: tuple[Entry, ...] = ()
        snapshot: SnapshotMark | None = None
        if context.fault or self._is_held:
            context.after_sync.clear()
        else:
            # a snapshot must be written together with the hard state of the term in which it arrived, never before it
            snapshot, self._following.snapshot = self._following.snapshot, None
            if context.is_hard_state_new:
                hard_state = context.hard_state
                context.is_hard_state_new = False
            truncate_from, entries = context.log.take_unwritten()
        wanted, self._leading.snapshots_wanted = tuple(self._leading.snapshots_wanted), []
        before, context.before_sync = tuple(context.before_sync), []
        after, context.after_sync = tuple(context.after_sync), []
        return Ready(
            hard_state=hard_state,
            truncate_from=truncate_from,
            entries=entries,
            snapshot=snapshot,
            messages_before_sync=before,
            messages_after_sync=after,
            committed=self._take_committed(),
            reads=self._reads.take_served(),
            lost_reads=self._reads.take_lost(),
            snapshots_wanted=wanted,
        )

    def _lead(self) -> None:
        self._leading.maybe_commit()
        self._leading.flush()
        self._changing.flush()
        self._changing.leave_if_removed()

    def _take_committed(self) -> tuple[Entry, ...]:
        context = self._context
        room = context.options.apply_entries_max - (self._emitted_index - self._applied_index)
        if self._emitted_index >= context.commit_index or room <= 0 or self._following.snapshot is not None:
            return ()
        committed = context.log.slice(self._emitted_index + 1, context.commit_index, 1 << 62, room)
        self._emitted_index = committed[-1].index
        return committed

    def persisted(self, index: int, term: int) -> None:
        """Report that the write that ends with this entry (or snapshot) is durable.

        A late report, about a write that does not count any more, is ignored.
        """
        if self._context.log.persisted(index, term):
            self._context.full_ticks = 0
            if self._context.role is Role.LEADER:
                self._leading.maybe_commit()

    def not_persisted(self, index: int) -> None:
        """Report that the disk is full: it has taken no entry from this index on, and no later Ready.

        If the leader is the only member, it deletes these entries, which no other server has seen, and continues to
        lead. Otherwise the entries stay, because other servers may have them, and are returned again after the next
        tick. A leader then gives up its leadership. It does not start an election for a while, or until a write has
        succeeded.
        """
        context = self._context
        if not context.log.not_persisted(index):
            self.disk_failed("a snapshot of another server could not be written")
            return
        if self._leading.forget_unseen():
            return
        if context.role is Role.LEADER:
            self._changing.abdicate()
        elif context.role is Role.CANDIDATE:
            context.become_follower(context.term, "")
        context.full_ticks = 4 * context.options.election_ticks
        context.is_hard_state_new = True
        context.after_sync.clear()
        self._is_held = True

    def disk_failed(self, reason: str) -> None:
        """Report that a write or sync failed, so that the content of the disk is unknown.

        A leader gives up its leadership. This server takes no part in the consensus any more, and must be restarted.
        Its state can still answer stale reads.
        """
        context = self._context
        farewell: list[Any] = []
        if context.role is Role.LEADER:
            self._changing.abdicate()
            farewell = [pair for pair in context.before_sync if isinstance(pair[1], TimeoutNow)]
        context.retire(f"the disk of server {context.server_id} failed: {reason}; restart it")
        context.before_sync += farewell

    def applied(self, index: int) -> None:
        """Report that the state contains all entries up to this index."""
        check(index <= self._emitted_index, "only committed entries are applied", index=index)
        self._applied_index = max(self._applied_index, index)

    def compact(self, index: int) -> None:
        """Delete entries that a durable snapshot contains, as far as they are applied and persisted."""
        context = self._context
        index = min(index, self._applied_index, context.log.persisted_index)
        if index > context.log.mark_index:
            context.log.compact(index)
            context.history.compact(index)

    def _step_down(self) -> None:
        self._leading.stop()
        self._changing.stop()
        self._reads.drop()
