"""Job, task group, task: what the user asks for. Pure."""

from collections.abc import Callable
from functools import lru_cache
from typing import Any, ClassVar

from msgspec.structs import replace

from daemon.model.artifact import Artifact
from daemon.model.base import NS_PER_S, Wire
from daemon.model.enums import JobStatus, JobType
from daemon.model.networking.connect import Connect
from daemon.model.networking.route import PORT_PREFIX, REQUEST_DRAIN_NS, Claim
from daemon.model.networking.service import Service
from daemon.model.policies import (
    Affinity,
    Constraint,
    DisconnectStrategy,
    EphemeralDisk,
    Lifecycle,
    LogRotation,
    MigrateStrategy,
    ParameterizedConfig,
    PeriodicConfig,
    ReschedulePolicy,
    RestartPolicy,
    Spread,
    UpdateStrategy,
)
from daemon.model.releases.dependency import Dependency
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.multiregion import Multiregion
from daemon.model.releases.pins import ImagePin
from daemon.model.releases.rehearsal import CopyOf
from daemon.model.releases.task_variables import NO_VARIABLES, TaskVariables
from daemon.model.resources import PRIVATE_MODE, Network, Resources
from daemon.model.runs.batch import Workspace
from daemon.model.runs.one_off import RunSpec, Schedule
from daemon.model.scheduling.scaling import ScalingPolicy, ScalingTarget, TaskScaling
from daemon.model.security.credentials import Identity, Secret
from daemon.model.security.vault import Vault
from daemon.model.storage.mounts import Mount
from daemon.model.storage.postgres import Postgres
from daemon.model.template import Template
lazy from daemon.model.security.registry_login import CONTAINER_DRIVERS
lazy from plugins.images import ImageOwner

#: a task gets at least this long to end.
_KILL_MIN_NS = 5_000_000_000
#: and at most this long, on a node that sets no `max_kill_timeout`.
KILL_TIMEOUT_MAX_S = 30
#: the key in a job's `meta` that marks a Compose project; see daemon/model/releases/projects.py.
COMPOSE_META = "compose_edition"
#: the key in a task's `meta` that changes when its image does, but not the image's name, if the task has no pin.
IMAGE_REVISION = "compose_image_revision"


class VolumeMount(Wire, frozen=True, kw_only=True):
    """Where a volume of the group appears in a task."""

    volume: str
    destination: str
    read_only: bool = False
    propagation_mode: str = "private"
    #: not in Nomad: an empty volume gets the image's files.
    populate: bool = False
    selinux_label: str = ""
    #: not in Nomad: the file or folder of the volume that is mounted.
    subpath: str = ""
    #: not in Nomad: a path below the task's directory; see daemon/model/storage/seeds.py.
    seed: str = ""


class MountOptions(Wire, frozen=True, kw_only=True):
    """How tasks get a volume. `mount_flags`: words of mount(8), such as `noexec`."""

    mount_flags: tuple[str, ...] = ()
    #: only for a CSI volume.
    fs_type: str = ""


class VolumeRequest(Wire, frozen=True, kw_only=True):
    """A volume that a group needs. A request of the type `csi` gets a host volume if no CSI volume has its name.

    `per_alloc`: each allocation has its own volume, named by the allocation's number. `sticky`: a replacement gets the
    same volume again. The modes are requirements on a dynamic volume (daemon/model/storage/volume.py); "" means the
    default mode.
    """

    name: str
    type: str = "host"
    source: str = ""
    read_only: bool = False
    sticky: bool = False
    per_alloc: bool = False
    access_mode: str = ""
    attachment_mode: str = ""
    mount_options: MountOptions | None = None
    #: not in Nomad, whose JSON cannot tell it from the default: the file says `sticky = false`.
    interchangeable: bool = False

    @property
    def binds(self) -> bool:
        """Whether an allocation index must get the same dynamic volume again."""
        return not (self.read_only or self.interchangeable)

    @property
    def mount_flags(self) -> tuple[str, ...]:
        return self.mount_options.mount_flags if self.mount_options is not None else ()

    @property
    def mount_capability(self) -> str:
        """The capability that mounting it as a host volume needs."""
        return "mount-readonly" if self.read_only else "mount-readwrite"


