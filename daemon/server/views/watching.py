"""View.Stream: sends people what they watch, while it changes.

Theory: any server answers from its own state. All watchers together may use only a share of a core
(see below). So the agent works on however many people watch, and in a small cluster they
still see four frames a second. Watchers of the same thing with the same rights share the work: each takes what another
has found since its own last frame, and searches only if there is nothing new.
"""

import asyncio
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.access import Role
from daemon.api.rights import Rights, needed
from daemon.api.views import VIEW_STREAM, KnownServer, Overview, ViewFrame, ViewRequest, ViewSpec
from daemon.consensus.log import Log
from daemon.fleet.fleet import Fleet
from daemon.fleet.tracker import FleetTracker
from daemon.model.base import decode, encode
from daemon.model.errors import NotLeader
from daemon.model.server import ServerRecord
from daemon.rpc.dispatch import Call, handles
from daemon.rpc.stream import Stream
from daemon.server.cluster.member import MemberInfo
from daemon.server.context import ServerContext
from daemon.server.leader import Leader
from daemon.server.views.capacity import allocs_on, capacity_of
from daemon.server.views.overview import FRESH_NS, Counts
from daemon.server.views.recent import RecentEvents
from daemon.server.views.tables import TABLES, Indexes, Row, matcher
from daemon.state.changes import Changes

#: seconds between two frames, at least.
PERIOD_S = 0.25
#: seconds after which a frame is sent although nothing has changed, so that the client knows how old its data is.
SILENCE_S = 5.0
#: seconds of work after which other tasks run.
SLICE_S = 0.005
#: rows in one frame.
ROWS_MAX = 20_000


class Found(NamedTuple):
    """A table, searched and sorted."""

    at_index: int
    rows: list[Row]
    searched: int
    total: int
    problem: str = ""
    time_ns: int = 0


