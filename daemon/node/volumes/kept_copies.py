"""Keeps the copies of relative mounts that a Compose service of an earlier version has written to. Blocking.

Theory: such a copy is in its allocation's directory, which is garbage-collected. So it moves out when the allocation
ends, and waits for a replacement of the same kind, or for a seeded volume. Nothing else deletes it.
"""

import os
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from daemon.model.storage.seeds import DATA, sent_digests, writable_copies
from daemon.node.disk.layout import AllocLayout
from daemon.node.runner.taskconfig import Placed
from daemon.node.templates.files import read_digests
from daemon.node.volumes.seeded import differs
from plugins import mounts
from plugins.folder import Folder
from plugins.private import private_directory, replace_private_file

_RECORD = "copy.json"
_MOVE_S = 3600.0


class Record(msgspec.Struct, frozen=True):
    """Whose copy it is. `base`: the digests with which it began."""

    job: tuple[str, str]
    alloc_name: str
    task: str
    target: str
    create_index: int
    runs_once: bool
    base: dict[str, str]


class Kept(NamedTuple):
    """`directory` has the copy as `data`."""

    directory: Path
    record: Record

    def remove(self) -> None:
        # the record goes first, so that a partly removed directory is never listed as a copy
        (self.directory / _RECORD).unlink(missing_ok=True)
        with Folder.at(self.directory.parent) as parent:
            parent.remove(self.directory.name)


def keep(root: Path, placed: Placed, layout: AllocLayout, name: str) -> None:
    """Move the changed copies of a task that has ended below `root`. Idempotent. Raises: OSError."""
    task = placed.task(name)
    alloc = placed.alloc
    for target, source in writable_copies(task):
        entry = Path(source).name
        base = sent_digests(task, source, read_digests(layout, name))
        with suppress(FileNotFoundError), _local(layout, name) as local:
            if not differs(local, entry, base):
                continue
            directory = root / f"{alloc.id}-{name}-{entry}"
            private_directory(root)
            private_directory(directory)
            record = Record(
                job=placed.job.key,
                alloc_name=alloc.name,
                task=name,
                target=target,
                create_index=alloc.create_index,
                runs_once=placed.group.once,
                base=base,
            )
            replace_private_file(directory / _RECORD, msgspec.json.encode(record), sync=True)
            with Folder.at(directory) as kept:
                if DATA not in kept.names():
                    _move(local, entry, kept, DATA)


def listed(root: Path, job: tuple[str, str]) -> list[Kept]:
    """The job's copies: those of long-running services first, and among them the newest."""
    copies = []
    for file in root.glob(f"*/{_RECORD}"):
        with suppress(FileNotFoundError, msgspec.MsgspecError):
            record = msgspec.json.decode(file.read_bytes(), type=Record)
            # `lstat` raises if the data has not been moved here yet
            if record.job == job and file.with_name(DATA).lstat():
                copies.append(Kept(file.parent, record))
    return sorted(copies, key=lambda kept: (kept.record.runs_once, -kept.record.create_index))


def take_back(root: Path, placed: Placed, layout: AllocLayout, name: str) -> None:
    """Give a new allocation with the same files what its predecessor has written. Raises: OSError."""
    task = placed.task(name)
    sources = dict(writable_copies(task))
    for kept in listed(root, placed.job.key):
        record = kept.record
        source = sources.get(record.target)
        is_of_predecessor = record.alloc_name == placed.alloc.name and record.task == name
        if source is None or not is_of_predecessor:
            continue
        entry = Path(source).name
        with _local(layout, name) as local, Folder.at(kept.directory) as folder:
            # only if the job still has the same files, and the new task has not changed its own copy
            base = sent_digests(task, source, read_digests(layout, name))
            if record.base == base and not differs(local, entry, record.base):
                _move(folder, DATA, local, entry)
                kept.remove()


def _local(layout: AllocLayout, task: str) -> Folder:
    with Folder.at(layout.task(task).parent) as root:
        return root.reach((task, "local"))


def _move(source: Folder, name: str, target: Folder, new_name: str) -> None:
    """Move an entry over `new_name`: with hard links if possible, and else by copying.

    The two may be on different disks, so the source goes only when the copy is complete.
    """
    incomplete = f".{new_name}.incomplete"
    paths = source.path_of(name), target.path_of(incomplete)
    for options in ("-al", "-a"):
        if incomplete in target.names():
            target.remove(incomplete)
        words = ["timeout", str(_MOVE_S), "cp", options, *paths]
        done = subprocess.run(words, pass_fds=(source.fd, target.fd), capture_output=True, check=False)
        if not done.returncode:
            break
    else:
        raise OSError(f"cannot copy {name}: {done.stderr.decode(errors='replace')[-300:]}")
    if new_name in target.names():
        target.remove(new_name)
    mounts.sync(target)
    os.rename(incomplete, new_name, src_dir_fd=target.fd, dst_dir_fd=target.fd)
    os.fsync(target.fd)
    source.remove(name)
