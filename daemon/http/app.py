"""The ASGI application: it admits a request, finds its route, reads its body, and sends the answer or the error."""

import asyncio
from typing import Any, get_origin

import msgspec
from msgspec.structs import replace
from starlette.requests import ClientDisconnect, Request
from starlette.responses import PlainTextResponse, Response
from starlette.types import Message, Receive, Scope, Send
from starlette.websockets import WebSocket

from daemon.agent.http_setup import HttpSetup
from daemon.api.access import Entry
from daemon.api.acl import POLICY_SELF
from daemon.api.agent import STATUS_LEADER
from daemon.api.base import Query
from daemon.http import guard
from daemon.http.bodies import json_of, json_response, read_body
from daemon.http.errors import OUTCOME_UNKNOWN, HttpError, http_error, one_line
from daemon.http.exchange import Exchange
from daemon.http.listing import in_turns, listed
from daemon.http.route import PARAMETER, Router
from daemon.http.routes import all_routes
from daemon.http.web_page import is_page, page_response
from daemon.model.errors import EncampError, InvalidInput, PermissionDenied
from daemon.nomad_json.write import to_nomad
from daemon.rpc.client import Client
from daemon.rpc.frames import RPC_ROUTE
from daemon.rpc.write_ids import Writers

#: a longer list is written in turns with other requests.
_LONG = 1000
#: the time that requests get when the agent stops.
LAST_S = 0.5


class Api:
    """`client`: the connection to the agent."""

    def __init__(self, setup: HttpSetup, client: Client) -> None:
        self._setup = setup
        self._client = client
        self._writers = Writers()
        self._router = Router(all_routes())
        #: the requests in progress, and the time at which all must end.
        self._running: set[asyncio.Timeout] = set()
        self._end_s: float | None = None

    def stop(self) -> None:
        """End all requests after a moment, in which most of them finish by themselves."""
        self._end_s = asyncio.get_running_loop().time() + LAST_S
        for limit in self._running:
            limit.reschedule(self._end_s)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer one request."""
        has_begun = False

        async def noting(message: Message) -> None:
            nonlocal has_begun
            has_begun = True
            await send(message)

        limit = asyncio.timeout_at(self._end_s)
        try:
            async with limit:
                self._running.add(limit)
                await self._serve(scope, receive, noting)
        except TimeoutError:
            if not limit.expired():
                raise
            if not has_begun:
                text = f"the agent is stopping; {OUTCOME_UNKNOWN}"
                await PlainTextResponse(text, 503, {"Retry-After": "1"})(scope, receive, send)
        finally:
            self._running.discard(limit)

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_http = scope["type"] == "http"
        connection = Request(scope, receive) if is_http else WebSocket(scope, receive, send)
        try:
            response = await self._answer(connection, receive)
        except HttpError as error:
            response = PlainTextResponse(error.text, error.status, error.headers)
        except ClientDisconnect:
            return
        if response is not None:
            response.headers.update(guard.added_headers(self._setup, connection))
            await response(scope, receive, send)

    async def _answer(self, connection: Request | WebSocket, receive: Receive) -> Response | None:
        """None after a WebSocket has ended. Raises: HttpError."""
        guard.check(self._setup, connection)
        if guard.is_preflight(self._setup, connection):
            return Response(status_code=204, headers=guard.PREFLIGHT)
        if isinstance(connection, Request) and is_page(connection.scope["path"]):
            if not self._setup.serves_ui:
                raise HttpError(404, "this agent serves no web UI, because it has `ui { enabled = false }`")
            return page_response(connection)
        method = connection.scope.get("method", "WEBSOCKET")
        route, path = self._router.find(method, connection.scope["path"], connection.query_params)
        exchange = Exchange(
            self._setup,
            self._client,
            self._writers,
            route,
            connection,
            path,
            receive,
            guard.principal(self._setup, connection, route),
        )
        try:
            await self._admit(exchange)
            if guard.is_public(exchange.caller, route):
                # a token must not get less than no token
                exchange.token = ""
            if isinstance(connection, Request) and route.method != "GET" and not route.is_raw:
                exchange.body = json_of(await read_body(exchange))
            value = await (route.handler or translate)(exchange)
        except EncampError as error:
            failure = http_error(error, PARAMETER.sub(lambda found: path[found[1]], route.missing))
            raise failure.in_namespace(connection.query_params.get("namespace", "")) from error
        if isinstance(connection, WebSocket):
            return None
        if isinstance(value, list) and len(value) > _LONG and type(value[0]) is not msgspec.Raw:
            value = await in_turns(value, lambda each: msgspec.Raw(msgspec.json.encode(to_nomad(each))))
        response = value if isinstance(value, Response) else json_response(exchange, value)
        response.headers.update(exchange.headers)
        if warnings := exchange.all_warnings():
            response.headers["X-Encamp-Warnings"] = one_line("; ".join(warnings))
        return response

    async def _admit(self, exchange: Exchange) -> None:
        """Ask the servers what the guard cannot know, and what the route would not ask. Raises: HttpError,
        EncampError."""
        plain = Query(token=exchange.token, on_behalf_of=exchange.caller, allow_stale=True)
        if guard.has_unknown_host(self._setup, exchange.connection):
            # any web page can send some token, so only one that ACLs have accepted counts
            try:
                await exchange.call(
                    POLICY_SELF, replace(plain, on_behalf_of=replace(exchange.caller, entry=Entry.FULL))
                )
            except (PermissionDenied, InvalidInput) as error:
                if error.details.get("reason") in ("http_closed", "acl_disabled"):
                    raise HttpError(403, guard.UNKNOWN_HOST) from None
                raise
        elif exchange.route.operation is None:
            try:
                await exchange.call(STATUS_LEADER, plain)
            except PermissionDenied as error:
                # `encamp login` has no token yet, and each call on that WebSocket is authorized by itself
                if error.details.get("reason") != "needs_token" or exchange.route.path != RPC_ROUTE:
                    raise


async def translate(exchange: Exchange) -> Any:
    """The handler of a route without a function."""
    operation, field = exchange.operation, exchange.route.answer
    if field and get_origin(operation.response.__annotations__.get(field)) is tuple:
        return await listed(exchange, operation, field, **exchange.given())
    answer = await exchange.ask(operation, **exchange.given())
    return Response() if field is None else getattr(answer, field) if field else answer
