"""Relay: connects this process's streams with a command that runs on a node.

Theory: the terminal is set to raw mode, so that every key goes to the command, including Ctrl-C. The command gets
changes of the window size. The terminal is always restored at the end. `~.` at the beginning of a line ends a session
that hangs.
"""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
lazy import termios
lazy import tty

from daemon.api.alloc_files import ExecInput, ExecOutput
from daemon.cli import signals
from daemon.cli.connection.session import Session, StreamPort
from daemon.cli.framework import option
from daemon.cli.terminal.console import write_raw
from daemon.cli.terminal.tail import Escape
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, InvalidInput, PeerFault, Unavailable

CHUNK = 16 * 1024
TICK_S = 1.0
_CTRL_C = b"\x03"
#: a container's first process ignores SIGINT unless it has a handler, so a user who insists is told the way out.
_INTERRUPTS_BEFORE_HINT = 3


class _NotSent(Exception):
    """The stream takes no more input. The argument is its error."""


def escape_character(typed: str) -> bytes:
    """b"" for `none`. Raises: InvalidInput."""
    if typed == "none":
        return b""
    if len(typed) > 1:
        raise InvalidInput(
            "the escape character must be one character, or `none`; to set a variable, begin the command with "
            "`env KEY=VALUE`"
        )
    return typed.encode(errors="surrogateescape")[:1]


interactive_option = option(
    "-i/-no-i", "interactive", default=True, help="Pass standard input to the command. Default: yes."
)
tty_option = option(
    "-t/-no-t",
    "tty",
    default=None,
    help="Run the command in a terminal. Default: yes, if encamp itself runs in one.",
)
it_option = option(
    "-it", is_flag=True, expose_value=False, help="Accepted for the habits of Docker: both are the default."
)


def wants_terminal(session: Session, tty: bool | None, *, interactive: bool) -> bool:
    """Whether the command gets a terminal. `tty`: the value of `tty_option`."""
    is_in_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    if tty and not is_in_terminal:
        session.console.warn("no terminal is available; continuing without one")
    return is_in_terminal and interactive and tty is not False


class Relay:
    """One running command: stdin to the stream, the stream to stdout and stderr."""

    def __init__(
        self, session: Session, stream: StreamPort, terminal: bool, interactive: bool, escape: bytes
    ) -> None:
        self._session = session
        self._stream = stream
        self._terminal = terminal
        #: the user has ended the session with the escape character.
        self.was_escaped = False
        self._escape = Escape(escape if terminal else b"")
        self._interrupts = 0
        self._stdin: int | None = sys.stdin.fileno() if interactive else None

    def run(self) -> int:
        """Run until the command ends; return its exit code."""
        try:
            return self._relay()
        except _NotSent as failure:
            # a command may end before it has read all its input
            if (code := self._output()) is None:
                raise failure.args[0] from None
            return code

    def _relay(self) -> int:
        with ExitStack() as stack:
            resized = -1
            if self._terminal:
                assert self._stdin is not None
                stack.enter_context(_raw(self._stdin))
                resized = stack.enter_context(_resizes())
                self._send_size()
            elif self._stdin is None:
                self._send(ExecInput(close=True))
            while True:
                fds = [fd for fd in (self._stdin, resized) if fd is not None and fd >= 0]
                # a send that waits reads no output, and a command whose output is not read takes no more input
                ready, readable = self._stream.poll(fds if self._stream.can_send else [], TICK_S)
                if resized in readable:
                    os.read(resized, CHUNK)
                    self._send_size()
                if ready and (code := self._output()) is not None:
                    return code
                if not ready and self._session.was_closed():
                    raise _NotSent(Unavailable("the agent has closed the connection"))
                if self._stdin in readable and not self._input():
                    self.was_escaped = True
                    return 1

    def _output(self) -> int | None:
        """Print the output that has arrived. Returns the exit code when the command has ended, otherwise None."""
        while True:
            try:
                data = self._stream.recv(0)
            except TimeoutError:
                return None
            if data is None:
                raise PeerFault("the node closed the session without an exit code")
            frame = decode(data, ExecOutput)
            if frame.stdout:
                write_raw(sys.stdout, frame.stdout)
            if frame.stderr:
                write_raw(sys.stderr, frame.stderr)
            if frame.error:
                sys.stderr.write(f"Error: {frame.error}\n")
            if frame.exited:
                # -1 means that no command has run
                return 1 if frame.exit_code < 0 else frame.exit_code or int(bool(frame.error))

    def _input(self) -> bool:
        """Send what the user typed. Returns False when the user ends the session."""
        assert self._stdin is not None
        data = os.read(self._stdin, CHUNK)
        if not data:
            self._stdin = None
            self._send(ExecInput(close=True))
            return True
        self._count_interrupts(data)
        sent, leave = self._escape.feed(data)
        if sent:
            self._send(ExecInput(stdin=sent))
        return not leave

    def _count_interrupts(self, typed: bytes) -> None:
        before = self._interrupts
        self._interrupts = 0 if typed.strip(_CTRL_C) else before + len(typed)
        if self._escape.char and before < _INTERRUPTS_BEFORE_HINT <= self._interrupts:
            char = self._escape.char.decode(errors="replace")
            sys.stderr.write(f"\r\nCtrl-C goes to the command. To leave, press Enter and type `{char}.`\r\n")
            sys.stderr.flush()

    def _send(self, frame: ExecInput) -> None:
        try:
            self._stream.send(encode(frame))
        except EncampError as error:
            raise _NotSent(error) from None

    def _send_size(self) -> None:
        size = os.get_terminal_size(sys.stdout.fileno())
        self._send(ExecInput(rows=size.lines, columns=size.columns))


@contextmanager
def _raw(fd: int) -> Iterator[None]:
    """Set the terminal to raw mode, and restore it afterwards, also on SIGTERM and SIGHUP."""
    before = termios.tcgetattr(fd)

    with signals.handling(signals.ENDING, signals.leave):
        try:
            tty.setraw(fd)
            yield
        finally:
            # the terminal may have been closed
            with suppress(termios.error):
                termios.tcsetattr(fd, termios.TCSADRAIN, before)


@contextmanager
def _resizes() -> Iterator[int]:
    """A file descriptor that becomes readable when the terminal's size changes."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)

    def wake(*_: Any) -> None:
        try:
            os.write(writer, b"r")
        except BlockingIOError:
            return

    try:
        with signals.handling([signal.SIGWINCH], wake):
            yield reader
    finally:
        os.close(reader)
        os.close(writer)
