"""Runs commands of the command line inside the terminal UI, and returns their reports.

Theory: the commands are complete: they check, ask the servers, and explain. Those that the pages use get a session with
a console that keeps the report. All others run as processes of their own, because they may read or write the terminal.
"""

import asyncio
import inspect
import os
import signal
import threading
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from copy import copy
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from daemon.api.operation import Operation
from daemon.api.resource import payload
from daemon.cli.connection import connect
from daemon.cli.connection.session import ConnectionPort, Session
from daemon.cli.connection.settings import TLS_OPTIONS, Settings
from daemon.cli.framework import load
from daemon.cli.registry import TABLE, Entry
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import Block, Pairs, Report, Section, Spans, Styled, render
from daemon.model.base import to_json
from daemon.model.errors import DeadlineExceeded, EncampError, PermissionDenied, Unavailable
from plugins.python_command import python_command
lazy from daemon.cli.access import port_pairs
lazy from daemon.cli.access.destination import Destination

if TYPE_CHECKING:
    from daemon.cli.access.forward import Forward


#: bytes that one line of a followed log may have.
LINE_BYTES_MAX = 1 << 20
#: commands that run at the same time.
THREADS = 3
_CLOSE_S = 0.5
#: passes output on, and discards it once the UI is gone. Without a reader, the command's next write would end it.
_RELAY = "cat; exec cat >/dev/null"
_CONNECTION_VARIABLES = {
    f"{prefix}_{name}"
    for prefix in ("ENCAMP", "NOMAD")
    for name in (
        "ADDR",
        "KEY_FILE",
        "TOKEN",
        "REGION",
        "NAMESPACE",
        *(each[0] for each in TLS_OPTIONS.values()),
    )
}


class Failed(EncampError):
    """A command has ended with an exit code other than 0. The text is what it has printed."""

    #: the same with its tables and colours, if it has run inside the UI.
    report: Sequence[Block] = ()


class Forwarded(NamedTuple):
    forward: Forward
    #: the last one, if a connection has had any.
    problems: deque[str]


class Caution(Styled):
    """A warning in a report."""


class Recorder(Console):
    """Keeps all that a command prints, as a report."""

    def __init__(self) -> None:
        super().__init__(color=False)
        self.said: Report = []

    def lines(self, report: Iterable[Block]) -> None:
        self.said += map(self._with_options, report)

    def line(self, line: str = "") -> None:
        self.lines([line])

    def progress(self, report: Iterable[Block]) -> None:
        self.lines(report)

    def _with_options(self, block: Block) -> Block:
        """A command that it suggests must work when it is pasted into a shell."""
        match block:
            case str():
                return self._completed(block)
            case Styled():
                return self._styled(block)
            case Spans():
                return Spans(*map(self._styled, block.spans), wraps=block.wraps)
            case Pairs():
                return Pairs([(key, self._styled(value)) for key, value in block.items], block.width)
            case Section():
                return Section(block.heading, map(self._with_options, block.body))
        return block

    def _styled(self, span: Styled) -> Styled:
        return Styled(self._completed(span.text), span.style)

    def json(self, value: object, indent: int = 2) -> None:
        self.said += to_json(value, indent=indent).decode().splitlines()

    def write_bytes(self, data: bytes) -> None:
        """Raw output of a task."""
        self.said += data.decode(errors="replace").splitlines()

    def warn(self, text: str) -> None:
        self.said.append(Caution(self._completed(f"Warning: {text}"), "yellow"))

    def note(self, text: str) -> None:
        self.line(text)

    @contextmanager
    def patience(self, what: str, asked_s: float = 0.0) -> Iterator[None]:
        """The screen itself says what it waits for."""
        yield


