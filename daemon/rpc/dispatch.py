"""The table of handlers: which one serves which method.

Theory: handlers are typed coroutines and know nothing of the wire format. Requests start in turns
(daemon/aio/throttle.py), however many arrive at once and whatever their sender; only heartbeats go first.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

import msgspec

from daemon.aio.deadlines import Deadlines
from daemon.aio.throttle import Throttle
from daemon.api.access import Role, check_node, check_own_key, check_role
from daemon.api.catalog import OPERATIONS
from daemon.api.keys import KEY_ENROL
from daemon.api.operation import Operation
from daemon.model.base import decode, encode
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.rpc.stream import Stream
from daemon.rpc.timeouts import ANSWER_S


class Caller(msgspec.Struct, frozen=True, kw_only=True):
    """The caller of a request. The listener sets all fields; what the caller says about itself is not used."""

    #: number of the connection on this listener; used to call the peer back.
    peer: int = 0
    #: "ipc", "tcp", "inproc".
    transport: str = "inproc"
    #: what the caller has proved to be.
    role: Role = Role.LOCAL
    #: the public key that the caller has proved; empty where no key is needed.
    key: str = ""
    #: when the caller is a node: the only node that it may speak for.
    node_id: str = ""
    #: another server relays a request of its own caller, because that server has lost the leader.
    is_relayed: bool = False

    @property
    def is_server(self) -> bool:
        """True for another server, which may forward a request of its own caller."""
        return self.role is Role.SERVER


Handler = Callable[[Any, Caller], Awaitable[Any]]
StreamHandler = Callable[[Any, Stream, Caller], Awaitable[None]]


class Router(Protocol):
    """Decides which server answers a request."""

    async def route(
        self, method: Operation[Any, Any], request: Any, body: bytes, caller: Caller, timeout_s: float
    ) -> bytes | None:
        """The answer of another server, or None when this server shall answer. `body`: the request in encoded form."""

    def answering(self, method: Operation[Any, Any]) -> AbstractAsyncContextManager[None]:
        """Surrounds the handler; it raises Unavailable when this server's state has become too old for the answer."""

    def answer_again(self, method: Operation[Any, Any], request: Any, error: Conflict) -> Any:
        """The first answer to a write that turned out to be a copy. Raises `error` when the write is not a copy."""

    def stamp(self, answer: Any) -> Any:
        """The answer of this server, with a note of how old its data may be."""


class Regions(Protocol):
    """Passes requests on that are meant for another region."""

    def elsewhere(self, request: Any, caller: Caller) -> str:
        """The other region for which the request is meant; "" when it is for this one."""

    async def ask(
        self, region: str, method: Operation[Any, Any], request: Any, caller: Caller, timeout_s: float
    ) -> bytes:
        """The answer of that region, encoded."""

    async def open(
        self, region: str, method: Operation[Any, Any], request: Any, stream: Stream, caller: Caller
    ) -> None:
        """Serve a stream from that region."""


class Dispatcher:
    """Table of handlers. Each agent has one; endpoints register their handlers by Method."""

    def __init__(self) -> None:
        self._unary: dict[str, Handler] = {}
        self._streams: dict[str, StreamHandler] = {}
        self._router: Router | None = None
        self._regions: Regions | None = None
        self._turns = Throttle()
        #: deadlines of the calls that are being served.
        self.deadlines = Deadlines()

    def use(self, router: Router, regions: Regions) -> None:
        """Set what decides which region, and which server of this region, answers a request."""
        self._router = router
        self._regions = regions

    def serve(self, method: Operation[Any, Any], handler: Handler) -> None:
        """Serve a unary method. Registering a second handler for a method is an error."""
        if method.stream or method.name in self._unary:
            raise ValueError(f"{method.name} is a stream or is served already")
        self._unary[method.name] = handler

    def serve_stream(self, method: Operation[Any, Any], handler: StreamHandler) -> None:
        """Serve a streaming method."""
        if not method.stream or method.name in self._streams:
            raise ValueError(f"{method.name} is no stream or is served already")
        self._streams[method.name] = handler

    def is_stream(self, name: str) -> bool:
        """True when the method is a stream. False for an unknown method; `call` then reports it."""
        method = OPERATIONS.get(name)
        return method is not None and method.stream

    async def call(self, name: str, body: bytes, caller: Caller, timeout_s: float = ANSWER_S) -> bytes:
        """Serve one unary call from bytes to bytes. `timeout_s`: how long the caller waits.

        Raises: EncampError subclasses, meant for the caller.
        """
        if name not in OPERATIONS:
            raise NotFound(f"no such RPC method: {name!r}; the caller may be newer than this agent")
        handler = self._unary.get(name)
        if handler is None:
            raise NotFound(f"this agent does not serve {name}: it has not the role for it")
        if not OPERATIONS[name].urgent:
            await self._turns.take()
        method, request = OPERATIONS[name], self._admitted(name, body, caller)
        if self._router is None:
            return encode(await handler(request, caller))
        region = self._elsewhere(method, request, caller)
        if region and self._regions is not None:
            return await self._regions.ask(region, method, request, caller, timeout_s)
        if method.target == "server":
            elsewhere = await self._router.route(method, request, body, caller, timeout_s)
            if elsewhere is not None:
                return elsewhere
        try:
            async with self._router.answering(method):
                answer = await handler(request, caller)
        except Conflict as error:
            answer = self._router.answer_again(method, request, error)
        return encode(self._router.stamp(answer))

    async def open(self, name: str, body: bytes, stream: Stream, caller: Caller) -> None:
        """Serve one stream to its end."""
        handler = self._streams.get(name)
        if handler is None:
            raise NotFound(f"this agent does not serve {name}: it has not the role for it")
        await self._turns.take()
        method, request = OPERATIONS[name], self._admitted(name, body, caller)
        region = self._elsewhere(method, request, caller)
        if region and self._regions is not None:
            await self._regions.open(region, method, request, stream, caller)
        else:
            await handler(request, stream, caller)

    def _elsewhere(self, method: Operation[Any, Any], request: Any, caller: Caller) -> str:
        """The other region that must answer; "": this one. An agent answers for itself."""
        if self._regions is None or method.target == "agent":
            return ""
        return self._regions.elsewhere(request, caller)

    @staticmethod
    def _admitted(name: str, body: bytes, caller: Caller) -> Any:
        """The decoded request, if the caller may make it."""
        method = OPERATIONS[name]
        check_role(method, caller.role)
        request = decode(body, method.request)
        if caller.role is Role.NODE:
            check_node(method, request, caller.node_id)
        if method is KEY_ENROL:
            check_own_key(request.key, caller.key, caller.role)
        return request


def require(value: str, what: str) -> str:
    """The value itself. Raises InvalidInput with the field's name when the value is empty."""
    if not value:
        raise InvalidInput(f"the request lacks {what}")
    return value
