"""Writes to the terminal: results to stdout, everything else to stderr.

Theory: programs read stdout, people read both. Colours are used only on a terminal. If a wait takes more than a second,
a message on the terminal says what the command waits for, and is erased afterwards. Jobs choose much of the
text, so control characters are removed here; only a result that goes to a program stays exact. The commands that a text
suggests get the global options of this one.
"""

import os
import sys
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TextIO

from daemon.cli.connection.settings import wants_color
from daemon.cli.terminal import result_filters as shaping
from daemon.cli.terminal.stopwatch import Stopwatch
lazy from daemon.cli.terminal.text import Block, harmless, paint, render, section
lazy from daemon.model.base import to_json
lazy from daemon.model.suggestions import with_options

PATIENCE_S = 1.0


class PipeClosed(Exception):
    """The reader of stdout has closed the pipe: the command ends without a message."""


class Console:
    """Both outputs of one command. Each write looks the streams up again, so that tests can replace them."""

    def __init__(self, color: bool | None = None) -> None:
        #: a person reads the results, and no script.
        self.is_terminal = _is_terminal(sys.stdout)
        self.color = wants_color(color, os.environ, self.is_terminal)
        self.color_err = wants_color(color, os.environ, _is_terminal(sys.stderr))
        #: send progress to stderr, because stdout carries JSON.
        self.progress_to_stderr = False
        #: `Settings.repeated`.
        self.repeated: Mapping[str, str] = {}
        self.stopwatch = Stopwatch()

    def _completed(self, text: str) -> str:
        if not self.repeated:
            return text
        return with_options(text, self.repeated)

    def verbatim(self) -> None:
        """From now on, the result is the user's own text, in which nothing is a suggestion."""
        self.repeated = {}

    def lines(self, report: Iterable[Block]) -> None:
        """Print a part of the result."""
        text = "\n".join(render(report, color=self.color))
        if text:
            self.line(text)

    def line(self, line: str = "") -> None:
        """Print one line of the result."""
        line = self._completed(line)
        sys.stdout.write(f"{harmless(line) if _is_terminal(sys.stdout) else line}\n")

    def section(self, heading: str, body: Iterable[Block]) -> None:
        """Print a blank line, a heading and a body; print nothing when the body is empty."""
        self.lines(section(heading, body))

    def progress(self, report: Iterable[Block]) -> None:
        """Print progress messages at once."""
        stream = sys.stderr if self.progress_to_stderr else sys.stdout
        for each in render(report, color=self.color):
            stream.write(f"{harmless(self._completed(each))}\n")
        stream.flush()

    def json(self, value: object, indent: int = 2) -> None:
        """Print a value as a JSON document. Later progress messages go to stderr."""
        sys.stdout.write(f"{shaping.formatted(to_json(value, indent=indent))}\n")
        self.progress_to_stderr = True

    def flush(self) -> None:
        """Pass on the lines that were printed, before a wait."""
        sys.stdout.flush()

    def write_bytes(self, data: bytes) -> None:
        """Write raw output of a task at once."""
        write_raw(sys.stdout, data)

    def warn(self, text: str) -> None:
        """Print a warning."""
        self.note(f"{paint('Warning:', 'yellow', self.color_err)} {text}")

    def note(self, text: str) -> None:
        """Print a remark that is not part of the result."""
        sys.stderr.write(f"{harmless(self._completed(text))}\n")

    def error(self, text: str, *hints: str) -> None:
        """Print what failed, then what to do."""
        self.note(f"{paint('Error:', 'red', self.color_err)} {text}")
        for hint in hints:
            self.note(f"  {hint}")

    @contextmanager
    def patience(self, what: str, asked_s: float = 0.0) -> Iterator[None]:
        """Say what the command waits for, if that takes over a second longer than `asked_s`. Only on a terminal."""
        if not _is_terminal(sys.stderr):
            yield
            return
        shown = threading.Event()
        lock = threading.Lock()

        def show() -> None:
            with lock:
                shown.set()
                sys.stderr.write(f"... waiting for {what}")
                sys.stderr.flush()

        timer = threading.Timer(asked_s + PATIENCE_S, show)
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            with lock:
                if shown.is_set():
                    sys.stderr.write("\r\x1b[K")
                    sys.stderr.flush()


def write_raw(stream: TextIO, data: bytes) -> None:
    """Write bytes to a text stream at once, without its encoding."""
    stream.flush()
    buffer = getattr(stream, "buffer", None)
    if buffer is None:
        stream.write(data.decode(errors="replace"))
    else:
        buffer.write(data)
        buffer.flush()
    stream.flush()


def _is_terminal(stream: TextIO) -> bool:
    try:
        return stream.isatty()
    except AttributeError, ValueError:
        return False
