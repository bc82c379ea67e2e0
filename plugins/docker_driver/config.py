"""The keys of a docker task's `config` block, as structs, with the rules that need no engine. Pure.

Theory: plugins.configblock decodes the block. It accepts blocks as maps or as lists of maps, and reports every error
with its path. A key of Nomad's driver that encamp does not support is refused by name, never ignored.
"""

from typing import Annotated, ClassVar

import msgspec

from plugins.configblock import Problems, is_interpolated
from plugins.docker_driver.units import duration_s, size_bytes
from plugins.images import UPLOAD_SCHEME


class _Block(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base of all blocks: frozen, no unknown keys."""


class BindOptions(_Block, frozen=True, kw_only=True):
    """`bind_options` of a mount."""

    #: The mount propagation, such as `rprivate` or `rslave`. The default is the engine's.
    propagation: str = ""


class VolumeDriver(_Block, frozen=True, kw_only=True):
    """`driver_config` of a volume mount."""

    #: The name of the volume driver.
    name: str = ""
    #: Its options.
    options: dict[str, str] = {}


class VolumeOptions(_Block, frozen=True, kw_only=True):
    """`volume_options` of a mount."""

    #: Do not fill a new volume with the image's files at the target.
    no_copy: bool = False
    #: Labels of the volume.
    labels: dict[str, str] = {}
    #: The driver that provides the volume.
    driver_config: VolumeDriver | None = None


class TmpfsOptions(_Block, frozen=True, kw_only=True):
    """`tmpfs_options` of a mount. `size` in bytes, `mode` as a decimal number, as Nomad has them."""

    #: The size in bytes.
    size: int = 0
    #: The permissions, as a decimal number.
    mode: int = 0
    #: Further options, separated by commas: `exec`, `uid=N` and `gid=N`.
    options: Annotated[str, msgspec.Meta(pattern=r"^((exec|[ug]id=[0-9]{1,10})(,|$))*$")] = ""


class MountBlock(_Block, frozen=True, kw_only=True):
    """A `mount` block. `type`: volume (default), bind or tmpfs."""

    #: The absolute path in the container.
    target: str
    #: `volume`, `bind` or `tmpfs`.
    type: str = "volume"
    #: The name of the volume, or the path to bind. Host paths and named volumes need the agent's `volumes.enabled`.
    source: str = ""
    #: Mount it read-only.
    readonly: bool = False
    #: Options for the type `bind`.
    bind_options: BindOptions | None = None
    #: Options for the type `volume`.
    volume_options: VolumeOptions | None = None
    #: Options for the type `tmpfs`.
    tmpfs_options: TmpfsOptions | None = None

    def problems(self) -> Problems:
        """Options that do not fit the type."""
        found: Problems = []
        if is_interpolated(self.type):
            return found
        if self.type not in ("volume", "bind", "tmpfs"):
            return [("type", f'expected "volume", "bind" or "tmpfs", found {self.type!r}')]
        if self.type == "bind" and not self.source:
            found.append(("source", "is required for a bind mount"))
        if self.type == "tmpfs" and self.source:
            found.append(("source", "has no meaning for a tmpfs mount"))
        for kind in ("bind", "volume", "tmpfs"):
            if kind != self.type and getattr(self, f"{kind}_options") is not None:
                found.append((f"{kind}_options", f"cannot be used with type = {self.type!r}"))
        if not self.target.startswith("/") and not is_interpolated(self.target):
            found.append(("target", f"expected an absolute path in the container, found {self.target!r}"))
        return found


class AuthBlock(_Block, frozen=True, kw_only=True):
    """Credentials for the image's registry."""

    #: The user name at the registry.
    username: str = ""
    #: The password or access token.
    password: str = ""
    #: The email address, which few registries need.
    email: str = ""
    #: The registry's address.
    server_address: str = ""


class LoggingBlock(_Block, frozen=True, kw_only=True):
    """The engine's own log driver. `type` and `driver` mean the same."""

    #: The engine's log driver, such as `local` or `journald`.
    type: str = ""
    #: The same as `type`.
    driver: str = ""
    #: The options of the log driver.
    config: dict[str, str] = {}

    def problems(self) -> Problems:
        """Both names given and different."""
        if self.type and self.driver and self.type != self.driver:
            return [("driver", f"contradicts type = {self.type!r}; give one of them")]
        return []


class Device(_Block, frozen=True, kw_only=True):
    """A host device that the container can use."""

    #: The device file on the node.
    host_path: str
    #: Its path in the container. The default is `host_path`.
    container_path: str = ""
    #: Any of `r` (read), `w` (write) and `m` (mknod).
    cgroup_permissions: str = "rwm"

    def problems(self) -> Problems:
        """Letters that are not device permissions."""
        if is_interpolated(self.cgroup_permissions) or set(self.cgroup_permissions) <= set("rwm"):
            return []
        return [("cgroup_permissions", f'expected letters of "rwm", found {self.cgroup_permissions!r}')]


class HealthChecks(_Block, frozen=True, kw_only=True):
    """Whether and how often the image's own HEALTHCHECK runs."""

    #: Do not run the image's HEALTHCHECK.
    disable: bool = False
    #: The time between two checks. This key and the following ones default to the image's values.
    interval: str = ""
    #: The longest time that a check may take.
    timeout: str = ""
    #: How many failures in a row make the container unhealthy.
    retries: int = 0
    #: The time after the start in which failures do not count.
    start_period: str = ""
    #: The time between two checks in that period; it needs Docker 25.
    start_interval: str = ""

    def times(self) -> dict[str, str]:
        """The durations that are set."""
        keys = ("interval", "timeout", "start_period", "start_interval")
        return {key: text for key in keys if (text := getattr(self, key))}

    def problems(self) -> Problems:
        """Durations that cannot be read."""
        return [each for key, text in self.times().items() for each in _checked(key, text, duration_s)]


class DockerConfig(_Block, frozen=True, kw_only=True):
    """The `config` block of a docker task."""

    unsupported_keys: ClassVar[dict[str, str]] = {
        "advertise_ipv6_address": "services are advertised with the node's address",
        "isolation": "it exists on Windows only",
        "tmpfs": 'use a block instead: mount { type = "tmpfs" }, with the path as its target',
    }

    #: The image, such as `redis:7`, or `upload://NAME` for one that was uploaded to the cluster.
    image: str
    #: The command, instead of the image's CMD.
    command: str = ""
    #: The arguments after `command`.
    args: list[str] = []
    #: The entry point, instead of the image's ENTRYPOINT.
    entrypoint: list[str] | None = None
    #: The labels of the group's ports that are published.
    ports: list[str] = []
    #: For legacy ports in `resources`: the port in the container for each label.
    port_map: dict[str, int] = {}
    #: Mounts as `SOURCE:TARGET[:OPTIONS]`. A relative source is in the task's directory; other host paths need the
    #: agent's `volumes.enabled`.
    volumes: list[str] = []
    #: The volume driver for the named volumes in `volumes`.
    volume_driver: str = ""
    #: A volume, bind or tmpfs mount; the block may be repeated.
    mount: list[MountBlock] = []
    #: The older name of `mount`.
    mounts: list[MountBlock] = []
    #: `bridge`, `host`, `none`, `container:NAME`, or the name of a network of the engine.
    network_mode: str = ""
    #: Further names of the container in a user-defined network.
    network_aliases: list[str] = []
    #: A fixed IPv4 address in a user-defined network.
    ipv4_address: str = ""
    #: A fixed IPv6 address in a user-defined network.
    ipv6_address: str = ""
    #: The MAC address. It has no effect with `network_mode = "host"`.
    mac_address: str = ""
    #: The container's host name.
    hostname: str = ""
    #: Entries for `/etc/hosts`, as `NAME:ADDRESS`.
    extra_hosts: list[str] = []
    #: The container's name servers.
    dns_servers: list[str] = []
    #: Its search domains.
    dns_search_domains: list[str] = []
    #: Its resolver options.
    dns_options: list[str] = []
    #: Labels of the container.
    labels: dict[str, str] = {}
    #: The engine's log driver for this container.
    logging: LoggingBlock | None = None
    #: Credentials for the image's registry.
    auth: AuthBlock | None = None
    #: Pull without credentials if the credential helper fails.
    auth_soft_fail: bool = False
    #: Pull the image before each start, even if the node has it.
    force_pull: bool = False
    #: `missing` pulls only an image that the node lacks, even `latest`; `always` also pulls for each new allocation,
    #: but not for a restart; `never` does not pull.
    pull_policy: str = ""
    #: The longest pull. The default is the agent's `image_pull_timeout`.
    image_pull_timeout: str = ""
    #: Load the image from this archive in the task's `local` directory instead of pulling it.
    load: str = ""
    #: The working directory in the container.
    work_dir: str = ""
    #: Allocate a pseudo-terminal.
    tty: bool = False
    #: Keep standard input open.
    interactive: bool = False
    #: Run an init process as PID 1, which reaps zombies and forwards signals.
    init: bool = False
    #: Give the container all rights on the node. The agent's `allow_privileged` must be set.
    privileged: bool = False
    #: Linux capabilities to add, such as `net_admin`. The agent's `allow_caps` must list them.
    cap_add: list[str] = []
    #: Linux capabilities to remove, or `all`.
    cap_drop: list[str] = []
    #: Security options of the engine. Those that do not just remove rights need the agent's `allow_security_opt`.
    security_opt: list[str] = []
    #: Mount the container's root file system read-only.
    readonly_rootfs: bool = False
    #: Supplementary groups of the container's user.
    group_add: list[str] = []
    #: Limit the task to its `cpu`, even when the node is idle.
    cpu_hard_limit: bool = False
    #: Limit the task to this many cores, such as 1.5, whatever its `cpu` reserves; 0 means no limit.
    cpus: float = 0.0
    #: The period of these limits, in microseconds.
    cpu_cfs_period: int = 100_000
    #: The cores that the container may use, such as `0-2,7`.
    cpuset_cpus: str = ""
    #: A memory limit in MB above the task's `memory`; 0 keeps the task's own limit.
    memory_hard_limit: int = 0
    #: The most processes and threads; 0 means the agent's `pids_limit`.
    pids_limit: int = 0
    #: The higher it is, the sooner the kernel kills the task when memory runs out.
    oom_score_adj: int = 0
    #: The size of `/dev/shm` in bytes; 0 means the engine's default.
    shm_size: int = 0
    #: Options of the engine's storage driver, such as `size`.
    storage_opt: dict[str, str] = {}
    #: Kernel parameters to set in the container.
    sysctl: dict[str, str] = {}
    #: Resource limits by name, each as `SOFT` or `SOFT:HARD`.
    ulimit: dict[str, str] = {}
    #: Device files of the node for the container. They need the agent's `volumes.enabled` or `allow_privileged`.
    devices: list[Device] = []
    #: The OCI runtime. The agent's `allow_runtimes` must list it.
    runtime: str = ""
    #: The cgroup namespace: `host` or `private`.
    cgroupns: str = ""
    #: The IPC namespace. The agent's `allowed_modes.ipc` must list it.
    ipc_mode: str = ""
    #: The PID namespace, such as `host`. The agent's `allowed_modes.pid` must list it.
    pid_mode: str = ""
    #: The UTS namespace, such as `host`. The agent's `allowed_modes.uts` must list it.
    uts_mode: str = ""
    #: The user namespace, such as `host`. The agent's `allowed_modes.userns` must list it.
    userns_mode: str = ""
    #: Controls the image's own health check.
    healthchecks: HealthChecks | None = None
    #: How often creation is retried when a container of that name exists; 0 means the agent's setting.
    container_exists_attempts: int = 0

    def problems(self) -> Problems:
        """Rules between keys, and values that no engine accepts."""
        found: Problems = []
        if not self.image:
            found.append(("image", "must not be empty"))
        if "://" in self.image.removeprefix(UPLOAD_SCHEME) and not is_interpolated(self.image):
            found.append(("image", f'expected a name such as "redis:7", not an address: {self.image!r}'))
        if self.pull_policy not in ("", "always", "missing", "never"):
            found.append(
                ("pull_policy", f'expected "always", "missing" or "never", found {self.pull_policy!r}')
            )
        for key, other in (("pull_policy", "force_pull"), ("cpus", "cpu_hard_limit")):
            if getattr(self, key) and getattr(self, other):
                found.append((key, f"cannot be combined with {other}; remove one of them"))
        if self.ports and self.port_map:
            found.append(("port_map", "cannot be combined with ports; set `to` in the network block"))
        for label, port in self.port_map.items():
            if not 0 <= port <= 65535:
                found.append((f"port_map.{label}", f"expected a port from 1 to 65535, found {port}"))
        if self.image_pull_timeout and not is_interpolated(self.image_pull_timeout):
            found += _checked("image_pull_timeout", self.image_pull_timeout, duration_s)
        for key in ("pids_limit", "memory_hard_limit", "shm_size", "cpus", "container_exists_attempts"):
            if getattr(self, key) < 0:
                found.append((key, f"must not be negative, found {getattr(self, key)}"))
        if not 1_000 <= self.cpu_cfs_period <= 1_000_000:
            found.append(
                ("cpu_cfs_period", f"expected 1000 to 1000000 microseconds, found {self.cpu_cfs_period}")
            )
        if not -1000 <= self.oom_score_adj <= 1000:
            found.append(("oom_score_adj", f"expected -1000 to 1000, found {self.oom_score_adj}"))
        return found + self._list_problems()

    def _list_problems(self) -> Problems:
        """Entries of lists and maps that cannot be read."""
        found: Problems = []
        for index, volume in enumerate(self.volumes):
            if not is_interpolated(volume) and not 2 <= len(volume.split(":")) <= 3:
                problem = f'expected "host:container[:options]", found {volume!r}'
                found.append((f"volumes[{index}]", problem))
        for name, limit in self.ulimit.items():
            if not is_interpolated(limit):
                found += _checked(f"ulimit.{name}", limit, ulimit_pair)
        for index, host in enumerate(self.extra_hosts):
            if ":" not in host and not is_interpolated(host):
                found.append((f"extra_hosts[{index}]", f'expected "name:address", found {host!r}'))
        if self.storage_opt.get("size") and not is_interpolated(self.storage_opt["size"]):
            found += _checked("storage_opt.size", self.storage_opt["size"], size_bytes)
        if self.cgroupns not in ("", "host", "private") and not is_interpolated(self.cgroupns):
            found.append(("cgroupns", f'expected "host" or "private", found {self.cgroupns!r}'))
        return found


def ulimit_pair(text: str) -> tuple[int, int]:
    """Soft and hard limit of `1024` or `1024:2048`. Raises ValueError."""
    soft, _, hard = text.partition(":")
    try:
        return int(soft), int(hard or soft)
    except ValueError:
        raise ValueError(f'expected "SOFT" or "SOFT:HARD" numbers, found {text!r}') from None


def _checked(path: str, text: str, read: object) -> Problems:
    """The problem of a text that `read` refuses."""
    assert callable(read)
    try:
        read(text)
    except ValueError as error:
        return [(path, str(error))]
    return []
