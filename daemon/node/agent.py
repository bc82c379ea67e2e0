"""The node agent: creates the node's parts (identity, local state, drivers, runners) and runs their loops.

Theory: `start` works in a fixed order: lock, identity, state, drivers, probes. Then it resumes every allocation in the
local state, before it asks any server. So a node that starts without a connection runs what it ran last. After that the
loops start: registration and heartbeats, watch (what to run), reports, collection, driver health, probes. `stop`
undoes all this in the opposite order. It leaves tasks running unless the caller tells it to end them, or the
machine shuts down.

Not here: what becomes of each allocation (allocations.py), the list of servers (ServerPort), the parsing of the
configuration, the process itself.
"""

import asyncio
import logging
import os
import random
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from types import MappingProxyType

from msgspec.structs import replace

from daemon.aio.faults import Faults
from daemon.aio.scope import Scope
from daemon.aio.threads import in_thread
from daemon.api.connect import MeshTrafficResponse
from daemon.api.nodes import (
    NODE_PUBLIC_ADDRESSES,
    NodeHeartbeatResponse,
    PublicAddressesRequest,
    PublicAddressesResponse,
)
from daemon.model.alloc import Allocation
from daemon.model.errors import Unavailable
from daemon.model.networking.service import ServiceInstance
from daemon.model.node import BOOT_ID, Node
from daemon.node.access.endpoints import AccessEndpoints
from daemon.node.addresses import LostAddresses
from daemon.node.allocations import Allocations
from daemon.node.artifacts.fetcher import Fetcher
from daemon.node.client_stop import ClientStop
from daemon.node.collector import Collector
from daemon.node.config import NodeConfig
from daemon.node.consul.front import ConsulFront
from daemon.node.csi.manager import CSIManager
from daemon.node.databases import NodeDatabases
from daemon.node.devices.manager import DeviceManager
from daemon.node.disk.flush import Flusher
from daemon.node.disk.localities import Localities
from daemon.node.disk.space import DiskSpace
from daemon.node.disk.volume_disks import VolumeDisks
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.standby import Standby
from daemon.node.drivers.manager import DriverManager, SupervisorFactory
from daemon.node.env.taskenv import host_environment
from daemon.node.fingerprint import Fingerprints, make_node
from daemon.node.heartbeat import DuplicateAgent, Heartbeat, NodeRemoved
from daemon.node.identity import Identity, boot_id
from daemon.node.logs.endpoints import ArchiveEndpoints
from daemon.node.logs.retention import LogRetention
from daemon.node.machine import Machine
from daemon.node.meta import NodeMeta
from daemon.node.migration import Migration
from daemon.node.network import plan
from daemon.node.network.front import PrivateNetworkFront
from daemon.node.pins.endpoints import ImageEndpoints
from daemon.node.pins.retention import ImageRetention
from daemon.node.ports import ServerPort
from daemon.node.preflight import PreflightEndpoints
from daemon.node.registry_logins import RegistryLogins
from daemon.node.report import Reporter
from daemon.node.restart import announce_stop
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.deps import RunnerDeps, ServeApi
from daemon.node.runner.taskconfig import NodeView, Placed
from daemon.node.serve.endpoints import NodeEndpoints
from daemon.node.serve.volumes import VolumeEndpoints
from daemon.node.servers import KnownServers
from daemon.node.services.route_exit import await_release, work_overtime
from daemon.node.shutdown import Shutdown
from daemon.node.templates.watcher import Watcher
from daemon.node.uploads.reader import UploadReader
from daemon.node.usage.load import LoadReporter
from daemon.node.usage.recorder import UsageRecorder
from daemon.node.vault.vaults import Vaults
from daemon.node.volumes.manager import VolumeManager
from daemon.node.volumes.site import Site
from daemon.node.watch import Watch
from daemon.rpc.timeouts import EXPIRY_S, NODE_BEAT_CALL_S
from plugins.device import DevicePlugin
from plugins.driver import Driver
from plugins.fingerprint.base import Fingerprinter
lazy from daemon.node.connect.mesh import Mesh
lazy from daemon.node.ingress import NodeIngress
lazy from daemon.node.workspaces.cache import WorkspaceCache
lazy from daemon.node.workspaces.results import ResultSender

log = logging.getLogger("encamp.node")

#: the directory of the service mesh's proxy.
_PROXY = "proxy"


