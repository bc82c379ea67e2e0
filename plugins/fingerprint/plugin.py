"""Registers the built-in fingerprinters."""

from plugins.fingerprint.base import Fingerprinter
from plugins.fingerprint.cpu import CpuProbe
from plugins.fingerprint.host import CgroupProbe, HostProbe, MemoryProbe, SignalProbe
from plugins.fingerprint.network import NetworkProbe
from plugins.fingerprint.storage import StorageProbe
from plugins.spec import hookimpl


@hookimpl
def encamp_fingerprinters() -> list[type[Fingerprinter]]:
    """Return one probe for each kind of facts."""
    return [CgroupProbe, CpuProbe, HostProbe, MemoryProbe, NetworkProbe, SignalProbe, StorageProbe]
