"""One device plugin on a thread of its own, so that it can delay or stop nothing but itself.

Theory: a plugin may block its event loop, for example in a vendor's library. The caller waits until the deadline and
no longer, whatever the plugin does. A call that is late is cancelled; its cleanup may then run at the same time as the
next call. The answers are checked, because a plugin may come from anybody.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from daemon.node.drivers.host import DriverHost
from plugins.device import (
    LIMIT_S,
    DeviceContext,
    DeviceGroup,
    DevicePlugin,
    DeviceStats,
    DriverError,
    Reservation,
)

log = logging.getLogger("encamp.node")

_CLOSE_S = 2.0


class RemotePlugin:
    """The methods are those of plugins.device.DevicePlugin. Whatever goes wrong, they raise a DriverError that names
    the plugin."""

    #: seconds for each call.
    limit_s: float = LIMIT_S

    def __init__(self, host: DriverHost, kind: type[DevicePlugin], config: dict[str, Any]) -> None:
        self.name = kind.name
        self._host = host
        self._kind = kind
        self._context = DeviceContext(config=config, logger=logging.getLogger(f"encamp.device.{kind.name}"))
        self._plugin: DevicePlugin | None = None
        self._closed = False
        #: a call was late, and the thread has not come back from it.
        self._is_stuck = False

    @property
    def period_s(self) -> float:
        """Seconds between two fingerprints."""
        return max(1.0, (self._plugin or self._kind).period_s)

    def start(self) -> None:
        self._host.start()

    async def fingerprint(self) -> tuple[DeviceGroup, ...]:
        """The devices that there are now."""
        found = await self._ask(lambda plugin: plugin.fingerprint(), tuple[DeviceGroup, ...])
        self._check(found)
        return found

    def _check(self, found: tuple[DeviceGroup, ...]) -> None:
        ids = [device.id for group in found for device in group.devices]
        keys = [f"{group.vendor}/{group.type}/{group.name}" for group in found]
        for names in (ids, keys):
            if double := next((name for name in names if names.count(name) > 1), ""):
                raise DriverError(
                    f"device plugin {self.name!r} reports {double!r} twice; names must be unique"
                )
        for group in found:
            if any(not part or "/" in part for part in (group.vendor, group.type)) or not group.name:
                raise DriverError(
                    f"device plugin {self.name!r}: expected a vendor and a type without `/`, and a name, found {group}"
                )

    async def reserve(self, ids: tuple[str, ...]) -> Reservation:
        """What a task needs to use these devices."""
        return await self._ask(lambda plugin: plugin.reserve(ids), Reservation)

    async def statistics(self) -> tuple[DeviceStats, ...]:
        """What the plugin measures now."""
        return await self._ask(lambda plugin: plugin.statistics(), tuple[DeviceStats, ...])

    async def _ask[T](
        self, call: Callable[[DevicePlugin], Awaitable[Any]], answer: type[T], limit_s: float = 0.0
    ) -> T:
        """The checked answer of a call on the plugin's thread."""
        limit_s = limit_s or self.limit_s
        who = f"device plugin {self.name!r}"
        if self._closed:
            raise DriverError(f"{who} is closed, because the agent is shutting down", recoverable=True)
        if self._is_stuck:
            raise DriverError(f"{who} still hangs in an earlier call", recoverable=True)
        running = asyncio.run_coroutine_threadsafe(self._answer(call), self._host.loop)
        try:
            found = await asyncio.wait_for(asyncio.wrap_future(running), limit_s)
            return msgspec.convert(found, answer)
        except TimeoutError as error:
            self._is_stuck = True
            self._host.loop.call_soon_threadsafe(self._is_back)
            raise DriverError(f"{who} did not respond within {limit_s:g} s", recoverable=True) from error
        except msgspec.ValidationError as error:
            raise DriverError(f"{who} sent a malformed response: {error}") from error
        except DriverError as error:
            raise DriverError(f"{who}: {error.message}", recoverable=error.recoverable) from error

    def _is_back(self) -> None:
        self._is_stuck = False

    async def _answer(self, call: Callable[[DevicePlugin], Awaitable[Any]]) -> Any:
        """On the plugin's thread: its answer as plain data. A plugin that calls sys.exit ends neither its thread nor
        the agent."""
        try:
            # it is created here, because its constructor may block, too
            if self._plugin is None:
                self._plugin = self._kind(self._context)
            return msgspec.to_builtins(await call(self._plugin))
        except DriverError:
            raise
        except BaseException as error:
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise  # the caller does not wait any more
            text = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
            raise DriverError(f"it failed with {text}", recoverable=True) from error

    async def close(self) -> None:
        """Close the plugin and end its thread. If it hangs, its thread ends when the plugin lets it."""
        if self._closed:
            return
        try:
            await self._ask(lambda plugin: plugin.close(), type(None), _CLOSE_S)
        except DriverError as error:
            log.warning("%s, so the plugin was not closed", error)
            self._closed = True
            self._host.loop.call_soon_threadsafe(self._host.loop.stop)
        else:
            self._closed = True
            await self._host.stop()
