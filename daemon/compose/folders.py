"""Decides where the relative paths of a project live.

Theory: the node may be another machine, so what services only read is sent with the job. What they write to is on the
node: in place, if a new project's folder is there, and otherwise in a volume. From then on a volume exists whose name
records that choice, and that alone decides. So every later run finds the data, whichever copy of the folder it has.
"""

import os
import re
import zlib
from collections.abc import Iterator
from enum import Enum
from itertools import chain, islice
from pathlib import Path
from typing import Any, NamedTuple

from daemon.compose.facts import ClusterFacts
from daemon.compose.project import Project
from daemon.compose.service import Service
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import DiagnosticError
from daemon.model.releases.encrypted_files import SENT_BYTES_MAX, SENT_FILES_MAX
from daemon.model.storage.seeds import DATA, writable_copies
from daemon.model.storage.volume import FOLDER_SUFFIX, SEEDED_SUFFIX

#: so many files of a folder are searched for edits.
_EXAMINED_MAX = 10_000
_IN_PLACE = (
    "A new project keeps its folders if you run it on the node, after `sudo encamp node allow -in-place FILE`"
)
#: files that only make git keep a folder.
_PLACEHOLDERS = {".gitkeep", ".keep", ".gitignore"}


class Filling(Enum):
    """How the volume of a relative path gets its files."""

    #: it begins empty, or `-adopt` fills it. The whole volume is mounted.
    NONE = "none"
    #: each version of the job brings them.
    SEED = "seed"
    #: they are too large for a job, so the command sends them once.
    UPLOAD = "upload"


class Home(NamedTuple):
    """The volume that has the data of a relative path, and of those below it."""

    path: Path
    volume: str
    filling: Filling

    def subpath(self, path: Path) -> str:
        top = () if self.filling is Filling.NONE else (DATA,)
        return "/".join((*top, *path.relative_to(self.path).parts))


class RelativeMount(NamedTuple):
    """One entry of a service's `volumes`."""

    service: Service
    entry: Value
    values: dict[str, Any]

    @property
    def path(self) -> Path:
        return Path(os.path.abspath(self.values["local"]))


def relative_mounts(services: list[Service]) -> Iterator[RelativeMount]:
    for service in services:
        for entry in service.listed("volumes"):
            if "local" in entry.data:
                yield RelativeMount(service, entry, entry.plain())


def volume_name(project: Project, path: str | Path) -> str:
    """The name of the volume for a folder. A checksum keeps names apart that would be the same."""
    inner = os.path.relpath(path, project.folder)
    is_plain = re.fullmatch(r"[\w/-]{1,60}", inner, re.ASCII) and not inner.endswith("/anonymous")
    words = re.sub(r"[^\w-]+", ".", inner, flags=re.ASCII).strip(".")[:60]
    return f"{project.name}.{words}" + ("" if is_plain else f"-{zlib.crc32(os.fsencode(inner)):08x}")


def seeded_name(project: Project, path: str | Path) -> str:
    """No name of `volume_name` has two dots in a row."""
    return volume_name(project, path) + SEEDED_SUFFIX


def folder_name(project: Project) -> str:
    """The name of the volume that is the project's whole folder on its node."""
    return project.name + FOLDER_SUFFIX


def has_files(path: str | Path) -> bool:
    try:
        return bool({each.name for each in Path(path).iterdir()} - _PLACEHOLDERS)
    except FileNotFoundError:
        return False
    except OSError, ValueError:
        return True


