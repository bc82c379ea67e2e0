"""Plans a rehearsal: which volumes are copied, from which backups, and on which node. Pure."""

from collections.abc import Callable, Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import PurePosixPath
from typing import NamedTuple

from daemon.model.enums import JobType
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.node import Node
from daemon.model.releases.rehearsal import DEFAULT_TIMEOUT_NS, CopyOf, Rehearsal, RehearsedVolume
from daemon.model.storage.backup import RESTIC_ATTRIBUTE, BackupRepository
from daemon.model.storage.config_mounts import config_mounts
from daemon.model.storage.local_data import leaves_anonymous_volume_unused
from daemon.model.storage.snapshots import taken_together
from daemon.model.storage.volume import (
    DELETING,
    MKDIR,
    USUAL_CAPABILITIES,
    DynamicVolume,
    anonymous_name,
    source_of,
)
from daemon.model.wording import some_names
from daemon.scheduler.fit.node_values import value_on
from daemon.scheduler.fit.operators import holds
from daemon.server.controllers.rehearsals.copy import (
    copied_groups,
    copy_name,
    derive_copy,
    shared_constraints,
)
from daemon.server.controllers.rehearsals.obstacles import obstacles
from daemon.server.controllers.volumes.moves import NO_RESTIC
from daemon.server.controllers.volumes.placement import placed
from daemon.state.state import State


class Wish(NamedTuple):
    """What is asked for, besides the job."""

    is_upgrade: bool = False
    is_scheduled: bool = False
    action: str = ""
    #: a name, or the beginning of an id.
    node: str = ""
    timeout_ns: int = DEFAULT_TIMEOUT_NS


class Plan(NamedTuple):
    rehearsal: Rehearsal
    copy: Job
    volumes: tuple[DynamicVolume, ...]


class Use(NamedTuple):
    """A group has a volume. `volume` None: no dynamic volume has that name."""

    name: str
    volume: DynamicVolume | None
    is_written: bool
    #: the group, if it keeps its anonymous volumes there.
    anonymous_of: str = ""
    #: by which it is mounted; "": by its name.
    host_path: str = ""


def can_be_rehearsed(job: Job) -> bool:
    return job.type is JobType.SERVICE and job.rehearsal is None


def uses_of(state: State, job: Job) -> Iterator[Use]:
    """The volumes of the groups that a copy has, and their writable host paths."""
    bindings = state.volumes.bindings(*job.key)
    volumes = [
        volume
        for volume in state.volumes.all()
        if volume.namespace == job.namespace
        and not (volume.copy_of or volume.is_standby)
        and volume.state != DELETING
    ]
    for group in copied_groups(job):
        homes = {binding.node_id for binding in bindings if binding.group == group.name}
        allocs = state.allocs_by_job(*job.key, brief=True)
        homes |= {alloc.node_id for alloc in allocs if alloc.task_group == group.name and not alloc.terminal}
        # several nodes may have a volume of one name, or a directory at one path
        near_first = sorted(volumes, key=lambda volume: volume.node_id not in homes)
        yield from _by_name(job, group, near_first)
        yield from _by_path(group, [volume for volume in volumes if volume.node_id in homes or not homes])


def _by_name(job: Job, group: TaskGroup, volumes: Sequence[DynamicVolume]) -> Iterator[Use]:
    def named(name: str) -> DynamicVolume | None:
        return next((volume for volume in volumes if volume.name == name), None)

    for request in group.volumes.values():
        if request.type == "host":
            for name in (source_of(request, index) for index in range(group.count)):
                yield Use(name, named(name), is_written=not request.read_only)
    if group.keep_anonymous_volumes and not leaves_anonymous_volume_unused(group):
        # it exists only after a container has needed it
        anonymous = named(anonymous_name(job.id, group.name))
        if anonymous is not None:
            yield Use(anonymous.name, anonymous, is_written=True, anonymous_of=group.name)


def _by_path(group: TaskGroup, volumes: Sequence[DynamicVolume]) -> Iterator[Use]:
    for mount in (mount for task in group.tasks for mount in config_mounts(task) if mount.host_path):
        path = PurePosixPath(mount.host_path)
        around = (volume for volume in volumes if volume.host_path and path.is_relative_to(volume.host_path))
        volume = next(around, None)
        if volume is not None or not mount.is_read_only:
            name = volume.name if volume is not None else mount.host_path
            yield Use(name, volume, is_written=not mount.is_read_only, host_path=mount.host_path)


