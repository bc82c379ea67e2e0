"""Keeps the proxy's table up to date: allocations, instances of upstreams, certificates, roots and intentions.

Theory: the table is the only state; a copy on disk is for the next agent. Each loop follows one part of it and replaces
that part; one more loop gives every new table to the proxy, and starts a proxy if none is running. While no server
responds, the last values stay. The node creates this object when an allocation needs it, or when it finds a table.
"""

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace
lazy from cryptography import x509

from daemon.aio.futures import first
from daemon.aio.retry import backoff_s
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.connect import (
    NODE_MESH_SIGN,
    NODE_MESH_TRUST,
    PROXY_ANSWER_S,
    PROXY_PROBLEM,
    MeshSignRequest,
    MeshTrafficResponse,
    MeshTrustRequest,
)
from daemon.api.templates import SourceKind
from daemon.model.errors import DeadlineExceeded, EncampError, NotLeader, Unavailable
from daemon.model.networking.connect import PROXY_SUFFIX
from daemon.model.networking.intention import identity, parts
from daemon.model.node import MESH_FAILING, MESH_PROBLEM, Node
from daemon.node.connect.failures import FailingUpstreams, Streak
from daemon.node.connect.routing import (
    absent,
    detoured,
    endpoints,
    member_of,
    needs_of,
    renewals,
    with_members,
)
from daemon.node.detached import DetachedProcess
from daemon.node.env.interpolate import Interpolator
from daemon.node.identity import Identity
from daemon.node.network.detours import Detours
from daemon.node.network.programs import NetworkProblem
from daemon.node.ports import ServerPort
from daemon.node.runner.taskconfig import Placed
from daemon.node.templates.watcher import Key, Reader, Watcher
from daemon.proxy.table import Absent, Certificate, Report, Table
from daemon.rpc.timeouts import NODE_WATCH_CALL_S, NODE_WATCH_S
from plugins.helpers.kinds import PROXY
from plugins.loops import note_failure, note_success
from plugins.private import replace_private_file, stored_json
lazy from daemon import pki

log = logging.getLogger("encamp.connect")

#: how long a new allocation waits for certificates and routes. After that its tasks start without them.
READY_S = 15.0
_SIGN_S = 10.0
_RETRY_MAX_S = 15.0
#: the longest time between two looks at listeners that the proxy could not open.
_RECHECK_S = 60.0
#: the same for the clock, which may jump.
_CLOCK_S = 10.0
_STORE_AGAIN_S = 2.0
_PING_S = 5.0
#: what it means for connections while a loop fails.
_EFFECTS = {
    "proxy": "the proxy of the service mesh lacks the current routes and intentions",
    "trust": "the intentions of the service mesh may be out of date",
    "certificates": "a certificate of the service mesh cannot be issued",
}


def proxy_process(directory: Path) -> DetachedProcess[Table, Report]:
    return DetachedProcess(directory, PROXY, Table, Report)


