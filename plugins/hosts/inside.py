"""The plugin's side: carries out the agent's calls to its drivers and fingerprinters."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable
from inspect import isawaitable
from pathlib import Path
from typing import Any, Literal

import msgspec

from plugins.device import DeviceContext, DevicePlugin
from plugins.driver import Driver, DriverContext, DriverEvent, ExecIO, ExitResult, TaskConfig, TaskHandle
from plugins.fingerprint.base import ProbeContext, ProbeResult
from plugins.hosts.calls import Description, DeviceFacts, DriverFacts, ProbeFacts, ProbeRequest, Setting
from plugins.hosts.channel import Channel, ChannelLost
from plugins.hosts.schema import describe
from plugins.manager import PluginManager
from plugins.supervisor.client import SupervisorClient

_CLOSE_S = 2.0
#: progress events that have not been sent yet. A driver that tells more loses them.
_EVENTS_MAX = 100

#: the arguments of each call; those of a driver begin with its name.
_FORMS: dict[str, Any] = {
    "describe": tuple[()],
    "ping": tuple[()],
    "close": tuple[()],
    "make": tuple[str, Setting],
    "release": tuple[str],
    "probe": tuple[str, ProbeRequest],
    "make_devices": tuple[str, dict[str, Any]],
    "devices_fingerprint": tuple[str],
    "devices_reserve": tuple[str, list[str]],
    "devices_statistics": tuple[str],
    "fingerprint": tuple[str],
    "start": tuple[str, TaskConfig],
    "recover": tuple[str, TaskHandle],
    "held": tuple[str],
    "wait": tuple[str, str],
    "stop": tuple[str, str, str, float],
    "destroy": tuple[str, str],
    "signal": tuple[str, str, str],
    "stats": tuple[str, str],
    "cgroups_to_freeze": tuple[str, str],
    "exec": tuple[str, str, list[str], bool, int, dict[str, str] | None],
}


def description_of(plugins: PluginManager) -> Description:
    """What the loaded plugins bring."""
    drivers = [
        DriverFacts(
            name=name,
            capabilities=kind.capabilities,
            task_config=describe(kind.task_config),
            plugin_config=describe(kind.plugin_config) if kind.plugin_config is not None else None,
            takes_one_off_runs=kind.takes_one_off_runs(),
        )
        for name, kind in plugins.drivers().items()
    ]
    probes = [ProbeFacts(name=kind.name, period_s=kind.period_s) for kind in plugins.fingerprinters()]
    devices = [
        DeviceFacts(
            name=name, plugin_config=describe(kind.plugin_config) if kind.plugin_config is not None else None
        )
        for name, kind in plugins.devices().items()
    ]
    return Description(drivers=tuple(drivers), probes=tuple(probes), devices=tuple(devices))


class Inside:
    """The drivers and fingerprinters of one plugin, in its own process."""

    def __init__(self, plugins: PluginManager) -> None:
        self._description = description_of(plugins)
        self._kinds = plugins.drivers()
        self._probes = {kind.name: kind for kind in plugins.fingerprinters()}
        self._device_kinds = plugins.devices()
        self._drivers: dict[str, Driver] = {}
        self._devices: dict[str, DevicePlugin] = {}
        self._supervisor: SupervisorClient | None = None
        self._events: dict[asyncio.Task[None], None] = {}
        self.channel: Channel

    async def handle(self, name: str, body: bytes) -> Any:
        """Carry out one call."""
        arguments = msgspec.msgpack.decode(body, type=_FORMS[name])
        own = getattr(self, f"_{name}", None)
        if own is not None:
            return await own(*arguments)
        # the other calls are those of `Driver` and `DevicePlugin`, after the object's name
        first, *rest = arguments
        prefix, _, name_there = name.rpartition("_")
        answer = getattr((self._devices if prefix else self._drivers)[first], name_there)(*rest)
        if not isawaitable(answer):
            raise TypeError(f"`{name}` must be an `async def`")
        return await answer

    async def _describe(self) -> Description:
        return self._description

    async def _ping(self) -> None:
        """The answer alone says that this process works."""

    async def _make(self, name: str, setting: Setting) -> None:
        """Make the driver object."""
        supervisor = await self._supervisor_of(Path(setting.supervisor)) if setting.supervisor else None
        loop = asyncio.get_running_loop()

        def emit(event: DriverEvent) -> None:
            loop.call_soon_threadsafe(self._tell, name, event)

        self._drivers[name] = self._kinds[name](
            DriverContext(
                node_id=setting.node_id,
                node_name=setting.node_name,
                data_dir=Path(setting.data_dir),
                alloc_dir=Path(setting.alloc_dir) if setting.alloc_dir else None,
                cache_dir=Path(setting.cache_dir) if setting.cache_dir else None,
                config=setting.config,
                dev=setting.dev,
                emit=emit,
                logger=logging.getLogger(f"encamp.driver.{name}"),
                supervisor=supervisor,
            )
        )

    async def _supervisor_of(self, directory: Path) -> SupervisorClient:
        """The node's supervisor, which only the agent starts. All drivers share the connection."""
        if self._supervisor is not None and self._supervisor.directory != directory:
            await self._supervisor.close()
            self._supervisor = None
        if self._supervisor is None:
            self._supervisor = await SupervisorClient.ensure(directory, may_start=False)
        return self._supervisor

    def _tell(self, name: str, event: DriverEvent) -> None:
        async def tell() -> None:
            try:
                await self.channel.call("event", type(None), name, event)
            except ChannelLost:
                pass  # the agent has ended

        if len(self._events) < _EVENTS_MAX:
            task = asyncio.create_task(tell(), name="event")
            self._events[task] = None
            task.add_done_callback(self._events.pop)

    async def _probe(self, name: str, request: ProbeRequest) -> ProbeResult:
        context = ProbeContext(data_dir=Path(request.data_dir), overrides=request.overrides)
        return await asyncio.to_thread(self._probes[name]().probe, context)

    async def _make_devices(self, name: str, config: dict[str, Any]) -> float:
        """Make the object of a device plugin. Returns the seconds between two fingerprints."""
        logger = logging.getLogger(f"encamp.device.{name}")
        made = self._devices[name] = self._device_kinds[name](DeviceContext(config=config, logger=logger))
        return float(made.period_s)

    async def _exec(
        self, name: str, task_id: str, argv: list[str], tty: bool, number: int, env: dict[str, str] | None
    ) -> ExitResult:
        io = _Caller(self.channel, number)
        return await self._drivers[name].exec(task_id, argv, tty=tty, io=io, env=env)

    async def _release(self, name: str) -> None:
        """Release what a driver holds, and after the last one the supervisor. Their tasks continue."""
        await _closed(self._drivers.pop(name).close())
        if not self._drivers and self._supervisor is not None:
            await _closed(self._supervisor.close())
            self._supervisor = None

    async def _close(self) -> None:
        """Release everything."""
        for name in list(self._drivers):
            await self._release(name)
        for plugin in self._devices.values():
            await _closed(plugin.close())


async def _closed(closing: Awaitable[None]) -> None:
    try:
        await asyncio.wait_for(closing, _CLOSE_S)
    except Exception as error:
        logging.getLogger("encamp.plugins").warning("could not close: %s", error or type(error).__name__)


class _Caller(ExecIO):
    """The caller of a command, who is on the other side of the channel."""

    def __init__(self, channel: Channel, number: int) -> None:
        self._channel = channel
        self._number = number

    async def stdin(self) -> AsyncIterator[bytes]:
        """Ask for one chunk after the other."""
        while True:
            chunk = await self._channel.call("stdin", bytes | None, self._number)
            if chunk is None:
                return
            yield chunk

    async def output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        """Send a chunk, and wait until the caller has taken it."""
        await self._channel.call("output", type(None), self._number, stream, bytes(data))

    async def resizes(self) -> AsyncIterator[tuple[int, int]]:
        """Ask for one size after the other."""
        while True:
            size = await self._channel.call("size", tuple[int, int] | None, self._number)
            if size is None:
                return
            yield size
