"""The health of a job: whether it does what it is meant to do. The only place that decides this. Pure.

Theory: the *availability* of a job says how many of its instances serve, and its *phase* says what is being done to it.
The word for its health is that of the phase only while no instance is missing, so that no phase can hide an outage.
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import NamedTuple

from msgspec.structs import replace

from daemon.health import batch
from daemon.health.census import Census, GroupCensus
from daemon.health.conditions import condition_of
from daemon.health.connectivity import blocked_ports, broken_pair, upstream_problem
from daemon.health.crash_loops import FAILURES, PERIOD_MINUTES, looping_instances
from daemon.health.deadlines import Deadlines
from daemon.health.migrations import running_migrations
from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import (
    ClientStatus,
    DeploymentStatus,
    EvalStatus,
    JobHealth,
    JobPhase,
    JobStatus,
    JobType,
)
from daemon.model.job import Job
from daemon.model.monitoring.absence import start_limit_ns
from daemon.model.monitoring.failure import Failure
from daemon.model.monitoring.severity import SEVERITY_OF, Severity
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.migrations import LONG_MIGRATION_NS
from daemon.model.runs.job_kinds import is_parent, is_system
from daemon.model.runs.launch import Launches
from daemon.model.summary import GroupSummary
from daemon.model.wording import many
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: launches change the health of their parent without a change of its own rows.
_RECHECK_NS = 2 * NS_PER_S
_NAMED_MAX = 5


class Assessment(NamedTuple):
    """What all views and alerts know about the health of a job."""

    health: JobHealth
    phase: JobPhase = JobPhase.STEADY
    wanted: int = 0
    available: int = 0
    #: instances that planned work is stopping or starting, within their deadlines.
    expected: int = 0
    #: a whole group, or a route, does not serve.
    is_down: bool = False
    down_groups: frozenset[str] = frozenset()
    #: what is wrong, as a clause.
    problem: str = ""
    #: the ids of some of the allocations that should serve, but do not.
    failing: tuple[str, ...] = ()
    #: nothing is wrong but that the deployment has failed.
    is_only_deployment: bool = False
    #: a migration has been running for so long that somebody should look at it.
    has_long_migration: bool = False

    @property
    def severity(self) -> Severity:
        return Severity.CRITICAL if self.is_down else SEVERITY_OF[self.health]

    @property
    def is_undecided(self) -> bool:
        """Whether instances are on their way that may still fail, so that it is too early to report a recovery."""
        return self.expected > 0 or self.health is JobHealth.PENDING


def assess(state: State, job: Job, deadlines: Deadlines, *, trusts_counters: bool = False) -> Assessment:
    """`trusts_counters`: none of the job's nodes is doubtful, so its counters may stand for its allocations."""
    if job.stop:
        return Assessment(JobHealth.STOPPED, JobPhase.STOPPED)
    if is_parent(job):
        return _of_parent(state, job, deadlines)
    if job.type in (JobType.BATCH, JobType.SYSBATCH):
        return _of_batch(state, job, deadlines, trusts_counters)
    return _of_service(state, job, deadlines, trusts_counters)


def totals_of(state: State, job: Job) -> GroupSummary:
    """The sums over all groups. `failed` includes the lost allocations, and those that were replaced long ago."""
    queued = complete = failed = running = starting = unknown = 0
    for name, group in state.summary(*job.key).summary.items():
        # nothing resets this count for a group that was removed from the job
        if group.queued and job.group(name) is not None:
            queued += group.queued
        complete += group.complete
        failed += group.failed + group.lost
        running += group.running
        starting += group.starting
        unknown += group.unknown
    return GroupSummary(queued, complete, failed, running, starting, unknown=unknown)


# ---- services and system jobs ----


