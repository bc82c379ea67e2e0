"""The part of `job why` that names the work which gets the room that a blocked group waits for. Pure.

Theory: priority orders the queue, but freed room is not saved up, so a stream of small allocations can keep a large one
waiting. A blocked evaluation records the index since which its group waits, and an allocation the index of its
placement. The search is bounded, so on a large and busy cluster it may miss a job. It never names a wrong one.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from itertools import islice

import numpy as np
from msgspec.structs import replace

from daemon.api.jobs import GroupWhy, JobWhyResponse
from daemon.fleet.fleet import Fleet
from daemon.fleet.neighbours import PRIORITY_GAP
from daemon.fleet.view import eval_input
from daemon.health.deadlines import Deadlines
from daemon.health.job_health import stuck_launch
from daemon.model.alloc import Allocation
from daemon.model.enums import EvalStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.node import NodeDevice
from daemon.model.resources import AllocatedDevice
from daemon.model.runs.job_kinds import is_parent
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import EvalInput
from daemon.model.scopes import RESTRICTED_PRIORITY_MAX
from daemon.scheduler.explain.report import distinct_checks
from daemon.scheduler.fit.feasible import conjunction
from daemon.scheduler.fit.unit_ask import DEVICES, serves, unit_ask
from daemon.scheduler.ids import Ids
from daemon.scheduler.place import Placer
from daemon.scheduler.preempt.preempt import enabled
from daemon.state.state import State

#: every allocation takes some of these.
_AMOUNTS = frozenset({"cpu", "memory", "disk"})
_CORES = "cores"
#: up to so many nodes are read one by one. Of more, only the cluster's newest allocations are read.
_NODES_MAX, _ALLOCS_MAX = 32, 5000
_NAMED_MAX = 3


def with_overtakers(
    answer: JobWhyResponse, state: State, fleet: Fleet, job: Job, now_ns: int, may_read: Callable[[str], bool]
) -> JobWhyResponse:
    """`may_read`: whether the caller may read the jobs of a namespace."""
    if not any(group.metric for group in answer.groups):
        return answer
    # the groups in the answer for a parent are those of this launch
    waiting = stuck_launch(state, state.launches(*job.key), Deadlines(now_ns)) if is_parent(job) else job
    if waiting is None:
        return answer

    def explained(shown: GroupWhy) -> GroupWhy:
        overtakers = _overtakers(state, fleet, waiting, shown, now_ns)
        if not overtakers:
            return shown
        names = _names(overtakers, waiting, may_read)
        lines = (
            f"overtaken: while this group has waited, room on suitable nodes went to {names}",
            "priority orders the queue, but reserves no room: what becomes free goes to any job that fits",
            *_preemption_lines(state, waiting),
        )
        return replace(shown, lines=(*shown.lines, *lines))

    return replace(answer, groups=tuple(map(explained, answer.groups)))


def _overtakers(state: State, fleet: Fleet, job: Job, shown: GroupWhy, now_ns: int) -> list[Job]:
    """The jobs of at most this job's priority that have got what the group lacks, since it began to wait."""
    group = job.group(shown.group)
    lacking = (
        shown.metric.dimension_exhausted.keys() & {*_AMOUNTS, _CORES, DEVICES} if shown.metric else set()
    )
    blocked = [
        evaluation
        for evaluation in state.evals_by_job(*job.key)
        if evaluation.status == EvalStatus.BLOCKED and shown.group in evaluation.failed_tg_allocs
    ]
    if group is None or not lacking or not blocked:
        return []

    @cache
    def rival(namespace: str, job_id: str) -> Job | None:
        other = state.job(namespace, job_id)
        if other is None or other.priority > job.priority or _owner(other) == _owner(job):
            return None
        return other

    node_ids = _suitable_nodes(eval_input(state, blocked[0], now_ns, 0, 1), fleet, job, group, blocked)
    since = max(evaluation.create_index for evaluation in blocked)
    overtakers = {}
    for alloc in _placed_after(state, since, node_ids, lambda *key: rival(*key) is not None):
        other = rival(alloc.namespace, alloc.job_id)
        if other is not None and _owner(other) not in overtakers and _competes(state, alloc, group, lacking):
            overtakers[_owner(other)] = other
    return list(overtakers.values())


def _owner(job: Job) -> tuple[str, str]:
    """The launches of a job count as that job."""
    return job.namespace, job.parent_id or job.id


