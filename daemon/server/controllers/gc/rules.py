"""Garbage collection: which evaluations, allocations, jobs, deployments and nodes may be deleted. Pure.

Theory: ages are measured with the leader's clock. An evaluation is deleted only together with all of its allocations. A
job is deleted when it is dead, none of its versions has a tag, and all of its evaluations and allocations have ended. A
deployment is deleted when it and its allocations have ended; a node, when it is down and has no live allocation. The
writes are split, so that no log entry becomes too large.
"""

import heapq
from collections.abc import Generator, Iterator, Set

import msgspec

from daemon.config.settings import ServerSettings
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import (
    ClientStatus,
    DeploymentStatus,
    DesiredStatus,
    EvalStatus,
    JobStatus,
    JobType,
    NodeStatus,
)
from daemon.model.job import Job
from daemon.model.monitoring.failure import FAILURES_KEPT_NS
from daemon.model.monitoring.fault import Isolate, Subject, unisolated
from daemon.model.monitoring.log_archive import RETENTION_NS
from daemon.model.policies import ReschedulePolicy
from daemon.model.releases.deployment import Deployment
from daemon.model.runs.batch import RESULTS_KEPT_NS
from daemon.model.runs.completion import counted_version
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.commands import Collect
from daemon.state.job_versions import VERSIONS_KEPT
from daemon.state.state import State

IDS_PER_WRITE = 7281
JOBS_PER_WRITE = 2048


class Ages(msgspec.Struct, frozen=True, kw_only=True):
    """How old an object must be, in ns, before it may be deleted. `Ages.now()` allows everything that has ended."""

    eval_ns: int
    batch_eval_ns: int
    job_ns: int
    deployment_ns: int
    node_ns: int
    #: of the last failed allocations of each group, whose logs stay on their nodes as long.
    failed_ns: int = 0

    @classmethod
    def of(cls, settings: ServerSettings) -> Ages:
        """The configured thresholds."""
        return cls(
            eval_ns=int(settings.eval_gc_threshold_s * NS_PER_S),
            batch_eval_ns=int(settings.batch_eval_gc_threshold_s * NS_PER_S),
            job_ns=int(settings.job_gc_threshold_s * NS_PER_S),
            deployment_ns=int(settings.deployment_gc_threshold_s * NS_PER_S),
            node_ns=int(settings.node_gc_threshold_s * NS_PER_S),
            failed_ns=FAILURES_KEPT_NS,
        )

    @classmethod
    def now(cls) -> Ages:
        """For `system gc`."""
        return cls(eval_ns=1, batch_eval_ns=1, job_ns=1, deployment_ns=1, node_ns=1)


#: number of objects to check before other tasks of the event loop run.
_AT_ONCE = 500
_FAILED_KEPT = 2

Step = Iterator[Collect | None]


def collectable(state: State, now_ns: int, ages: Ages, isolate: Isolate = unisolated) -> Step:
    """Commands that delete everything that may go: evaluations first, then jobs, deployments and nodes.

    None means that the caller should let other tasks run. The state may change meanwhile; apply checks again.
    """
    kept = yield from _last_failed(state, now_ns, ages)
    yield from _evaluations(state, now_ns, ages, {each.id for each in kept}, isolate)
    yield from _jobs(state, now_ns, ages, {(each.namespace, each.job_id) for each in kept}, isolate)
    yield from _expired_failures_and_logs(state, now_ns)
    yield from _deployments(state, now_ns, ages, isolate)
    yield from _nodes(state, now_ns, ages)


def _expired_failures_and_logs(state: State, now_ns: int) -> Step:
    day_ns = state.calendar.day_ns(now_ns)
    expired = [
        (each.namespace, each.job_id)
        for each in state.table("failures").values()
        if each.current(day_ns) != each.failures
    ]
    if expired:
        yield Collect(time_ns=now_ns, failures=tuple(sorted(expired)[:JOBS_PER_WRITE]))
    unused = [
        row.key for row in state.table("job_logs").values() if row.modify_time_ns < now_ns - RETENTION_NS
    ]
    if unused:
        yield Collect(time_ns=now_ns, expired_logs=tuple(sorted(unused)[:JOBS_PER_WRITE]))


def _deployments(state: State, now_ns: int, ages: Ages, isolate: Isolate) -> Step:
    deployments: list[str] = []
    for checked, row in enumerate(list(state.deployments()), 1):
        if checked % _AT_ONCE == 0:
            yield None
        if isolate(Subject.job(row.namespace, row.job_id), _may_delete_deployment, state, row, now_ns, ages):
            deployments.append(row.id)
    for start in range(0, len(deployments), IDS_PER_WRITE):
        yield Collect(time_ns=now_ns, deployments=tuple(deployments[start : start + IDS_PER_WRITE]))


def _nodes(state: State, now_ns: int, ages: Ages) -> Step:
    nodes = tuple(
        node.id
        for node in state.nodes()
        if node.status == NodeStatus.DOWN
        and now_ns - node.status_updated_at_ns >= ages.node_ns
        and all(alloc.terminal for alloc in state.allocs_by_node(node.id))
    )
    if nodes:
        yield Collect(time_ns=now_ns, nodes=nodes)


