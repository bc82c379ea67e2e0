"""Drains of nodes: what must move now, and which drains are done. Pure.

Theory: level-triggered. `step` gets the draining nodes, their allocations, the other allocations of the same groups,
and the time. It says which allocations to mark, and remembers nothing between two steps. The scheduler replaces a
marked allocation, with the stop and the placement in one plan.

- A service group moves as many at a time as its migrate block and the disruption budget allow, counted over all nodes.
- What needs the node for its data is not marked, so it can still be updated there. In a patch, its slow workers get
  stand-ins.
- Batch work may finish until the deadline; then it is stopped for good. Before a shutdown, it follows `reschedule`.
- A colocated job stays until its scheduled runs have finished. Its one-off runs end when it leaves.
- The drain lasts while a replacement may still fetch a migrating disk: people turn the machine off after it.
- With `move_volumes`, it also lasts until the volume controller has moved the node's volumes.
- System work is marked when everything else has ended, and its routes have an instance on another node.
- Before a shutdown, an instance that cannot leave its data, and all that is colocated with it, stops together with
  the system work. It waits only for the other instances of its group to become available.
- A machine that shuts down waits for its slow workers anyway. So they stop first, and neither such an instance nor
  the deadline takes anything else away until they have finished.
- A CSI plugin stays until its volumes have left the node, even for a while after the deadline.
- At the deadline everything that is left is marked, and the drain is done at once.

Not here: when to check (drain/controller.py); what follows for a group (daemon.scheduler.reconcile.reconciler).
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from daemon.dependencies.stand_ins import first_shift
from daemon.health.availability import Purpose, governing_version, group_availability
from daemon.health.budget import Budget
from daemon.model.alloc import STOP_NOW, Allocation, DesiredTransition
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.fault import Isolate, Subject, unisolated
from daemon.model.monitoring.health import migrate_rules
from daemon.model.node import PATCH_MARK, Node
from daemon.model.policies import START_FIRST
from daemon.model.releases.stop_order import is_slow_worker
from daemon.model.scheduling.disruption import Availability
from daemon.scheduler.reconcile.reschedule import has_attempt
from daemon.state.kept_by_data import is_kept_by_data, needs_its_node
from daemon.state.state import State

#: when a deadline has passed, deadlines that are this close are handled with it.
COALESCE_NS = 5 * NS_PER_S

#: how long after the deadline a CSI plugin may still unmount volumes.
UNMOUNT_NS = 120 * NS_PER_S

MOVE = DesiredTransition(migrate=True)
#: forced to end: it keeps its slot, so that it does not run again on another node.
END = DesiredTransition(migrate=True, migrate_disable_placement=True)

JobKey = tuple[str, str]
#: a set of jobs that keeps the order of insertion.
OrderedJobs = dict[JobKey, None]
#: the allocations that move at the pace of their group, by job and group.
Paced = dict[tuple[JobKey, str], list[Allocation]]


@dataclass
class Step:
    """What to do now. `jobs`: jobs of the marked allocations, in order; each needs an evaluation."""

    marks: dict[str, DesiredTransition] = field(default_factory=dict)
    jobs: OrderedJobs = field(default_factory=dict)
    #: node id -> start of its drain, which is done.
    done: dict[str, int] = field(default_factory=dict)
    #: jobs that still run something on a node whose drain is done: their allocations no longer wait for room.
    forced: OrderedJobs = field(default_factory=dict)
    #: the same for a node whose deadline has passed, and whose drain still waits for a CSI plugin.
    late: OrderedJobs = field(default_factory=dict)
    #: jobs with live allocations on draining nodes: their changes matter.
    concerned: set[JobKey] = field(default_factory=set)
    #: (job, group) whose allocations the disruption budget keeps from moving.
    waiting: list[tuple[JobKey, str]] = field(default_factory=list)
    #: the next forced deadline, in ns of the cluster's time; 0: none.
    next_ns: int = 0

    def mark(self, alloc: Allocation, transition: DesiredTransition) -> None:
        """Ask for one allocation to be moved."""
        self.marks[alloc.id] = transition
        _add_job_of(alloc, to=self.jobs)


def _add_job_of(alloc: Allocation, *, to: OrderedJobs) -> None:
    to[alloc.namespace, alloc.job_id] = None


def step(state: State, nodes: Iterable[Node], now_ns: int, isolate: Isolate = unisolated) -> Step:
    """Check all draining nodes together, because the limits of a group apply to all of them together."""
    result = Step()
    draining = [node for node in nodes if node.drain_strategy is not None]
    overdue = _overdue(draining, now_ns)
    paced: Paced = {}
    for node in sorted(draining, key=lambda node: node.id):
        isolate(Subject.node(node.id), _check_node, state, node, node.id in overdue, paced, result, now_ns)
    for (key, name), drainable in paced.items():
        isolate(Subject.job(*key), _check_group, state, key, name, drainable, result, now_ns)
    return result


def _check_node(state: State, node: Node, is_overdue: bool, paced: Paced, result: Step, now_ns: int) -> None:
    live = [alloc for alloc in state.allocs_by_node(node.id) if not alloc.client_terminal]
    live.sort(key=lambda alloc: (alloc.job_id, alloc.index, alloc.id))
    plugins = _needed_plugins(state, node, live, now_ns)
    live = [alloc for alloc in live if alloc.id not in plugins]
    workers = _slow_workers_at_shutdown(state, node, live)
    to_stop = workers if is_overdue else _kept_by_data(state, workers, now_ns)
    for alloc in to_stop:
        if not (alloc.terminal or alloc.desired_transition.stops_now):
            result.mark(alloc, STOP_NOW)
    if is_overdue and workers:
        return
    if is_overdue:
        _force(state, node, live, result, now_ns)
    elif workers or not _try_to_finish(state, node, live, result, now_ns):
        _drain_gradually(state, node, [each for each in live if each.id not in result.marks], paced, result)
    if plugins:
        # the drain lasts until the plugins have unmounted their volumes
        result.done.pop(node.id, None)
    if plugins and is_overdue:
        for alloc in live:
            if alloc.desired_transition.migrate and not alloc.terminal:
                _add_job_of(alloc, to=result.late)


def _check_group(
    state: State, key: JobKey, name: str, drainable: list[Allocation], result: Step, now_ns: int
) -> None:
    job = state.job(*key)
    if job is None:
        return
    job = governing_version(state, job, drainable[0])
    group = job.group(name)
    if group is not None:
        budget = Budget(group_availability(state, job, group, Purpose.MOVE, now_ns))
        _pace(budget, job, group, drainable, result)


def marked_but_not_moved(state: State, node: Node) -> tuple[str, ...]:
    """The ids of the allocations that a node's drain has marked but not moved. They may stay if it is cancelled."""
    if node.drain_strategy is None:
        return ()
    here = state.allocs_by_node(node.id)
    return tuple(alloc.id for alloc in here if alloc.desired_transition.migrate and not alloc.terminal)


