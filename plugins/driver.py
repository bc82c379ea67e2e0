"""The interface between the node agent and a task driver.

The rules are in the docstrings of the classes, where `help` shows them.

Not here: restart policy, limits for log files, templates. The node decides those.
"""

import logging
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar, Literal

import msgspec

from plugins.common import ConfigError as ConfigError
from plugins.common import DriverError as DriverError
from plugins.common import ExitResult as ExitResult
from plugins.common import LogConfig as LogConfig
from plugins.common import Stranded as Stranded
from plugins.common import TaskNotFound as TaskNotFound
from plugins.common import TaskView
from plugins.images import ImageStore, PinnedImage
from plugins.run_config import RunConfig
lazy from plugins.cache import Cache
lazy from plugins.supervisor.client import SupervisorClient

Health = Literal["undetected", "unhealthy", "healthy"]


class Fingerprint(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a check of this machine by a driver or fingerprinter.

    health: undetected: the machine cannot run it (`description` says why); unhealthy: it should work, but does not now.
    attributes: attribute key -> value, e.g. `driver.docker.version`. An empty value removes the attribute.
    """

    health: Health = "healthy"
    attributes: dict[str, str] = {}
    description: str = ""


class Capabilities(msgspec.Struct, frozen=True, kw_only=True):
    """Optional features that a driver supports.

    fs_isolation: none: the task sees the host's files; chroot: the task directory is its root; image: it has its own
        root.
    mounts: True when the driver can mount host volumes at a path that differs from the host's.
    """

    send_signals: bool = True
    exec: bool = True
    fs_isolation: Literal["none", "chroot", "image"] = "none"
    network_modes: tuple[str, ...] = ("host",)
    mounts: bool = False


class PortMapping(msgspec.Struct, frozen=True, kw_only=True):
    """One port of the allocation. `to` is the port inside the task's network (0: the same as `value`)."""

    label: str
    value: int
    to: int = 0
    host_ip: str = ""


class Mount(msgspec.Struct, frozen=True, kw_only=True):
    """A host directory that the task sees at `task_path`.

    flags: words of mount(8), such as `noexec`, which `host_path` has. A driver that sets flags itself has to keep
        these. With any of them, `host_path` is also read-only already if the task shall have it so.
    populate: if the directory is empty, it first gets the files that the task's image has at `task_path`.
    subpath: only this file or folder below `host_path` is mounted. Only the built-in container drivers get one.
    is_confined: refuse a subpath that is a link to a place outside `host_path`, even if the agent allows that place.
    selinux_label: `z` or `Z`, if an engine that uses SELinux shall relabel it.
    """

    host_path: str
    task_path: str
    read_only: bool = False
    propagation: str = "private"
    flags: tuple[str, ...] = ()
    populate: bool = False
    selinux_label: str = ""
    subpath: str = ""
    is_confined: bool = False


class DeviceNode(msgspec.Struct, frozen=True, kw_only=True):
    """A device file of the host that the task may use.

    task_path: "": the same as host_path.
    permissions: letters of `rwm`: read, write, make the file.
    """

    host_path: str
    task_path: str = ""
    permissions: str = "rwm"


class Reservation(msgspec.Struct, frozen=True, kw_only=True):
    """What a task needs to use its devices.

    mounts: files and directories, e.g. of a vendor's library.
    """

    env: dict[str, str] = {}
    nodes: tuple[DeviceNode, ...] = ()
    mounts: tuple[Mount, ...] = ()


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Resources of one task. `cpu_total_mhz` is the total of the node, from which a driver can compute a quota.

    memory_max_mb: 0: the same as memory_mb; -1: no upper limit.
    """

    cpu_mhz: int = 100
    cpu_total_mhz: int = 0
    cores: tuple[int, ...] = ()
    memory_mb: int = 300
    memory_max_mb: int = 0


class TaskNetwork(msgspec.Struct, frozen=True, kw_only=True):
    """The network that the tasks of an allocation share, and nobody else. Without it, a task must not start.

    namespace: path of the network namespace, which the task joins.
    hostname: for tasks that have a hostname of their own.
    hosts_file: the host's files that tasks with a file system of their own see as /etc/hosts and /etc/resolv.conf.
    """

    namespace: str
    hostname: str
    hosts_file: str
    resolver_file: str


class TaskConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Everything a driver needs to start one task. Paths are absolute host paths.

    id: unique on the node, also across restarts of the task: `ALLOC_ID/TASK/ATTEMPT`.
    config: the job file's `config` block, interpolated. The driver converts it into its `task_config` struct.
    network_mode: the group's network mode: host, none or bridge.
    network: for the mode bridge; None in all others.
    host_name_servers, engine_name_servers: for a container that is not in `network` and sets none of its own: in the
        host's network, and in one of its engine. (): the engine chooses.
    alloc_dir: ALLOC/alloc: shared by the tasks of the allocation (NOMAD_ALLOC_DIR).
    task_dir: ALLOC/TASK: the task's own directory, with `local`, `secrets` and `tmp` inside.
    anonymous_volumes_dir: where the group keeps the anonymous volumes of its containers. A driver creates it if it has
        any. "": they end with the container.
    only_reads_anonymous_volumes: another container writes them, so they must be mounted read-only.
    devices: for the devices that the task has; empty: it has none. `env` contains these variables already. A driver
        that isolates its tasks has to add the nodes and the mounts.
    restricted: the namespace is restricted, so the task must not get what others have left on the node, such as images.
    has_run: for a task with an `image`: this version of the job has run before, so the start is no update.
    kill_signal, kill_timeout_s: the job's, for an engine that stops its containers by itself.
    resumes: the handle of an attempt that has ended and was not destroyed. This one should run the same image.
    keeps_container: it should even run in that attempt's container, unless its settings have changed.
        With `docker` and `podman`, that attempt is destroyed only after this start.
    is_first_start: no earlier agent has called `start` with this id.
    pinned_image: with `docker` and `podman`, what to run in place of whatever the name of the image stands for now.
    run: the task is one of a one-off or scheduled run. Plugins need not read it.
    launcher: with `docker` and `podman`, a program that gets the container's entrypoint and command as arguments.
    """

    id: str
    alloc_id: str
    alloc_name: str
    job_id: str
    namespace: str
    group: str
    task: str
    config: dict[str, Any] = {}
    env: dict[str, str] = {}
    user: str = ""
    limits: Limits = Limits()
    ports: tuple[PortMapping, ...] = ()
    network_mode: str = "host"
    network: TaskNetwork | None = None
    alloc_dir: str
    task_dir: str
    mounts: tuple[Mount, ...] = ()
    anonymous_volumes_dir: str = ""
    only_reads_anonymous_volumes: bool = False
    devices: Reservation = Reservation()
    logs: LogConfig
    host_name_servers: tuple[str, ...] = ()
    engine_name_servers: tuple[str, ...] = ()
    restricted: bool = False
    has_run: bool = False
    resumes: TaskHandle | None = None
    keeps_container: bool = False
    kill_signal: str = ""
    kill_timeout_s: int = 0
    is_first_start: bool = False
    pinned_image: PinnedImage | None = None
    run: RunConfig | None = None
    launcher: tuple[str, ...] = ()

    @property
    def run_command(self) -> tuple[str, ...]:
        """The command of a one-off run, which replaces that of `config`; (): there is none."""
        return self.run.command if self.run is not None else ()

    @property
    def network_namespace(self) -> str:
        """Path of the network namespace that the task must join; "": none.

        Raises: DriverError when the task shall have one that does not exist.
        """
        if self.network is None and self.network_mode == "bridge":
            raise DriverError('mode "bridge": the network of the allocation does not exist', recoverable=True)
        return self.network.namespace if self.network else ""


#: the name of `TaskHandle.port` in a `${...}`.
IMAGE_PORT = "image.port"


class TaskHandle(msgspec.Struct, frozen=True, kw_only=True):
    """An opaque token with which a restarted agent takes over a running task again.

    state: the driver's own data; it must be serialisable as JSON.
    ip: the task's own address, if it has one that other programs can reach.
    port: the lowest TCP port that its image exposes, which its services get as `${image.port}`; 0: none.
    pid: with `ip`, a process in the task's network, through which the node sees its open requests; 0: unknown.
    first_task_id: the earlier attempt for which its container was created, and by which `held` lists it; "": this one.
    """

    driver: str
    task_id: str
    version: int = 1
    state: dict[str, Any] = {}
    ip: str = ""
    port: int = 0
    pid: int = 0
    first_task_id: str = ""

    @property
    def origin(self) -> str:
        """The same for all attempts that share a container."""
        return self.first_task_id or self.task_id


class TaskStats(msgspec.Struct, frozen=True, kw_only=True):
    """Resource usage at one moment.

    cpu_total_ns: total CPU time used so far, ns.
    cpu_throttled_ns: total time for which a CPU limit has held the task back.
    oom_kills: how many of its processes the kernel has killed for lack of memory.
    """

    timestamp_ns: int
    cpu_total_ns: int = 0
    cpu_percent: float = 0.0
    memory_rss_bytes: int = 0
    memory_cache_bytes: int = 0
    memory_max_usage_bytes: int = 0
    pids: int = 0
    cpu_throttled_ns: int = 0
    oom_kills: int = 0


#: a key of `DriverEvent.details`. Of consecutive events with it, the task keeps only the last.
PROGRESS = "encamp_progress"


class DriverEvent(msgspec.Struct, frozen=True, kw_only=True):
    """Progress that a driver adds to the task's events, e.g. of an image pull."""

    task_id: str
    message: str
    details: dict[str, str] = {}


class ExecIO(ABC):
    """The caller's side of an interactive command. The node agent and tests implement it."""

    @abstractmethod
    def stdin(self) -> AsyncIterator[bytes]:
        """Yield chunks for the command's standard input. The end of the iteration closes it."""

    @abstractmethod
    async def output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        """Accept a chunk of output. Waits while the reader is slow."""

    @abstractmethod
    def resizes(self) -> AsyncIterator[tuple[int, int]]:
        """Yield (rows, columns) whenever the caller's terminal changes size."""


class DriverContext(msgspec.Struct, frozen=True, kw_only=True):
    """What a driver gets from its host when it is created.

    data_dir: the driver's own directory; it exists, with mode 0700.
    alloc_dir: the directory that contains the allocations' directories; None in tests of a driver that does not need
        it.
    config: the agent's `plugin "NAME" { config { ... } }` block, already checked against `plugin_config`.
    cache_dir: where `cache` is; None in tests.
    emit: accepts progress events from any thread.
    supervisor: None when no supervisor runs (in tests of a driver that does not need one).
    """

    node_id: str
    node_name: str
    data_dir: Path
    alloc_dir: Path | None = None
    config: dict[str, Any] = {}
    dev: bool = False
    emit: Callable[[DriverEvent], None] = lambda event: None
    logger: logging.Logger = logging.getLogger("encamp.driver")
    supervisor: "SupervisorClient | None" = None  # noqa: UP037 - a struct evaluates its annotations
    cache_dir: Path | None = None

    @property
    def cache(self) -> Cache:
        """For what the driver prepares once for many tasks."""
        return Cache(self.cache_dir or self.data_dir / "cache" / "entries")


class Attachment(ABC):
    """The streams of a task, connected before its start. They outlast the task until all output has been read."""

    @abstractmethod
    async def relay(self, io: ExecIO) -> None:
        """Copy in both directions until the output has ended. After a cancellation, it may be called again."""

    @abstractmethod
    async def close(self) -> None:
        """Idempotent."""


class Driver(ABC):
    """Base class of all task drivers.

    There is one driver object for each node. The agent passes it a `TaskConfig`, in which everything is resolved:
    paths, environment, ports, limits. It gets a `TaskHandle` back, and stores it *before* it reports that the task is
    running. After a restart, it passes the handle to `recover`.

    All methods are coroutines, and may be cancelled at any await; the driver must still work after that. Blocking calls
    belong in threads: a plugin whose event loop stands still for 8 s is ended and started again.

    Every expected failure is a `DriverError`. Users read its text in the task's events. With `recoverable=True` the
    restart policy may try again; with `False` the task fails at once.

    name: the name in job files: `driver = "NAME"`.
    task_config: struct (forbid_unknown_fields) for a task's `config` block; gives users exact errors when they submit a
        job.
    plugin_config: struct for the agent's plugin block; None: the driver has no settings.
    """

    name: ClassVar[str]
    capabilities: ClassVar[Capabilities] = Capabilities()
    task_config: ClassVar[type[msgspec.Struct]]
    plugin_config: ClassVar[type[msgspec.Struct] | None] = None

    #: only built-in drivers can have one.
    image_store: ImageStore | None = None

    def __init__(self, context: DriverContext) -> None:
        self.context = context

    @abstractmethod
    async def fingerprint(self) -> Fingerprint:
        """Check whether the driver can work here, quickly (under 5 s) and without side effects."""

    @abstractmethod
    async def start(self, task: TaskConfig) -> TaskHandle:
        """Start the task, and return when it is running.

        Raises: DriverError; then nothing of the task may be left. Idempotent for each `task.id`: if the agent crashes
        after the start but before it stored the handle, it calls `start` again with the same id, and the driver takes
        over the running task.
        """

    @classmethod
    def takes_one_off_runs(cls) -> bool:
        """Whether `start` obeys `task.run`, and `start_attached` works. A plugin gets both from `ProcessDriver`."""
        return False

    async def start_attached(self, task: TaskConfig) -> tuple[TaskHandle, Attachment]:
        """Like `start`, with streams for a client in place of the logs. Only built-in drivers can override it."""
        raise DriverError(f"driver {self.name!r} cannot attach to its tasks")

    async def recover(self, handle: TaskHandle) -> None:
        """Take over a running task again, after a restart of the agent. Raises TaskNotFound when nothing of it is left.

        This default is for drivers whose tasks end with the agent.
        """
        raise TaskNotFound(f"driver {self.name!r} cannot reattach to tasks after a restart of the agent")

    async def held(self) -> Sequence[str]:
        """Ids of all tasks that exist in this driver, including those that only an earlier agent knew.

        The node ends tasks that are missing in its own state, so that no task runs without an owner. This default is
        for drivers whose tasks end with the agent.
        """
        return ()

    @abstractmethod
    async def wait(self, task_id: str) -> ExitResult:
        """Wait for the end of the task. The agent may call this many times, also after the end, until `destroy`."""

    @abstractmethod
    async def stop(self, task_id: str, signal: str, timeout_s: float) -> None:
        """Send the signal, wait up to timeout_s, then kill everything that the task has started. Idempotent."""

    @abstractmethod
    async def destroy(self, task_id: str) -> None:
        """Kill the task if it runs, and remove everything that is left of it (cgroup, container, FIFO), but not its
        logs. Idempotent."""

    async def signal(self, task_id: str, signal: str) -> None:
        """Send a signal by name (`SIGHUP`) to the task's main process."""
        raise DriverError(f"driver {self.name!r} cannot send signals to its tasks")

    async def stats(self, task_id: str) -> TaskStats:
        """Current resource usage. Raises TaskNotFound."""
        raise DriverError(f"driver {self.name!r} does not report the resource usage of its tasks")

    async def sample(self, task_ids: Sequence[str]) -> dict[str, TaskStats]:
        """For the usage history: `stats` of the tasks that have any. Only built-in drivers can override it."""
        found = {}
        for task_id in task_ids:
            with suppress(DriverError):
                found[task_id] = await self.stats(task_id)
        return found

    async def preflight(  # noqa: B027 - optional
        self, config: dict[str, Any], namespace: str, digests: Sequence[str] = ()
    ) -> None:
        """Before a task's volume moves here: get its image, and raise DriverError if it could not start.

        `config` is not interpolated. `namespace`: the job's if it is restricted, else "". `digests`: from
        `image_digests` on its present node. Only built-in drivers can override it.
        """

    async def confirm_running(self, task_id: str) -> bool:
        """Whether the task runs now, if `wait` can be late. Only built-in drivers can override it."""
        return True

    async def task_view(self, task_id: str, user: str) -> TaskView:
        """For `encamp cp` and `encamp forward`. `user`: as in `TaskConfig`. Only built-in drivers can override it."""
        raise DriverError(
            f"the driver {self.name!r} does not support it; docker, podman, exec, java and raw_exec do"
        )

    async def cgroups_to_freeze(self, task_id: str) -> list[str]:
        """The directories of the cgroups with all processes of the task, which the node freezes for a backup.

        Without it, a backup of the task's volumes needs `stop_tasks` or `before`. A `ProcessDriver` has it already.
        """
        raise DriverError(f"the driver {self.name!r} does not support it")

    async def image_digests(self, task_id: str) -> tuple[str, ...]:
        """What identifies the task's image in registries. Only built-in drivers can override it."""
        return ()

    async def image_health(self, task_id: str) -> str:
        """Why the health check of the task's image does not pass; "" if it does, or if there is none."""
        return ""

    async def is_image_unhealthy(self, task_id: str) -> bool:
        """Whether the health check of the task's image has used up its start period and its retries."""
        return False

    async def exec(
        self, task_id: str, argv: list[str], *, tty: bool, io: ExecIO, env: dict[str, str] | None = None
    ) -> ExitResult:
        """Run a command in the environment of the task, and return how it ended."""
        raise DriverError(f"driver {self.name!r} cannot run commands inside its tasks")

    async def close(self) -> None:  # noqa: B027 - optional: most drivers have nothing to release
        """Release everything in this process; tasks continue. It must be safe to call during a start."""
