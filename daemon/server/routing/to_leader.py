"""LeaderRouter: any server answers any request; what only the leader can answer is forwarded to the leader.

One place decides for all requests, before any handler sees them. Writes go to the leader. Reads do, too, unless the
caller accepts a stale answer; the leader checks that it still leads before it reads. A node's requests about its own
work are answered by the server that the node is connected to. That server first waits until it knows at least as much
as the node, and does not answer them while it replays or lags behind the log (server/routing/follower_lag.py).

A request that no leader has received is tried again for a few seconds, so that an election is a pause and not an error.
A write that may have taken effect is tried again, too, because it has an identity by which the cluster recognizes a
copy. A server that has lost the leader tells this to nodes, which then connect to another server. Commands, and the
node in this process, cannot do that: for them the server asks through another server (server/routing/relay.py).
"""

import asyncio
import random
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any

from msgspec.structs import replace

from daemon.aio.retry import backoff_s
from daemon.aio.signal import Signal
from daemon.api import catalog as api
from daemon.api.access import Caller, OwnKey, OwnNode, Role
from daemon.api.base import Answer
from daemon.api.operation import Kind, Operation
from daemon.consensus.log import Log
from daemon.model.base import NS_PER_S, encode
from daemon.model.errors import Conflict, DeadlineExceeded, EncampError, NotLeader, Unavailable
from daemon.model.levels import newest_level
from daemon.model.write import WriteId
from daemon.rpc.dispatch import Call
from daemon.rpc.timeouts import LEADER_WAIT_S, LOST_S, REPLACED_S, SILENT_S, inner_s
from daemon.server.cluster.peers import ToLeader
from daemon.server.context import Ids, serve_write
from daemon.server.nodes.connections import NodeConnections
from daemon.server.routing.follower_lag import FollowerLag
from daemon.server.routing.heartbeat_batch import HeartbeatBatcher
from daemon.server.routing.idempotency import first_answer
from daemon.server.routing.relay import Relay
from daemon.server.time_of_day import shown
from daemon.state.levels import check_level
from daemon.state.write_table import Repeated

#: reads of the service catalog. Programs send traffic by them, so a lagging server forwards even the stale ones.
_CATALOG = frozenset((api.SERVICE_GET.name, api.SERVICE_LIST.name))

#: callers that cannot go to another server: commands, and the node in this process.
_CANNOT_FAIL_OVER = (Role.LOCAL, Role.OPERATOR, Role.READER, Role.HTTP, Role.GUEST)


