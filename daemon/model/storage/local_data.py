"""Finds the data that a group keeps outside its tasks, as far as its job says. Pure."""

import posixpath
import re
from collections.abc import Collection, Iterator
from typing import Any

from daemon.model.enums import JobType
from daemon.model.job import Job, Task, TaskGroup, VolumeRequest
from daemon.model.storage.config_mounts import MOUNT_KEYS, listed
from daemon.model.storage.seeds import mount_blocks

#: host paths that every node has, and that hold no data of a project.
OF_THE_SYSTEM = re.compile(
    r"/(dev|proc|sys|run|var/run|lib/modules|etc/localtime|etc/timezone)(/.*)?|.*\.sock"
)


def has_local_data(group: TaskGroup) -> bool:
    """Whether another node may lack something that it reads or writes."""
    return bool(group.volumes or exclusive_data(group)) or any(any(_mounts(each)) for each in group.tasks)


def exclusive_data(group: TaskGroup) -> str:
    """Names the data that an allocation and its replacement must not use at the same time; "": there is none."""
    for name, volume in group.volumes.items():
        if not _is_shared(volume):
            return f'the volume "{name}"'
    if sources := writable_mounts(group):
        return f'the writable mount "{sources[0]}"'
    if group.ephemeral_disk.sticky or group.ephemeral_disk.migrate:
        return "a sticky ephemeral disk"
    if group.sticky_node:
        return "the data of sticky_node"
    return "the volumes of keep_anonymous_volumes" if may_have_anonymous_volume(group) else ""


def writable_mounts(group: TaskGroup) -> list[str]:
    """The host paths and named volumes of its containers."""
    return [source for task in group.tasks for source, is_read_only in _mounts(task) if not is_read_only]


def written_volumes(group: TaskGroup, task: Task) -> list[str]:
    """The names of the group's volumes to which the task may write."""
    requests = (group.volumes.get(mount.volume) for mount in task.volume_mounts if not mount.read_only)
    return [request.source or request.name for request in requests if request and not request.read_only]


def written_host_paths(task: Task) -> list[str]:
    """The host paths and engine's volumes in which a container may keep data."""
    writable = (source for source, is_read_only in _mounts(task) if not is_read_only)
    return [source for source in writable if not OF_THE_SYSTEM.fullmatch(source)]


def data_paths(group: TaskGroup) -> list[tuple[str, bool]]:
    """The absolute host paths of its containers that may hold data, and whether each is read-only."""
    mounts = (mount for task in group.tasks for mount in _mounts(task))
    return [mount for mount in mounts if mount[0].startswith("/") and not OF_THE_SYSTEM.fullmatch(mount[0])]


def config_without_writing(task: Task, sources: Collection[str]) -> dict[str, Any]:
    """Its `config` in which the mounts of these host paths and engine's volumes are read-only."""
    config = dict(task.config)
    writable = [(source, False) for source in sources]
    for key in MOUNT_KEYS:
        if writable and key in config:
            entries = listed(task.config.get(key, ()))
            config[key] = [
                _read_only(entry) if _mount(task, entry) in writable else entry for entry in entries
            ]
    return config


def _read_only(entry: Any) -> Any:
    if isinstance(entry, dict):
        return entry | {"readonly": True}
    source, target, *options = f"{entry}:".split(":")
    kept = [option for option in ",".join(options).split(",") if option not in ("", "rw")]
    return f"{source}:{target}:{','.join(['ro', *kept])}"


def anonymous_paths(group: TaskGroup, task: Task) -> list[str]:
    """Where a container has anonymous volumes that outlast it. Only a pin tells those of its image."""
    if not group.keep_anonymous_volumes:
        return []
    blocks = mount_blocks(task)
    unnamed = (
        block for block in blocks if block.get("type", "volume") == "volume" and not block.get("source")
    )
    targets = [
        *(str(block.get("target")) for block in blocks),
        *(mount.destination for mount in task.volume_mounts),
        *(f"{text}:".split(":")[1] for text in task.config.get("volumes", ())),
    ]
    mounted = set(map(posixpath.normpath, targets))
    declared = task.image_pin.volumes if task.image_pin is not None else ()
    of_image = (path for path in declared if posixpath.normpath(path) not in mounted)
    return [*(str(block.get("target")) for block in unnamed), *of_image]


def leaves_anonymous_volume_unused(group: TaskGroup) -> bool:
    """Whether its pins prove that none of its containers has an anonymous volume."""
    return all(task.image_pin is not None and not anonymous_paths(group, task) for task in group.tasks)


def may_have_anonymous_volume(group: TaskGroup) -> bool:
    """In the private network, a volume that its pins prove unused must not keep a group on a node."""
    if not group.keep_anonymous_volumes:
        return False
    return not (group.uses_private_network and leaves_anonymous_volume_unused(group))


def has_one_anonymous_volume(job: Job, group: TaskGroup) -> bool:
    """Whether all instances of a lasting service keep their anonymous volumes in one place, which a backup can take."""
    is_lasting = job.type is JobType.SERVICE and job.rehearsal is None
    return is_lasting and group.keep_anonymous_volumes and (job.colocate or group.count == 1)


def _is_shared(volume: VolumeRequest) -> bool:
    if volume.sticky or (volume.type == "csi" and not volume.access_mode.startswith("multi-node")):
        return False
    return volume.read_only or volume.access_mode.endswith("multi-writer")


def _mounts(task: Task) -> Iterator[tuple[str, bool]]:
    """The host paths and named volumes of a container, and whether each is read-only. `config` may be invalid."""
    for key in MOUNT_KEYS:
        for entry in listed(task.config.get(key, ())):
            if mount := _mount(task, entry):
                yield mount


def _mount(task: Task, entry: Any) -> tuple[str, bool] | None:
    if isinstance(entry, dict):
        source, is_named = str(entry.get("source", "")), entry.get("type", "volume") == "volume"
        is_read_only = entry.get("readonly") is True
    else:
        source, _, rest = str(entry).partition(":")
        is_named = bool(task.config.get("volume_driver"))
        is_read_only = "ro" in rest.replace(":", ",").split(",")[1:]
    return (source, is_read_only) if source and (is_named or _leaves_allocation(source)) else None


def _leaves_allocation(path: str) -> bool:
    """A relative path starts in the task's directory; one with a variable may lead anywhere."""
    return posixpath.normpath(path).startswith(("/", "../..", "$"))
