"""What the command does for the relative mounts of a Compose project: finds their node, uploads, and checks edits."""

import os
import shlex
import socket
import tarfile
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from daemon.api.jobs import JOB_PLAN
from daemon.api.namespaces import NAMESPACE_GET
from daemon.api.nodes import NODE_GET
from daemon.api.volume_data import VOLUME_CHECK_SEED
from daemon.api.volumes import VOLUME_GET
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import clean
from daemon.compose.abandoned import left_by_images
from daemon.compose.plan import ProjectPlan
from daemon.jobspec.file_diff import changed_files
from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.job import Job
from daemon.model.storage.seeds import DATA, UNKNOWN, digest, sent_digests
from daemon.model.storage.volume import DynamicVolume
from plugins.docker_driver.host_paths import IDENTITIES_ATTRIBUTE, identity_of

#: in a larger cluster, only the nodes that are named after this machine are asked.
_NODES_MAX = 50
_PIECE_BYTES = 1 << 20


def node_with(session: Session, namespace: str, folder: str, settings: Mapping[str, Any]) -> str:
    """The id of the node that has this very folder below one of its `allowed_paths`, or ""."""
    roots = (Path(folder), *Path(folder).parents)
    identities = {identity_of(root, anchor) for root in roots for anchor in (root, *root.parents)} - {""}
    with suppress(NotFound, PermissionDenied):
        if session.call(NAMESPACE_GET, name=namespace or "default").namespace.restricted:
            return ""
    with suppress(PermissionDenied):
        stubs = session.ready_nodes()
        if len(stubs) > _NODES_MAX:
            stubs = [stub for stub in stubs if stub.name == settings.get("node", socket.gethostname())]
        for stub in stubs:
            is_in_pool = settings.get("node_pool", "default") in ("all", stub.node_pool)
            if is_in_pool and settings.get("node", stub.name) == stub.name:
                attributes = session.call(NODE_GET, id=stub.id).node.attributes
                if identities.intersection(attributes.get(IDENTITIES_ATTRIBUTE, "").split(",")):
                    return stub.id
    return ""


def is_vacant(session: Session, volumes: Iterable[DynamicVolume], name: str) -> bool:
    """Whether each node with a volume of this name confirms that it has no data."""
    named = [volume for volume in volumes if volume.name == name]
    try:
        return bool(named) and all(
            session.call(VOLUME_CHECK_SEED, id=volume.id, namespace=volume.namespace).is_vacant
            for volume in named
        )
    except EncampError:
        return False


def archive_of(path: str) -> Iterator[bytes]:
    """A file or folder as the contents of a seeded volume. Raises: Conflict."""
    # not in /tmp, which may be in memory
    with tempfile.TemporaryFile(dir=os.environ.get("TMPDIR", "/var/tmp")) as file:
        try:
            with tarfile.open(fileobj=file, mode="w") as archive:
                archive.add(os.path.realpath(path), DATA)
        except OSError as error:
            raise Conflict(clean(f"{path} cannot be copied into its volume: {error}")) from None
        file.seek(0)
        while piece := file.read(_PIECE_BYTES):
            yield piece


def _seeds(job: Job, of_encrypted: Mapping[str, str]) -> dict[str, dict[str, str]]:
    return {
        group.volumes[mount.volume].source: sent_digests(task, mount.seed, of_encrypted)
        for group in job.task_groups
        for task in group.tasks
        for mount in task.volume_mounts
        if mount.seed
    }


def check_images(session: Session, job: Job, plan: ProjectPlan) -> None:
    """Raises Conflict if a service has data in a VOLUME that its newly pinned image lacks."""
    if not plan.discards:
        _require_empty(session, job, left_by_images(job, plan.cluster), "the new image has no VOLUME for")


def _require_empty(
    session: Session, job: Job, by_volume: Mapping[str, Mapping[str, str]], cause: str
) -> None:
    """`by_volume`: folders, each with its name in a message. `cause`: the words before "the data at"."""
    for volume, folders in by_volume.items():
        found = session.call(VOLUME_CHECK_SEED, id=volume, hidden=tuple(folders), namespace=job.namespace)
        if folder := next(iter(found.conflicts), ""):
            export = shlex.join(["encamp", "volume", "export", "-path", folder, volume])
            raise Conflict(
                clean(f'the job "{job.id}" was not updated: {cause} the data at {folders[folder]}. ')
                + clean(f"Copy it with `{export}`, and add -discard")
            )


