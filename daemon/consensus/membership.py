"""Membership: how this server enters and leaves a cluster. It owns the store, its threads, and the engine.

Theory: a new server belongs to no cluster. It bootstraps one, is among the initial servers of one that another server
bootstraps, or joins an existing one. From then on its disk stores the cluster's id, and the server rejoins after every
restart.
"""

import asyncio
import logging
import random
import time
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, NamedTuple
from uuid import uuid4

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.consensus.applying import Consumer, tell_reset, unknown
from daemon.consensus.bootstrap import InitialLog, first_entries, recovery_entries, stored_first_entries
from daemon.consensus.engine import Engine
from daemon.consensus.logstore import LogStore
from daemon.consensus.options import LogOptions
from daemon.consensus.proposals import ProposalQueue
from daemon.consensus.raft.context import Draw
from daemon.consensus.raft.core import RaftCore
from daemon.consensus.raft.members import Members, read_members
from daemon.consensus.raft.messages import InstallSnapshot
from daemon.consensus.restoring import Restored, restore
from daemon.consensus.snapshot_sender import SnapshotSender
from daemon.consensus.snapshotting import Snapshotter
from daemon.consensus.transport import Transport
from daemon.model.errors import EncampError, Unavailable
from daemon.model.server import ServerRecord
from daemon.state.commands.base import SCHEMA
from daemon.state.state import State

_log = logging.getLogger("encamp.log")


class Sources(NamedTuple):
    """The sources of time and randomness; the simulation has its own."""

    now_ns: Callable[[], int] = time.time_ns
    new_id: Callable[[], str] = lambda: str(uuid4())
    draw: Draw = random.SystemRandom().randrange