def _needed_plugins(state: State, node: Node, live: list[Allocation], now_ns: int) -> set[str]:
    """The allocations of CSI plugins whose volumes will leave the node, but have not yet."""
    drain = node.drain_strategy
    attachments = state.volumes.csi.attachments_on(node.id)
    if not attachments or drain is None or node.lost:
        return set()
    is_immediate = drain.deadline_ns < 0
    deadline_ns = drain.started_at_ns if is_immediate else drain.force_deadline_ns
    if deadline_ns and now_ns >= deadline_ns + UNMOUNT_NS:
        return set()
    staying = {each.id for each in live if drain.ignore_system_jobs and _kind(state, each) == JobType.SYSTEM}
    unmounting_plugins = {
        row.plugin_id for row in attachments if not any(each.alloc_id in staying for each in row.claims)
    }
    found = set()
    for alloc in live:
        group = state.volumes.group_of(alloc)
        if group is not None and not alloc.terminal and unmounting_plugins.intersection(group.csi_plugin_ids):
            found.add(alloc.id)
    return found


def _overdue(draining: list[Node], now_ns: int) -> set[str]:
    """The ids of the nodes whose deadlines have passed, or follow closely on one that has."""
    drains = {node.id: node.drain_strategy for node in draining if node.drain_strategy is not None}
    horizon = now_ns
    if any(0 < drain.force_deadline_ns <= now_ns for drain in drains.values()):
        horizon += COALESCE_NS
    return {node_id for node_id, drain in drains.items() if drain.overdue(horizon)}


def _force(state: State, node: Node, live: list[Allocation], result: Step, now_ns: int) -> None:
    """Mark everything, and end the drain."""
    assert node.drain_strategy is not None
    for alloc in live:
        kind = _kind(state, alloc)
        if kind == JobType.SYSTEM and node.drain_strategy.ignore_system_jobs:
            continue
        _mark_once(alloc, _at_deadline(state, node, alloc, now_ns), result)
        _add_job_of(alloc, to=result.forced)
    result.done[node.id] = node.drain_strategy.started_at_ns


