"""Merges a task's seeds into their volumes before its first start.

A project that an earlier version has deployed wrote to copies in its allocations. Those are merged too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import NamedTuple

from daemon.aio.threads import in_thread
from daemon.model.job import VolumeMount
from daemon.model.seeds import DATA, sent_digests, writable_copies
from daemon.model.tasks import EventType
from daemon.model.volume import source_of
from daemon.node.runner.hooks.base import HookError, TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.node.volumes import seeded
from daemon.node.volumes.site import User
from plugins.folder import Folder

_STOP_S = 600.0


class _Copy(NamedTuple):
    owner: User
    task: str
    #: below the task's directory.
    source: str


class SeedsHook(TaskHook):
    """It follows the templates, which write the seeds."""

    async def prestart(self, start: Start) -> None:
        placed = self.context.placed()
        # outer mounts first
        for mount in sorted(self.context.task.volume_mounts, key=lambda mount: mount.subpath):
            if not mount.seed:
                continue
            request = placed.group.volumes[mount.volume]
            volume = start.volumes.get(source_of(request, placed.alloc.index))
            if volume is None or request.read_only:
                raise HookError(f"a seed needs a writable dynamic volume, and {request.source!r} is none")
            copies = list(self._copies(mount))
            try:
                async with asyncio.timeout(_STOP_S):
                    for copy in copies:
                        await copy.owner.done.wait()
            except TimeoutError:
                raise HookError(
                    f"the allocation with the files of {mount.destination} is still running"
                ) from None
            for text in await in_thread(self._merge, volume.path, mount, copies):
                self.context.note(f'Volume "{volume.name}": {text}', EventType.TASK_SETUP)

    def _copies(self, mount: VolumeMount) -> Iterator[_Copy]:
        """The last ones of this task, and of those that the job no longer has."""
        job = self.context.placed().job
        others = {task.name for group in job.task_groups for task in group.tasks} - {self.context.name}
        latest: dict[tuple[str, str], _Copy] = {}
        for owner in sorted(
            self.context.deps.allocations_of(job), key=lambda each: each.placed.alloc.create_index
        ):
            for task in owner.placed.group.tasks:
                source = dict(writable_copies(task)).get(mount.destination)
                if source and task.name not in others:
                    latest[owner.placed.alloc.name, task.name] = _Copy(owner, task.name, source)
        for copy in latest.values():
            # another replica is merged by its own replacement
            if copy.owner.done.is_set() or copy.owner.is_leaving or copy.task != self.context.name:
                yield copy

    def _merge(self, path: str, mount: VolumeMount, copies: list[_Copy]) -> list[str]:
        """Returns events. Blocking. Raises: OSError."""
        is_whole = mount.subpath == DATA
        with seeded.opened(path) as volume:
            events = [] if is_whole else self._merge_seed(volume, mount)
            for copy in copies:
                events += _merge_copy(volume, copy, mount.subpath)
            return events + self._merge_seed(volume, mount)

    def _merge_seed(self, volume: seeded.SeededVolume, mount: VolumeMount) -> list[str]:
        task = self.context.name
        *folders, name = mount.seed.split("/")
        with Folder.at(self.context.layout.task(task).parent) as root, root.reach((task, *folders)) as source:
            if name not in source.names():
                return []
            conflicts = volume.merge_seed(f"{self.context.placed().alloc.id[:8]}-{task}", source, name)
        return (
            [f"the service's version of {', '.join(conflicts[:5])} stays, not the job's"] if conflicts else []
        )


def _merge_copy(volume: seeded.SeededVolume, copy: _Copy, inside: str) -> list[str]:
    placed, directory = copy.owner.placed, copy.owner.layout.task(copy.task)
    folder, name = copy.source.split("/")
    if not (directory / copy.source).exists():  # path: the copy is opened without following links
        return []
    key = f"{placed.alloc.id[:8]}-{copy.task}-{name}"
    base = sent_digests(placed.task(copy.task), copy.source)
    with Folder.at(directory.parent) as root, root.reach((copy.task, folder)) as source:
        conflicts = volume.merge_copy(key, source, name, base, inside)
    if not conflicts:
        return []
    return [
        f"the version of {', '.join(conflicts[:5])} that {placed.alloc.name} had is in {seeded.PREVIOUS}/{key}"
    ]
