"""The pipeline that every call and stream passes: decode, authenticate, route, find the target, authorize, handle.

Theory: handlers are typed coroutines and know nothing of the wire format. Requests start in small groups
(daemon/aio/throttle.py), however many arrive at once and whatever their sender; only heartbeats go first.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol

from msgspec.structs import replace

from daemon.aio.deadlines import Deadlines
from daemon.aio.throttle import Throttle
from daemon.api.access import (
    MANAGER,
    NOBODY,
    PASSES_HTTP,
    RIGHTS,
    Bearer,
    Caller,
    Capable,
    Entry,
    Principal,
    Role,
    admit,
    authenticate,
    check_role,
    refuse,
    refuse_closed,
)
from daemon.api.acl import ACL_CHECK, CheckRequest
from daemon.api.base import Request
from daemon.api.catalog import OPERATIONS
from daemon.api.operation import Operation
from daemon.api.rights import Rights, needed
from daemon.model.base import decode, encode
from daemon.model.errors import Conflict, InvalidInput, NotFound, unknown_method
from daemon.rpc.large import LARGE_BYTES, question
from daemon.rpc.stream import Stream, splice
from daemon.rpc.timeouts import ANSWER_S


class Connection(Protocol):
    """A connection to another agent."""

    async def call[Q, A](self, operation: Operation[Q, A], request: Q, /, *, timeout_s: float) -> A:
        """Make a call with one answer."""

    def stream[Q](self, operation: Operation[Q, Any], request: Q, /) -> AbstractAsyncContextManager[Stream]:
        """Open a stream."""


@dataclass(slots=True)
class Call:
    """What routers and the handler know about a request besides its fields."""

    operation: Operation[Any, Any]
    caller: Caller
    #: how long the caller waits for an answer.
    timeout_s: float = ANSWER_S
    _stream: Stream | None = None
    #: the object that `needs` of the operation names, found and permitted.
    target: Any = None
    #: what the caller may do, and who it is for the ACLs; None: its role decides. Set before the handler runs.
    rights: Rights = NOBODY
    bearer: Bearer | None = None
    #: the log index at which the ACLs have last judged the caller.
    judged_at: int = 0

    @property
    def stream(self) -> Stream:
        """The stream of a streaming operation."""
        assert self._stream is not None
        return self._stream

    def require(self, capability: str, name: str = "") -> None:
        """Raises PermissionDenied with the reason, unless the caller has a capability; see `Rights.has`."""
        if not self.rights.has(capability, name):
            why = f"it needs {needed(capability, name)}"
            if self.bearer is not None:
                why += f", which {self.bearer} does not have: {self.rights.reason(capability, name)}"
            refuse(self.operation.name, why, capability=capability)

    def require_list(self, capability: str, namespace: str) -> None:
        """Like `require`, for `Rights.lists_in`."""
        if not self.rights.lists_in(capability, namespace):
            self.require(capability, "*" if capability == "read-node-pool" else namespace)

    def may_see(self, namespace: str) -> bool:
        """Whether the caller has the operation's capability in a namespace. Lists filter by this before they page."""
        needs = self.operation.needs
        return isinstance(needs, Capable) and self.rights.has(needs.capability, namespace)

    def on_behalf[Q](self, request: Q) -> Q:
        """The request with its caller's identity, as the next agent must receive it."""
        if not isinstance(request, Request):
            return request
        principal = Principal(*(getattr(self.caller, name) for name in Principal.__struct_fields__))
        return replace(request, on_behalf_of=principal)

    async def forward(self, to: Connection, request: Any, timeout_s: float = ANSWER_S) -> Any:
        """Let another agent serve the request. Returns its answer; None at the end of a stream."""
        if self._stream is None:
            return await to.call(self.operation, self.on_behalf(request), timeout_s=timeout_s)
        async with to.stream(self.operation, self.on_behalf(request)) as remote:
            await splice(self._stream, remote)
        return None


Handler = Callable[[Any, Call], Awaitable[Any]]
#: returns the encoded answer of the region or server to which it has forwarded the request; None: it is for this one.
Route = Callable[[Any, Call], Awaitable[bytes | None]]


class Router(Protocol):
    """The part of a server that decides which server answers a request."""

    async def route(self, request: Any, call: Call) -> bytes | None:
        """See `Route`."""

    def answering(self, request: Any, call: Call) -> AbstractAsyncContextManager[None]:
        """Surrounds the handler; it raises Unavailable when this server's state has become too old for the answer."""

    def answer_again(self, operation: Operation[Any, Any], request: Any, error: Conflict) -> Any:
        """The first answer to a write that turned out to be a retry. Raises `error` when the write is not one."""

    def stamp(self, answer: Any) -> Any:
        """The answer of this server, with a note of how old its data may be."""