def _at_deadline(state: State, node: Node, alloc: Allocation, now_ns: int) -> DesiredTransition:
    """The mark for an allocation that is left at the deadline. Batch work runs again only after a shutdown."""
    job = state.job(alloc.namespace, alloc.job_id)
    if job is None or job.type not in (JobType.BATCH, JobType.SYSBATCH):
        return MOVE
    if not node.is_leaving:
        return END
    group = job.group(alloc.task_group)
    is_always_repeated = group is not None and group.repeats_cut_off_work
    may_run_again = job.type is JobType.BATCH and (is_always_repeated or has_attempt(job, alloc, now_ns))
    return DesiredTransition(migrate=True, reschedule=True, migrate_disable_placement=not may_run_again)


def _slow_workers_at_shutdown(state: State, node: Node, live: list[Allocation]) -> list[Allocation]:
    if not node.is_leaving or node.lost or state.feature_level < DesiredTransition.newer["stops_now"]:
        return []
    found = []
    for alloc in live:
        job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
        group = job.group(alloc.task_group) if job is not None and job.type is JobType.SERVICE else None
        if job is not None and group is not None and is_slow_worker(job, group):
            found.append(alloc)
    return found


def _drain_gradually(state: State, node: Node, live: list[Allocation], paced: Paced, result: Step) -> None:
    """Before the deadline: add the node's service allocations to `paced`, by job and group."""
    assert node.drain_strategy is not None
    deadline = node.drain_strategy.force_deadline_ns
    if deadline:
        result.next_ns = min(result.next_ns or deadline, deadline)
    staying = {
        (run.namespace, run.parent_id) for _, run in _colocated_runs(state, live) if not run.is_one_off
    }
    for alloc in live:
        key = (alloc.namespace, alloc.job_id)
        job = state.job(*key)
        if job is not None and job.type is JobType.SERVICE:
            result.concerned.add(key)
            if not (alloc.terminal or key in staying or needs_its_node(state, job, alloc)):
                paced.setdefault((key, alloc.task_group), []).append(alloc)
    if node.last_drain is not None and PATCH_MARK in node.last_drain.meta and not node.is_leaving:
        earlier = [each for each in live if each.create_time_ns < node.drain_strategy.started_at_ns]
        for _, alloc in first_shift(state, earlier):
            _mark_once(alloc, STOP_NOW, result)


def _colocated_runs(state: State, allocs: list[Allocation]) -> Iterator[tuple[Allocation, Job]]:
    """The allocations that are runs of colocated jobs, each with its run."""
    for alloc in allocs:
        job = state.job(alloc.namespace, alloc.job_id)
        if job is not None and job.is_colocated_run:
            yield alloc, job


def _try_to_finish(state: State, node: Node, live: list[Allocation], result: Step, now_ns: int) -> bool:
    """If nothing else has to leave the node, mark its system jobs and end its drain. Returns whether it has ended."""
    drain = node.drain_strategy
    assert drain is not None
    system = [alloc for alloc in live if _kind(state, alloc) == JobType.SYSTEM]
    has_volumes = drain.move_volumes and state.volumes.to_drain(node.id)
    immovable = _immovable_at_shutdown(state, node, live, now_ns)
    has_work_to_move = len(system) + len(immovable) != len(live) or has_volumes
    if has_work_to_move or any(_data_is_awaited(state, alloc) for alloc in state.allocs_by_node(node.id)):
        return False
    leaving = [] if drain.ignore_system_jobs else system
    if needed := [alloc for alloc in leaving if _is_needed_by_routes(state, alloc, now_ns)]:
        for alloc in needed:
            job_key = (alloc.namespace, alloc.job_id)
            result.concerned.add(job_key)
            result.waiting.append((job_key, alloc.task_group))
        return False
    for alloc in leaving:
        _mark_once(alloc, MOVE, result)
    for alloc in immovable:
        _mark_once(alloc, MOVE, result)
        _add_job_of(alloc, to=result.forced)
    result.done[node.id] = drain.started_at_ns
    return True


def _immovable_at_shutdown(state: State, node: Node, live: list[Allocation], now_ns: int) -> list[Allocation]:
    """The instances that their data keeps here, and the one-off runs of the colocated jobs among them.

    To wait for room for them would only delay the shutdown.
    """
    if not node.is_leaving:
        return []
    found = _kept_by_data(state, live, now_ns)
    keys = {(alloc.namespace, alloc.job_id) for alloc in found}
    runs = _colocated_runs(state, live)
    return found + [alloc for alloc, run in runs if run.is_one_off and (run.namespace, run.parent_id) in keys]