class LeaderRouter:
    """The dispatcher asks this object before each request to the servers."""

    def __init__(
        self,
        log: Log,
        leader: ToLeader,
        connections: NodeConnections,
        ids: Ids,
        relay: Relay,
        heartbeats: HeartbeatBatcher,
        verdict: Callable[[], str],
        served_term: Signal,
    ) -> None:
        """`verdict`: why this server will never find a leader again; "" while it may. `served_term`: the last term for
        which this server has started the leader's services."""
        self._served_term = served_term
        self._log = log
        self._leader = leader
        self._connections = connections
        self._ids = ids
        self._relay = relay
        self._heartbeats = heartbeats
        self._why_leaderless = verdict
        self._random = random.Random()
        self.lagging = FollowerLag(log)
        #: calls to a leader that have no answer yet: their timeout, and the leader.
        self._pending_calls: dict[asyncio.Timeout, str] = {}

    async def watch(self) -> None:
        """End calls to a leader that was replaced: if it is frozen or cut off, it never answers. Never returns."""
        log = self._log
        loop = asyncio.get_running_loop()
        while True:
            seen = log.changed.value
            for timeout, leader in self._pending_calls.items():
                if timeout.expired():
                    continue
                if leader == log.leader:
                    timeout.reschedule(None)
                elif timeout.when() is None:
                    timeout.reschedule(loop.time() + REPLACED_S)
            await log.changed.wait_past(seen)

    async def route(self, request: Any, call: Call) -> bytes | None:
        """The leader's answer; None when this server must answer.

        Raises: what the leader raised; Unavailable when there is none.
        """
        operation = call.operation
        caller = call.caller
        if operation.is_stream:
            return await self._route_stream(request, call)
        if self._answers_locally(operation, request, caller):
            return None
        until = asyncio.get_running_loop().time() + inner_s(call.timeout_s)
        if operation.kind is Kind.WRITE and not caller.is_from_server:
            # by this identity the cluster recognizes a copy that is sent later, by any server
            request = replace(request, write_id=self._write_id(request.write_id))
        try:
            return await self._by_the_leader(request, call, until)
        except NotLeader as error:
            if caller.is_from_server:
                # the calling server waits by itself, and may know the leader by then
                raise
            answer = None
            if caller.role in _CANNOT_FAIL_OVER and not caller.is_relayed and self._may_relay(operation):
                left_s = until - asyncio.get_running_loop().time()
                answer = await self._relay.ask(operation, encode(call.on_behalf(request)), left_s)
            if answer is None:
                raise self._no_leader() from error
            return answer

    def _may_relay(self, operation: Operation[Any, Any]) -> bool:
        """Whether to ask the leader through another server.

        A server that will never have a leader again relays nothing, with one exception: a removed server still relays
        the requests of its own node, which remains a part of the cluster.
        """
        if not self._why_leaderless():
            return True
        return self._log.core.is_removed and isinstance(operation.needs, OwnNode | OwnKey)

    async def _route_stream(self, request: Any, call: Call) -> bytes | None:
        """Forward a stream to the leader, and return b"" at its end; None when this server must serve it."""
        # only the leader can tell an index that the cluster has not reached from one that this server still lacks
        is_ahead = (
            call.operation is api.EVENT_SUBSCRIBE
            and not request.is_resumed
            and request.index - 1 > self._log.state.index
        )
        may_be_local = call.operation.kind is Kind.LOCAL_READ or _may_be_stale(call.operation, request)
        if may_be_local and not is_ahead:
            return None
        if self._log.is_leader:
            return await self._as_leader(call.operation, request)
        leader = None if call.caller.is_from_server else await self._leader()
        if leader is None:
            raise NotLeader("this server is not the leader and knows no leader; try again in a moment")
        await call.forward(leader, request)
        return b""

    def _has_leader(self) -> bool:
        """Whether this server leads, or has recently heard from the leader."""
        if self._log.full is not None and not self._log.leader:
            # a full disk keeps this server from being elected, so its state may lack the entries since its snapshot
            return False
        return self._log.is_leader or self._log.last_contact_s < LOST_S

    def _answers_locally(self, operation: Operation[Any, Any], request: Any, caller: Caller) -> bool:
        """True when this server answers without the leader. Raises: Unavailable, for a node that should fail over."""
        if operation is api.KEY_ENROL:
            # a node whose key is enrolled already needs no leader
            return caller.role is Role.NODE and not caller.is_forwarded
        if operation is api.NODE_TOKENS and not self._log.state.variables.root_keys:
            # the leader makes the first key
            return self._log.is_leader
        has_leader = self._has_leader()
        needs_current_state = has_leader and _must_be_current(operation)
        if needs_current_state and self.lagging.is_lagging:
            if caller.role is Role.NODE and not caller.is_forwarded:
                self.lagging.refuse_once(caller.node_id)
            return False
        if needs_current_state and not self._log.has_replayed:
            return False
        if operation.kind is Kind.LOCAL_READ:
            return has_leader or (
                _is_for_task_restart(operation, request) and self._log.has_applied_committed
            )
        return _may_be_stale(operation, request)

    def answering(self, request: Any, call: Call) -> AbstractAsyncContextManager[None]:
        """Surrounds the handler of a request that this server answers itself."""
        operation = call.operation
        if not _must_be_current(operation):
            return nullcontext()
        is_own_node = operation.kind is Kind.LOCAL_READ and call.caller.role is Role.LOCAL
        return self.lagging.local_read(
            needs_leader=is_own_node and not _is_for_task_restart(operation, request)
        )

    def _write_id(self, given: WriteId | None) -> WriteId:
        """The client's write id or a new one, with `since` set to the index at which a server first saw it."""
        found = given or WriteId(writer=self._ids.new(), number=1)
        return found if found.since else replace(found, since=max(self._log.state.index, 1))

    async def _by_the_leader(self, request: Any, call: Call, until: float) -> bytes | None:
        """The leader's answer, with retries during an election; None if this server leads and must run the handler.

        Raises: NotLeader, when there was no leader for too long.
        """
        operation = call.operation
        caller = call.caller
        loop = asyncio.get_running_loop()
        retry_until = min(until, loop.time() + LEADER_WAIT_S)
        tries = 0
        while True:
            try:
                if self._log.is_leader:
                    return await self._as_leader(operation, request)
                # until the log is replayed, the feature level here may be too low: retry then, instead of refusing
                if self._log.has_replayed:
                    check_level(self._log.state, request)
                elif newest_level(request) > self._log.state.feature_level:
                    raise NotLeader("this server has not caught up with a leader yet")
                body = encode(call.on_behalf(request))
                answer = await self._ask_leader(operation, body, caller, until - loop.time())
                self._note_node(operation, request, caller)
                return answer
            except NotLeader:
                tries += 1
                wait_s = backoff_s(tries, first_s=0.05, max_s=0.5, random_=self._random)
                is_lost = self._log.last_contact_s > LOST_S
                if caller.is_from_server or is_lost or loop.time() + wait_s > retry_until:
                    raise
                await asyncio.sleep(wait_s)

    async def _as_leader(self, operation: Operation[Any, Any], request: Any) -> bytes | None:
        """Prepare for the handler, and return None. For a retry of an applied write, return its first answer instead.

        A read waits for the read barrier. `serve_write` notes the write id for the handler's first log entry.
        """
        has_started_services = await self._served_term.wait_past(self._log.term - 1, SILENT_S)
        if not has_started_services:
            raise NotLeader("this server has just become the leader")
        state = self._log.state
        serve_write(None)
        if not operation.is_write:
            await self._log.read_barrier()
        elif operation.kind is Kind.WRITE and request.write_id is not None:
            fault = state.writes.fault(request.write_id)
            if fault is not None:
                return encode(self.stamp(self.answer_again(operation, request, fault)))
            serve_write(request.write_id)
        return None

    def answer_again(self, operation: Operation[Any, Any], request: Any, error: Conflict) -> Any:
        """The first answer to a write, if the error says that this is a copy. Otherwise raises the error."""
        if not isinstance(error, Repeated):
            raise error
        return first_answer(operation, request, error.first, self._log.state)

    def stamp(self, answer: Any) -> Any:
        """Convert the answer's times to the time of day. A follower adds when it last heard from the leader."""
        log = self._log
        answer = shown(answer, log.state.calendar)
        if log.is_leader or not isinstance(answer, Answer):
            return answer
        return replace(
            answer, known_leader=bool(log.leader), last_contact_ns=int(log.last_contact_s * NS_PER_S)
        )

    async def _ask_leader(
        self, operation: Operation[Any, Any], body: bytes, caller: Caller, timeout_s: float
    ) -> bytes:
        """Call the leader once. A failure after which a retry is safe is raised as NotLeader."""
        if not self._log.leader or self._log.leader == self._log.server_id or caller.is_from_server:
            raise NotLeader("this server is not the leader and knows no leader", leader=self._log.leader)
        try:
            return await self._call_leader(operation, body, timeout_s)
        except (Unavailable, DeadlineExceeded) as error:
            is_unsent = error.details.get("unsent")
            is_outcome_unknown = error.details.get("lost") or error.details.get("outcome") == "unknown"
            is_silent = isinstance(error, DeadlineExceeded) and self._log.last_contact_s >= SILENT_S
            may_have_arrived = is_outcome_unknown or is_silent
            if is_unsent or (may_have_arrived and operation.may_retry(has_id=True)):
                raise NotLeader(f"the leader cannot be reached: {error}") from error
            if error.details.get("lost"):
                raise Unavailable(
                    "the leader was lost during this request; whether it took effect is not known: check the "
                    "state, then try again",
                    outcome="unknown",
                    retry_after_s=1,
                ) from error
            raise

    async def _call_leader(self, operation: Operation[Any, Any], body: bytes, timeout_s: float) -> bytes:
        """Send the request. If the leader is replaced meanwhile, `watch` ends the call through its timeout."""
        timeout = asyncio.timeout(None)
        try:
            async with timeout:
                self._pending_calls[timeout] = self._log.leader
                connection = await self._leader()
                if connection is None:
                    raise NotLeader("this server has just become the leader")
                if operation is api.NODE_HEARTBEAT:
                    return await self._heartbeats.send(connection, body, timeout_s)
                return await connection.call_raw(operation.name, body, timeout_s=timeout_s)
        except TimeoutError:
            raise Unavailable("contact with the leader was lost before it responded", lost=True) from None
        finally:
            self._pending_calls.pop(timeout, None)

    def _note_node(self, operation: Operation[Any, Any], request: Any, caller: Caller) -> None:
        """The leader has accepted the node's identity, so the node can be called back over its connection to us."""
        if operation is api.NODE_HEARTBEAT or operation is api.NODE_REGISTER:
            node_id = request.node.id if operation is api.NODE_REGISTER else request.node_id
            self._connections.attach(node_id, caller, request.write_id)

    def _no_leader(self) -> EncampError:
        log = self._log
        if not log.cluster_id:
            return Unavailable("no leader: this server has not joined a cluster yet", retry_after_s=1)
        if self._why_leaderless():
            return Unavailable(
                f"no leader: {self._why_leaderless()}", no_leader=True, removed=log.core.is_removed
            )
        if log.full is not None:
            return Unavailable(
                f"no leader: this server cannot take part in an election: {log.full}",
                retry_after_s=1,
                no_leader=True,
            )
        voters = log.core.config.voters
        if not voters:
            return Unavailable(
                "no leader: this server is new, and no leader of its cluster has contacted it yet. "
                "Query another server",
                retry_after_s=1,
                no_leader=True,
            )
        return Unavailable(
            f"no leader: this server has had no contact with a leader for {log.last_contact_s:.0f} s; "
            f"{len(voters) // 2 + 1} of the {len(voters)} servers must be up and reach each other. Query "
            "another server, or this one with -stale",
            retry_after_s=1,
            no_leader=True,
        )


def _may_be_stale(operation: Operation[Any, Any], request: Any) -> bool:
    return operation.kind is Kind.READ and bool(request.allow_stale)


def _is_for_task_restart(operation: Operation[Any, Any], request: Any) -> bool:
    """Whether a node asks for the template data, values or tokens that it needs to start its tasks again.

    Even a server without a leader may answer such a request.
    """
    names = (api.NODE_SOURCES.name, api.NODE_TOKENS.name, api.NODE_ENCRYPTED_ENV.name)
    return operation.name in names and bool(request.allow_stale)


def _must_be_current(operation: Operation[Any, Any]) -> bool:
    return operation.kind is Kind.LOCAL_READ or operation.name in _CATALOG
