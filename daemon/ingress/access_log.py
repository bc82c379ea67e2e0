"""Counts the requests of each route in Caddy's log, and passes them on to be kept for a while. Pure."""

from collections import defaultdict
from collections.abc import Collection, Mapping

import msgspec

from daemon.ingress.error_rates import Sample
from daemon.ingress.forwarding import DOWN, GATE, WAITING, without_kind
from daemon.ingress.recent import RecentRequests
from daemon.model.networking.ingress import Requests
from daemon.model.networking.route import Route

_LINE_MAX = 1 << 16
#: what newer versions of Caddy log for a request that its client has given up.
_CLIENT_CLOSED = 499
#: a gRPC server sends this by itself when its handler hangs.
_DEADLINE_EXCEEDED = "4"
_ERROR_KEPT_S = 300
#: a request that ends without a response after this time is a reason to probe its instance.
_UNANSWERED_MIN_NS = 200_000_000
_RECENT_NS = 2_000_000_000
_DEFAULT_LIMITS = Route()


class _Line(msgspec.Struct, gc=False):
    logger: str = ""
    msg: str = ""
    error: str = ""
    #: `ROUTE`, or for a forwarded request `ROUTE|INSTANCE MS/LENGTH ERROR`. `MS` is the time until the instance's
    #: headers, if it has sent any, and `LENGTH` their Content-Length.
    #: With h2c, `|GRPC_STATUS` follows the instance. A second line has the request's `recent.description`.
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


class _Finished(msgspec.Struct, gc=False):
    """A `Sample`, while it is being counted."""

    requests: int = 0
    errors: int = 0
    cause: str = ""


