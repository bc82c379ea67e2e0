"""What a runner needs from its node agent."""

import asyncio
import random
import socket
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from daemon.aio.faults import Work
from daemon.api.ingress import AwaitReleaseResponse
from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.networking.consul import LocalAgent
from daemon.model.networking.service import ServiceInstance
from daemon.node.artifacts.fetcher import Fetcher
from daemon.node.csi.manager import CSIManager
from daemon.node.databases import NodeDatabases
from daemon.node.devices.manager import DeviceManager
from daemon.node.disk.allocdisk import AllocDisk
from daemon.node.disk.flush import Flusher
from daemon.node.disk.layout import AllocLayout
from daemon.node.drivers.manager import DriverManager
from daemon.node.network.front import PrivateNetworkFront
from daemon.node.network.kinds import AllNetworks
from daemon.node.registry_logins import RegistryLogins
from daemon.node.runner.taskconfig import NodeView, Placed
from daemon.node.services.prober import Prober
from daemon.node.store import NodeStore
from daemon.node.templates.watcher import Watcher
from daemon.node.uploads.reader import UploadReader
from daemon.node.usage.recorder import UsageRecorder
from daemon.node.vault.vaults import Vaults
from daemon.node.volumes.manager import VolumeManager

if TYPE_CHECKING:
    from daemon.node.connect.mesh import Mesh
    from daemon.node.workspaces.cache import WorkspaceCache
    from daemon.node.workspaces.results import ResultSender

#: takes over the listening socket of a task, and returns a function that closes it.
ServeApi = Callable[[socket.socket], Callable[[], None]]


class Awaited(Protocol):
    """The side of an event on which one waits."""

    def is_set(self) -> bool: ...

    async def wait(self) -> object: ...


class RunnerDeps(msgspec.Struct, frozen=True, kw_only=True):
    """Shared by all runners of a node."""

    #: reports the internal errors of runners to the servers.
    faults: Work
    store: NodeStore
    drivers: DriverManager
    devices: DeviceManager
    disk: AllocDisk
    flusher: Flusher
    networks: AllNetworks
    private_network: PrivateNetworkFront
    #: the node's part of the service mesh, which the first call creates.
    mesh: Callable[[], Mesh]
    volumes: VolumeManager
    csi: CSIManager
    databases: NodeDatabases
    #: fetches the data of an allocation's predecessor from its node, and reports progress to the callback.
    fetch_disk: Callable[[Placed, AllocLayout, Callable[[str], None]], Awaitable[None]]
    #: whether an allocation is on this node.
    holds: Callable[[str], bool]
    alloc_dir: Path
    #: the current facts about the node.
    view: Callable[[], NodeView]
    #: reports a state to the servers, with the services if there are any.
    report: Callable[[Allocation, tuple[ServiceInstance, ...] | None], None]
    prober: Prober
    usage: UsageRecorder
    #: watches the variables and services that templates read.
    watcher: Watcher
    registry_logins: RegistryLogins
    vaults: Vaults
    #: downloads artifacts.
    fetcher: Fetcher
    uploads: UploadReader
    #: the first call of each creates it.
    workspaces: Callable[[], WorkspaceCache]
    results: Callable[[], ResultSender]
    #: events that must be set before the allocation may start.
    predecessors: Callable[[Placed], list[Awaited]]
    #: None: the operator has set none.
    max_kill_timeout_ns: int | None
    #: the machine was rebooted since the agent last ran.
    rebooted: bool
    now_ns: Callable[[], int]
    random_: random.Random
    #: the agent as Consul's clients see it; None: it does not serve them.
    consul: Callable[[], LocalAgent | None] = lambda: None
    #: raises OSError if the disk of one of these directories is no longer mounted. Blocking.
    check_mounted: Callable[[list[str]], None] = lambda paths: None
    #: users may not run commands on this node.
    is_exec_disabled: bool = False
    #: None: tasks get no API socket.
    serve_api: ServeApi | None = None
    #: whether a task has run in this version of its job.
    has_run: Callable[[Placed, str], bool] = lambda placed, task: False
    #: the runners of a job's allocations, including those that have ended.
    allocations_of: Callable[[Job], Sequence[Any]] = lambda job: ()
    #: whether no leader has responded for a while.
    is_cut_off: Callable[[], bool] = lambda: False
    #: asks now, for a decision that cannot be taken back.
    reaches_leader: Callable[[], Awaitable[bool]] = lambda: asyncio.sleep(0, True)
    #: these two are about a stopping allocation that is its routes' last; see `route_exit.py`.
    await_release: Callable[[str, float], Awaitable[AwaitReleaseResponse]] = lambda alloc_id, wait_s: (
        asyncio.sleep(wait_s, AwaitReleaseResponse())
    )
    work_overtime: Callable[[str], Awaitable[None]] = lambda alloc_id: asyncio.sleep(0)
    #: see `Allocations`.
    drained_namesake: Callable[[Placed], str] = lambda placed: ""