def _check_folder(session: Session, job: Job, plan: ProjectPlan) -> None:
    """Running containers keep a folder that was moved or replaced, but their successors could not start."""
    if (
        plan.cluster.running_tasks
        and plan.place.volume in plan.cluster.volumes
        and plan.place.volume in plan.volumes
    ):
        try:
            # an update must stay possible while the node is away
            with suppress(PermissionDenied, Unavailable):
                volume = session.call(VOLUME_GET, id=plan.place.volume, namespace=job.namespace).volume
                if session.call(NODE_GET, id=volume.node_id).node.status == NodeStatus.READY:
                    session.call(VOLUME_CHECK_SEED, id=volume.id, namespace=job.namespace)
        except Conflict as error:
            raise Conflict(f'the job "{job.id}" was not updated: {error.message}') from None


def _edited_seeds(session: Session, job: Job, plan: ProjectPlan) -> dict[str, dict[str, str]]:
    """Those of `_seeds` that exist, and whose files differ from those of the deployed job."""
    digests = {file.destination: digest(file.content) for file in plan.sent}
    seeds = {
        name: files for name, files in _seeds(job, digests).items() if files and name in plan.cluster.volumes
    }
    if not seeds or plan.cluster.job is None:
        return seeds
    # only the servers can compare encrypted contents
    with suppress(PermissionDenied, InvalidInput):
        diff = session.call(JOB_PLAN, job=job, only_diff=True, namespace=job.namespace).diff
        deployed = _seeds(
            plan.cluster.job, digests | dict.fromkeys(changed_files(diff) if diff else (), UNKNOWN)
        )
        return {name: files for name, files in seeds.items() if files != deployed.get(name)}
    return seeds


def asks_about_data(session: Session, job: Job, plan: ProjectPlan) -> bool:
    """Whether `check_edits` cannot do without asking a node what a volume has."""
    return bool(plan.covered or _edited_seeds(session, job, plan))


def check_edits(session: Session, job: Job, plan: ProjectPlan, winner: str = "") -> None:
    """Raises Conflict if an edit here could harm what a service has written. `winner`: `folder` or `service`."""
    _check_folder(session, job, plan)
    _require_empty(session, job, plan.covered, "a new mount would hide")
    deployed = _seeds(plan.cluster.job, {}) if plan.cluster.job is not None else {}
    files, added = [], []
    for name, digests in _edited_seeds(session, job, plan).items():
        found = session.call(
            VOLUME_CHECK_SEED,
            id=name,
            digests=digests,
            wins=winner == "folder" if winner else None,
            namespace=job.namespace,
        )
        for path in found.conflicts:
            file = os.path.relpath(plan.sources[name] + path.removeprefix(DATA))
            files.append(file)
            if path not in deployed.get(name, ()):
                added.append(file)
    if winner and not files:
        session.console.warn(
            "-prefer has no effect: it applies only to files that were edited since the last run"
        )
    if files and not winner:
        reason = _conflict_in_words(files, added)
        raise Conflict(
            clean(f'the job "{job.id}" was not updated: {reason}. ')
            + "Add `-prefer service` to leave that out, or `-prefer folder` to go ahead"
        )


def _conflict_in_words(files: list[str], added: list[str]) -> str:
    """`added`: those of the files that the deployed job lacks."""
    present = [file for file in files if os.path.lexists(file)]
    reasons = []
    if edited := [file for file in present if file not in added]:
        reasons.append(f"both you and its services have changed {', '.join(edited[:10])}")
    if new := [file for file in present if file in added]:
        reasons.append(
            f"{', '.join(new[:10])} would be added to data that its services have written, which can damage a database"
        )
    if missing := [file for file in files if file not in present]:
        reasons.append(f"this folder lacks {', '.join(missing[:10])}, which may be data of its services")
    return "; ".join(reasons)
