"""Makes the outlook of a plan: where each group of a job will run, and whether it survives the loss of a node. Pure.

Theory: the scheduler's plan has only the first step of a deployment, because dependencies and `max_parallel` hold back
the rest. So the outlook comes from a second dry run, of a job that changes everything at once.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress

from msgspec.structs import replace

from daemon.fleet.fleet import Fleet
from daemon.model.errors import Conflict
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import UpdateStrategy
from daemon.model.scheduling.outlook import GroupOutlook, OnLoss
from daemon.model.scheduling.plan import Plan
from daemon.model.storage.local_data import anonymous_paths, may_have_anonymous_volume
from daemon.model.storage.shared_volumes import HAS_DOCKER, circle_of, common_volumes, volume_constraints
from daemon.model.storage.volume import (
    MKDIR,
    READY,
    USUAL_CAPABILITIES,
    DynamicVolume,
    anonymous_name,
    bindings_in_force,
)
from daemon.scheduler.fit.feasible import suited
from daemon.server.controllers.databases.rules import standby_volume
from daemon.server.controllers.volumes.placement import placed
from daemon.state.state import State


def at_once(job: Job) -> Job:
    groups = (
        replace(group, update=UpdateStrategy(max_parallel=0), depends_on=()) for group in job.task_groups
    )
    return replace(job, task_groups=tuple(groups), depends_on=())


def planned_volumes(
    state: State, job: Job, names: Collection[str], node_id: str = ""
) -> tuple[DynamicVolume, ...]:
    """Records for the job's volumes with these names, on the nodes where they would be created. Raises: Conflict."""
    existing = state.volumes.of_job(job)
    mounted = {name for group in job.task_groups for name in common_volumes(group)}
    planned: list[DynamicVolume] = []
    for name in sorted(mounted.intersection(names) - {volume.name for volume in existing}):
        circle = circle_of(job, name)
        beside = (
            other.node_id for other in (*existing, *planned) if job.colocate or other.name in circle.volumes
        )
        wanted = DynamicVolume(
            id=name,
            name=name,
            namespace=job.namespace,
            node_id=next(beside, node_id),
            node_pool=job.node_pool,
            plugin_id=MKDIR,
            capabilities=USUAL_CAPABILITIES,
            constraints=(HAS_DOCKER, *volume_constraints(job, name)),
        )
        planned.append(
            replace(placed(state, wanted, is_private=job.uses_private_network, planned=planned), state=READY)
        )
    return tuple(planned)


def colocated_on(job: Job, plan: Plan) -> str:
    """The name of the node on which the plan places a colocated job, or ""."""
    names = [
        *(alloc.node_name for alloc in plan.allocs),
        *(name for block in plan.blocks for name in block.node_names),
    ]
    return names[0] if job.colocate and names else ""


def outlook(
    state: State, fleet: Fleet, job: Job, plan: Plan, planned: Sequence[DynamicVolume]
) -> tuple[GroupOutlook, ...]:
    """`plan`: for the job `at_once`. `planned`: the volumes that it has assumed."""
    node_ids = _node_ids(state, job, plan)
    volumes = (*state.volumes.of_job(job), *planned)
    rows = {
        group.name: _of_group(state, fleet, job, group, node_ids[group.name], volumes)
        for group in job.task_groups
    }
    waiting = {name for name, row in rows.items() if row.on_loss is OnLoss.WAITS}
    return tuple(
        replace(row, needs=tuple(sorted(_dependencies(job, name) & waiting))) for name, row in rows.items()
    )


def _node_ids(state: State, job: Job, plan: Plan) -> defaultdict[str, list[str]]:
    """By group, the node of each allocation after the plan."""
    stopped = {stop.alloc_id for stop in plan.stops}
    staying = [
        alloc
        for alloc in state.allocs_by_job(*job.key, brief=True)
        if not alloc.terminal and alloc.id not in stopped
    ]
    new = [*plan.allocs, *(block.row(row) for block in plan.blocks for row in range(block.count))]
    # during a start-first update, two allocations have one name
    by_name = {alloc.name: alloc for alloc in (*sorted(staying, key=lambda alloc: alloc.create_index), *new)}
    node_ids = defaultdict(list)
    for alloc in by_name.values():
        node_ids[alloc.task_group].append(alloc.node_id)
    return node_ids


def _of_group(
    state: State,
    fleet: Fleet,
    job: Job,
    group: TaskGroup,
    node_ids: list[str],
    volumes: Sequence[DynamicVolume],
) -> GroupOutlook:
    nodes = tuple(sorted(node.name for node in map(state.node, node_ids) if node is not None))
    if job.ends(group) or not nodes:
        return GroupOutlook(group=group.name, nodes=nodes)
    if group.postgres is not None and group.postgres.standby:
        return GroupOutlook(
            group=group.name, nodes=_of_database(state, job, group, volumes), on_loss=OnLoss.FAILS_OVER
        )
    bindings = bindings_in_force(job, group, state.volumes.bindings(*job.key))
    holding = {binding.volume for binding in bindings if binding.volume}
    holding |= {volume.name for volume in volumes if volume.name in common_volumes(group)}
    if any(anonymous_paths(group, task) for task in group.tasks):
        holding.add(anonymous_name(job.id, group.name))
    suitable = suited(job, group, fleet).mask
    has_other_node = any(suitable[row] for node_id, row in fleet.row_of.items() if node_id not in node_ids)
    is_on_one_node = len(set(node_ids)) == 1
    if not is_on_one_node:
        on_loss = OnLoss.CONTINUES
    elif holding or bindings or group.sticky_node or not has_other_node:
        on_loss = OnLoss.WAITS
    else:
        on_loss = OnLoss.REPLACED
    return GroupOutlook(
        group=group.name,
        nodes=nodes,
        on_loss=on_loss,
        volumes=tuple(sorted(holding)),
        is_held_together=is_on_one_node and len(node_ids) > 1 and bool(holding),
        may_get_volume=on_loss is OnLoss.REPLACED and may_have_anonymous_volume(group),
    )


def _of_database(
    state: State, job: Job, group: TaskGroup, volumes: Sequence[DynamicVolume]
) -> tuple[str, ...]:
    """The nodes of its volumes, also of those that its standbys have yet to get."""
    assert group.postgres is not None
    own = [volume for volume in volumes if volume.name == group.database_volume]
    with suppress(Conflict):
        while own and len(own) < group.postgres.instances:
            own.append(standby_volume(state, job, group, own[0], planned=own))
    return tuple(sorted(node.name for volume in own if (node := state.node(volume.node_id)) is not None))


def _dependencies(job: Job, name: str) -> set[str]:
    """The groups of the job that this one depends on, directly or not."""
    reached: set[str] = set()
    pending = [name]
    while pending:
        group = job.group(pending.pop())
        own = {dependency.group for dependency in group.depends_on if not dependency.job} if group else set()
        pending += own - reached
        reached |= own
    return reached
