"""A machine that boots: this one's own file system under a real systemd, in a container that leaves no trace.

`systemd-nspawn` starts systemd as PID 1. The container sees this machine's file system below an overlay, which is
forgotten at the end. What a reboot must keep lies in a directory of the test. Only units that the test
enables are started.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pytest

from tests import ROOT
from tests.support.harness import wait_for

#: what a reboot keeps.
KEPT = ("/etc/systemd/system", "/etc/encamp", "/etc/default", "/var/lib/encamp")
#: for virtual environments in the machine, whose own Python may be too old.
PYTHON = str(Path(sys._base_executable).resolve())
#: commands of the system itself, as root has them on a new machine.
_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
#: variables that pip and the like need to reach packages.
_ONLINE = re.compile(r"PIP_|SSL_|REQUESTS_|.*_proxy$", re.IGNORECASE)
#: pip would compile thousands of modules that nothing imports.
_QUICK = ("PIP_COMPILE=0", "PIP_DISABLE_PIP_VERSION_CHECK=1")
NEEDS = ("systemd-nspawn", "systemctl", "nsenter")


def why_not() -> str:
    """Why no machine can be booted here; "" when one can."""
    if os.geteuid() != 0:
        return "booting a container needs root"
    if not Path("/lib/systemd/systemd").exists():
        return "systemd is not installed"
    lacking = [name for name in NEEDS if shutil.which(name) is None]
    return f"missing: {', '.join(lacking)}" if lacking else ""


class Booted:
    """The machine. `kept` is the directory with what a reboot keeps: `/etc/encamp` is `etc-encamp` there."""

    def __init__(self, kept: Path) -> None:
        self.kept = kept
        self._root = kept / "root"
        self._log = kept / "console.log"
        self._process: subprocess.Popen[bytes] | None = None
        self._root.mkdir()
        for path in KEPT:
            (kept / _name(path)).mkdir()

    # ---- power ----

    def boot(self) -> None:
        """Switch it on, and wait until systemd has started everything."""
        binds = [f"--bind={self.kept / _name(path)}:{path}" for path in KEPT]
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [
                    *("systemd-nspawn", f"--directory={self._root}", "--volatile=overlay", "--boot"),
                    *("--register=no", "--keep-unit", "--private-network", "--link-journal=no"),
                    *("--console=pipe", f"--machine=encamp-{os.getpid()}", f"--bind-ro={ROOT}", *binds),
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

        process = self._process

        def is_running() -> bool:
            if process.poll() is not None:
                pytest.skip(
                    f"no container can be booted here: {self._log.read_text(errors='replace')[-500:]}"
                )
            state = self.run("systemctl", "is-system-running", check=False) if self.init else ""
            return state.strip() in ("running", "degraded")

        wait_for("systemd", is_running, 90, self.told)

    def shut_down(self) -> None:
        """Switch it off as a person would, and wait for that."""
        assert self._process is not None
        self.run("systemctl", "poweroff", check=False)
        self._process.wait(120)

    def pull_the_plug(self) -> None:
        """End everything in it at once. Idempotent."""
        if self._process is not None and self._process.poll() is None:
            if init := self.init:
                # everything in the container ends with its first process, and nothing does with systemd-nspawn
                os.kill(init, signal.SIGKILL)
                try:
                    self._process.wait(20)
                except subprocess.TimeoutExpired:
                    pass
            self._process.kill()
            self._process.wait()

    @property
    def init(self) -> int:
        """Process id of its systemd, as seen from outside; 0 while there is none."""
        assert self._process is not None
        try:
            children = psutil.Process(self._process.pid).children(recursive=True)
            return next((each.pid for each in children if _is_init(each.pid)), 0)
        except psutil.NoSuchProcess, OSError:
            return 0

    # ---- inside ----

    def run(self, *words: str, check: bool = True, limit_s: float = 60, online: bool = False) -> str:
        """Run a command inside; what it prints. `online`: with this machine's network, to install packages."""
        network = () if online else ("-n",)
        inside = ("nsenter", "-t", str(self.init), "-m", "-u", "-i", "-p", *network, "--")
        given = [f"{name}={value}" for name, value in os.environ.items() if online and _ONLINE.match(name)]
        clean = ("/usr/bin/env", "-i", _PATH, "HOME=/root", *(_QUICK if online else ()), *given)
        # the kernel shares the CPU among sessions: in ours, busy tests would starve an installation
        done = subprocess.run(
            [*inside, *clean, *words], capture_output=True, text=True, timeout=limit_s, start_new_session=True
        )
        said = done.stdout + done.stderr
        assert not check or done.returncode == 0, f"{words}: {done.returncode}\n{said}\n{self.told()}"
        return said

    def encamp(self, *words: str, check: bool = True) -> str:
        """Type a command of encamp."""
        return self.run(str(ROOT / ".venv" / "bin" / "encamp"), *words, check=check)

    def write(self, path: str, text: str) -> None:
        """Write a file that a reboot keeps."""
        base = next(base for base in KEPT if path == base or path.startswith(f"{base}/"))
        target = self.kept / _name(base) / path.removeprefix(base).strip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def tasks(self) -> set[int]:
        """Process ids of the shells that jobs run, as seen from outside."""
        parents = {}
        for each in psutil.Process(self.init).children(recursive=True):
            with suppress(psutil.Error):
                if each.name() == "sh" and "NOMAD_ALLOC_ID" in each.environ():
                    parents[each.pid] = each.ppid()
        # a command of such a shell is a shell, too, for its first moment
        return {pid for pid, parent in parents.items() if parent not in parents}

    def journal(self) -> str:
        """What the agent's service has written since the machine was switched on."""
        return self.run("journalctl", "--no-pager", "-u", "encamp", "-u", "encamp-leave")

    def told(self) -> str:
        """For readers of a failure."""
        journal = self.run("journalctl", "--no-pager", "-n", "60", check=False) if self.init else ""
        return f"{self._log.read_text(errors='replace')[-2000:]}\n{journal}"


def _name(path: str) -> str:
    return path.strip("/").replace("/", "-")


def _is_init(pid: int) -> bool:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return lines[0].endswith("\tsystemd") and any(
        line.startswith("NSpid:") and line.endswith("\t1") for line in lines
    )


@contextmanager
def booted(directory: Path) -> Iterator[Booted]:
    """Boot a machine whose lasting files are below `directory`."""
    machine = Booted(directory)
    # a container cannot have / itself for its root
    subprocess.run(["mount", "--bind", "/", str(directory / "root")], check=True)
    try:
        machine.boot()
        yield machine
    finally:
        machine.pull_the_plug()
        subprocess.run(["umount", "--lazy", str(directory / "root")], check=True)
