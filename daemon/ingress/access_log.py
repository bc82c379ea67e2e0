"""Counts the requests of each route in Caddy's log, which is not stored. Pure."""

from collections import defaultdict
from contextlib import suppress

import msgspec

from daemon.ingress.forwarding import DOWN, WAITING
from daemon.model.ingress import Requests

_LINE_MAX = 1 << 16
#: what newer versions of Caddy log for a request that its client has given up.
_CLIENT_CLOSED = 499
#: a gRPC server sends this by itself when its handler hangs.
_DEADLINE_EXCEEDED = "4"
_ERROR_KEPT_S = 300
#: browsers cancel many requests sooner than this, without any fault of the service.
_ABANDONED_MIN_US = 1_000_000
#: a request that ends without a response after this time is a reason to probe its instance.
_UNANSWERED_MIN_NS = 200_000_000
_RECENT_NS = 2_000_000_000


class _Line(msgspec.Struct, gc=False):
    logger: str = ""
    msg: str = ""
    error: str = ""
    #: `ROUTE`, or for a forwarded request `ROUTE|INSTANCE MS/LENGTH ERROR`. `MS` is the time until the instance's
    #: headers, if it has sent any, and `LENGTH` their Content-Length. `/1` follows for a GET of the route's own path.
    #: With h2c, `|GRPC_STATUS` follows the instance.
    user_id: str = ""
    status: int = 0
    #: in ns.
    duration: int = 0


_decode = msgspec.json.Decoder(_Line).decode


class _Counts(msgspec.Struct, gc=False):
    """`Requests`, while they are being counted."""

    total: int = 0
    errors: int = 0
    timed: int = 0
    duration_us: int = 0
    slowest_us: int = 0


