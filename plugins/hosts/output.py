"""What a plugin prints and logs, in the agent's log. A plugin that floods it is cut short."""

from __future__ import annotations

import asyncio
import logging
import time

_LINES_A_SECOND = 50
_LINE_MAX = 1000
_FLOODED_S = 0.02
_LEVELS = {"DEBUG": logging.DEBUG, "INFO": logging.INFO, "WARNING": logging.WARNING}


class PluginOutput:
    """The output of one process. `last` is its last line."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._second = 0
        self._count = self._left_out = 0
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
                await asyncio.sleep(_FLOODED_S)
        if rest:
            self._line(rest)
        self._tell_left_out()

    def _line(self, line: bytes) -> None:
        text = line[:_LINE_MAX].decode(errors="replace").rstrip()
        if not text:
            return
        self.last = text
        second = int(time.monotonic())
        if second != self._second:
            self._tell_left_out()
            self._second, self._count = second, 0
        self._count += 1
        if self._count > _LINES_A_SECOND:
            self._left_out += 1
            return
        word, _, message = text.partition(" ")
        if word in ("ERROR", "CRITICAL") or word in _LEVELS:
            self._logger.log(_LEVELS.get(word, logging.ERROR), "%s", message)
        else:
            self._logger.info("%s", text)

    def _tell_left_out(self) -> None:
        if self._left_out:
            self._logger.warning("%d more lines of its output were left out", self._left_out)
            self._left_out = 0
