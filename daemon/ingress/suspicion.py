"""When an ingress node probes a route whose requests are too few or too long to judge it by. Pure.

Theory: one failed request may be a bad URL, and one open request may be a long poll. So if no success follows, the node
asks the instances itself. Routes that work get no probes, unless all their requests are long.
"""

from __future__ import annotations

from enum import IntEnum
from http import HTTPStatus

from daemon.model.ingress import ErrorRate

#: from a suspicious request to the first probe, and from the beginning of one probe to the next.
_DELAY_S, INTERVAL_S = 5.0, 10.0
_FAILURES_MIN = 2
#: an open request is a reason to probe for this long, because its end may have been missed.
_OPEN_MAX_S = 1800.0


class Symptom(IntEnum):
    """What a client has met. The probe for a later member also finds the earlier ones."""

    OPEN_REQUEST = 1
    FAILED_REQUEST = 2
    #: the route's own path used to have a page, and now gets a 404.
    MISSING_PAGE = 3


class Suspicion:
    """Lasts from a symptom until a client or a probe has a success."""

    def __init__(self, symptom: Symptom, now_s: float) -> None:
        self.symptom = symptom
        self.due_s = now_s + _DELAY_S
        self.is_refuted = False
        self._since_s = now_s
        self._failures = 0
        self._cause = ""

    @property
    def method(self) -> str:
        """The HTTP method of the probes.

        A GET might be a long poll itself, whereas any response to OPTIONS shows that the instance does not hang.
        """
        return "OPTIONS" if self.symptom is Symptom.OPEN_REQUEST else "GET"

    def note_probes(self, began_s: float, method: str, statuses: list[int | None]) -> None:
        """Record a round of probes, which fails only if all of them do.

        `statuses`: one for each instance that was asked; None if it gave no response.
        """
        self.due_s = began_s + INTERVAL_S
        if all(self._is_failure(method, status) for status in statuses):
            self._failures += 1
            outcome = "no response" if statuses[0] is None else f"the status {statuses[0]}"
            self._cause = f"a probe with {method} gets {outcome}"
        else:
            self._failures = 0
            self.is_refuted = method == "GET" or began_s > self._since_s + _OPEN_MAX_S

    def _is_failure(self, method: str, status: int | None) -> bool:
        if status is None:
            return True
        if method == "OPTIONS" or status == HTTPStatus.NOT_IMPLEMENTED:
            return False
        if status == HTTPStatus.NOT_FOUND:
            return self.symptom is Symptom.MISSING_PAGE
        return status >= HTTPStatus.INTERNAL_SERVER_ERROR

    @property
    def failure(self) -> ErrorRate | None:
        """What the leader is told once the probes have confirmed it."""
        if self._failures < _FAILURES_MIN:
            return None
        return ErrorRate(requests=self._failures, errors=self._failures, is_failing=True, cause=self._cause)