class Views:
    """Owned by the server."""

    def __init__(
        self,
        context: ServerContext,
        log: Log,
        name: str,
        servers: Callable[[], Mapping[str, ServerRecord]],
        leader: Callable[[], Leader],
        pool: Callable[[], Sequence[MemberInfo]],
    ) -> None:
        """`name`: that of this server; `servers`: all known ones, by id; `leader`: raises NotLeader elsewhere;
        `pool`: the other servers, as the gossip knows them."""
        self._context = context
        self._log = log
        self._name = name
        self._servers = servers
        self._leader = leader
        self._pool = pool
        self._counts: dict[Rights, Counts] = {}
        self._isolate = context.faults.work("views")
        self._news = RecentEvents()
        #: only while somebody watches nodes on a server that does not lead.
        self._tracker: FleetTracker | None = None
        self._watchers = 0
        self._found: dict[tuple[ViewSpec, Rights], Found] = {}
        self._reading = asyncio.Lock()
        self._pacing = Pacing()
        #: processor time of the frame that is being made.
        self._spent_s = 0.0

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        if not changes.reset:
            self._news.observe(changes)
        if self._tracker is not None:
            if changes.reset:
                self._tracker = None
            else:
                self._tracker.observe(changes)

    @handles(VIEW_STREAM)
    async def stream(self, request: ViewRequest, call: Call) -> None:
        """Send frames until the client ends the stream."""
        watcher = _Watcher(request.spec, call, has_counts=not request.without_counts)
        self._watchers += 1
        try:
            async with Scope("view") as scope:
                reading = scope.spawn(watcher.read(call.stream), "specs")
                sending = scope.spawn(self._send(watcher, call.stream), "frames")
                await asyncio.wait([reading, sending], return_when=asyncio.FIRST_COMPLETED)
                if sending.done():
                    sending.result()
        finally:
            self._watchers -= 1
            if not self._watchers:
                self._tracker = None
                self._found.clear()
                self._counts.clear()

    async def _send(self, watcher: _Watcher, stream: Stream) -> None:
        loop, signal = asyncio.get_running_loop(), self._context.index_signal
        sent, at, seen, asked = None, 0.0, 0, -1
        while True:
            index = self._context.state.index
            is_request = watcher.changed.value != asked
            oldest = index if is_request else min(seen + 1, index)
            asked, spec, began = watcher.changed.value, watcher.spec, loop.time()
            rights = watcher.call.rights
            # one at a time: others who watch the same thing get what the first one has found
            async with self._reading:
                found = await self._read(replace(spec, serial=0, start=0, count=0, key=""), rights, oldest)
                has_all_jobs = (spec.table, spec.namespace, spec.search) == ("jobs", "*", "")
                jobs = found.rows if has_all_jobs else None
                counting = self._counts_for(rights).read(self._context.clock.now_ns(), jobs)
                overview = await self._drive(counting) if watcher.has_counts else Overview()
            if rights is not watcher.call.rights:
                # a policy has changed during the search
                continue
            seen = found.at_index
            with self._charged():
                frame = self._frame(spec, found, overview, watcher.call)
                is_due = sent is None or _differs(frame, sent) or loop.time() - at > SILENCE_S
                data = encode(frame) if is_due else b""
            self._pacing.charge(self._spent_s, loop.time(), is_request=is_request)
            self._spent_s = 0.0
            if data:
                sent, at, watcher.last = frame, loop.time(), data
                await stream.send(data)
            await self._rest(watcher, asked, began)
            if signal.value <= seen and watcher.changed.value == asked:
                await _first(signal, seen, watcher.changed, asked, SILENCE_S)
            if watcher.changed.value != asked and self._pacing.request_at > loop.time():
                await asyncio.sleep(self._pacing.request_at - loop.time())

    async def _rest(self, watcher: _Watcher, asked: int, began: float) -> None:
        """Wait until the next update may be made, or until a new spec comes."""
        now = asyncio.get_running_loop().time
        until = max(began + PERIOD_S, self._pacing.update_at)
        while watcher.changed.value == asked and until - now() > SILENCE_S:
            await watcher.changed.wait_past(asked, SILENCE_S)
            if watcher.changed.value == asked:
                # or the client would take a long pause for a lost connection
                await watcher.call.stream.send(watcher.last)
        if until > now():
            await watcher.changed.wait_past(asked, until - now())

    # ---- frames ----

    def _frame(self, spec: ViewSpec, found: Found, overview: Overview, call: Call) -> ViewFrame:
        day_ns = self._context.state.calendar.day_ns
        count = min(max(spec.count, 0), ROWS_MAX)
        keys = (at for at, row in enumerate(found.rows) if row[0] == spec.key)
        position = next(keys, -1) if spec.key else -1
        state, rows = self._context.state, tuple(found.rows[max(spec.start, 0) : max(spec.start, 0) + count])
        has_capacity = spec.busiest > 0 and call.rights.has("node:read")
        allocs = None
        if spec.with_allocs and spec.table == "nodes":
            allocs = allocs_on(state, rows, call.rights, self._context.clock.now_ns(), self._isolate)
        return ViewFrame(
            capacity=capacity_of(state, self._fleet(), spec.busiest) if has_capacity else None,
            alloc_columns=TABLES["allocs"].columns if allocs is not None else (),
            alloc_rows=allocs or (),
            serial=spec.serial,
            index=found.at_index,
            server=self._name,
            region=self._context.region,
            leader=self._leader_name(),
            last_contact_ns=int(self._log.last_contact_s * 1e9),
            servers=self._known_servers(),
            overview=overview,
            lately=tuple(
                replace(each, time_ns=day_ns(each.time_ns))
                for each in self._news.read(call.rights, self._context.state)
            ),
            columns=TABLES[spec.table].columns if spec.table in TABLES else (),
            rows=rows,
            start=max(spec.start, 0),
            matching=len(found.rows),
            searched=found.searched,
            total=found.total,
            position=position,
            problem=found.problem,
            read_only=call.bearer is None and call.caller.role is Role.READER,
            capabilities=self._capabilities(call.rights) if call.bearer is not None else None,
        )

    def _capabilities(self, rights: Rights) -> dict[str, tuple[str, ...]] | None:
        if rights.is_management:
            return None
        names = filter(rights.has_any, self._context.state.scopes.namespaces())
        found = {name: tuple(rights.in_namespace(name)) for name in names}
        return {"": tuple(filter(rights.has, ("node:read", "node:write", "operator:write"))), **found}

    def _counts_for(self, rights: Rights) -> Counts:
        if rights not in self._counts:
            if len(self._counts) > 4 * self._watchers:
                self._counts.clear()
            self._counts[rights] = Counts(self._context.state, self._context.health, rights)
        return self._counts[rights]

    async def _drive[R](
        self, steps: Generator[Any, None, R], take: Callable[[Any], None] = lambda step: None
    ) -> R:
        """The result of a generator. All SLICE_S, other tasks run."""
        while True:
            began = time.perf_counter()
            with self._charged():
                try:
                    take(next(steps))
                    while time.perf_counter() - began < SLICE_S:
                        take(next(steps))
                except StopIteration as end:
                    return end.value  # type: ignore[no-any-return]
            await asyncio.sleep(0)

    @contextmanager
    def _charged(self) -> Iterator[None]:
        """Count the processor time of the block; on a busy machine, the clock would count that of others too."""
        began = time.thread_time()
        yield
        self._spent_s += time.thread_time() - began

    async def _read(self, spec: ViewSpec, rights: Rights, oldest: int) -> Found:
        """The table, at this index of the state or a later one."""
        index = self._context.state.index
        known = self._found.get((spec, rights))
        if (
            known is None
            or known.at_index < oldest
            or self._context.clock.now_ns() - known.time_ns > FRESH_NS
        ):
            if len(self._found) > 4 * self._watchers:
                self._found.clear()
            known = self._found[spec, rights] = await self._search(spec, rights, index)
        return known

    async def _search(self, spec: ViewSpec, rights: Rights, index: int) -> Found:
        table = TABLES.get(spec.table)
        if table is None:
            return Found(index, [], 0, 0, f"there is no table {spec.table!r}")
        capability = table.capability
        if not rights.has_somewhere(capability):
            return Found(index, [], 0, 0, f"this list needs {needed(capability, '*')}")

        @cache
        def is_shown(namespace: str) -> bool:
            # a node's page has all of its allocations
            return (bool(spec.node) or spec.namespace in ("*", namespace or "default")) and rights.has(
                capability, namespace
            )

        rows: list[Row] = []
        searched = 0
        matches = matcher(spec.search) if spec.search else None

        def take(row: Row | None) -> None:
            nonlocal searched
            if row is not None:
                searched += 1
                if matches is None or matches(row) != spec.invert:
                    rows.append(row)

        now_ns = self._context.clock.now_ns()
        indexes = Indexes(self._fleet, self._context.health, self._isolate)
        total = await self._drive(table.read(self._context.state, spec, is_shown, indexes, now_ns), take)
        if spec.sort in table.columns:
            at = table.columns.index(spec.sort)
            with self._charged():
                rows.sort(key=lambda row: row[at], reverse=spec.reverse)
        elif spec.reverse:
            rows.reverse()
        return Found(index, rows, searched, total, time_ns=now_ns)

    def _known_servers(self) -> tuple[KnownServer, ...]:
        said = {each.record.id: each.status.value for each in self._pool()} | {self._log.server_id: "alive"}
        # a server that is alone has no record
        records = {self._log.server_id: ServerRecord(id="", name=self._name), **self._servers()}
        names = {self._log.server_id: self._name}
        return tuple(
            KnownServer(
                name=names.get(id_, record.name), address=record.rpc_address, status=said.get(id_, "unknown")
            )
            for id_, record in sorted(records.items(), key=lambda each: each[1].name)
        )

    def _leader_name(self) -> str:
        """The name of the leader; "" while none is known."""
        leader = self._servers().get(self._log.leader)
        return self._name if self._log.is_leader else leader.name if leader is not None else ""

    def _fleet(self) -> Fleet:
        """The columns of the nodes. Only a leader has them anyway."""
        with suppress(NotLeader):
            return self._leader().evaluation.tracker.fleet
        if self._tracker is None:
            state = self._context.state
            self._tracker = FleetTracker()
            blocks, allocs = state.alloc_holdings()
            self._tracker.rebuild(state.index, state.nodes(), allocs, blocks)
        return self._tracker.fleet


