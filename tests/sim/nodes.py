"""A node's machine: the production node agent over disks, tasks and a driver's thread in memory."""

import asyncio
import os
import uuid
from pathlib import Path

from daemon.api.access import Role
from daemon.api.templates import SourceKind
from daemon.config.settings import ClientSettings
from daemon.model.errors import Unavailable
from daemon.node.agent import NodeAgent
from daemon.node.clock import NodeClock
from daemon.node.config import NodeConfig
from daemon.node.connect.routing import endpoints
from daemon.node.identity import Identity
from daemon.node.logs.archive import LogArchive
from daemon.node.network.plan import Bridge
from daemon.node.network.private_ports import PrivatePorts
from daemon.node.restart import starting
from daemon.node.services.probes import Result
from daemon.node.templates.watcher import Key, Reader
from daemon.rpc.discovery import Discovery
from daemon.rpc.dispatch import Dispatcher
from daemon.server.cluster.peers import as_they_are
from plugins.driver import ExitResult
from plugins.fingerprint.base import Fingerprinter, NodeResources, ProbeResult
from tests.sim.csi import SimCSIHost
from tests.sim.disks import SimAllocDisk, SimDiskProbe, SimNodeStore, SimVolumes
from tests.sim.process import CURRENT
from tests.sim.rpc import sim_client
from tests.sim.tasks import SimDriver

#: a check with this path reports a refused connection as a warning, like a Compose healthcheck.
ONLY_WARNS = "/only-warns"


class Probe(Fingerprinter):
    """What a simulated machine has."""

    name = "simulated"

    def probe(self, context):
        machine = CURRENT.get().machine
        resources = NodeResources(
            cpu_mhz=machine.size,
            cpu_cores=4,
            memory_mb=machine.size,
            disk_mb=100_000,
            networks=(("eth0", machine.address, 1000),),
        )
        return ProbeResult(attributes={"kernel.name": "linux", "arch": "amd64"}, resources=resources)


class SimHost:
    """As daemon.node.drivers.host.DriverHost: the drivers live on the one loop that there is."""

    def __init__(self):
        self.loop = asyncio.get_running_loop()
        self._stopping = False

    def start(self):
        pass

    async def call(self, work, *, timeout_s=None):
        if self._stopping:
            work.close()
            raise Unavailable("the drivers of this node are being shut down")
        task = self.loop.create_task(work)
        try:
            await asyncio.wait([task], timeout=timeout_s)
            if task.done():
                return task.result()
        except asyncio.CancelledError:
            task.cancel()
            await asyncio.wait([task])
            raise
        task.cancel()
        await asyncio.wait([task])
        raise TimeoutError(f"the driver did not respond within {timeout_s:g} s")

    async def stop(self):
        self._stopping = True


class NoMarks:
    """Agents end here because the faults want it, and no start is to blame."""

    def load(self):
        return {}

    def put(self, task_id, ends):
        pass

    def remove(self, task_id):
        pass


class SimProber:
    """As daemon.node.services.prober.Prober. A check passes if its task responds and its path is not broken."""

    def __init__(self, machine):
        self._machine = machine
        self._running = {}

    def set_checks(self, alloc_id, probes, on_result, run_script):
        running = self._running.setdefault(alloc_id, {})
        for key in [key for key in running if key not in probes.items()]:
            running.pop(key).cancel()
        for key in probes.items():
            if key not in running:
                running[key] = asyncio.ensure_future(self._repeat(alloc_id, *key, on_result))

    async def _repeat(self, alloc_id, check_id, probe, on_result):
        await asyncio.sleep(probe.interval_s / 2)
        while True:
            on_result(check_id, self._probe(alloc_id, probe))
            await asyncio.sleep(probe.interval_s)

    def _probe(self, alloc_id, probe):
        running = [task for task in self._machine.tasks.values() if task.is_running]
        tasks = [task for task in running if task.config.alloc_id == alloc_id]
        if probe.type == "tcp" and any(task.config.env.get("OPENS_PORT") for task in tasks):
            return Result(good=True)
        if probe.type == "script" and not probe.argv:
            return Result(good=True)  # no image has a HEALTHCHECK
        if any(task.hangs for task in tasks):
            return Result(good=False, output="timed out", is_inconclusive=True)
        if not any(task.responds for task in tasks):
            warns = probe.type == "script" or probe.path == ONLY_WARNS
            return Result(good=False, output="connection refused", warns=warns)
        if probe.path in self._machine.world.broken_paths:
            return Result(good=False, code=503)
        return Result(good=True, code=200)

    async def has_connections(self, listeners):
        owners = self._machine.world.port_owners
        tasks = [owners.get((self._machine.address, listener.port)) for listener in listeners]
        return any(task is not None and task.has_open_request for task in tasks)

    def close(self):
        for running in self._running.values():
            for task in running.values():
                task.cancel()
        self._running.clear()