def _of_service(state: State, job: Job, deadlines: Deadlines, trusts_counters: bool) -> Assessment:
    groups = _censuses(state, job, deadlines, trusts_counters)
    counted = groups.values()
    found = Assessment(
        JobHealth.HEALTHY,
        _phase(state, job),
        wanted=sum(each.wanted for each in counted),
        available=sum(min(each.available, each.wanted) for each in counted),
        expected=sum(max(0, each.wanted - each.available) - each.missing for each in counted),
        is_down=any(each.is_down for each in counted),
        failing=tuple(alloc.id for each in counted for alloc in each.failing[:_NAMED_MAX]),
        has_long_migration=any(
            deadlines.has_passed(migration.alloc.create_time_ns + LONG_MIGRATION_NS)
            for migration in running_migrations(state, job, deadlines.now_ns)
        ),
    )
    totals = totals_of(state, job)
    crashes = _crashes(state, job, deadlines)
    if any(each.missing for each in counted):
        health = JobHealth.RESTARTING if crashes and totals.running else _in_outage(job, found, totals)
        down_groups = frozenset(name for name, each in groups.items() if each.is_down)
        return found._replace(health=health, problem=_shortage(groups), down_groups=down_groups)
    if (failing := state.table("failing_routes").get(job.key)) is not None:
        route = max(failing.routes.values(), key=lambda each: each.is_total)
        health = JobHealth.UNHEALTHY if route.is_total else JobHealth.DEGRADED
        return found._replace(health=health, is_down=route.is_total, problem=route.text)
    if crashes:
        return found._replace(health=JobHealth.RESTARTING, problem=crashes)
    if looping := looping_instances(state, job, deadlines):
        problem = f"{looping[0]} has failed {FAILURES} times within {PERIOD_MINUTES} minutes"
        return found._replace(health=JobHealth.RESTARTING, problem=problem)
    if not trusts_counters and (
        problem := upstream_problem(state, job, deadlines)
        or blocked_ports(state, job)
        or broken_pair(state, job)
    ):
        return found._replace(health=JobHealth.DEGRADED, problem=problem)
    if found.phase is JobPhase.DEPLOYMENT_FAILED:
        health = JobHealth.DEGRADED if totals.running else JobHealth.FAILED
        problem = f"the deployment of version {job.version} has failed"
        return found._replace(health=health, problem=problem, is_only_deployment=True)
    if unplaced := sum(each.unplaced for each in counted):
        health = JobHealth.DEGRADED if totals.running else JobHealth.BLOCKED
        return found._replace(health=health, problem=f"{many(unplaced, 'allocation')} cannot be placed")
    return found._replace(health=_of_phase(found, totals))


def _censuses(state: State, job: Job, deadlines: Deadlines, trusts_counters: bool) -> dict[str, Census]:
    groups = {}
    allocs: defaultdict[str, list[AllocOutline]] = defaultdict(list)
    for group in job.task_groups:
        taker = GroupCensus(state, job, group, deadlines)
        if group.once:
            groups[group.name] = Census(unplaced=taker.queued())
            continue
        census = taker.by_counters() if trusts_counters else None
        if census is None and not allocs:
            for alloc in state.alloc_outlines(*job.key):
                allocs[alloc.task_group].append(alloc)
        groups[group.name] = census or taker.by_allocations(allocs[group.name])
    first = next((group for group in job.task_groups if group.count), None)
    if is_system(job) and first is not None and not any(each.wanted for each in groups.values()):
        # a single group may match no node, but a job that runs nowhere is of no use
        is_late = deadlines.has_passed(job.submit_time_ns + start_limit_ns(first))
        is_evaluated = all(each.terminal for each in state.evals_by_job(*job.key))
        has_run = is_evaluated and any(allocs.values())
        groups[first.name] = Census(wanted=1, expected=0 if is_late or has_run else 1)
    return groups


def _phase(state: State, job: Job) -> JobPhase:
    latest = state.latest_deployment(*job.key)
    if latest is None:
        return JobPhase.STEADY
    if latest.status is DeploymentStatus.FAILED and latest.job_version == job.version:
        return JobPhase.DEPLOYMENT_FAILED
    if reverted_deployment(state, job) is not None:
        return JobPhase.REVERTED
    return JobPhase.DEPLOYING if latest.active else JobPhase.STEADY


