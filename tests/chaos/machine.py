"""A machine: namespaces with their own boot id, systemd, container engine, firewall, and two ext4 disks.

It shares only /usr and the installations of encamp and the engine with this computer, all read-only.
"""

import shutil
import subprocess
import uuid
from contextlib import suppress
from pathlib import Path

import psutil

from tests.chaos import network
from tests.chaos.engine import DEFAULT_ENGINE, MachineEngine
from tests.chaos.installation import Installation
from tests.chaos.programs import Failure, Refusal, retry, run
from tests.chaos.sandbox import Cgroup
from tests.support.disks import Disk

#: a network share of all machines, and the mount point of the second disk.
SHARE = "/mnt/share"
DATA = "/mnt/data"
#: what the production guide opens to everybody.
PUBLIC_PORTS = (80, 443, 4646)
#: a firewall that replaces the rules below -> its files in /etc, and the commands that turn it on and reload it.
FIREWALLS = {
    "ufw": ("ufw default/ufw", "ufw --force enable && systemctl enable ufw", "ufw reload"),
    "firewalld": (
        "firewalld",
        "systemctl enable --now firewalld && firewall-cmd --state",
        "firewall-cmd --reload",
    ),
}

_FIREWALL = f"""\
*filter
:INPUT DROP
:FORWARD DROP
-A INPUT -i lo -j ACCEPT
-A INPUT -i lan -j ACCEPT
-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
-A INPUT -i wan -p tcp -m multiport --dports {",".join(map(str, PUBLIC_PORTS))} -j ACCEPT
-A INPUT -i wan -p tcp -j REJECT --reject-with tcp-reset
COMMIT
"""
_DIRECTORIES = "dev proc sys run usr root tmp var/lib var/log var/tmp mnt/data etc/encamp etc/default etc/ssl"
#: the rest of this computer's /etc stays out, because it may configure a real cluster or engine.
_ETC = "alternatives group ld.so.cache nsswitch.conf os-release passwd protocols services ssl/certs"
_UNITS = ("systemd-journald.service", "systemd-journal-flush.service", "dbus.service")
#: as on the images of several clouds. The machine's own links have other names, and keep their addresses.
_DHCP_ON_ETHERNET = "[Match]\nName=en*\n\n[Network]\nDHCP=yes\n"
_JOIN_CGROUPS = 'for group in $CGROUPS; do echo 0 >"$group/cgroup.procs"; done; exec unshare --cgroup "$@"'


