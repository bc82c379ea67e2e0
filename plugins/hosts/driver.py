"""A driver whose plugin runs in a process of its own.

Theory: this object has the driver's interface, and passes every call on. It keeps the handles of the tasks. When the
plugin had to be started again, the driver is made anew there, and takes its tasks back, before the next call reaches
it. So a task's end is waited for across any number of restarts. While the plugin is away, calls fail with an error that
says so and may be repeated. A task that the supervisor runs does not depend on its plugin: when that is away or has a
fault, the supervisor tells the task's end, stops it and removes it.
"""

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, ClassVar, cast

import msgspec

from plugins.common import DriverError, ExitResult, TaskNotFound
from plugins.configblock import decode
from plugins.driver import (
    Attachment,
    Driver,
    DriverContext,
    DriverEvent,
    ExecIO,
    Fingerprint,
    TaskConfig,
    TaskHandle,
    TaskStats,
)
from plugins.hosts.calls import DriverFacts, Setting
from plugins.hosts.channel import Channel, ChannelLost, Unexpected, WrongAnswer
from plugins.hosts.hosts import HostedPlugin
from plugins.hosts.schema import type_of
from plugins.hosts.settings import CommonSettings, split
from plugins.supervisor.commands import signal_number
from plugins.supervisor.users import check_allowed, find_account
lazy from plugins.supervisor.attached import start_attached

#: seconds that a call waits for a plugin that is being started.
_PATIENCE_S = 5.0
#: seconds that `stop` may take beyond the task's own time, before the supervisor stops the task.
_STOP_GRACE_S = 10.0


class PluginFailed(DriverError):
    """The plugin has given no answer that its interface allows. This says nothing about the task."""


class PluginAway(PluginFailed):
    """The plugin's process does not work now. The call may be repeated."""

    def __init__(self, message: str) -> None:
        super().__init__(message, recoverable=True)