class CSIPluginConfig(Wire, frozen=True, kw_only=True):
    """Makes a task a storage plugin. The two directories are paths inside the task."""

    id: str = ""
    type: str = ""
    mount_dir: str = "/csi"
    stage_publish_base_dir: str = "/local/csi"
    health_timeout_ns: int = 30_000_000_000


class DispatchPayload(Wire, frozen=True, kw_only=True):
    """The file that receives the dispatch payload, relative to the task's local directory."""

    file: str


class Action(Wire, frozen=True, kw_only=True):
    """A command that people run in the task by its name."""

    name: str
    command: str = ""
    args: tuple[str, ...] = ()


class PreStop(Wire, frozen=True, kw_only=True):
    """A command that runs in a task before its stop signal."""

    command: str = ""
    args: tuple[str, ...] = ()
    timeout_ns: int = 30_000_000_000


class MigrationBasis(Wire, frozen=True, kw_only=True):
    """What a migration depends on besides its own settings. It runs again when this changes."""

    #: the `job_modify_index` of the job's last stop.
    stop_index: int = 0
    #: the directories that moves and restores have given the job's volumes. A restore may bring back an old schema.
    directories: tuple[str, ...] = ()


class Task(Wire, frozen=True, kw_only=True):
    """One process that a driver runs."""

    name: str
    driver: str
    user: str = ""
    config: dict[str, Any] = {}
    env: dict[str, str] = {}
    meta: dict[str, str] = {}
    resources: Resources = Resources()
    constraints: tuple[Constraint, ...] = ()
    affinities: tuple[Affinity, ...] = ()
    volume_mounts: tuple[VolumeMount, ...] = ()
    restart_policy: RestartPolicy | None = None
    log_config: LogRotation = LogRotation()
    lifecycle: Lifecycle | None = None
    leader: bool = False
    kill_timeout_ns: int = 5_000_000_000
    kill_signal: str = ""
    shutdown_delay_ns: int = 0
    dispatch_payload: DispatchPayload | None = None
    #: ports of the group that came from this task's classic `resources.network`: label in the task -> label in the
    #: group. The task sees NOMAD_PORT_<label in the task>.
    port_labels: dict[str, str] = {}
    services: tuple[Service, ...] = ()
    templates: tuple[Template, ...] = ()
    secrets: tuple[Secret, ...] = ()
    actions: tuple[Action, ...] = ()
    identities: tuple[Identity, ...] = ()
    artifacts: tuple[Artifact, ...] = ()
    scaling_policies: tuple[TaskScaling, ...] = ()
    vault: Vault | None = None
    csi_plugin_config: CSIPluginConfig | None = None
    #: not in Nomad: only a `max_kill_timeout` that the operator has set limits its kill timeout.
    full_kill_timeout: bool = False
    #: not in Nomad.
    pre_stop: PreStop | None = None
    #: not in Nomad: it fails when any of its processes is killed for lack of memory.
    fail_on_oom: bool = False
    #: its file has `fail_on_oom = false`, so no default applies.
    tolerates_oom: bool = False
    #: not in Nomad, and in no job file: it is set at submission.
    image_pin: ImagePin | None = None
    #: likewise, in the groups with `once` of a Compose project.
    migration_basis: MigrationBasis | None = None
    #: not in Nomad: the names of further environment variables; see daemon/model/releases/encrypted_env.py.
    encrypted_env: tuple[str, ...] = ()
    #: set by the servers: name -> the id of its value.
    encrypted_ids: dict[str, str] = {}
    #: set by the servers: the name of an override -> the id of the file's value that it hides, or "".
    overridden_ids: dict[str, str] = {}
    #: not in Nomad: how names in `encrypted_env` are made; see daemon/model/releases/recipes.py. Nodes get the results.
    recipes: dict[str, str] = {}
    #: set by the servers.
    variables: TaskVariables = NO_VARIABLES
    #: not in Nomad.
    workspace: Workspace | None = None

    newer: ClassVar[dict[str, int]] = {"tolerates_oom": 7}

    @property
    def fails_on_oom(self) -> bool:
        """The output of a workspace would pass for complete."""
        return self.fail_on_oom or (self.workspace is not None and not self.tolerates_oom)

    @property
    def pinnable_image(self) -> str:
        """The name of its image, if that is the same for all its allocations; else ""."""
        image = self.config.get("image")
        if self.driver not in CONTAINER_DRIVERS or "load" in self.config or not isinstance(image, str):
            return ""
        return "" if "${" in image else image

    @property
    def all_constraints(self) -> tuple[Constraint, ...]:
        """Its own, and that its node has an architecture for which its image was uploaded."""
        if self.image_pin is None or not self.image_pin.upload:
            return self.constraints
        names = ",".join(sorted(self.image_pin.contents))
        arch = Constraint(l_target="${attr.cpu.arch}", operand="set_contains_any", r_target=names)
        return (*self.constraints, arch)

    @property
    def pre_stop_ns(self) -> int:
        return self.pre_stop.timeout_ns if self.pre_stop is not None else 0


