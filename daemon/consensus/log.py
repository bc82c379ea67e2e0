"""Log: the replicated log, as the rest of a server uses it: propose a command, and get its Changes.

Theory: a Log opens a store, restores the state, and runs an Engine over a Raft core, even for a single server. A server
that belongs to no cluster yet has an empty state, and waits until it bootstraps or joins one.
After each applied entry, the consumers are called in their fixed order; then the proposer gets its answer. So an answer
means: durable on a quorum, applied, and known to every consumer.
Reads of `state` work even after a fault, unless `is_state_lost`.

Not here: the meaning of commands; the permission to propose; the choice of members.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from daemon.aio.deadlines import Deadlines
from daemon.aio.signal import Signal
from daemon.consensus.applying import Consumer, tell_reset
from daemon.consensus.logstore import LogStore
from daemon.consensus.membership import Membership, Sources
from daemon.consensus.memory_store import MemoryStore
from daemon.consensus.options import LogOptions
from daemon.consensus.peer_status import PeerStatus, peer_statuses
from daemon.consensus.port import Role
from daemon.consensus.raft.core import RaftCore
from daemon.consensus.raft.members import MemberChange
from daemon.consensus.sqlite_store import SqliteStore
from daemon.consensus.transport import Transport
from daemon.model.errors import DeadlineExceeded, EncampError, InvariantBroken, NotLeader, Unavailable
from daemon.state.changes import Changes
from daemon.state.commands import Command
from daemon.state.levels import check_level
from daemon.state.state import State

_log = logging.getLogger("encamp.log")

_RECENT_S = 900.0


class Log:
    """One server's log, and the state that results from it. `open` creates it; the caller of `open` must close it."""

    def __init__(self, membership: Membership, options: LogOptions) -> None:
        #: this server's membership in a cluster.
        self.membership = membership
        self._options = options
        self._closing = False
        self._deadlines = Deadlines()

    @classmethod
    async def open(
        cls,
        directory: Path | str | None,
        state_type: type[State] = State,
        *,
        options: LogOptions | None = None,
        store: LogStore | None = None,
        transport: Transport | None = None,
        sources: Sources | None = None,
    ) -> Log:
        """Restore the state from a directory (None: memory only), and rejoin the cluster.

        Without a transport, this server is alone: a new one bootstraps a cluster, and it already leads when this
        returns, unless its disk is too full for an election.

        Raises: StoreCorrupt, StoreFull, StoreBroken with the file and what to do.
        """
        if store is None:
            store = MemoryStore() if directory is None else SqliteStore(Path(directory))
        options = options or LogOptions()
        membership = Membership(store, options, transport, sources or Sources())
        try:
            await membership.open(state_type)
        except BaseException:
            await membership.release()
            raise
        return cls(membership, options)

    @property
    def state(self) -> State:
        """The state: always the same object, even after a snapshot from another server."""
        return self.membership.state

    @property
    def changed(self) -> Signal:
        """Increases when the role, the leader, the members or the fault may have changed."""
        return self.membership.changed

    # status of this server -------------------------------------------------------------------------------

    @property
    def server_id(self) -> str:
        """The id of this server, which is the id of its store."""
        return self.membership.store.server_id

    @property
    def cluster_id(self) -> str:
        """The cluster to which this server belongs; "": none yet."""
        return self.membership.store.cluster_id

    @property
    def fault(self) -> EncampError | None:
        """Why nothing can be written any more; None when there is no problem."""
        return self.membership.engine.fault if self.membership.engine is not None else None

    @property
    def is_state_lost(self) -> bool:
        """Whether the fault has left a state that is not the log's. The process must end."""
        return self.membership.engine is not None and self.membership.engine.applier.is_state_lost

    @property
    def problem(self) -> str:
        """The fault, or else the entry that it does not get past; "": neither."""
        engine = self.membership.engine
        if engine is None:
            return ""
        if engine.fault is not None:
            return str(engine.fault)
        return engine.applier.failure.text if engine.applier.failure is not None else ""

    @property
    def recent_discard(self) -> str:
        """Why this server has discarded an entry a short time ago; "": it has not."""
        engine = self.membership.engine
        if engine is None or engine.last_discard is None:
            return ""
        text, at_s = engine.last_discard
        return text if asyncio.get_running_loop().time() < at_s + _RECENT_S else ""

    @property
    def full(self) -> EncampError | None:
        """The error of the last write, if it found the disk full."""
        return self.membership.engine.full if self.membership.engine is not None else None

    @property
    def is_leader(self) -> bool:
        """True when this server leads, and its state contains everything that was committed before."""
        engine = self.membership.engine
        return engine is not None and engine.is_leading and engine.fault is None

    @property
    def leader(self) -> str:
        """Id of the leader, as far as this server knows; otherwise ""."""
        return self.membership.engine.core.leader if self.membership.engine is not None else ""

    @property
    def is_current(self) -> bool:
        """Whether there is a leader, and the state contains everything that this server knows to be committed.

        That is not the case directly after a start.
        """
        return bool(self.leader) and self.has_applied_committed

    @property
    def has_applied_committed(self) -> bool:
        """Whether the state contains everything that this server knows to be committed, with or without a leader."""
        engine = self.membership.engine
        return engine is not None and 0 < engine.core.commit_index <= self.state.log_index

    @property
    def has_replayed(self) -> bool:
        """Whether the state has caught up since the start, at which it is only that of the last snapshot."""
        return self.membership.engine is not None and self.membership.engine.has_replayed

    @property
    def term(self) -> int:
        return self.membership.engine.core.term if self.membership.engine is not None else 0

    @property
    def core(self) -> RaftCore:
        """The consensus core, for autopilot and operators.

        Raises: Unavailable while this server belongs to no cluster.
        """
        return self.membership.member.core

    @property
    def last_contact_s(self) -> float:
        """Seconds since the last message from a leader; 0 for the leader itself."""
        return (
            self.membership.engine.core.silent_ticks * self._options.tick_s
            if self.membership.engine is not None
            else 0.0
        )

    @property
    def lag_s(self) -> float:
        """For how many seconds the state has lacked an entry that the leader has committed."""
        return (
            self.membership.engine.lag.ticks * self._options.tick_s
            if self.membership.engine is not None
            else 0.0
        )

    def members(self) -> list[PeerStatus]:
        """The status of all members, as this server knows it; empty while it belongs to no cluster."""
        engine = self.membership.engine
        return peer_statuses(engine.core, self._options.tick_s) if engine is not None else []

    async def change_members(self, change: MemberChange, *, timeout_s: float = 10.0) -> None:
        """Change one member; returns when the change is committed.

        Raises: NotLeader; Unavailable when no change is possible now; Conflict, NotFound, InvalidInput;
        DeadlineExceeded.
        """
        engine = self.membership.member
        index = engine.core.propose_change(change)
        engine.kick()
        try:
            async with asyncio.timeout(timeout_s):
                while self.state.log_index < index:
                    await engine.applier.progressed.wait_past(engine.applier.progressed.value)
        except TimeoutError as error:
            raise DeadlineExceeded(
                f"the membership change for server {change.id} was not committed within {timeout_s:g} s; it may "
                "still take effect"
            ) from error

    def transfer(self, to: str = "") -> str:
        """Start to transfer the leadership to a voter ("": the best one); returns the chosen voter.

        Raises: NotLeader, InvalidInput, Unavailable.
        """
        engine = self.membership.member
        successor = engine.core.transfer(to)
        engine.kick()
        return successor

    # writing and reading ---------------------------------------------------------------------------------

    def attach(self, consumers: Sequence[Consumer]) -> None:
        """Set the fixed list of consumers, once. Each consumer is immediately called with a reset."""
        if self.membership.consumers:
            raise InvariantBroken("the consumers of a log are set once")
        self.membership.consumers = tuple(consumers)
        if self.membership.engine is not None:
            self.membership.engine.applier.consumers = self.membership.consumers
        tell_reset(self.state, self.membership.consumers)

    async def propose(self, command: Command, *, timeout_s: float = 30.0) -> Changes:
        """Write a command to the log; returns when it is durable and applied.

        Raises: the error of the command itself (Conflict, NotFound, ...); NotLeader when nothing was written;
        Unavailable when it cannot be written now; DeadlineExceeded when it is unknown whether it took effect.
        """
        future = self.propose_nowait(command)
        try:
            with self._deadlines.within(timeout_s):
                changes = await future
        except TimeoutError as error:
            raise DeadlineExceeded(
                f"{type(command).__name__} was not written within {timeout_s:g} s; it may still take effect"
            ) from error
        if isinstance(changes.result, EncampError):
            raise changes.result
        return changes

    def propose_nowait(self, command: Command) -> asyncio.Future[Changes]:
        """Queue a command. The future returns its Changes, even if `Changes.result` is an error.

        Commands take effect in the order in which they are proposed.

        Raises: NotLeader; Unavailable when it cannot be accepted now, or when not every server could read it;
        InvalidInput when it cannot be encoded.
        """
        if self._closing:
            raise Unavailable("the log is closing; ask another server, or try again after the restart")
        check_level(self.state, command)
        engine = self.membership.member
        if engine.fault is not None:
            raise Unavailable(f"the log accepts no writes: {engine.fault}", retry_after_s=None)
        if engine.full is not None and asyncio.get_running_loop().time() < engine.full_until_s:
            raise Unavailable(str(engine.full), retry_after_s=self._options.full_pause_s)
        if engine.core.role is not Role.LEADER:
            raise NotLeader("this server is not the leader; nothing was written", leader=engine.core.leader)
        future = self.membership.queue.put(command)
        engine.kick()
        return future

    async def read_barrier(self) -> None:
        """Wait until `state` contains everything that any server acknowledged before this call.

        Raises: NotLeader; Unavailable; DeadlineExceeded.
        """
        engine = self.membership.member
        if not engine.is_alone or not self.is_leader:
            await engine.read_index.wait_readable(self._options.read_timeout_s)

    async def snapshot(self) -> None:
        """Take a snapshot now, and compact the log; for operators and tests."""
        await self.membership.snapshotter.start(self.state, self.membership.member.applier.term)

    async def wait_fault(self) -> EncampError:
        """Wait until the log can write nothing any more."""
        while self.fault is None:
            await self.changed.wait_past(self.changed.value)
        return self.fault

    @property
    def queued(self) -> int:
        """The number of proposals that wait in the queue, or whose outcome is open."""
        return len(self.membership.queue) + (
            self.membership.engine.applier.in_flight if self.membership.engine is not None else 0
        )

    def status(self) -> dict[str, Any]:
        """Statistics for metrics and operators."""
        engine = self.membership.engine
        core = engine.core if engine is not None else None
        return {
            "server_id": self.server_id,
            "cluster_id": self.cluster_id,
            "role": core.role.name.lower() if core else "without a cluster",
            "leader": self.leader,
            "term": self.term,
            "last_index": core.last_index if core else 0,
            "commit_index": core.commit_index if core else 0,
            "applied_index": self.state.log_index,
            "first_index": self.membership.store.first_index,
            "queued": self.queued,
            "is_full": self.full is not None,
            "fault": str(self.fault) if self.fault else "",
        }

    # end -------------------------------------------------------------------------------------------------

    async def close(self) -> None:
        """Transfer the leadership, or write what is queued, within a time limit; then release all resources."""
        if self._closing:
            return
        self._closing = True
        engine = self.membership.engine
        if engine is not None and engine.fault is None:
            try:
                async with asyncio.timeout(self._options.close_timeout_s):
                    await engine.finish()
            except TimeoutError:
                _log.warning("%d proposals were not written in time", self.queued)
            else:
                with suppress(TimeoutError):
                    async with asyncio.timeout(self._options.save_timeout_s):
                        await engine.save()
        await self.membership.release()
