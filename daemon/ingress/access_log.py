"""Counts the requests of each route in Caddy's log, which is not stored. Pure."""

from collections import defaultdict
from collections.abc import Iterable

import msgspec

from daemon.model.ingress import Requests

_LINE_MAX = 1 << 16
_ERROR_KEPT_S = 300


class _Request(msgspec.Struct, gc=False):
    host: str = ""
    uri: str = ""


class _Line(msgspec.Struct, gc=False):
    logger: str = ""
    msg: str = ""
    request: _Request | None = None
    status: int = 0
    duration: float = 0.0


_decode = msgspec.json.Decoder(_Line).decode


class AccessLog:
    """Requests for other host names than those of the routes are ignored."""

    def __init__(self) -> None:
        #: the last line that was not about a request, which says why Caddy has exited.
        self.last_message = ""
        self._rest = b""
        #: host name -> (path with a final slash, id) of its routes, the longest first.
        self._routes: dict[str, list[tuple[str, str]]] = {}
        self._counts: defaultdict[str, list[int]] = defaultdict(lambda: list(Requests()))
        self._errors: dict[str, tuple[float, str]] = {}

    def follow(self, ids: Iterable[str]) -> None:
        self._routes = {}
        for id_ in sorted(ids, key=len, reverse=True):
            host = id_.partition("/")[0]
            self._routes.setdefault(host, []).append((f"{id_[len(host) :]}/", id_))

    def feed(self, data: bytes, now_s: float) -> None:
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest[:_LINE_MAX]
        for text in lines:
            try:
                line = _decode(text)
            except ValueError:
                line = _Line(msg="" if text.startswith(b"{") else text.decode(errors="replace"))
            if line.request is None:
                if line.msg and line.logger != "admin.api":
                    self.last_message = line.msg[:300]
            elif id_ := self._route_of(line.request):
                if line.logger == "http.log.access":
                    self._count(self._counts[id_], line)
                elif line.logger == "http.log.error":
                    self._errors[id_] = now_s, f"status {line.status}: {line.msg[:200]}"

    def _route_of(self, request: _Request) -> str:
        for path, id_ in self._routes.get(request.host) or self._routes.get(
            request.host.partition(":")[0].lower().rstrip("."), []
        ):
            if path == "/" or f"{request.uri.partition('?')[0].lower()}/".startswith(path):
                return id_
        return ""

    @staticmethod
    def _count(counts: list[int], line: _Line) -> None:
        counts[0] += 1
        counts[1] += line.status >= 500
        if line.status >= 200:
            duration_us = int(line.duration * 1e6)
            counts[2] += 1
            counts[3] += duration_us
            counts[4] = max(counts[4], duration_us)

    def take(self) -> dict[str, Requests]:
        """The requests since the last call."""
        found = {id_: Requests(*each) for id_, each in self._counts.items()}
        self._counts.clear()
        return found

    def errors(self, now_s: float) -> dict[str, str]:
        """For each route, why Caddy has recently failed to forward a request."""
        self._errors = {id_: each for id_, each in self._errors.items() if each[0] > now_s - _ERROR_KEPT_S}
        return {id_: f"{now_s - at_s:.0f} s ago, {text}" for id_, (at_s, text) in self._errors.items()}