class JobLink(Wire, frozen=True, kw_only=True):
    """A page about a job, such as its dashboard."""

    label: str = ""
    url: str = ""


class JobUI(Wire, frozen=True, kw_only=True):
    """What people read beside a job's status."""

    description: str = ""
    links: tuple[JobLink, ...] = ()


class VersionTag(Wire, frozen=True, kw_only=True):
    """A name for a version of a job. A version with a name is not garbage-collected."""

    name: str
    description: str = ""
    tagged_time_ns: int = 0


class TaskGroup(Wire, frozen=True, kw_only=True):
    """Tasks that run together on one node, in `count` allocations."""

    newer: ClassVar[dict[str, int]] = {"leaves_host_paths": 7, "postgres": 7}

    name: str
    count: int = 1
    tasks: tuple[Task, ...] = ()
    constraints: tuple[Constraint, ...] = ()
    affinities: tuple[Affinity, ...] = ()
    spreads: tuple[Spread, ...] = ()
    networks: tuple[Network, ...] = ()
    volumes: dict[str, VolumeRequest] = {}
    #: not in Nomad: each allocation index stays on its first node.
    sticky_node: bool = False
    #: not in Nomad: its file says `sticky_node = false`, so what it writes to host paths does not bind it.
    leaves_host_paths: bool = False
    #: not in Nomad.
    keep_anonymous_volumes: bool = False
    restart_policy: RestartPolicy = RestartPolicy()
    reschedule_policy: ReschedulePolicy | None = None
    update: UpdateStrategy | None = None
    migrate: MigrateStrategy | None = None
    ephemeral_disk: EphemeralDisk = EphemeralDisk()
    disconnect: DisconnectStrategy | None = None
    meta: dict[str, str] = {}
    shutdown_delay_ns: int = 0
    max_run_duration_ns: int = 0
    scaling: ScalingPolicy | None = None
    #: not in Nomad, batch only: how many allocations of the group run at once; 0: all.
    max_running: int = 0
    services: tuple[Service, ...] = ()
    #: not in Nomad.
    depends_on: tuple[Dependency, ...] = ()
    #: not in Nomad, in a service job: its allocations end, and run again only when the group changes.
    once: bool = False
    #: not in Nomad, in a service job: an allocation may end, and runs again when the job is submitted again.
    may_complete: bool = False
    #: not in Nomad, in a service job.
    schedule: Schedule | None = None
    #: not in Nomad, batch only: one for each allocation index.
    inputs: tuple[str, ...] = ()
    #: not in Nomad, in a service job.
    postgres: Postgres | None = None

    @property
    def database_volume(self) -> str:
        """With `postgres`, the name of its only volume."""
        return next(request.source or request.name for request in self.volumes.values())

    @property
    def stop_limit_ns(self) -> int:
        """How long stopping an allocation may take: all delays and kill timeouts, one after the other, plus 30
        seconds."""
        tasks = sum(task.shutdown_delay_ns + task.pre_stop_ns + task.kill_timeout_ns for task in self.tasks)
        # the overtime of a route's last instance can take as long again, which those 30 seconds cover
        requests = REQUEST_DRAIN_NS if self.routed else 0
        return self.shutdown_delay_ns + requests + tasks + 30 * NS_PER_S

    @property
    def is_wanted(self) -> bool:
        """Whether it will run, as instances or by its schedule, and so needs its images and volumes."""
        return bool(self.count or self.schedule)

    @property
    def target(self) -> ScalingTarget | None:
        """What its count is scaled to."""
        return self.scaling.encamp_target if self.scaling is not None else None

    @property
    def repeats_cut_off_work(self) -> bool:
        """Whether what the shutdown or the reboot of its machine cuts off runs again, whatever its policies say."""
        return bool(self.inputs) or self.has_workspace

    @property
    def has_workspace(self) -> bool:
        return any(task.workspace is not None for task in self.tasks)

    def input_of(self, index: int) -> str:
        return self.inputs[index] if index < len(self.inputs) else ""

    def task(self, name: str) -> Task | None:
        return next((task for task in self.tasks if task.name == name), None)

    @property
    def has_own_network(self) -> bool:
        """True when each allocation has a network for itself, which its tasks share."""
        return any(network.is_own for network in self.networks)

    @property
    def uses_private_network(self) -> bool:
        return bool(self.networks) and self.networks[0].mode == PRIVATE_MODE

    def engine_network(self, task: Task) -> str:
        """The network mode that Docker or Podman gives the task, "bridge" by default; "": it has its allocation's."""
        if task.driver not in ("docker", "podman"):
            return ""
        mode = str(task.config.get("network_mode", ""))
        if not mode and self.has_own_network:
            return ""
        return "bridge" if mode in ("", "default") else mode

    @property
    def has_bind_mounts(self) -> bool:
        """Whether the `config` of a container has a `mount` of that type."""
        values = (task.config.get(key, ()) for task in self.tasks for key in ("mount", "mounts"))
        blocks = (
            block for value in values for block in (value if isinstance(value, list | tuple) else [value])
        )
        return any(isinstance(block, dict) and block.get("type") == "bind" for block in blocks)

    @property
    def uses_default_engine_network(self) -> bool:
        return any(self.engine_network(task) == "bridge" for task in self.tasks)

    @property
    def all_services(self) -> tuple[Service, ...]:
        """The group's own services, and those of its tasks."""
        return (*self.services, *(service for task in self.tasks for service in task.services))

    @property
    def connects(self) -> tuple[tuple[str, Connect], ...]:
        """The names and `connect` blocks of its services that are in the mesh."""
        return tuple((each.name, each.connect) for each in self.services if each.connect is not None)

    @property
    def routed(self) -> list[tuple[str, Service, str]]:
        """The services that have routes, between their task and their port as the group names it."""
        found = (
            [("", each, each.port_label) for each in self.services if each.routes] if self.services else []
        )
        for task in self.tasks:
            for each in task.services:
                if each.routes:
                    found.append((task.name, each, task.port_labels.get(each.port_label, each.port_label)))
        return found

    @property
    def probed(self) -> list[tuple[str, Service, str]]:
        """Those of `routed` that an ingress node asks for a first response."""
        return [routed for routed in self.routed if any(route.gets_first_probe for route in routed[1].routes)]

    @property
    def needs_first_response(self) -> bool:
        """Whether only that response shows that an instance serves HTTP."""
        services = (service for _, service, _ in self.probed)
        return not all(any(check.type == "http" for check in service.checks) for service in services)

    @property
    def route_ports(self) -> list[str]:
        """The ports at which the node's proxy accepts the ingress nodes."""
        ports = (port for network in self.networks if network.is_own for port in network.dynamic_ports)
        return [port.label for port in ports if port.label.startswith(PORT_PREFIX)]

    @property
    def has_storage(self) -> bool:
        """True when volumes or host paths can limit its nodes."""
        return bool(self.volumes) or self.sticky_node or self.keep_anonymous_volumes

    @property
    def csi_requests(self) -> list[VolumeRequest]:
        """The group's volumes of the type `csi`."""
        return [each for each in self.volumes.values() if each.type == "csi"]

    @property
    def csi_plugin_ids(self) -> list[str]:
        """The CSI plugins that its tasks run."""
        return [task.csi_plugin_config.id for task in self.tasks if task.csi_plugin_config is not None]

    @property
    def self_stop_limit_ns(self) -> int | None:
        """How long after the loss of its node its work has stopped itself; None: it does not stop itself."""
        if self.disconnect is None or self.disconnect.stop_on_client_after_ns is None:
            return None
        kill = max((task.kill_timeout_ns for task in self.tasks), default=0)
        return self.disconnect.stop_on_client_after_ns + max(_KILL_MIN_NS, kill)

    @property
    def has_checks(self) -> bool:
        """True when any of them has a check."""
        return any(service.checks for service in self.all_services)


