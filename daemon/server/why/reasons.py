"""The reasons that `job why` gives: deployments, failing checks, lost or quarantined nodes, max_running. Pure."""

import heapq
import shlex
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from msgspec.structs import replace

from daemon.api.jobs import GroupWhy
from daemon.fleet.deltas import DISK_FULL, STATE_WORDS, state_of
from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus, EvalStatus, JobStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.service import Health
from daemon.model.node import Node
from daemon.model.releases.deployment import Deployment, GroupDeployment
from daemon.model.runs.job_kinds import is_system
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scopes import ALL
from daemon.model.wording import many
from daemon.scheduler.reconcile.run_limits import finished_and_active
from daemon.server.controllers.deployments.fail_fast import cause_of
from daemon.server.controllers.deployments.migrations import (
    with_migrations_deadlines,
)
from daemon.server.controllers.deployments.rules import finished
from daemon.server.controllers.mass_loss.rules import losses, release_times
from daemon.state.state import State
from plugins.durations import format_duration

#: unhealthy allocations that are named for one group.
UNHEALTHY_MAX = 3


def is_behind(job: Job, allocs: Iterable[AllocOutline], group: str = "") -> bool:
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
        # the allocations of a system job belong to their nodes, and are replaced there
        then = "will update no more nodes" if is_system(job) else "will place no more allocations"
        line = (
            f"The deployment failed with {group.healthy_allocs} of {group.desired_total} healthy, and {then}. "
            f"Run the job again to retry, change it, or use `encamp job revert {shlex.quote(job.id)}`."
        )
        return replace(found, lines=(*found.lines, line))
    if job.has_migrations:
        deployment = with_migrations_deadlines(state, deployment, job, now_ns)
        group = deployment.task_groups[found.group]
    unhealthy = [
        f"{alloc.name} ({alloc.id[:8]}) is unhealthy: {cause}"
        for alloc in allocs
        if (alloc.deployment_id, alloc.task_group) == (deployment.id, found.group)
        and not alloc.terminal
        and alloc.deployment_status is not None
        and alloc.deployment_status.healthy is False
        and (cause := cause_of(job, alloc))
    ]
    if is_complete and not unhealthy and deployment.status != DeploymentStatus.PAUSED:
        return found
    lines = [*found.lines, *unhealthy[:UNHEALTHY_MAX], _progress(state, deployment, group, now_ns)]
    stable = [old.version for old in state.job_versions(*job.key) if old.stable and old.version < job.version]
    if unhealthy and stable:
        revert = shlex.join(["encamp", "job", "revert", job.id, str(max(stable))])
        lines.append(f"`{revert}` returns to the last stable version now.")
    return replace(found, lines=tuple(lines))


def _progress(state: State, deployment: Deployment, group: GroupDeployment, now_ns: int) -> str:
    short = deployment.id[:8]
    if deployment.status == DeploymentStatus.PAUSED:
        return f"The deployment is paused; `encamp deployment resume {short}` resumes it."
    healthy = f"{group.healthy_allocs} of {group.desired_total} healthy"
    if group.desired_canaries and not group.promoted:
        if deployment.is_promotable:
            return f"The canaries are healthy and ready for promotion: `encamp deployment promote {short}`."
        healthy = f"{group.healthy_allocs} of {group.desired_canaries} canaries healthy"
        if group.healthy_allocs >= group.desired_canaries:
            return f"The deployment is in progress: {healthy}."
    by_ns = group.require_progress_by_ns
    deadline = f" Without progress, it will fail {_when(state, by_ns, now_ns)}." if by_ns else ""
    return f"The deployment is in progress: {healthy}.{deadline}"


def with_checks(state: State, found: GroupWhy, allocs: Iterable[Allocation]) -> GroupWhy:
    """Add a line for each running allocation of the group that does not answer as it should."""
    lines = []
    for alloc in sorted(allocs, key=lambda alloc: alloc.name):
        if alloc.task_group != found.group or alloc.terminal:
            continue
        bad = [each for each in state.services.of_alloc(alloc.id) if each.status == Health.FAILING]
        if bad:
            names = ", ".join(sorted({each.service_name for each in bad}))
            lines.append(
                f"{alloc.name} ({alloc.id[:8]} on {alloc.node_name or alloc.node_id[:8]}) is running, but the "
                f"checks of {names} are failing; `encamp alloc checks {alloc.id[:8]}` shows their results"
            )
    return replace(found, lines=(*found.lines, *lines)) if lines else found


