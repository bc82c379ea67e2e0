"""Lets a command find out whether a folder that it sees is one of a node's `allowed_paths`."""

import asyncio
import hashlib
import os
import threading
from collections.abc import Callable, Iterable
from pathlib import Path

IDENTITIES_ATTRIBUTE = "unique.driver.docker.volumes.identities"


def identity_of(path: Path, anchor: Path) -> str:
    """An id of this path on this machine, or "". `anchor`: the path, or a parent while it is missing. Blocks."""
    try:
        facts = anchor.stat()
        boot = Path("/proc/sys/kernel/random/boot_id").read_text()
    except OSError:
        return ""
    text = f"{boot} {facts.st_dev} {facts.st_ino} {os.path.realpath(path)}"
    return hashlib.sha256(os.fsencode(text)).hexdigest()[:16]


class Identities:
    """The ids of a node's paths. A network share that hangs blocks one thread, and not the fingerprint."""

    def __init__(self, paths: Callable[[], Iterable[str]]) -> None:
        self._paths = paths
        self._known = ""
        self._reader: threading.Thread | None = None

    async def current(self) -> str:
        if self._reader is None or not self._reader.is_alive():
            self._reader = threading.Thread(target=self._read, daemon=True)
            self._reader.start()
        await asyncio.to_thread(self._reader.join, 1.0)
        return self._known

    def _read(self) -> None:
        paths = (Path(os.path.realpath(path)) for path in self._paths())
        self._known = ",".join(
            identity_of(path, next(filter(os.path.exists, (path, *path.parents)))) for path in paths
        )
