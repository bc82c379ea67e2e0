"""The share of a route's finished requests that have failed on one ingress node. Pure.

Theory: the window is the last half minute with requests, extended into the past until the route's limit can be told
from chance. So a route with one request a minute is judged too, and a busy one recovers quickly.
"""

from collections.abc import Container, Iterable
from itertools import dropwhile
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.networking.ingress import ERRORS_MIN, ErrorRate, keep_failing

_WINDOW_S, _WINDOW_MAX_S = 30.0, 300.0


class Sample(NamedTuple):
    """The requests that one instance has finished in a short time."""

    time_s: float
    instance: str
    requests: int
    errors: int
    #: how the last of the errors has failed.
    cause: str = ""


class ErrorWindow:
    """The recent requests of one route."""

    def __init__(self) -> None:
        self._samples: list[Sample] = []

    def update(self, samples: Iterable[Sample], instances: Container[str], error_percent: int) -> None:
        """Add new requests. Those of an instance that has left the route are forgotten: its condition explains them."""
        listed = [sample for sample in (*self._samples, *samples) if sample.instance in instances]
        requests_min = ERRORS_MIN * 100 / error_percent
        newest_first: list[Sample] = []
        requests = 0
        for sample in reversed(listed):
            age_s = listed[-1].time_s - sample.time_s
            if age_s > _WINDOW_MAX_S or (age_s > _WINDOW_S and requests >= requests_min):
                break
            newest_first.append(sample)
            requests += sample.requests
        self._samples = newest_first[::-1]

    def rate(self, now_s: float, error_percent: int) -> ErrorRate | None:
        """None without recent requests."""
        samples = self._samples
        if not samples or now_s - samples[-1].time_s > _WINDOW_MAX_S:
            return None
        requests = sum(sample.requests for sample in samples)
        failed = [sample for sample in samples if sample.errors]
        errors = sum(sample.errors for sample in failed)
        rate = ErrorRate(requests=requests, errors=errors)
        if not failed or _have_ended(samples, failed):
            return rate
        ages_s = (now_s - failed[0].time_s, now_s - failed[-1].time_s)
        rate = replace(rate, error_ages_s=ages_s, cause=failed[-1].cause)
        return replace(rate, is_failing=keep_failing([rate], error_percent))


def _have_ended(samples: list[Sample], failed: list[Sample]) -> bool:
    """Whether, at the rate of these errors, several more would have come by now."""
    since_first = list(dropwhile(lambda sample: sample.time_s < failed[0].time_s, samples))
    during = sum(sample.requests for sample in since_first if sample.time_s <= failed[-1].time_s)
    afterwards = sum(sample.requests for sample in since_first) - during
    expected_errors = afterwards * sum(sample.errors for sample in failed) / during
    return expected_errors >= ERRORS_MIN
