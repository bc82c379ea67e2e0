"""Finds the kernel, the distribution, the host name, the memory, the version of control groups and the signals."""

import platform
import shlex
import signal
from collections.abc import Callable
from typing import ClassVar, Final

from plugins.fingerprint.base import Fingerprinter, NodeResources, ProbeContext, ProbeResult
from plugins.fingerprint.files import override, text_of
from plugins.syscalls import landlock_version


class HostProbe(Fingerprinter):
    """kernel.name, .version, .arch, .landlock; os.name, .version; unique.hostname."""

    name: ClassVar[str] = "host"
    period_s: ClassVar[float] = 300

    def __init__(self, landlock: Callable[[], int] = landlock_version) -> None:
        self.landlock = landlock

    def probe(self, context: ProbeContext) -> ProbeResult:
        """Read the kernel's data and the distribution's release file."""
        kernel = context.proc / "sys/kernel"
        release = os_release(
            text_of(context.etc / "os-release") or text_of(context.etc.parent / "usr/lib/os-release")
        )
        abi = self.landlock()
        attributes = {
            "kernel.name": (text_of(kernel / "ostype") or platform.system()).lower(),
            "kernel.version": text_of(kernel / "osrelease") or platform.release(),
            "kernel.arch": platform.machine(),
            "kernel.landlock": f"v{abi}" if abi else "",
            "os.name": release.get("ID", "linux"),
            "os.version": release.get("VERSION_ID", ""),
            "unique.hostname": text_of(kernel / "hostname") or platform.node(),
        }
        return ProbeResult(attributes={key: value for key, value in attributes.items() if value})


def os_release(text: str) -> dict[str, str]:
    """The keys of a release file, which has the form of shell assignments. Other lines are left out."""
    found: dict[str, str] = {}
    for line in text.splitlines():
        key, equals, value = line.strip().partition("=")
        if not equals or key.startswith("#"):
            continue
        try:
            words = shlex.split(value)
        except ValueError:
            continue
        found[key] = words[0] if words else ""
    return found


# Finds the version of control groups that this machine uses.
#
# Theory: version 2 counts only if it has controllers. Machines with version 1 controllers often have an additional,
# empty version 2 tree; they count as version 1.

#: version 1 hierarchies that are necessary for limits.
_V1_TREES: Final = ("memory", "cpu", "cpu,cpuacct")


class CgroupProbe(Fingerprinter):
    """os.cgroups.version (1 or 2), unique.cgroup.mountpoint; no attributes when the machine has no control groups."""

    name: ClassVar[str] = "cgroups"
    period_s: ClassVar[float] = 300

    def probe(self, context: ProbeContext) -> ProbeResult:
        """Check the mounted trees."""
        root = context.sys / "fs/cgroup"
        if text_of(root / "cgroup.controllers"):
            version = "2"
        elif any((root / tree / "cgroup.procs").exists() for tree in _V1_TREES):
            version = "1"
        else:
            return ProbeResult()
        return ProbeResult(attributes={"os.cgroups.version": version, "unique.cgroup.mountpoint": str(root)})


class SignalProbe(Fingerprinter):
    """os.signals: the names, separated by commas, so that `set_contains` constraints work."""

    name: ClassVar[str] = "signals"

    def probe(self, context: ProbeContext) -> ProbeResult:
        """List the platform's signals. Real-time signals are left out, because they have no names of their own."""
        names = sorted(member.name for member in signal.Signals if not member.name.startswith("SIGRT"))
        return ProbeResult(attributes={"os.signals": ",".join(names)})


MIB: Final = 2**20


class MemoryProbe(Fingerprinter):
    """memory.totalbytes. The client setting `memory_total_mb` overrides it."""

    name: ClassVar[str] = "memory"

    def probe(self, context: ProbeContext) -> ProbeResult:
        """Read MemTotal. Raises OSError, or ValueError when the file does not have it."""
        total = override(context, "memory_total_mb") * MIB
        if not total:
            for line in (context.proc / "meminfo").read_text().splitlines():
                words = line.split()
                if len(words) >= 2 and words[0] == "MemTotal:" and words[1].isdecimal():
                    total = int(words[1]) * 1024
        if not total:
            raise ValueError(f"{context.proc / 'meminfo'} has no MemTotal; set client.memory_total_mb")
        return ProbeResult(
            attributes={"memory.totalbytes": str(total)}, resources=NodeResources(memory_mb=total // MIB)
        )
