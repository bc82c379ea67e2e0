"""Route.Logs: collects the latest requests of a host name from the ingress nodes."""

import asyncio
import re

from msgspec.structs import replace

from daemon.aio.scope import run_all
from daemon.api import catalog as api
from daemon.model.errors import EncampError, InvalidInput, NotFound, Unavailable
from daemon.model.networking.route import Claim
from daemon.model.networking.route_log import REQUESTS_MAX, LoggedRequest, LogPage, LogQuery
from daemon.model.node import Node
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import check_namespace, listed

_NODE_S = 5.0
_CURSOR_CHARS_MAX = 1 << 18
_POSITION = re.compile(r"(?P<buffer>[0-9a-f]{1,40})-(?P<count>[0-9]{1,18})")


class RouteLogEndpoints(Endpoints):
    """The handler."""

    @handles(api.ROUTE_LOGS)
    async def logs(self, request: api.RouteLogsQuery, call: Call) -> api.RouteLogsResponse:
        """Raises: NotFound, InvalidInput, Unavailable."""
        check_namespace(self._context.state, request, call)
        if not 0 <= request.limit <= REQUESTS_MAX:
            raise InvalidInput(f"the limit must be between 0 and {REQUESTS_MAX}")
        query = LogQuery(
            routes={claim.route.id: claim.namespace for claim in self._claims(request, call)},
            seen=read_cursor(request.cursor),
            limit=request.limit,
        )
        pages, missing = await self._gather(query, call)
        # a missing node continues where it was when it returns
        seen = dict(query.seen) if missing else {}
        requests: list[LoggedRequest] = []
        for page in pages:
            seen |= page.seen
            requests += page.requests
        requests.sort(key=lambda logged: logged.time_ns)
        excess = max(0, len(requests) - request.limit)
        return api.RouteLogsResponse(
            index=self._context.state.index,
            requests=tuple(requests[excess:]),
            cursor=".".join(f"{buffer_id}-{count}" for buffer_id, count in seen.items()),
            skipped=excess + sum(page.skipped for page in pages),
            missing=tuple(missing),
        )

    def _claims(self, request: api.RouteLogsQuery, call: Call) -> list[Claim]:
        """The routes that the request means. Those of other namespaces do not exist for the caller."""
        is_listed = listed(request, call)
        claims = []
        for backend in self._leader().routes.backends.values():
            claim = backend.claim
            # the paths of the web UI name the jobs and variables of all namespaces
            may_see = is_listed(claim.namespace) if claim.job_id else call.rights.is_management
            if may_see and claim.route.host == request.host:
                claims.append(claim)
        if request.path:
            url = f"{request.host}{request.path.lower()}/"
            serving = [claim for claim in claims if url.startswith(f"{claim.route.id}/")]
            claims = sorted(serving, key=lambda claim: len(claim.route.id))[-1:]
        if not claims:
            name = (request.host + request.path)[:260]
            raise NotFound(
                f"no running job whose logs you may read has a route for {name!r}; see `encamp route list`"
            )
        return claims

    async def _gather(self, query: LogQuery, call: Call) -> tuple[list[LogPage], list[api.MissingNode]]:
        routes = self._leader().routes
        nodes = [node for node, _ in routes.nodes() if routes.is_approved(node)]
        if not nodes:
            raise Unavailable("no ingress node serves routes; see `encamp ingress status`")
        pages = []
        missing = []

        async def ask(node: Node) -> None:
            try:
                pages.append(await self._page(node, query, call))
            except EncampError as error:
                missing.append(api.MissingNode(id=node.id, name=node.name, reason=error.message))

        await run_all("route logs", map(ask, nodes))
        return pages, sorted(missing, key=lambda node: node.name)

    async def _page(self, node: Node, query: LogQuery, call: Call) -> LogPage:
        if node.is_absent:
            raise Unavailable(f"it is {node.status}")
        asked = api.NodeRouteLogsRequest(id=node.id, query=query)
        try:
            async with asyncio.timeout(_NODE_S):
                page = (await self._to_node.ask(api.NODE_ROUTE_LOGS, asked, node, call)).page
        except TimeoutError:
            raise Unavailable("it did not respond in time") from None
        return replace(page, requests=tuple(replace(logged, node=node.name) for logged in page.requests))


def read_cursor(cursor: str) -> dict[str, int]:
    """`LogQuery.seen`. Pure. Raises: InvalidInput."""
    if len(cursor) > _CURSOR_CHARS_MAX:
        raise InvalidInput(f"a cursor has at most {_CURSOR_CHARS_MAX} characters")
    seen = {}
    for part in filter(None, cursor.split(".")):
        position = _POSITION.fullmatch(part)
        if position is None:
            raise InvalidInput("the cursor is not that of an earlier response")
        seen[position["buffer"]] = int(position["count"])
    return seen