def _suitable_nodes(
    facts: EvalInput, fleet: Fleet, job: Job, group: TaskGroup, blocked: Sequence[Evaluation]
) -> set[str]:
    """The nodes that could take the group if other jobs used nothing there."""
    placer = Placer(facts, job, fleet, Ids(0, blocked[0].id, 1))
    ranker = placer.view(group).ranker
    mask = ranker.mask & conjunction(fleet, distinct_checks(ranker, ranker.working))
    mask &= (fleet.capacity >= np.array(ranker.ask)[:, None]).all(axis=0)
    if placer.volumes.needs_checks_per_alloc(group):
        mask &= placer.volumes.nodes_with_data(group)
    node_ids = {fleet.ids[row] for row in np.flatnonzero(mask).tolist()}
    tied_to = {evaluation.only_node for evaluation in blocked if evaluation.only_node}
    if job.colocate:
        tied_to |= {alloc.node_id for alloc in facts.allocs if not alloc.terminal}
    if facts.home is not None:
        tied_to.add(facts.home.node_id)
    return node_ids & tied_to if tied_to else node_ids


def _placed_after(
    state: State, index: int, node_ids: set[str], is_wanted: Callable[[str, str], bool]
) -> Iterator[Allocation]:
    """Allocations on these nodes, ended ones too. `is_wanted`: of a namespace and a job id; it only saves work."""
    if len(node_ids) <= _NODES_MAX:
        for node_id in node_ids:
            yield from (alloc for alloc in state.allocs_by_node(node_id) if alloc.create_index > index)
        return
    for entry in islice(state.allocs_newest(None, is_wanted), _ALLOCS_MAX):
        if entry.create_index <= index:
            return
        alloc = entry.make()
        if alloc is not None and alloc.node_id in node_ids:
            yield alloc


def _competes(state: State, alloc: Allocation, group: TaskGroup, lacking: set[str]) -> bool:
    """Whether the allocation has got some of what the group lacks."""
    if lacking & _AMOUNTS:
        return True
    tasks = alloc.allocated_resources.tasks.values()
    if _CORES in lacking and any(task.reserved_cores for task in tasks):
        return True
    node = state.node(alloc.node_id)
    if DEVICES not in lacking or node is None:
        return False
    requests = [request for _, request in unit_ask(group).devices]
    usable = [
        device
        for device in node.node_resources.devices
        if any(serves(device, request) for request in requests)
    ]
    return not {*map(_model, usable)}.isdisjoint(_model(device) for task in tasks for device in task.devices)


def _model(device: NodeDevice | AllocatedDevice) -> tuple[str, str, str]:
    return device.vendor, device.type, device.name


def _names(overtakers: Sequence[Job], job: Job, may_read: Callable[[str], bool]) -> str:
    """Of jobs that the caller may not read, it learns neither name, priority nor number."""
    readable = [other for other in overtakers if may_read(other.namespace)]
    readable.sort(key=lambda other: (other.priority, _owner(other)))
    names = []
    for other in readable[:_NAMED_MAX]:
        namespace, job_id = _owner(other)
        place = "" if namespace == job.namespace else f"@{namespace}"
        names.append(f'job "{job_id}{place}" (priority {other.priority})')
    if len(readable) > _NAMED_MAX:
        names.append(f"{len(readable) - _NAMED_MAX} more")
    if len(readable) < len(overtakers):
        names.append("a job of another namespace")
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def _preemption_lines(state: State, job: Job) -> Iterator[str]:
    if job.rehearsal is not None:
        return
    kind = job.type.value
    victims = f"jobs whose priority is at least {PRIORITY_GAP} below this job's {job.priority}"
    if enabled(state.scheduler_config.preemption_config, job):
        yield f"preemption is on for {kind} jobs, but stops only allocations of {victims}"
    else:
        command = f"encamp operator scheduler set-config -preempt-{kind}-scheduler=true"
        yield f"suggestion: turn on preemption for all {kind} jobs with `{command}`"
        yield f"preemption stops running allocations, and only those of {victims}"
    if job.restricted and job.priority <= RESTRICTED_PRIORITY_MAX:
        yield (
            "a job of a restricted namespace preempts those of other namespaces only with a priority above "
            f"{RESTRICTED_PRIORITY_MAX}, which the namespace's max_priority must allow"
        )
