"""Finds the data that a change of a project would leave behind, by comparing two tables of mounts."""

import os
from collections.abc import Iterator
from pathlib import PurePosixPath

from msgspec.structs import replace

from daemon.compose.facts import ClusterFacts
from daemon.compose.plan import ProjectPlan
from daemon.model.job import Job
from daemon.model.storage.job_mounts import mounts_of
from daemon.model.storage.local_data import OF_THE_SYSTEM, anonymous_paths
from daemon.model.storage.mounts import Mount, MountKind
from daemon.model.storage.volume import MOUNTED_AT_MAX, VolumeKind, anonymous_name
from plugins.docker_driver.mounts import anonymous_folder

_WORDS = {
    MountKind.COPY: "a copy in its allocation",
    MountKind.ANONYMOUS: "an anonymous volume",
    MountKind.SENT: "the job's files",
    MountKind.TMPFS: "a tmpfs",
}


def abandoned(job: Job, plan: ProjectPlan) -> Iterator[str]:
    """A sentence for each case."""
    cluster = plan.cluster
    before = cluster.job
    if before is None:
        yield from _of_purged(job, plan)
    elif before.task_groups:
        paths = {name: each.path for name, each in cluster.registered.items() if not each.is_superseded}
        if plan.place.volume not in ("", *cluster.volumes):
            paths[plan.place.volume] = plan.place.directory
        old = [_by_path(mount, paths) for mount in mounts_of(before)]
        new = [_by_path(mount, paths) for mount in plan.mounts]
        yield from _of_mounts(old, new, {task.name for task in job.tasks})
        yield from _of_anonymous(before, job, cluster)


def _by_path(mount: Mount, paths: dict[str, str]) -> Mount:
    """A registered volume has the same data as its host path."""
    if mount.kind is not MountKind.VOLUME or mount.source not in paths:
        return mount
    path = os.path.normpath(f"{paths[mount.source]}/{mount.subpath}")
    return replace(mount, kind=MountKind.HOST_PATH, source=path, subpath="")


def _in_words(mount: Mount) -> str:
    if mount.kind is not MountKind.VOLUME:
        return _WORDS.get(mount.kind, mount.source)
    volume = f'the volume "{mount.source}"'
    return f"{mount.subpath} of {volume}" if mount.subpath else volume


def covered(job: Job, cluster: ClusterFacts) -> dict[str, dict[str, str]]:
    """By volume: its folders that new mounts would hide, each with its name in a message."""
    hidden: dict[str, dict[str, str]] = {}
    if cluster.job is None:
        return hidden
    before = mounts_of(cluster.job)
    known = {(mount.service, mount.target) for mount in before}
    groups = {task.name: group.name for group in cluster.job.task_groups for task in group.tasks}
    for mount in mounts_of(job):
        if (mount.service, mount.target) in known or mount.kind is MountKind.ANONYMOUS:
            continue
        # the image may have a VOLUME there
        anonymous = anonymous_name(job.id, groups.get(mount.service, ""))
        places = [(anonymous, anonymous_folder("0", mount.service, mount.target))]
        former = _folder_at(before, mount)
        if former and _may_have_data(mount) and mount.origin != (MountKind.VOLUME, *former):
            places.append(former)
        for volume, folder in places:
            if volume in cluster.volumes:
                hidden.setdefault(volume, {})[folder] = f'{mount.target} of "{mount.service}"'
    return hidden


def left_by_images(job: Job, cluster: ClusterFacts) -> dict[str, dict[str, str]]:
    """Like `covered`, for each VOLUME that a newly pinned image no longer has. The service would start without it."""
    if cluster.job is None:
        return {}
    left: dict[str, dict[str, str]] = {}
    for group in cluster.job.task_groups:
        volume = anonymous_name(job.id, group.name)
        new_group = job.group(group.name)
        if volume not in cluster.volumes or new_group is None:
            continue
        for task in group.tasks:
            new = new_group.task(task.name)
            if new is None or new.image_pin is None:
                continue
            kept = set(map(os.path.normpath, anonymous_paths(new_group, new)))
            for path in set(map(os.path.normpath, anonymous_paths(group, task))) - kept:
                left.setdefault(volume, {})[anonymous_folder("0", task.name, path)] = (
                    f'{path} of "{task.name}"'
                )
    return left


def _folder_at(before: tuple[Mount, ...], new: Mount) -> tuple[str, str] | None:
    """The volume, and the folder in it, that the service can write at the path of a new mount."""
    for outer in sorted(before, key=lambda mount: mount.target, reverse=True):
        is_above = outer.service == new.service and new.target.startswith(f"{outer.target.rstrip('/')}/")
        if is_above and outer.kind is MountKind.VOLUME and outer.is_writable:
            return outer.source, os.path.join(outer.subpath, os.path.relpath(new.target, outer.target))
    return None


def _may_have_data(mount: Mount) -> bool:
    return mount.is_writable and not (
        mount.kind is MountKind.HOST_PATH and OF_THE_SYSTEM.fullmatch(mount.source)
    )


