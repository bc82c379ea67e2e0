"""Decides whether the relative paths of a project are paths on its node, as under Docker Compose."""

import os
from pathlib import Path
from typing import NamedTuple

from daemon.compose import forms
from daemon.compose.facts import ClusterFacts
from daemon.compose.folders import folder_name, has_files, relative_mounts
from daemon.compose.project import Project
from daemon.compose.service import Service


class InPlace(NamedTuple):
    """`directory`: the project's folder on the node; "": it has none there."""

    directory: str = ""
    #: the volume that has this folder; "": it is mounted as a host path.
    volume: str = ""
    #: the node on which a new volume is registered; "": the project's.
    node_id: str = ""
    #: after a restore or a move, the volume is no longer that folder.
    is_elsewhere: bool = False


def choose_place(project: Project, services: list[Service], cluster: ClusterFacts) -> InPlace:
    """Raises: DiagnosticError."""
    settings, options = project.settings, project.options
    directory, volume = settings.get("directory", ""), folder_name(project)
    if directory and not directory.startswith("/"):
        forms.refuse(
            project.section("x-encamp")["directory"], "directory must be an absolute path on the node"
        )
    if volume in cluster.volumes:
        return _recorded(project, services, cluster, directory)
    if directory:
        return InPlace(directory, volume if settings.get("backup") else "")
    is_wanted = settings.get("in_place", True) and not (options.root or project.is_spread)
    if not (is_wanted and any(relative_mounts(services))):
        return InPlace()
    folder = os.path.realpath(project.folder)
    if not _is_new(project, cluster) or not (node_id := cluster.find_node(folder, settings)):
        return InPlace()
    # volumes cannot overlap
    overlaps = any(
        _overlap(folder, other.path) for other in cluster.registered.values() if other.node_id == node_id
    )
    if options.adopts and (overlaps or not cluster.may_register()):
        # the plan of the adoption shows the copies
        return InPlace()
    if overlaps:
        message = f"{folder} overlaps the folder of another volume or project on this node"
        advice = f"set `x-encamp: {{directory: {folder}}}` to share it, or `x-encamp: {{in_place: false}}` to copy it"
        forms.refuse(project.whole, message, advice)
    return InPlace(folder, volume, node_id=node_id)


def _recorded(project: Project, services: list[Service], cluster: ClusterFacts, directory: str) -> InPlace:
    volume = folder_name(project)
    record = cluster.registered.get(volume)
    settings = project.settings
    if record is not None and directory and os.path.normpath(directory) != record.path:
        if settings.get("backup"):
            message = f'backups would still read {record.path}, which is the volume "{volume}"'
            advice = (
                f"stop the job, and run `encamp volume delete {volume}`, which leaves that folder as it is"
            )
            if record.is_superseded:
                advice = (
                    f"stop the job, `encamp volume export` {volume} into {directory}, and delete the volume"
                )
            forms.refuse(project.section("x-encamp")["directory"], message, advice)
        return InPlace(directory)
    mount = next(relative_mounts(services), None)
    if mount is not None and not settings.get("in_place", True):
        mount.service.warn(mount.entry, f'in_place: false has no effect while the volume "{volume}" exists')
    is_elsewhere = record is None or record.is_superseded
    if mount is not None and is_elsewhere:
        message = f'the relative paths are in the volume "{volume}", so edits in this folder have no effect'
        mount.service.warn(mount.entry, message, "`encamp volume status` shows its directory")
        _refuse_new_files(services, cluster, volume)
    elif (
        mount is not None
        and record is not None
        and record.path != os.path.realpath(project.folder)
        and not directory
    ):
        advice = 'if that has moved, see "Change the folder of a project" in `encamp help compose`'
        mount.service.warn(mount.entry, f"the relative paths stay in {record.path} on the node", advice)
    return InPlace(record.path if record is not None else directory, volume, is_elsewhere=is_elsewhere)


def _refuse_new_files(services: list[Service], cluster: ClusterFacts, volume: str) -> None:
    """The service would find an empty directory in their place."""
    if cluster.job is None:
        return
    tasks = (task for group in cluster.job.task_groups for task in group.tasks)
    known = {mount.subpath or "." for task in tasks for mount in task.volume_mounts if mount.volume == volume}
    for mount in relative_mounts(services):
        inner = Path(os.path.relpath(mount.path, mount.service.project.folder))
        is_new = ".." not in inner.parts and not any(map(inner.is_relative_to, known))
        if is_new and has_files(mount.path):
            message = (
                f'{inner} would not reach the service, because the project runs in the volume "{volume}"'
            )
            advice = f"move it into the directory that `encamp volume status {volume}` shows"
            mount.service.error(mount.entry, message, advice)


def _is_new(project: Project, cluster: ClusterFacts) -> bool:
    own = {f"{project.name}-{label}" for label in project.section("volumes")}
    has_volumes = any(name in own or name.startswith(f"{project.name}.") for name in cluster.volumes)
    return cluster.job is None and cluster.is_first and not has_volumes


def _overlap(one: str, other: str) -> bool:
    return Path(one).is_relative_to(other) or Path(other).is_relative_to(one)