class Mesh:
    """Owned by the node agent."""

    def __init__(
        self,
        directory: Path,
        node: Identity,
        server: ServerPort,
        watcher: Watcher,
        state_index: Callable[[], int],
        on_problem: Callable[[], None],
        detours: Detours,
    ) -> None:
        self._detours = detours
        self._on_problem = on_problem
        #: attributes of the node.
        self._problems: dict[str, str] = {}
        #: not synced, because further failures rebuild it.
        self._streaks_file = directory / "failures"
        self._upstreams = FailingUpstreams(stored_json(self._streaks_file, dict[str, Streak]) or {})
        self._node = node
        self._server = server
        self._watcher = watcher
        self._state_index = state_index
        self._proxy = proxy_process(directory)
        self._table = self._proxy.stored()
        #: notified when the table has changed, and when its allocations have.
        self._changed, self._members_changed = Signal(), Signal()
        self._loading = asyncio.Lock()
        #: the table that the proxy has, and its answer.
        self._loaded: tuple[Table | None, Report] = None, Report()
        #: loop -> its error, until it succeeds again.
        self._failures: dict[str, str] = {}
        self._reader = Reader("", "")
        self._scope = Scope("mesh")
        for name, step in (
            ("proxy", self._keep_proxy),
            ("responses", self._watch_responses),
            ("instances", self._follow_instances),
            ("trust", self._follow_trust),
            ("certificates", self._renew),
        ):
            self._scope.keep("service mesh", partial(_repeat, name, step, self._failures), name)

    def _set(self, **changes: Any) -> None:
        table = replace(self._table, **changes)
        table = with_members(table, table.members)
        if table != self._table:
            before, self._table = self._table, table
            self._changed.notify()
            if table.members != before.members:
                self._members_changed.notify()

    def advertise(self, node: Node) -> Node:
        """The node's record, with what is wrong with the proxy and its connections."""
        return replace(node, attributes=node.attributes | self._problems) if self._problems else node

    def keep_only(self, alloc_ids: Collection[str]) -> None:
        """Forget all other allocations."""
        self._set(members={id_: each for id_, each in self._table.members.items() if id_ in alloc_ids})

    async def join(self, placed: Placed, texts: Interpolator, *, wait: bool) -> None:
        """Listen for an allocation. `wait`: until connections can be made. Raises: NetworkProblem."""
        alloc_id, member = placed.alloc.id, member_of(placed, texts)
        self._set(members={**self._table.members, alloc_id: member})
        needs = needs_of({alloc_id: member})
        with suppress(TimeoutError):
            async with asyncio.timeout(READY_S):
                while wait and not needs.are_met(self._table):
                    await self._changed.wait_past(self._changed.value)
        try:
            # a network that was made again has the same path, so the table alone does not tell
            problem = (await self._load(force=not wait)).problems.get(alloc_id)
        except OSError as error:
            problem = str(error)
        if problem:
            raise NetworkProblem(f"the proxy of the service mesh: {problem}")

    async def leave(self, alloc_id: str) -> None:
        """Close the listeners and connections of an allocation. Raises: OSError."""
        self.keep_only(self._table.members.keys() - {alloc_id})
        await self._load()

    async def traffic(self, alloc_id: str) -> MeshTrafficResponse:
        """The counters and problems of an allocation; "": the counters of all. Raises: Unavailable."""
        members = self._table.members
        if not members or (alloc_id and alloc_id not in members):
            return MeshTrafficResponse()
        try:
            async with asyncio.timeout(PROXY_ANSWER_S if alloc_id else None):
                report = await self._proxy.stats()
        except OSError as error:
            cause = self._failures.get("proxy") or str(error) or "it hangs or is overloaded"
            problem = f"the proxy of the service mesh does not respond: {cause}"
            raise Unavailable(problem, **{PROXY_PROBLEM: problem}) from error
        problems = [
            f"{effect}: {self._failures[name]}" for name, effect in _EFFECTS.items() if name in self._failures
        ]
        if own := report.problems.get(alloc_id):
            problems.append(f"the proxy of the service mesh does not serve allocation {alloc_id[:8]}: {own}")
        traffic = tuple(each for each in report.traffic if alloc_id in ("", each.alloc_id))
        return MeshTrafficResponse(traffic=traffic, problem="; ".join(problems))

    async def _load(self, *, force: bool = False) -> Report:
        async with self._loading:
            table = self._table
            if force or table is not self._loaded[0] or (table.members and self._proxy.has_ended.is_set()):
                self._loaded = table, await self._proxy.load(table)
            self._failures.pop("proxy", None)
            return self._loaded[1]

    # each of these is repeated for ever

    async def _keep_proxy(self) -> None:
        seen = self._changed.value
        await self._load()
        recheck_s = _RECHECK_S if self._proxy.is_stored else _STORE_AGAIN_S
        if not self._table.members:
            await self._changed.wait_past(seen)
        elif await first(self._changed.wait_past(seen, recheck_s), self._proxy.has_ended.wait()) is False:
            await self._load(force=True)
        elif self._proxy.has_ended.is_set() and self._table.members:
            raise OSError("the proxy has exited, which closed its connections; starting another")

    async def _watch_responses(self) -> None:
        if not self._table.members and not self._problems:
            await self._members_changed.wait_past(self._members_changed.value)
        problems = {MESH_PROBLEM: "the proxy of the service mesh does not respond"}
        # a proxy that is just being replaced misses one request
        for _ in range(2):
            await asyncio.sleep(_PING_S)
            with suppress(OSError):
                failing = await self._failing_upstreams()
                problems = {MESH_FAILING: ",".join(failing)} if failing else {}
                break
        if problems != self._problems:
            self._problems = problems
            self._on_problem()
            with suppress(OSError):
                streaks = msgspec.json.encode(self._upstreams.streaks)
                await asyncio.to_thread(replace_private_file, self._streaks_file, streaks)

    async def _failing_upstreams(self) -> list[str]:
        """Raises: OSError."""
        report = await asyncio.wait_for(self._proxy.stats(), _PING_S) if self._table.members else Report()
        return self._upstreams.update(report.traffic, self._table, time.time())

    async def _follow_instances(self) -> None:
        signals = self._members_changed, self._reader.changed, self._detours.changed
        seen = [signal.value for signal in signals]
        names = needs_of(self._table.members).services
        self._watcher.subscribe(
            self._reader, frozenset(Key(SourceKind.SERVICE, *parts(each)) for each in names)
        )
        values = self._watcher.values(self._reader).items()
        known = {identity(key.namespace, key.name): found for key, found in values}
        proxies = {name: found for name, found in known.items() if name.endswith(PROXY_SUFFIX)}
        self._detours.note_use(
            "mesh", (proxy.node_id for found in proxies.values() for proxy in found.instances)
        )
        known |= {name: detoured(found, self._detours) for name, found in proxies.items()}
        table = self._table
        self._set(
            instances=table.instances | {name: endpoints(found) for name, found in known.items()},
            absent=table.absent
            | {name: absent(table.absent.get(name, Absent()), found) for name, found in known.items()},
        )
        await first(*(signal.wait_past(value) for signal, value in zip(signals, seen, strict=True)))

    async def _follow_trust(self) -> None:
        seen, table = self._members_changed.value, self._table
        if not table.members:
            await self._members_changed.wait_past(seen)
            return
        namespaces = needs_of(table.members).namespaces
        # after a failure, only an answer shows that the table is current
        may_wait = namespaces <= table.intentions.keys() and "trust" not in self._failures
        request = MeshTrustRequest(
            node_id=self._node.node_id,
            secret_id=self._node.secret_id,
            state_index=self._state_index(),
            namespaces=tuple(sorted(namespaces)),
            min_query_index=table.index if may_wait else 0,
            max_query_time_ns=int(NODE_WATCH_S * 1e9),
        )
        call = self._server.call(NODE_MESH_TRUST, request, timeout_s=NODE_WATCH_CALL_S)
        answer = await first(call, self._members_changed.wait_past(seen))
        if answer is True:
            return
        if answer.index < table.index:
            raise Unavailable("the server that responded is behind")
        intentions = {
            name: tuple(each for each in answer.intentions if each.namespace == name) for name in namespaces
        }
        self._set(index=answer.index, roots=answer.roots, root_id=answer.root_id, intentions=intentions)

    async def _renew(self) -> None:
        seen, now_ns = self._changed.value, time.time_ns()
        due, next_ns = renewals(self._table, now_ns)
        failure = None
        for name, alloc_ids in due.items():
            try:
                # the newest allocation is the last that the servers consider ended
                certificate = await self._sign(parts(name)[1], alloc_ids[-1])
                self._set(certificates={**self._table.certificates, name: certificate})
            except EncampError as error:
                failure = error
        if failure is not None:
            raise failure
        if not due:
            self._failures.pop("certificates", None)
            await self._changed.wait_past(seen, min(_CLOCK_S, (next_ns - now_ns) / 1e9) if next_ns else None)

    async def _sign(self, service: str, alloc_id: str) -> Certificate:
        private, public = await asyncio.to_thread(_new_key)
        request = MeshSignRequest(
            node_id=self._node.node_id,
            secret_id=self._node.secret_id,
            alloc_id=alloc_id,
            service=service,
            public_key=public,
        )
        answer = await self._server.call(NODE_MESH_SIGN, request, timeout_s=_SIGN_S)
        # spread out, so that certificates of one rotation are not all renewed at once
        now_ns = time.time_ns()
        renew_at_ns = now_ns + int(answer.ttl_ns * random.uniform(0.4, 0.5))
        if not await asyncio.to_thread(_is_valid_at, answer.chain, now_ns):
            # either clock may be the wrong one, and this node would not notice that the server's is corrected
            renew_at_ns = now_ns + int(_RECHECK_S * 1e9)
        return Certificate(
            chain=answer.chain,
            key=private,
            root_id=answer.root_id,
            index=answer.index,
            renew_at_ns=renew_at_ns,
            issued_ns=now_ns,
        )

    async def close(self) -> None:
        """Stop following. The proxy keeps its last table."""
        await self._scope.close()
        self._watcher.subscribe(self._reader, frozenset())
        self._proxy.close()


