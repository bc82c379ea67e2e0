"""Counts the requests of each route in Caddy's log, which is not stored. Pure."""

from collections import defaultdict

import msgspec

from daemon.model.ingress import Requests

_LINE_MAX = 1 << 16
_ERROR_KEPT_S = 300


class _Line(msgspec.Struct, gc=False):
    logger: str = ""
    msg: str = ""
    #: the id of the route, a space, and why Caddy has failed to forward the request.
    user_id: str = ""
    status: int = 0
    #: in ns.
    duration: int = 0


_decode = msgspec.json.Decoder(_Line).decode


class AccessLog:
    """Requests that match no route are ignored."""

    def __init__(self) -> None:
        #: the last line that was not about a request, which says why Caddy has exited.
        self.last_message = ""
        self._rest = b""
        self._counts: defaultdict[str, list[int]] = defaultdict(lambda: list(Requests()))
        self._errors: dict[str, tuple[float, str]] = {}

    def feed(self, data: bytes, now_s: float) -> None:
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest[:_LINE_MAX]
        for text in lines:
            try:
                line = _decode(text)
            except ValueError:
                line = _Line(msg="" if text.startswith(b"{") else text.decode(errors="replace"))
            if not line.user_id:
                if line.msg and not line.logger.startswith(("admin.api", "http.log.")):
                    self.last_message = line.msg[:300]
                continue
            id_, _, error = line.user_id.partition(" ")
            if error:
                self._errors[id_] = now_s, f"status {line.status}: {error[:200]}"
            counts = self._counts[id_]
            counts[0] += 1
            counts[1] += line.status >= 500
            if line.status >= 200:
                duration_us = line.duration // 1000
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