def _kept_by_data(state: State, allocs: list[Allocation], now_ns: int) -> list[Allocation]:
    """The instances that cannot leave their node, and that their groups can spare as well as they ever will."""
    found = []
    for alloc in allocs:
        job = state.job(alloc.namespace, alloc.job_id)
        if job is None or job.type != JobType.SERVICE or job.is_colocated_run:
            continue
        if is_kept_by_data(state, job, alloc) and not _awaits_other_instances(state, job, alloc, now_ns):
            found.append(alloc)
    return found


def _awaits_other_instances(state: State, job: Job, alloc: Allocation, now_ns: int) -> bool:
    """Whether an instance of its group on another node is not available, but may become so."""
    job = governing_version(state, job, alloc)
    group = job.group(alloc.task_group)
    if group is None or group.count == 1:
        return False
    budget = Budget(group_availability(state, job, group, Purpose.MOVE, now_ns))
    others = (each for each in state.alloc_outlines(*job.key) if each.node_id != alloc.node_id)
    return any(
        budget.status(other) not in (None, Availability.AVAILABLE) for other in others if not other.terminal
    )


def _is_needed_by_routes(state: State, alloc: Allocation, now_ns: int) -> bool:
    """An instance of a routed system job stays while none is available on the nodes that are not draining."""
    job = state.job(alloc.namespace, alloc.job_id)
    if job is None:
        return False
    job = governing_version(state, job, alloc)
    group = job.group(alloc.task_group)
    if group is None or not group.routed:
        return False
    budget = Budget(group_availability(state, job, group, Purpose.MOVE, now_ns))
    if (status := budget.status(alloc)) is None or not status.is_serving:
        return False
    # leave the instances on draining nodes out of the budget
    for other in state.alloc_outlines(*job.key):
        node = state.node(other.node_id)
        is_leaving = node is not None and node.drain_strategy is not None
        if is_leaving and budget.status(other) not in (None, Availability.SUSPECTED):
            budget.remove(other)
            budget.wanted -= 1
    return budget.wanted > 0 and not budget.counts[Availability.AVAILABLE]


def _data_is_awaited(state: State, alloc: Allocation) -> bool:
    """Whether its replacement takes over its disk and has not started yet."""
    replacement = state.alloc(alloc.next_allocation) if alloc.next_allocation else None
    if replacement is None or replacement.terminal or replacement.client_status != ClientStatus.PENDING:
        return False
    if any(task.started_at_ns for task in replacement.task_states.values()):
        return False  # the replacement has run before, and is pending only for a restart
    group = state.volumes.group_of(replacement)
    return group is not None and group.ephemeral_disk.migrate


def _pace(budget: Budget, job: Job, group: TaskGroup, drainable: list[Allocation], result: Step) -> None:
    """Mark the group's next allocations. The scheduler asks the budget again when it has found room for one."""
    rules = migrate_rules(group)
    marked = [alloc for alloc in drainable if alloc.desired_transition.migrate]
    unmarked = [alloc for alloc in drainable if not alloc.desired_transition.migrate]
    if rules.order == START_FIRST:
        # failing instances move first. The moves of available instances may be waiting for them, and so do not
        # count against max_parallel meanwhile
        failing = [alloc for alloc in unmarked if budget.status(alloc) is Availability.FAILING]
        if failing:
            marked = [alloc for alloc in marked if budget.status(alloc) is not Availability.AVAILABLE]
        room = max(0, rules.max_parallel - len(marked))
        chosen = budget.ordered(failing or unmarked)[:room]
    else:
        chosen = budget.reserve([*marked, *unmarked], rules.max_parallel, awaits_starts=True)
        if not chosen and rules.max_parallel:
            result.waiting.append((job.key, group.name))
    for alloc in chosen:
        _mark_once(alloc, MOVE, result)


def _mark_once(alloc: Allocation, transition: DesiredTransition, result: Step) -> None:
    if not alloc.terminal and not alloc.desired_transition.migrate:
        result.mark(alloc, transition)


def _kind(state: State, alloc: Allocation) -> JobType | None:
    """The type of its job; None: the job was purged, so the allocation stops by itself."""
    job = state.job(alloc.namespace, alloc.job_id)
    return job.type if job is not None else None
