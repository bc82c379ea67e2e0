"""The ASGI application: it admits a request, lets it wait for a change, and answers from the copy of the catalog."""

import asyncio
import ipaddress
from contextlib import suppress
from urllib.parse import parse_qs

import msgspec
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.types import Receive, Scope, Send

from daemon.agent.http_setup import host_name, is_plain_host
from daemon.aio.signal import Signal
from daemon.api.consul import CatalogResponse
from daemon.consul.catalog import ALL, Catalog
from daemon.consul.routes import Route, View, find_route
from daemon.http.errors import HttpError
from daemon.model.networking.consul import LocalAgent
from daemon.node.consul.clients import Clients
from daemon.node.services.loopback import substitutes
from plugins.durations import parse_duration

#: how long a blocking query waits by default, and at most.
_WAIT_S, _WAIT_MAX_S = 300.0, 600.0
#: how long a request waits for the first copy of the catalog.
FIRST_COPY_S = 10.0
_PARAMETERS_MAX = 100
_KEPT_MAX = 16
_DIGITS_MAX = 20

Query = dict[str, list[str]]


class ConsulApi:
    """Answers requests; `apply` keeps its catalog current."""

    def __init__(self, agent: LocalAgent, clients: Clients) -> None:
        self._catalog = Catalog(agent)
        self._clients = clients
        self._copies = Signal()
        self._waiting: dict[str, set[asyncio.Future[None]]] = {}
        #: answers about all services, which are large, and which many clients want at the same moment.
        self._kept: dict[str, bytes] = {}

    def apply(self, change: CatalogResponse) -> None:
        """Change the catalog, and wake the queries that wait for that."""
        self._kept.clear()
        for topic in self._catalog.apply(change):
            for waiter in self._waiting.get(topic, ()):
                if not waiter.done():
                    waiter.set_result(None)
        self._copies.notify()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer one request."""
        headers = {"X-Content-Type-Options": "nosniff"}
        try:
            response = await self._answer(Request(scope, receive), headers)
        except HttpError as refusal:
            response = PlainTextResponse(refusal.text, refusal.status)
        response.headers.update(headers)
        await response(scope, receive, send)

    async def _answer(self, request: Request, headers: dict[str, str]) -> Response:
        """Raises: HttpError."""
        self._admit(request)
        route, name = find_route(request.scope["path"])
        query = _query(request.scope["query_string"])
        index, wait_s = _blocking(query)
        if not await self._copies.wait_past(0, FIRST_COPY_S):
            raise HttpError(500, "No cluster leader")
        here = request.scope["server"][0]
        others = substitutes(self._catalog.agent.member.address, "" if here.startswith("127.") else here)
        view = View(self._catalog, name, query, others)
        if index >= self._catalog.index(route.topic):
            await self._wait(route.topic, wait_s, request)
        headers["X-Consul-Index"] = str(self._catalog.index(route.topic))
        headers |= {"X-Consul-KnownLeader": "true", "X-Consul-LastContact": "0"}
        return self._read(
            route, view, repr((request.scope["path"], query, others)), is_pretty="pretty" in query
        )

    def _read(self, route: Route, view: View, key: str, *, is_pretty: bool) -> Response:
        body = self._kept.get(key)
        if body is None:
            value = route.read(view)
            if isinstance(value, bytes):
                return Response(value, media_type="text/plain")
            body = msgspec.json.encode(value)
            if route.topic == ALL and len(self._kept) < _KEPT_MAX:
                self._kept[key] = body
        return Response(
            msgspec.json.format(body, indent=4) + b"\n" if is_pretty else body, media_type="application/json"
        )

    def _admit(self, request: Request) -> None:
        if request.client is None or ipaddress.IPv4Address(request.client.host) not in self._clients:
            raise HttpError(403, "this port serves only its own node and the containers on it")
        host = request.headers.get("host", "")
        name = host_name(host).removesuffix(".")
        # a web page of another site can make its own name resolve to this machine, but none of these
        is_local = (
            "." not in name
            or name.endswith((".consul", ".internal"))
            or name == self._catalog.agent.member.name.lower()
        )
        if not is_local and not is_plain_host(host):
            raise HttpError(
                403, "use an IP address, the node's name, or a name that ends in .consul as the host name"
            )
        if request.method not in ("GET", "HEAD"):
            raise HttpError(403, "Permission denied: encamp serves only the read side of Consul's API")

    async def _wait(self, topic: str, wait_s: float, request: Request) -> None:
        """Until the topic changes, the time is over, or the client has gone."""
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        waiting = self._waiting.setdefault(topic, set())
        waiting.add(waiter)
        gone = asyncio.ensure_future(_disconnected(request))
        try:
            await asyncio.wait([waiter, gone], timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            gone.cancel()
            waiting.discard(waiter)
            if not waiting:
                del self._waiting[topic]


async def _disconnected(request: Request) -> None:
    while (await request.receive())["type"] != "http.disconnect":
        pass


def _query(text: bytes) -> Query:
    try:
        return parse_qs(text.decode(errors="replace"), keep_blank_values=True, max_num_fields=_PARAMETERS_MAX)
    except ValueError:
        raise HttpError(400, f"a request may have at most {_PARAMETERS_MAX} parameters") from None


def _blocking(query: Query) -> tuple[int, float]:
    """Take the index and the time to wait out of a query. Raises: HttpError."""
    index, wait = query.pop("index", [""])[0] or "0", query.pop("wait", [""])[0] or "0s"
    if not index.isascii() or not index.isdigit() or len(index) > _DIGITS_MAX:
        raise HttpError(400, "index must be a number, from the header X-Consul-Index of an earlier response")
    with suppress(ValueError):
        wait_s = parse_duration(wait) / 1e9
        return int(index), min(wait_s, _WAIT_MAX_S) if wait_s > 0 else _WAIT_S
    raise HttpError(400, "wait must be a duration, such as 30s")
