"""Engine: drives one Raft core in steps: passes all input to the core, then carries out what the core asks for.

Theory: every event (a proposal, a message, a tick, a durable write, an applied entry) only marks that a step is due.
One step per iteration of the event loop handles all of them together, so a burst of events costs one step. Ticks count
only time in which the loop was running. So after a pause of the process, the core does not assume that the others were
silent.

Not here: the meaning of entries; the choice of members.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence, Set
from concurrent.futures import Executor
from contextlib import suppress
from typing import Any, NamedTuple

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.consensus.applying import Applier, Failure, Installed, own_term, unknown
from daemon.consensus.discards import discarded_by, rebuilt
from daemon.consensus.lag import Lag
from daemon.consensus.logstore import LogStore, StoreBroken, StoreCorrupt, StoreFull
from daemon.consensus.options import LogOptions
from daemon.consensus.port import Entry, Ready, Role, SnapshotMark
from daemon.consensus.proposals import ProposalQueue, encoded, settle
from daemon.consensus.raft.core import RaftCore
from daemon.consensus.raft.messages import AnyMessage, Append
from daemon.consensus.read_index import ReadIndex
from daemon.consensus.snapshotting import Snapshotter
from daemon.consensus.transport import Transport
from daemon.consensus.writing import Disk
from daemon.model.errors import EncampError, InvariantBroken, NotLeader, PeerFault, Unavailable
from daemon.model.monitoring.internal_errors import without_secrets
from daemon.state.changes import Changes
from daemon.state.commands.cluster import EntryDiscard
from daemon.state.state import State

_log = logging.getLogger("encamp.log")

#: seconds between two warnings about messages from the same server.
COMPLAIN_S = 30.0
#: how many times longer a tick is for a server that leads alone.
QUIET_TICKS = 5
#: between two writes of the commit index, each of which costs a sync.
_STORE_COMMIT_S = 0.5


class _Leadership(NamedTuple):
    """What the core knows about who leads, and among which members."""

    role: Role
    leader: str
    config_index: int
    successor: str
    term: int


class Engine:
    """Owned by a Log. After `fault` is set, this server takes no part in the consensus any more."""

    def __init__(
        self,
        core: RaftCore,
        store: LogStore,
        state: State,
        applied_term: int,
        *,
        queue: ProposalQueue,
        transport: Transport | None,
        options: LogOptions,
        in_writer: Callable[..., Awaitable[Any]],
        writer: Executor,
        changed: Signal,
        on_snapshot_wanted: Callable[[str], None],
        snapshotter: Snapshotter,
    ) -> None:
        """`applied_term`: the term of the last entry in `state`.

        `writer`: the thread of `in_writer`.
        `changed` increases when the role, the members or the fault may have changed.
        """
        self.core = core
        self.disk = Disk(store, in_writer, self)
        self.applier = Applier(state, applied_term, options, self)
        self.read_index = ReadIndex(core, self.applier, self.kick)
        self.lag = Lag()
        self._stored_at_start = core.last_index
        self._has_replayed = False
        #: the server ignores all others, so that it can neither lead nor help to elect a leader.
        self.is_fenced = False
        self.fault: EncampError | None = None
        #: the error with which writes are refused while the disk is full.
        self.full: StoreFull | None = None
        self.full_until_s = 0.0
        #: this server leads, and its state contains everything that was committed before.
        self.is_leading = False
        #: server -> index after which entries are kept for it, because a snapshot is on its way to it.
        self.pins: dict[str, int] = {}
        #: the last entry that this server has discarded as the leader, and the loop's time then.
        self.last_discard: tuple[str, float] | None = None
        #: for how long a leader has not discarded the entry that cannot be applied.
        self._stuck_s = 0.0
        self._store = store
        self._writer = writer
        self._where = store.where
        self._queue = queue
        self._transport = transport
        self._options = options
        self.changed = changed
        self._on_snapshot_wanted = on_snapshot_wanted
        self._snapshotter = snapshotter
        self._scope = Scope("log engine", on_failure=self._task_failed)
        self._loop = asyncio.get_running_loop()
        self._is_due = False
        #: at the end of the last step.
        self._seen = _Leadership(Role.FOLLOWER, leader="", config_index=-1, successor="", term=0)
        #: applied entries that are still in memory: (index, bytes), oldest first, and the sum of their bytes.
        self._kept: list[tuple[int, int]] = []
        self._kept_bytes = 0
        self._staged: Installed | None = None
        #: the server of the last warning, and the time until which it is not repeated.
        self._quiet_until_s: dict[str, float] = {}

    @property
    def has_replayed(self) -> bool:
        """Whether the state has caught up with the entries that existed when this server started.

        Until then, the server is replaying old entries, and its state is outdated.
        """
        core = self.core
        # a new leader knows the commit index only when an entry of its own term is committed
        if not self._has_replayed and core.leader and self.applier.term == core.term:
            # a leader may have truncated the end of the stored log
            stored = min(self._stored_at_start, core.last_index)
            self._has_replayed = self.applier.state.log_index >= max(stored, self.lag.first_heard)
        return self._has_replayed

    def start(self) -> None:
        self._scope.spawn(self.disk.run(), "disk")
        self._scope.spawn(self.applier.run(), "applier")
        self._scope.spawn(self._tick(), "ticks")
        self._scope.spawn(self._store_commits(), "commit index")

    async def _store_commits(self) -> None:
        """Regularly store how far the log is committed, so that a restart knows that without a leader."""
        while self.fault is None:
            if self.is_alone:
                # a single server commits its whole log by itself after a restart
                await self.changed.wait_past(self.changed.value)
                continue
            await self.disk.note_committed(self.applier.state.log_index, self.applier.term)
            await asyncio.sleep(_STORE_COMMIT_S)

    async def finish(self) -> None:
        """Transfer the leadership to another server; if there is none, write all proposals."""
        core = self.core
        if core.role is Role.LEADER and len(core.config.voters) > 1:
            core.transfer()
            self.kick()
            while core.successor:
                await self.changed.wait_past(self.changed.value)
        while (
            self.fault is None and core.role is Role.LEADER and (len(self._queue) or self.applier.in_flight)
        ):
            self.kick()
            await self.applier.progressed.wait_past(self.applier.progressed.value, self._options.tick_s)

    async def flush(self) -> None:
        """Wait until the disk has every entry of the log. Raises: Unavailable when that takes too long."""
        timeout_s = self._options.flush_timeout_s
        deadline_s = self._loop.time() + timeout_s
        while self.core.persisted_index < self.core.last_index:
            if self._loop.time() >= deadline_s:
                why = self.fault or self.full or f"the write has taken over {timeout_s:g} s"
                raise Unavailable(
                    f"the newest entries of the log {self._where} are not on disk ({why}), so nothing was changed; "
                    "check that disk, and try again"
                )
            await asyncio.sleep(self._options.tick_s)

    async def save(self) -> None:
        """Take a last snapshot, if that makes the next start much faster."""
        await self._snapshotter.finish(self._snapshot_if_due)

    async def close(self) -> None:
        """Stop at once. A write that is in progress may or may not succeed."""
        await self._scope.close()

    @property
    def is_alone(self) -> bool:
        """True when this server is the only member: its disk alone is the quorum."""
        return self.core.config.ids == (self.core.server_id,)

    # input -----------------------------------------------------------------------------------------------

    def kick(self) -> None:
        """Schedule a step, because something has happened."""
        if not self._is_due:
            self._is_due = True
            self._loop.call_soon(self._run_step)

    async def _tick(self) -> None:
        """Tick the core at regular intervals."""
        while True:
            # a single server has no heartbeats to send, and waking up is most of what it costs at rest
            is_quiet = self.is_alone and self.core.role is Role.LEADER
            await asyncio.sleep(self._options.tick_s * (QUIET_TICKS if is_quiet else 1))
            self._snapshot_if_due()
            self.core.tick()
            self.lag.tick(self.applier.state.log_index)
            self.kick()

    def on_message(self, sender: str, message: AnyMessage) -> None:
        """Handle a message from another server."""
        if self.is_fenced:
            return
        try:
            self.core.step(sender, message)
        except PeerFault as fault:
            self._complain(sender, fault)
            return
        if isinstance(message, Append) and sender == self.core.leader:
            self.lag.heard(message.commit)
        self.kick()

    def _complain(self, sender: str, fault: PeerFault) -> None:
        """Log a warning, but not too often: a server of another cluster may send messages without end."""
        now_s = self._loop.time()
        if now_s < self._quiet_until_s.get(sender, 0.0):
            return
        self._quiet_until_s = {
            other: until_s for other, until_s in self._quiet_until_s.items() if until_s > now_s
        }
        self._quiet_until_s[sender] = now_s + COMPLAIN_S
        _log.warning("%s", fault)

    def on_unreachable(self, server_id: str) -> None:
        """Handle that a message to this server was not delivered."""
        self.core.report_unreachable(server_id)
        self.kick()

    def install(self, sender: str, message: AnyMessage, installed: Installed) -> None:
        """Handle a snapshot that was received completely; the core decides whether it is needed."""
        self._staged = installed
        self.on_message(sender, message)

    # a step ----------------------------------------------------------------------------------------------

    def _run_step(self) -> None:
        self._is_due = False
        if self.fault is not None:
            return
        try:
            self._step()
        except Exception as error:
            self.fail(error)

    def _step(self) -> None:
        core = self.core
        if core.role is Role.LEADER:
            self._propose_queued()
        ready = core.take()
        self._send(ready.messages_before_sync)
        self.disk.put(ready)
        if ready.snapshot is not None:
            self._install(ready.snapshot)
        self.applier.put(ready.committed)
        self.read_index.answer(ready.reads, ready.lost_reads)
        for server_id, _ in ready.snapshots_wanted:
            self._on_snapshot_wanted(server_id)
        self._note_changes()

    def _propose_queued(self) -> None:
        """Pass queued proposals to the core, while it accepts more."""
        while (
            len(self._queue) and self.core.has_room and self.applier.in_flight < self._options.in_flight_max
        ):
            batch = self._queue.take()
            indexes = self.core.propose([proposal.data for proposal in batch])
            self.applier.expect(indexes, self.core.term, batch)

    def _send(self, messages: Sequence[tuple[str, AnyMessage]]) -> None:
        if self._transport is not None:
            for receiver, message in messages:
                self._transport.send(receiver, message)

    def _install(self, mark: SnapshotMark) -> None:
        staged, self._staged = self._staged, None
        if staged is None or staged.mark != mark:
            raise InvariantBroken(f"the snapshot at entry {mark.index} was taken over, but is not here")
        self._kept.clear()
        self._kept_bytes = 0
        self.applier.install(staged)

    def _note_changes(self) -> None:
        """React to a new role, leader, term or membership, and notify those who wait for one."""
        core = self.core
        # a plain tuple, because this runs in every step
        current = (core.role, core.leader, core.config.index, core.successor, core.term)
        if current == self._seen:
            return
        if self._transport is not None and core.config.index != self._seen.config_index:
            self._transport.follow(core.config.members)
        if core.term != self._seen.term:
            # a new term is a new leadership, even if this server has been elected again since the last step
            self.is_leading = False
        self._seen = _Leadership(*current)
        if core.role is not Role.LEADER:
            if self.applier.in_flight:
                # the next leader decides about these proposals; without a new leader, their outcome stays unknown
                self._loop.call_later(self._options.overtaken_s, self.applier.give_up, core.term)
            self.is_leading = False
            self._refuse_queued()
        self.changed.notify()

    def _refuse_queued(self) -> None:
        """Refuse queued proposals, which are not in the log yet: the proposers must ask the next leader."""
        if not len(self._queue):
            return
        error = self.full or NotLeader(
            "this server is no longer the leader; nothing was written, try again", leader=self.core.leader
        )
        while batch := self._queue.take():
            for proposal in batch:
                settle(proposal.future, error)

    # reports from the disk and the state -----------------------------------------------------------------

    def on_written(self, batch: Sequence[Ready]) -> None:
        """Handle durable writes: send the messages that had to wait for them."""
        needs_step = any(ready.to_persist for ready in batch)
        if self.full is not None and needs_step:
            _log.warning("the log %s accepts writes again", self._where)
            self.full = None
        for ready in batch:
            if ready.entries:
                self.core.persisted(ready.entries[-1].index, ready.entries[-1].term)
            elif ready.snapshot is not None:
                self.core.persisted(ready.snapshot.index, ready.snapshot.term)
            self._send(ready.messages_after_sync)
        if self.is_alone and self.core.role is not Role.LEADER:
            self.core.campaign()
            # after a write has found the disk full, the core refuses to campaign for a while
            needs_step = needs_step or self.core.role is not Role.FOLLOWER
        if needs_step:
            # without this condition, an idle server would schedule steps for ever
            self.kick()

    def on_full(self, first_index: int, error: StoreFull) -> None:
        """Refuse writes until there is space on the disk. Another server leads meanwhile, if possible."""
        if self.full is None:
            is_leaderless = self.is_alone and not self.is_leading
            refused = "this server cannot lead, so requests" if is_leaderless else "writes"
            _log.error("%s; %s are refused until there is space", error, refused)
            self.changed.notify()
        self.full = error
        self.full_until_s = self._loop.time() + self._options.full_pause_s
        self.core.not_persisted(first_index)
        retry_after_s = self._options.full_pause_s
        if self.core.role is Role.LEADER:
            self.applier.refuse_all(Unavailable(str(error), retry_after_s=retry_after_s))
        else:
            self.applier.refuse_all(unknown(str(error), retry_after_s=retry_after_s))
        self.kick()

    def on_broken(self, error: StoreBroken) -> None:
        """Stop taking part in the consensus."""
        self.fail(error)

    def on_applied(self, entry: Entry, changes: Changes) -> None:
        """Handle that the state contains an entry."""
        core = self.core
        core.applied(entry.index)
        self._stuck_s = 0.0
        self._snapshotter.count(len(entry.data), len(changes.allocs))
        self._kept.append((entry.index, len(entry.data)))
        self._kept_bytes += len(entry.data)
        if core.role is Role.LEADER and not self.is_leading and own_term(entry, core.term):
            self.is_leading = True
            self.changed.notify()

    def on_applied_batch(self) -> None:
        """After some entries were applied: remove old ones from memory, and answer waiting reads."""
        self._trim()
        self.read_index.applied()
        self._snapshot_if_due()
        self.kick()

    def committed_after(self, index: int) -> Sequence[Entry]:
        return self.core.entries(index + 1, self.core.commit_index)

    def rebuild(self, through: int, discarded: Set[int]) -> State:
        """Blocks the event loop, so that nothing reads the state meanwhile. Raises: StoreCorrupt."""
        unwritten = self.core.entries(self.core.persisted_index + 1, through)
        try:
            state = self._writer.submit(rebuilt, self._store, unwritten, through, discarded).result()
        except Exception as error:
            raise StoreCorrupt(
                f"this server cannot rebuild its state up to entry {through} of the log {self._where}: "
                f"{without_secrets(error)}",
                path=self._where,
            ) from error
        self._snapshotter.hurry()
        return state

    def on_stuck(self, failure: Failure) -> None:
        """As the leader, discard the entry if that is safe. Raises: StoreCorrupt, when no discard is to be expected."""
        core, index = self.core, failure.entry.index
        if core.leader:
            self._stuck_s += self._options.tick_s
        if self._stuck_s > self._options.discard_wait_s:
            raise self._stuck_error(failure)
        if core.role is not Role.LEADER or index in discarded_by(core.entries(index + 1, core.last_index)):
            return
        # the leader of an earlier term may have told its clients that the entry has taken effect
        is_unacknowledged = failure.entry.term == core.term
        is_safe = is_unacknowledged and self.applier.state.feature_level >= EntryDiscard.since
        if not failure.may_be_discarded or not (is_safe or index == self._options.discard_entry):
            raise self._stuck_error(failure)
        with suppress(Unavailable):
            core.propose([encoded(EntryDiscard(time_ns=0, index=index))])
            self.last_discard = failure.text, self._loop.time()
            _log.warning("discarding entry %d", index)
            self._step()

    def _stuck_error(self, failure: Failure) -> StoreCorrupt:
        index = failure.entry.index
        last_resort = (
            f"set `discard_entry = {index}` in the `server` block of each, and restart them; "
            "whatever that entry did is then undone"
            if failure.may_be_discarded
            else "restore a backup"
        )
        return StoreCorrupt(
            f"{failure.text}. Restart this server, with the version of encamp that wrote the entry or a newer one. "
            f"If no server can apply it, {last_resort}",
            index=index,
            path=self._where,
        )

    def _snapshot_if_due(self) -> None:
        """Start a snapshot if one is due, and all applied entries are on disk.

        Each tick calls this too, because the writes may stop before the next snapshot is allowed.
        """
        if self.applier.may_snapshot and self.core.persisted_index >= self.applier.state.log_index:
            self._snapshotter.maybe_start(self.applier.state, self.applier.term)

    def _trim(self) -> None:
        """Remove applied entries from memory. Keeps those that another server may need; a single server keeps none."""
        options = self._options
        entries_max = 0 if self.is_alone else options.trailing_entries
        bytes_max = 0 if self.is_alone else options.trailing_bytes
        has_few_entries = len(self._kept) < entries_max + options.trim_entries
        if has_few_entries and self._kept_bytes <= bytes_max + options.trim_bytes:
            return
        # a server that is receiving a snapshot needs the entries after its pin; without pins, there is no limit
        lowest_pin = min(self.pins.values(), default=1 << 62)
        count = 0
        last_index = 0
        for index, size in self._kept:
            is_within_limits = len(self._kept) - count <= entries_max and self._kept_bytes <= bytes_max
            if index > lowest_pin or is_within_limits:
                break
            self._kept_bytes -= size
            last_index = index
            count += 1
        if count:
            self.core.compact(last_index)
            del self._kept[:count]

    def _task_failed(self, task: str, error: BaseException) -> None:
        self.fail(error if isinstance(error, Exception) else InvariantBroken(f"{task} ended: {error!r}"))

    def fail(self, error: Exception) -> None:
        """Stop all writes. Waiting proposers learn that the outcome is unknown. Reads continue to work."""
        if self.fault is not None:
            return
        if isinstance(error, EncampError):
            self.fault = error
        else:
            self.fault = InvariantBroken(
                f"the log failed at entry {self.applier.state.log_index}: {without_secrets(error)}; "
                "restart this server"
            )
        _log.error("the log is closed for writes: %s", self.fault, exc_info=error)
        self.core.disk_failed(str(self.fault))
        self._send(self.core.take().messages_before_sync)
        self.is_leading = False
        self.refuse_all(
            Unavailable(f"{self.fault}; whether this was written is known after a restart", outcome="unknown")
        )
        self.read_index.close()
        self.changed.notify()

    def refuse_all(self, error: EncampError) -> None:
        """Fail everything that waits for an entry with this error."""
        self.applier.refuse_all(error)
        while batch := self._queue.take():
            for proposal in batch:
                settle(proposal.future, error)
