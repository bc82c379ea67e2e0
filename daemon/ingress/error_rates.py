"""The share of a route's recent requests that have failed on one ingress node. Pure.

Theory: *recent* is the last half minute, extended into the past until there are enough requests to judge by. So a route
with one request a minute is judged too, and a busy one recovers quickly.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import NamedTuple

from daemon.model.ingress import ErrorRate, Requests

_WINDOW_S, _KEPT_S = 30.0, 1800.0
_REQUESTS_MIN = 10
#: a route fails if so many requests, and this share, have failed, and not only in one burst.
_ERRORS_MIN, _SHARE_MIN, _BURST_S = 3, 0.2, 10.0
#: a lower share suffices if all other requests get a 4xx status, as those of scanners do.
_SHARE_WITHOUT_SUCCESS = 0.05
#: a route that used to respond quickly hangs if requests have arrived so often, over so long, and none has ended.
_ARRIVALS_MIN, _HANG_S, QUICK_US = 6, 25.0, 5_000_000
#: so many suffice if it has never had a long request: a pool of waiting clients sends no further ones.
_POOL_MIN = 3


class Stalls(NamedTuple):
    """Counts the connections to a route's instances that have long been waiting for data."""

    unanswered: int
    #: those of them that have not received a single byte, so that they cannot be idle WebSockets.
    never_answered: int


class _Sample(NamedTuple):
    time_s: float
    requests: int
    errors: int
    abandoned: int
    has_success: bool