def plan_rehearsal(
    state: State, job: Job, wish: Wish, *, new_id: Callable[[], str], now_ns: int, day_ns: int
) -> Plan:
    """`job`: the stored one, or an admitted upgrade of it. Raises: InvalidInput, NotFound, Conflict."""
    if not can_be_rehearsed(job):
        raise InvalidInput(f'job "{job.id}" cannot be rehearsed: only service jobs can, and not their copies')
    groups = copied_groups(job)
    uses = list(uses_of(state, job))
    _require_isolation(state, job, uses, wish)
    if wish.action and not tasks_with_action(job, wish.action):
        names = sorted({action.name for group in groups for task in group.tasks for action in task.actions})
        raise NotFound(f'job "{job.id}" has no action "{wish.action}"; it has: {", ".join(names) or "none"}')
    repositories = _repositories(state, job, uses)
    copied = [use for use in uses if use.name in repositories or _is_new(state, use)]
    originals = [use.volume for use in copied if use.volume is not None]
    node = _node(state, job, originals, wish.node)
    copy_id = f"{job.id}-rehearsal-{new_id()[:8]}"
    records = {use.name: _empty_copy(state, job, use, copy_id, node, new_id()) for use in copied}
    rehearsal = Rehearsal(
        namespace=job.namespace,
        job_id=job.id,
        copy_id=copy_id,
        job_version=job.version,
        is_upgrade=wish.is_upgrade,
        is_scheduled=wish.is_scheduled,
        node_id=node.id,
        node_name=node.name,
        volumes=tuple(
            RehearsedVolume(
                name=name,
                copy_name=record.name,
                repository=repositories[name].key if name in repositories else "",
            )
            for name, record in sorted(records.items())
        ),
        common_snapshot=_common_snapshot(state, originals, repositories),
        action=wish.action,
        groups=tuple(group.name for group in groups),
        unchecked_groups=tuple(group.name for group in groups if not (group.once or _has_own_check(group))),
        timeout_ns=wish.timeout_ns,
        day_ns=day_ns,
        began_ns=now_ns,
    )
    copy = derive_copy(
        job,
        CopyOf(
            job_id=job.id,
            action=wish.action,
            volumes=tuple(sorted(record.name for record in records.values())),
            is_upgrade=wish.is_upgrade,
        ),
        copy_id=copy_id,
        node_id=node.id,
        paths={
            use.host_path: (use.name, use.volume.host_path) for use in copied if use.host_path and use.volume
        },
        now_ns=now_ns,
    )
    return Plan(rehearsal, copy, tuple(records.values()))


def tasks_with_action(job: Job, name: str) -> list[tuple[TaskGroup, Task]]:
    """Those that still run when the copy is ready."""
    pairs = ((group, task) for group in copied_groups(job) if not group.once for task in group.tasks)
    return [(group, task) for group, task in pairs if any(action.name == name for action in task.actions)]


def _has_own_check(group: TaskGroup) -> bool:
    """Only the node knows whether an image has one."""
    checks = (check for service in group.all_services for check in service.checks)
    return any(not (check.from_image or check.may_fail) for check in checks)


def _is_static(state: State, name: str) -> bool:
    return any(name in node.host_volumes for node in state.nodes())


def _is_new(state: State, use: Use) -> bool:
    """Whether it is a volume that only an upgrade asks for."""
    return use.volume is None and not use.host_path and not _is_static(state, use.name)


def _require_isolation(state: State, job: Job, uses: Sequence[Use], wish: Wish) -> None:
    """Raises: InvalidInput."""
    problems = [problem for group in copied_groups(job) for problem in obstacles(group)]
    for use in (use for use in uses if use.volume is None):
        if use.host_path:
            problems.append(
                f"it writes to {use.host_path}, which is no volume (see `encamp volume register`)"
            )
        elif _is_static(state, use.name) and use.is_written:
            problems.append(f'it writes to the static volume "{use.name}"')
        elif _is_new(state, use) and not wish.is_upgrade:
            problems.append(f'its volume "{use.name}" does not exist')
    if problems := list(dict.fromkeys(problems)):
        message = f'job "{job.id}" cannot be rehearsed, because its copy could not be isolated'
        raise InvalidInput(f"{message}: {'; '.join(problems)}", problems=problems)