class AccessLog:
    """Statistics by route and by instance. Requests that match no route are ignored."""

    def __init__(self, recent: RecentRequests) -> None:
        self._recent = recent
        #: the last line that was not about a request, which says why Caddy has exited.
        self.last_message = ""
        #: by id, for their limits.
        self.routes: Mapping[str, Route] = {}
        #: the ids of the routes whose page is no error.
        self.in_maintenance: Collection[str] = ()
        self._rest = b""
        #: why Caddy could not read the rest of the response whose line comes next.
        self._read_error = ""
        self._counts: defaultdict[str, _Counts] = defaultdict(_Counts)
        self._unforwarded: defaultdict[str, int] = defaultdict(int)
        #: by route and instance.
        self._finished: defaultdict[tuple[str, str], _Finished] = defaultdict(_Finished)
        self._responding: set[str] = set()
        self._silent: set[str] = set()
        self._errors: dict[str, tuple[float, str]] = {}

    def feed(self, data: bytes, now_s: float, wall_ns: int) -> None:
        """Read the next bytes of the log, which may end within a line."""
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest[:_LINE_MAX]
        for text in lines:
            try:
                line = _decode(text)
            except ValueError:
                line = _Line(msg="" if text.startswith(b"{") else text.decode(errors="replace"))
            if line.user_id:  # a request; this field carries its route and instance
                self._count(line, now_s, wall_ns)
            elif line.logger == "http.handlers.reverse_proxy":
                self._read_error = line.error if line.error.startswith("reading: ") else ""
            elif line.msg and not line.logger.startswith(("admin.api", "http.log.")):
                self.last_message = line.msg[:300]

    def _count(self, line: _Line, now_s: float, wall_ns: int) -> None:
        """Count one request. `_Line.user_id` describes the format that is taken apart here."""
        outcome, _, request = line.user_id.partition("\n")
        target, is_forwarded, rest = outcome.partition(" ")
        route_id, _, instance = target.partition("|")
        instance, _, grpc_status = instance.partition("|")
        headers, _, error = rest.partition(" ")
        latency, _, length = headers.partition("/")
        headers_ns = _nanoseconds(latency)
        # newer versions of Caddy log no duration for an interrupted response
        duration_ns = line.duration or headers_ns or 0
        self._recent.add(route_id, wall_ns, line.status, duration_ns, request)

        counts = self._counts[route_id]
        counts.total += 1
        is_turned_away = instance.startswith(GATE) and route_id in self.in_maintenance
        if line.status >= 500 and not is_turned_away:
            counts.errors += 1
        if not is_forwarded or is_turned_away:
            self._unforwarded[route_id] += 1
        elif instance.startswith((WAITING, DOWN, GATE)):
            self.add_error(route_id, f"status {line.status}: no upstreams available", now_s)
        else:
            self._watch_instance(instance, line, None if grpc_status == _DEADLINE_EXCEEDED else headers_ns)
            route = self.routes.get(route_id, _DEFAULT_LIMITS)
            cause = self._failure(route, line, error, headers_ns, has_length=bool(length))
            if cause is not None:
                self._finish(route_id, instance, cause)
            if cause and (error or line.status < 400):
                self.add_error(route_id, cause, now_s)
            if headers_ns is not None and not error and (line.status < 200 or line.status == _CLIENT_CLOSED):
                return  # a WebSocket, whose duration is no latency. Caddy 2.6 logs no status for it
        duration_us = duration_ns // 1000
        counts.timed += 1
        counts.duration_us += duration_us
        counts.slowest_us = max(counts.slowest_us, duration_us)

    def _watch_instance(self, instance: str, line: _Line, headers_ns: int | None) -> None:
        if headers_ns is None:
            if instance and line.duration >= _UNANSWERED_MIN_NS:
                self._silent.add(instance)
        # only recent headers show that the instance responds; those of a WebSocket or download may be old
        elif line.duration and line.duration - headers_ns < _RECENT_NS:
            self._responding.add(instance)

    def _failure(
        self, route: Route, line: _Line, error: str, headers_ns: int | None, *, has_length: bool
    ) -> str | None:
        """How a forwarded request has failed; "": it has not; None: its client has left, which proves nothing."""
        if line.status != _CLIENT_CLOSED and route.is_error(line.status):
            return f"status {line.status}: {error}" if error else f"status {line.status}"
        waited_ns = line.duration if headers_ns is None else headers_ns
        if 0 < route.max_latency_ns < waited_ns:
            return f"no response for {waited_ns / 1e9:.1f} s, which exceeds max_latency"
        if headers_ns is None:
            return None
        if line.duration:
            return ""
        # the response has ended early, and the preceding line of the log has given the cause
        cause = self._read_error
        self._read_error = ""
        # an event stream has no Content-Length, and may end at any time
        is_broken_off = has_length and cause and "canceled" not in cause
        return f"the instance broke off its response: {cause}" if is_broken_off else ""

    def _finish(self, route_id: str, instance: str, cause: str) -> None:
        finished = self._finished[route_id, instance]
        finished.requests += 1
        if cause:
            finished.errors += 1
            finished.cause = cause[:200]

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

    def take_samples(self, now_s: float) -> dict[str, list[Sample]]:
        """By route, the requests that its instances have finished since the last call."""
        samples = defaultdict(list)
        for (route_id, instance), finished in self._finished.items():
            sample = Sample(now_s, without_kind(instance), finished.requests, finished.errors, finished.cause)
            samples[route_id].append(sample)
        self._finished.clear()
        return samples

    def take_instances(self) -> tuple[set[str], set[str]]:
        """The instances that have responded since the last call, and those for which a client has waited in vain."""
        responding = set(map(without_kind, self._responding))
        silent = set(map(without_kind, self._silent))
        self._responding.clear()
        self._silent.clear()
        return responding, silent

    def errors(self, now_s: float) -> dict[str, str]:
        """For each route, why Caddy has recently failed to forward a request."""
        oldest_s = now_s - _ERROR_KEPT_S
        self._errors = {
            route_id: (at_s, text) for route_id, (at_s, text) in self._errors.items() if at_s > oldest_s
        }
        return {
            route_id: f"{now_s - at_s:.0f} s ago, {text}" for route_id, (at_s, text) in self._errors.items()
        }


def _nanoseconds(milliseconds: str) -> int | None:
    try:
        return int(float(milliseconds) * 1e6) if milliseconds else None
    except ValueError, OverflowError:
        return None