def with_held(state: State, job: Job, found: GroupWhy, allocs: Iterable[Allocation]) -> GroupWhy:
    """Allocations on held nodes do not count as running. Add until when they wait for a replacement."""
    held = {node.id for id_ in {a.node_id for a in allocs} if (node := state.node(id_)) and node.held}
    mine = [a for a in allocs if a.task_group == found.group and a.node_id in held and not a.terminal]
    if not mine:
        return found
    running = sum(alloc.all_run for alloc in mine)
    if is_system(job):
        # there is no replacement elsewhere
        return replace(found, running=found.running - running, desired=found.desired - len(mine))
    lost = losses(state.nodes(), state.time_ns)
    due = release_times(lost, state.scheduler_config.mass_loss_share_percent, state.time_ns)
    until_ns = state.calendar.day_ns(max(due[alloc.node_id] for alloc in mine))
    line = (
        f"{found.running - running} of {found.desired} running. Replacing {many(len(mine), 'allocation')} "
        "is delayed until "
        f"{datetime.fromtimestamp(until_ns // NS_PER_S, UTC):%Y-%m-%dT%H:%M:%SZ} at the latest, because "
        f"{lost.gone} of {lost.nodes} nodes were lost at once; allocations on nodes that reconnect by then keep "
        f"running. `encamp job eval {shlex.quote(job.id)}` replaces them now."
    )
    return replace(
        found,
        running=found.running - running,
        missing=found.missing + running,
        lines=(line, *found.lines),
    )


_NAMED = 3
#: failures of other jobs that are older say little about the present one.
_SUSPICION_NS = 300 * NS_PER_S


def quarantine_lines(
    state: State, job: Job, metric: AllocMetric | None, allocs: Iterable[Allocation], now_ns: int
) -> list[str]:
    """Lines for a group with trouble: nodes in quarantine, and suspicious nodes on which the job failed."""
    lines: list[str] = []
    if metric is not None and metric.nodes_not_ready.get("quarantined"):
        out = [node for node in state.nodes() if node.quarantined and job.node_pool in (ALL, node.node_pool)]
        lines.extend(_out(state, node) for node in sorted(out, key=lambda node: node.id)[:_NAMED])
    failed = sorted({alloc.node_id for alloc in allocs if alloc.client_status == ClientStatus.FAILED})
    suspicious = [
        node
        for node in map(state.node, failed)
        if node is not None and node.quarantine is not None and node.quarantine.held_back
        if now_ns - node.quarantine.since_ns < _SUSPICION_NS
    ]
    return [*lines, *(_suspicious(state, node) for node in suspicious[:_NAMED])]


def disk_lines(state: State, job: Job, metric: AllocMetric | None) -> list[str]:
    """A few of the nodes that a placement has left out because of their full disks."""
    if metric is None or STATE_WORDS[DISK_FULL] not in metric.nodes_not_ready:
        return []
    full = (
        f"node {_name(node)} accepts no new allocations: {node.disk_problem}"
        for node in state.nodes()
        if state_of(node) == DISK_FULL and job.node_pool in (ALL, node.node_pool)
    )
    return heapq.nsmallest(_NAMED, full)


def driver_lines(state: State, job: Job, group: str, metric: AllocMetric | None) -> list[str]:
    """Why drivers that the group needs are missing or unhealthy, for a few of the nodes."""
    found = job.group(group)
    if metric is None or found is None:
        return []
    lines = []
    for driver in sorted({task.driver for task in found.tasks}):
        if metric.constraint_filtered.keys().isdisjoint(
            (f"driver {driver} unhealthy", f"missing driver {driver}")
        ):
            continue
        nodes = (each for each in state.nodes() if job.node_pool in (ALL, each.node_pool))
        lacking = (
            (not info.detected, node.id, f"driver {driver} on node {_name(node)}: {info.health_description}")
            for node in nodes
            if (info := node.drivers.get(driver)) is not None and not info.healthy and info.health_description
        )
        lines += [line for _, _, line in heapq.nsmallest(_NAMED, lacking)]
    return lines[:_NAMED]


