"""Remembers answers for as long as their data is valid, because building one takes ten times as long as sending it.

Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence

from daemon.model.service import ServiceInstance

_QUERIES_MAX = 4096
#: all answers are dropped this often, so that those which nobody asks for again take no memory.
_SWEEP_S = 10.0


class Rotation:
    """The answers to one query. Each begins with the next instance, because most programs take the first address."""

    def __init__(
        self, instances: Sequence[ServiceInstance], build: Callable[[Sequence[ServiceInstance]], bytes]
    ) -> None:
        self._instances = list(instances)
        self._build = build
        self._answers: list[bytes] = []
        self._turn = -1

    def answer(self, query: bytes) -> bytes:
        """The next answer, with the id of this query."""
        at = self._turn = (self._turn + 1) % max(1, len(self._instances))
        if at == len(self._answers):
            self._answers.append(self._build(self._instances[at:] + self._instances[:at])[2:])
        return query[:2] + self._answers[at]


class RecentAnswers:
    """By the bytes of the query without its id."""

    def __init__(self) -> None:
        self._kept: dict[tuple[Hashable, bytes], tuple[float, Rotation]] = {}
        self._sweep_s = 0.0

    def answer(self, port: Hashable, query: bytes, now_s: float) -> bytes | None:
        """The answer to a query that arrived at this port; None when it must be looked up."""
        kept = self._kept.get((port, query[2:]))
        return kept[1].answer(query) if kept is not None and now_s < kept[0] else None

    def keep(self, port: Hashable, query: bytes, answers: Rotation, now_s: float, until_s: float) -> None:
        """Remember the answers to a query."""
        if len(self._kept) >= _QUERIES_MAX or now_s >= self._sweep_s:
            self._kept.clear()
            self._sweep_s = now_s + _SWEEP_S
        self._kept[port, query[2:]] = until_s, answers
