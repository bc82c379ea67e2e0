"""Keeps the latest requests of each route, for `encamp route logs`. Pure.

Theory: most requests are never looked at, so one costs an append, and is taken apart only when somebody asks. Each
route has a buffer of its own, so that a busy one displaces nothing of a quiet one. A buffer ends with its route, or
when another job takes the route over.
"""

import heapq
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count, islice
from typing import NamedTuple
from urllib.parse import quote

from daemon.model.networking.ingress import Frontend
from daemon.model.networking.route_log import REQUESTS_MAX, LoggedRequest, LogPage, LogQuery

#: the routes of a node share this many requests, but each keeps at least `_KEPT_MIN`.
_KEPT_IN_ALL, _KEPT_MIN = 20_000, 10
#: of a description, which ends with the path.
_CHARS_MAX = 400
_METHOD_CHARS_MAX = 20

#: time, status, duration and description. A plain tuple is made in a fraction of the time of a named one.
_Entry = tuple[int, int, int, str]


class _Owner(NamedTuple):
    namespace: str
    job_id: str


@dataclass(slots=True)
class _Buffer:
    id: str
    owner: _Owner
    entries: deque[_Entry]
    #: all requests that it has ever had.
    total: int = 0


def description(namespace: str, client_placeholder: str) -> str:
    """What Caddy writes about a request. The path comes last, because it is decoded, and may have any character."""
    return f"{namespace} {client_placeholder} {{http.request.method}} {{http.request.orig_uri.path}}"


class RecentRequests:
    """The buffers of one ingress process. `name` must differ from that of every other one."""

    def __init__(self, name: str) -> None:
        self._ids = (f"{name}{number}" for number in count())
        self._buffers: dict[str, _Buffer] = {}

    def follow(self, frontends: Sequence[Frontend]) -> None:
        """Keep the requests of exactly these routes."""
        kept = min(REQUESTS_MAX, max(_KEPT_MIN, _KEPT_IN_ALL // max(1, len(frontends))))
        buffers = {}
        for frontend in frontends:
            owner = _Owner(frontend.namespace, frontend.job_id)
            buffer = self._buffers.get(frontend.route.id)
            if buffer is None or buffer.owner != owner:
                buffer = _Buffer(next(self._ids), owner, deque())
            if buffer.entries.maxlen != kept:
                buffer.entries = deque(buffer.entries, kept)
            buffers[frontend.route.id] = buffer
        self._buffers = buffers

    def add(self, route_id: str, time_ns: int, status: int, duration_ns: int, text: str) -> None:
        """`text`: a `description`, filled in."""
        buffer = self._buffers.get(route_id)
        if buffer is not None:
            buffer.entries.append((time_ns, status, duration_ns, text[:_CHARS_MAX]))
            buffer.total += 1

    def read(self, query: LogQuery) -> LogPage:
        seen = {}
        unseen_count = 0
        runs = []
        for route_id, namespace in query.routes.items():
            buffer = self._buffers.get(route_id)
            if buffer is None or buffer.owner.namespace != namespace:
                continue
            seen[buffer.id] = buffer.total
            new_count = max(0, buffer.total - query.seen.get(buffer.id, 0))
            unseen_count += new_count
            newest_first = islice(reversed(buffer.entries), min(new_count, query.limit))
            runs.append([(entry, route_id) for entry in newest_first])
        newest = islice(heapq.merge(*runs, key=lambda pair: pair[0][0], reverse=True), query.limit)
        parsed = [_request(entry, route_id, self._buffers[route_id].owner) for entry, route_id in newest]
        requests = tuple(request for request in reversed(parsed) if request is not None)
        return LogPage(requests=requests, seen=seen, skipped=unseen_count - len(parsed))


def _request(entry: _Entry, route_id: str, owner: _Owner) -> LoggedRequest | None:
    """None for a request that began while another namespace had the route."""
    time_ns, status, duration_ns, text = entry
    namespace, client, method, path, *_ = *text.split(" ", 3), "", "", ""
    if namespace != owner.namespace:
        return None
    # Java's servers put the id of a session after a semicolon
    path = path.partition(";")[0]
    return LoggedRequest(
        time_ns=time_ns,
        route=route_id,
        namespace=namespace,
        job_id=owner.job_id,
        client=client,
        method=method[:_METHOD_CHARS_MAX],
        path=quote(path, safe="/:@!$&'()*+,=", errors="replace"),
        status=status,
        duration_ns=duration_ns,
    )
