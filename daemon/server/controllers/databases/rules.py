"""What a replicated database needs of the servers: volumes for its standbys, and a switchover before a drain. Pure.

Theory: Patroni decides who leads. These rules only see to it that there are members to choose from, and change nothing
unless a primary is writing: without one, any standby may be the best copy that is left.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.job import Job, TaskGroup
from daemon.model.storage.database import Activity, Database
from daemon.model.storage.shared_volumes import HAS_DOCKER
from daemon.model.storage.volume import DELETING, MKDIR, DynamicVolume
from daemon.server.controllers.volumes.placement import placed
from daemon.state.state import State

#: a standby is replaced when it has not followed for so long. A reboot is over by then.
AWAY_S = 300.0


def original_volume(state: State, job: Job, group: TaskGroup) -> DynamicVolume:
    """The one that has the primary's data. Raises: Conflict."""
    name = group.database_volume
    named = (each for each in state.volumes.of_job(job) if each.name == name)
    volumes = [each for each in named if each.state != DELETING and not each.is_standby]
    if len(volumes) != 1:
        found = f"there are {len(volumes)}" if volumes else "there is none; `encamp volume create` makes it"
        raise Conflict(f'"{group.name}" needs one dynamic host volume named "{name}", and {found}')
    return volumes[0]


def adopted_volumes(state: State, job: Job) -> Iterator[tuple[TaskGroup, DynamicVolume]]:
    """The groups that become databases with this job, each with the volume that may already have data."""
    current = state.job(*job.key)
    for group in job.task_groups:
        before = current.group(group.name) if current is not None else None
        if group.postgres is not None and (before is None or before.postgres is None):
            named = (each for each in state.volumes.of_job(job) if each.name == group.database_volume)
            yield from ((group, each) for each in named if each.host_path and not each.is_standby)


def new_standbys(state: State, job: Job) -> Iterator[tuple[TaskGroup, int]]:
    """The groups that have more standbys in this job than in its stored version, and how many more."""
    current = state.job(*job.key)
    for group in job.task_groups:
        before = current.group(group.name) if current is not None else None
        had = before.postgres.standby if before is not None and before.postgres is not None else 0
        if group.postgres is not None and len(group.volumes) == 1:
            # those that a lower number has left over serve again
            left = sum(
                each.is_standby for each in state.volumes.of_job(job) if each.name == group.database_volume
            )
            if (more := group.postgres.standby - max(had, left)) > 0:
                yield group, more


def standby_volume(
    state: State,
    job: Job,
    group: TaskGroup,
    original: DynamicVolume,
    planned: Sequence[DynamicVolume] = (),
    unfit: Mapping[str, str] = frozendict(),
) -> DynamicVolume:
    """An empty volume on another node that suits the group. It has no id yet. See `placed`. Raises: Conflict."""
    wanted = DynamicVolume(
        id="",
        name=original.name,
        namespace=original.namespace,
        node_id="",
        node_pool=job.node_pool,
        plugin_id=original.plugin_id or MKDIR,
        parameters=original.parameters if original.plugin_id else {},
        capabilities=original.capabilities,
        requested_capacity_min_bytes=original.requested_capacity_min_bytes,
        requested_capacity_max_bytes=original.requested_capacity_max_bytes,
        constraints=(*job.constraints, *group.constraints, *([HAS_DOCKER] if job.is_project else ())),
        mounted_at=original.mounted_at,
        is_standby=True,
    )
    volume = placed(state, wanted, is_private=True, planned=planned, unfit=unfit)
    # a volume outlives the constraints of this version
    return replace(volume, constraints=original.constraints)


def to_retire(state: State, row: Database, job: Job, group: TaskGroup, idle_s: Callable[[str], float]) -> str:
    """The standby that is to get a new volume, or none; or "". `idle_s`: for how long a member has not followed."""
    assert group.postgres is not None
    store, databases = row.store, state.databases
    if not store.is_writable:
        return ""
    standbys = {member: volume for member, volume in databases.volumes(row).items() if volume.is_standby}
    running = {databases.member_of(row, alloc) for alloc in databases.instances(row)}
    for member, volume in standbys.items():
        node, activity = state.node(volume.node_id), store.activity(member)
        is_surplus = len(standbys) > group.postgres.standby and member not in running
        is_stuck = activity is Activity.WAITING and idle_s(member) >= AWAY_S
        if not store.is_safe(member) and (is_surplus or is_stuck or activity is Activity.DIVERGED):
            return member
        is_out_of_order = node is None or node.lost or store.is_full(member)
        is_away = is_out_of_order and not store.is_safe(member) and idle_s(member) >= AWAY_S
        is_leaving = node is not None and node.drain_strategy is not None and node.drain_strategy.move_volumes
        if (is_away or is_leaving) and _has_spare_node(state, job, group):
            return member
    return ""


def _has_spare_node(state: State, job: Job, group: TaskGroup) -> bool:
    with suppress(Conflict):
        standby_volume(state, job, group, original_volume(state, job, group))
        return True
    return False


def require_replaceable(state: State, row: Database, volume: DynamicVolume) -> None:
    """Raises Conflict, unless a drain would give this volume's instance another node."""
    job, group = state.job(row.namespace, row.job_id), state.databases.group(row)
    name = f"{row.job_id}/{row.group}"
    can_hand_over = volume.is_standby or row.store.successors
    if job is None or group is None or not (row.store.is_writable and can_hand_over):
        raise Conflict(f"the database {name} needs its instance there now; see `encamp db status {name}`")
    if not _has_spare_node(state, job, group):
        raise Conflict(f"no other node can take its instance of the database {name}; add one")


def successor_for_drain(state: State, row: Database) -> str:
    """The standby that is to take over because the primary's node is being drained; or ""."""
    store = row.store
    if not store.is_writable or store.handover.candidate:
        return ""
    nodes = {member: state.node(volume.node_id) for member, volume in state.databases.volumes(row).items()}
    home = nodes.get(store.leader)
    if home is None or home.drain_strategy is None:
        return ""
    return next((member for member in store.successors if (node := nodes.get(member)) and node.ready), "")