def _last_failed(state: State, now_ns: int, ages: Ages) -> Generator[None, None, list[Allocation]]:
    """The last failed allocations of each group, which are kept. The launches of a job count as that job."""
    if not ages.failed_ns:
        return []
    by_group: dict[tuple[str, str, str], list[Allocation]] = {}
    for checked, job in enumerate(list(state.jobs()), 1):
        if checked % _AT_ONCE == 0:
            yield None
        if job.is_one_off:
            continue
        if job.stop or not any(each.failed for each in state.summary(*job.key).summary.values()):
            continue
        for alloc in state.allocs_by_job(*job.key):
            if alloc.client_status == ClientStatus.FAILED and not _old(alloc, now_ns, ages.failed_ns):
                key = (job.namespace, job.parent_id or job.id, alloc.task_group)
                by_group.setdefault(key, []).append(alloc)
        yield None
    kept = []
    for failed in by_group.values():
        kept += heapq.nlargest(_FAILED_KEPT, failed, key=lambda alloc: (alloc.modify_index, alloc.id))
    return kept


def _evaluations(state: State, now_ns: int, ages: Ages, kept: Set[str], isolate: Isolate) -> Step:
    """Delete old evaluations and their allocations, except for the allocations in `kept`."""
    evals: list[str] = []
    allocs: list[str] = []
    checked = 0
    for evaluation in list(state.evals()):
        subject = Subject.job(evaluation.namespace, evaluation.job_id)
        found = isolate(subject, _deletable_of, state, evaluation, now_ns, ages)
        is_deletable, deletable_allocs = found or (False, [])
        checked += 1 + len(deletable_allocs)
        if checked >= _AT_ONCE:
            checked = 0
            yield None
        allocs.extend(each for each in deletable_allocs if each not in kept)
        if is_deletable and kept.isdisjoint(deletable_allocs):
            evals.append(evaluation.id)
    while evals or allocs:
        evals_now = evals[:IDS_PER_WRITE]
        allocs_now = allocs[: IDS_PER_WRITE - len(evals_now)]
        yield Collect(time_ns=now_ns, evals=tuple(evals_now), allocs=tuple(allocs_now))
        del evals[: len(evals_now)]
        del allocs[: len(allocs_now)]


def _jobs(state: State, now_ns: int, ages: Ages, kept: Set[tuple[str, str]], isolate: Isolate) -> Step:
    """Delete jobs with all that belongs to them. An entry deletes at most IDS_PER_WRITE rows, or one job."""
    ended: list[Job] = []
    #: the jobs whose completion others rely on.
    needed: set[tuple[str, str]] = set()
    for checked, job in enumerate(list(state.jobs()), 1):
        if checked % _AT_ONCE == 0:
            yield None
        if job.key not in kept and isolate(Subject.job(*job.key), _may_delete_job, state, job, now_ns, ages):
            ended.append(job)
        elif job.has_dependencies and not job.stop:
            needed |= {
                (job.namespace, each.job) for group in job.task_groups for each in job.dependencies(group)
            }
    batch: list[tuple[str, str]] = []
    rows = 0
    for checked, job in enumerate(ended, 1):
        if checked % _AT_ONCE == 0:
            yield None
        if job.key in needed and not job.stop:
            continue
        job_rows = sum(1 for _ in state.allocs_by_job(*job.key))
        job_rows += sum(1 for _ in state.evals_by_job(*job.key))
        if batch and (rows + job_rows > IDS_PER_WRITE or len(batch) == JOBS_PER_WRITE):
            yield Collect(time_ns=now_ns, jobs=tuple(batch))
            batch = []
            rows = 0
        batch.append(job.key)
        rows += job_rows
    if batch:
        yield Collect(time_ns=now_ns, jobs=tuple(batch))


def _deletable_of(state: State, evaluation: Evaluation, now_ns: int, ages: Ages) -> tuple[bool, list[str]]:
    """Whether the evaluation may be deleted, and the ids of its allocations that may."""
    batch = evaluation.type in (JobType.BATCH, JobType.SYSBATCH)
    age_ns = ages.batch_eval_ns if batch else ages.eval_ns
    if not evaluation.terminal or now_ns - evaluation.modify_time_ns < age_ns:
        return False, []
    job = state.job(evaluation.namespace, evaluation.job_id)
    if state.all_live(evaluation.namespace, evaluation.job_id):
        # a shortcut for the usual case: none of the job's allocations has ended, so they need not be listed
        has_allocs = next(state.allocs_by_eval(evaluation.id), None) is not None
        return not has_allocs, []
    allocs = list(state.allocs_by_eval(evaluation.id))
    if batch and job is not None and (job.has_workspace or not (job.status == JobStatus.DEAD and job.stop)):
        # a finished batch job must not run again because its allocations were forgotten, nor lose its results
        version = counted_version(job) if job.has_workspace else job.version
        outdated = (alloc for alloc in allocs if alloc.terminal and alloc.job_version < version)
        return False, [alloc.id for alloc in outdated if _old(alloc, now_ns, age_ns)]
    deletable = [alloc for alloc in allocs if _may_delete_alloc(alloc, job, now_ns, age_ns)]
    if job is not None and any(each.awaits_replacement for each in deletable) and _lacks_room(state, job):
        # while a deployment holds new allocations back, only these records permit the replacements
        deletable = [each for each in deletable if not each.awaits_replacement]
    if job is not None and not job.stop:
        deletable = [each for each in deletable if not _may_be_revived(state, each, now_ns, ages)]
    return len(deletable) == len(allocs), [each.id for each in deletable]