class Machine:
    networks: tuple[str, ...] = tuple(network.SUBNETS)

    def __init__(
        self,
        number: int,
        directory: Path,
        cgroup: Cgroup,
        installation: Installation,
        firewall: str = "",
        *,
        engine: MachineEngine = DEFAULT_ENGINE,
        name: str = "",
    ) -> None:
        self.firewall = firewall
        self.engine = engine
        self.name = name or f"m{number}"
        self.private_address = f"{network.SUBNETS['lan']}.{number}"
        self.public_address = f"{network.SUBNETS['wan']}.{number}"
        self.root_disk = Disk(directory / self.name / "root", 8000)
        self.data_disk = Disk(directory / self.name / "data", 4000)
        self._number = number
        self._parent_cgroup = cgroup
        self._console = directory / self.name / "console"
        # not on a disk, so that the last lines before a power loss can be read
        self._journal = directory / self.name / "journal"
        self._journal.mkdir()
        self._share = directory / "share"
        self._binds = [("ro", path, path) for path in installation.directories]
        self._binds += [("rw", self._share, SHARE), ("rw", self._journal, "/var/log/journal")]
        for place, folder in engine.folders().items():
            self.show(folder, at=place)
        self._process: psutil.Popen | None = None
        self.root_disk.mount()
        self.data_disk.mount()
        self._install_system()

    def _install_system(self) -> None:
        root = self.root_disk.place
        for name in _DIRECTORIES.split():
            (root / name).mkdir(parents=True)
        (root / "tmp").chmod(0o1777)
        (root / "var/run").symlink_to("/run")
        for name in ("bin", "sbin", "lib", "lib64"):
            (root / name).symlink_to(f"usr/{name}")
        of_firewall = FIREWALLS[self.firewall][0] if self.firewall else ""
        for name in (*_ETC.split(), *of_firewall.split()):
            if Path("/etc", name).exists():
                run("cp", "-a", f"/etc/{name}", root / "etc" / name)
        (root / "etc/machine-id").write_text(f"{uuid.uuid4().hex}\n")
        (root / "etc/hostname").write_text(f"{self.name}\n")
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {self.name}\n")
        resolver = network.RESOLVER if "lan" in self.networks else network.OUTSIDE
        (root / "etc/resolv.conf").write_text(f"nameserver {resolver}\n")
        for name, text in self.engine.files().items():
            self.configure(name, text)
        self._enable(*_UNITS, self.engine.unit)

    def configure(self, name: str, text: str) -> None:
        """Write a file below /etc."""
        file = self.root_disk.place / "etc" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def _enable(self, *units: str) -> None:
        enabled = self.root_disk.place / "etc/systemd/system/multi-user.target.wants"
        enabled.mkdir(parents=True, exist_ok=True)
        for unit in units:
            (enabled / unit).symlink_to(f"/lib/systemd/system/{unit}")

    def show(self, folder: Path, *, at: Path) -> None:
        """From the next boot on, it sees a folder of this computer, read-only."""
        self._binds.append(("ro", folder, at))

    def install_networkd(self) -> None:
        """From the next boot on, systemd-networkd manages every link whose name begins with `en`.

        Without udev, networkd would configure a new link sooner than on a real machine, and so do less harm.
        """
        self.configure("systemd/network/10-ethernet.network", _DHCP_ON_ETHERNET)
        # udev also hears of this computer's other devices. An empty file masks the rules for those.
        for rules in Path("/lib/udev/rules.d").iterdir():
            if "-net-" not in rules.name:
                self.configure(f"udev/rules.d/{rules.name}", "")
        sockets = ("systemd-udevd-control.socket", "systemd-udevd-kernel.socket")
        self._enable(*sockets, "systemd-udevd.service", "systemd-networkd.service")

    def plug_in(self) -> None:
        network.plug_in(self.name, self._number, self.networks)

    def unplug(self) -> None:
        network.unplug(self.name, self.networks)

    # ---- power ----

    def boot(self, *, has_data_disk: bool = True) -> None:
        """Returns as soon as systemd runs."""
        self.plug_in()
        in_network = ("nsenter", f"--net=/run/netns/{self.name}")
        if not self.firewall:
            run(*in_network, "iptables-restore", stdin=_FIREWALL)
        self._cgroup = self._parent_cgroup.create(self.name)
        command = [*in_network, "unshare", "--mount", "--uts", "--ipc", "--pid", "--fork"]
        command += [
            "env",
            f"CGROUPS={' '.join(map(str, self._cgroup.directories))}",
            "sh",
            "-ec",
            _JOIN_CGROUPS,
            "sh",
        ]
        command += [Path(__file__).with_name("boot.sh"), self.name, self.root_disk.place]
        for bind in self._binds:
            command += bind
        if has_data_disk:
            command += ["rw", self.data_disk.place, DATA]
        with self._console.open("w") as console:
            self._process = psutil.Popen(
                command, stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True
            )
        try:
            retry(lambda: self.run("test", "-S", "/run/systemd/private"), 60)
        except Failure as failure:
            raise Failure(f"{self.name} did not boot: {self._console.read_text() or failure}") from None

    def shut_down(self) -> None:
        assert self._process is not None
        with suppress(Failure):  # the command may be among the first processes that end
            self.run("systemctl", "start", "--no-block", "--job-mode=replace-irreversibly", "poweroff.target")
        try:
            self._process.wait(420)
            self.sync()
        except psutil.TimeoutExpired:
            raise Failure(f"{self.name} did not shut down within 7 minutes") from None
        finally:
            self.lose_power()

    def sync(self) -> None:
        run("sync", "--file-system", self.root_disk.place, self.data_disk.place)

    def lose_power(self) -> None:
        """No peer is told, and what was not synced is gone. Idempotent."""
        if self._process is None:
            return
        for process in self.processes():
            with suppress(psutil.Error):
                process.suspend()
        self.unplug()
        for disk in (self.root_disk, self.data_disk):
            disk.lose_power()
        for process in self.processes():
            with suppress(psutil.Error):
                process.kill()
        self._process.wait(60)
        self._process = None
        self._cgroup.remove()
        for disk in (self.root_disk, self.data_disk):
            disk.replug()

    def remove(self) -> None:
        self.lose_power()
        self.root_disk.unmount()
        self.data_disk.unmount()
        shutil.rmtree(self._journal.parent)

    # ---- inside ----

    def run(self, *words: str | Path, timeout_s: float = 120) -> str:
        """Run a command as root, in the share. Raises: Failure."""
        return run(*words, prefix=self.inside(), timeout_s=timeout_s)

    def inside(self) -> tuple[str, ...]:
        """The words that make a command run there. Raises: Failure."""
        first = self.processes()[:1]
        if not first:
            raise Refusal(f"{self.name} is off")
        return ("nsenter", "--all", f"--target={first[0].pid}", "env", "-C", SHARE)

    def shell(self, line: str, *, timeout_s: float = 600) -> str:
        """The standard output of a line that root types in the share. Raises: Failure."""
        return self.run("sh", "-c", line, timeout_s=timeout_s)

    def write(self, name: str, text: str) -> None:
        """Save a file where `shell` finds it. An absolute path is on the first disk."""
        file = self.root_disk.place / name[1:] if name.startswith("/") else self._share / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    @property
    def pid(self) -> int:
        """A process in its network namespace."""
        assert self._process is not None
        return self._process.pid

    def cpu_s(self) -> float:
        """The CPU time that it has used since its boot."""
        return self._cgroup.cpu_s()

    def set_private_address(self, address: str) -> None:
        """Until the next boot."""
        self.run("ip", "-4", "address", "flush", "dev", "lan")
        self.run("ip", "address", "add", f"{address}/24", "dev", "lan")

    def processes(self, pattern: str = "") -> list[psutil.Process]:
        """Those with this text in their command line, each before its children."""
        parent = self._process
        if parent is None:
            return []
        found = []
        with suppress(psutil.Error):
            for process in parent.children(recursive=True):
                with suppress(psutil.Error):
                    if not pattern or pattern in " ".join(process.cmdline()):
                        found.append(process)
        return found

    def journal(self) -> str:
        return run("journalctl", "--directory", self._journal, "--utc", "--output=short-precise")
