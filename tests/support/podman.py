"""A real podman for tests: its API on a socket of our own, with its own images and containers.

The machine's own podman is never used. Fixture: `podman_engine` (session), the path of the socket; busybox is there.
"""

import contextlib
import os
import resource
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support import engines, images
from tests.support.engine import answers, api, sweep

START_TIMEOUT_S = 40.0
STOP_TIMEOUT_S = 30.0
#: podman's own most processes, which it does not exceed for itself either.
PROCESSES = 32_768


def why_no_podman() -> str:
    """Why podman cannot be started here; empty: it can."""
    if os.geteuid() != 0:
        return "only root can start a podman for tests"
    if shutil.which("podman") is None:
        return "podman is not installed (Debian: podman)"
    return ""


def _configuration() -> str:
    """A containers.conf for this machine."""
    # without CAP_SYS_RESOURCE no process may have higher limits than this one, and podman's default is higher
    files, processes = (
        resource.getrlimit(kind)[1] for kind in (resource.RLIMIT_NOFILE, resource.RLIMIT_NPROC)
    )
    limits = [f"{name}={least}:{least}" for name, least in (
        ("nofile", files), ("nproc", min(processes % 2**63, PROCESSES)),
    )]  # fmt: skip
    return f"""[containers]
default_ulimits = {limits}
log_driver = "k8s-file"
[engine]
runtime = "{"runc" if shutil.which("runc") else "crun"}"
cgroup_manager = "cgroupfs"
events_logger = "file"
{_helpers()}"""


def _helpers() -> str:
    """The line that tells a podman outside the machine's packages where its own programs are."""
    engine = engines.chosen()
    if engine is None or engine.driver != "podman":
        return ""
    folders = engine.podman_helpers(Path(os.environ["ENCAMP_TEST_CACHE"]))
    return f"""helper_binaries_dir = {list(map(str, folders))}
conmon_path = ["{shutil.which("conmon")}"]
[engine.runtimes]
runc = ["{shutil.which("runc")}"]
"""


#: registries of tests have no certificates.
_REGISTRIES = """[[registry]]
location = "127.0.0.1"
insecure = true
"""


class Podman:
    """One API service with its own directory."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.socket = root / "podman.sock"
        self.endpoint = f"unix://{self.socket}"
        self.environment = {
            **os.environ,
            "CONTAINERS_CONF": str(root / "containers.conf"),
            # podman 5 does not heed CONTAINERS_REGISTRIES_CONF, but both versions read the user's own file
            "HOME": str(root),
            # for /version and /info, podman asks dpkg who owns its helpers: most of a second with the real database
            "DPKG_ADMINDIR": str(root / "no-dpkg"),
        }
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Start the service and wait until it answers."""
        (self.root / "containers.conf").write_text(_configuration())
        (self.root / ".config/containers").mkdir(parents=True, exist_ok=True)
        (self.root / ".config/containers/registries.conf").write_text(_REGISTRIES)
        storage = [f"--root={self.root}/data", f"--runroot={self.root}/run"]
        with (self.root / "log").open("ab") as log:
            self._process = subprocess.Popen(
                ["podman", *storage, "system", "service", "--time=0", self.endpoint],
                env=self.environment,
                # conmon leaves a file here after an OOM kill
                cwd=self.root,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # the kernel shares the CPU among sessions: in ours, busy tests would starve it
                start_new_session=True,
            )
        deadline = time.monotonic() + START_TIMEOUT_S
        while not answers(self.endpoint):
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                raise RuntimeError(
                    f"podman did not start; its log ends:\n{(self.root / 'log').read_text()[-3000:]}"
                )
            time.sleep(0.05)

    def stop(self) -> None:
        """End the service; containers go on."""
        if self._process is not None:
            self._process.terminate()
            self._process.wait(STOP_TIMEOUT_S)
            self._process = None

    def _end_monitors(self) -> None:
        """End what waits to tidy up after commands in containers: it would make the directory again."""
        for pid in filter(str.isdecimal, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                if f"{self.root}/".encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
                    os.kill(int(pid), signal.SIGKILL)

    def remove(self) -> None:
        """End everything, and remove the directory with all images."""
        client = api(self.endpoint)
        try:
            sweep(client)
        finally:
            client.close()
            self.stop()
            self._end_monitors()
            for line in reversed(Path("/proc/mounts").read_text().splitlines()):
                if (point := line.split()[1]).startswith(f"{self.root}/"):
                    subprocess.run(["umount", "-l", point], check=False)
            shutil.rmtree(self.root, ignore_errors=True)


def _why_no_containers(client: Any) -> str:
    """Why podman cannot run containers on this machine, asked without the driver; empty: it can."""
    import docker.errors

    try:
        made = client.create_container_from_config({"Image": images.BUSYBOX, "Cmd": ["true"]})["Id"]
        client.start(made)
        client.wait(made, timeout=60)
        client.remove_container(made, force=True)
    except docker.errors.APIError as error:
        return f"podman cannot run containers here: {error.explanation}"
    return ""


@pytest.fixture(scope="session")
def podman_engine() -> Iterator[Podman]:
    """A podman with busybox."""
    reason = why_no_podman()
    if reason:
        pytest.skip(reason)
    # a short path: a unix socket's name has a limit
    engine = Podman(Path(tempfile.mkdtemp(prefix="encamp-pod-")))
    engine.start()
    try:
        client = api(engine.endpoint)
        try:
            # podman ignores the tag of an import
            images.import_image(client, images.BUSYBOX_LATEST, images.busybox_tar(), ['CMD ["sh"]'])
            client.tag(images.BUSYBOX_LATEST, *images.BUSYBOX.split(":"))
            why = _why_no_containers(client)
        finally:
            client.close()
        if why:
            pytest.skip(why)
        yield engine
    finally:
        engine.remove()
