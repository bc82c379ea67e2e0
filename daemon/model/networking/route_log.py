"""The latest requests of routes, as ingress nodes keep them in memory. Pure."""

from daemon.model.base import Wire

#: the most requests that a node keeps of one route, and that one response has.
REQUESTS_MAX = 1000


class LoggedRequest(Wire, frozen=True, kw_only=True):
    """A finished request. It has neither a query string nor a header, because both carry credentials."""

    #: when it ended, by the clock of its ingress node.
    time_ns: int
    #: the id of its route.
    route: str
    namespace: str = ""
    job_id: str = ""
    client: str = ""
    method: str = ""
    #: percent-encoded.
    path: str = ""
    #: 0: Caddy has logged none, as when the client has left.
    status: int = 0
    duration_ns: int = 0
    #: the name of the ingress node.
    node: str = ""


class LogQuery(Wire, frozen=True, kw_only=True):
    """Asks an ingress node for the latest `limit` requests of some routes."""

    #: the id of each route -> the namespace for which the caller was authorized.
    routes: dict[str, str] = {}
    #: the id of a buffer -> how many of its requests the caller has had.
    seen: dict[str, int] = {}
    limit: int = REQUESTS_MAX


class LogPage(Wire, frozen=True, kw_only=True):
    """The requests that a `LogQuery` has not seen, the oldest first."""

    requests: tuple[LoggedRequest, ...] = ()
    #: `LogQuery.seen` for the next query.
    seen: dict[str, int] = {}
    #: the unseen requests that are left out: they exceed the limit, or are no longer kept.
    skipped: int = 0