class ErrorWindow:
    """The requests that Caddy has tried to forward to the instances of one route."""

    def __init__(self) -> None:
        self._samples: deque[_Sample] = deque()
        self._was_quick = False
        self._has_long_requests = False
        #: since a request has last ended: how often others have arrived, and when first and last.
        self._arrivals = 0
        self._first_arrival_s = self._last_arrival_s = 0.0
        #: measured while `may_hang`; None: unknown.
        self._stalls: Stalls | None = None
        #: when a further request has last been found waiting.
        self._grown_s = -inf
        #: the duration of the longest successful request.
        self._longest_s = 0.0

    def note_stalls(self, now_s: float, stalls: Stalls | None) -> None:
        if stalls and self._stalls and stalls.never_answered > self._stalls.never_answered:
            self._grown_s = now_s
        self._stalls = stalls

    def note_arrivals(
        self, now_s: float, ended: Requests | None, *, has_arrivals: bool, has_success: bool = False
    ) -> None:
        """Count how often requests have arrived since one has last ended.

        The log cannot show a hang, because it has only ended requests. `ended`: the forwarded ones of this
        interval; None if there are none.
        """
        if self._hangs(now_s):
            self._samples.clear()  # what succeeded before is no evidence of a recovery
            # one request, such as an uptime monitor's, may succeed while ever more others wait
            is_growing = now_s - self._grown_s < _BURST_S
            if ended is not None and has_success and (is_growing or self._may_predate_hang(now_s, ended)):
                ended = None  # these are no sign of a recovery
        elif ended is not None and has_success:
            self._longest_s = max(self._longest_s, ended.slowest_us / 1e6)
        if ended is not None:
            self._note_durations(ended)
            self._arrivals = 0
            return
        if now_s - self._last_arrival_s > _KEPT_S:
            self._arrivals = 0
        if has_arrivals:
            if not self._arrivals:
                self._first_arrival_s = now_s
            self._last_arrival_s = now_s
            self._arrivals += 1

    def _note_durations(self, ended: Requests) -> None:
        """Learn whether the route has long requests, such as WebSockets, and whether it can respond quickly."""
        total, errors, timed, _, longest_us = ended
        if timed < total or longest_us >= _HANG_S * 1e6:
            self._has_long_requests = True
        if timed > 0 and not errors and longest_us < QUICK_US:
            self._was_quick = True

    def _may_predate_hang(self, now_s: float, ended: Requests) -> bool:
        """Whether the ended requests were long enough to have begun before the hang, while others still wait."""
        if ended.duration_us < ended.timed * _HANG_S * 1e6:
            return False
        return self._stalls is not None or now_s - self._last_arrival_s < _HANG_S

    def forget_failures(self) -> None:
        """Begin anew, for new instances. How quickly the route should respond stays known."""
        self._samples.clear()
        self._arrivals = 0

    def add(
        self, now_s: float, requests: int, errors: int, abandoned: int, *, has_success: bool = False
    ) -> None:
        """Add the requests of one interval, and drop those that are no longer recent.

        `errors`: those with a 5xx status. `abandoned`: those that were given up without a whole response.
        """
        if requests > 0:
            self._samples.append(_Sample(now_s, requests, min(errors, requests), abandoned, has_success))
        self._samples = deque(self._latest(now_s, _WINDOW_S))

    def rate(self, now_s: float) -> ErrorRate:
        """Judge the route: it fails if it hangs, or if many requests have failed for some time, and still do."""
        if self._hangs(now_s):
            return ErrorRate(requests=self._arrivals, errors=self._arrivals, is_failing=True, hangs=True)
        samples = self._samples
        requests = sum(sample.requests for sample in samples)
        # some long polls are abandoned all the time, so those count only if over a quarter of the requests fail
        counts_abandoned = 4 * sum(sample.errors + sample.abandoned for sample in samples) > requests

        def failed(sample: _Sample) -> int:
            return (
                min(sample.requests, sample.errors + sample.abandoned) if counts_abandoned else sample.errors
            )

        errors = sum(map(failed, samples))
        times = [sample.time_s for sample in samples if failed(sample)]
        share = _SHARE_MIN if any(sample.has_success for sample in samples) else _SHARE_WITHOUT_SUCCESS
        has_lasted = bool(times) and times[-1] - times[0] >= _BURST_S
        is_high = has_lasted and errors >= max(_ERRORS_MIN, share * requests)
        latest = self._latest(now_s, _BURST_S)
        return ErrorRate(
            requests=requests,
            errors=errors,
            is_failing=is_high and any(map(failed, latest)),
            has_success=any(sample.has_success for sample in latest),
            is_stale=bool(samples) and now_s - samples[-1].time_s > _HANG_S,
        )

    def may_hang(self, now_s: float) -> bool:
        """Whether a request has been open for unusually long, and no other has ended since."""
        if not self._arrivals or not (self._was_quick or self._longest_s):
            return False
        usual_s = 0.0 if self._was_quick else self._longest_s
        return now_s - self._first_arrival_s >= usual_s + _HANG_S

    def _hangs(self, now_s: float) -> bool:
        """Whether enough requests have been waiting for long enough to call it a hang."""
        if not self.may_hang(now_s):
            return False
        waiting = self._arrivals
        if self._stalls is not None:
            if not self._stalls.unanswered:
                return False  # data is flowing, so the open requests are downloads or uploads
            # requests that arrive together are noted as one arrival
            waiting = max(waiting, self._stalls.never_answered)
        if not self._has_long_requests:
            return waiting >= _POOL_MIN
        return waiting >= _ARRIVALS_MIN and self._last_arrival_s - self._first_arrival_s >= _HANG_S

    def _latest(self, now_s: float, period_s: float) -> list[_Sample]:
        """The samples of the last period, and earlier ones until there are enough requests. Oldest first."""
        newest_first: list[_Sample] = []
        requests = 0
        for sample in reversed(self._samples):
            # the period ends at the newest sample, so that failures do not expire just because requests stop
            is_enough = requests >= _REQUESTS_MIN and newest_first[0].time_s - sample.time_s > period_s
            if is_enough or now_s - sample.time_s > _KEPT_S:
                break
            newest_first.append(sample)
            requests += sample.requests
        return newest_first[::-1]
