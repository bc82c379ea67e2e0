"""The volumes that a Compose project needs besides its job."""

import os
import uuid
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from daemon.cli.apply.resources import Key
from daemon.cli.apply.volumes import HostVolume
from daemon.cli.compose.local_engine import Nodes
from daemon.cli.compose.own_node import own_node_id
from daemon.cli.connection.session import Session
from daemon.cli.images.shipment import ask_hosts
from daemon.compose.abandoned import mounted_at
from daemon.compose.folders import Filling
from daemon.compose.plan import ProjectPlan
from daemon.model.errors import PermissionDenied
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.storage.backup_policy import NO_BACKUP, BackupPolicy
from daemon.model.storage.local_data import (
    anonymous_paths,
    has_one_anonymous_volume,
    leaves_anonymous_volume_unused,
)
from daemon.model.storage.seeds import writable_copies
from daemon.model.storage.shared_volumes import HAS_DOCKER, circle_of, volume_constraints, without_volumes
from daemon.model.storage.volume import MKDIR, USUAL_CAPABILITIES, DynamicVolume, VolumeKind, anonymous_name


def project_volume(job: Job, name: str) -> DynamicVolume:
    """A new volume of a Compose project."""
    constraints = volume_constraints(job, name)
    return DynamicVolume(
        id=str(uuid.uuid4()),
        name=name,
        node_id="",
        node_pool=job.node_pool,
        plugin_id=MKDIR,
        capabilities=USUAL_CAPABILITIES,
        constraints=(HAS_DOCKER, *constraints),
        # as in Docker; the directory above it is closed
        parameters={"mode": "0755"},
        revision=1,
    )


def ended_schedules(job: Job, plan: ProjectPlan) -> dict[str, BackupPolicy]:
    """By volume, what remains of a `backup` key that the file no longer has. A block stays, for restores."""
    if plan.backup is not None:
        return {}
    names = {name for name, is_own in plan.volumes.items() if is_own}
    names.update(
        anonymous_name(job.id, group.name) for group in job.task_groups if group.keep_anonymous_volumes
    )
    return {
        name: replace(policy, cron="", rehearse="")
        for name, policy in plan.cluster.backups.items()
        if name in names
        and policy.cron
        and (policy.project == job.id or (policy.is_default and plan.refuses_backups))
    }


def _own_volume(job: Job, plan: ProjectPlan, name: str, node_id: str) -> DynamicVolume:
    is_opted_out = plan.refuses_backups and name not in plan.cluster.volumes
    volume = replace(
        project_volume(job, name),
        backup=plan.backup or ended_schedules(job, plan).get(name, NO_BACKUP if is_opted_out else None),
        node_id=plan.place.node_id or node_id,
        mounted_at=mounted_at(job, name),
    )
    if name == plan.place.volume:
        path = os.path.normpath(plan.place.directory)
        return replace(volume, plugin_id="", host_path=path, parameters={}, constraints=())
    if name not in plan.volumes or volume.kind is VolumeKind.SEEDED:
        # only the agent and the engine need to enter it
        return replace(volume, parameters={})
    source = Path(plan.sources[name])
    if source.is_absolute() and source.is_dir():
        facts = source.stat()
        access = {"uid": str(facts.st_uid), "gid": str(facts.st_gid), "mode": f"{facts.st_mode & 0o7777:04o}"}
        return replace(volume, parameters=access)
    return volume


def _only_node(job: Job, session: Session) -> str:
    try:
        node_ids = {node.id for node in Nodes(session, job).all}
    except PermissionDenied:
        names = {request.source for group in job.task_groups for request in group.volumes.values()}
        node_ids = {
            host.id for task in ask_hosts(session, without_volumes(job, names)).tasks for host in task.hosts
        }
    return node_ids.pop() if len(node_ids) == 1 else ""


def _with_deployed_pins(job: Job, deployed: Job | None) -> Job:
    """A task without a pin keeps the deployed one while the name of its image stays."""

    def pinned(group: TaskGroup, task: Task) -> Task:
        stored = deployed.task(group.name, task.name) if deployed is not None else None
        if task.image_pin is not None or stored is None or stored.pinnable_image != task.pinnable_image:
            return task
        return replace(task, image_pin=stored.image_pin)

    return job.with_tasks(pinned)


def _has_own_policy(job: Job, group: TaskGroup, plan: ProjectPlan) -> bool:
    """Whether the file wants other backups of the group's anonymous volumes than those that the servers would give."""
    if plan.backup is not None:
        return group.keep_anonymous_volumes and (job.colocate or job.uses_private_network)
    is_new = anonymous_name(job.id, group.name) not in plan.cluster.volumes
    return plan.refuses_backups and is_new and has_one_anonymous_volume(job, group)


def _creates_anonymous(job: Job, group: TaskGroup, plan: ProjectPlan, *, is_pinned_later: bool) -> bool:
    """A service that has no anonymous volume gets none: it would have to be restored, and would hide the real ones."""
    if not _has_own_policy(job, group, plan):
        return False
    if job.colocate and anonymous_name(job.id, group.name) in plan.cluster.volumes:
        # it may have the data of an earlier image, to which a rollback returns
        return True
    if is_pinned_later:
        return any(anonymous_paths(group, task) for task in group.tasks)
    return not leaves_anonymous_volume_unused(group)


def needed(
    job: Job, plan: ProjectPlan, region: str = "", *, node_id: str = "", is_pinned_later: bool = False
) -> Iterator[HostVolume]:
    """`node_id`: for new volumes. `is_pinned_later`: without the volumes that only a pin can call for."""
    job = _with_deployed_pins(job, plan.cluster.job)
    names = plan.volumes | dict.fromkeys(ended_schedules(job, plan), True)
    groups = (
        group
        for group in job.task_groups
        if _creates_anonymous(job, group, plan, is_pinned_later=is_pinned_later)
    )
    names |= {anonymous_name(job.id, group.name): True for group in groups}
    homes = {home.volume: home for home in plan.homes.values()}
    before = plan.cluster.job.task_groups if plan.cluster.job is not None else ()
    has_copies = any(any(writable_copies(task)) for group in before for task in group.tasks)
    # a folder is registered where the other volumes are
    for name in sorted(names, key=lambda name: name == plan.place.volume and not plan.place.node_id):
        home = homes.get(name)
        beside = (*names, *(anonymous_name(job.id, group.name) for group in before if job.colocate))
        private_groups: tuple[str, ...] = ()
        if job.uses_private_network:
            circle = circle_of(job, name)
            beside = tuple(sorted(circle.volumes))
            private_groups = tuple(group.name for group in circle.groups)
        yield HostVolume(
            Key("volume", region, job.namespace, name),
            _own_volume(job, plan, name, node_id) if names[name] else None,
            beside=beside,
            private_groups=private_groups,
            job_id=job.id if job.colocate or has_copies else "",
            upload=str(home.path) if home is not None and home.filling is Filling.UPLOAD else "",
            inherits=has_copies,
            project=job.id,
            needs_known_node=plan.place.volume in names and plan.place.volume in beside,
            find_own_node=partial(own_node_id, job, plan) if plan.own_node is not None else None,
            find_only_node=partial(_only_node, job) if name == plan.place.volume else None,
        )
