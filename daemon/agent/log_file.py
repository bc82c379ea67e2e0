"""The agent's log file, which most agents do not have."""

import logging.handlers
import time
from pathlib import Path

#: rotated files kept when the configuration sets no limit.
KEPT_MAX = 10_000


class LogFile(logging.handlers.RotatingFileHandler):
    """Rotated by size and by age; `max_files` 0 keeps all."""

    def __init__(self, path: Path, *, rotate_bytes: int, rotate_duration_s: float, max_files: int) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        super().__init__(path, maxBytes=rotate_bytes, backupCount=max_files or KEPT_MAX, encoding="utf-8")
        self._duration_s = rotate_duration_s
        self._opened_s = time.monotonic()

    def shouldRollover(self, record: logging.LogRecord) -> int:
        """True when the file is too large or too old."""
        old = self._duration_s > 0 and time.monotonic() - self._opened_s > self._duration_s
        return int(old or bool(super().shouldRollover(record)))

    def doRollover(self) -> None:
        """Start a new file."""
        super().doRollover()
        self._opened_s = time.monotonic()
