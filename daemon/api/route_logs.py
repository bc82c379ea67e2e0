"""Messages about the latest requests of routes. Pure."""

from daemon.api.access import Filtered, Servers, Target
from daemon.api.base import Answer, IdQuery, Query
from daemon.api.operation import Kind, Operation
from daemon.api.usage import MissingNode
from daemon.model.networking.route_log import REQUESTS_MAX, LoggedRequest, LogPage, LogQuery


class RouteLogsQuery(Query, frozen=True, kw_only=True):
    """The latest `limit` requests for a host name. With `path`, only those of the route that serves it."""

    host: str = ""
    path: str = ""
    limit: int = REQUESTS_MAX
    #: that of the previous response, to get only what has come since.
    cursor: str = ""


class RouteLogsResponse(Answer, frozen=True, kw_only=True):
    """The requests of all ingress nodes, the oldest first."""

    requests: tuple[LoggedRequest, ...] = ()
    cursor: str = ""
    #: the requests since the query's cursor that exceed its limit, or are no longer kept.
    skipped: int = 0
    missing: tuple[MissingNode, ...] = ()


class NodeRouteLogsRequest(IdQuery, frozen=True, kw_only=True):
    """From a server to the ingress node `id`."""

    query: LogQuery = LogQuery()


class NodeRouteLogsResponse(Answer, frozen=True, kw_only=True):
    """One node's part."""

    page: LogPage = LogPage()


# fmt: off
ROUTE_LOGS = Operation(
    "Route.Logs", RouteLogsQuery, RouteLogsResponse, Kind.LEADER_READ,
    needs=Filtered("read-logs"), http="GET /v1/routes/logs")
NODE_ROUTE_LOGS = Operation(
    "ClientIngress.Logs", NodeRouteLogsRequest, NodeRouteLogsResponse, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
