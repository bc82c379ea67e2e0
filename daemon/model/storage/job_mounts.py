"""The table of a job's mounts, derived from its tasks if it has no stored one. Pure."""

import os
from collections.abc import Iterator
from functools import partial

from daemon.model.job import Job, Task, TaskGroup
from daemon.model.storage.mounts import Mount, MountKind
from daemon.model.storage.seeds import mount_blocks, writable_copies


def mounts_of(job: Job) -> tuple[Mount, ...]:
    if job.mounts is not None:
        return job.mounts
    return tuple(row for group in job.task_groups for task in group.tasks for row in _of_task(group, task))


def _of_task(group: TaskGroup, task: Task) -> Iterator[Mount]:
    row = partial(Mount, service=task.name)
    for mount in task.volume_mounts:
        yield row(
            target=mount.destination,
            kind=MountKind.VOLUME,
            source=group.volumes[mount.volume].source,
            subpath=mount.subpath,
            is_writable=not mount.read_only,
            is_seeded=bool(mount.seed),
        )
    for text in task.config.get("volumes", ()):
        source, target, options, *_ = f"{text}::".split(":")
        is_writable = "ro" not in options.split(",")
        yield row(
            target=target, kind=MountKind.HOST_PATH, source=os.path.normpath(source), is_writable=is_writable
        )
    copies = dict(writable_copies(task))
    for block in mount_blocks(task):
        source = str(block.get("source", ""))
        target = str(block.get("target"))
        at_target = partial(row, target=target, is_writable=not block.get("readonly"))
        if source.startswith("/"):
            yield at_target(kind=MountKind.HOST_PATH, source=os.path.normpath(source))
        elif block.get("type") == "volume":
            yield at_target(kind=MountKind.ENGINE_VOLUME if source else MountKind.ANONYMOUS, source=source)
        elif target in copies:
            yield at_target(kind=MountKind.COPY)
        else:
            yield row(target=target, kind=MountKind.SENT if source else MountKind.TMPFS)