class Acl(Protocol):
    """Judges tokens: daemon/server/auth/acl.py, or daemon/agent/relay.py."""

    def decides(self, request: Any, call: Call) -> bool:
        """Whether the ACLs decide about a request, and not the caller's role."""

    async def identify(self, request: Any, call: Call) -> None:
        """Set the call's bearer and rights."""

    def supervising(self, request: Any, call: Call) -> AbstractAsyncContextManager[None]:
        """Surrounds a handler that may run for long."""

    def confirm(self, request: Any, call: Call) -> None:
        """Judge the caller again, and set its present rights. Raises: PermissionDenied."""

    def readable[A](self, answer: A, call: Call) -> A:
        """The answer without the parts that need a right which the caller lacks."""


class Audit(Protocol):
    """The part of a server that records changes and refusals."""

    def begin(self, request: Any, call: Call) -> None:
        """An authorized request is about to be handled. Raises: Unavailable, if it could not be recorded."""

    def end(self, request: Any, call: Call, error: BaseException | None, answer: bytes = b"") -> None:
        """This agent has answered or refused a request. `request`: None if it was refused before it was decoded."""


def handles[Q, A](
    operation: Operation[Q, A],
) -> Callable[[Callable[[Any, Q, Call], Awaitable[A | None]]], Callable[[Any, Q, Call], Awaitable[Any]]]:
    """Mark a method as the handler of an operation. `Dispatcher.add` registers it."""

    def mark(method: Any) -> Any:
        method.operation = operation
        return method

    return mark


def handlers_of(endpoints: object) -> Iterator[tuple[Operation[Any, Any], Handler]]:
    """The methods of an object that `handles` has marked, and those that its method `handlers` lists."""
    yield from getattr(endpoints, "handlers", list)()
    for name, method in vars(type(endpoints)).items():
        if hasattr(method, "operation"):
            yield method.operation, getattr(endpoints, name)


