"""The devices of the node: what the device plugins find, and what tasks need to use it.

Theory: each plugin is asked at the start and then at its own interval. When its answer changes, the node registers
again, so that the scheduler chooses among the devices that there are. A plugin that fails, hangs or gives a wrong
answer counts as one without devices; the others are not affected. Tasks that have a device keep it. Before a task
starts, each plugin is asked once for all devices that the task has of it.

Not here: which task gets which device (daemon/scheduler/fit/unit_ask.py); when a device is free again
(daemon/node/runner/exclusive.py).
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial

from daemon.aio.scope import Scope
from daemon.api.devices import DeviceFigure, DeviceUsage
from daemon.model.node import DeviceInstance, NodeDevice
from daemon.model.resources import AllocatedDevice
from daemon.node.config import NodeConfig
from daemon.node.devices.remote import RemotePlugin
from daemon.node.machine import Machine
from plugins.device import Device, DeviceGroup, DevicePlugin, DeviceStats, DriverError, Reservation

log = logging.getLogger("encamp.node")

#: a plugin that has failed is asked more often, so that its devices can be used again soon.
_FAILED_PERIOD_S = 10.0


class DeviceManager:
    """The device plugins of the node. Owned by the node agent, and called on its loop."""

    def __init__(
        self,
        config: NodeConfig,
        kinds: Mapping[str, type[DevicePlugin]],
        machine: Machine,
        on_change: Callable[[], None],
    ) -> None:
        self._config = config
        self._kinds = kinds
        self._machine = machine
        self._on_change = on_change
        self._plugins: dict[str, RemotePlugin] = {}
        #: plugin -> what it found last.
        self._found: dict[str, tuple[DeviceGroup, ...]] = {}
        #: plugin -> why it has no answer, so that the log says it once.
        self._failures: dict[str, str] = {}
        #: plugin -> the first of its failures in a row, for the node's record.
        self.problems: dict[str, str] = {}

    async def start(self) -> None:
        """Start all plugins, and ask each of them once."""
        async with Scope("devices") as scope:
            for name, kind in sorted(self._kinds.items()):
                settings = self._config.plugin_config.get(name, {})
                plugin = self._plugins[name] = RemotePlugin(self._machine.driver_host(), kind, settings)
                plugin.start()
                scope.spawn(self._fingerprint(plugin), name)
            await scope.drain()

    async def run(self) -> None:
        """Ask all plugins for ever, each at its own interval."""
        async with Scope("devices") as scope:
            for plugin in self._plugins.values():
                scope.keep("devices", partial(self._watch, plugin), plugin.name)
            await scope.drain()

    async def _watch(self, plugin: RemotePlugin) -> None:
        while True:
            failed = self._failures.get(plugin.name)
            await asyncio.sleep(min(plugin.period_s, _FAILED_PERIOD_S) if failed else plugin.period_s)
            if await self._fingerprint(plugin):
                self._on_change()

    async def _fingerprint(self, plugin: RemotePlugin) -> bool:
        """Ask one plugin. True when its answer has changed, or it has begun or ceased to fail."""
        try:
            found, failure = await plugin.fingerprint(), ""
        except DriverError as error:
            found, failure = (), error.message
        if failure and failure != self._failures.get(plugin.name):
            log.warning("%s; until it responds, the node offers none of its devices", failure)
        self._failures[plugin.name] = failure
        is_news = bool(failure) != (plugin.name in self.problems)
        if failure:
            self.problems.setdefault(plugin.name, failure)
        else:
            self.problems.pop(plugin.name, None)
        if found == self._found.get(plugin.name, ()):
            return is_news
        self._found[plugin.name] = found
        log.info("device plugin %s found %s", plugin.name, _words(found))
        return True

    def _groups(self) -> dict[str, tuple[RemotePlugin, DeviceGroup]]:
        """All device groups by their names. If two plugins have the same group, it belongs to the first one."""
        groups: dict[str, tuple[RemotePlugin, DeviceGroup]] = {}
        for name, found in sorted(self._found.items()):
            for group in found:
                groups.setdefault(_key(group), (self._plugins[name], group))
        return groups

    @property
    def devices(self) -> tuple[NodeDevice, ...]:
        """All devices, as the servers store them."""
        return tuple(
            NodeDevice(
                vendor=group.vendor,
                type=group.type,
                name=group.name,
                attributes=group.attributes,
                instances=tuple(
                    DeviceInstance(id=one.id, healthy=one.healthy, health_description=one.reason)
                    for one in group.devices
                ),
            )
            for _, (_, group) in sorted(self._groups().items())
        )

    def _places(self) -> dict[tuple[str, str], tuple[RemotePlugin, DeviceGroup, Device]]:
        """All devices by the names of their groups and their ids."""
        return {
            (key, device.id): (plugin, group, device)
            for key, (plugin, group) in self._groups().items()
            for device in group.devices
        }

    async def reserve(self, allocated: Iterable[AllocatedDevice]) -> Reservation:
        """What a task needs to use the devices that it was given.

        Raises: DriverError when one is gone or unhealthy, or when its plugin refuses.
        """
        places = self._places()
        wanted: dict[RemotePlugin, list[str]] = {}
        for key, id_ in _instances(allocated):
            if (key, id_) not in places:
                raise DriverError(f"device {id_} of {key} is not on this node (any more)", recoverable=True)
            plugin, _, device = places[key, id_]
            if not device.healthy:
                why = device.reason or "its plugin gives no reason"
                raise DriverError(f"device {id_} of {key} is unhealthy: {why}", recoverable=True)
            wanted.setdefault(plugin, []).append(id_)
        answers = [await plugin.reserve(tuple(ids)) for plugin, ids in wanted.items()]
        return Reservation(
            env={name: value for answer in answers for name, value in answer.env.items()},
            nodes=tuple(node for answer in answers for node in answer.nodes),
            mounts=tuple(mount for answer in answers for mount in answer.mounts),
        )

    async def usage(self, allocated: Iterable[AllocatedDevice] | None = None) -> tuple[DeviceUsage, ...]:
        """What is measured on these devices (default: on all). Devices without measurements are left out."""
        places = self._places()
        if allocated is not None:
            places = {name: places[name] for name in _instances(allocated) if name in places}
        plugins = list({plugin: None for plugin, _, _ in places.values()})
        answers = await asyncio.gather(*map(_measured, plugins))
        measured = dict(zip(plugins, answers, strict=True))
        return tuple(
            _usage(group, device, measured[plugin][device.id])
            for plugin, group, device in places.values()
            if device.id in measured[plugin]
        )

    async def close(self) -> None:
        """Close all plugins. Takes a limited time."""
        await asyncio.gather(*(plugin.close() for plugin in self._plugins.values()))


def _key(group: DeviceGroup | AllocatedDevice) -> str:
    return f"{group.vendor}/{group.type}/{group.name}"


def _instances(allocated: Iterable[AllocatedDevice]) -> list[tuple[str, str]]:
    return [(_key(devices), id_) for devices in allocated for id_ in devices.device_ids]


async def _measured(plugin: RemotePlugin) -> dict[str, DeviceStats]:
    """The statistics of one plugin by device; empty when it fails."""
    try:
        return {stats.id: stats for stats in await plugin.statistics()}
    except DriverError as error:
        log.debug("no statistics: %s", error)
        return {}


def _usage(group: DeviceGroup, device: Device, stats: DeviceStats) -> DeviceUsage:
    return DeviceUsage(
        vendor=group.vendor,
        type=group.type,
        name=group.name,
        id=device.id,
        pci_bus_id=device.pci_bus_id,
        figures={
            name: DeviceFigure(value=figure.value, limit=figure.limit, unit=figure.unit)
            for name, figure in stats.figures.items()
        },
        summary=stats.summary,
    )


def _words(found: tuple[DeviceGroup, ...]) -> str:
    """What was found, for the log."""
    told = (
        f"{sum(one.healthy for one in group.devices)} healthy of {len(group.devices)} {_key(group)}"
        for group in found
    )
    return ", ".join(told) or "no devices"