def _crashes(state: State, job: Job, deadlines: Deadlines) -> str:
    """A clause about a task that waits for a restart after a failure, or has just had one."""
    for alloc in filter(None, map(state.alloc, state.restarting(job.key, deadlines.now_ns))):
        group = job.group(alloc.task_group)
        if alloc.terminal or group is None:
            continue
        crash = condition_of(state, alloc, group).crash
        if crash is not None and not deadlines.has_passed(crash.settled_at_ns):
            return f"task {crash.task!r} of {alloc.name} has been restarted after a failure"
    return ""


def _in_outage(job: Job, found: Assessment, totals: GroupSummary) -> JobHealth:
    if found.available:
        return JobHealth.DEGRADED
    if totals.running:
        return JobHealth.UNHEALTHY
    if found.phase is JobPhase.DEPLOYMENT_FAILED:
        return JobHealth.FAILED
    if totals.starting:
        return JobHealth.UNHEALTHY
    if totals.queued:
        return JobHealth.BLOCKED
    if totals.unknown:
        return JobHealth.UNHEALTHY
    return JobHealth.FAILED if totals.failed or job.status is JobStatus.DEAD else JobHealth.BLOCKED


def _shortage(groups: Mapping[str, Census]) -> str:
    """A clause about the groups that are worst off."""
    down = [f'"{name}"' for name, each in groups.items() if each.is_down]
    if len(down) > 1:
        more = f" and {len(down) - _NAMED_MAX} more" if len(down) > _NAMED_MAX else ""
        return f"no instance available in groups {', '.join(down[:_NAMED_MAX])}{more}"
    name = max(groups, key=lambda name: (groups[name].is_down, groups[name].missing))
    where = f' in group "{name}"' if len(groups) > 1 else ""
    return f"{groups[name].available} of {many(groups[name].wanted, 'instance')} available{where}"


def _of_phase(found: Assessment, totals: GroupSummary) -> JobHealth:
    if not totals.running:
        return JobHealth.PENDING if found.wanted or totals.starting else JobHealth.IDLE
    if found.phase is JobPhase.REVERTED:
        return JobHealth.REVERTED
    if found.phase is JobPhase.DEPLOYING or found.expected:
        return JobHealth.DEPLOYING
    return JobHealth.HEALTHY


# ---- batch jobs and their parents ----


def _of_batch(state: State, job: Job, deadlines: Deadlines, trusts_counters: bool) -> Assessment:
    totals = totals_of(state, job)
    count = sum(group.count for group in job.task_groups)
    if count and is_system(job):
        count = max(1, totals.running + totals.queued + totals.starting)
    wanted = max(count - totals.complete, totals.running)
    if job.status is JobStatus.DEAD:
        if (wanted and totals.failed) or batch.is_unfinished(state, job):
            return Assessment(
                JobHealth.FAILED,
                JobPhase.FINISHED,
                wanted,
                problem="it has ended without completing its work",
            )
        return Assessment(JobHealth.COMPLETE, JobPhase.FINISHED, wanted)
    found = Assessment(JobHealth.HEALTHY, wanted=wanted, available=totals.running)
    may_be_stuck = not trusts_counters or deadlines.has_passed(job.submit_time_ns + batch.START_NS)
    if may_be_stuck and (stuck := batch.stuck_allocations(state, job, deadlines)):
        are_all = len(stuck) >= totals.running + totals.starting + totals.unknown
        return found._replace(
            health=JobHealth.UNHEALTHY if are_all else JobHealth.DEGRADED,
            available=totals.running - sum(alloc.client_status is ClientStatus.RUNNING for alloc in stuck),
            problem=f"{many(len(stuck), 'allocation')} not known to be running",
            failing=tuple(alloc.id for alloc in stuck[:_NAMED_MAX]),
        )
    if not totals.running:
        return found._replace(
            health=_of_waiting_batch(state, job, totals, deadlines) if count else JobHealth.IDLE
        )
    if crashes := _crashes(state, job, deadlines):
        return found._replace(health=JobHealth.RESTARTING, problem=crashes)
    failing = state.services.failing(job.key)
    if failing >= totals.running:
        return found._replace(health=JobHealth.UNHEALTHY)
    return found._replace(health=JobHealth.DEGRADED) if failing or _lacks_room(state, job) else found


