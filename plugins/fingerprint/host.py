"""Finds the kernel, the distribution and the host name."""

from __future__ import annotations

import platform
import shlex
from collections.abc import Callable
from typing import ClassVar

from plugins.fingerprint.base import Fingerprinter, ProbeContext, ProbeResult
from plugins.fingerprint.files import text_of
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