class _Watcher:
    """One client, and what it watches."""

    def __init__(self, spec: ViewSpec, call: Call, *, has_counts: bool) -> None:
        self.spec = spec
        self.has_counts = has_counts
        self.call = call
        self.changed = Signal()
        #: the frame that it got last.
        self.last = b""

    async def read(self, stream: Stream) -> None:
        """Take further specs until the client ends."""
        while (data := await stream.recv()) is not None:
            self.spec = decode(data, ViewSpec)
            self.changed.notify()


def _differs(frame: ViewFrame, sent: ViewFrame) -> bool:
    """Whether a person would see a difference. The time since the last contact does not count."""
    return replace(frame, last_contact_ns=0, index=0) != replace(sent, last_contact_ns=0, index=0)


async def _first(one: Signal, seen: int, other: Signal, asked: int, timeout_s: float) -> None:
    """Wait until one of two signals has changed."""
    tasks: list[asyncio.Task[Any]] = [
        asyncio.ensure_future(one.wait_past(seen)),
        asyncio.ensure_future(other.wait_past(asked)),
    ]
    try:
        await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


# When the next frame may be made.
#
# Theory: after work that took some processor time, the next work waits so long that it gets only a share of a core.
# Updates of what people watch have a small share. A person who asks for another table or search is waiting for it, so
# these requests have a larger share of their own, and a few of them in a row are answered at once.

#: the share of a core for the updates of all watchers together. Waking and sending add about a third.
UPDATES_SHARE = 0.03
#: the same for their requests, and the seconds of work that these may do without a pause.
REQUESTS_SHARE, BURST_S = 0.25, 1.0


class Pacing:
    """One for all watchers of a server."""

    def __init__(self) -> None:
        self.update_at = 0.0
        self._requests_paid_at = 0.0

    @property
    def request_at(self) -> float:
        """When the next request may be answered."""
        return self._requests_paid_at - BURST_S / REQUESTS_SHARE

    def charge(self, spent_s: float, now_s: float, *, is_request: bool) -> None:
        """Count the work for one frame."""
        if is_request:
            self._requests_paid_at = max(self._requests_paid_at, now_s) + spent_s / REQUESTS_SHARE
        else:
            self.update_at = max(self.update_at, now_s) + spent_s / UPDATES_SHARE
