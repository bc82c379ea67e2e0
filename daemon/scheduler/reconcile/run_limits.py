"""max_running of a batch group: the scheduler sees no more of the group than may run now. Pure.

Theory: finished allocations keep their names. So the scheduler sees a count that is the number of finished allocations
plus the number that may run at once. Each allocation that ends causes an evaluation, and the count grows by one. A
failed allocation that will be replaced keeps its place. If the limit is lowered, running allocations continue.
"""

from collections.abc import Callable

import msgspec

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.runs.completion import did_its_work
from daemon.model.scheduling.plan import EvalInput
from daemon.scheduler.reconcile.classify import node_lost
from daemon.scheduler.reconcile.reschedule import due_at_ns, forced_at_ns


def limited(item: EvalInput) -> EvalInput:
    """The input with the counts of limited groups cut to what may run now."""
    job = item.job
    if (
        job is None
        or job.stop
        or job.type != JobType.BATCH
        or not any(g.max_running for g in job.task_groups)
    ):
        return item
    groups = tuple(_limited(job, group, item) for group in job.task_groups)
    return msgspec.structs.replace(item, job=msgspec.structs.replace(job, task_groups=groups))


def _limited(job: Job, group: TaskGroup, item: EvalInput) -> TaskGroup:
    if not group.max_running or group.max_running >= group.count:
        return group
    there = {node.id for node in item.nodes if not node_lost(node)}
    done, busy = finished_and_active(job, group, item.allocs, lambda alloc: alloc.node_id not in there)
    unseen = item.finished(group.name).bit_count()
    count = min(group.count, unseen + max(len(done) + group.max_running, len(done | busy)))
    return msgspec.structs.replace(group, count=count)


def finished_and_active(
    job: Job,
    group: TaskGroup,
    allocs: tuple[Allocation, ...],
    is_lost: Callable[[Allocation], bool] = lambda _alloc: False,
) -> tuple[set[str], set[str]]:
    """Names that are finished, and names that have a place: running, stopping, or to be replaced.

    `is_lost`: true when the servers will not hear of the allocation's end.
    """
    done: set[str] = set()
    busy: set[str] = set()
    for alloc in allocs:
        if alloc.task_group != group.name:
            continue
        forced_out = alloc.server_terminal and alloc.desired_transition.migrate_disable_placement
        if not alloc.client_terminal and not (forced_out and is_lost(alloc)):
            busy.add(alloc.name)
        elif alloc.job_version == job.version and (
            forced_out or (alloc.server_terminal and did_its_work(alloc))
        ):
            done.add(alloc.name)
        elif alloc.job_version == job.version and not alloc.server_terminal:
            (busy if is_rescheduled(group, alloc) else done).add(alloc.name)
    return done - busy, busy


def is_rescheduled(group: TaskGroup, alloc: Allocation) -> bool:
    """True when the scheduler will replace it."""
    policy = group.reschedule_policy
    if alloc.client_status != ClientStatus.FAILED or alloc.next_allocation or policy is None:
        return False
    return forced_at_ns(group, alloc) is not None or due_at_ns(alloc, policy) is not None