def _may_be_revived(state: State, alloc: Allocation, now_ns: int, ages: Ages) -> bool:
    """A lost allocation is kept as long as its node: without the record, a returning node would stop the tasks."""
    node = state.node(alloc.node_id) if alloc.is_lost_without_replacement else None
    return node is not None and node.is_absent and now_ns - node.status_updated_at_ns < ages.node_ns


def _lacks_room(state: State, job: Job) -> bool:
    return any(each.status == EvalStatus.BLOCKED for each in state.evals_by_job(*job.key))


def _old(alloc: Allocation, now_ns: int, age_ns: int) -> bool:
    return now_ns - alloc.modify_time_ns >= age_ns


def _may_delete_alloc(alloc: Allocation, job: Job | None, now_ns: int, age_ns: int) -> bool:
    """True when the allocation may be deleted: it has ended, is old enough, and its replacement does not need it."""
    if not alloc.terminal or alloc.client_status == ClientStatus.RUNNING or not _old(alloc, now_ns, age_ns):
        return False
    if job is None or job.stop or job.status == JobStatus.DEAD:
        return True
    group = job.group(alloc.task_group)
    if group is not None and group.once and alloc.client_status == ClientStatus.COMPLETE:
        # without the record of its completed allocation, the group would run again
        return job.version - alloc.job_version >= VERSIONS_KEPT
    is_superseded = alloc.server_terminal or alloc.next_allocation
    if group is not None and group.may_complete and not is_superseded:
        return False
    if alloc.desired_status == DesiredStatus.STOP or alloc.client_status != ClientStatus.FAILED:
        return True
    if group is None or alloc.next_allocation:
        return True
    return not _may_be_rescheduled(alloc, group.reschedule_policy, now_ns)


def _may_be_rescheduled(failed: Allocation, policy: ReschedulePolicy | None, now_ns: int) -> bool:
    if policy is None:
        return False
    if policy.unlimited:
        return True
    if policy.attempts == 0:
        return False
    attempts = failed.reschedule_tracker.events if failed.reschedule_tracker else ()
    return not attempts or now_ns - attempts[-1].reschedule_time_ns <= policy.interval_ns


def _may_delete_job(state: State, job: Job, now_ns: int, ages: Ages) -> bool:
    if job.status != JobStatus.DEAD or now_ns - max(job.submit_time_ns, job.status_time_ns) < ages.job_ns:
        return False
    if not job.stop and job.type not in (JobType.BATCH, JobType.SYSBATCH):
        return False
    if job.is_one_off and now_ns - job.status_time_ns < ages.failed_ns:
        return False  # its result stays as long as its logs
    if job.has_workspace and now_ns - job.status_time_ns < RESULTS_KEPT_NS:
        return False
    if job.rehearsal is not None:
        return False  # it is stopped until its volumes are filled
    if _stays_until_purged(job) or any(run.status != JobStatus.DEAD for run in state.runs_of(*job.key)):
        return False
    if (children := state.children(*job.key)) and children.active:
        return False
    if any(version.version_tag is not None for version in state.job_versions(*job.key)):
        return False
    evals = list(state.evals_by_job(*job.key))
    allocs = list(state.allocs_by_job(*job.key))
    if not job.stop and any(_may_be_revived(state, each, now_ns, ages) for each in allocs):
        return False
    if not all(evaluation.terminal for evaluation in evals):
        return False
    return all(alloc.terminal and alloc.client_status != ClientStatus.RUNNING for alloc in allocs)


def _stays_until_purged(job: Job) -> bool:
    """Without its record, the next run would give the job other images or values, but the same data."""
    if job.env_overrides and not job.parent_id:
        return True
    if job.type not in (JobType.SERVICE, JobType.SYSTEM):
        return False
    return job.has_pins or job.is_project


def _may_delete_deployment(state: State, row: Deployment, now_ns: int, ages: Ages) -> bool:
    if row.active or row.is_on_probation(now_ns) or now_ns - row.modify_time_ns < ages.deployment_ns:
        return False
    job = state.job(row.namespace, row.job_id)
    is_current = job is not None and not job.stop and row.job_version == job.version
    if row.status == DeploymentStatus.FAILED and is_current:
        # as long as the job is unchanged, this deployment explains why nothing more of it is placed
        return False
    if job is not None and row.has_reverted(job) and now_ns - row.modify_time_ns < 24 * ages.deployment_ns:
        # `job why` needs this deployment to explain the automatic revert, so it is kept longer
        return False
    allocs = state.allocs_by_job(row.namespace, row.job_id)
    return all(alloc.terminal for alloc in allocs if alloc.deployment_id == row.id)
