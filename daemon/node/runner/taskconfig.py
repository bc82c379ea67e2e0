"""Creates a driver's TaskConfig from an allocation: paths, environment, ports, limits, logs, mounts.

Theory: this is pure, except for two things that must be on disk before a start: host volumes in the task's directory
(for drivers that cannot mount), and the execute bits of a command that the job has put there.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any

import msgspec

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType
from daemon.model.errors import InvalidInput
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.node import HostVolume, Node
from daemon.model.releases.recipes import environment, spliced
from daemon.model.resources import AllocatedTask, DNSConfig, Network
from daemon.model.security.registry_login import RegistryCredentials, preferring_local_image, with_credentials
from daemon.node.devices.cuda import cuda_variables
from daemon.node.disk.command import make_executable
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.volumes import csi_mounts, show, volume_mounts
from daemon.node.env.interpolate import Interpolator, NodeFacts
from daemon.node.env.taskenv import INSIDE, EnvInput, TaskPaths, task_environment
from daemon.node.network.etc import forwarders
from daemon.node.network.networks import AllocNetwork
from daemon.node.network.view import NameServers, name_servers, resolver_mount, task_network, with_address
from daemon.node.runner.delivered import Delivered
from plugins.driver import (
    Capabilities,
    DriverError,
    Limits,
    LogConfig,
    Mount,
    PortMapping,
    Reservation,
    TaskConfig,
    TaskHandle,
)
from plugins.run_config import RunConfig


class NodeView(msgspec.Struct, frozen=True, kw_only=True):
    """Facts about the node that a task's configuration needs."""

    facts: NodeFacts
    host_ip: str = "127.0.0.1"
    cpu_total_mhz: int = 0
    memory_for_tasks_mb: int = 0
    host_volumes: dict[str, HostVolume] = {}
    #: variables of the agent's environment for tasks in the host's file system.
    host_env: dict[str, str] = {}
    name_servers: NameServers = NameServers()

    @classmethod
    def of(cls, node: Node, region: str, host_env: dict[str, str]) -> NodeView:
        """The facts in a node's record."""
        networks = [each for each in node.node_resources.networks if each.mode == "host"]
        host_ip = (
            networks[0].ip if networks else node.attributes.get("unique.network.ip-address", "127.0.0.1")
        )
        return cls(
            facts=NodeFacts.of(node, region),
            host_ip=host_ip,
            cpu_total_mhz=node.node_resources.cpu_shares,
            memory_for_tasks_mb=node.node_resources.memory_mb - node.reserved.memory_mb,
            host_volumes=node.host_volumes,
            host_env=host_env,
        )


class Placed(msgspec.Struct, frozen=True, kw_only=True):
    """An allocation, with its job and its group."""

    alloc: Allocation
    job: Job
    group: TaskGroup
    #: the allocation's own network, once it exists.
    network: AllocNetwork | None = None

    @classmethod
    def of(cls, alloc: Allocation, job: Job) -> Placed:
        """Find the group of the allocation. Raises InvalidInput when the job has no such group."""
        group = job.group(alloc.task_group)
        if group is None:
            raise InvalidInput(
                f"job {job.id!r} version {job.version} has no group {alloc.task_group!r}, which "
                f"allocation {alloc.id} belongs to",
                alloc_id=alloc.id,
            )
        return cls(alloc=alloc, job=job, group=group)

    @property
    def is_batch(self) -> bool:
        """Whether its work ends, and must not be repeated lightly."""
        return self.group.once or self.job.type in (JobType.BATCH, JobType.SYSBATCH)

    @property
    def addresses(self) -> set[str]:
        """The host addresses of its ports."""
        return {port.host_ip for port in self.alloc.allocated_resources.shared.ports}

    def connected(self, network: AllocNetwork | None) -> Placed:
        """A copy with this network."""
        return msgspec.structs.replace(self, alloc=with_address(self.alloc, network), network=network)

    def task(self, name: str) -> Task:
        """The task with this name. Raises InvalidInput."""
        task = self.group.task(name)
        if task is None:
            raise InvalidInput(f"allocation {self.alloc.id} has no task {name!r}", alloc_id=self.alloc.id)
        return task


@dataclass(slots=True)
class Start:
    """One start of a task: what its prestart hooks contribute to its configuration."""

    #: the capabilities of the task's driver.
    capabilities: Capabilities
    delivered: Delivered
    devices: Reservation = field(default_factory=Reservation)
    #: dynamic host volumes by name.
    volumes: dict[str, HostVolume] = field(default_factory=dict)
    anonymous_volumes_dir: str = ""
    only_reads_anonymous_volumes: bool = False
    #: the paths of CSI volumes by id.
    csi_volumes: dict[str, str] = field(default_factory=dict)
    #: what a CSI plugin needs besides.
    mounts: list[Mount] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict)
    #: the user's variables for a one-off run. They must not reach the task's `config`.
    run_env: dict[str, str] = field(default_factory=dict)
    #: for the registry of its image. `lacks_credentials`: the servers have not said whether there are any.
    credentials: RegistryCredentials | None = None
    lacks_credentials: bool = False
    #: a hook has written files, one of which may be the task's command.
    wrote_files: bool = False
    #: as in `TaskConfig`.
    has_run: bool = False
    resumes: TaskHandle | None = None
    launcher: tuple[str, ...] = ()