class NodeAgent:
    """One node. Call `await start()`, then `await run()` until it fails or is cancelled, then `await stop(...)`."""

    def __init__(
        self,
        config: NodeConfig,
        server: ServerPort,
        *,
        drivers: dict[str, type[Driver]],
        fingerprinters: list[type[Fingerprinter]],
        devices: Mapping[str, type[DevicePlugin]] = MappingProxyType({}),
        refused: Mapping[str, str] = MappingProxyType({}),
        supervisor: SupervisorFactory | None = None,
        environ: dict[str, str] | None = None,
        random_: random.Random | None = None,
        machine: Machine | None = None,
        on_servers: Callable[[Sequence[str]], None] = lambda _: None,
        serve_api: ServeApi | None = None,
    ) -> None:
        """`on_servers`: called with the addresses of the region's servers, when the node learns them. `refused`:
        why plugins are not used, by their names."""
        self.config = config
        self._refused = refused
        self._serve_api = serve_api
        self._server = server
        self._driver_kinds = drivers
        self._probe_kinds = fingerprinters
        self._supervisor = supervisor
        self._host_env = host_environment(os.environ if environ is None else environ, config.client.host_env)
        self._random = random_ or random.Random()
        self.runners: dict[str, AllocRunner] = {}
        self.identity = Identity(node_id="", secret_id="")
        self._machine = machine or Machine(config)
        self._store = self._machine.store
        self._servers = KnownServers(self._store, on_servers)
        self._devices = DeviceManager(config, devices, self._machine, lambda: self._heartbeat.changed())
        self._meta = NodeMeta(config.client.meta, self._store, lambda: self._heartbeat.changed())
        self._vaults = Vaults(config.vaults, self._store, lambda: self._heartbeat.changed())
        self._space = DiskSpace(
            config, self._machine.disk, self._store, self.runners.values, self._space_changed
        )
        self.volume_disks = VolumeDisks(
            self._machine.volume_probe, self._volume_paths, lambda: self._heartbeat.changed()
        )
        self.faults = Faults(lambda: asyncio.get_running_loop().time())
        self._loops = Scope("node", on_failure=self._loop_failed)
        self._failure: asyncio.Future[None] | None = None
        self._stopped = False
        self._has_parts = False
        self._is_restored = False
        self._consul: ConsulFront | None = None
        self._mesh: Mesh | None = None
        self.ingress: NodeIngress | None = None
        #: set after a server has accepted the registration and a heartbeat.
        self.ready = asyncio.Event()
        self._logs = LogRetention(self._machine.log_archive, self.runners)
        self._make_endpoints()

    def _make_endpoints(self) -> None:
        config = self.config
        self.archive_endpoints = ArchiveEndpoints(self._logs)
        #: handlers of the methods that a node serves, by name.
        self.endpoints = NodeEndpoints(
            self.runners,
            data_dir=config.alloc_path,
            core_mhz=lambda: self._probes.resources(config).core_mhz,
            devices=self._devices,
            read_disk=lambda request: self._migration.read(request),
            meta=self._meta,
            collect_all=self.collect_all,
            traffic=self.traffic,
            archived=self.archive_endpoints,
            exec_disabled=config.client.disable_remote_exec,
        )
        self.shutdown = Shutdown(self.runners, lambda is_absent: self._heartbeat.set_absent(is_absent))
        self.access_endpoints = AccessEndpoints(self.runners, exec_disabled=config.client.disable_remote_exec)
        self.volume_endpoints = VolumeEndpoints(lambda: self._volumes, config.volumes_path)
        self.preflight_endpoints = PreflightEndpoints(lambda name: self._drivers.get(name))
        self.image_endpoints = ImageEndpoints(lambda: self._drivers, lambda: self.uploads, self.runners.get)
        self.usage = UsageRecorder(self._machine.usage, lambda: self._probes.resources(config))

    @property
    def node_id(self) -> str:
        """Id of the node. It is known after `start`."""
        return self.identity.node_id

    @property
    def node(self) -> Node:
        """The node's record, as it would be registered now."""
        drivers, devices = self._drivers, self._devices.devices
        problems = {**self._refused, **self._devices.problems}
        node = make_node(
            self.config, self.identity, self._probes, drivers.infos, drivers.attributes, devices, problems
        )
        attributes = node.attributes | self._vaults.attributes | {BOOT_ID: boot_id()}
        node = replace(node, meta=self._meta.current, attributes=attributes)
        node = self._addresses.advertise(self.volume_disks.advertise(self._space.advertise(node)))
        node = self._localities.advertise(node)
        node = self._mesh.advertise(node) if self._mesh is not None else node
        node = self._consul.advertise(node) if self._consul is not None else node
        node = self._machine.networks.advertise(self._volumes.advertise(self._csi.advertise(node)))
        return self.private_network.advertise(node)

    def data_paths(self) -> list[str]:
        """The directories of allocations, and those in which drivers keep images."""
        attributes = self.node.attributes if self.ready.is_set() else {}
        names = (
            name for name in attributes if name.startswith("unique.driver.") and name.endswith(".data_dir")
        )
        return [str(self.config.alloc_path), *(attributes[name] for name in names)]

    def port_mappings(self) -> tuple[list[plan.Mapping], list[plan.Mapping]]:
        """The mappings of the node's networks, and those that container engines have published."""
        living = (runner.placed for runner in self.runners.values() if not runner.done.is_set())
        published = [each for placed in living for each in plan.published(placed.alloc, placed.group)]
        return self._machine.networks.mapped(), published

    def private_mappings(self) -> frozenset[plan.Mapping]:
        """Those of `port_mappings` that respond to no stranger."""
        return self._machine.networks.private_ports.guarded

    def drivers_in_use(self) -> set[str] | None:
        """The drivers of the allocations that have not ended, or None if the local state has not been read."""
        if not self._is_restored:
            return None
        living = (runner.placed for runner in self.runners.values() if not runner.done.is_set())
        return {task.driver for placed in living for task in placed.group.tasks}

    async def _watch_engine_networks(self) -> None:
        await self._machine.networks.watch_engines(self._ports_in_engine_networks, self._heartbeat.changed)

    def _ports_in_engine_networks(self) -> list[int] | None:
        """The ports that running containers publish in an engine's default network; None if no container is in one."""
        published = []
        for runner in self.runners.values():
            group = runner.placed.group
            tasks = (task for task in group.tasks if group.engine_network(task) == "bridge")
            if running := tuple(task for task in tasks if runner.is_running(task.name)):
                published.append(plan.published(runner.placed.alloc, replace(group, tasks=running)))
        return [mapping.port for mappings in published for mapping in mappings] if published else None

    def _volume_paths(self) -> dict[str, bool]:
        static = self.config.client.host_volumes.values()
        return {volume.path: True for volume in static if not volume.read_only} | self._volumes.paths()

    # start

    async def start(self) -> None:
        """Resume the allocations of the local state, then start to talk to the servers.

        Raises: Unavailable when the state directory is in use or damaged; OSError. After an error, everything that was
        started is stopped.
        """
        self._failure = asyncio.get_running_loop().create_future()
        try:
            await self._start()
        except BaseException:
            await self.stop(kill_tasks=False)
            raise

    async def _start(self) -> None:
        self.identity, mounts = await in_thread(lambda: (self._machine.open(), self._store.csi_mounts()))
        await self._servers.load()
        await self._meta.load()
        await self._vaults.load()
        self._make_parts()
        self._has_parts = True
        await self._registry_logins.load()
        self._vaults.start()
        self._loops.spawn(self._probes.start(), "first probes")
        self._loops.spawn(self._devices.start(), "first devices")
        self._loops.spawn(in_thread(self._machine.networks.open), "bridge")
        self._loops.spawn(self._volumes.start(), "volumes")
        await self._drivers.start()
        await self._loops.drain()
        await self._standby.take_over()
        if self.config.dns is not None:
            self.names.open(*self.config.dns, self._machine.networks, self._view().host_ip)
        if self.config.consul.serve:
            self._consul = ConsulFront(self.config, self.identity, self._server, self.names)
            self._consul.open(self._lookup, self._machine.networks, self._view().host_ip)
            self._consul.follow_drivers(self.node.attributes)
            self._loops.keep("consul", self._consul.run)
        self._start_ingress()
        await self._restore()
        self._csi.restore(mounts)
        await self._space.start()
        self._loops.spawn(self._run_heartbeat(), "heartbeat")
        private_ports = self._machine.networks.private_ports
        for name, loop in (
            ("servers", self._servers.run),
            ("local state", self._store.run),
            ("DNS standby", self._standby.run),
            ("reports", self._reporter.run),
            ("watch", self._run_watch),
            ("templates", self._watcher.run),
            ("index of templates", partial(self._watcher.save, self._store)),
            ("client stop", self._client_stop.run),
            ("collection", self._collector.run),
            ("log retention", partial(self._logs.run, self.identity, self._server)),
            ("kept images", self._kept_images.run),
            ("disk space", self._space.run),
            ("disks of volumes", self.volume_disks.run),
            ("host paths", self._localities.run),
            ("addresses", self._addresses.run),
            ("driver health", self._drivers.run),
            ("probes", self._probes.run),
            ("devices", self._devices.run),
            ("clock", self._machine.clock.watch),
            ("bridge", partial(self._machine.networks.watch, self._heartbeat.changed)),
            ("rules of private ports", private_ports.restore_removed),
            ("addresses of other nodes", partial(private_ports.follow_nodes, self._fetch_public_addresses)),
            ("networks of engines", self._watch_engine_networks),
            ("usage measurements", self.usage.measure),
            ("usage history", self.usage.write),
            ("load reports", self._load.run),
        ):
            self._loops.keep(name, loop)
        log.info("node %s (%s) runs %d allocations", self.config.name, self.node_id, len(self.runners))

    def _make_parts(self) -> None:
        config, identity = self.config, self.identity
        self._reporter = Reporter(identity, self._server, self._machine.clock.now_ns)
        self._heartbeat = Heartbeat(
            self._server, lambda: self.node, on_answer=self._on_heartbeat, ready=self.ready
        )
        self._client_stop = ClientStop(
            self.runners.values, lambda: self._heartbeat.silent_s, heard=self.ready, machine=self._machine
        )
        self._probes = Fingerprints(config, self._probe_kinds, self._heartbeat.changed)
        self._addresses = LostAddresses(
            config, self._probes, self._store, self.runners.values, self._heartbeat
        )
        self._load = LoadReporter(
            identity, self._server, self.runners.values, lambda: self._probes.resources(config).core_mhz
        )
        self._migration = Migration(identity, self._server, self.runners, self._machine)
        self.uploads = UploadReader(identity, self._server)
        self._make_networking()
        self._collector = Collector(
            self.runners,
            store=self._store,
            reporter=self._reporter,
            limits=config.client,
            disk=self._machine.disk,
            logs=self._logs,
            is_wanted=self._migration.is_wanted,
        )
        self._allocations = Allocations(self.runners, self._reporter, self._collector, self.faults)
        self._localities = Localities(
            self.runners, self._allocations.arrivals, self._view, self._heartbeat.changed
        )
        site = Site(
            config,
            identity,
            self._server,
            self._allocations.users_of,
            self._allocations,
            lambda name: self._drivers.get(name),
            lambda: self._allocations.runners.values(),
        )
        self._volumes = VolumeManager(site, self._store, self._machine.volumes)
        self._csi = CSIManager(
            identity, self._server, self._machine, self._allocations.lives, self._heartbeat.changed
        )
        self._drivers = DriverManager(
            config,
            self._driver_kinds,
            node_id=identity.node_id,
            on_change=self._drivers_changed,
            on_event=self._allocations.driver_event,
            is_known=self._allocations.holds,
            heard=self.ready,
            machine=self._machine,
            supervisor=self._supervisor,
        )
        self._registry_logins = RegistryLogins(
            identity, self._server, self._store, lambda: self._watch.state_index
        )
        self._kept_images = ImageRetention(identity, self._server, self._drivers)
        self._make_watches()
        self._allocations.deps = self._runner_deps()

    def _make_networking(self) -> None:
        self.private_network = PrivateNetworkFront(
            self.config,
            self.identity,
            self._server,
            self.runners,
            state_index=lambda: self._watch.state_index,
            main_address=self._main_address,
            bridge_problem=lambda: self._machine.networks.bridge_problem,
            on_change=self._heartbeat.changed,
        )
        self._lookup = Lookup(self.identity, self._server, lambda: self._allocations.instances())
        self._standby = Standby(
            self.config, self._lookup, self.runners.values, self.private_network.addresses_by_alias
        )
        self.names = self._standby.names

    def _main_address(self) -> str:
        return next((network.ip for network in self._probes.resources(self.config).networks), "")

    def _report(self, alloc: Allocation, services: tuple[ServiceInstance, ...] | None) -> None:
        self._reporter.put(alloc, services)
        self.private_network.wake()

    def _make_watches(self) -> None:
        identity = self.identity
        self._watch = Watch(
            identity,
            self._server,
            known=self._allocations.known,
            arrived=self._allocations.arrived,
            vanished=self._allocations.vanished,
            held=self._allocations.handover.update,
            volumes=self._volumes.heard,
            csi=self._csi.heard,
            registry_logins=self._registry_logins.heard,
            private_network=self.private_network.heard,
        )
        self._watcher = Watcher(identity, self._server, lambda: self._watch.state_index)

    def _runner_deps(self) -> RunnerDeps:
        config = self.config
        flusher = Flusher(self._machine.disk.sync)

        def workspaces() -> WorkspaceCache:
            limit_bytes = config.client.workspace_cache_mb << 20
            return WorkspaceCache(
                config.state_path / "workspaces", limit_bytes, flusher, self.runners.__contains__
            )

        def results() -> ResultSender:
            return ResultSender(self.identity, self._server)

        return RunnerDeps(
            faults=self.faults.work("allocations"),
            store=self._store,
            drivers=self._drivers,
            devices=self._devices,
            disk=self._machine.disk,
            flusher=flusher,
            workspaces=cache(workspaces),
            results=cache(results),
            networks=self._machine.networks,
            private_network=self.private_network,
            mesh=self._use_mesh,
            volumes=self._volumes,
            check_mounted=self._machine.volume_probe.check_mounted,
            csi=self._csi,
            databases=self._databases(),
            fetch_disk=self._migration.fetch,
            uploads=self.uploads,
            holds=self.runners.__contains__,
            alloc_dir=config.alloc_path,
            view=self._view,
            report=self._report,
            predecessors=self._allocations.predecessors,
            max_kill_timeout_ns=None
            if (most_s := config.client.max_kill_timeout_s) is None
            else int(most_s * 1e9),
            prober=self._machine.prober,
            usage=self.usage,
            watcher=self._watcher,
            registry_logins=self._registry_logins,
            vaults=self._vaults,
            fetcher=Fetcher(config, lambda: self.names.local if config.consul.serve else None),
            rebooted=self._machine.rebooted,
            now_ns=self._machine.clock.now_ns,
            random_=self._random,
            consul=lambda: self.names.consul.agent if self.names.consul else None,
            serve_api=self._serve_api,
            is_exec_disabled=config.client.disable_remote_exec,
            reaches_leader=self._heartbeat.reaches_leader,
            await_release=partial(await_release, self._server, self.identity),
            work_overtime=partial(work_overtime, self._server, self.identity),
            is_cut_off=lambda: self._heartbeat.silent_s > EXPIRY_S,
            drained_namesake=self._allocations.drained_namesake,
            allocations_of=self._allocations.of_job,
            has_run=self._allocations.has_run,
        )

    def _start_ingress(self) -> None:
        settings, directory = self.config.client.ingress, self.config.state_path / "ingress"
        # if it is no longer enabled, the process of an earlier agent must be stopped
        if settings.enabled or directory.exists():
            self.ingress = NodeIngress(
                directory, settings, self.identity, self._server, self.usage.add, self.private_network.detours
            )
            self._loops.keep("routes", self.ingress.watch)
            self._loops.keep("ingress", self.ingress.keep_process)

    def _use_mesh(self) -> Mesh:
        if self._mesh is None:
            parts = self.identity, self._server, self._watcher
            self._mesh = Mesh(
                self.config.state_path / _PROXY,
                *parts,
                lambda: self._watch.state_index,
                self._heartbeat.changed,
                self.private_network.detours,
            )
        return self._mesh

    async def traffic(self, alloc_id: str = "") -> MeshTrafficResponse:
        """The counters of the service mesh, for one allocation or for all. Raises: Unavailable."""
        return await self._mesh.traffic(alloc_id) if self._mesh is not None else MeshTrafficResponse()

    def _databases(self) -> NodeDatabases:
        def living() -> list[Placed]:
            return [runner.placed for runner in self.runners.values() if not runner.done.is_set()]

        return NodeDatabases(self._server, self.identity, self.config.state_path / "postgres", living)

    def _view(self) -> NodeView:
        view = NodeView.of(self.node, self.config.region, self._host_env)
        return replace(view, name_servers=self._consul.name_servers) if self._consul is not None else view

    def _space_changed(self) -> None:
        self._heartbeat.changed()
        self._collector.wake()

    def _drivers_changed(self) -> None:
        if self._consul is not None:
            self._consul.follow_drivers(self.node.attributes)
        self._heartbeat.changed()

    async def _restore(self) -> None:
        known = await self._store.load()
        await self._watcher.load(self._store)
        self._machine.clock.reach(max((stored.record.told_ns for stored in known), default=0))
        self._allocations.restore(known)
        self._is_restored = True
        # first, because tasks may need their networks to end cleanly
        await self._drivers.destroy_orphans()
        await in_thread(self._machine.networks.keep_only, {stored.alloc.id for stored in known})
        self.private_network.restore({stored.alloc.id for stored in known})
        if (self.config.state_path / _PROXY).exists():
            self._use_mesh().keep_only({stored.alloc.id for stored in known})
        await self._client_stop.begin()
        self._allocations.resume()

    # callbacks of the parts

    async def _run_heartbeat(self) -> None:
        """Register and send heartbeats. If another agent turns out to have this node's identity, end all tasks here:
        the work belongs to that agent."""
        if not self.config.client.bind_wildcard_default_host_network:
            # allocations with ports would fail without it
            await self._probes.await_address(self.config)
        try:
            await self._heartbeat.run()
        except NodeRemoved as error:
            log.critical("%s. Its tasks are stopped, because they have been replaced", error)
            self._reporter.mute()
            if self.ingress is not None:
                self.ingress.drop_routes()
            await self._allocations.end_tasks()
            # the agent stays, so that `encamp uninstall` can ask it
            await asyncio.Event().wait()
        except DuplicateAgent as error:
            why = (
                f"{error}: {self.config.data_dir} is a copy of its data_dir. Move it away and start this agent again; "
                "it becomes a node of its own"
            )
            log.critical("%s. All tasks on this node are stopped", why)
            await asyncio.to_thread(self._machine.refuse, why)
            self._reporter.mute()
            await self._allocations.end_tasks()
            raise Unavailable(why) from error

    def _on_heartbeat(self, answer: NodeHeartbeatResponse) -> None:
        self._servers.heard(answer.servers)
        self._machine.networks.private_ports.heard(answer.addresses_version)
        if not self.ready.is_set():
            # an older state would lack allocations that run here, and list some that have ended long ago
            self._watch.state_index = answer.index
        self._watcher.note_heartbeat()
        if answer.report_interval_ns > 0:
            self._reporter.interval_s = answer.report_interval_ns / 1e9
        if answer.report_all:
            for runner in self.runners.values():
                runner.report_again()

    async def _fetch_public_addresses(self) -> PublicAddressesResponse:
        request = PublicAddressesRequest(node_id=self.node_id, secret_id=self.identity.secret_id)
        return await self._server.call(NODE_PUBLIC_ADDRESSES, request, timeout_s=NODE_BEAT_CALL_S)

    async def _run_watch(self) -> None:
        await self.ready.wait()
        await self._watch.run()

    async def collect_all(self) -> int:
        """Remove all ended allocations now, and the images that no job needs. Returns how many allocations."""
        count = await self._collector.collect_all()
        await self._kept_images.release_unwanted()
        return count

    # end

    def _loop_failed(self, name: str, error: BaseException) -> None:
        log.critical("loop %s of the node agent has failed", name, exc_info=error)
        if self._failure is not None and not self._failure.done():
            self._failure.set_exception(error)

    async def run(self) -> None:
        """Wait until the agent fails (then raise the reason) or is stopped."""
        if self._failure is not None:
            await asyncio.shield(self._failure)

    async def stop(self, *, kill_tasks: bool) -> None:
        """Stop the agent. `kill_tasks`: end its tasks as well. Takes a limited time. Idempotent."""
        if self._stopped:
            return
        self._stopped = True
        if kill_tasks and self._has_parts:
            await self._allocations.end_tasks()
        has_work = self.ingress is not None or any(not each.done.is_set() for each in self.runners.values())
        keeps_work = has_work and not kill_tasks and not self._reporter.is_mute
        if keeps_work and await asyncio.to_thread(self._machine.is_shutting_down):
            await self.shutdown.stop_tasks()
            await self._allocations.report_ends()
            keeps_work = False
        await self.shutdown.close()
        await self._loops.close()
        if keeps_work:
            await announce_stop(self._server, self.identity)
        if self._has_parts:
            await self._allocations.close()
            await self._standby.close()
            await self.private_network.close(removes_router=kill_tasks)
            if self._consul is not None:
                self._consul.close()
            await self._volumes.close()
            await self._csi.close()
        await self._vaults.scope.close()
        if self._mesh is not None:
            await self._mesh.close()
        if self.ingress is not None:
            await self.ingress.close(stop_serving=kill_tasks)
        await self._devices.close()
        if self._has_parts:
            await self._drivers.close(end_supervisor=kill_tasks)
        await self.usage.flush()
        await asyncio.to_thread(self._machine.close)
        if self._failure is not None and not self._failure.done():
            self._failure.set_result(None)
        elif self._failure is not None and not self._failure.cancelled():
            self._failure.exception()  # already logged when it occurred
