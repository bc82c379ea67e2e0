"""Relates the host paths that containers mount to the registered directories of their node. Pure."""

import posixpath
from collections.abc import Collection
from pathlib import PurePosixPath

from daemon.model.job import TaskGroup
from daemon.model.storage.local_data import data_paths
from daemon.model.storage.volume import DELETING, READY, DynamicVolume, VolumeKind


def is_reached_by_path(volume: DynamicVolume) -> bool:
    """A registration that its node has never accepted must not hold back the jobs that mount the path."""
    was_accepted = volume.state == READY or bool(volume.identity)
    return not volume.plugin_id and not volume.copy_of and was_accepted and volume.state != DELETING


def subpath_in(directory: str, path: str) -> str | None:
    """Where a path is in a directory; "": it is the directory itself; None: it is not in there."""
    normal = PurePosixPath(posixpath.normpath(path))
    if not normal.is_relative_to(directory):
        return None
    return "/".join(normal.relative_to(directory).parts)


def written_by_path(group: TaskGroup, volume: DynamicVolume) -> set[str]:
    """The subpaths of the volume that the group mounts writable without a `volume` block; "": all of it."""
    if not is_reached_by_path(volume):
        return set()
    subpaths = set()
    for path, is_read_only in data_paths(group):
        if is_read_only:
            continue
        if (subpath := subpath_in(volume.host_path, path)) is not None:
            subpaths.add(subpath)
        elif path != "/" and subpath_in(posixpath.normpath(path), volume.host_path) is not None:
            subpaths.add("")
    return subpaths


def reads_by_path(group: TaskGroup, volume: DynamicVolume) -> bool:
    """Whether it mounts a part of the volume, and so would keep seeing that part after its replacement."""
    return is_reached_by_path(volume) and any(
        subpath_in(volume.host_path, path) for path, _ in data_paths(group)
    )


def has_all_paths_in(group: TaskGroup, directories: Collection[str]) -> bool:
    """Whether the group has data in host paths, and all of it is in these directories."""
    paths = [path for path, _ in data_paths(group)]
    return bool(paths) and all(
        any(subpath_in(directory, path) is not None for directory in directories) for path in paths
    )


def written_subpaths(group: TaskGroup, volume: DynamicVolume) -> set[str]:
    """The subpaths of the volume that the group mounts writable, in either way; "": all of it."""
    subpaths = written_by_path(group, volume)
    names = (volume.name, volume.name.rpartition("[")[0])
    for label, request in group.volumes.items():
        if request.read_only or (request.source or request.name) not in names:
            continue
        mounts = [mount for task in group.tasks for mount in task.volume_mounts if mount.volume == label]
        subpaths |= {"/".join(PurePosixPath(mount.subpath).parts) for mount in mounts if not mount.read_only}
        # raw_exec mounts nothing, and uses the path. A project also requests its folder only to stay on that node
        if not mounts and volume.kind is not VolumeKind.FOLDER:
            subpaths.add("")
    return subpaths
