"""When the authority wants certificates renewed, as it does before it revokes them (ARI, RFC 9773). Pure.

Theory: nothing is stored, so a new leader asks again. The authority can only bring a renewal forward.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from daemon.model.base import NS_PER_S
from daemon.model.networking.ingress import HostCertificate

#: the shortest wait also follows the issuance, so that a faulty authority cannot cause a flood of orders.
_WAIT_MIN_NS, _WAIT_MAX_NS = 3600 * NS_PER_S, 12 * 3600 * NS_PER_S
_BATCH = 50


class _Times(NamedTuple):
    renew_ns: int
    ask_ns: int


class RenewalInfo:
    """When to renew each certificate, and when to ask about it again, by the time of day."""

    def __init__(self) -> None:
        #: by certificate chain.
        self._times: dict[str, _Times] = {}

    def _of(self, row: HostCertificate) -> _Times:
        return self._times.get(row.chain) or _Times(row.renew_ns, row.issued_ns + _WAIT_MIN_NS)

    def renew_ns(self, row: HostCertificate) -> int:
        return self._of(row).renew_ns

    def due(self, rows: Sequence[HostCertificate], now_ns: int) -> list[HostCertificate]:
        """The certificates to ask about now. All that are not in `rows` are forgotten."""
        self._times = {row.chain: self._of(row) for row in rows}
        return [row for row in rows if self._of(row).ask_ns <= now_ns < row.renew_ns][:_BATCH]

    def note(
        self, rows: Sequence[HostCertificate], answers: Mapping[str, Mapping[str, float]], now_ns: int
    ) -> None:
        """Keep the authority's answers, which are by id, and may each have `renew_s` and `ask_s`."""
        for row in rows:
            answer = answers.get(row.id, {})
            renew_ns = int(answer["renew_s"] * NS_PER_S) if "renew_s" in answer else self.renew_ns(row)
            wait_ns = int(answer.get("ask_s", 0) * NS_PER_S) - now_ns
            self._times[row.chain] = _Times(renew_ns, now_ns + min(max(wait_ns, _WAIT_MIN_NS), _WAIT_MAX_NS))