class Runner:
    """Runs commands with these settings; each thread keeps its own connection."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._mine = threading.local()
        self._threads = ThreadPoolExecutor(THREADS, "command")
        #: those of all threads, to be closed at the end.
        self._open: set[ConnectionPort] = set()

    def call(self, argv: Sequence[str], namespace: str = "") -> Report:
        """The report of a command that uses nothing but its session. `namespace`: that of its object. Blocking.

        Raises: EncampError with what went wrong.
        """
        entry, rest = _split(argv)
        command = load(entry)
        recorder, settings = Recorder(), self._settings(namespace)
        if namespace not in ("", "default") and entry.path != "job inspect":
            recorder.repeated = {"namespace": namespace}
        try:
            context = command.make_context(entry.path, list(rest), obj=settings)
        except click.UsageError as error:
            raise Failed(error.format_message()) from error
        with context:
            assert command.callback is not None
            work = inspect.unwrap(command.callback)
            code = work(self._session(recorder, settings), **context.params)
        if code and isinstance(code, int):
            failure = Failed("\n".join(render(recorder.said)) or f"exit code {code}")
            failure.report = recorder.said
            raise failure
        return recorder.said

    def _settings(self, namespace: str) -> Settings:
        """A copy, because commands change theirs."""
        settings = copy(self.settings)
        settings.namespace = namespace or settings.namespace
        return settings

    def _session(self, recorder: Recorder, settings: Settings) -> Session:
        """A session over this thread's connection; a new one, if the last call failed."""
        wanted = (settings.address, settings.key_file, settings.token, settings.tls)
        held = getattr(self._mine, "held", None)
        if held is None or held[0] != wanted:
            self._forget()
            held = self._mine.held = wanted, connect.open_to(wanted[0], settings)
            self._open.add(held[1])
        return Session(held[1], settings, recorder)

    async def report(self, argv: Sequence[str], namespace: str = "") -> Report:
        """Run a command in a thread, and return its report."""
        return await self._in_thread(lambda: self.call(argv, namespace))

    async def read(self, argv: Sequence[str], namespace: str = "") -> str:
        """A command's report as plain text."""
        return "\n".join(render(await self.report(argv, namespace)))

    async def ask[A](self, method: Operation[Any, A], namespace: str = "", **fields: Any) -> A:
        """The answer to one call. Raises: EncampError."""
        return await self._in_thread(
            lambda: self._session(Recorder(), self._settings(namespace)).call(method, **fields)
        )

    async def pages[A](self, method: Operation[Any, A], namespace: str = "", **fields: Any) -> list[A]:
        """All pages of a list. Raises: EncampError."""
        return await self._in_thread(
            lambda: list(self._session(Recorder(), self._settings(namespace)).pages(method, **fields))
        )

    async def rows(self, method: Operation[Any, Any], namespace: str = "", **fields: Any) -> list[Any]:
        """The objects of all pages. Raises: EncampError."""
        return [row for page in await self.pages(method, namespace, **fields) for row in payload(page)]

    async def permitted_rows(self, method: Operation[Any, Any], namespace: str, **fields: Any) -> list[Any]:
        """Like `rows`, but nothing if the token may not read these."""
        try:
            return await self.rows(method, namespace, **fields)
        except PermissionDenied:
            return []

    async def _in_thread[A](self, asking: Callable[[], A]) -> A:
        """The connection is not used again after an error of the network."""

        def work() -> A:
            try:
                return asking()
            except Unavailable, DeadlineExceeded:
                self._forget()
                raise

        return await asyncio.get_running_loop().run_in_executor(self._threads, work)

    def _forget(self) -> None:
        held, self._mine.held = getattr(self._mine, "held", None), None
        if held is not None:
            self._open.discard(held[1])
            held[1].close()

    def close(self) -> None:
        """Close all connections. If an agent does not respond, a thread goes on waiting for it."""
        self._threads.shutdown(wait=False, cancel_futures=True)
        closing = threading.Thread(target=self._close_when_idle, name="closing")
        closing.start()
        closing.join(_CLOSE_S)

    def _close_when_idle(self) -> None:
        self._threads.shutdown()
        while self._open:
            self._open.pop().close()

    async def forward(
        self, destination: Destination, port: str, on_problem: Callable[[str], None]
    ) -> Forward:
        """Forward `[LOCAL:]REMOTE` in threads of this process, so that it ends with the UI. Raises: EncampError."""
        from daemon.cli.access.forward import Forward

        pair = port_pairs.parse(port)
        forward = Forward(
            self._settings(destination.namespace), Recorder(), destination, on_problem=on_problem
        )
        try:
            await asyncio.to_thread(forward.start, [pair])
        except BaseException:
            forward.close()
            raise
        return forward

    # ---- as processes ----

    def command(self, argv: Sequence[str], namespace: str = "") -> list[str]:
        """The arguments that run `encamp` with these settings as a process."""
        mine = self.settings
        namespace = namespace or (mine.namespace if mine.namespace != "*" else "")
        flags = [("-address", mine.address), ("-key-file", mine.key_file), ("-region", mine.region)]
        flags += [("-namespace", namespace)]
        options = [arg for name, value in flags if value for arg in (name, value)]
        return python_command("daemon.cli.main", *options, *argv)

    def environment(self) -> dict[str, str]:
        """The environment of such a process. The token is there, because other users can read arguments."""
        tls = {f"ENCAMP_{TLS_OPTIONS[name][0]}": value for name, value in self.settings.tls.items()}
        # the user may have switched to another cluster than the one that the environment describes
        kept = {name: value for name, value in os.environ.items() if name not in _CONNECTION_VARIABLES}
        return {**kept, **tls, "ENCAMP_TOKEN": self.settings.token, "ENCAMP_CONTEXT": "none"}

    async def follow(
        self, argv: Sequence[str], namespace: str = "", *, check: bool = False, secret: str = ""
    ) -> AsyncGenerator[list[str]]:
        """Lines of a command's output as they come, in batches; the process ends with the iteration.

        `check`: the result matters, so the process goes on when the terminal is closed or the UI is killed.
        `secret`: its standard input, because other users can read arguments.

        Raises: Failed with the last line, if `check` is set and the exit code is not 0.
        """
        env = {**self.environment(), "ENCAMP_CLI_FORCE_COLOR": "1"}
        command = self.command(argv, namespace)
        async with _running(command, env, detached=check, has_input=bool(secret)) as (process, output):
            if process.stdin is not None:
                process.stdin.write(secret.encode())
                process.stdin.close()
            rest, last = b"", b""
            while data := await output.read(1 << 16):
                *lines, rest = (rest + data).split(b"\n")
                rest = rest[-LINE_BYTES_MAX:]
                if lines:
                    last = lines[-1]
                    yield [line.decode(errors="replace") for line in lines]
            if rest:
                yield [rest.decode(errors="replace")]
            if check and (code := await process.wait()):
                raise Failed(click.unstyle(last.decode(errors="replace")), exit_code=code)


