"""Whether a group is started, healthy or complete. Pure.

Theory: a group that is being deployed for the first time, or together with the group that waits for it, must be ready
as a whole. Otherwise one ready allocation is enough: a slow update or a single failure of a database must not keep its
clients from being replaced.
"""

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from daemon.dependencies.reverts import was_done_before
from daemon.health.availability import Assessor, Purpose, handing_over
from daemon.jobspec.updates import is_destructive
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.migrations import is_unfinished
from daemon.model.runs.completion import did_its_work, stays_complete
from daemon.model.scheduling.disruption import Availability
from daemon.scheduler.reconcile.once import without_outdated
from daemon.scheduler.reconcile.run_limits import is_rescheduled
from daemon.state.state import State


class Unmet(NamedTuple):
    """Why a condition does not hold. `is_final`: it never will, unless somebody changes the job."""

    text: str
    is_final: bool = False


def unmet(
    state: State,
    job: Job,
    group: TaskGroup,
    allocs: Sequence[Allocation],
    condition: str,
    now_ns: int,
    *,
    is_own: bool,
    skips_min_healthy_time: bool,
) -> Unmet | None:
    """None if the condition holds. `allocs`: the group's. `is_own`: the group that waits is of the same job."""
    if not group.count:
        return None if is_own else Unmet("its count is 0")
    if was_done_before(state, job, group):
        return None
    if job.ends(group):
        lack = _incomplete(state, job, group, allocs)
        if lack is None or lack.is_final or condition == "complete":
            return lack
    elif condition == "complete":
        return Unmet("it runs until it is stopped")
    deployment = state.latest_deployment(*job.key)
    if deployment is not None and deployment.job_version != job.version:
        deployment = None
    running = [alloc for alloc in allocs if alloc.all_run and not alloc.terminal]
    current = [alloc for alloc in running if alloc.job_spec_index == job.job_modify_index]
    rollout = deployment.task_groups.get(group.name) if deployment is not None and deployment.active else None
    needed = 1
    if rollout is not None and (is_own or len(current) == len(running)) and not group.once:
        needed = (
            rollout.desired_canaries
            if rollout.desired_canaries and not rollout.promoted
            else rollout.desired_total
        )
        needed = min(needed, group.count) if job.type is JobType.SERVICE else needed
    # after a failed deployment, the older version is what there is
    ready = running
    untouched = _untouched(state, job, group, running)
    if untouched and group.postgres is not None:
        needed = 1  # its clients need no standby
    if is_own and (deployment is None or deployment.active):
        # the update of an old instance may wait for the very group that asks
        ready = [*current, *handing_over(state, job, group, running)]
        ready = list({alloc.id: alloc for alloc in (*ready, *untouched)}.values())
    if condition == "healthy":
        judged = deployment.id if deployment is not None and rollout is not None and not group.once else None
        trusts_checks = skips_min_healthy_time and group.has_checks
        assessor = Assessor(state, job, group, Purpose.UPDATE, now_ns)
        proven = {alloc.id for alloc in untouched if assessor.of(alloc) is Availability.AVAILABLE}
        ready = [
            alloc
            for alloc in ready
            if assessor.satisfies_dependants(
                alloc,
                needs_verdict=alloc.deployment_id == judged and alloc.id not in proven and not trusts_checks,
            )
        ]
    ready = [*ready, *(alloc for alloc in allocs if stays_complete(group, alloc))]
    return None if len(ready) >= needed else Unmet(f"{len(ready)} of {needed} {condition}")


def _untouched(state: State, job: Job, group: TaskGroup, running: list[Allocation]) -> list[Allocation]:
    """The allocations of the previous version, if that was stable and this one leaves the group as it is."""
    previous = state.job_version(*job.key, job.version - 1)
    if previous is None or not previous.stable or (old := previous.group(group.name)) is None:
        return []
    if replace(old, count=group.count) != group or is_destructive(previous, job, group.name):
        return []
    return [
        alloc
        for alloc in running
        if alloc.job_version >= previous.version and alloc.create_index < job.job_modify_index
    ]


def counted_runs(state: State, job: Job, group: TaskGroup, allocs: Sequence[Allocation]) -> list[Allocation]:
    """Of a group that ends: the newest allocation of each name, or of each node in a sysbatch job, if it counts."""

    def is_changed(alloc: Allocation) -> bool:
        if alloc.job_spec_index == job.job_modify_index:
            return False
        old = state.job_version(job.namespace, job.id, alloc.job_version)
        return not group.once or is_unfinished(alloc) or is_destructive(old, job, group.name)

    everywhere = job.type is JobType.SYSBATCH
    newest = {
        alloc.node_id if everywhere else alloc.name: alloc
        for alloc in (without_outdated(allocs, is_changed) if group.once else sorted(allocs, key=_age))
        # after the count was lowered, the allocations that stay may have any numbers
        if not is_changed(alloc) and (everywhere or alloc.index < group.count or not alloc.server_terminal)
    }
    return list(newest.values())


def _incomplete(state: State, job: Job, group: TaskGroup, allocs: Sequence[Allocation]) -> Unmet | None:
    everywhere = job.type is JobType.SYSBATCH
    newest = counted_runs(state, job, group, allocs)
    done = sum(map(_is_done, newest))
    needed = max(1, len(newest)) if everywhere else group.count
    if done >= needed:
        return None
    for alloc in newest:
        has_failed = alloc.client_status == ClientStatus.FAILED and not alloc.server_terminal
        if has_failed and not is_rescheduled(group, alloc):
            return Unmet(f"its allocation {alloc.id[:8]} has failed", is_final=True)
        is_drained = alloc.desired_transition.migrate_disable_placement and alloc.client_terminal
        if is_drained and group.once and not _is_done(alloc):
            return Unmet(f"its allocation {alloc.id[:8]} was stopped", is_final=True)
        if is_drained and not _is_done(alloc):
            return Unmet(f"a drain or shutdown has cut off its allocation {alloc.id[:8]}", is_final=True)
    if job.status == JobStatus.DEAD:
        return Unmet(f"its job has finished with {done} of {needed} complete", is_final=True)
    return Unmet(f"{done} of {needed} complete")


def _age(alloc: Allocation) -> int:
    return alloc.create_index


def _is_done(alloc: Allocation) -> bool:
    return alloc.client_status == ClientStatus.COMPLETE and (not alloc.server_terminal or did_its_work(alloc))