class NoNetworks:
    """As daemon.node.network.networks.Networks, on a machine that cannot have them."""

    def __init__(self):
        self.private_ports = PrivatePorts(Bridge(), Path("/nonexistent"))

    async def guard_ports(self, alloc, group):
        pass

    def open(self):
        pass

    def close(self):
        pass

    def advertise(self, node):
        return node

    def keep_only(self, alloc_ids):
        pass

    async def watch(self, on_change):
        await asyncio.Event().wait()

    async def watch_engines(self, ports_in_use, on_change):
        await asyncio.Event().wait()


class SimNodeMachine:
    """As daemon.node.machine.Machine."""

    def __init__(self, node):
        self._node = node
        self.store = node.store.again()
        self.usage = None
        self.disk = node.alloc_disk
        self.volumes = node.volumes
        self.rebooted = False
        self.clock = None
        self.prober = SimProber(node.machine)
        self.log_archive = LogArchive(Path(os.devnull), budget_bytes=0)
        self.volume_probe = SimDiskProbe(node.machine)
        self.networks = NoNetworks()

    def open(self):
        machine = self._node.machine
        self.rebooted, machine.was_rebooted = machine.was_rebooted, False
        self.clock = NodeClock(machine.wall_ns, lambda: int(machine.world.loop.time() * 1e9))
        if self.rebooted or machine.clock_ahead_ns is None:
            machine.clock_ahead_ns = self.clock.ahead_ns
        self.clock.ahead_ns = machine.clock_ahead_ns
        self.store.open()
        return self._node.identity

    def is_shutting_down(self):
        return self._node.is_shutting_down

    def driver_host(self):
        return SimHost()

    def csi_host(self):
        return SimCSIHost(self._node.machine)

    def refuse(self, why):
        raise AssertionError(f"no data was copied here: {why}")

    def start_marks(self):
        return NoMarks()

    def driver_dir(self, name):
        return Path("/simulated") / name

    def close(self):
        self.prober.close()
        self.store.close()


class SimNode:
    """One node of the cluster, over all its lives."""

    def __init__(self, world, number, servers, size):
        self.world = world
        self.name = f"node{number}"
        self.machine = world.machine(self.name)
        self.machine.number, self.machine.size = number, size
        self.machine.address = f"10.0.0.{number}"
        random = world.stream(f"identity {self.name}")
        ids = [str(uuid.UUID(int=random.getrandbits(128), version=4)) for _ in range(2)]
        self.identity = Identity(node_id=ids[0], secret_id=ids[1])
        self.machine.role, self.machine.node_id = Role.NODE, ids[0]
        self.store = SimNodeStore(self.machine)
        self.alloc_disk = SimAllocDisk(self.machine)
        self.volumes = SimVolumes(world.volume_data)
        self._servers = servers
        self._client = None
        self.agent = None
        self.is_shutting_down = False
        #: a SimProxy, if this is an ingress node.
        self.proxy = None

    @property
    def has_power(self):
        return not self.machine.was_rebooted

    @property
    def server(self):
        """The server that it is connected to, or tries first."""
        return self._client.address.target

    def boot(self):
        self.machine.boot(self._main)

    async def _main(self):
        process = CURRENT.get()
        dispatcher = Dispatcher()
        places = Discovery(self._servers, random_=process.random, resolve=as_they_are)
        client = self._client = sim_client(places.configured, dispatcher, discover=places.discover)
        await client.start()
        config = NodeConfig(
            data_dir=Path("/simulated") / self.name,
            name=self.name,
            dev=True,
            client=ClientSettings(gc_max_allocs=10),
        )
        agent = self.agent = NodeAgent(
            config,
            client,
            drivers={"mock_driver": SimDriver},
            fingerprinters=[Probe],
            environ={},
            random_=process.random,
            machine=SimNodeMachine(self),
            on_servers=places.learn,
        )
        async with starting(client, self.identity):
            await agent.start()
        dispatcher.add(agent.endpoints, agent.volume_endpoints, agent.usage)
        if self.proxy is not None:
            asyncio.ensure_future(self.proxy.follow(client))
            asyncio.ensure_future(self._follow_mesh(agent._watcher))
        failing = asyncio.ensure_future(agent.run())
        ending = asyncio.ensure_future(process.terminated.wait())
        try:
            await asyncio.wait([failing, ending], return_when=asyncio.FIRST_COMPLETED)
            if failing.done():
                failing.result()
        finally:
            failing.cancel()
            ending.cancel()
            await agent.stop(kill_tasks=False)
            await client.close()

    async def _follow_mesh(self, watcher):
        """Like `_follow_instances` in daemon/node/connect/mesh.py, with the agent's own watcher."""
        reader = Reader("", "")
        watcher.subscribe(
            reader, frozenset(Key(SourceKind.SERVICE, "default", name) for name in self.proxy.services)
        )
        while True:
            seen = reader.changed.value
            self.proxy.endpoints |= {
                key.name: endpoints(found) for key, found in watcher.values(reader).items()
            }
            await reader.changed.wait_past(seen)

    def reboot(self):
        """A power cut: the agent and all tasks are gone at once."""
        self.machine.kill(power_cut=True)
        self.machine.was_rebooted = True
        for task in self.machine.tasks.values():
            task.end(ExitResult(signal=9))
        self.machine.tasks.clear()
        self.machine.task_files.clear()
        self.machine.mounts.clear()
