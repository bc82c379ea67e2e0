"""The keys of a podman task's `config` block, and what they are for the docker driver. Pure.

Theory: most keys have the name and the meaning that they have for docker, and `as_docker` copies them. The others are
renamed there, or become options of the container that the docker driver does not have. The docker driver's own rules
then check the result; they have none for a key that is renamed.
"""

from typing import Any, ClassVar, Final

import msgspec

from plugins.configblock import Problems, is_interpolated
from plugins.docker_driver.config import AuthBlock, Device, DockerConfig, LoggingBlock
from plugins.docker_driver.units import size_bytes

#: places of images that only podman's own commands read.
_TRANSPORTS: Final = ("oci-archive", "docker-archive", "oci", "dir", "containers-storage")
#: user namespaces that give a container no more rights than it has without one.
_USER_NAMESPACES: Final = ("host", "auto", "keep-id", "nomap")
#: how the job asks for swap without a limit; the API knows only sizes, and this is the largest one of the kernel.
_NO_LIMIT: Final = "-1"
_MOST_BYTES: Final = 2**63 - 4096


class _Block(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base of all blocks: frozen, no unknown keys."""


class PodmanAuth(_Block, frozen=True, kw_only=True):
    """Credentials for the image's registry."""

    unsupported_keys: ClassVar[dict[str, str]] = {
        "tlsVerify": "list an insecure registry with `insecure = true` in /etc/containers/registries.conf of the node"
    }

    username: str = ""
    password: str = ""
    #: Must be true. List an insecure registry in the node's `/etc/containers/registries.conf` instead.
    tls_verify: bool = True

    def problems(self) -> Problems:
        """The API that the driver uses cannot pull without verification."""
        why = f"must be true; {self.unsupported_keys['tlsVerify']}"
        return [] if self.tls_verify else [("tls_verify", why)]


class PodmanLogging(_Block, frozen=True, kw_only=True):
    """Where podman keeps the output until it is read: in a file of its own ("nomad") or in the journal."""

    #: `nomad` (a file of podman's, the default) or `journald`.
    driver: str = ""
    #: The options of `journald`.
    options: dict[str, str] = {}

    def problems(self) -> Problems:
        """Other drivers, and options that none reads."""
        if self.driver not in ("", "nomad", "journald") and not is_interpolated(self.driver):
            return [("driver", f'expected "nomad" or "journald", found {self.driver!r}')]
        if self.options and self.driver in ("", "nomad"):
            return [("options", 'are for driver = "journald" only')]
        return []

    def as_docker(self) -> LoggingBlock:
        """The engine's log driver; empty: the driver's default."""
        return LoggingBlock(type=self.driver.removeprefix("nomad"), config=self.options)


class Translated(DockerConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The same container for the docker driver. `host`: more options of the engine's HostConfig."""

    host: dict[str, Any] = {}


class PodmanConfig(_Block, frozen=True, kw_only=True):
    """The `config` block of a podman task."""

    unsupported_keys: ClassVar[dict[str, str]] = {
        "init_path": "set init_path in /etc/containers/containers.conf of the node",
        "socket": "a node uses one podman, set by socket_path in the agent's configuration; remove this key",
    }

    image: str
    command: str = ""
    args: list[str] = []
    entrypoint: list[str] | str | None = None
    #: The working directory in the container.
    working_dir: str = ""
    ports: list[str] = []
    port_map: dict[str, int] = {}
    volumes: list[str] = []
    #: Paths in the container that get a tmpfs, each with optional options: `/run:size=64m`.
    tmpfs: list[str] = []
    #: Devices as `HOST_PATH:CONTAINER_PATH:PERMISSIONS`, such as `/dev/fuse:/dev/fuse:rw`.
    devices: list[str] = []
    #: `bridge`, `host`, `none`, `slirp4netns`, `container:ID`, or `task:NAME` for a task of the same allocation.
    network_mode: str = ""
    hostname: str = ""
    extra_hosts: list[str] = []
    #: The container's name servers.
    dns: list[str] = []
    labels: dict[str, str] = {}
    logging: PodmanLogging | None = None
    auth: PodmanAuth | None = None
    auth_soft_fail: bool = False
    force_pull: bool = False
    image_pull_timeout: str = ""
    tty: bool = False
    init: bool = False
    privileged: bool = False
    readonly_rootfs: bool = False
    cap_add: list[str] = []
    cap_drop: list[str] = []
    security_opt: list[str] = []
    #: SELinux labels of the container's processes. The agent's `allow_security_opt` must allow them.
    selinux_opts: list[str] = []
    #: The AppArmor profile. The agent's `allow_security_opt` must allow it.
    apparmor_profile: str = ""
    #: The user namespace: `host`, `auto`, `keep-id` or `nomap`.
    userns: str = ""
    sysctl: dict[str, str] = {}
    ulimit: dict[str, str] = {}
    cpu_hard_limit: bool = False
    cpu_cfs_period: int = 100_000
    pids_limit: int = 0
    #: The size of `/dev/shm`, such as `64m`.
    shm_size: str = ""
    #: A soft memory limit, such as `100m`.
    memory_reservation: str = ""
    #: The limit of memory and swap together; -1 means no limit.
    memory_swap: str = ""
    #: How readily the kernel swaps the container's memory, from 0 to 100.
    memory_swappiness: int | None = None

    def problems(self) -> Problems:
        """The rules of this block, and those of the docker driver for the same keys."""
        found = self._text_problems() + self._list_problems()
        told = {path for path, _ in found}
        return found + [(path, why) for path, why in self.as_docker().problems() if path not in told]

    def _text_problems(self) -> Problems:
        """Values that podman, or its API, does not know."""
        found: Problems = []
        transport, colon, _ = self.image.removeprefix("docker://").partition(":")
        if colon and transport in _TRANSPORTS:
            why = f"expected a name such as docker.io/library/redis:7, found {self.image!r}"
            way = "load the archive on the node with `podman load`, and use the image's name"
            found.append(("image", f"{why}; {way}"))
        for key in ("shm_size", "memory_reservation", "memory_swap"):
            text = getattr(self, key)
            if not text or is_interpolated(text) or (key == "memory_swap" and text == _NO_LIMIT):
                continue
            try:
                size_bytes(text)
            except ValueError as error:
                found.append((key, str(error)))
        if self.memory_swappiness is not None and not 0 <= self.memory_swappiness <= 100:
            found.append(("memory_swappiness", f"expected 0 to 100, found {self.memory_swappiness}"))
        if self.userns.partition(":")[0] not in ("", *_USER_NAMESPACES) and not is_interpolated(self.userns):
            known = ", ".join(_USER_NAMESPACES)
            why = f"expected one of {known}, with options after a colon; found {self.userns!r}"
            found.append(("userns", why))
        return found

    def _list_problems(self) -> Problems:
        """Entries of lists that cannot be read."""
        found: Problems = []
        for index, path in enumerate(self.tmpfs):
            if not path.startswith("/") and not is_interpolated(path):
                why = f"expected an absolute path in the container, found {path!r}"
                found.append((f"tmpfs[{index}]", why))
        for index, text in enumerate(self.devices):
            if not is_interpolated(text):
                found += [(f"devices[{index}]", why) for _, why in _device(text).problems()]
        return found

    def as_docker(self) -> Translated:
        """The same container for the docker driver, but for `host`."""
        same = set(PodmanConfig.__struct_fields__) & set(DockerConfig.__struct_fields__)
        values: dict[str, Any] = {key: getattr(self, key) for key in same}
        auth = self.auth
        values |= {
            "image": self.image.removeprefix("docker://"),
            "work_dir": self.working_dir,
            "dns_servers": self.dns,
            "volumes": [_volume(text) for text in self.volumes],
            "entrypoint": [self.entrypoint] if isinstance(self.entrypoint, str) else self.entrypoint,
            "devices": [_device(text) for text in self.devices],
            "logging": self.logging.as_docker() if self.logging else None,
            "auth": AuthBlock(username=auth.username, password=auth.password) if auth else None,
            "security_opt": self._security_options(),
            # in `host_options`, because here it is a text
            "shm_size": 0,
        }
        return Translated(**values)

    def _security_options(self) -> list[str]:
        labels = [f"label={option}" for option in self.selinux_opts]
        profile = [f"apparmor={self.apparmor_profile}"] if self.apparmor_profile else []
        return [*self.security_opt, *labels, *profile]

    def host_options(self) -> dict[str, Any]:
        """Options of the engine's HostConfig that the docker driver does not have, or has in other units."""
        swap = _MOST_BYTES if self.memory_swap == _NO_LIMIT else size_bytes(self.memory_swap or "0")
        options = {
            "Tmpfs": {path: options for path, _, options in (text.partition(":") for text in self.tmpfs)},
            "UsernsMode": self.userns,
            # Docker needs the text of a seccomp profile, podman the path
            "SecurityOpt": self._security_options(),
            "ShmSize": size_bytes(self.shm_size or "0"),
            "MemoryReservation": size_bytes(self.memory_reservation or "0"),
            "MemorySwap": swap,
        }
        if self.memory_swappiness is not None:
            options["MemorySwappiness"] = self.memory_swappiness
        return {key: value for key, value in options.items() if value or key == "MemorySwappiness"}


def _volume(text: str) -> str:
    """A volume with commas between its options; podman jobs may also separate them by colons."""
    if is_interpolated(text):
        return text
    parts = text.split(":")
    return ":".join([*parts[:2], ",".join(parts[2:])]) if len(parts) > 3 else text


def _device(text: str) -> Device:
    """A device as `podman run --device` takes it: `HOST[:CONTAINER][:PERMISSIONS]`."""
    host, _, rest = text.partition(":")
    inside, _, permissions = rest.partition(":")
    if inside and not inside.startswith("/"):
        inside, permissions = "", inside
    return Device(host_path=host, container_path=inside, cgroup_permissions=permissions or "rwm")
