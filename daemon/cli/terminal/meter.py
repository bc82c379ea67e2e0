"""Shows the progress of long work."""

import sys
import time

from daemon.model.wording import span
from plugins.pace import Pace


class Meter:
    """Progress on stderr: one line that changes on a terminal, and a line every few seconds otherwise."""

    def __init__(self) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._interval_s = 0.25 if self._is_terminal else 5.0
        self._due_s = time.monotonic() + self._interval_s
        self._pace = Pace()

    def __enter__(self) -> Meter:
        return self

    def __exit__(self, *about: object) -> None:
        self.clear()

    @property
    def is_due(self) -> bool:
        return time.monotonic() >= self._due_s

    def show(self, text: str, done: int = 0, total: int = 0) -> None:
        """With a `total`, it adds the time left."""
        if text and self.is_due:
            if left_s := self._pace.seconds_left(done, total, time.monotonic()):
                text += f", {span(left_s + 1)} left"
            self._due_s = time.monotonic() + self._interval_s
            print(
                f"\r\x1b[K    {text}" if self._is_terminal else f"    {text}\n",
                end="",
                file=sys.stderr,
                flush=True,
            )

    def clear(self) -> None:
        if self._is_terminal:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
