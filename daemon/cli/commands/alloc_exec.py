"""`encamp alloc exec`: runs a command inside a task, with a terminal if there is one.

Theory: the terminal is set to raw mode, so that every key goes to the command, including Ctrl-C. The command gets
changes of the window size. The terminal is always restored at the end. `~.` at the beginning of a line ends a session
that hangs.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import click

from daemon.api.alloc_files import ALLOC_EXEC, ExecInput, ExecOutput
from daemon.cli import alloc_choice, complete
from daemon.cli.console import write_raw
from daemon.cli.framework import command, option
from daemon.cli.session import Session, StreamPort
from daemon.cli.tail import Escape
from daemon.cli.with_session import with_session
from daemon.model.alloc import Allocation
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, InvalidInput, PeerFault

CHUNK = 16 * 1024
TICK_S = 1.0


@command(
    "exec",
    example="encamp exec shop/web sh\nencamp alloc exec -task server 8a1f ls -l /alloc",
    context_settings={"allow_interspersed_args": False},
)
@click.argument(
    "words", nargs=-1, metavar="JOB[/GROUP]|ALLOC COMMAND [ARGS]...", shell_complete=complete.jobs_and_allocs
)
@option("-i/-no-i", "interactive", default=True, help="Pass standard input to the command. Default: yes.")
@option(
    "-t/-no-t",
    "tty",
    default=None,
    help="Run the command in a terminal. Default: yes, if encamp itself runs in one.",
)
@option(
    "-it", is_flag=True, expose_value=False, help="Accepted for the habits of Docker: both are the default."
)
@option("-task", default="", help="Task to use, if the allocation has several.")
@option(
    "-job",
    default="",
    metavar="JOB",
    help="Use the newest running allocation of this job.",
    shell_complete=complete.jobs,
)
@option("-group", default="", help="With a job: use an allocation of this group.")
@option(
    "-e",
    "escape",
    default="~",
    metavar="CHAR",
    help="Escape character, or `none`. Default: ~. Typing `~.` ends the session.",
)
@with_session
def exec_(
    session: Session,
    words: tuple[str, ...],
    interactive: bool,
    tty: bool | None,
    task: str,
    job: str,
    group: str,
    escape: str,
) -> int:
    """Run a command inside a running task. Exits with the command's own exit code.

    For a job or a group, it uses the newest running allocation. Put options first: everything after the job or the
    allocation belongs to the command.
    """
    typed, argv = (job, words) if job else (words[0] if words else "", words[1:])
    if argv[:1] == ("--",):
        argv = argv[1:]
    if not argv:
        raise InvalidInput("specify the command to run, as in `encamp exec shop/web sh`")
    if job:
        chosen, spec = alloc_choice.choose(session, job, job=True, group=group, task=task)
    else:
        chosen, spec = alloc_choice.choose_instance(session, typed, group=group, task=task)
    name = alloc_choice.choose_task(chosen, spec, task)
    here = sys.stdin.isatty() and sys.stdout.isatty()
    if tty and not here:
        session.console.warn("no terminal is available; continuing without one")
    terminal = here and interactive and tty is not False
    char = b"" if escape == "none" else escape.encode()[:1]
    return run(session, chosen, name, terminal=terminal, interactive=interactive, escape=char, command=argv)


def run(
    session: Session,
    alloc: Allocation,
    task: str,
    *,
    terminal: bool = False,
    interactive: bool = False,
    escape: bytes = b"",
    **what: Any,
) -> int:
    """Run something in a task. Returns its exit code."""
    request = {"id": alloc.id, "namespace": alloc.namespace, "task": task, "tty": terminal, **what}
    with session.stream(ALLOC_EXEC, **request) as stream:
        return _Run(stream, terminal, interactive, escape).run()


class _NotSent(Exception):
    """The stream takes no more input. The argument is its error."""


class _Run:
    """One running command: stdin to the stream, the stream to stdout and stderr."""

    def __init__(self, stream: StreamPort, terminal: bool, interactive: bool, escape: bytes) -> None:
        self._stream = stream
        self._terminal = terminal
        self._escape = Escape(escape if terminal else b"")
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
                if self._stdin in readable and not self._input():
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
        sent, leave = self._escape.feed(data)
        if sent:
            self._send(ExecInput(stdin=sent))
        return not leave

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
    import termios
    import tty

    before = termios.tcgetattr(fd)

    def leave(number: int, _: Any) -> None:
        raise SystemExit(128 + number)

    handlers = {number: signal.signal(number, leave) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        tty.setraw(fd)
        yield
    finally:
        termios.tcsetattr(fd, termios.TCSADRAIN, before)
        for number, handler in handlers.items():
            signal.signal(number, handler)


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

    before = signal.signal(signal.SIGWINCH, wake)
    try:
        yield reader
    finally:
        signal.signal(signal.SIGWINCH, before)
        os.close(reader)
        os.close(writer)
