"""The agent's `plugin "docker" { config { ... } }` block: what is allowed, and how to reach the engine. Pure.

Theory: everything that affects more than the container is off until it is allowed here: host paths, privileged
containers, capabilities beyond the default set, other runtimes.
"""

from typing import Annotated, ClassVar, Final

import msgspec

from plugins.configblock import Problems
from plugins.docker_driver.units import duration_s

#: the capabilities of a container by default: Docker's set without raw sockets.
DEFAULT_CAPS: Final = (
    "audit_write", "chown", "dac_override", "fowner", "fsetid", "kill", "mknod", "net_bind_service",
    "setfcap", "setgid", "setpcap", "setuid", "sys_chroot",
)  # fmt: skip
MIN_PERIOD_S: Final = 1.0


class _Block(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base of all blocks: frozen, no unknown keys."""


class AuthSettings(_Block, frozen=True, kw_only=True):
    """Where registry passwords come from: a file that `docker login` wrote, or a credential helper."""

    #: A file with credentials, as `docker login` writes it.
    config: str = ""
    #: A credential helper: `NAME` for the program `docker-credential-NAME`.
    helper: str = ""


class TlsSettings(_Block, frozen=True, kw_only=True):
    """Files for an engine behind TLS."""

    #: The file with the client certificate.
    cert: str = ""
    #: The file with its private key.
    key: str = ""
    #: The file with the CA that has signed the engine's certificate.
    ca: str = ""


class LoggingSettings(_Block, frozen=True, kw_only=True):
    """The engine's log driver for tasks that name none.

    Empty: the one that keeps most output, because a task can write faster than the driver reads.
    """

    #: The engine's log driver. The default is `local`, or `json-file` if the engine does not support `local`.
    type: str = ""
    #: The options of the log driver.
    config: dict[str, str] = {}


class DanglingSettings(_Block, frozen=True, kw_only=True):
    """Removal of containers that have this node's label and whose task is unknown."""

    #: Remove them.
    enabled: bool = True
    #: How often the driver searches for them.
    period: str = "5m"
    #: How old a container must be before it is removed.
    creation_grace: str = "5m"
    #: Only log what would be removed.
    dry_run: bool = False


class GcSettings(_Block, frozen=True, kw_only=True):
    """What is removed after use. `image_delay`: how long an unused image stays."""

    #: Delete images that encamp has pulled or loaded when no task uses them.
    image: bool = True
    #: How long an unused image is kept.
    image_delay: str = "3m"
    #: Remove a container when its task has terminated.
    container: bool = True
    #: Containers that have this node's label but belong to no known task.
    dangling_containers: DanglingSettings = DanglingSettings()


class VolumesSettings(_Block, frozen=True, kw_only=True):
    """Whether jobs may mount host paths."""

    #: Allow jobs to mount host paths and named volumes.
    enabled: bool = False
    #: Without `enabled`, allow jobs to mount only these absolute paths, and what is below them.
    allowed_paths: tuple[Annotated[str, msgspec.Meta(pattern="^/[^,]+$")], ...] = ()
    #: The SELinux label, such as `z`, for the task's mounted directories.
    selinuxlabel: str = ""


class AllowedModes(_Block, frozen=True, kw_only=True):
    """Namespace modes that jobs may ask for, in addition to their own private ones."""

    #: The values that jobs may use for `pid_mode`.
    pid: tuple[str, ...] = ()
    #: The values that jobs may use for `ipc_mode`.
    ipc: tuple[str, ...] = ("private", "shareable", "none")
    #: The values that jobs may use for `userns_mode`.
    userns: tuple[str, ...] = ()
    #: The values that jobs may use for `uts_mode`.
    uts: tuple[str, ...] = ()


class DockerSettings(_Block, frozen=True, kw_only=True):
    """The whole plugin block."""

    unsupported_keys: ClassVar[dict[str, str]] = {
        "infra_image": "encamp creates the network namespaces of allocations without a pause container",
        "infra_image_pull_timeout": "encamp creates the network namespaces of allocations without a pause container",
        "windows_allow_insecure_container_admin": "it exists on Windows only",
    }

    #: The engine's address, as `unix:///PATH` or `tcp://HOST:PORT`. The default is the usual socket.
    endpoint: str = ""
    #: Where registry credentials come from when the job has none.
    auth: AuthSettings = AuthSettings()
    #: The files for an engine behind TLS.
    tls: TlsSettings = TlsSettings()
    #: Facts to add as container labels: `job_name`, `job_id`, `task_group_name`, `task_name`, `namespace`, `node_name`,
    #: `node_id`, `short_alloc_id`, or `*` for all.
    extra_labels: list[str] = []
    #: The log driver for tasks that set none.
    logging: LoggingSettings = LoggingSettings()
    #: What is removed after use.
    gc: GcSettings = GcSettings()
    #: Whether jobs may mount host paths.
    volumes: VolumesSettings = VolumesSettings()
    #: Allow `privileged = true`.
    allow_privileged: bool = False
    #: The capabilities that containers may have.
    allow_caps: tuple[str, ...] = DEFAULT_CAPS
    #: The runtimes that jobs may ask for.
    allow_runtimes: tuple[str, ...] = ("runc", "nvidia")
    #: The runtime of tasks that have an NVIDIA GPU. It adds the vendor's libraries to the container.
    nvidia_runtime: str = "nvidia"
    #: Values for `security_opt` besides those that remove rights, such as `apparmor=web`, or patterns such as
    #: `label=level:*`.
    allow_security_opt: tuple[str, ...] = ()
    #: The namespaces that jobs may ask for besides their private ones.
    allowed_modes: AllowedModes = AllowedModes()
    #: The longest pull, for tasks that set none.
    image_pull_timeout: str = "5m"
    #: A pull that makes no progress for this long is cancelled.
    pull_activity_timeout: str = "2m"
    #: How often creation is retried when a container of that name exists.
    container_exists_attempts: int = 5
    #: The `oom_score_adj` of tasks that set none.
    oom_score_adj: int = 0
    #: The most processes and threads of one container; 0 means no limit.
    pids_limit: int = 0
    #: Do not copy the output of containers to the tasks' logs.
    disable_log_collection: bool = False

    def problems(self) -> Problems:
        """Durations, addresses and labels that are not valid."""
        found: Problems = []
        dangling = self.gc.dangling_containers
        for path, text in (
            ("image_pull_timeout", self.image_pull_timeout),
            ("pull_activity_timeout", self.pull_activity_timeout),
            ("gc.image_delay", self.gc.image_delay),
            ("gc.dangling_containers.period", dangling.period),
            ("gc.dangling_containers.creation_grace", dangling.creation_grace),
        ):
            try:
                seconds = duration_s(text)
            except ValueError as error:
                found.append((path, str(error)))
            else:
                if path.endswith(("timeout", "period")) and seconds < MIN_PERIOD_S:
                    found.append((path, f"must be at least 1s, found {text!r}"))
        if self.endpoint and not self.endpoint.startswith(("unix://", "tcp://", "http://", "https://")):
            found.append(("endpoint", f"expected unix:///PATH or tcp://HOST:PORT, found {self.endpoint!r}"))
        if self.auth.helper and "/" in self.auth.helper:
            found.append(("auth.helper", f"expected the helper's short name, found {self.auth.helper!r}"))
        for label in self.extra_labels:
            if label not in EXTRA_LABELS and label != "*":
                found.append(("extra_labels", f"unknown label {label!r}; known: {', '.join(EXTRA_LABELS)}"))
        return found


EXTRA_LABELS: Final = (
    "job_name", "job_id", "task_group_name", "task_name", "namespace", "node_name",
    "node_id", "short_alloc_id",
)  # fmt: skip
