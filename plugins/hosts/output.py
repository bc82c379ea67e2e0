"""Copies a plugin's output to the agent's log, with a rate limit."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable

_LINES_A_SECOND = 50
_LINE_MAX = 1000
_THROTTLE_S = 0.02
_LEVELS = {"DEBUG": logging.DEBUG, "INFO": logging.INFO, "WARNING": logging.WARNING}


class PluginOutput:
    """The output of one process. `last` is its last line."""

    def __init__(self, logger: logging.Logger, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._logger = logger
        self._second = 0
        self._count = self._dropped = 0
        self.last = ""

    async def read(self, stream: asyncio.StreamReader) -> None:
        """Read until the end."""
        rest = b""
        while chunk := await stream.read(65536):
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                self._line(line)
            rest = rest[:_LINE_MAX]
            if self._count > _LINES_A_SECOND:
                # a full pipe costs the agent far less than each line on its own
                await asyncio.sleep(_THROTTLE_S)
        if rest:
            self._line(rest)
        self._report_dropped()

    def _line(self, line: bytes) -> None:
        text = line[:_LINE_MAX].decode(errors="replace").rstrip()
        if not text:
            return
        self.last = text
        second = int(self._clock())
        if second != self._second:
            self._report_dropped()
            self._second, self._count = second, 0
        self._count += 1
        if self._count > _LINES_A_SECOND:
            self._dropped += 1
            return
        level, _, message = text.partition(" ")
        if level in ("ERROR", "CRITICAL") or level in _LEVELS:
            self._logger.log(_LEVELS.get(level, logging.ERROR), "%s", message)
        else:
            self._logger.info("%s", text)

    def _report_dropped(self) -> None:
        if self._dropped:
            self._logger.warning("%d more lines of its output were left out", self._dropped)
            self._dropped = 0
