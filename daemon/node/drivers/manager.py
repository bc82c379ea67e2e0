"""Creates the drivers of a node, checks their health, and provides access to them.

Theory: each driver is fingerprinted at the start and then at regular intervals. When its detected state, health,
description or attributes change, the manager notifies the node agent, which registers the node again. A driver whose
fingerprint raises or hangs counts as unhealthy, with the reason. Other drivers are not affected.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from daemon.aio.scope import Scope
from daemon.model.job import KILL_TIMEOUT_MAX_S
from daemon.model.node import DriverInfo
from daemon.node.config import NodeConfig
from daemon.node.drivers.images import RemoteImageStore
from daemon.node.drivers.orphans import destroy_orphans
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.drivers.starts import Starts
from daemon.node.machine import Machine
from plugins.driver import Driver, DriverContext, DriverError, DriverEvent, Fingerprint
from plugins.hosts.driver import HostedDriver
lazy from plugins.supervisor.client import SupervisorClient

log = logging.getLogger("encamp.node")

_DETECTION_S = 300

_FINGERPRINT_S = 10.0
#: an unhealthy driver is checked more often, so that it can be used again soon.
_UNHEALTHY_PERIOD_S = 5.0
_CLOSE_S = 5.0
_SUPERVISOR_S = 30.0

SupervisorFactory = Callable[[Path], Coroutine[Any, Any, "SupervisorClient"]]


class DriverManager:
    """The drivers of the node. Owned by the node agent, and called on its loop."""

    def __init__(
        self,
        config: NodeConfig,
        kinds: dict[str, type[Driver]],
        *,
        node_id: str,
        on_change: Callable[[], None],
        on_event: Callable[[DriverEvent], None],
        is_known: Callable[[str], bool],
        heard: asyncio.Event,
        machine: Machine,
        supervisor: SupervisorFactory | None = None,
    ) -> None:
        self._config = config
        self._kinds = kinds
        self._node_id = node_id
        self._on_change = on_change
        self._on_event = on_event
        #: whether the node knows a task, by the id that the driver has for it.
        self._is_known = is_known
        self._supervisor_factory = supervisor
        self._supervisor: SupervisorClient | None = None
        self._machine = machine
        self._host = machine.driver_host()
        self._starts = Starts(machine.start_marks(), rebooted=machine.rebooted, heard=heard)
        self._drivers: dict[str, Driver] = {}
        self._remotes: dict[str, RemoteDriver] = {}
        self.infos: dict[str, DriverInfo] = {}

    async def start(self) -> None:
        """Start the thread, create all drivers, and fingerprint each of them once."""
        self._host.start()
        await self._start_supervisor()
        await self._make_all(self._kinds)

    async def _make_all(self, kinds: dict[str, type[Driver]]) -> None:
        loop = asyncio.get_running_loop()

        def emit(event: DriverEvent) -> None:
            try:
                loop.call_soon_threadsafe(self._on_event, event)
            except RuntimeError:
                log.debug("an event of task %s came after the agent's end", event.task_id)

        made = []
        for name, kind in sorted(kinds.items()):
            try:
                self._drivers[name] = await self._host.call(self._make(kind, emit), timeout_s=_FINGERPRINT_S)
                self._remotes[name] = RemoteDriver(self._host, self._drivers[name], self._starts)
                made.append(name)
            except Exception as error:
                log.exception("driver %s cannot be used on this node", name)
                self._note(
                    name, Fingerprint(health="undetected", description=f"cannot be initialized: {error}")
                )
        async with Scope("fingerprint") as scope:
            for name in made:
                scope.spawn(self._fingerprint(name), name)
            await scope.drain()

    async def _start_supervisor(self) -> bool:
        """Connect to the supervisor, or start it. False when this node needs a supervisor and there is none yet."""
        if self._supervisor_factory is None or self._supervisor is not None:
            return True
        directory = self._config.data_dir / "supervisor"
        try:
            self._supervisor = await self._host.call(
                self._supervisor_factory(directory), timeout_s=_SUPERVISOR_S
            )
        except (DriverError, OSError, TimeoutError) as error:
            log.error("no supervisor in %s yet: %s; raw_exec and exec wait for it", directory, error)
            return False
        return True

    async def _keep_asking(self) -> None:
        """If the supervisor was missing at the start: wait for it, then create the drivers that need it."""
        while True:
            if await self._start_supervisor():
                break
            await asyncio.sleep(_UNHEALTHY_PERIOD_S)
        waiting = {
            name: kind
            for name, kind in self._kinds.items()
            if name in self._drivers and self._drivers[name].context.supervisor is not self._supervisor
            # a driver that works without it may have tasks already
            if not self.infos[name].detected
        }
        if waiting:
            await self._make_all(waiting)
            await self.destroy_orphans(waiting)
            self._on_change()

    async def destroy_orphans(self, names: Iterable[str] = ()) -> None:
        """End tasks of these drivers (default: all drivers) that the node does not know. Takes a limited time."""
        self._starts.keep_only(self._is_known)
        wanted = set(names) or set(self._remotes)
        able = [
            remote for name, remote in self._remotes.items() if name in wanted and self.infos[name].detected
        ]
        most_s = self._config.client.max_kill_timeout_s
        await destroy_orphans(able, self._is_known, KILL_TIMEOUT_MAX_S if most_s is None else most_s)

    async def _make(self, kind: type[Driver], emit: Callable[[DriverEvent], None]) -> Driver:
        return kind(
            DriverContext(
                node_id=self._node_id,
                node_name=self._config.name,
                data_dir=self._machine.driver_dir(kind.name),
                alloc_dir=self._config.alloc_path,
                config=self._config.plugin_config.get(kind.name, {}),
                dev=self._config.dev,
                emit=emit,
                logger=logging.getLogger(f"encamp.driver.{kind.name}"),
                supervisor=self._supervisor,
            )
        )

    def get(self, name: str) -> RemoteDriver:
        """The driver with this name.

        Raises: DriverError; it is recoverable when the driver may come back, e.g. when its engine is down.
        """
        remote, info = self._remotes.get(name), self.infos.get(name)
        if remote is None or info is None:
            known = ", ".join(sorted(self._remotes)) or "none"
            raise DriverError(f"this node has no driver {name!r} (it has: {known})")
        if not info.detected:
            raise DriverError(f"driver {name!r} cannot be used on this node: {info.health_description}")
        return remote

    async def await_detection(self, name: str) -> None:
        """Wait a few minutes at most. After a reboot, a container engine may start later than the agent."""
        for _ in range(_DETECTION_S):
            if name not in self.infos or self.infos[name].detected:
                return
            await asyncio.sleep(1)

    def problem(self, name: str) -> str:
        """A clause about a driver that is unhealthy; "" for any other."""
        info = self.infos.get(name)
        if info is None or info.healthy:
            return ""
        return f"driver {name} is unhealthy on the node: {info.health_description}"

    def image_stores(self) -> list[RemoteImageStore]:
        return [remote.image_store for remote in self._remotes.values() if remote.has_images]

    def held(self, name: str) -> RemoteDriver | None:
        """The driver, whatever its health: for tasks that it runs already."""
        return self._remotes.get(name)

    @property
    def attributes(self) -> list[tuple[bool, dict[str, str]]]:
        """Attributes of all drivers, and whether the driver is one of encamp's own."""
        return [
            (not isinstance(self._drivers.get(name), HostedDriver), info.attributes)
            for name, info in self.infos.items()
        ]

    async def run(self) -> None:
        """Check the health of all drivers for ever, each at its own interval."""
        async with Scope("driver health") as scope:
            scope.keep("driver health", self._keep_asking, "supervisor")
            for name in self._drivers:
                scope.keep("driver health", partial(self._watch, name), name)
            await scope.drain()

    async def _watch(self, name: str) -> None:
        while True:
            healthy = self.infos[name].healthy or not self.infos[name].detected
            period_s = self._config.driver_period_s if healthy else _UNHEALTHY_PERIOD_S
            driver = self._drivers[name]
            if isinstance(driver, HostedDriver):
                with suppress(TimeoutError):
                    await asyncio.wait_for(driver.next_change(), period_s)
            else:
                await asyncio.sleep(period_s)
            if await self._fingerprint(name):
                self._on_change()

    async def _fingerprint(self, name: str) -> bool:
        try:
            found = await self._host.call(self._drivers[name].fingerprint(), timeout_s=_FINGERPRINT_S)
        except TimeoutError:
            found = Fingerprint(
                health="unhealthy", description=f"did not respond within {_FINGERPRINT_S:g} s"
            )
        except Exception as error:
            log.warning("fingerprint of driver %s failed: %s", name, error)
            found = Fingerprint(health="unhealthy", description=str(error) or type(error).__name__)
        return self._note(name, found)

    def _note(self, name: str, found: Fingerprint) -> bool:
        """Store the fingerprint. True when something has changed."""
        info = DriverInfo(
            detected=found.health != "undetected",
            healthy=found.health == "healthy",
            health_description=found.description or ("Healthy" if found.health == "healthy" else ""),
            attributes={key: value for key, value in found.attributes.items() if value},
        )
        before = self.infos.get(name)
        if before is not None and msgspec.structs.replace(before, update_time_ns=0) == info:
            return False
        if before is not None:
            log.info("driver %s is now %s: %s", name, found.health, info.health_description)
        self.infos[name] = msgspec.structs.replace(info, update_time_ns=time.time_ns())
        return True

    async def close(self, *, end_supervisor: bool) -> None:
        """Close all drivers. Their tasks continue, unless the supervisor shall end too. Takes a limited time."""
        for name, driver in self._drivers.items():
            try:
                await self._host.call(driver.close(), timeout_s=_CLOSE_S)
            except Exception as error:
                log.warning("driver %s did not close: %s", name, error or type(error).__name__)
        if self._supervisor is not None:
            await self._close_supervisor(self._supervisor, end_supervisor)
        await self._host.stop()

    async def _close_supervisor(self, supervisor: SupervisorClient, end: bool) -> None:
        """End the supervisor, or leave it running with its tasks. A supervisor without tasks always ends."""
        try:
            await self._host.call(supervisor.shutdown(force=end), timeout_s=2 * _CLOSE_S)
            return
        except Exception as error:
            if end:
                log.warning("the supervisor did not exit: %s", error or type(error).__name__)
        try:
            await self._host.call(supervisor.close(), timeout_s=_CLOSE_S)
        except Exception as error:
            log.warning("the connection to the supervisor did not close: %s", error or type(error).__name__)
