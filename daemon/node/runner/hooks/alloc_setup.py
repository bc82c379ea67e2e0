"""Sets up and tears down what the tasks of an allocation share: directories, migrated data, network, service mesh."""

import asyncio
import logging
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.model.node import PRIVATE_PORTS
from daemon.model.tasks import EventType
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.prepare import TaskDirs
from daemon.node.network.networks import AllocNetwork
from daemon.node.network.programs import NetworkProblem
from daemon.node.network.view import refresh_name_servers
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.hooks.predecessors import await_predecessors
from daemon.node.runner.taskconfig import NodeView, Placed, task_user, wanted_network
from daemon.node.services.expanded import fault_of
from daemon.node.services.registrations import interpolator_of
from plugins.driver import Capabilities, DriverError

log = logging.getLogger("encamp.node")


class AllocSetupHook:
    """The hook of an allocation for its disk and network. Owned by the allocation's runner."""

    def __init__(self, layout: AllocLayout, deps: RunnerDeps, post: Callable[[i.AllocInput], None]) -> None:
        self._layout = layout
        self._deps = deps
        self._post = post
        self._waiting = Scope("predecessor")
        #: why a predecessor still runs, or the migrated data is incomplete; the tasks must not start then.
        self._failure: OSError | DriverError | None = None

    def must_wait(self, placed: Placed) -> bool:
        """Whether other allocations must end, or data must arrive, before this one is prepared."""
        return bool(self._deps.predecessors(placed)) or self._migrates(placed)

    def _migrates(self, placed: Placed) -> bool:
        previous = placed.alloc.previous_allocation
        return placed.group.ephemeral_disk.migrate and bool(previous) and not self._deps.holds(previous)

    def wait(self, placed: Placed) -> None:
        """Wait for predecessors and migrated data in the background, then post `PredecessorDone`."""
        self._waiting.keep("predecessor", lambda: self._wait(placed), placed.alloc.id)

    async def _wait(self, placed: Placed) -> None:
        def report(message: str) -> None:
            note = i.Note(event=task_events.note(EventType.TASK_SETUP, self._deps.now_ns(), message))
            for task in placed.group.tasks:
                self._post(i.ForTask(task=task.name, input=note))

        try:
            await await_predecessors(placed, self._deps, report)
            if self._migrates(placed):
                await self._deps.fetch_disk(placed, self._layout.incoming, report)
        except (OSError, DriverError) as error:
            self._failure = error
        self._post(i.PredecessorDone())

    async def prepare(self, placed: Placed, *, again: bool) -> AllocNetwork | None:
        """Create what is missing of directories, network and mesh. Returns the allocation's own network.

        `again`: it was prepared before, and its tasks may be running.
        Raises: OSError, LookupError, NetworkProblem, DriverError.
        """
        if self._failure is not None:
            raise self._failure
        node = self._deps.view()
        lacks_address = any(not port.host_ip for port in placed.alloc.allocated_resources.shared.ports)
        if lacks_address and not again and PRIVATE_PORTS in node.facts.attributes:
            # its ports would be open at all addresses
            raise NetworkProblem(
                "the node has lost its address; check client.network_interface and network_address"
            )
        inherits_from = ""
        if not again and placed.group.ephemeral_disk.is_inherited:
            inherits_from = placed.alloc.previous_allocation or self._deps.drained_namesake(placed)
        await asyncio.to_thread(self._prepare_disk, self._task_dirs(placed, node), inherits_from)
        if placed.group.networks:
            await self._deps.networks.guard_ports(placed.alloc, placed.group)
        network = None
        if placed.group.has_own_network:
            network = await self._deps.networks.attach(
                placed.alloc, placed.job, placed.group, lambda: interpolator_of(placed, None, node)
            )
        if network is not None and placed.group.uses_private_network:
            network = await self._deps.private_network.attach(placed, network)
        placed = placed.connected(network)
        if again and network is not None and network.gateway:
            interpolator = interpolator_of(placed, None, node)
            await asyncio.to_thread(refresh_name_servers, network, wanted_network(placed), interpolator)
        if placed.group.services and not again:
            self._check_services(placed, node)
        if placed.group.connects or placed.group.route_ports:
            await self._join_mesh(placed, node, again=again)
        return network

    def _check_services(self, placed: Placed, node: NodeView) -> None:
        """Raises NetworkProblem if a service of the group is not valid after its variables are expanded."""
        interpolator = interpolator_of(placed, None, node)
        for service in placed.group.services:
            if fault := fault_of(placed, None, service, interpolator):
                raise NetworkProblem(fault)

    async def _join_mesh(self, placed: Placed, node: NodeView, *, again: bool) -> None:
        """Join the service mesh. Raises NetworkProblem, unless the allocation is being prepared `again`."""
        try:
            await self._deps.mesh().join(placed, interpolator_of(placed, None, node), wait=not again)
        except NetworkProblem as problem:
            if not again:
                raise
            # the tasks may be running, so the rest of the setup must succeed; the mesh retries by itself
            log.error("allocation %s: %s", placed.alloc.id, problem)

    def _task_dirs(self, placed: Placed, node: NodeView) -> tuple[TaskDirs, ...]:
        dirs = []
        for task in placed.group.tasks:
            driver = self._deps.drivers.held(task.driver)
            capabilities = driver.capabilities if driver is not None else Capabilities()
            dirs.append(
                TaskDirs(
                    name=task.name,
                    user=task_user(placed, task, layout=self._layout, node=node, capabilities=capabilities),
                    isolated=capabilities.fs_isolation != "none",
                    secrets_mb=task.resources.secrets_mb,
                    has_volumes=bool(task.volume_mounts),
                    has_logs=not task.log_config.disabled,
                )
            )
        return tuple(dirs)

    def _prepare_disk(self, dirs: tuple[TaskDirs, ...], previous: str) -> None:
        """Create the directories. `previous`: the allocation whose data it inherits, if any."""
        disk = self._deps.disk
        disk.prepare(self._layout, dirs)
        if previous:
            for source in (AllocLayout(self._deps.alloc_dir, previous), self._layout.incoming):
                disk.move_sticky(source, self._layout, tuple(each.name for each in dirs))
            disk.remove(self._layout.incoming)
            # the data must survive a power loss, because it would not be fetched again
            disk.sync(self._layout.root)

    async def tear_down(self, placed: Placed) -> None:
        """Remove mounts, the network, and partly migrated data. Failures are logged."""
        await self.close()
        try:
            await asyncio.to_thread(self._deps.disk.tear_down, self._layout)
            if placed.group.ephemeral_disk.migrate:
                await asyncio.to_thread(self._deps.disk.remove, self._layout.incoming)
        except OSError as error:
            log.error("allocation %s: its directory cannot be cleared: %s", placed.alloc.id, error)
        if placed.group.connects or placed.group.route_ports:
            try:
                await self._deps.mesh().leave(placed.alloc.id)
            except OSError as error:
                log.error("allocation %s: the proxy cannot be told of its end: %s", placed.alloc.id, error)
        if placed.group.has_own_network:
            await self._deps.private_network.detach(placed.alloc.id)
            try:
                await self._deps.networks.detach(placed.alloc.id)
            except (OSError, NetworkProblem) as error:
                log.error("allocation %s: its network cannot be removed: %s", placed.alloc.id, error)
                return
        if placed.group.networks:
            try:
                await self._deps.networks.private_ports.remove(placed.alloc.id)
            except (OSError, NetworkProblem) as error:
                log.error(
                    "allocation %s: the rules of its ports cannot be removed: %s", placed.alloc.id, error
                )

    async def close(self) -> None:
        """Stop waiting. Idempotent."""
        await self._waiting.close()
