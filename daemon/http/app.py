"""The application: a route for each call, who may ask, and what becomes of errors.

Theory: only calls that read are answered. A request may wait for a change; when its
client has gone, the agent is asked no longer.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, TypeVar

from msgspec.structs import replace
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route

from daemon.agent.http_setup import HttpSetup, is_plain_host
from daemon.agent.metrics.exporter import text_of
from daemon.api.access import Principal, Role
from daemon.api.agent import AGENT_HEALTH, AGENT_METRICS, EVENT_STREAM, STATUS_LEADER
from daemon.api.base import Answer, Query
from daemon.api.operation import Operation
from daemon.api.services import SERVICE_GET, SERVICE_LIST, ServiceGetRequest
from daemon.api.variables import ISSUER_GET, ROOT_KEY_LIST
from daemon.http import shape
from daemon.model.errors import EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.rpc.client import Client
from daemon.server.variables.tokens import jwks

Q = TypeVar("Q")
A = TypeVar("A")

JWKS = "/.well-known/jwks.json"
#: how long programs may keep the keys; a key that an operator asks for signs at once.
JWKS_S = 60
#: time for an answer, besides the time for which the request waits for a change.
CALL_S = 10.0
#: longest silence of a stream, and the shortest time between two of its lines.
HEARTBEAT_S = 10
_PAUSE_S = 0.2
_NS = 1_000_000_000
#: the servers wait so long when nothing is said.
_WAIT_NS = 300 * _NS


class Api:
    """The handlers. `client`: the connection to the agent."""

    def __init__(self, setup: HttpSetup, client: Client) -> None:
        self._setup = setup
        self._client = client

    def app(self) -> Starlette:
        """The application with all routes."""
        routes: dict[str, Callable[[Request], Awaitable[Response]]] = {
            _path(SERVICE_LIST): self.services,
            _path(SERVICE_GET): self.service,
            _path(EVENT_STREAM): self.events,
            _path(STATUS_LEADER): self.leader,
            _path(AGENT_HEALTH): self.health,
            _path(AGENT_METRICS): self.metrics,
            JWKS: self.jwks,
            _path(ISSUER_GET): self.discovery,
        }

        async def unknown(request: Request) -> Response:
            raise NotFound(f"encamp does not serve {request.url.path}; it serves {', '.join(known)}")

        known = list(routes)
        routes["/{other:path}"] = unknown
        return Starlette(routes=[Route(path, self._guarded(work)) for path, work in routes.items()])

    def _guarded(
        self, work: Callable[[Request], Awaitable[Response]]
    ) -> Callable[[Request], Awaitable[Response]]:
        async def handle(request: Request) -> Response:
            refused = self._refusal(request)
            if refused:
                return PlainTextResponse(refused, 403)
            try:
                return await work(request)
            except PermissionDenied as error:
                # programs match on this body
                return PlainTextResponse(
                    "Permission denied", 403, {"X-Encamp-Reason": shape.one_line(str(error))}
                )
            except EncampError as error:
                return PlainTextResponse(str(error), shape.status_of(error))

        return handle

    def _refusal(self, request: Request) -> str:
        """Why this request is not answered; "" when it is."""
        here = (request.scope.get("server") or ("", 0))[0]
        if request.url.path == _path(AGENT_METRICS):
            # whoever reaches the address of the metrics may read them
            return "" if self._setup.serves_metrics else "the agent's configuration does not enable metrics"
        client = request.client.host if request.client is not None else ""
        if here != self._setup.address and self._setup.address not in ("0.0.0.0", "::"):
            return "only metrics are served at this address"
        if not self._setup.may_ask(client):
            return f"{client} is not allowed: http.networks in the agent's configuration lists the allowed networks"
        if request.url.path in (JWKS, _path(ISSUER_GET)):
            # these documents are public, and a reverse proxy is the usual way to offer them over TLS
            return ""
        # a proxy must not open the API to more clients than the configuration does
        behind = ",".join(request.headers.getlist("x-forwarded-for")) if _is_local(client) else ""
        origin = next(
            (each for each in map(str.strip, reversed(behind.split(","))) if not _is_local(each)), ""
        )
        if origin and not self._setup.may_ask(origin):
            return (
                f"{origin} (X-Forwarded-For) is not allowed: http.networks in the agent's configuration lists "
                "the allowed networks"
            )
        return (
            ""
            if is_plain_host(request.headers.get("host", ""))
            else "use an IP address or localhost as the host name"
        )

    def _fields(self, request: Request) -> dict[str, Any]:
        """The fields of a Query, with the request's token and its client's address."""
        client = Principal(Role.HTTP, address=request.client.host if request.client else "")
        token = shape.token_of(request.headers)
        return {**shape.query_fields(request.query_params), "token": token, "on_behalf_of": client}

    async def _ask(self, request: Request, method: Operation[Q, A], query: Q, wait_ns: int = 0) -> A:
        """Call the agent, until the client has gone."""
        asking = asyncio.ensure_future(self._client.call(method, query, timeout_s=CALL_S + wait_ns / _NS))
        leaving = asyncio.ensure_future(_gone(request))
        try:
            await asyncio.wait([asking, leaving], return_when=asyncio.FIRST_COMPLETED)
            if not asking.done():
                raise Unavailable("the client has gone")
            return asking.result()
        finally:
            asking.cancel()
            leaving.cancel()

    async def services(self, request: Request) -> Response:
        """GET /v1/services."""
        if request.query_params.get("filter"):
            raise InvalidInput("the list of services has no filter; /v1/service/NAME has one for tags")
        query = Query(**self._fields(request))
        answer = await self._ask(request, SERVICE_LIST, query, _waits_ns(query))
        return _json(answer, shape.services(answer.services))

    async def service(self, request: Request) -> Response:
        """GET /v1/service/NAME: the instances that work. With `all`, also those whose checks fail."""
        given = request.query_params
        query = ServiceGetRequest(
            name=request.path_params["name"],
            choose=given.get("choose", ""),
            passing="all" not in given,
            **self._fields(request),
        )
        answer = await self._ask(request, SERVICE_GET, query, _waits_ns(query))
        return _json(answer, shape.instances(shape.matching(answer.instances, given.get("filter", ""))))

    async def events(self, request: Request) -> Response:
        """GET /v1/event/stream?topic=Service: a line whenever services have changed, so that proxies ask again."""
        given = request.query_params
        if set(given.getlist("topic")) not in ({"Service"}, {"Service:*"}):
            raise InvalidInput("over HTTP, only the events of all services are available: use topic=Service")
        query = replace(Query(**self._fields(request)), per_page=1, min_query_index=0)
        first = await self._ask(request, SERVICE_LIST, query)
        query = replace(query, min_query_index=first.index, max_query_time_ns=HEARTBEAT_S * _NS)
        return StreamingResponse(self._changes(query), media_type="application/json")

    async def _changes(self, query: Query) -> AsyncIterator[bytes]:
        """Lines, while the caller may read them. `{}` says that nothing has changed, also while no server answers:
        clients do not expect an end."""
        # something may have changed since the client read the services
        yield shape.service_event(query.min_query_index, query.namespace)
        while True:
            try:
                index = (await self._client.call(SERVICE_LIST, query, timeout_s=CALL_S + HEARTBEAT_S)).index
            except PermissionDenied:
                return
            except EncampError:
                index = query.min_query_index
            yield shape.service_event(index, query.namespace) if index != query.min_query_index else b"{}\n"
            query = replace(query, min_query_index=index)
            await asyncio.sleep(_PAUSE_S)

    async def leader(self, request: Request) -> Response:
        """GET /v1/status/leader."""
        query = Query(region=request.query_params.get("region", ""))
        answer = await self._ask(request, STATUS_LEADER, query)
        return _json(answer, answer.leader.removeprefix("tcp://"))

    async def health(self, request: Request) -> Response:
        """GET /v1/agent/health: 200 while the agent's roles work, else 500."""
        answer = await self._ask(request, AGENT_HEALTH, Query())
        found = {}
        if answer.server:
            good = answer.has_leader
            found["server"] = {"ok": good, "message": "ok" if good else "No cluster leader"}
        if answer.client:
            found["client"] = {"ok": True, "message": "ok"}
        return JSONResponse(found, 200 if all(each["ok"] for each in found.values()) else 500)

    async def jwks(self, request: Request) -> Response:
        """GET /.well-known/jwks.json: the keys that check tokens of tasks."""
        answer = await self._ask(request, ROOT_KEY_LIST, Query(allow_stale=True))
        return JSONResponse(jwks(answer.keys), headers={"Cache-Control": f"max-age={JWKS_S}"})

    async def discovery(self, request: Request) -> Response:
        """GET /.well-known/openid-configuration: where programs find the keys of the issuer."""
        issuer = (await self._ask(request, ISSUER_GET, Query(allow_stale=True))).issuer
        if not issuer:
            raise NotFound("OIDC discovery is off; `server { oidc_issuer = URL }` on the servers turns it on")
        document = {
            "issuer": issuer,
            "jwks_uri": issuer.rstrip("/") + JWKS,
            "id_token_signing_alg_values_supported": ["RS256"],
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
        }
        return JSONResponse(document, headers={"Cache-Control": f"max-age={JWKS_S}"})

    async def metrics(self, request: Request) -> Response:
        """GET /v1/metrics, in the text format of Prometheus."""
        answer = await self._ask(request, AGENT_METRICS, Query())
        return Response(text_of(answer.figures), media_type="text/plain; version=0.0.4")


def _path(operation: Operation[Any, Any]) -> str:
    return str(operation.http).removeprefix("GET ")


def _is_local(client: str) -> bool:
    return client.removeprefix("::ffff:").startswith("127.") or client == "::1"


async def _gone(request: Request) -> None:
    while (await request.receive())["type"] != "http.disconnect":
        pass


def _waits_ns(query: Query) -> int:
    return (query.max_query_time_ns or _WAIT_NS) if query.min_query_index else 0


def _json(answer: Answer, body: Any) -> Response:
    return JSONResponse(body, headers=shape.headers(answer))
