"""All plugins that run in processes of their own, on a thread with its own event loop.

Theory: the agent, its drivers and its fingerprinters use event loops and threads of their own, and all of them ask
plugins. `here` and `wait_for` bring their calls to this loop. What a plugin brings is recorded on disk. So the tasks of
a plugin that does not load any more, or was removed, stay known: its driver exists, does not work, and says why, until
the plugin is back. A node that has tasks must be heard again before the servers give them up: its start waits only
briefly for plugins (`hurry`), and those that are late are asked again afterwards.
"""

import asyncio
import concurrent.futures
import logging
import shutil
import threading
import time
from collections.abc import Collection, Coroutine, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from plugins import packages
from plugins.common import DriverError
from plugins.hosts.answers import Answers
from plugins.hosts.calls import LOAD_S, Description, DriverFacts
from plugins.hosts.deadline import EXTENDED_MAX
from plugins.hosts.process import PluginProcess
from plugins.hosts.schema import ANYTHING
from plugins.loops import keep_running
from plugins.private import private_directory, replace_private_file, stored_json

#: the directory of the records in the agent's data_dir.
RECORDS = "plugins"
_STOP_S = 10.0
#: seconds to wait for a plugin that has been here before.
_KNOWN_S = 5.0
#: seconds that a start in a hurry waits for all plugins together, and the least that one of its questions gets.
_HURRY_S, _QUESTION_S = 4.0, 1.0


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """What a plugin brought when it last worked, and the value of its entry point."""

    value: str
    description: Description


def _names(description: Description) -> set[str]:
    """The names by which the agent's configuration gives settings to what a plugin brings."""
    return {each.name for each in description.drivers} | {each.name for each in description.devices}


def remembered(directory: Path, name: str) -> Description | None:
    """What the plugin with this driver or device plugin brought when it last worked, also if it is gone now."""
    records = (stored_json(path, Record) for path in sorted(directory.glob("*.json")))
    return next((each.description for each in records if each and name in _names(each.description)), None)


class HostedPlugin:
    """One plugin: its process, and what that may ask of the agent."""

    def __init__(self, hosts: Hosts, process: PluginProcess, answers: Answers, record: Record | None) -> None:
        self.hosts = hosts
        self.process = process
        self.answers = answers
        self._record = record
        #: it was no longer installed when the agent started.
        self.is_removed = False
        self.had_own_folder = packages.folder_of(process.name) is not None
        #: the data directory of each of its drivers.
        self.data_dirs: list[Path] = []

    @property
    def is_uninstalled(self) -> bool:
        """It was removed before the agent started, or by `plugin remove` since."""
        return self.is_removed or (self.had_own_folder and packages.folder_of(self.process.name) is None)

    @property
    def description(self) -> Description:
        """What it brings, or brought when it last worked. A plugin that never did counts as a driver of its own name,
        so that people see what is wrong with it."""
        if self.process.generation:
            return self.process.description
        if self._record is not None:
            return self._record.description
        unknown = DriverFacts(name=self.process.name, task_config=ANYTHING, plugin_config=ANYTHING)
        return Description(drivers=(unknown,))

    async def in_time[T](self, question: Coroutine[Any, Any, T]) -> T:
        """The answer to a question that the agent's start waits for. Raises: DriverError when it cannot wait longer."""
        due_s = self.hosts.due_s
        try:
            async with asyncio.timeout(None if due_s is None else max(_QUESTION_S, due_s - time.monotonic())):
                return await question
        except TimeoutError:
            why = self.process.problem or "did not respond in time while the agent started"
            raise DriverError(f"plugin {self.process.name!r} {why}", recoverable=True) from None