def _repositories(state: State, job: Job, uses: Sequence[Use]) -> dict[str, BackupRepository]:
    """By the name of each volume that is restored. One that is only read needs no backup. Raises: Conflict."""
    rows = [row for row in state.volumes.repositories.values() if row.snapshots]
    repositories = {}
    lacking = set()
    for use in uses:
        if use.volume is None:
            continue
        if own := [row for row in rows if row.volume_id == use.volume.id]:
            repositories[use.name] = max(own, key=lambda row: row.newest_ns)
        elif use.is_written:
            lacking.add(use.name)
    if lacking or not repositories:
        what = (
            f"these volumes have no backup: {some_names(sorted(lacking))}" if lacking else "it has no backup"
        )
        raise Conflict(f'job "{job.id}" cannot be rehearsed: {what}; see `encamp help backups`')
    return repositories


def _common_snapshot(
    state: State, originals: Sequence[DynamicVolume], repositories: dict[str, BackupRepository]
) -> str:
    """Volumes that are backed up in one pause come from one backup, as in a real restore of them."""
    stops = any(volume.backup and volume.backup.may_stop for volume in originals)
    has_frozen = any(newest.was_frozen for row in repositories.values() for newest in row.listed[-1:])
    if len(repositories) == 1 or not (stops or has_frozen):
        return ""
    if any(row.shrunk for row in repositories.values()):
        return ""  # a snapshot that is named is not checked for its size
    lineage = state.volumes.writer.lineage
    listings = {
        name: [snapshot for snapshot in row.restorable if snapshot.cluster in lineage]
        for name, row in repositories.items()
    }
    chosen = taken_together(listings)
    # an older common backup would hide a fault of the newest ones
    is_newest = all(
        not later.was_paused
        for name in chosen
        for later in listings[name]
        if later.time_ns > chosen[name].time_ns
    )
    return min((snapshot.id for snapshot in chosen.values()), default="") if is_newest else ""


def _node(state: State, job: Job, originals: Sequence[DynamicVolume], wanted: str) -> Node:
    """A node of the volumes comes first: it has the images and the host paths. Raises: NotFound, Conflict."""
    nodes = list(state.nodes())
    if wanted:
        nodes = [node for node in nodes if node.name == wanted] or [
            node for node in nodes if node.id.startswith(wanted)
        ]
        if not nodes:
            raise NotFound(f"there is no node {wanted!r}; `encamp node status` lists them")
    homes = [volume.node_id for volume in originals]
    reasons = []
    for node in sorted(nodes, key=lambda node: (-homes.count(node.id), node.name)):
        if not (why := _why_not(job, node)):
            return node
        reasons.append(f"{node.name}: {why}")
    raise Conflict(f'no node can take a copy of job "{job.id}". {"; ".join(reasons[:5])}')


def _why_not(job: Job, node: Node) -> str:
    if not node.ready:
        return "it takes no new work"
    if RESTIC_ATTRIBUTE not in node.attributes:
        return NO_RESTIC
    is_in_datacenter = any(fnmatchcase(node.datacenter, pattern) for pattern in job.datacenters)
    if job.node_pool not in ("all", node.node_pool) or not is_in_datacenter:
        return "it is not in the job's node pool and datacenters"
    constraints = list(job.constraints)
    for group in copied_groups(job):
        constraints += [*group.constraints, *(rule for task in group.tasks for rule in task.all_constraints)]
    for rule in shared_constraints(constraints):
        if not holds(rule.operand, value_on(node, rule.l_target), value_on(node, rule.r_target)):
            return f"it does not meet the constraint {rule}"
    return ""


def _empty_copy(state: State, job: Job, use: Use, copy_id: str, node: Node, volume_id: str) -> DynamicVolume:
    """A plain directory without a `backup` block, whatever the original is. Raises: Conflict."""
    original = use.volume
    wanted = DynamicVolume(
        id=volume_id,
        name=anonymous_name(copy_id, use.anonymous_of) if use.anonymous_of else copy_name(copy_id, use.name),
        namespace=job.namespace,
        node_id=node.id,
        plugin_id=MKDIR,
        capabilities=tuple(
            dict.fromkeys((*USUAL_CAPABILITIES, *(original.capabilities if original else ())))
        ),
        parameters=original.parameters if original is not None and original.plugin_id == MKDIR else {},
        is_unfilled=original is not None,
    )
    return placed(state, wanted)