def task_id(alloc_id: str, task: str, attempt: int) -> str:
    """The id of one attempt, as the driver knows it."""
    return f"{alloc_id}/{task}/{attempt}"


def build(
    placed: Placed, name: str, attempt: int, start: Start, *, layout: AllocLayout, node: NodeView
) -> TaskConfig:
    """The driver's configuration. Blocking (see the module docstring). Raises: DriverError, OSError, InvalidInput."""
    alloc, task = placed.alloc, placed.task(name)
    capabilities, delivered, devices = start.capabilities, start.delivered, start.devices
    env, interpolator = environment_of(
        placed,
        task,
        layout=layout,
        node=node,
        capabilities=capabilities,
        secrets=delivered.secrets,
        devices=devices.env,
    )
    # the task's files belong to this user already, so templates cannot change it
    user = interpolator.text(task.user)
    # a task must not give itself other devices, so these variables win over those of the job
    added_env = {**start.env, **delivered.tokens, **delivered.env, **devices.env}
    interpolator = interpolator.with_env(added_env)
    requested = _mounts(placed, task, start, node, interpolator)
    mounts = show(requested, layout.task(name), capabilities, task.driver)
    config = _with_login(task, spliced(interpolator.value(task.config)), start)
    if start.wrote_files:
        make_executable(layout, name, config.get("command"), capabilities)
    mode = _network_mode(placed.group, task, capabilities)
    network = None
    host_servers, engine_servers = _name_servers(node, task)
    if mode == "bridge":
        network = task_network(placed.network, wanted_network(placed), name, config, interpolator)
    elif capabilities.mounts:
        uses_node_dns = bool(host_servers) and mode == "host"
        dns = _dns_to_mount(placed.group, capabilities, mounts, uses_node_dns=uses_node_dns)
        if dns is not None:
            servers = engine_servers if capabilities.fs_isolation == "image" else host_servers
            mounts += (resolver_mount(dns, layout.task(name), interpolator, servers),)
    return TaskConfig(
        id=task_id(alloc.id, name, attempt),
        alloc_id=alloc.id,
        alloc_name=alloc.name,
        job_id=alloc.job_id,
        namespace=alloc.namespace,
        restricted=bool(placed.job.restricted),
        has_run=start.has_run,
        resumes=start.resumes,
        keeps_container=placed.job.is_project,
        pinned_image=task.image_pin.for_driver(placed.job.image_owner) if task.image_pin else None,
        kill_signal=task.kill_signal,
        kill_timeout_s=0 if placed.job.restricted else task.kill_timeout_ns // NS_PER_S,
        group=alloc.task_group,
        task=name,
        config=config,
        env={**env, **environment(added_env), **start.run_env, **devices.env},
        user=user,
        limits=_limits(alloc.allocated_resources.tasks.get(name), task, node.cpu_total_mhz),
        ports=port_mappings(placed, task),
        network_mode=mode,
        network=network,
        host_name_servers=host_servers,
        engine_name_servers=engine_servers,
        alloc_dir=str(layout.shared),
        task_dir=str(layout.task(name)),
        mounts=mounts,
        anonymous_volumes_dir=start.anonymous_volumes_dir,
        only_reads_anonymous_volumes=start.only_reads_anonymous_volumes,
        devices=devices,
        logs=_logs(placed.job, task, layout),
        run=_run_config(placed.job),
        launcher=start.launcher,
    )


def _name_servers(node: NodeView, task: Task) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """For a container in the host's network, and for one in a network of its engine."""
    engine = node.name_servers.engines.get(task.driver, "")
    return name_servers(node.name_servers.host, on_host=True), name_servers(engine, on_host=False)


def _with_login(task: Task, config: dict[str, Any], start: Start) -> dict[str, Any]:
    """`config` is interpolated already, so the password stays as it is."""
    if start.lacks_credentials:
        return preferring_local_image(task.driver, config)
    return with_credentials(config, start.credentials)


def _dns_to_mount(
    group: TaskGroup, capabilities: Capabilities, mounts: tuple[Mount, ...], *, uses_node_dns: bool
) -> DNSConfig | None:
    """The settings for a resolv.conf that the node mounts into the task; None if it needs none."""
    if group.networks and group.networks[0].dns:
        return group.networks[0].dns
    if capabilities.fs_isolation == "image":
        return None  # an engine writes the file itself, and knows which network its container is in
    if uses_node_dns and not _covers_resolver(mounts):
        return DNSConfig()
    return None


def _covers_resolver(mounts: tuple[Mount, ...]) -> bool:
    return any(mount.task_path.strip("/") in ("etc", "etc/resolv.conf") for mount in mounts)