class HostedDriver(Driver):
    """One driver of a plugin in another process. `plugins.manager` makes a class of it for each such driver."""

    plugin: ClassVar[HostedPlugin]
    facts: ClassVar[DriverFacts]

    def __init__(self, context: DriverContext) -> None:
        super().__init__(context)
        self._handles: dict[str, TaskHandle] = {}
        #: tasks that the plugin did not find after a new start, and its words.
        self._lost: dict[str, str] = {}
        #: tasks that the plugin has yet to take back.
        self._untaken: set[str] = set()
        #: the plugin's start for which the driver was made there.
        self._made_for = 0
        self._making = asyncio.Lock()
        self.plugin.answers.emit[self.name] = context.emit
        self.plugin.data_dirs.append(context.data_dir)
        schema = self.facts.plugin_config
        common, self._own_config = split(context.config, type_of(schema) if schema is not None else None)
        self._settings = decode(CommonSettings, common)

    # everything below runs on the loop of the plugins

    async def _channel(self, patience_s: float = _PATIENCE_S) -> Channel:
        """The way to the driver, which exists there and knows its tasks. Raises: PluginAway."""
        process = self.plugin.process
        if process.channel is None:
            await process.next_change(patience_s)
        async with self._making:
            if process.channel is None:
                raise PluginAway(f"plugin {process.name!r} {process.problem}")
            if self._made_for != process.generation:
                await self._make(process.channel)
                self._made_for = process.generation
            return process.channel

    async def _make(self, channel: Channel) -> None:
        context, process = self.context, self.plugin.process
        if all(each.name != self.name for each in process.description.drivers):
            raise PluginAway(
                f"plugin {process.name!r} is running, but has no driver {self.name!r}: restart the "
                "agent to use its current drivers"
            )
        setting = Setting(
            node_id=context.node_id,
            node_name=context.node_name,
            data_dir=str(context.data_dir),
            alloc_dir=str(context.alloc_dir or ""),
            cache_dir=str(self.plugin.hosts.cache_of(self.plugin)),
            config=self._own_config,
            dev=context.dev,
            supervisor=str(context.supervisor.directory) if context.supervisor is not None else "",
        )
        await self._send(channel, "make", type(None), setting)
        self._untaken = set(self._handles)
        for task_id in list(self._handles):
            try:
                await self._take_back(channel, task_id)
            except PluginAway:
                raise
            except DriverError as error:
                # one task must not keep the driver from all others; its next call tries again
                self._tell_out_of_reach(task_id, error)

    async def _take_back(self, channel: Channel, task_id: str) -> None:
        """Let the plugin recover a task that it does not know yet. Raises: DriverError, except TaskNotFound."""
        if task_id not in self._untaken:
            return
        try:
            await self._send(channel, "recover", type(None), self._handles[task_id])
            self.context.emit(DriverEvent(task_id=task_id, message="The plugin has reattached to the task"))
        except TaskNotFound as error:
            self._lost[task_id] = error.message
        self._untaken.discard(task_id)

    def _tell_out_of_reach(self, task_id: str, why: DriverError) -> None:
        self.context.emit(
            DriverEvent(
                task_id=task_id,
                message=f"The task keeps running, but its plugin is unreachable: {why.message}",
            )
        )

    async def _send[T](self, channel: Channel, call: str, answer: type[T], *arguments: Any) -> T:
        """Raises: what the driver raises, as its interface says; PluginAway."""
        name = self.plugin.process.name
        try:
            found: T = await channel.call(call, answer, self.name, *arguments)
            return found
        except ChannelLost:
            while self.plugin.process.channel is channel:
                await self.plugin.process.next_change()
            problem = self.plugin.process.problem or "was started again"
            raise PluginAway(f"plugin {name!r} {problem} (during `{call}`)") from None
        except (WrongAnswer, Unexpected) as error:
            raise PluginFailed(f"plugin {name!r} has a bug: {error} (in `{call}`)") from None

    async def _ask[T](self, call: str, answer: type[T], *arguments: Any) -> T:
        return await self._send(await self._channel(), call, answer, *arguments)

    async def _ask_about[T](self, task_id: str, call: str, answer: type[T], *arguments: Any) -> T:
        """A call for one task, which the plugin takes back first if it has not yet."""
        channel = await self._channel()
        await self._take_back(channel, task_id)
        if call == "wait" and task_id in self._lost:
            raise TaskNotFound(self._lost[task_id])
        return await self._send(channel, call, answer, task_id, *arguments)

    async def _start(self, task: TaskConfig) -> TaskHandle:
        handle = await self._ask("start", TaskHandle, task)
        if (handle.driver, handle.task_id) != (self.name, task.id):
            raise DriverError(
                f"plugin {self.plugin.process.name!r} has a bug: it returned a handle of another task"
            )
        self._forget(task.id)
        self._handles[task.id] = handle
        return handle

    def _forget(self, task_id: str) -> None:
        self._handles.pop(task_id, None)
        self._lost.pop(task_id, None)
        self._untaken.discard(task_id)

    async def _recover(self, handle: TaskHandle) -> None:
        try:
            await self._ask("recover", type(None), handle)
            self._forget(handle.task_id)
        except PluginFailed as failed:
            if not await self._is_supervised(handle.task_id):
                # the task may still run: to give it up would start a second copy
                raise PluginAway(failed.message) from None
            # the supervisor can end it, and says when it has ended
            self._tell_out_of_reach(handle.task_id, failed)
            self._lost.pop(handle.task_id, None)
            self._untaken.add(handle.task_id)
        self._handles[handle.task_id] = handle

    async def _wait(self, task_id: str) -> ExitResult:
        process = self.plugin.process
        while True:
            generation = process.generation
            try:
                return await self._ask_about(task_id, "wait", ExitResult)
            except PluginAway:
                pass
            except PluginFailed:
                if not await self._is_supervised(task_id):
                    raise
            # the task goes on meanwhile
            is_back = process.channel is not None and process.generation != generation
            if not is_back and (ended := await self._end_without_plugin(task_id)) is not None:
                return ended

    async def _end_without_plugin(self, task_id: str) -> ExitResult | None:
        """Wait for the plugin's next change, or for the end of a task that the supervisor runs."""
        process, supervisor = self.plugin.process, self.context.supervisor
        back = asyncio.ensure_future(process.next_change())
        waits: list[asyncio.Future[Any]] = [back]
        if supervisor is not None:
            waits.append(asyncio.ensure_future(supervisor.wait(task_id)))
        try:
            while not back.done():
                done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
                for each in done - {back}:
                    if each.exception() is None:
                        return cast(ExitResult, each.result())
                    waits.remove(each)  # the supervisor does not have it
            return None
        finally:
            for each in waits:
                each.cancel()
            await asyncio.wait(waits)

    async def _stop(self, task_id: str, signal: str, timeout_s: float) -> None:
        asking = asyncio.ensure_future(self._ask_about(task_id, "stop", type(None), signal, timeout_s))
        try:
            await asyncio.wait([asking], timeout=timeout_s + _STOP_GRACE_S)
            has_failed = not asking.done() or isinstance(asking.exception(), PluginFailed)
            if has_failed and self.context.supervisor is not None and await self._is_supervised(task_id):
                await self.context.supervisor.stop(task_id, signal_number(signal or "SIGTERM"), timeout_s)
            else:
                await asking
        finally:
            asking.cancel()
            await asyncio.gather(asking, return_exceptions=True)

    async def _is_supervised(self, task_id: str) -> bool:
        supervisor = self.context.supervisor
        return supervisor is not None and task_id in [task.id for task in await supervisor.list()]

    async def _destroy(self, task_id: str) -> None:
        try:
            await self._ask_about(task_id, "destroy", type(None))
        except PluginFailed as failed:
            # a plugin that is away may clean up when it is back; one with a fault would fail again
            is_done = not isinstance(failed, PluginAway) and await self._is_supervised(task_id)
            if self.context.supervisor is not None:
                await self.context.supervisor.destroy(task_id)
            if not (is_done or self.plugin.is_removed):
                raise
        self._forget(task_id)

    async def _exec(
        self,
        task_id: str,
        argv: list[str],
        tty: bool,
        io: ExecIO,
        env: dict[str, str] | None,
        loop: asyncio.AbstractEventLoop,
    ) -> ExitResult:
        with self.plugin.answers.caller(io, loop) as number:
            return await self._ask_about(task_id, "exec", ExitResult, argv, tty, number, env)

    # the driver's interface, for any loop

    async def fingerprint(self) -> Fingerprint:
        """What the driver says, or what is wrong with its plugin."""
        if not self._settings.enabled:
            return Fingerprint(health="undetected", description="disabled in the agent's configuration")

        async def ask() -> Fingerprint:
            found = await self._send(await self._channel(0), "fingerprint", Fingerprint)
            problem = self.plugin.process.lately
            if found.health != "healthy" or found.description or not problem:
                return found
            return msgspec.structs.replace(found, description=f"Healthy again: its plugin {problem}")

        try:
            return await self.plugin.hosts.here(self.plugin.in_time(ask()))
        except DriverError as error:
            return Fingerprint(health="unhealthy", description=error.message)

    async def next_change(self) -> None:
        """Wait until the plugin's process works again, or does not work any more."""
        await self.plugin.hosts.here(self.plugin.process.next_change())

    async def start(self, task: TaskConfig) -> TaskHandle:
        settings = self._settings
        if not settings.enabled:
            raise DriverError(f"driver {self.name!r} is disabled in the configuration of this agent")
        if settings.denied_host_uids or settings.denied_host_gids:
            account = find_account(task.user or str(os.geteuid()))
            check_allowed(self.name, account, settings.denied_host_uids, settings.denied_host_gids)
        return await self.plugin.hosts.here(self._start(task))

    @classmethod
    def takes_one_off_runs(cls) -> bool:
        return cls.facts.takes_one_off_runs

    async def start_attached(self, task: TaskConfig) -> tuple[TaskHandle, Attachment]:
        return await start_attached(self.start, task, self.context.data_dir)

    async def recover(self, handle: TaskHandle) -> None:
        """Take over a running task again."""
        await self.plugin.hosts.here(self._recover(handle))

    async def held(self) -> Sequence[str]:
        """Ids of all tasks in this driver."""
        return await self.plugin.hosts.here(self.plugin.in_time(self._ask("held", list[str])))

    async def wait(self, task_id: str) -> ExitResult:
        """Wait for the end of the task, however often the plugin is started again meanwhile."""
        return await self.plugin.hosts.here(self._wait(task_id))

    async def stop(self, task_id: str, signal: str, timeout_s: float) -> None:
        await self.plugin.hosts.here(self._stop(task_id, signal, timeout_s))

    async def destroy(self, task_id: str) -> None:
        """Remove everything that is left of a task."""
        await self.plugin.hosts.here(self._destroy(task_id))

    async def signal(self, task_id: str, signal: str) -> None:
        await self.plugin.hosts.here(self._ask_about(task_id, "signal", type(None), signal))

    async def stats(self, task_id: str) -> TaskStats:
        """Resource usage of a task."""
        return await self.plugin.hosts.here(self._ask_about(task_id, "stats", TaskStats))

    async def cgroups_to_freeze(self, task_id: str) -> list[str]:
        """What the node freezes for a backup."""
        return await self.plugin.hosts.here(self._ask_about(task_id, "cgroups_to_freeze", list[str]))

    async def exec(
        self, task_id: str, argv: list[str], *, tty: bool, io: ExecIO, env: dict[str, str] | None = None
    ) -> ExitResult:
        """Run a command in a task."""
        loop = asyncio.get_running_loop()
        return await self.plugin.hosts.here(self._exec(task_id, argv, tty, io, env, loop))

    async def close(self) -> None:
        """Let the plugin release what it holds in its process."""

        async def release() -> None:
            channel = self.plugin.process.channel
            if channel is not None and self._made_for:
                self._made_for = 0
                with suppress(DriverError):
                    await self._send(channel, "release", type(None))

        await self.plugin.hosts.here(release())


class _AnyConfig(msgspec.Struct, forbid_unknown_fields=True):
    """Stands for a struct that only the plugin has: its blocks are checked with a schema."""


def hosted_driver(plugin: HostedPlugin, facts: DriverFacts) -> type[HostedDriver]:
    """The class for one driver of a plugin."""
    fields = {
        "name": facts.name,
        "capabilities": facts.capabilities,
        "task_config": _AnyConfig,
        "plugin": plugin,
        "facts": facts,
    }
    return type("HostedDriver", (HostedDriver,), fields)