@asynccontextmanager
async def _running(
    command: Sequence[str], env: dict[str, str], *, detached: bool, has_input: bool
) -> AsyncIterator[tuple[asyncio.subprocess.Process, asyncio.StreamReader]]:
    """A process and its output. The process ends with the block."""
    relay, process, stdout = None, None, asyncio.subprocess.PIPE
    try:
        with ExitStack() as pipe:
            if detached:
                stdin, stdout = os.pipe()
                pipe.callback(os.close, stdin)
                pipe.callback(os.close, stdout)
                relay = await asyncio.create_subprocess_shell(
                    _RELAY,
                    stdin=stdin,
                    stdout=asyncio.subprocess.PIPE,
                    stderr=asyncio.subprocess.STDOUT,
                    limit=LINE_BYTES_MAX,
                    start_new_session=True,
                )
            process = await asyncio.create_subprocess_exec(
                *command,
                stdin=asyncio.subprocess.PIPE if has_input else asyncio.subprocess.DEVNULL,
                stdout=stdout,
                stderr=asyncio.subprocess.STDOUT,
                env=env,
                limit=LINE_BYTES_MAX,
                # a terminal sends SIGHUP only within its own session
                start_new_session=detached,
            )
        output = (relay or process).stdout
        assert output is not None
        yield process, output
    finally:
        if process is not None:
            await _terminate(process, os.kill)
        if relay is not None:
            await _terminate(relay, os.killpg)


async def _terminate(process: asyncio.subprocess.Process, kill: Callable[[int, int], None]) -> None:
    if process.returncode is None:
        # `terminate` would reap a process that has just ended, and asyncio would log that it is missing
        with suppress(ProcessLookupError):
            kill(process.pid, signal.SIGTERM)
    await process.wait()


def _split(argv: Sequence[str]) -> tuple[Entry, Sequence[str]]:
    """The command that these arguments begin with, and its arguments."""
    for length in range(min(4, len(argv)), 0, -1):
        path = " ".join(argv[:length])
        for entry in TABLE:
            if entry.path == path and entry.target:
                return entry, argv[length:]
    raise Failed(f"there is no command {' '.join(argv[:2])!r}")