def wanted_network(placed: Placed) -> Network:
    """The group's network block, without its name servers if the node's own name server forwards to them."""
    wanted = placed.group.networks[0]
    network = placed.network
    if not wanted.dns or not network:
        return wanted
    if network.is_only_name_server and forwarders(placed.job, wanted, network.name_server):
        return msgspec.structs.replace(wanted, dns=msgspec.structs.replace(wanted.dns, servers=()))
    return wanted


def _mounts(
    placed: Placed, task: Task, start: Start, node: NodeView, names: Interpolator
) -> tuple[Mount, ...]:
    group = placed.group
    index = placed.alloc.index
    host_volumes = {**start.volumes, **node.host_volumes}
    of_volumes = volume_mounts(task, group, host_volumes, names, index, start.csi_volumes)
    if placed.job.rehearsal is not None:
        # a link may lead to the real job's data
        of_volumes = tuple(msgspec.structs.replace(mount, is_confined=True) for mount in of_volumes)
    return (
        *of_volumes,
        *csi_mounts(task, group, start.csi_volumes, names, index, start.capabilities),
        *start.mounts,
    )


def _run_config(job: Job) -> RunConfig | None:
    return RunConfig(command=job.run.command, is_attached=job.run.is_attached) if job.run else None


def _logs(job: Job, task: Task, layout: AllocLayout) -> LogConfig:
    return LogConfig(
        dir=str(layout.logs),
        max_files=task.log_config.max_files,
        max_file_size_mb=task.log_config.max_file_size_mb,
        rate_limit_bytes=task.log_config.rate_limit_bytes,
        disabled=task.log_config.disabled or (job.run is not None and job.run.is_attached),
    )


def environment_of(
    placed: Placed,
    task: Task,
    *,
    layout: AllocLayout,
    node: NodeView,
    capabilities: Capabilities,
    secrets: Mapping[str, str] = MappingProxyType({}),
    devices: Mapping[str, str] = MappingProxyType({}),
) -> tuple[dict[str, str], Interpolator]:
    """The environment of a task without what its templates add, and the interpolator for its configuration."""
    on_host = capabilities.fs_isolation == "none"
    paths = INSIDE
    if on_host:
        paths = TaskPaths(
            alloc_dir=str(layout.shared),
            task_dir=str(layout.local(task.name)),
            secrets_dir=str(layout.secrets(task.name)),
        )
        devices = {**cuda_variables(devices), **devices}
    return task_environment(
        EnvInput(
            alloc=placed.alloc,
            job=placed.job,
            group=placed.group,
            task=task,
            facts=node.facts,
            paths=paths,
            host_env=node.host_env if on_host else {},
            host_ip=node.host_ip,
            driver_ports=driver_ports(task.config),
            secrets=secrets,
            devices=devices,
        )
    )


def task_user(
    placed: Placed, task: Task, *, layout: AllocLayout, node: NodeView, capabilities: Capabilities
) -> str:
    """The user that the job sets for a task; "" when it sets none."""
    if "${" not in task.user:
        return task.user
    _, interpolator = environment_of(placed, task, layout=layout, node=node, capabilities=capabilities)
    return interpolator.text(task.user)


def driver_ports(config: dict[str, Any]) -> dict[str, int]:
    """Ports inside the task by label, if the driver's block has a `port_map` (one map, or a list of maps)."""
    by_label: dict[str, int] = {}
    maps = config.get("port_map")
    if not isinstance(maps, list):
        maps = [maps]
    for ports in maps:
        if isinstance(ports, dict):
            by_label.update({label: int(port) for label, port in ports.items() if str(port).isdecimal()})
    return by_label


def port_mappings(placed: Placed, task: Task) -> tuple[PortMapping, ...]:
    """The allocation's ports, with this task's labels. Ports of other tasks (classic files) are left out."""
    labels_of_others = {
        label
        for other in placed.group.tasks
        if other.name != task.name
        for label in other.port_labels.values()
    }
    # the port's label in the group -> its label in this task
    own_labels = {group_label: label for label, group_label in task.port_labels.items()}
    return tuple(
        PortMapping(
            label=own_labels.get(port.label, port.label),
            value=port.value,
            to=max(0, port.to),
            host_ip=port.host_ip,
        )
        for port in placed.alloc.allocated_resources.shared.ports
        if port.label in own_labels or port.label not in labels_of_others
    )


def _limits(allocated: AllocatedTask | None, task: Task, cpu_total_mhz: int) -> Limits:
    allocated = allocated or AllocatedTask(cpu_shares=task.resources.cpu, memory_mb=task.resources.memory_mb)
    return Limits(
        cpu_mhz=allocated.cpu_shares,
        cpu_total_mhz=cpu_total_mhz,
        cores=allocated.reserved_cores,
        memory_mb=allocated.memory_mb,
        memory_max_mb=allocated.memory_max_mb,
    )


def _network_mode(group: TaskGroup, task: Task, capabilities: Capabilities) -> str:
    mode = group.networks[0].mode if group.networks else "host"
    if group.has_own_network:
        mode = "bridge"  # for a task it makes no difference who has made the network
    if mode not in capabilities.network_modes:
        known = ", ".join(capabilities.network_modes)
        raise DriverError(f"driver {task.driver!r} has no network mode {mode!r} (it has: {known})")
    return mode
