"""One HTTP request as its handler sees it: its parameters and its body, and the calls that answer it."""

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from functools import cache
from typing import Any

import msgspec
from starlette.requests import HTTPConnection
from starlette.types import Receive

from daemon.agent.http_setup import HttpSetup
from daemon.aio.futures import first
from daemon.api.access import Entry, Principal
from daemon.api.acl import ACL_CHECK, CheckRequest
from daemon.api.autopilot import SERVER_MEMBERS
from daemon.api.base import Answer, Query, Request, Write
from daemon.api.operation import Kind, Operation
from daemon.http import parameters
from daemon.http.errors import HttpError, not_upgraded
from daemon.http.noted import NotedBody, NotedQuery
from daemon.http.route import Route
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, NotFound, Unavailable
from daemon.model.server import ServerHealth
from daemon.nomad_json.read import from_nomad, member
from daemon.nomad_json.write import keys_of
from daemon.rpc.client import Client
from daemon.rpc.stream import Stream
from daemon.rpc.write_ids import Writers

#: time for an answer, besides the time for which the request waits for a change.
CALL_S = 10.0
#: the servers wait no longer for a change.
_WAIT_MAX_NS = 300 * NS_PER_S
#: fields that come from the URL and the headers. A body cannot set them: some say who is calling.
_COMMON = frozenset(Query.__struct_fields__ + Write.__struct_fields__)
#: Go clients put their options into the body of a write.
_CLIENT_OPTIONS = (
    "region",
    "namespace",
    "secretid",
    "authtoken",
    "idempotencytoken",
    "headers",
    "policyoverride",
)
#: clients send these with every request.
_ANYWHERE = ("region", "namespace", "stale", "pretty")
_IGNORED_MAX = 20


