"""The interface of a fingerprinter: a probe that finds facts about this machine."""

from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any, ClassVar

import msgspec


class NodeResources(msgspec.Struct, frozen=True, kw_only=True):
    """Resources that a probe found. None: this probe has no information about it.

    core_ids: the kernel's numbers of the cores.
    core_mhz: MHz of one core.
    networks: (device, address, speed in Mbit/s) of each usable interface, the default one first.
    addresses: (device, address) of all interfaces that are up; for each device, the best address first.
    """

    cpu_mhz: int | None = None
    cpu_cores: int | None = None
    core_ids: tuple[int, ...] | None = None
    core_mhz: int | None = None
    memory_mb: int | None = None
    disk_mb: int | None = None
    networks: tuple[tuple[str, str, int], ...] | None = None
    addresses: tuple[tuple[str, str], ...] | None = None


class ProbeResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one probe. Its `attributes` replace all earlier attributes of the same probe.

    links: facts about links that are unique to this node, e.g. the network interface.
    """

    attributes: dict[str, str] = {}
    resources: NodeResources = NodeResources()
    links: dict[str, str] = {}


class ProbeContext(msgspec.Struct, frozen=True, kw_only=True):
    """The data that a probe may use. Tests replace the root directories by recorded trees.

    overrides: client settings that replace detected values: cpu_total_compute, memory_total_mb, disk_total_mb,
        disk_free_mb, network_interface, network_address, network_speed.
    """

    data_dir: Path
    proc: Path = Path("/proc")
    sys: Path = Path("/sys")
    etc: Path = Path("/etc")
    overrides: dict[str, Any] = {}


class Fingerprinter(ABC):
    """One probe. `probe` may block for up to 5 s, because it runs in a thread.

    name: unique among all fingerprinters.
    period_s: seconds between two runs; 0: only at start.
    """

    name: ClassVar[str]
    period_s: ClassVar[float] = 0

    @abstractmethod
    def probe(self, context: ProbeContext) -> ProbeResult:
        """Find the facts. It may raise any error, such as OSError: `encamp node status` shows it, the last result
        stays, and the probe is repeated."""
