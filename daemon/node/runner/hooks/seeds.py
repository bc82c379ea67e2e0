"""Merges a task's seeds into their volumes before its first start.

A project that an earlier version has deployed writes to copies in its allocations. Those are kept, and merged first.
"""

import asyncio
from pathlib import Path

from daemon.aio.threads import in_thread
from daemon.model.job import Job, VolumeMount
from daemon.model.storage.seeds import DATA, lasting_copies
from daemon.model.storage.volume import source_of
from daemon.model.tasks import EventType
from daemon.node.runner.hooks.base import HookError, TaskContext, TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.node.volumes import kept_copies, seeded
from daemon.node.volumes.site import User
from plugins.folder import Folder

_STOP_S = 600.0


def _kept_root(context: TaskContext) -> Path:
    """The directory of kept copies, beside that of all allocations."""
    return context.layout.task(context.name).parents[2] / "kept-copies"


class CopiesHook(TaskHook):
    """Passes a task's writable copies on to its replacement. It follows the templates, which write them."""

    async def prestart(self, start: Start) -> None:
        context = self.context
        await in_thread(
            kept_copies.take_back, _kept_root(context), context.placed(), context.layout, context.name
        )

    async def stop(self) -> None:
        context = self.context
        await in_thread(kept_copies.keep, _kept_root(context), context.placed(), context.layout, context.name)


class SeedsHook(TaskHook):
    """Merges seeds into their volumes. It follows the templates, which write the seeds."""

    async def prestart(self, start: Start) -> None:
        placed = self.context.placed()
        seeded_mounts = {mount.volume: mount for mount in self.context.task.volume_mounts if mount.seed}
        for mount in seeded_mounts.values():
            request = placed.group.volumes[mount.volume]
            volume = start.volumes.get(source_of(request, placed.alloc.index))
            if volume is None or request.read_only:
                raise HookError(f"a seed needs a writable dynamic volume, and {request.source!r} is none")
            holders = self._tasks_with_copies(mount.volume)
            try:
                async with asyncio.timeout(_STOP_S):
                    for holder, _ in holders:
                        await holder.done.wait()
            except TimeoutError:
                raise HookError(
                    f"an allocation with the files of {mount.destination} is still running"
                ) from None
            for text in await in_thread(self._merge, volume.path, mount, holders):
                self.context.note(f'Volume "{volume.name}": {text}', EventType.TASK_SETUP)

    def _tasks_with_copies(self, label: str) -> list[tuple[User, str]]:
        """The ended or stopping tasks whose writable copies must be merged into the volume `label`.

        Returns pairs of an allocation's runner and a task's name. Of allocations with the same name, the newest counts.
        """
        job = self.context.placed().job
        latest: dict[tuple[str, str], tuple[User, str]] = {}
        owners = self.context.deps.allocations_of(job)
        for owner in sorted(owners, key=lambda owner: owner.placed.alloc.create_index):
            placed = owner.placed
            for task in placed.group.tasks:
                targets = lasting_copies(placed.job, placed.group, task)
                if any(_subpath(job, label, task.name, target) for target in targets):
                    latest[placed.alloc.name, task.name] = owner, task.name
        # the copy of an allocation that keeps running is merged later, when its own replacement starts
        return [(owner, task) for owner, task in latest.values() if owner.done.is_set() or owner.is_leaving]

    def _merge(self, path: str, mount: VolumeMount, holders: list[tuple[User, str]]) -> list[str]:
        """Merge the kept copies and the seed into the volume. Returns events. Blocking. Raises: OSError."""
        job = self.context.placed().job
        root = _kept_root(self.context)
        events = []
        with seeded.opened(path) as volume:
            # an earlier version of the agent did not move a task's copies out when the task ended
            for holder, task in holders:
                kept_copies.keep(root, holder.placed, holder.layout, task)
            copies = []
            for kept in kept_copies.listed(root, job.key):
                if inside := _subpath(job, mount.volume, kept.record.task, kept.record.target):
                    copies.append((inside, kept))
            # outer paths first
            for inside, kept in sorted(copies, key=lambda copy: copy[0]):
                if inside != DATA:
                    # the copy is only a part of the volume, so the rest must exist first
                    events += self._merge_seed(volume, mount)
                events += _merge_copy(volume, kept, inside)
            return events + self._merge_seed(volume, mount)

    def _merge_seed(self, volume: seeded.SeededVolume, mount: VolumeMount) -> list[str]:
        task = self.context.name
        *folders, name = mount.seed.split("/")
        with Folder.at(self.context.layout.task(task).parent) as root, root.reach((task, *folders)) as source:
            if name not in source.names():
                return []
            conflicts = volume.merge_seed(f"{self.context.placed().alloc.id[:8]}-{task}", source, name)
        if not conflicts:
            return []
        return [f"the job's changes of {', '.join(conflicts[:5])} are left out, to keep the service's data"]


def _subpath(job: Job, label: str, name: str, target: str) -> str:
    """The subpath of the volume `label` that the task `name` now mounts at `target`, or "".

    If the job no longer has that task, any task may be its successor.
    """
    tasks = [task for group in job.task_groups for task in group.tasks]
    successors = [task for task in tasks if task.name == name] or tasks
    for task in successors:
        for mount in task.volume_mounts:
            if mount.seed and mount.volume == label and mount.destination == target:
                return mount.subpath
    return ""


def _merge_copy(volume: seeded.SeededVolume, kept: kept_copies.Kept, inside: str) -> list[str]:
    key = kept.directory.name
    with Folder.at(kept.directory) as source:
        conflicts = volume.merge_copy(key, source, DATA, kept.record.base, inside)
    kept.remove()
    if not conflicts:
        return []
    return [f"what {kept.record.alloc_name} had in {', '.join(conflicts[:5])} is in {seeded.PREVIOUS}/{key}"]
