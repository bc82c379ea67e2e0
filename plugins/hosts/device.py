"""A device plugin that runs in a process of its own."""

from collections.abc import Sequence
from typing import ClassVar

from plugins.device import DeviceContext, DeviceGroup, DevicePlugin, DeviceStats, DriverError, Reservation
from plugins.hosts.calls import DeviceFacts
from plugins.hosts.channel import ChannelLost, Unexpected, WrongAnswer
from plugins.hosts.hosts import HostedPlugin

_PATIENCE_S = 5.0


class HostedDevicePlugin(DevicePlugin):
    """One device plugin in another process. `plugins.manager` makes a class of it for each."""

    plugin: ClassVar[HostedPlugin]

    def __init__(self, context: DeviceContext) -> None:
        super().__init__(context)
        #: the start of the process for which the object was made there.
        self._made_for = 0

    async def _ask[T](self, call: str, answer: type[T], *arguments: object) -> T:
        """Raises: DriverError."""
        process = self.plugin.process
        if process.channel is None:
            await process.next_change(_PATIENCE_S)
        channel = process.channel
        if channel is None:
            raise DriverError(f"plugin {process.name!r} {process.problem}", recoverable=True)
        try:
            if self._made_for != process.generation:
                self.period_s = await channel.call("make_devices", float, self.name, self.context.config)
                self._made_for = process.generation
            found: T = await channel.call(f"devices_{call}", answer, self.name, *arguments)
            return found
        except ChannelLost:
            raise DriverError(
                f"plugin {process.name!r} exited during a call (`{call}`)", recoverable=True
            ) from None
        except (WrongAnswer, Unexpected) as error:
            raise DriverError(f"plugin {process.name!r} has a bug: {error} (in `{call}`)") from None

    async def fingerprint(self) -> Sequence[DeviceGroup]:
        """The devices that the plugin finds."""
        question = self._ask("fingerprint", tuple[DeviceGroup, ...])
        return await self.plugin.hosts.here(self.plugin.in_time(question))

    async def reserve(self, ids: Sequence[str]) -> Reservation:
        """What a task needs to use these devices."""
        return await self.plugin.hosts.here(self._ask("reserve", Reservation, list(ids)))

    async def statistics(self) -> Sequence[DeviceStats]:
        """What the plugin measures."""
        return await self.plugin.hosts.here(self._ask("statistics", tuple[DeviceStats, ...]))


def hosted_device(plugin: HostedPlugin, facts: DeviceFacts) -> type[HostedDevicePlugin]:
    """The class for one device plugin of a plugin."""
    return type("HostedDevicePlugin", (HostedDevicePlugin,), {"name": facts.name, "plugin": plugin})
