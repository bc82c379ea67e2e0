"""simulate: (world, jobs, what is lost) -> report. The one entry. Pure.

Theory: first the jobs, each as `job run` would do it; then the loss, as if heartbeats had stopped; after each of the
two it is said where everything is, why something has no node, and which machines would change that.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node
from daemon.model.runs.completion import did_its_work
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.rebalance import check_goals
from daemon.scheduler.explain.explain import explain_metric
from daemon.scheduler.rebalance.planner import plan_rebalance
from daemon.simulate.kinds import Kind, value_of
from daemon.simulate.report import (
    GroupResult,
    Loss,
    Move,
    NodeUse,
    Placement,
    Report,
)
from daemon.simulate.selection import selected
from daemon.simulate.sizing import needed
from daemon.simulate.world import JobKey, World

_NODE_BOUND = (JobType.SYSTEM, JobType.SYSBATCH)


def simulate(
    world: World,
    jobs: Sequence[Job],
    *,
    lose: Sequence[str] = (),
    kinds: Sequence[Kind] = (),
    by: str = "node",
    rebalance: Sequence[str] = (),
) -> Report:
    """Place the jobs, lose nodes, and tell. `by`: what the picture groups nodes by; `kinds`: what may be added.

    `rebalance`: the goals of a rebalance that is planned at the end.

    Raises: InvalidInput, for what `lose` does not find; EncampError, when the servers would refuse a job.
    """
    lost = _lost(world, lose)
    before = {alloc.id for alloc in world.state.allocs()}
    keys = [world.register(job) for job in jobs]
    world.settle(keys)
    groups = _groups(world, keys, before)
    usage = _usage(world, by)
    missing = needed(world, kinds)
    loss = _lose(world, lost, lose, kinds, by) if lost else None
    if rebalance:
        check_goals(rebalance)
        world.start_all()
    return Report(
        fits=not any(group.missing for group in (*groups, *(loss.groups if loss else ()))),
        seed=world.seed,
        evaluations=world.evaluations,
        groups=groups,
        usage=usage,
        needed=missing,
        loss=loss,
        rebalance=plan_rebalance(world.state, rebalance, world.now_ns) if rebalance else None,
    )


def _lost(world: World, lose: Sequence[str]) -> list[Node]:
    found: dict[str, Node] = {}
    for text in lose:
        found.update({node.id: node for node in selected(world.state.nodes(), text)})
    return list(found.values())


def _groups(world: World, keys: Sequence[JobKey], before: set[str]) -> tuple[GroupResult, ...]:
    """The groups of these jobs, and of others that lost work to them."""
    seen = [*keys, *(key for key in sorted(world.done) if key not in set(keys))]
    return tuple(
        _group(world, job, group, before)
        for key in seen
        if (job := world.state.job(*key)) is not None
        for group in job.task_groups
    )


def _group(world: World, job: Job, group: TaskGroup, before: set[str]) -> GroupResult:
    live = sorted(
        (alloc for alloc in world.state.allocs_by_job(*job.key) if _lives(alloc, group.name)),
        key=lambda alloc: (alloc.index, alloc.node_name, alloc.id),
    )
    metric = world.failed.get(job.key, {}).get(group.name)
    missing = world.missing.get(job.key, {}).get(group.name, 0)
    return GroupResult(
        namespace=job.namespace,
        job_id=job.id,
        group=group.name,
        type=job.type.value,
        wanted=len(live) + missing if job.type in _NODE_BOUND else group.count,
        placed=len(live),
        missing=missing,
        later=_later(world, job, group, live, missing),
        reasons=tuple(_reasons(job, metric)),
        annotation=world.done.get(job.key, {}).get(group.name, GroupAnnotation()),
        scores=metric.score_meta_data if metric else (),
        placements=tuple(
            Placement(
                name=alloc.name,
                node_id=alloc.node_id,
                node_name=alloc.node_name,
                fresh=alloc.id not in before,
            )
            for alloc in live
        ),
    )


def _later(world: World, job: Job, group: TaskGroup, live: list[Allocation], missing: int) -> int:
    """How many the job wants, beside those that are missing, and does not place yet; not what is done already."""
    if job.stop or job.type in _NODE_BOUND:
        return 0
    mine = (alloc for alloc in world.state.allocs_by_job(*job.key) if alloc.task_group == group.name)
    done = {alloc.index for alloc in mine if job.type == JobType.BATCH and did_its_work(alloc)}
    return max(0, group.count - missing - len(done | {alloc.index for alloc in live}))


def _reasons(job: Job, metric: AllocMetric | None) -> list[str]:
    return [] if metric is None else explain_metric(job, metric)


def _lives(alloc: Allocation, group: str) -> bool:
    return alloc.task_group == group and not alloc.terminal


def _usage(world: World, by: str) -> tuple[NodeUse, ...]:
    fleet = world.tracker.fleet
    found = []
    for node in sorted(world.state.nodes(), key=lambda node: (node.name, node.id)):
        row = fleet.row_of[node.id]
        cpu, memory, disk, _ = fleet.capacity[:, row].tolist()
        used = fleet.total[:, row].tolist()
        found.append(
            NodeUse(
                id=node.id,
                name=node.name,
                datacenter=node.datacenter,
                node_class=node.node_class,
                status=node.status.value,
                place=value_of(node, by) or "",
                cpu=cpu,
                cpu_used=used[0],
                memory_mb=memory,
                memory_used_mb=used[1],
                disk_mb=disk,
                disk_used_mb=used[2],
                allocations=used[3],
            )
        )
    return tuple(found)


def _lose(world: World, lost: list[Node], words: Sequence[str], kinds: Sequence[Kind], by: str) -> Loss:
    before = {alloc.id for alloc in world.state.allocs()}
    victims = [alloc for node in lost for alloc in world.state.allocs_by_node(node.id) if not alloc.terminal]
    world.done.clear()
    world.fail(node.id for node in lost)
    keys = list(dict.fromkeys((alloc.namespace, alloc.job_id) for alloc in victims))
    world.settle([*keys, *world.missing])
    return Loss(
        lost=tuple(words),
        nodes=tuple(node.name or node.id for node in lost),
        moves=tuple(_moves(world, victims, before)),
        groups=_groups(world, keys, before),
        usage=_usage(world, by),
        needed=needed(world, kinds),
    )


def _moves(world: World, victims: list[Allocation], before: set[str]) -> list[Move]:
    """One line for each allocation of a lost node; names that repeat are paired in order."""
    fresh: dict[tuple[str, str, str], list[Allocation]] = {}
    jobs = dict.fromkeys((alloc.namespace, alloc.job_id) for alloc in victims)
    for key in jobs:
        for alloc in world.state.allocs_by_job(*key):
            if alloc.id not in before and not alloc.terminal:
                fresh.setdefault((*key, alloc.name), []).append(alloc)
    moves = []
    for victim in sorted(victims, key=lambda alloc: (alloc.namespace, alloc.job_id, alloc.name, alloc.id)):
        key = (victim.namespace, victim.job_id)
        there = fresh.get((*key, victim.name), [])
        to_name = there.pop(0).node_name if there else ""
        move = Move(
            namespace=victim.namespace,
            job_id=victim.job_id,
            name=victim.name,
            from_name=victim.node_name,
            to_name=to_name,
        )
        moves.append(move if to_name else _with_reason(world, victim, move))
    return moves


def _with_reason(world: World, victim: Allocation, move: Move) -> Move:
    """The move of an allocation that has no node now."""
    job = world.state.job(victim.namespace, victim.job_id)
    if job is not None and job.type in _NODE_BOUND:
        return replace(move, note="bound to its node")
    if world.missing.get((victim.namespace, victim.job_id), {}).get(victim.task_group):
        return replace(move, note="no node has capacity for it")
    return replace(move, note="its job does not replace it", is_given_up=True)