def copies_into_volumes(job: Job, before: Job) -> Iterator[Mount]:
    """The mounts of `job` whose volumes take over the copies in the allocations of `before`."""
    copies = {(mount.service, mount.target) for mount in mounts_of(before) if mount.kind is MountKind.COPY}
    return (mount for mount in mounts_of(job) if mount.is_seeded and (mount.service, mount.target) in copies)


def must_stop_first(job: Job, before: Job | None) -> Iterator[str]:
    """Services whose copies would reach their volume only after another service has begun to use that."""
    if before is None:
        return
    groups = {task.name: group for group in job.task_groups for task in group.tasks}
    for mount in copies_into_volumes(job, before):
        group = groups[mount.service]
        is_shared = any(mount.source in other.volumes for other in job.task_groups if other is not group)
        if group.depends_on and is_shared:
            yield mount.service


def mounted_at(job: Job, volume: str) -> tuple[str, ...]:
    """What a volume records of the project that creates it, for the time after a purge."""
    return tuple(
        f"{job.id} {mount.service} {mount.target}"
        for mount in mounts_of(job)
        if mount.kind is MountKind.VOLUME and mount.source == volume and mount.is_writable
    )[:MOUNTED_AT_MAX]


def _of_purged(job: Job, plan: ProjectPlan) -> Iterator[str]:
    cluster = plan.cluster
    for name in plan.bypassed:
        yield f'`directory` would start the project without its data in the volume "{name}"'
    mounts = {f"{job.id} {mount.service} {mount.target}": mount for mount in plan.mounts}
    continued = {place for name in plan.volumes.keys() & cluster.volumes for place in mounted_at(job, name)}
    for name in sorted(cluster.mounted_at.keys() - {*plan.volumes, *plan.bypassed}):
        for place in cluster.mounted_at[name]:
            if (new := mounts.get(place)) and place not in continued:
                yield f'"{new.service}" had the volume "{name}" at {new.target}, and would get {_in_words(new)}'
    own = {anonymous_name(job.id, group.name) for group in job.task_groups}
    if not own <= cluster.volumes:
        for name in sorted(cluster.volumes - own):
            is_former = (
                cluster.owners.get(name) == job.id and VolumeKind.of_name(name) is VolumeKind.ANONYMOUS
            )
            if is_former and not cluster.is_vacant(name):
                yield f'the anonymous volumes of a former service would stay unused in the volume "{name}"'


def _of_mounts(before: list[Mount], after: list[Mount], services: set[str]) -> Iterator[str]:
    """`services`: those of the new version, also without mounts."""
    known = {mount.service for mount in before}
    staying = {mount.service for mount in after}
    for old in filter(_may_have_data, before):
        heirs = {old.service} if old.service in staying else staying - known
        same = [new for new in after if new.target == old.target and new.service in heirs]
        if old.kind is MountKind.COPY:
            is_kept = any(new.is_seeded or new.kind is MountKind.COPY for new in same)
        elif same:
            is_kept = any(new.origin == old.origin or _is_link(old, new) for new in same)
        else:
            own = [new for new in after if new.service == old.service]
            is_used_by_others = old.service not in services and any(new.origin == old.origin for new in after)
            is_kept = is_used_by_others or _is_in_outer_mount(old, own)
        if not is_kept:
            without = "would start without it" if old.service in services else "would be removed"
            instead = f"would get {_in_words(same[0])}" if same else without
            yield f'"{old.service}" has {_in_words(old)} at {old.target}, and {instead}'


def _is_in_outer_mount(old: Mount, mounts: list[Mount]) -> bool:
    """Whether the innermost mount above its target shows the same data there."""
    above = (mount for mount in mounts if PurePosixPath(old.target).is_relative_to(mount.target))
    outer = max(above, key=lambda mount: len(mount.target), default=None)
    if outer is None or outer.kind is not old.kind:
        return False
    inner = os.path.relpath(old.target, outer.target)
    return PurePosixPath(outer.source, outer.subpath, inner) == PurePosixPath(old.source, old.subpath)


def _is_link(old: Mount, new: Mount) -> bool:
    """Whether a link has been replaced by its target. Only a command on the node can see that."""
    are_paths = old.kind is MountKind.HOST_PATH and new.kind is MountKind.HOST_PATH
    return are_paths and os.path.realpath(old.source) == new.source


def _of_anonymous(before: Job, after: Job, cluster: ClusterFacts) -> Iterator[str]:
    new_groups = {task.name: group for group in after.task_groups for task in group.tasks}
    known = {task.name for group in before.task_groups for task in group.tasks}
    for group in before.task_groups:
        volume = anonymous_name(before.id, group.name)
        if not group.keep_anonymous_volumes or volume not in cluster.volumes:
            continue
        for task in group.tasks:
            new = new_groups.get(task.name)
            is_renamed = new is None and bool(new_groups.keys() - known)
            is_cut_off = new is not None and not (new.name == group.name and new.keep_anonymous_volumes)
            if (is_renamed or is_cut_off) and not cluster.is_vacant(volume):
                yield f'the anonymous volumes of "{task.name}" would stay unused in the volume "{volume}"'