async def _repeat(name: str, step: Callable[[], Awaitable[None]], errors: dict[str, str]) -> None:
    """Repeat a step, with growing pauses while it fails. `errors` has its error meanwhile."""
    failures, random_ = 0, random.Random()
    while True:
        began_s = time.monotonic()
        try:
            await step()
            failures = 0
            errors.pop(name, None)
            note_success(f"the service mesh ({name})")
        except (EncampError, OSError) as error:
            errors[name] = str(error)
            # without servers it fails too, which has an alert of its own
            if not isinstance(error, (Unavailable, NotLeader, DeadlineExceeded)):
                note_failure(f"the service mesh ({name})", error)
            failures = 1 if time.monotonic() - began_s > _RETRY_MAX_S else failures + 1
            log.log(logging.WARNING if failures == 1 else logging.DEBUG, "service mesh, %s: %s", name, error)
            await asyncio.sleep(backoff_s(failures, first_s=0.05, max_s=_RETRY_MAX_S, random_=random_))


def _is_valid_at(chain: str, now_ns: int) -> bool:
    leaf = x509.load_pem_x509_certificate(chain.encode())
    return leaf.not_valid_before_utc.timestamp() <= now_ns / 1e9 < leaf.not_valid_after_utc.timestamp()


def _new_key() -> tuple[str, str]:
    """A private key and its public key, in PEM."""
    key = pki.new_key()
    return pki.private_pem(key), pki.public_pem(key)