class Membership:
    """Owned by a Log, which is its public interface."""

    def __init__(
        self, store: LogStore, options: LogOptions, transport: Transport | None, sources: Sources
    ) -> None:
        self.store = store
        self.queue = ProposalQueue(options)
        self.consumers: tuple[Consumer, ...] = ()
        #: None while this server belongs to no cluster.
        self.engine: Engine | None = None
        #: what the other first servers of the cluster must start with. Without it they cannot vote, and if that is
        #: true of most, no leader is ever elected. So it is known whenever the cluster id is, until there is a leader.
        self.initial: InitialLog | None = None
        self.snapshotter: Snapshotter
        self.state: State
        #: increases when the role, the leader, the members or the fault may have changed.
        self.changed = Signal()
        self._options = options
        self._transport = transport
        self._sources = sources
        self._writer = ThreadPoolExecutor(max_workers=1, thread_name_prefix="log-writer")
        self._scope = Scope("log")
        self._restored: Restored
        self._snapshot_sender: SnapshotSender | None = None

    @property
    def member(self) -> Engine:
        """The engine. Raises: Unavailable while this server belongs to no cluster."""
        if self.engine is None:
            raise Unavailable(
                "this server has not joined a cluster yet: it waits for the other servers that it was told to join",
                retry_after_s=1,
            )
        return self.engine

    async def open(self, state_type: type[State]) -> None:
        """Read the store, and rejoin the cluster. Without a transport, a new server bootstraps a cluster of its own.

        Raises: StoreCorrupt, StoreFull, StoreBroken with the file and what to do.
        """
        await self._restore(state_type)
        store = self.store
        if store.cluster_id:
            self.initial = stored_first_entries(store.cluster_id, self._restored.entries)
            await self._start_engine()
        elif store.last_index:
            await self.recover_alone(ServerRecord(id=store.server_id, feature_level=SCHEMA))
        elif self._transport is None:
            await self.bootstrap((ServerRecord(id=store.server_id, feature_level=SCHEMA),))

    async def bootstrap(self, servers: Sequence[ServerRecord]) -> InitialLog:
        """Create a new cluster of these servers. Returns the data with which the other ones must start, too."""
        initial = first_entries(self._sources.new_id(), servers, self._sources.now_ns())
        await self.start_with(initial)
        return initial

    async def start_with(self, initial: InitialLog) -> None:
        """Start as one of the first servers of a cluster that another server bootstraps."""
        self.initial = initial
        await self._write_initial(initial)
        await self._start_engine()

    async def join(self, cluster_id: str) -> None:
        """Become a member of an existing cluster; its leader sends all data."""
        await self._in_writer(partial(self.store.append, (), cluster_id=cluster_id))
        await self._start_engine()

    async def recover_alone(self, server: ServerRecord) -> None:
        """Continue as the only server, with all data of this one. The other servers can never return to this cluster.

        For an operator whose other servers are permanently lost, and for logs from versions that supported only one
        server.

        Raises: Unavailable when the disk does not take the newest entries.
        """
        if self.engine is not None:
            # the other servers can commit an entry before this disk has it, and the state is rebuilt from the disk
            await self.engine.flush()
        store = self.store
        self.initial = None
        await self._stop_engine()
        self._restored = await self._in_writer(restore, store, type(self.state))
        term = max(store.hard_state.term, await self._in_writer(store.term, store.last_index))
        await self._write_initial(
            recovery_entries(
                self._sources.new_id(),
                server,
                max(self._sources.now_ns(), self._restored.state.time_ns),
                store.last_index,
                term,
                store.cluster_id or self._restored.state.cluster_id,
            )
        )
        self.state.take_over(self._restored.state)
        tell_reset(self.state, self.consumers)
        await self._start_engine()

    async def _write_initial(self, initial: InitialLog) -> None:
        await self._in_writer(self.store.append, initial.entries, initial.hard_state, 0, initial.cluster_id)
        self._restored.entries.extend(initial.entries)

    async def _restore(self, state_type: type[State]) -> None:
        await self._in_writer(self.store.open)
        self._restored = await self._in_writer(restore, self.store, state_type)
        self.state = self._restored.state
        self.snapshotter = Snapshotter(
            self.store, self._options, partial(self._in_writer, self.store.compact), self._broken
        )
        if self._transport is not None:
            self._snapshot_sender = SnapshotSender(
                self.store, self._transport, self._options, self._scope, self.snapshotter.in_thread
            )

    async def _start_engine(self) -> None:
        """Start the engine with the data on disk."""
        restored, store = self._restored, self.store
        membership = restored.state.membership
        core = RaftCore(
            store.server_id,
            store.cluster_id,
            draw=self._sources.draw,
            hard_state=store.hard_state,
            log=restored.entries,
            mark=restored.mark,
            members=read_members(membership.members) if membership.members else Members(),
            members_index=membership.index,
            commit_index=store.commit_index,
            options=self._options.raft,
        )
        restored.entries.clear()
        engine = Engine(
            core,
            store,
            self.state,
            restored.mark.term,
            queue=self.queue,
            transport=self._transport,
            options=self._options,
            in_writer=self._in_writer,
            writer=self._writer,
            changed=self.changed,
            on_snapshot_wanted=self._snapshot_wanted,
            snapshotter=self.snapshotter,
        )
        self.engine = engine
        engine.applier.consumers = self.consumers
        if self._transport is not None:
            self._transport.listen(engine.on_message, engine.on_unreachable)
        engine.start()
        if engine.is_alone:
            core.campaign()
            engine.kick()
            # on a full disk, the server starts without a leader, so that it can tell its callers the reason
            while not engine.is_leading and engine.fault is None and engine.full is None:
                await self.changed.wait_past(self.changed.value)
            if engine.fault is not None:
                raise engine.fault
        engine.kick()

    def _snapshot_wanted(self, server_id: str) -> None:
        if self._snapshot_sender is not None:
            self._snapshot_sender.send_to(self.member, server_id)

    def _broken(self, error: EncampError) -> None:
        if self.engine is not None:
            self.engine.fail(error)

    async def receive_snapshot(self, head: InstallSnapshot, pieces: AsyncIterator[bytes]) -> None:
        """Replace the state with a snapshot that the leader sends. Raises: EncampError."""
        if self._snapshot_sender is None:
            raise Unavailable("this server is alone; it takes no snapshots of others")
        await self._snapshot_sender.receive(self.member, head, pieces)

    async def _stop_engine(self) -> None:
        if self.engine is not None:
            await self.engine.close()
            self.engine = None

    async def _in_writer(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return await asyncio.get_running_loop().run_in_executor(self._writer, function, *arguments)

    async def release(self) -> None:
        """Stop the threads and close the store."""
        if self.engine is not None:
            self.engine.refuse_all(unknown("the log was closed before this was written"))
        await self._stop_engine()
        await self._scope.close()
        try:
            async with asyncio.timeout(self._options.release_timeout_s):
                if hasattr(self, "snapshotter"):
                    await self.snapshotter.close()
                await self._in_writer(self.store.close)
        except TimeoutError:
            _log.error(
                "the disk under %s has not responded for %.0f s; its thread is left behind, "
                "and this process may have to be killed",
                self.store.where,
                self._options.release_timeout_s,
            )
            self._writer.shutdown(wait=False)
            return
        self._writer.shutdown(wait=True)
