"""The commands that may change something. Each runs once and to its end, whichever page the user looks at."""

import asyncio
import shlex
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager

from daemon.model.errors import Conflict
from tui.commands import Failed, Runner

_RUNNING_MAX, _ENDED_MAX, _LINES_MAX = 20, 20, 10_000


def _without_values(argv: Sequence[str]) -> list[str]:
    """The history must not keep the secrets of a typed command."""
    if tuple(argv[:2]) not in (("env", "set"), ("var", "put")):
        return list(argv)
    return [f"{word.partition('=')[0]}=..." if "=" in word and word[0] != "-" else word for word in argv]


class Run:
    """One command as a process, with its output."""

    def __init__(self, argv: Sequence[str], namespace: str) -> None:
        self.argv = tuple(argv)
        self.namespace = namespace
        self.title = shlex.join(_without_values(argv))
        if namespace not in ("", "default"):
            self.title += f" (in {namespace})"
        self.lines: deque[str] = deque(maxlen=_LINES_MAX)
        #: its lines are wrapped, and the last stays visible. Those of a typed command may be a table.
        self.is_prose = False
        #: how it has ended; "" while it runs.
        self.result = ""
        #: called with new lines, and without any at its end.
        self.listeners: list[Callable[[list[str]], None]] = []
        self._task: asyncio.Task[object] | None = None

    async def execute(self, runner: Runner, secret: str = "") -> None:
        """`secret`: its standard input. Raises: Failed."""
        self._task = asyncio.current_task()
        result = "interrupted"
        try:
            async with aclosing(
                runner.follow(self.argv, self.namespace, check=True, secret=secret)
            ) as batches:
                async for lines in batches:
                    self._add(lines)
            result = "done"
        except Failed as error:
            result = f"failed with exit code {error.details['exit_code']}"
            raise
        except (OSError, ValueError) as error:
            result = "not started"
            raise Failed(str(error)) from error
        finally:
            self.result = result
            self._add([])

    def interrupt(self) -> None:
        if self._task is not None and not self.result:
            self._task.cancel()

    def _add(self, lines: list[str]) -> None:
        self.lines += lines
        for listener in self.listeners:
            listener(lines)


class Runs:
    """Owned by the application."""

    def __init__(self) -> None:
        #: the newest first.
        self.all: list[Run] = []
        self._actions: list[str] = []

    @property
    def unfinished(self) -> list[str]:
        """What the end of the program would interrupt."""
        return [run.title for run in self.all if not run.result] or self._actions

    def add(self, argv: Sequence[str], namespace: str = "") -> Run:
        """Raises: Conflict."""
        if len(self.unfinished) >= _RUNNING_MAX:
            raise Conflict(f"{_RUNNING_MAX} commands are still running; wait for one, or interrupt it")
        forgotten = [run for run in self.all if run.result][_ENDED_MAX:]
        self.all = [Run(argv, namespace), *(run for run in self.all if run not in forgotten)]
        return self.all[0]

    @contextmanager
    def action(self, label: str) -> Iterator[None]:
        """Surrounds a change that needs no process of its own."""
        self._actions.append(label)
        try:
            yield
        finally:
            self._actions.remove(label)
