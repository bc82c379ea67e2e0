"""The files of a job that seed a volume, and what an update does with each of them. Pure.

Theory: a three-way merge of whole files. The volume remembers the digest that each file had in the last seed. So it is
known whether the job has changed a file, or the service, or both.
"""

import re
from collections.abc import Iterator, Mapping
from enum import Enum
lazy import hashlib

from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.encrypted_files import plain_content

#: the file or folder in a seeded volume that tasks mount. The volume's other entries are the node's.
DATA = "data"
#: in place of a digest.
ABSENT = ""
UNKNOWN = "?"
_COPY = re.compile(r"local/\d+-([a-z0-9-]+)")


class Outcome(Enum):
    """For one file."""

    KEEP = "keep"
    REPLACE = "replace"
    CONFLICT = "conflict"


def merge(base: str, seed: str, current: str) -> Outcome:
    """By its digests in the last seed, in the new one, and in the volume."""
    if seed in (base, current):
        return Outcome.KEEP
    if current == base:
        return Outcome.REPLACE
    # another checkout may lack the file, which says nothing about the service's version
    return Outcome.KEEP if seed == ABSENT else Outcome.CONFLICT


def sent_digests(task: Task, folder: str, of_encrypted: Mapping[str, str]) -> dict[str, str]:
    """The digests of the sent files at or below `folder`, by their paths in a seeded volume.

    `of_encrypted`: by destination. A job does not have those, because a digest can confirm a guess.
    """
    found = {}
    for template in task.templates:
        if f"{template.destination}/".startswith(f"{folder}/") and not template.directory:
            path = DATA + template.destination.removeprefix(folder)
            if template.encrypted:
                found[path] = of_encrypted.get(template.destination, UNKNOWN)
            else:
                found[path] = digest(plain_content(template))
    return found


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def writable_copies(task: Task) -> Iterator[tuple[str, str]]:
    """The target and the source of each mount with which a Compose service writes into its allocation's directory."""
    for mount in mount_blocks(task):
        if (
            mount.get("type") == "bind"
            and not mount.get("readonly")
            and _COPY.fullmatch(str(mount.get("source")))
        ):
            yield str(mount["target"]), str(mount["source"])


def lasting_copies(job: Job, group: TaskGroup, task: Task) -> list[str]:
    """The targets of the writable copies, unless the service is stateless. A project of 0.3 cannot say that it is."""
    has_state = group.keep_anonymous_volumes if job.is_project else job.colocate
    return [target for target, _ in writable_copies(task)] if has_state and task.driver == "docker" else []


def hidden_data(current: Job, wanted: Job) -> str:
    """Why `wanted` must not follow: it would give a service a fresh copy in place of its seeded volume. Or ""."""
    tasks = (task for group in current.task_groups for task in group.tasks)
    seeded = {mount.destination for task in tasks for mount in task.volume_mounts if mount.seed}
    if not seeded:
        return ""
    for group in wanted.task_groups:
        for task in group.tasks:
            if targets := seeded.intersection(lasting_copies(wanted, group, task)):
                return (
                    f'that version would start "{task.name}" without its data at {min(targets)}, which has moved '
                    "into a volume; run its Compose file instead"
                )
    return ""


def switched_volume(current: Job, wanted: Job) -> str:
    """Why a Compose project must not be reverted to `wanted`: a service would get other data than its volume. Or ""."""
    if not current.is_project:
        return ""
    earlier = _sources(wanted)
    for (task, target), source in _sources(current).items():
        if source is not None and earlier.get((task, target), source) != source:
            return f'"{task}" would get other data at {target}; run the Compose file of that version instead'
    return ""


def _sources(job: Job) -> dict[tuple[str, str], tuple[str, str] | None]:
    """By task and target: a writable volume with its subpath, or None for a host path."""
    found: dict[tuple[str, str], tuple[str, str] | None] = {}
    for group in job.task_groups:
        for task in group.tasks:
            found.update(
                dict.fromkeys(
                    (task.name, f"{text}:".split(":")[1]) for text in task.config.get("volumes", ())
                )
            )
            for mount in (mount for mount in task.volume_mounts if not mount.read_only):
                found[task.name, mount.destination] = group.volumes[mount.volume].source, mount.subpath
    return found


def mount_blocks(task: Task) -> list[Mapping[str, object]]:
    blocks = task.config.get("mount", ())
    return [blocks] if isinstance(blocks, Mapping) else list(blocks)