def _out(state: State, node: Node) -> str:
    assert node.quarantine is not None
    return (
        f"node {_name(node)} has been quarantined since {_since(state, node)}: {node.quarantine.reason}; "
        f"`encamp node eligibility -enable {node.id[:8]}` ends the quarantine"
    )


def _suspicious(state: State, node: Node) -> str:
    assert node.quarantine is not None
    return (
        f"node {_name(node)}, at {_since(state, node)}: {node.quarantine.reason}; the node is not quarantined: "
        f"{node.quarantine.held_back}"
    )


def _since(state: State, node: Node) -> str:
    """When the reason was written; everything that it counts had happened by then."""
    assert node.quarantine is not None
    day_ns = state.calendar.day_ns(node.quarantine.since_ns)
    return f"{datetime.fromtimestamp(day_ns // NS_PER_S, UTC):%Y-%m-%dT%H:%M:%SZ}"


def _name(node: Node) -> str:
    return f'"{node.name}"' if node.name else node.id[:8]


def queued_reason(state: State, job: Job) -> str:
    """The text for a launched job that has not begun; "" when it has, or when nothing limits it."""
    if not job.parent_id or job.run is not None or job.stop or job.status != JobStatus.PENDING:
        return ""
    parent = state.job(job.namespace, job.parent_id)
    if (parent is not None and not parent.max_running) or not _not_begun(state, job):
        return ""
    if parent is None:
        return f"queued behind other launches of the purged job {job.parent_id}."
    running, waiting = _launches(state, parent)
    mine = (-job.priority, job.create_index)
    ahead = sum(1 for each in waiting if (-each.priority, each.create_index) < mine)
    return (
        f"queued: {parent.id} has {running} (max_running is {parent.max_running}), and "
        f"{ahead} queued ahead of this one."
    )


def of_launches(state: State, parent: Job) -> str:
    """The text for a job that does not run itself: what its launches do."""
    running, waiting = _launches(state, parent)
    kind = "stopped" if parent.stop else "periodic" if parent.periodic is not None else "parameterized"
    queued = f", {len(waiting)} queued" if waiting else ""
    limit = f" (max_running is {parent.max_running})" if waiting and parent.max_running else ""
    return f"the job is {kind}, with {running}{queued}{limit}{_due(state, parent)}."


def _due(state: State, parent: Job) -> str:
    row = state.launches(*parent.key)
    if parent.periodic is None or parent.stop or row is None or not row.next_ns:
        return ""
    return f"; the next launch is due at {datetime.fromtimestamp(row.next_ns // NS_PER_S, UTC):%Y-%m-%dT%H:%M:%SZ}"


def _launches(state: State, parent: Job) -> tuple[str, list[Job]]:
    """A text about the launches that count towards max_running, and the launches that have not begun."""
    found = state.children(parent.namespace, parent.id)
    launched = [] if found is None else [state.job(parent.namespace, id_) for id_ in found.ids]
    live = [each for each in launched if each is not None and each.status != JobStatus.DEAD]
    pending = [each for each in live if each.status == JobStatus.PENDING]
    waiting = [each for each in pending if _not_begun(state, each)]
    running, blocked = len(live) - len(pending), len(pending) - len(waiting)
    text = "1 launch running" if running == 1 else f"{running} launches running"
    return text + (f", {blocked} waiting for placement" if blocked else ""), waiting


def _not_begun(state: State, job: Job) -> bool:
    return all(e.status == EvalStatus.PENDING for e in state.evals_by_job(*job.key)) and not any(
        True for _ in state.allocs_by_job(*job.key)
    )


def limit_lines(job: Job, group: TaskGroup, allocs: Sequence[Allocation]) -> list[str]:
    """A line for a group in which only some may run at once. Those that failed for good count as finished."""
    if not group.max_running:
        return []
    done, busy = finished_and_active(job, group, tuple(allocs))
    left = group.count - len(done) - len(busy)
    if left <= 0 or len(busy) < group.max_running:
        return []
    return [f"{many(left, 'allocation')} queued: max_running allows {group.max_running} at a time."]