def _lacks_room(state: State, job: Job) -> bool:
    """Inputs are meant to take turns in the room that there is."""
    summary = state.summary(*job.key).summary
    groups = (group for group in job.task_groups if not group.inputs and group.name in summary)
    return any(summary[group.name].queued for group in groups)


def _of_waiting_batch(state: State, job: Job, totals: GroupSummary, deadlines: Deadlines) -> JobHealth:
    if totals.starting:
        return JobHealth.PENDING
    if totals.queued or batch.waits_in_vain(state, job, deadlines):
        return JobHealth.BLOCKED
    # a sysbatch job that matches no node has nothing queued
    evals = state.evals_by_job(*job.key) if is_system(job) else ()
    if any(each.status is EvalStatus.BLOCKED and not each.awaited for each in evals):
        return JobHealth.BLOCKED
    return JobHealth.FAILED if totals.failed else JobHealth.PENDING


def _of_parent(state: State, job: Job, deadlines: Deadlines) -> Assessment:
    row = state.launches(*job.key)
    # dispatches differ in their input, so the failure of one says little about the job
    if job.parameterized_job is None and row is not None and row.last_failed:
        return Assessment(JobHealth.FAILED)
    children = state.children(*job.key)
    if children is None or not children.active:
        return Assessment(JobHealth.IDLE)
    deadlines.check_again_in(_RECHECK_NS)
    if (launch := stuck_launch(state, row, deadlines)) is not None:
        return Assessment(JobHealth.DEGRADED, problem=f"launch {launch.id} is not running")
    if (launch := batch.overdue_launch(state, job, deadlines)) is not None:
        return Assessment(
            JobHealth.DEGRADED, problem=f"launch {launch.id} has been running for longer than its period"
        )
    return Assessment(JobHealth.ACTIVE)


def stuck_launch(state: State, row: Launches | None, deadlines: Deadlines) -> Job | None:
    """A launch that fits on no node, or whose tasks do not run. Waiting for `max_running` is intended."""
    if row is None:
        return None
    for run in reversed(row.runs):
        launch = None if run.outcome else state.job(row.namespace, run.job_id)
        if launch is not None and assess(state, launch, deadlines).health in (
            JobHealth.BLOCKED,
            JobHealth.UNHEALTHY,
        ):
            return launch
    return None


# ---- the history ----


def failures_of(state: State, key: JobKey, now_ns: int, *, quotes: bool) -> tuple[Failure, ...]:
    """A job's history. `quotes`: with the output of tasks."""
    row = state.table("failures").get(key)
    found = row.current(state.calendar.day_ns(now_ns)) if row is not None else ()
    return found if quotes else tuple(replace(each, output="") for each in found)


def reverted_deployment(state: State, job: Job) -> Deployment | None:
    """The failed deployment whose automatic revert has made the job's current version."""
    return next((each for each in state.deployments_by_job(*job.key) if each.has_reverted(job)), None)


def returned_to(state: State, job: Job) -> int:
    """The version that a revert repeats, or -1. Unlike in `Job.reverts_to`, it need not have been stable."""
    records = state.releases(*job.key).records if job.reverts_to < 0 else ()
    return next((record.returns_to for record in records if record.version == job.version), job.reverts_to)


def revert_notice(state: State, job: Job) -> str:
    """A sentence about the automatic revert that has made the job's current version; "" if there was none."""
    failed = reverted_deployment(state, job)
    if failed is None:
        return ""
    # the last clause says to which version; released versions have stored it in other words
    cause = failed.status_description.rpartition("; ")[0] or failed.status_description
    return (
        f"the deployment of version {failed.job_version} failed, and the job was reverted to version "
        f"{returned_to(state, job)} (now version {job.version}). Cause: {cause}."
    )
