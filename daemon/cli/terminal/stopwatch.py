"""Says where the time of a command has gone."""

import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

_REST = "the rest"


class Stopwatch:
    """The time of a part within another counts only for the inner one."""

    def __init__(self) -> None:
        self._spent_s: defaultdict[str, float] = defaultdict(float)
        self._part = _REST
        self._since_s = time.monotonic()

    @contextmanager
    def part(self, name: str) -> Iterator[None]:
        outer = self._switch(name)
        try:
            yield
        finally:
            self._switch(outer)

    def _switch(self, name: str) -> str:
        """Returns the part that has ended."""
        before, now_s = self._part, time.monotonic()
        self._spent_s[before] += now_s - self._since_s
        self._part, self._since_s = name, now_s
        return before

    def lines(self) -> list[str]:
        """The longest part first."""
        self._switch(self._part)
        parts = sorted(self._spent_s.items(), key=lambda part: part[1], reverse=True)
        total = f"==> It took {sum(self._spent_s.values()):.1f} s"
        return [total, *(f"{spent_s:8.1f} s  {name}" for name, spent_s in parts if spent_s >= 0.05)]
