"""The health of a job: whether it does what it is meant to do. The only place that decides this. Pure.

Theory: the status of a job says only whether the servers still have work with it; a job that fits on no node is
`running`. Health follows from counters and indexes that the state keeps anyway, never from the allocations
themselves, so that its cost does not depend on the size of the job. Only `may_complete` needs them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.model.deployment import Deployment
from daemon.model.enums import DeploymentStatus, EvalStatus, JobHealth, JobStatus, JobType
from daemon.model.failure import Failure
from daemon.model.job import Job
from daemon.model.summary import JobSummary
from daemon.scheduler.reconcile.classify import stays_complete
from daemon.server.clock import Clock
from daemon.server.job_kinds import is_parent, is_system
from daemon.state.changes import Changes
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: nobody needs to look at such a job.
FINE = (JobHealth.HEALTHY, JobHealth.ACTIVE, JobHealth.IDLE, JobHealth.COMPLETE, JobHealth.STOPPED)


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
        # dispatches differ in their input, so the failure of one says little about the job
        if (
            job.parameterized_job is None
            and (row := state.launches(*job.key)) is not None
            and row.last_failed
        ):
            return JobHealth.FAILED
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
    if failing >= counts.running > _undecided(latest):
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


def _undecided(deployment: Deployment | None) -> int:
    """How many allocations may still fail their checks because they are starting."""
    groups = deployment.task_groups.values() if deployment is not None and deployment.active else ()
    return sum(group.placed_allocs - group.healthy_allocs for group in groups)


class HealthIndex:
    """Stores the health of each job that was asked for, until a log entry concerns that job."""

    def __init__(self, state: State, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._known: dict[JobKey, JobHealth] = {}

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        known = self._known
        if changes.reset or not known:
            known.clear()
            return
        for before, after in changes.jobs:
            if (job := after or before) is not None:
                known.pop(job.key, None)
                known.pop((job.namespace, job.parent_id), None)
        rows: list[Any] = [new or old for old, new in (*changes.allocs, *changes.evals, *changes.deployments)]
        rows += [each for old, new in changes.pairs_of("services") for each in (*old, *new)]
        for key in (
            *((each.namespace, each.job_id) for each in (*rows, *changes.blocks) if each),
            *changes.keys_of("launches"),
        ):
            known.pop(key, None)

    def of(self, key: JobKey, job: Job) -> JobHealth:
        """`job`: the stored job with this key."""
        if (health := self._known.get(key)) is None:
            state = self._state
            health = health_of(state, job, counts_of(state, job, state.summary(*key), self._clock.now_ns()))
            # this one ends with time
            if health is not JobHealth.RESTARTING:
                self._known[key] = health
        return health

    def jobs(self) -> Mapping[JobKey, JobHealth]:
        """All jobs but launches."""
        return {key: self.of(key, job) for key, job, _ in self._state.jobs_from(("", ""), children=False)}


def failures_of(state: State, key: JobKey, now_ns: int, *, quotes: bool) -> tuple[Failure, ...]:
    """A job's history. `quotes`: with the output of tasks."""
    row = state.table("failures").get(key)
    found = row.current(state.calendar.day_ns(now_ns)) if row is not None else ()
    return found if quotes else tuple(replace(each, output="") for each in found)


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
