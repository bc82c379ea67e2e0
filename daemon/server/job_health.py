"""The health of a job: whether it does what it is meant to do. The only place that decides this. Pure.

Theory: the status of a job says only whether the servers still have work with it; a job that fits on no node is
`running`. Health is derived on each read from counters and indexes that the state keeps anyway, never from the
allocations themselves, so that its cost does not depend on the size of the job. Only `may_complete` needs them.
"""

from __future__ import annotations

from typing import NamedTuple

from daemon.model.deployment import Deployment
from daemon.model.enums import DeploymentStatus, EvalStatus, JobHealth, JobStatus, JobType
from daemon.model.job import Job
from daemon.model.summary import JobSummary
from daemon.scheduler.reconcile.classify import stays_complete
from daemon.server.context import is_parent, is_system
from daemon.state.state import State


class Counts(NamedTuple):
    """Allocations of a job. `running` includes `restarting`; `failed` includes those that were replaced long ago."""

    wanted: int
    running: int
    restarting: int
    starting: int
    queued: int
    failed: int
    unknown: int


def counts_of(state: State, job: Job, summary: JobSummary, now_ns: int) -> Counts:
    """The sums over all groups."""
    running = starting = queued = failed = unknown = complete = 0
    for name, group in summary.summary.items():
        running += group.running
        starting += group.starting
        # nothing resets this count for a group that was removed from the job
        queued += group.queued if group.queued and job.group(name) is not None else 0
        failed += group.failed + group.lost
        unknown += group.unknown
        complete += group.complete
    wanted = 0 if job.stop or is_parent(job) else sum(each.count for each in job.task_groups if not each.once)
    if (
        complete
        and running < wanted
        and (ending := {each.name: each for each in job.task_groups if each.may_complete})
    ):
        # the counters do not tell an allocation that has completed from one that was stopped
        allocs = (each for each in state.allocs_by_job(*job.key) if each.task_group in ending)
        wanted = max(running, wanted - sum(stays_complete(ending[each.task_group], each) for each in allocs))
    if wanted and is_system(job):
        # its count is that of each node, and a group may have no node at all
        wanted = max(1, running + queued + starting)
    if _is_batch(job):
        wanted = max(wanted - complete, running)
    return Counts(wanted, running, len(state.restarting(job.key, now_ns)), starting, queued, failed, unknown)


def health_of(state: State, job: Job, counts: Counts) -> JobHealth:
    """One word for the job."""
    if job.stop:
        return JobHealth.STOPPED
    if is_parent(job):
        children = state.children(*job.key)
        return JobHealth.ACTIVE if children is not None and children.active else JobHealth.IDLE
    if _is_batch(job) and job.status == JobStatus.DEAD:
        has_failed = (counts.wanted and counts.failed) or (job.has_dependencies and _has_given_up(state, job))
        return JobHealth.FAILED if has_failed else JobHealth.COMPLETE
    latest = state.latest_deployment(*job.key)
    status = latest.status if latest is not None and latest.job_version == job.version else None
    if not counts.running:
        return _when_nothing_runs(job, counts, has_failed=status == DeploymentStatus.FAILED)
    if counts.restarting:
        return JobHealth.RESTARTING
    failing = state.services.failing(job.key)
    is_deploying = latest is not None and latest.active
    if failing >= counts.running and not is_deploying:
        return JobHealth.UNHEALTHY
    if counts.queued or status == DeploymentStatus.FAILED:
        return JobHealth.DEGRADED
    if job.reverts_to >= 0 and reverted_deployment(state, job) is not None:
        return JobHealth.REVERTED
    if is_deploying:
        return JobHealth.DEPLOYING
    missing = 0 if _is_batch(job) else counts.wanted - counts.running
    if failing or missing > counts.starting:
        return JobHealth.DEGRADED
    return JobHealth.DEPLOYING if missing > 0 else JobHealth.HEALTHY


def other_inputs(state: State, job: Job, now_ns: int) -> object:
    """What the health depends on besides the job and its summary: while all three are equal, so is the health.

    This is much cheaper than the health itself. None for the few jobs whose health depends on more.
    """
    if job.reverts_to >= 0 or (job.status == JobStatus.DEAD and job.has_dependencies) or is_parent(job):
        return None
    key = job.key
    return state.latest_deployment(*key), state.services.failing(key), bool(state.restarting(key, now_ns))


def _when_nothing_runs(job: Job, counts: Counts, *, has_failed: bool) -> JobHealth:
    if has_failed:
        return JobHealth.FAILED
    if counts.starting:
        return JobHealth.PENDING
    if counts.queued:
        return JobHealth.BLOCKED
    if not any(group.count and not group.once for group in job.task_groups) or not (
        counts.wanted or _is_batch(job)
    ):
        return JobHealth.IDLE
    if counts.unknown:
        return JobHealth.DEGRADED
    return JobHealth.FAILED if counts.failed or job.status == JobStatus.DEAD else JobHealth.PENDING


def _has_given_up(state: State, job: Job) -> bool:
    """Whether a group will not run, because of its `depends_on`."""
    evals = (each for each in state.evals_by_job(*job.key) if each.status == EvalStatus.COMPLETE)
    latest = max(evals, key=lambda each: each.modify_index, default=None)
    return latest is not None and bool(latest.abandoned)


def _is_batch(job: Job) -> bool:
    return job.type in (JobType.BATCH, JobType.SYSBATCH)


def reverted_deployment(state: State, job: Job) -> Deployment | None:
    """The failed deployment whose automatic revert has made the job's current version."""
    return next((each for each in state.deployments_by_job(*job.key) if each.has_reverted(job)), None)


def revert_notice(state: State, job: Job) -> str:
    """A sentence about the automatic revert that has made the job's current version; "" if there was none."""
    failed = reverted_deployment(state, job)
    if failed is None:
        return ""
    # the last clause says to which version; released versions have stored it in other words
    cause = failed.status_description.rpartition("; ")[0] or failed.status_description
    return (
        f"the deployment of version {failed.job_version} failed, and the job was reverted to version "
        f"{job.reverts_to} (now version {job.version}). Cause: {cause}."
    )
