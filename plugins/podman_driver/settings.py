"""The agent's `plugin "podman" { config { ... } }` block. Pure.

Theory: as for docker, everything that affects more than the container is off until it is allowed here.
"""

import os
from typing import Any, ClassVar, Final

import msgspec

from plugins.configblock import Problems
from plugins.docker_driver.settings import (
    DEFAULT_CAPS,
    AuthSettings,
    DockerSettings,
    GcSettings,
    LoggingSettings,
    VolumesSettings,
)
from plugins.podman_driver.config import PodmanLogging

#: how much of a task's output podman keeps until it is read. It has a single file, and begins it again when it is full.
LOG_OPTIONS: Final = {"max-size": "100m"}


class PodmanSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The whole plugin block."""

    unsupported_keys: ClassVar[dict[str, str]] = {
        "client_http_timeout": "each request has its own timeout; set image_pull_timeout for pulls",
        "recover_stopped": "the task's restart block decides whether it restarts; remove this key",
        "socket": "a node uses one podman; set its socket_path",
    }

    #: The socket of podman's API, as a path or `unix:///PATH`. The default is the usual one of the agent's user.
    socket_path: str = ""
    auth: AuthSettings = AuthSettings()
    logging: PodmanLogging = PodmanLogging()
    gc: GcSettings = GcSettings()
    volumes: VolumesSettings = VolumesSettings()
    extra_labels: list[str] = []
    #: The name servers of tasks that set no `dns`.
    dns_servers: list[str] = []
    disable_log_collection: bool = False
    allow_privileged: bool = False
    allow_caps: tuple[str, ...] = DEFAULT_CAPS
    allow_security_opt: tuple[str, ...] = ()
    image_pull_timeout: str = "5m"
    pull_activity_timeout: str = "2m"
    pids_limit: int = 0

    def problems(self) -> Problems:
        """What is wrong with the socket, and the docker driver's rules for the other settings."""
        found = self.as_docker().problems()
        if ":" in self.socket_path.removeprefix("unix://"):
            found.append(("socket_path", f"expected unix:///PATH or /PATH, found {self.socket_path!r}"))
        return found

    def as_docker(self) -> DockerSettings:
        """The same settings for the docker driver."""
        same = set(PodmanSettings.__struct_fields__) & set(DockerSettings.__struct_fields__)
        log = self.logging.as_docker()
        logging = LoggingSettings(type=log.type or "k8s-file", config=log.config if log.type else LOG_OPTIONS)
        values: dict[str, Any] = {key: getattr(self, key) for key in same} | {"logging": logging}
        # Nomad's manual has an address with two slashes, too: unix://run/podman/podman.sock
        socket = self.socket_path.removeprefix("unix://").lstrip("/") or usual_socket()
        return DockerSettings(**values, endpoint=f"unix:///{socket}")


def usual_socket() -> str:
    """Where podman.socket listens, without the first slash: for root, or for another user."""
    user = os.geteuid()
    return "run/podman/podman.sock" if user == 0 else f"run/user/{user}/podman/podman.sock"