class Hosts:
    """The processes of the plugins. `directory` has their records; `close` ends them all. `configured`: the names of
    the `plugin` blocks in the agent's configuration; a removed plugin is not forgotten while one is for it."""

    def __init__(self, directory: Path, logger: logging.Logger, configured: Collection[str] = ()) -> None:
        self._configured = configured
        self._directory = directory
        self._logger = logger
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="encamp-plugins", daemon=True)
        self._owners: list[asyncio.Task[None]] = []
        self._opened: dict[str, HostedPlugin] = {}
        # a signal cancels the agent's start, but not the thread in which that start has called `open`
        self._opening = threading.Lock()
        self._closing: concurrent.futures.Future[None] = concurrent.futures.Future()
        #: until when a start in a hurry waits for plugins, on the monotonic clock; None: there is no hurry.
        self.due_s: float | None = None

    @contextmanager
    def hurry(self, is_needed: bool = True) -> Iterator[None]:
        """Within this block all plugins together get only a few seconds to load and to say what they find."""
        self.due_s = time.monotonic() + _HURRY_S if is_needed else None
        try:
            yield
        finally:
            self.due_s = None

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        try:
            self._loop.run_forever()
        finally:
            self._loop.close()

    def _read(self, name: str) -> Record | None:
        return stored_json(self._directory / f"{name}.json", Record)

    def _write(self, name: str, record: Record) -> None:
        try:
            private_directory(self._directory)
            replace_private_file(self._directory / f"{name}.json", msgspec.json.encode(record))
        except OSError as error:
            self._logger.warning("the description of plugin %s could not be stored: %s", name, error)

    def open(self, installed: dict[str, str]) -> dict[str, HostedPlugin]:
        """Start the processes of these plugins (name -> value of the entry point), and keep them running. Those that
        are recorded and not installed any more are tried, too: they may have left tasks, and may come back.

        Waits until each has said what it brings, or has failed. Takes a limited time. Returns no plugin once `close`
        has been called.
        """
        with self._opening:
            if self._closing.done():
                return {}
            self._opened = self._load(installed)
            return self._opened

    def _load(self, installed: dict[str, str]) -> dict[str, HostedPlugin]:
        records = {path.stem: self._read(path.stem) for path in self._directory.glob("*.json")}
        removed = {name: each.value for name, each in records.items() if each and name not in installed}
        if (installed or removed) and not self._thread.is_alive():
            self._thread.start()
        plugins = {name: self._begin(name, value) for name, value in {**removed, **installed}.items()}
        began_s = time.monotonic()
        for name, plugin in plugins.items():
            plugin.is_removed = name in removed
            # with a record the node need not wait long for a plugin that hangs
            limit_s = EXTENDED_MAX * LOAD_S if records.get(name) is None else _KNOWN_S
            if self.due_s is not None:
                limit_s = self.due_s - _QUESTION_S - began_s
            self._wait_until_loaded(plugin, max(0.0, began_s + limit_s - time.monotonic()))
            if self._closing.done():
                return {}
            record = Record(value=plugin.process.value, description=plugin.description)
            if not plugin.is_removed and record != records.get(name):
                self._write(name, record)
        return plugins

    def _wait_until_loaded(self, plugin: HostedPlugin, timeout_s: float) -> None:
        """The wait also ends when the plugin fails, and when `close` is called."""
        outcome = asyncio.run_coroutine_threadsafe(plugin.process.first_outcome(), self._loop)
        concurrent.futures.wait([outcome, self._closing], timeout_s, concurrent.futures.FIRST_COMPLETED)
        outcome.cancel()

    def _begin(self, name: str, value: str) -> HostedPlugin:
        answers = Answers()
        process = PluginProcess(name, value, self._logger.getChild(name), answers.handle)

        async def own() -> None:
            self._owners.append(
                asyncio.create_task(keep_running("plugin", process.run, of=name), name=f"plugin {name}")
            )

        self.wait_for(own(), _STOP_S)
        return HostedPlugin(self, process, answers, self._read(name))

    def wait_for[T](self, work: Coroutine[Any, Any, T], timeout_s: float) -> T:
        """Run something on this loop from a thread without one. Raises: what it raises; TimeoutError."""
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result(timeout_s)
        except TimeoutError:
            future.cancel()
            raise

    async def here[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run something on this loop from another one. Cancelling it cancels the work."""
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    @property
    def is_closed(self) -> bool:
        return self._loop.is_closed()

    def cache_of(self, plugin: HostedPlugin) -> Path:
        """Beside the records, whose directory tasks cannot enter."""
        return self._directory.with_name("plugin-cache") / plugin.process.name

    def _forget(self, plugin: HostedPlugin) -> None:
        (self._directory / f"{plugin.process.name}.json").unlink(missing_ok=True)
        shutil.rmtree(self.cache_of(plugin), ignore_errors=True)
        for data_dir in plugin.data_dirs:
            # what a driver has stored there may be the data of its tasks
            with suppress(OSError):
                data_dir.rmdir()

    def _forget_unused(self, drivers_in_use: Collection[str]) -> None:
        needed = {*drivers_in_use, *self._configured}
        for plugin in self._opened.values():
            if plugin.is_uninstalled and needed.isdisjoint(_names(plugin.description)):
                self._forget(plugin)

    def close(self, drivers_in_use: Collection[str] | None = None) -> None:
        """End all plugins; their tasks continue. Takes a limited time.

        A removed plugin is forgotten if it has none of the `drivers_in_use`. If those are unknown, all records stay.
        """
        if not self._closing.done():
            self._closing.set_result(None)
        with self._opening:
            is_running = self._thread.is_alive()
        if not is_running:
            self._loop.close()
            return
        for name, plugin in self._opened.items():
            record = Record(value=plugin.process.value, description=plugin.description)
            if record != self._read(name) and plugin.process.generation:
                self._write(
                    name, record
                )  # it has loaded after the agent's start, and is used from the next one on
        if drivers_in_use is not None:
            self._forget_unused(drivers_in_use)

        async def end() -> None:
            for owner in self._owners:
                owner.cancel()
            if self._owners:
                await asyncio.wait(self._owners, timeout=_STOP_S)

        with suppress(TimeoutError):
            self.wait_for(end(), 2 * _STOP_S)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(_STOP_S)