class AccessLog:
    """Statistics by route and by instance. Requests that match no route are ignored."""

    def __init__(self) -> None:
        #: the last line that was not about a request, which says why Caddy has exited.
        self.last_message = ""
        self._rest = b""
        #: why Caddy could not read the rest of the response whose line comes next.
        self._read_error = ""
        self._counts: defaultdict[str, _Counts] = defaultdict(_Counts)
        self._unforwarded: defaultdict[str, int] = defaultdict(int)
        self._abandoned: defaultdict[str, int] = defaultdict(int)
        self._succeeded: set[str] = set()
        self._responding: set[str] = set()
        self._silent: set[str] = set()
        #: the routes whose own path has a page, and those where it has disappeared.
        self._pages: set[str] = set()
        self._missing_pages: set[str] = set()
        self._errors: dict[str, tuple[float, str]] = {}

    def feed(self, data: bytes, now_s: float) -> None:
        """Read the next bytes of the log, which may end within a line."""
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest[:_LINE_MAX]
        for text in lines:
            try:
                line = _decode(text)
            except ValueError:
                line = _Line(msg="" if text.startswith(b"{") else text.decode(errors="replace"))
            if line.user_id:  # a request; this field carries its route and instance
                self._count(line, now_s)
            elif line.logger == "http.handlers.reverse_proxy":
                self._read_error = line.error if line.error.startswith("reading: ") else ""
            elif line.msg and not line.logger.startswith(("admin.api", "http.log.")):
                self.last_message = line.msg[:300]

    def _count(self, line: _Line, now_s: float) -> None:
        """Count one request. `_Line.user_id` describes the format that is taken apart here."""
        target, is_forwarded, rest = line.user_id.partition(" ")
        route_id, _, instance = target.partition("|")
        instance, _, grpc_status = instance.partition("|")
        headers, _, error = rest.partition(" ")
        headers_ms, _, details = headers.partition("/")
        length, _, is_own_path = details.partition("/")

        # what the request says about its instance
        if instance.startswith((WAITING, DOWN)):
            error = "no upstreams available"
        elif headers_ms and grpc_status != _DEADLINE_EXCEEDED:
            # only recent headers show that the instance responds; those of a WebSocket or download may be old
            with suppress(ValueError):
                if line.duration and line.duration - float(headers_ms) * 1e6 < _RECENT_NS:
                    self._responding.add(instance)
        elif instance and line.duration >= _UNANSWERED_MIN_NS:
            self._silent.add(instance)

        # what it says about its route
        if is_own_path and headers_ms:
            self._note_page(route_id, line.status)
        duration_us = line.duration // 1000
        counts = self._counts[route_id]
        counts.total += 1
        if line.status >= 500:
            counts.errors += 1
        if headers_ms and line.status < 400 and not error:
            self._succeeded.add(route_id)
        if not is_forwarded:
            self._unforwarded[route_id] += 1
        elif error:
            self.add_error(route_id, f"status {line.status}: {error}", now_s)
            if line.status == _CLIENT_CLOSED and duration_us >= _ABANDONED_MIN_US:
                self._abandoned[route_id] += 1
        elif line.status < 200 or line.status == _CLIENT_CLOSED:
            if headers_ms:
                return  # a WebSocket, for which Caddy 2.6 logs no status
            if duration_us >= _ABANDONED_MIN_US:
                self._abandoned[route_id] += 1
                self.add_error(
                    route_id, f"a client gave up after {duration_us / 1e6:.0f} s without a response", now_s
                )
        elif not duration_us:
            # newer versions of Caddy log no duration for an interrupted response
            with suppress(ValueError, OverflowError):
                duration_us = int(float(headers_ms) * 1000)
            self._count_interruption(route_id, now_s, has_length=bool(length))
        counts.timed += 1
        counts.duration_us += duration_us
        counts.slowest_us = max(counts.slowest_us, duration_us)

    def _note_page(self, route_id: str, status: int) -> None:
        """Track the status of the route's own path, to notice when a page that has worked turns into a 404."""
        if 200 <= status < 400:
            self._pages.add(route_id)
        elif status == 404 and route_id in self._pages:
            self._pages.remove(route_id)
            self._missing_pages.add(route_id)

    def _count_interruption(self, route_id: str, now_s: float, *, has_length: bool) -> None:
        """Count a response that ended early, if the preceding line of the log has given the cause."""
        cause = self._read_error
        self._read_error = ""
        is_by_client = "canceled" in cause
        # an event stream has no Content-Length, and normally ends when its client disconnects
        if not cause or (is_by_client and not has_length):
            return
        self._abandoned[route_id] += 1
        if is_by_client:
            self.add_error(route_id, "a client gave up while it waited for the rest of a response", now_s)
        else:
            self.add_error(route_id, f"the instance broke off its response: {cause}", now_s)

    def add_error(self, route_id: str, text: str, now_s: float) -> None:
        self._errors[route_id] = now_s, text[:200]

    def take(self) -> tuple[dict[str, Requests], dict[str, int]]:
        """The requests since the last call, and how many of them Caddy has refused or redirected."""
        requests = {
            route_id: Requests(*msgspec.structs.astuple(counts)) for route_id, counts in self._counts.items()
        }
        unforwarded = dict(self._unforwarded)
        self._counts.clear()
        self._unforwarded.clear()
        return requests, unforwarded

    def take_abandoned(self) -> dict[str, int]:
        """How many requests since the last call were given up by a waiting client, or by the responding instance."""
        taken = dict(self._abandoned)
        self._abandoned.clear()
        return taken

    def take_succeeded(self) -> tuple[str, ...]:
        """The routes whose instances have given a status below 400 since the last call."""
        taken = tuple(self._succeeded)
        self._succeeded.clear()
        return taken

    def take_instances(self) -> tuple[set[str], set[str]]:
        """The instances that have responded since the last call, and those for which a client has waited in vain."""
        taken = self._responding, self._silent
        self._responding, self._silent = set(), set()
        return taken

    def take_missing_pages(self) -> tuple[str, ...]:
        """The routes whose own path has begun to get a 404 since the last call."""
        taken = tuple(self._missing_pages)
        self._missing_pages.clear()
        return taken

    def errors(self, now_s: float) -> dict[str, str]:
        """For each route, why Caddy has recently failed to forward a request."""
        oldest_s = now_s - _ERROR_KEPT_S
        self._errors = {
            route_id: (at_s, text) for route_id, (at_s, text) in self._errors.items() if at_s > oldest_s
        }
        return {
            route_id: f"{now_s - at_s:.0f} s ago, {text}" for route_id, (at_s, text) in self._errors.items()
        }
