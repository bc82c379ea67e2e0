"""Measures what allocations have written to the node's disk. Blocking, and slow: only for a disk that is nearly full.

Theory: besides an allocation's directory, its processes hold space in the writable layers of their containers, and in
files that are open but deleted. The kernel tells both for every driver. A process belongs to the allocation whose
shared directory it sees at /alloc.
"""

import os
import re
import stat
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from daemon.node.disk.layout import AllocLayout

_DU_S = 20.0
_PROC = Path("/proc")
_SECTOR_BYTES = 512
#: in mountinfo: the root file system, if it is an overlay.
_WRITABLE_LAYER = re.compile(r"^\S+ \S+ \S+ / / .* - overlay .*[ ,]upperdir=(/[^,\s]+)", re.MULTILINE)


def used_bytes(layouts: Sequence[AllocLayout]) -> list[int]:
    """For each allocation; what is on other file systems does not count."""
    processes = _processes_by_shared_directory()
    return [_used_by(layout, processes) for layout in layouts]


def _used_by(layout: AllocLayout, processes: dict[tuple[int, int], list[Path]]) -> int:
    try:
        shared = layout.shared.lstat()
    except OSError:
        return 0
    own = processes.get((shared.st_dev, shared.st_ino), [])
    layers = {layer for process in own for layer in _writable_layers(process, shared.st_dev)}
    deleted = {inode: size for process in own for inode, size in _deleted_files(process, shared.st_dev)}
    return _du([str(layout.root), *layers]) + sum(deleted.values())


def _processes_by_shared_directory() -> dict[tuple[int, int], list[Path]]:
    processes = defaultdict(list)
    for process in _PROC.glob("[0-9]*"):  # path: the kernel's
        with suppress(OSError):
            shared = (process / "root/alloc").lstat()
            processes[shared.st_dev, shared.st_ino].append(process)
    return processes


def _writable_layers(process: Path, device: int) -> Iterator[str]:
    with suppress(OSError):
        mounts = (process / "mountinfo").read_text(errors="replace")  # path: the kernel's
        match = _WRITABLE_LAYER.search(mounts)
        if match and os.lstat(match[1]).st_dev == device:  # path: the engine has chosen it
            yield match[1]


def _deleted_files(process: Path, device: int) -> Iterator[tuple[int, int]]:
    """Inodes and sizes. An overlay hides the device of its files, so those of the root file system count too."""
    with suppress(OSError):
        devices = {device, (process / "root").stat().st_dev}
        for descriptor in (process / "fd").iterdir():  # path: the kernel's
            with suppress(OSError):
                file = descriptor.stat()
                if stat.S_ISREG(file.st_mode) and not file.st_nlink and file.st_dev in devices:
                    yield file.st_ino, file.st_blocks * _SECTOR_BYTES


def _du(directories: Sequence[str]) -> int:
    """Files that vanish meanwhile make `du` fail, but it still prints its sums."""
    try:
        done = subprocess.run(
            ["du", "-skx", *directories],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            timeout=_DU_S,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return 0
    return 1024 * sum(map(int, re.findall(rb"(?m)^(\d+)\t", done.stdout)))