#: up to this number, groups are searched one by one.
_FEW = 32


class _Groups:
    """The groups of a job as a cache key. It compares by identity: comparing thousands of groups would take longer than
    a search."""

    def __init__(self, groups: tuple[TaskGroup, ...]) -> None:
        self.groups = groups

    def __hash__(self) -> int:
        return id(self.groups)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Groups) and other.groups is self.groups


@lru_cache(maxsize=4)
def _by_name(key: _Groups) -> dict[str, TaskGroup]:
    return {group.name: group for group in reversed(key.groups)}


class EnvOverride(Wire, frozen=True, kw_only=True):
    """A value of `encamp env set`; see daemon/model/releases/env_overrides.py."""

    name: str
    #: "": it is for the job's services that have an `env_file`.
    group: str = ""
    value_id: str
    #: in a project with several services and no `env_file`, it is only for those that name it. Not so in 0.6.
    is_narrow: bool = False


class Job(Wire, frozen=True, kw_only=True):
    """A job as the user describes it: groups of tasks, with rules. (namespace, id) identifies it."""

    id: str
    name: str = ""
    namespace: str = "default"
    region: str = "global"
    type: JobType = JobType.SERVICE
    priority: int = 50
    all_at_once: bool = False
    datacenters: tuple[str, ...] = ("*",)
    node_pool: str = "default"
    constraints: tuple[Constraint, ...] = ()
    affinities: tuple[Affinity, ...] = ()
    spreads: tuple[Spread, ...] = ()
    task_groups: tuple[TaskGroup, ...] = ()
    update: UpdateStrategy | None = None
    periodic: PeriodicConfig | None = None
    parameterized_job: ParameterizedConfig | None = None
    meta: dict[str, str] = {}
    ui: JobUI | None = None
    multiregion: Multiregion | None = None
    #: compressed, see daemon.model.runs.payload.
    payload: bytes = b""
    dispatched: bool = False
    parent_id: str = ""
    dispatch_idempotency_token: str = ""
    #: not in Nomad, and set by the servers: this launch runs one group of its parent once.
    run: RunSpec | None = None
    #: likewise: this job is the isolated, temporary copy of another.
    rehearsal: CopyOf | None = None
    #: not in Nomad, for a periodic or parameterized job: how many of its children run at once; 0: all.
    max_running: int = 0
    #: not in Nomad: the dependencies of all groups.
    depends_on: tuple[Dependency, ...] = ()
    #: not in Nomad: all allocations are on one node.
    colocate: bool = False
    stop: bool = False
    stable: bool = False
    version: int = 0
    version_tag: VersionTag | None = None
    #: not in Nomad: this version repeats the given one, which was known to be good, so it needs no canaries. -1: it
    #: repeats none.
    reverts_to: int = -1
    status: JobStatus = JobStatus.PENDING
    status_description: str = ""
    #: not in Nomad: when the status last changed; 0: not since the job was submitted.
    status_time_ns: int = 0
    submit_time_ns: int = 0
    #: not in Nomad: the token or key that has made this version; "": the servers, or unknown.
    submitted_by: str = ""
    #: not in Nomad: the git commit from which `encamp apply` has made this version.
    commit: str = ""
    #: set by the servers: the sources of type `csi` for which its submitter may not mount a host volume.
    denied_host_volumes: tuple[str, ...] = ()
    #: set by the servers: whether its namespace was restricted when this version was accepted; None: it was accepted
    #: before version 0.4, and keeps the limits of that time.
    restricted: bool | None = None
    #: set by the servers, like the next three.
    env_overrides: tuple[EnvOverride, ...] = ()
    #: the tasks whose Compose services have an `env_file`; None: no command has said so.
    env_file_tasks: tuple[str, ...] | None = None
    #: this version has changed only overrides, so it is reverted if it fails, even without `auto_revert`.
    is_undone_on_failure: bool = False
    #: the groups that failed before this change of overrides, which leaves them alone. Its deployment leaves them out.
    excused_groups: tuple[str, ...] = ()
    #: not in Nomad, of a Compose project; None: not recorded. It restates the tasks, so it is no part of the spec.
    mounts: tuple[Mount, ...] | None = None
    #: set by the servers: see daemon/model/releases/project_files.py. "": its files were too large; None: it came
    #: without any. Like `mounts`, it is no part of the spec.
    files_id: str | None = None
    #: set by the servers: by the place and id of a value, the versions that have it in `env`; None: no version has
    #: plain values. See daemon/model/releases/projects.py. It is no part of the spec, and nodes need not understand it.
    plain_versions: dict[str, tuple[int, ...]] | None = None
    #: likewise for encrypted files; see daemon/model/releases/encrypted_files.py.
    plain_files: dict[str, tuple[int, ...]] = {}
    #: set by the servers, in a launch that has encrypted values: the job to which they belong. Nodes do not need it.
    values_of: str = ""
    #: not in Nomad, and only in a request.
    enclosure: Enclosure | None = None
    create_index: int = 0
    modify_index: int = 0
    job_modify_index: int = 0

    def may_use_host_volume(self, name: str) -> bool:
        """Whether a host volume may serve a request of the type `csi`. `name` may end with an allocation's number."""
        return not {name, name.rpartition("[")[0]} & {*self.denied_host_volumes}

    @property
    def is_project(self) -> bool:
        """Whether it was converted from a Compose file."""
        return COMPOSE_META in self.meta

    @property
    def static_ports(self) -> set[tuple[str, int]]:
        """Those that other machines can reach, each with its group."""
        return {
            (group.name, port.value)
            for group in self.task_groups
            for network in group.networks
            for port in network.reserved_ports
            if not port.loopback
        }

    @property
    def is_one_off(self) -> bool:
        """Whether it is a run of `encamp once`."""
        return self.run is not None and not self.run.is_scheduled

    @property
    def is_ad_hoc(self) -> bool:
        """Whether its failure is a result for whoever has started it, and so no outage and no fault of a node."""
        if self.is_one_off or self.rehearsal is not None:
            return True
        is_recurring = self.parent_id or self.periodic is not None or self.parameterized_job is not None
        return self.has_workspace and not is_recurring

    @property
    def is_colocated_run(self) -> bool:
        return self.run is not None and self.run.is_colocated

    @property
    def uses_private_network(self) -> bool:
        return any(group.uses_private_network for group in self.task_groups)

    @property
    def owner_id(self) -> str:
        """The job whose names it uses: for a run its parent, else itself."""
        return self.id if self.run is None else self.parent_id

    @property
    def value_owner_id(self) -> str:
        """The job whose encrypted values it uses."""
        return self.values_of or self.owner_id

    @property
    def principal_id(self) -> str:
        """The job whose variables and images it may use: that of a launch or a copy, else itself."""
        return self.rehearsal.job_id if self.rehearsal is not None else self.parent_id or self.id

    @property
    def schedules(self) -> dict[str, Schedule]:
        """By the name of the group."""
        return {group.name: group.schedule for group in self.task_groups if group.schedule is not None}

    def running_group(self, name: str) -> TaskGroup | None:
        """The group, unless it was removed or has a count of 0."""
        group = self.group(name)
        return group if group is not None and group.count else None

    def group(self, name: str) -> TaskGroup | None:
        if len(self.task_groups) > _FEW:
            return _by_name(_Groups(self.task_groups)).get(name)
        for group in self.task_groups:
            if group.name == name:
                return group
        return None

    def task(self, group_name: str, task_name: str) -> Task | None:
        group = self.group(group_name)
        return group.task(task_name) if group is not None else None

    @property
    def tasks(self) -> list[Task]:
        """Of all groups."""
        return [task for group in self.task_groups for task in group.tasks]

    def with_tasks(self, change: Callable[[TaskGroup, Task], Task]) -> Job:
        """A copy in which `change` has replaced each task."""
        groups = (
            replace(group, tasks=tuple(change(group, task) for task in group.tasks))
            for group in self.task_groups
        )
        return replace(self, task_groups=tuple(groups))

    def without_inputs(self) -> Job:
        """For messages that are sent once for each input, and so must not grow with their number."""
        if not self.has_inputs:
            return self
        # the first one stays, so that the job still needs a node that knows inputs
        groups = (replace(group, inputs=group.inputs[:1]) for group in self.task_groups)
        return replace(self, task_groups=tuple(groups))

    @property
    def has_inputs(self) -> bool:
        return any(group.inputs for group in self.task_groups)

    @property
    def has_workspace(self) -> bool:
        return any(task.workspace is not None for task in self.tasks)

    @property
    def has_pins(self) -> bool:
        return any(task.image_pin is not None for task in self.tasks)

    @property
    def image_owner(self) -> ImageOwner:
        return ImageOwner(
            namespace=self.namespace, job_id=self.principal_id, restricted=bool(self.restricted)
        )

    def dependencies(self, group: TaskGroup) -> tuple[Dependency, ...]:
        """All that one of its groups waits for."""
        return self.depends_on + group.depends_on

    @property
    def has_targets(self) -> bool:
        """True when any group is autoscaled."""
        return any(group.target for group in self.task_groups)

    @property
    def has_spreads(self) -> bool:
        return bool(self.spreads) or any(group.spreads for group in self.task_groups)

    @property
    def has_dependencies(self) -> bool:
        """True when any group waits for something."""
        return bool(self.depends_on) or any(group.depends_on for group in self.task_groups)

    @property
    def has_migrations(self) -> bool:
        """True when any group runs once."""
        return any(group.once for group in self.task_groups)

    @property
    def may_wait(self) -> bool:
        """True when a group may have to wait, for its dependencies or for the migration of an earlier version."""
        return self.has_dependencies or self.has_migrations

    @property
    def claims(self) -> list[Claim]:
        """The requests that its routes ask for."""
        return [
            claim
            for group in self.task_groups
            for task, service, _ in group.routed
            for route in service.routes
            for claim in Claim(route, *self.key, group.name, task, service.name).with_redirects()
        ]

    def ends(self, group: TaskGroup) -> bool:
        """Whether the allocations of one of its groups are meant to complete."""
        return group.once or self.type in (JobType.BATCH, JobType.SYSBATCH)

    @property
    def key(self) -> tuple[str, str]:
        """(namespace, id)."""
        return (self.namespace, self.id)


class JobSource(Wire, frozen=True, kw_only=True):
    """The text that a job version was created from. `job inspect -hcl` prints it."""

    source: str = ""
    format: str = "hcl2"
    variables: dict[str, str] = {}
    #: the text of a file with further variables; only clients of the HTTP API send it.
    variables_text: str = ""
    #: group -> the count that the text says, for groups that have another one in this version.
    written_counts: dict[str, int] = {}

    def recounted(self, before: Job, after: Job) -> JobSource:
        """The source of `before`, for a version that differs from it only in counts."""
        written = {group.name: group.count for group in before.task_groups} | self.written_counts
        differing = {
            group.name: written[group.name]
            for group in after.task_groups
            if group.count != written[group.name]
        }
        return replace(self, written_counts=differing)
