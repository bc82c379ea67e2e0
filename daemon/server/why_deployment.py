"""Explains how a deployment holds a group back: it is failed, paused, promotable or in progress. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from msgspec.structs import replace

from daemon.jobspec.duration import format_duration
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.deployment import Deployment, GroupDeployment
from daemon.model.enums import DeploymentStatus
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job
from daemon.rpc.calls.jobs import GroupWhy
from daemon.server.deployments.hopeless import cause_of
from daemon.server.deployments.rules import finished
from daemon.state.state import State

#: unhealthy allocations that are named for one group.
UNHEALTHY_MAX = 3


def is_behind(job: Job, allocs: Iterable[Allocation], group: str = "") -> bool:
    """True when allocations of an older version run, in one group or in any."""
    return not job.stop and any(
        not alloc.terminal and alloc.job_version != job.version and group in ("", alloc.task_group)
        for alloc in allocs
    )


def replaced_later(
    state: State, job: Job, evals: Iterable[Evaluation], allocs: Iterable[Allocation], now_ns: int
) -> dict[str, str]:
    """Id of each failed allocation that a waiting evaluation will replace -> when, in words. Those of a failed
    deployment are not replaced."""
    latest = state.latest_deployment(*job.key)
    held = latest.id if latest is not None and latest.status == DeploymentStatus.FAILED else None
    waiting = {each.id: each.wait_until_ns for each in evals if not each.terminal}
    return {
        alloc.id: _when(state, waiting[alloc.followup_eval_id], now_ns)
        for alloc in allocs
        if alloc.followup_eval_id in waiting and alloc.deployment_id != held
    }


def _when(state: State, at_ns: int, now_ns: int) -> str:
    left_s = (at_ns - now_ns) // NS_PER_S
    if left_s <= 0:
        return "now"
    day = datetime.fromtimestamp(state.calendar.day_ns(at_ns) // NS_PER_S, UTC)
    return f"in {format_duration(left_s * NS_PER_S)}, at {day:%Y-%m-%dT%H:%M:%SZ}"


def current_deployment(state: State, job: Job) -> Deployment | None:
    """The deployment of the job's current version, unless it has succeeded or was cancelled."""
    latest = state.latest_deployment(*job.key)
    if job.stop or latest is None or latest.job_version != job.version:
        return None
    return latest if latest.active or latest.status == DeploymentStatus.FAILED else None


def with_deployment(
    state: State, job: Job, found: GroupWhy, allocs: Sequence[Allocation], now_ns: int
) -> GroupWhy:
    """Add what the deployment means for the group, unless the group has all that it needs from it."""
    deployment = current_deployment(state, job)
    group = deployment.task_groups.get(found.group) if deployment is not None else None
    if deployment is None or group is None:
        return found
    is_complete = not found.missing and not is_behind(job, allocs, found.group)
    if is_complete and finished(group):
        return found
    if deployment.status == DeploymentStatus.FAILED:
        line = (
            f"Its deployment failed with {group.healthy_allocs} of {group.desired_total} healthy, and places nothing "
            "more. Run the job again to retry, change it, or use `encamp job revert`."
        )
        return replace(found, lines=(*found.lines, line))
    unhealthy = [
        f"{alloc.name} ({alloc.id[:8]}) is unhealthy: {cause}"
        for alloc in allocs
        if (alloc.deployment_id, alloc.task_group) == (deployment.id, found.group)
        and not alloc.terminal
        and alloc.deployment_status is not None
        and alloc.deployment_status.healthy is False
        and (cause := cause_of(alloc))
    ]
    if is_complete and not unhealthy:
        return found
    line = _progress(state, deployment, group, now_ns)
    return replace(found, lines=(*found.lines, *unhealthy[:UNHEALTHY_MAX], line))


def _progress(state: State, deployment: Deployment, group: GroupDeployment, now_ns: int) -> str:
    short = deployment.id[:8]
    if deployment.status == DeploymentStatus.PAUSED:
        return f"Its deployment is paused; `encamp deployment resume {short}` resumes it."
    healthy = f"{group.healthy_allocs} of {group.desired_total} healthy"
    if group.desired_canaries and not group.promoted:
        if deployment.is_promotable:
            return f"Its canaries are healthy and wait to be promoted: `encamp deployment promote {short}`."
        healthy = f"{group.healthy_allocs} of {group.desired_canaries} canaries healthy"
        if group.healthy_allocs >= group.desired_canaries:
            return f"Its deployment is in progress: {healthy}."
    by_ns = group.require_progress_by_ns
    deadline = f" Without progress it fails {_when(state, by_ns, now_ns)}." if by_ns else ""
    return f"Its deployment is in progress: {healthy}.{deadline}"
