"""Tells a running task of new files, by a signal or a script. What goes wrong becomes an event."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Literal

from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.template import Template
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from plugins.driver import DriverError, ExecIO


class ChangeNotifier:
    """For one attempt of a task. `tell` adds an event to the task."""

    def __init__(
        self,
        name: str,
        driver: RemoteDriver,
        task_id: str,
        *,
        tell: Callable[[str], None],
        feed: Callable[[i.AllocInput], None],
        now_ns: Callable[[], int],
    ) -> None:
        self._name = name
        self._driver = driver
        self._task_id = task_id
        self._tell = tell
        self._feed = feed
        self._now_ns = now_ns

    async def signal(self, signal: str, why: str) -> None:
        """Send a signal; by default SIGHUP."""
        name = signal.upper() or "SIGHUP"
        try:
            await self._driver.signal(self._task_id, name)
        except (DriverError, TimeoutError, EncampError) as error:
            self._tell(f"The task was not told of new files: {name} was not sent: {error}")
            return
        event = task_events.signaling(self._now_ns(), name, why)
        self._feed(i.ForTask(task=self._name, input=i.Note(event=event)))

    async def run_scripts(self, templates: Iterable[Template]) -> None:
        """Run each script once."""
        for script in dict.fromkeys(
            each.change_script for each in templates if each.change_script is not None
        ):
            argv = [script.command, *script.args]
            why = ""
            try:
                async with asyncio.timeout(script.timeout_ns / NS_PER_S):
                    result = await self._driver.exec(self._task_id, argv, tty=False, io=_Quiet())
                if not result.successful:
                    why = result.error or f"exit code {result.exit_code}"
            except TimeoutError:
                why = f"it took longer than {script.timeout_ns / NS_PER_S:g} s"
            except (DriverError, EncampError) as error:
                why = str(error)
            if not why:
                self._tell(f"The script {script.command} has run")
                continue
            self._tell(f"The script {script.command} has failed: {why}")
            if script.fail_on_error:
                self._feed(i.Unwell(task=self._name, reason=f"The script {script.command} has failed: {why}"))


class _Quiet(ExecIO):
    """No input, and nobody who reads the output."""

    async def stdin(self) -> AsyncIterator[bytes]:
        """Nothing."""
        nothing: tuple[bytes, ...] = ()
        for each in nothing:
            yield each

    async def output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        """Drop it."""

    async def resizes(self) -> AsyncIterator[tuple[int, int]]:
        """Nothing."""
        nothing: tuple[tuple[int, int], ...] = ()
        for each in nothing:
            yield each
