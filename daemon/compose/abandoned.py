"""Finds the data that a change of a project would leave behind."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import NamedTuple

from daemon.compose.edition import META, Edition
from daemon.compose.storage import Needs
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.local_data import OF_THE_SYSTEM
from daemon.model.seeds import mount_blocks, writable_copies
from daemon.model.volume import MOUNTED_AT_MAX, anonymous_name
from plugins.docker_driver.mounts import anonymous_folder

_COPY = "a copy in its allocation"
_ANONYMOUS = "an anonymous volume"


class _Mount(NamedTuple):
    service: str
    target: str
    #: in the words of a message.
    source: str
    is_writable: bool
    takes_copies: bool = False


def abandoned(job: Job, needs: Needs, edition: Edition) -> Iterator[str]:
    """A sentence for each case."""
    before = edition.job
    if before is None:
        yield from _of_purged(job, needs, edition)
    elif before.task_groups:
        paths = {name: each.path for name, each in edition.registered.items() if not each.is_superseded}
        if needs.place.volume not in ("", *edition.volumes):
            paths[needs.place.volume] = needs.place.directory
        yield from _of_mounts(list(_mounts(before, paths)), list(_mounts(job, paths)))
        yield from _of_anonymous(before, job, edition)


def covered(job: Job, edition: Edition) -> dict[str, dict[str, str]]:
    """By volume: its folders that new mounts would hide, each with its name in a message."""
    found: dict[str, dict[str, str]] = {}
    if edition.job is None or not edition.is_current:
        return found
    known = {(mount.service, mount.target) for mount in _mounts(edition.job, {})}
    groups = {task.name: group.name for group in edition.job.task_groups for task in group.tasks}
    for mount in _mounts(job, {}):
        if (mount.service, mount.target) in known or mount.source == _ANONYMOUS:
            continue
        # the image may have a VOLUME there
        anonymous = anonymous_name(job.id, groups.get(mount.service, ""))
        places = [(anonymous, anonymous_folder("0", mount.service, mount.target))]
        former = _folder_at(edition.job, mount)
        if former and mount.is_writable and mount.source != _in_words(*former):
            places.append(former)
        for volume, folder in places:
            if volume in edition.volumes:
                found.setdefault(volume, {})[folder] = f'{mount.target} of "{mount.service}"'
    return found


def _folder_at(job: Job, new: _Mount) -> tuple[str, str] | None:
    """The volume, and the folder in it, that the service can write at the path of a new mount."""
    for group in job.task_groups:
        task = group.task(new.service)
        mounts = task.volume_mounts if task is not None else ()
        for outer in sorted(mounts, key=lambda mount: mount.destination, reverse=True):
            if new.target.startswith(f"{outer.destination.rstrip('/')}/") and not outer.read_only:
                inner = os.path.relpath(new.target, outer.destination)
                return group.volumes[outer.volume].source, os.path.join(outer.subpath, inner)
    return None


def _in_words(volume: str, subpath: str) -> str:
    return f'{subpath} of the volume "{volume}"' if subpath else f'the volume "{volume}"'


def must_stop_first(job: Job, edition: Edition) -> Iterator[str]:
    """Services whose copies would reach their volume only after another service has begun to use that."""
    before = edition.job
    if before is None or before.stop:
        return
    copies = {(mount.service, mount.target) for mount in _mounts(before, {}) if mount.source == _COPY}
    for group in job.task_groups:
        for task in group.tasks:
            labels = {
                each.volume
                for each in task.volume_mounts
                if each.seed and (task.name, each.destination) in copies
            }
            is_shared = any(labels & other.volumes.keys() for other in job.task_groups if other is not group)
            if is_shared and group.depends_on:
                yield task.name


def mounted_at(job: Job, volume: str) -> tuple[str, ...]:
    """What a volume records of the project that creates it, for the time after a purge."""
    return tuple(
        f"{job.id} {task.name} {mount.destination}"
        for group in job.task_groups
        for task in group.tasks
        for mount in task.volume_mounts
        if group.volumes[mount.volume].source == volume and not mount.read_only
    )[:MOUNTED_AT_MAX]


def _of_purged(job: Job, needs: Needs, edition: Edition) -> Iterator[str]:
    for name in needs.bypassed:
        yield f'`directory` would start the project without its data in the volume "{name}"'
    mounts = {f"{job.id} {mount.service} {mount.target}": mount for mount in _mounts(job, {})}
    continued = {place for name in needs.volumes.keys() & edition.volumes for place in mounted_at(job, name)}
    for name in sorted(edition.mounted_at.keys() - {*needs.volumes, *needs.bypassed}):
        for place in edition.mounted_at[name]:
            if (new := mounts.get(place)) and place not in continued:
                yield f'"{new.service}" had the volume "{name}" at {new.target}, and would get {new.source}'
    own = {anonymous_name(job.id, group.name) for group in job.task_groups}
    if not own <= edition.volumes:
        for name in sorted(edition.volumes - own):
            if name.startswith(f"{job.id}.") and name.endswith(".anonymous") and not edition.is_vacant(name):
                yield f'the anonymous volumes of a former service would stay unused in the volume "{name}"'


def _of_mounts(before: list[_Mount], after: list[_Mount]) -> Iterator[str]:
    known = {mount.service for mount in before}
    staying = {mount.service for mount in after}
    for old in (mount for mount in before if mount.is_writable):
        heirs = {old.service} if old.service in staying else staying - known
        same = [new for new in after if new.target == old.target and new.service in heirs]
        if old.source == _COPY:
            is_kept = any(new.takes_copies or new.source == _COPY for new in same)
        else:
            # a volume or a path that is merely no longer mounted stays where it is, and nothing takes its place
            is_kept = not same or any(new.source == old.source for new in same)
        if not is_kept:
            instead = f"would get {same[0].source}" if same else "would lose it"
            yield f'"{old.service}" has {old.source} at {old.target}, and {instead}'


def _of_anonymous(before: Job, after: Job, edition: Edition) -> Iterator[str]:
    if META in after.meta and META not in before.meta and not before.stop:
        yield "edition 2 would empty the anonymous volumes of all services, and each VOLUME of their images"
    new_groups = {task.name: group for group in after.task_groups for task in group.tasks}
    known = {task.name for group in before.task_groups for task in group.tasks}
    for group in before.task_groups:
        volume = anonymous_name(before.id, group.name)
        if not group.keep_anonymous_volumes or volume not in edition.volumes:
            continue
        for task in group.tasks:
            new = new_groups.get(task.name)
            is_renamed = new is None and bool(new_groups.keys() - known)
            is_cut_off = new is not None and not (new.name == group.name and new.keep_anonymous_volumes)
            if (is_renamed or is_cut_off) and not edition.is_vacant(volume):
                yield f'the anonymous volumes of "{task.name}" would stay unused in the volume "{volume}"'


def _mounts(job: Job, paths: dict[str, str]) -> Iterator[_Mount]:
    """`paths`: those of the registered volumes."""
    for group in job.task_groups:
        for task in group.tasks:
            yield from _volume_mounts(group, task, paths)
            yield from _driver_mounts(task)


def _volume_mounts(group: TaskGroup, task: Task, paths: dict[str, str]) -> Iterator[_Mount]:
    for mount in task.volume_mounts:
        name = group.volumes[mount.volume].source
        source = _in_words(name, mount.subpath)
        if name in paths:
            source = os.path.normpath(f"{paths[name]}/{mount.subpath}")
        yield _Mount(task.name, mount.destination, source, not mount.read_only, takes_copies=bool(mount.seed))


def _driver_mounts(task: Task) -> Iterator[_Mount]:
    def host_path(source: str, target: str, *, is_writable: bool) -> _Mount:
        return _Mount(
            task.name, target, os.path.normpath(source), is_writable and not OF_THE_SYSTEM.fullmatch(source)
        )

    for text in task.config.get("volumes", ()):
        source, target, options, *_ = f"{text}::".split(":")
        yield host_path(source, target, is_writable="ro" not in options.split(","))
    copies = dict(writable_copies(task))
    for block in mount_blocks(task):
        source, target = str(block.get("source", "")), str(block.get("target"))
        if target in copies:
            yield _Mount(task.name, target, _COPY, is_writable=True)
        elif source.startswith("/"):
            yield host_path(source, target, is_writable=not block.get("readonly"))
        elif block.get("type") == "volume":
            yield _Mount(task.name, target, source or _ANONYMOUS, is_writable=True)
        else:
            yield _Mount(task.name, target, "the job's files" if source else "a tmpfs", is_writable=False)