class Dispatcher:
    """The handlers of one agent, and the pipeline before them."""

    def __init__(self) -> None:
        self._handlers: dict[str, Handler] = {}
        self._throttle = Throttle()
        #: deadlines of the calls that are being served.
        self.deadlines = Deadlines()
        #: these are set by a server. Other agents have no state: they only check the role.
        self.to_region: Route | None = None
        self.router: Router | None = None
        #: sets the target, if the caller has the permission in its namespace.
        self.find_and_authorize: Callable[[Any, Call], None] = lambda request, call: None
        #: None: not enabled.
        self.acl: Acl | None = None
        self.audit: Audit | None = None
        #: judges the tokens that come through the sockets of tasks, which it does without ACLs too.
        self.task_acl: Acl | None = None
        #: HTTP requests need no token.
        self.is_http_open = False

    def add(self, *endpoints: object) -> None:
        """Serve the operations that these objects handle."""
        for each in endpoints:
            for operation, handler in handlers_of(each):
                self.serve(operation, handler)

    def serve(self, operation: Operation[Any, Any], handler: Handler) -> None:
        """Serve one operation. A second handler for it is an error."""
        if self._handlers.setdefault(operation.name, handler) is not handler:
            raise ValueError(f"{operation.name} is served already")

    async def call(
        self, name: str, body: bytes, peer: Caller, timeout_s: float = ANSWER_S, stream: Stream | None = None
    ) -> bytes:
        """Serve one call from bytes to bytes, or one stream to its end. `timeout_s`: how long the caller waits.

        Raises: EncampError subclasses, meant for the caller.
        """
        operation = OPERATIONS.get(name)
        handler = self._handlers.get(name)
        if operation is None:
            raise unknown_method(name)
        if handler is None or operation.is_stream != (stream is not None):
            raise NotFound(f"this agent does not serve {name}: it does not have the required role")
        if not operation.is_urgent:
            await self._throttle.admit()
        call = Call(operation, peer, timeout_s, stream)
        request = None
        # False while another server answers, which then also records the request
        audits_here = True
        try:
            # without ACLs, a role that can never call the operation does not get its request decoded
            acl = self.acl if peer.role is not Role.STRANGER else None
            may_be_http = peer.role in PASSES_HTTP and isinstance(operation.needs, Capable)
            if acl is None and not may_be_http:
                admit(name, operation.needs, peer.role)
            if (
                len(body) > LARGE_BYTES
                and (asked := self._check_before_decoding(operation, body, peer)) is not None
            ):
                # if this nested call is refused, it is audited by itself
                audits_here = False
                await self.call(ACL_CHECK.name, encode(asked), peer, timeout_s)
                audits_here = True
            request = decode(body, operation.request)
            call.caller = authenticate(peer, request)
            acl = self._choose_acl_or_check_role(request, call, peer, acl)
            audits_here = False
            if (forwarded := await self._route(request, call)) is not None:
                return forwarded
            audits_here = True
            answer = await self._serve(handler, request, call, acl)
        except BaseException as error:
            if self.audit is not None and audits_here:
                self.audit.end(request, call, error)
            raise
        if self.audit is not None:
            self.audit.end(request, call, None, answer)
        return answer

    def _check_before_decoding(
        self, operation: Operation[Any, Any], body: bytes, peer: Caller
    ) -> CheckRequest | None:
        """What the servers must allow before a large request is decoded; None if the peer's role is enough."""
        if peer.role in (Role.LOCAL, Role.SERVER):
            return None
        if not isinstance(operation.needs, Capable) and peer.role is not Role.STRANGER:
            admit(operation.name, operation.needs, peer.role)
            return None
        asked = question(operation, body)
        is_http = authenticate(peer, asked).role is Role.HTTP
        acls_decide = self.acl is not None and (asked.token or peer.role is Role.GUEST)
        if is_http or acls_decide:
            return asked
        admit(operation.name, operation.needs, peer.role)
        return None

    def _choose_acl_or_check_role(
        self, request: Any, call: Call, peer: Caller, acl: Acl | None
    ) -> Acl | None:
        """The ACLs, if they decide about the request once it is routed; otherwise the role is checked now."""
        name = call.operation.name
        needs = call.operation.needs
        if acl is not None:
            if isinstance(needs, Capable):
                if acl.decides(request, call):
                    return acl
            elif getattr(request, "token", ""):
                refuse(name, "only agents call it, and no token may")
        came_over_http = call.caller.role is Role.HTTP and peer.role in PASSES_HTTP
        if came_over_http and isinstance(needs, Capable):
            if call.caller.entry is Entry.TASK:
                if self.task_acl is not None and self.task_acl.decides(request, call):
                    return self.task_acl
            elif self.is_http_open:
                call.rights = MANAGER
                return None
            if call.caller.entry is not Entry.BASIC:
                refuse_closed(name)
        admit(name, needs, peer.role)
        check_role(name, needs, peer, call.caller, request)
        call.rights = RIGHTS[call.caller.role]
        return None

    async def _serve(self, handler: Handler, request: Any, call: Call, acl: Acl | None) -> bytes:
        if acl is not None:
            await acl.identify(request, call)
        self.find_and_authorize(request, call)
        if self.audit is not None:
            self.audit.begin(request, call)
        if acl is None:
            return await self._handle(handler, request, call)
        min_index: int = getattr(request, "min_query_index", 0)
        if not (call.operation.is_stream or min_index):
            return await self._handle(partial(_confirmed, acl, handler), request, call)
        async with acl.supervising(request, call):
            return await self._handle(partial(_confirmed, acl, handler), request, call)

    async def _handle(self, handler: Handler, request: Any, call: Call) -> bytes:
        operation = call.operation
        if self.router is None or operation.is_stream:
            answer = await handler(request, call)
            return b"" if operation.is_stream else encode(answer)
        try:
            async with self.router.answering(request, call):
                answer = await handler(request, call)
        except Conflict as error:
            answer = self.router.answer_again(operation, request, error)
        return encode(self.router.stamp(answer))

    async def _route(self, request: Any, call: Call) -> bytes | None:
        """Forward the request if another region or server must answer it. Returns that answer, or else None."""
        served_by = call.operation.served_by
        if self.router is None or self.to_region is None or served_by == "agent":
            return None
        answer = await self.to_region(request, call)
        if answer is not None or served_by != "server":
            return answer
        return await self.router.route(request, call)


async def _confirmed(acl: Acl, handler: Handler, request: Any, call: Call) -> Any:
    """Run the handler and, for a read, check the caller's rights again before answering.

    If the rights have changed meanwhile, the read is repeated. A write has already taken effect, and
    `Acl.supervising` watches streams, so neither is checked again.
    """
    while True:
        rights = call.rights
        answer = await handler(request, call)
        if call.operation.is_write or call.operation.is_stream:
            return answer
        acl.confirm(request, call)
        if call.rights is rights:
            return acl.readable(answer, call)
        # the handler has used the old rights, so run it again, this time without blocking
        if getattr(request, "min_query_index", 0):
            request = replace(request, min_query_index=0)


def require(value: str, what: str) -> str:
    """The value itself. Raises InvalidInput with the field's name when the value is empty."""
    if not value:
        raise InvalidInput(f"the request lacks {what}")
    return value
