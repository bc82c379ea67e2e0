"""The agent's own log: text or JSON lines, to the terminal and a rotated file, and live to `encamp monitor`.

Secrets are never logged; ids and reasons are.
"""

import logging
import sys
from collections import deque
from pathlib import Path

import msgspec

from daemon.config.settings import LogSettings
lazy from daemon.agent.log_file import LogFile

#: Nomad's names for the log levels.
LEVELS = {
    "TRACE": 5,
    "DEBUG": logging.DEBUG,
    "INFO": logging.INFO,
    "WARN": logging.WARNING,
    "ERROR": logging.ERROR,
    "OFF": 100,
}
logging.addLevelName(5, "TRACE")
logging.addLevelName(logging.WARNING, "WARN")
logging.addLevelName(logging.CRITICAL, "ERROR")

#: log records kept for a monitor that starts now or reads slowly.
RECENT_MAX = 512


class TextFormatter(logging.Formatter):
    """`2026-01-02T15:04:05.678+0000 [INFO] encamp.server: words`."""

    default_time_format = "%Y-%m-%dT%H:%M:%S"
    default_msec_format = "%s.%03d"

    def __init__(self) -> None:
        super().__init__("%(asctime)s [%(levelname)s] %(name)s: %(message)s")

    def format(self, record: logging.LogRecord) -> str:
        """Messages quote jobs, so control characters are escaped, and no further line looks like a record."""
        text = super().format(record)
        if text.isprintable():
            return text
        lines = ("".join(c if c.isprintable() else ascii(c)[1:-1] for c in line) for line in text.split("\n"))
        return "\n  | ".join(lines)


class JsonFormatter(logging.Formatter):
    """One JSON object a line, with the keys that Nomad's users know."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record as one line."""
        message = record.getMessage()
        if record.exc_info:
            message = f"{message}\n{self.formatException(record.exc_info)}"
        line = {
            "@level": record.levelname.lower(),
            "@message": message,
            "@module": record.name,
            "@timestamp": self.formatTime(record, "%Y-%m-%dT%H:%M:%S") + f".{int(record.msecs):03d}",
        }
        return msgspec.json.encode(line).decode()


class MonitorHandler(logging.Handler):
    """Keeps the last records for `encamp monitor`. Independent of the level of the log file."""

    def __init__(self) -> None:
        super().__init__(level=logging.DEBUG)
        self.records: deque[tuple[int, logging.LogRecord]] = deque(maxlen=RECENT_MAX)
        #: number of the newest record.
        self.count = 0

    def emit(self, record: logging.LogRecord) -> None:
        """Keep the record. Readers poll the counter, because records come from any thread."""
        self.count += 1
        self.records.append((self.count, record))

    def since(self, count: int) -> list[tuple[int, logging.LogRecord]]:
        """Records after number `count`, as far as they are still kept."""
        return [(number, record) for number, record in list(self.records) if number > count]


def log_path(settings: LogSettings) -> Path | None:
    """Path of the log file; None when the log goes to no file."""
    if not settings.file:
        return None
    return Path(settings.file) / "encamp.log" if settings.file.endswith("/") else Path(settings.file)


def set_level(level: str) -> None:
    """Change the level of the log that `set_up` has configured. Monitors have their own."""
    root = logging.getLogger()
    for handler in root.handlers:
        if not isinstance(handler, MonitorHandler):
            handler.setLevel(LEVELS[level])
    root.setLevel(min(LEVELS[level], logging.DEBUG))


def set_up(settings: LogSettings) -> MonitorHandler:
    """Configure the root logger of this process. Returns the handler that monitors read."""
    json = settings.format == "json"
    formatter: logging.Formatter = JsonFormatter() if json else TextFormatter()
    root = logging.getLogger()
    for handler in list(root.handlers):
        root.removeHandler(handler)
        handler.close()
    handlers: list[logging.Handler] = [logging.StreamHandler(sys.stdout)]
    path = log_path(settings)
    if path is not None:
        handlers.append(
            LogFile(
                path,
                rotate_bytes=settings.rotate_bytes,
                rotate_duration_s=settings.rotate_duration_s,
                max_files=settings.rotate_max_files,
            )
        )
    for handler in handlers:
        handler.setFormatter(formatter)
        root.addHandler(handler)
    monitor = MonitorHandler()
    root.addHandler(monitor)
    set_level(settings.level)
    for noisy in ("docker", "urllib3", "asyncio"):
        logging.getLogger(noisy).setLevel(logging.WARNING)
    return monitor