class Homes:
    """The volumes of the relative paths of a project that is not mounted in place."""

    def __init__(self, project: Project, services: list[Service], cluster: ClusterFacts) -> None:
        """Raises: DiagnosticError."""
        self._project = project
        self._cluster = cluster
        self._adopts = project.options.adopts
        self._mounts = sorted(relative_mounts(services), key=lambda mount: mount.path.parts)
        self._sent_bytes = self._sent_files = 0
        groups = cluster.job.task_groups if cluster.job is not None else ()
        self._copies = {
            target for group in groups for task in group.tasks for target, _ in writable_copies(task)
        }
        self._in_volumes = {
            mount.destination for group in groups for task in group.tasks for mount in task.volume_mounts
        }
        self.by_path: dict[Path, Home] = {}
        for mount in self._mounts:
            project.files.exists(mount.values["local"], mount.entry.range)
            if mount.path not in self.by_path and (home := self._choose(mount)):
                self.by_path[mount.path] = home
        self._warn_of_outer_copies()

    def _choose(self, mount: RelativeMount) -> Home | None:
        """Outer paths come first."""
        for path in (*reversed(mount.path.parents), mount.path):
            if home := self.by_path.get(path) or self._existing(mount, path):
                if path != mount.path and self._was_separate(mount, home):
                    message = f"{home.path} does not show what services write to {mount.values['source']}"
                    mount.service.warn(mount.entry, message)
                    continue
                if path != mount.path:
                    self._check_nested(mount, home)
                return home
        return None if mount.values.get("read_only") else self._new(mount)

    def _warn_of_outer_copies(self) -> None:
        """A folder that is sent would show another copy of a path inside it."""
        for mount in self._mounts:
            inner = next((path for path in self.by_path if mount.path in path.parents), None)
            if inner is not None and mount.path not in self.by_path:
                message = f"{mount.values['source']} does not show what services write to {inner.name} in it"
                mount.service.warn(mount.entry, message, "mount that path in this service too")

    def _existing(self, mount: RelativeMount, path: Path) -> Home | None:
        existing = self._cluster.volumes
        if (name := seeded_name(self._project, path)) in existing:
            return self._seeded(mount, path, name)
        name = volume_name(self._project, path)
        # a file that was forgotten at first has become a folder
        if name not in existing or os.path.isfile(path):
            return None
        if path != mount.path and (
            has_files(mount.path) or volume_name(self._project, mount.path) in existing
        ):
            return None
        if has_files(path) and not self._adopts and self._was_edited(path):
            advice = (
                "edits of the folder have no effect. To use it again, stop the job, save the data with "
                f"`encamp volume export {name}`, and run `encamp volume delete {name}`; then add :ro, or set "
                f"`x-encamp: {{directory: {os.path.abspath(self._project.folder)}}}` if that is on the node, and "
                "run with -discard"
            )
            mount.service.warn(mount.entry, f'{mount.values["source"]} is now the volume "{name}"', advice)
        return Home(path, name, Filling.NONE)

    def _new(self, mount: RelativeMount) -> Home | None:
        path = mount.path
        has_copy = mount.values["target"] in self._copies
        is_plain = not (has_files(path) or has_copy) or (self._adopts and os.path.isdir(path))
        if is_plain and mount.values.get("bind", {}).get("create_host_path", True):
            return Home(path, volume_name(self._project, path), Filling.NONE)
        if mount.service.get("x-encamp.stateless") or not (os.path.exists(path) or has_copy):
            return None
        name = seeded_name(self._project, path)
        if os.path.isdir(path):
            message = f'{mount.values["source"]} is copied into the volume "{name}" on the node'
            advice = f"what the service writes stays there; add :ro if it only reads. {_IN_PLACE}"
            mount.service.warn(mount.entry, message, advice)
        return self._seeded(mount, path, name)

    def _seeded(self, mount: RelativeMount, path: Path, name: str) -> Home:
        has_news = name not in self._cluster.volumes or self._was_edited(path)
        if self._fits(mount, path):
            if has_news and (link := next(filter(Path.is_symlink, path.rglob("*")), None)):
                message = f'the link {link.relative_to(path)} becomes a copy in the volume "{name}"'
                mount.service.warn(mount.entry, message, "a project that is mounted in place keeps its links")
            return Home(path, name, Filling.SEED)
        effect = (
            "gets none of your edits and new files" if name in self._cluster.volumes else "gets it only once"
        )
        message = f'{mount.values["source"]} cannot be sent with a job, so the volume "{name}" {effect}'
        if has_news:
            mount.service.warn(mount.entry, message, "mount the files that you edit on their own")
        return Home(path, name, Filling.UPLOAD)

    def _was_edited(self, path: Path) -> bool:
        """Since the project's last version, whose submission has warned already. True if that is unknown."""
        if self._cluster.job is None:
            return True
        since_ns = self._cluster.job.submit_time_ns
        try:
            entries = islice(chain([path], path.rglob("*")), _EXAMINED_MAX)
            return any(entry.lstat().st_mtime_ns > since_ns for entry in entries)
        except OSError:
            return True

    def _fits(self, mount: RelativeMount, path: Path) -> bool:
        """Each service that mounts it brings its own seed."""
        senders = len({each.service.name for each in self._mounts if each.path.is_relative_to(path)})
        size, count = self._sent_bytes, self._sent_files
        try:
            for _, data, _ in self._project.files.below(str(path), mount.entry.range):
                if data is not None:
                    size += senders * len(data)
                    count += senders
                if size > SENT_BYTES_MAX or count > SENT_FILES_MAX:
                    return False
        except DiagnosticError:
            if seeded_name(self._project, path) not in self._cluster.volumes:
                raise
            return False
        self._sent_bytes, self._sent_files = size, count
        return True

    def _has_own_volume(self, mount: RelativeMount) -> bool:
        return any(
            name(self._project, mount.path) in self._cluster.volumes for name in (volume_name, seeded_name)
        )

    def _was_separate(self, mount: RelativeMount, outer: Home) -> bool:
        """Version 0.4 gave an empty folder its own volume, even inside a folder of which the service had a copy."""
        was_copy = any(
            each.path == outer.path and each.values["target"] in self._copies for each in self._mounts
        )
        return self._has_own_volume(mount) and (was_copy or outer.volume in self._cluster.volumes)

    def _check_nested(self, mount: RelativeMount, outer: Home) -> None:
        own = self._has_own_volume(mount)
        is_left_out = outer.filling is Filling.NONE and has_files(mount.path) and not self._adopts
        if own or (is_left_out and outer.volume not in self._cluster.volumes):
            advice = (
                "mount only one of them, or set `x-encamp: {directory: PATH}` to use a folder of the node"
            )
            message = f"{mount.values['source']} is inside {outer.path}, which becomes a volume"
            mount.service.error(mount.entry, message, advice)
        elif is_left_out and self._in_volumes and mount.values["target"] not in self._in_volumes:
            message = f'{mount.values["source"]} would not reach the service: its folder is the volume "{outer.volume}"'
            mount.service.error(mount.entry, message, "move it out of that folder")