class Exchange:
    """A request, and the headers of its answer."""

    def __init__(
        self,
        setup: HttpSetup,
        client: Client,
        writers: Writers,
        route: Route,
        connection: HTTPConnection,
        path: dict[str, str],
        receive: Receive,
        caller: Principal,
    ) -> None:
        self.setup = setup
        self.caller = caller
        self.client = client
        self._writers = writers
        self.route = route
        #: a Request, or a WebSocket.
        self.connection: Any = connection
        self.path = path
        self.query = NotedQuery(connection.query_params)
        self.query.read |= {*_ANYWHERE, route.flag}
        self.token = parameters.token_of(connection.headers)
        #: the value of the JSON body; None if it is empty.
        self.body: Any = None
        #: about the request; they are sent with the answer.
        self.warnings: list[str] = []
        self.headers: dict[str, str] = {}
        #: `check_caller` has passed: the request may be costly.
        self.is_checked = False
        self._receive = receive
        self._warnings_of_servers: list[str] = []
        self._given: dict[str, Any] = {}

    @property
    def operation(self) -> Operation[Any, Any]:
        """The operation of a route that has one."""
        assert self.route.operation is not None
        return self.route.operation

    def all_warnings(self) -> list[str]:
        """When the handler has ended: its warnings, those of the servers, and what it has not read of the request."""
        unread = self.body.unread() if isinstance(self.body, NotedBody) else []
        fields = [_unknown_field(key) for key in unread if key.lower() not in _CLIENT_OPTIONS]
        ignored = [f"the parameter {name[:64]} has no effect on this route" for name in self.query.unread()]
        return [*self.warnings, *self._warnings_of_servers, *(*fields, *ignored)[:_IGNORED_MAX]]

    async def check_caller(self, region: str = "") -> None:
        """Before costly work: raises PermissionDenied, unless the caller may call the route's operation at all."""
        operation = self.route.operation
        # a basic route answers callers who may not ask this
        if operation is not None and self.caller.entry is not Entry.BASIC:
            asked = CheckRequest(
                operation=operation.name,
                enforce=True,
                region=region or self.query.get("region", ""),
                allow_stale=self.route.method == "GET" and self.flag("stale"),
                token=self.token,
                on_behalf_of=self.caller,
            )
            await self.call(ACL_CHECK, asked)
        self.is_checked = True

    def flag(self, name: str, *, default: bool = False) -> bool:
        """A query parameter that is true or false. Raises: HttpError."""
        return parameters.flag(self.query, name, default=default)

    def number(self, name: str) -> int:
        """A query parameter that is a whole number; 0 if it is missing. Raises: HttpError."""
        return parameters.number(self.query, name)

    def member[T](self, key: str, kind: type[T]) -> T | None:
        """A member of the body; None if it is missing. Raises: InvalidInput."""
        value = member(self.body, key)
        return None if value is None else from_nomad(value, kind, self.warnings, key)

    def require_body(self) -> dict[str, Any]:
        """The body. Raises HttpError unless it is an object."""
        if not isinstance(self.body, dict):
            raise HttpError(
                400, "Request body is empty" if self.body is None else "the body must be a JSON object"
            )
        return self.body

    def given(self, *known: str) -> dict[str, Any]:
        """The fields of the route's request that the body and the query set; the query wins.

        `known`: other keys of the body, which the handler reads itself. Raises: HttpError, InvalidInput.
        """
        request: Any = self.operation.request
        fields = own_fields(request)
        found: dict[str, Any] = {}
        if name := self.route.body:
            found[name] = from_nomad(self.require_body(), fields[name][1], self.warnings)
        elif self.body is not None:
            by_key = {key.lower(): name for name, (key, _) in fields.items()}
            for key, value in self.require_body().items():
                if value is None or key.lower() in map(str.lower, known):
                    continue
                if name := by_key.get(key.lower(), ""):
                    found[name] = from_nomad(value, fields[name][1], self.warnings, key)
                elif value and key.lower() not in _CLIENT_OPTIONS:
                    self.warnings.append(_unknown_field(key))
        for name, (_, kind) in fields.items():
            # a field that is named like a keyword of Python ends in an underscore
            if kind in _FROM_QUERY and name not in self.path and name.rstrip("_") in self.query:
                found[name] = _FROM_QUERY[kind](self, name.rstrip("_"))
        for name, value in self.path.items():
            outer, _, inner = name.partition(".")
            if inner and outer in found and getattr(found[outer], inner) != value:
                raise HttpError(400, f"the {inner} in the body does not match the one in the path")
        self._given = found
        return found | {name: value for name, value in self.path.items() if name in fields}

    def request[Q](self, operation: Operation[Q, Any], /, **fields: Any) -> Q:
        """A request with these fields, the common parameters, the token and the client's address."""
        kind: Any = operation.request
        if operation is self.route.operation:
            # the route or its path decides about some fields
            replaced = (name for name, value in self._given.items() if fields.get(name, value) != value)
            self.warnings += (f"the field {own_fields(kind)[name][0]} was ignored" for name in replaced)
            self._given = {}
        if issubclass(kind, Request):
            common = parameters.common(self.connection.query_params, is_read=issubclass(kind, Query))
            fields = {
                **common,
                **fields,
                "token": self.token,
                "on_behalf_of": self.caller,
            }
        try:
            request: Q = kind(**fields)
        except TypeError:
            lacking = [
                own_fields(kind)[each.name][0]
                for each in msgspec.structs.fields(kind)
                if each.required and each.name not in fields
            ]
            if not lacking:
                raise
            raise HttpError(
                400, "Request body is empty" if self.body is None else f"missing {', '.join(lacking)}"
            ) from None
        return request

    async def ask[A](self, operation: Operation[Any, A], /, **fields: Any) -> A:
        """Call the agent; see `request`. The answer sets the index headers."""
        request, loop = self.request(operation, **fields), asyncio.get_running_loop()
        began_s = loop.time()
        answer = await self.call(operation, request)
        # some operations never wait, and a client that repeats such a request at once must learn why
        if isinstance(request, Query) and (
            not request.min_query_index
            or getattr(answer, "index", 0) > request.min_query_index
            or loop.time() - began_s >= min(1.0, _wait_s(request) / 2)
        ):
            self.query.read |= {"index", "wait"}
        self._warnings_of_servers += getattr(answer, "warnings", ())
        if isinstance(answer, Answer):
            self.headers = parameters.index_headers(answer, is_read=not operation.is_write)
        return answer

    def query_meta(self) -> dict[str, Any]:
        """The index headers of the last `ask`, for the routes on which Nomad repeats them in the body."""
        return {
            "Index": int(self.headers.get("X-Nomad-Index", 0)),
            "KnownLeader": self.headers.get("X-Nomad-KnownLeader", "true") == "true",
            "LastContact": int(self.headers.get("X-Nomad-LastContact", 0)) * NS_PER_S // 1000,
            "NextToken": self.headers.get("X-Nomad-NextToken", ""),
        }

    async def look_up[A](self, operation: Operation[Any, A], /, **fields: Any) -> A:
        """Read something else that the answer needs: at once, unpaged, and without changing the headers."""
        plain = {"min_query_index": 0, "per_page": 0, "next_token": "", "prefix": ""}
        return await self.call(operation, self.request(operation, **plain | fields))

    async def call[Q, A](self, operation: Operation[Q, A], request: Q) -> A:
        """Send a request to the agent. Raises: EncampError, in which NotFound is about an object; HttpError."""
        try:
            return await self._call(operation, request)
        except NotFound as error:
            if "unknown_method" not in error.details:
                raise
        servers: tuple[ServerHealth, ...] = ()
        with suppress(EncampError):
            members = self.request(SERVER_MEMBERS, min_query_index=0)
            servers = (await self._call(SERVER_MEMBERS, members)).servers
        raise not_upgraded(servers)

    async def _call[Q, A](self, operation: Operation[Q, A], request: Q) -> A:
        """A request that waits for a change is cancelled when the client goes."""
        if operation.kind is Kind.WRITE and isinstance(request, Write):
            with self._writers.signed(request) as signed:
                return await self.client.call(operation, signed, timeout_s=CALL_S)
        if not (isinstance(request, Query) and request.min_query_index):
            return await self.client.call(operation, request, timeout_s=CALL_S)
        asking = self.client.call(operation, request, timeout_s=CALL_S + _wait_s(request))
        answer: A = await first(asking, self._gone())
        return answer

    def stream(self, operation: Operation[Any, Any], /, **fields: Any) -> AbstractAsyncContextManager[Stream]:
        """Open a stream to the agent; see `request`."""
        return self.client.stream(operation, self.request(operation, **fields))

    async def _gone(self) -> None:
        while (await self._receive())["type"] != "http.disconnect":
            pass
        raise Unavailable("the client has gone")


def _wait_s(request: Query) -> float:
    return min(request.max_query_time_ns or _WAIT_MAX_NS, _WAIT_MAX_NS) / NS_PER_S


def _unknown_field(key: str) -> str:
    return f"the unknown field {key[:64]} was ignored"


_FROM_QUERY: dict[Any, Callable[[Exchange, str], Any]] = {
    bool: Exchange.flag,
    int: Exchange.number,
    int | None: Exchange.number,
    str: lambda exchange, name: exchange.query[name],
}


@cache
def own_fields(request: type[msgspec.Struct]) -> dict[str, tuple[str, Any]]:
    """Field -> its key and its type, for the fields that a request adds to the common ones."""
    keys = keys_of(request)
    fields = msgspec.structs.fields(request)
    return {each.name: (keys[each.name], each.type) for each in fields if each.name in keys.keys() - _COMMON}
