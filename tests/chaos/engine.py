"""Puts a container engine on a machine's disk, as its packages would.

Every engine responds at Docker's socket, also Podman: a Compose project consists of `docker` tasks. So the rounds use
the command `docker` with each of them.
"""

import json
import resource
from dataclasses import dataclass
from pathlib import Path

from tests.support import engines

#: the first folder in the PATH of services and commands that has programs.
_PROGRAMS = Path("/usr/local/bin")
_PODMAN_SOCKET = """\
[Socket]
ListenStream=/run/podman/podman.sock
Symlinks=/run/docker.sock
SocketMode=0660
SocketGroup=docker
"""
_PODMAN_SERVICE = f"""\
[Unit]
Requires=podman.socket
After=podman.socket
StartLimitIntervalSec=0

[Service]
Type=exec
Delegate=true
KillMode=process
# conda-forge's build looks for it in its own folder
Environment=CONTAINERS_CONF=/etc/containers/containers.conf
ExecStart={_PROGRAMS}/podman system service
"""
#: Podman's own limit.
_PROCESSES_MAX = 32_768


@dataclass(frozen=True)
class MachineEngine:
    """An engine that is installed in the folder `cache`. The default is this computer's Docker."""

    engine: engines.Engine = engines.DEFAULT
    cache: Path = Path()

    @property
    def driver(self) -> str:
        return self.engine.driver

    @property
    def unit(self) -> str:
        """What an operator enables."""
        return "podman.socket" if self.driver == "podman" else "docker.service"

    @property
    def service(self) -> str:
        return f"{self.driver}.service"

    @property
    def process(self) -> str:
        """A part of the command line of that service."""
        return "podman system service" if self.driver == "podman" else "dockerd"

    def folders(self) -> dict[Path, Path]:
        """What a machine must see: its place there -> its place on this computer."""
        if self.engine.is_the_machines:
            return {}
        folder = self.engine.folder(self.cache)
        return {folder: folder, _PROGRAMS: self.engine.programs(self.cache)}

    def files(self) -> dict[str, str]:
        """By their path below /etc."""
        if self.engine.is_the_machines:
            return {}
        return self._podman_files() if self.driver == "podman" else self._docker_files()

    def docker_config(self) -> str:
        """The config.json with which the command `docker` finds buildx."""
        folders = [] if self.engine.is_the_machines else [str(self.engine.cli_plugins(self.cache))]
        return json.dumps({"cliPluginsExtraDirs": folders})

    def _docker_files(self) -> dict[str, str]:
        files = {"docker/daemon.json": json.dumps(self.engine.daemon_config)}
        for unit in (self.engine.folder(self.cache) / "debian/usr/lib/systemd/system").iterdir():
            text = unit.read_text()
            for packaged in ("/usr/sbin", "/usr/bin"):
                text = text.replace(f"ExecStart={packaged}/", f"ExecStart={_PROGRAMS}/")
            files[f"systemd/system/{unit.name}"] = text
        return files

    def _podman_files(self) -> dict[str, str]:
        return {
            "systemd/system/podman.socket": _PODMAN_SOCKET,
            "systemd/system/podman.service": _PODMAN_SERVICE,
            # an empty unit is masked
            "systemd/system/docker.service": "",
            "systemd/system/docker.socket": "",
            "containers/policy.json": json.dumps({"default": [{"type": "insecureAcceptAnything"}]}),
            "containers/registries.conf": 'unqualified-search-registries = ["docker.io"]\n',
            "containers/containers.conf": self._containers_conf(),
        }

    def _containers_conf(self) -> str:
        # Podman's default limits are higher than what a process without CAP_SYS_RESOURCE may set
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        processes = min(resource.getrlimit(resource.RLIMIT_NPROC)[1] % 2**63, _PROCESSES_MAX)
        helpers = list(map(str, self.engine.podman_helpers(self.cache)))
        return f"""\
[containers]
default_ulimits = ["nofile={files}:{files}", "nproc={processes}:{processes}"]

[engine]
runtime = "runc"
cgroup_manager = "systemd"
conmon_path = ["{_PROGRAMS}/conmon"]
helper_binaries_dir = {json.dumps(helpers)}

[engine.runtimes]
runc = ["{_PROGRAMS}/runc"]
"""


DEFAULT_ENGINE = MachineEngine()
