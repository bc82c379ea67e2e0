"""Decides what to do about one deployment now. Pure.

Theory: level-triggered. The rules check the state of a deployment, never the last event. So a missed check costs only
time; and once the effect is in the state, the same check finds nothing to do. The deadline depends only on the leader's
clock: it expires whether or not the allocations report.

Allocations that are unhealthy or have failed are replaced as long as their group's reschedule policy allows it. The
deployment ends when an unhealthy allocation cannot be replaced, when one is unhealthy in a group without a progress
deadline, or when tasks keep failing (fail_fast.py). An allocation that was healthy before it failed only needs a
replacement: the deployment continues, unless its replacements fail in the same way. If it gets none, the deployment
fails when the rest is done.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from msgspec.structs import replace

from daemon.health.conditions import condition_in
from daemon.health.regressions import Regression
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus, JobType
from daemon.model.job import Job
from daemon.model.monitoring.condition import CRASH_SETTLE_NS, Cause
from daemon.model.networking.route_changes import successor_groups
from daemon.model.releases.deployment import Deployment, GroupDeployment
from daemon.scheduler.reconcile.reschedule import due_at_ns
from daemon.server.controllers.deployments.fail_fast import hopeless_allocs, why_unhealthy
from daemon.server.controllers.deployments.migrations import stopped_migration


@dataclass(frozen=True)
class Fail:
    """The deployment has failed. `revert`: take the job back to its newest stable version."""

    description: str
    revert: bool
    #: the group that has failed, perhaps not by the fault of its version; "": nobody need ask whose fault it is.
    group: str = field(default="", compare=False)


@dataclass(frozen=True)
class Promote:
    """All canaries are healthy, and their groups promote automatically."""


@dataclass(frozen=True)
class Replace:
    """These allocations may be replaced although their deployment is active."""

    alloc_ids: tuple[str, ...]


Effect = Fail | Promote | Replace


def judge(row: Deployment, job: Job | None, allocs: Iterable[Allocation], now_ns: int) -> Effect | None:
    """The next action, if any. `allocs`: the deployment's allocations, which may be missing unless `needs_allocs`."""
    if not row.active:
        return None
    mine = list(allocs)
    failed = (
        _stopped_migration(row, job, mine)
        or _unreplaceable_failure(row, job, mine)
        or _fails_fast(row, job, mine)
        or _cannot_complete(row, job, mine)
        or _deadline_failure(row, job, mine, now_ns)
    )
    if failed is not None:
        return failed
    again = tuple(alloc.id for alloc in mine if _needs_replacement(alloc))
    if again:
        return Replace(again)
    return Promote() if _promotes_itself(row, mine) else None


def needs_allocs(row: Deployment) -> bool:
    """True when the counters say that `judge` must see the allocations."""
    return any(group.unhealthy_allocs for group in row.task_groups.values()) or _all_canaries_counted(row)


def is_due(row: Deployment, now_ns: int) -> bool:
    """True when a progress deadline of the deployment has passed."""
    return any(0 < group.require_progress_by_ns <= now_ns for group in row.task_groups.values())


def may_act(row: Deployment, now_ns: int) -> bool:
    """False when the counters and deadlines show that there is nothing to do."""
    return needs_allocs(row) or is_due(row, now_ns)


def next_deadline_ns(row: Deployment) -> int:
    """The first progress deadline; 0: there is none."""
    groups = row.task_groups.values()
    return min(
        (group.require_progress_by_ns for group in groups if group.require_progress_by_ns > 0), default=0
    )


def with_successors_deadlines(row: Deployment, old: Job, new: Job) -> Deployment:
    """Extend each group's progress deadline to those of the groups that take over its routes: it waits for them."""
    groups = dict(row.task_groups)
    for name, group in row.task_groups.items():
        by_ns = group.require_progress_by_ns
        if not by_ns:
            continue
        for successor in successor_groups(old, name, new):
            if successor.name in row.task_groups:
                by_ns = max(by_ns, row.task_groups[successor.name].require_progress_by_ns)
        groups[name] = replace(group, require_progress_by_ns=by_ns)
    return replace(row, task_groups=groups)


def finished(group: GroupDeployment) -> bool:
    """True when the group has all that it asked for."""
    waits = group.desired_canaries > 0 and not group.promoted
    return not waits and group.healthy_allocs >= group.desired_total


def _in_trouble(alloc: Allocation) -> bool:
    """Unhealthy or failed, and neither stopped nor replaced."""
    bad = _healthy(alloc) is False or alloc.client_status == ClientStatus.FAILED
    return bad and not alloc.server_terminal and not alloc.next_allocation


def _needs_replacement(alloc: Allocation) -> bool:
    """Whether it needs a replacement that has not been asked for yet."""
    asked = alloc.desired_transition
    return _in_trouble(alloc) and not (asked.reschedule or asked.force_reschedule)


def _stopped_migration(row: Deployment, job: Job | None, allocs: list[Allocation]) -> Fail | None:
    alloc = stopped_migration(job, allocs) if job is not None else None
    if alloc is None or alloc.task_group not in row.task_groups:
        return None
    words = f"group {alloc.task_group!r}: allocation {alloc.id[:8]} was stopped before it had completed"
    return Fail(words, row.task_groups[alloc.task_group].auto_revert, alloc.task_group)


def _no_replacement(job: Job | None) -> str:
    """The end of a sentence about an allocation. A Compose file has no reschedule policy, but `restart`."""
    if job is not None and job.is_project:
        return "is not started again"
    return "its reschedule policy allows no further replacement"


def _unreplaceable_failure(row: Deployment, job: Job | None, allocs: list[Allocation]) -> Fail | None:
    """The failure for an unhealthy allocation that cannot be replaced, or whose group has no progress deadline."""
    for alloc in allocs:
        group = row.task_groups.get(alloc.task_group)
        if group is None or not _in_trouble(alloc) or _healthy(alloc):
            continue
        what = (
            f"group {alloc.task_group!r}: allocation {alloc.id[:8]} is unhealthy{why_unhealthy(job, [alloc])}"
        )
        spec = job.group(alloc.task_group) if job is not None else None
        policy = spec.reschedule_policy if spec is not None else None
        is_last_attempt = policy is None or due_at_ns(alloc, policy) is None
        if spec is not None and spec.once and (is_last_attempt or not group.progress_deadline_ns):
            return Fail(_unfinished_migration(job, alloc), group.auto_revert, alloc.task_group)
        if not group.progress_deadline_ns:
            return Fail(f"{what}, and progress_deadline is 0", group.auto_revert, alloc.task_group)
        if alloc.desired_transition.reschedule:
            continue
        if is_last_attempt:
            return Fail(f"{what}, and {_no_replacement(job)}", group.auto_revert, alloc.task_group)
    return None


def _unfinished_migration(job: Job | None, alloc: Allocation) -> str:
    # its node calls it unhealthy a moment before it reports the failure
    has_failed = alloc.client_terminal or condition_in(job, alloc).cause in (Cause.CRASH, Cause.SETUP)
    ending = "has failed" if has_failed else "has not completed in time, and is left running"
    return f"group {alloc.task_group!r}: allocation {alloc.id[:8]} {ending}{why_unhealthy(job, [alloc])}"


def _fails_fast(row: Deployment, job: Job | None, allocs: list[Allocation]) -> Fail | None:
    """Tasks that fail in a way that waiting does not repair."""
    if job is None:
        return None
    reverting_groups = {name for name, group in row.task_groups.items() if group.auto_revert}
    deployed = [alloc for alloc in allocs if alloc.task_group in row.task_groups]
    for alloc, why in hopeless_allocs(job, deployed, reverting_groups):
        return Fail(
            f"group {alloc.task_group!r}: {why}", alloc.task_group in reverting_groups, alloc.task_group
        )
    return None


def failed_for_good(job: Job | None, allocs: list[Allocation]) -> list[Allocation]:
    """Those that were healthy, have failed, and get no replacement from their reschedule policy."""
    found = []
    for alloc in allocs:
        if job is None or not (_healthy(alloc) and _in_trouble(alloc)):
            continue
        group = job.group(alloc.task_group)
        if group is None or group.reschedule_policy is None or alloc.desired_transition.force_reschedule:
            continue
        if due_at_ns(alloc, group.reschedule_policy) is None:
            found.append(alloc)
    return found


def _cannot_complete(row: Deployment, job: Job | None, allocs: list[Allocation]) -> Fail | None:
    """The failure for a deployment that lacks only allocations which have failed for good."""
    if row.status != DeploymentStatus.RUNNING or job is None or job.type is not JobType.SERVICE:
        return None
    lacking = {name: group.desired_total - group.healthy_allocs for name, group in row.task_groups.items()}
    failed = [alloc for alloc in failed_for_good(job, allocs) if lacking.get(alloc.task_group, 0) > 0]
    counts = Counter(alloc.task_group for alloc in failed)
    if not failed or any(count > counts[name] for name, count in lacking.items()):
        return None
    alloc = failed[0]
    words = (
        f"group {alloc.task_group!r}: allocation {alloc.id[:8]} has failed{why_unhealthy(job, [alloc])}, "
        f"and {_no_replacement(job)}"
    )
    return Fail(words, any(row.task_groups[name].auto_revert for name in counts), alloc.task_group)


def _deadline_failure(row: Deployment, job: Job | None, allocs: list[Allocation], now_ns: int) -> Fail | None:
    """The failure for the first progress deadline that has passed, if any."""
    if row.status != DeploymentStatus.RUNNING:
        return None
    late = {
        name: group
        for name, group in row.task_groups.items()
        if 0 < group.require_progress_by_ns <= now_ns and _owes_progress(group)
    }
    if not late:
        return None
    name = min(late, key=lambda name: (late[name].require_progress_by_ns, name))
    group = late[name]
    seconds = group.progress_deadline_ns / NS_PER_S
    if group.desired_canaries and not group.promoted:
        missing = f"{group.healthy_allocs} of {group.desired_canaries} canaries are healthy"
    else:
        missing = f"{group.healthy_allocs} of {group.desired_total} allocations are healthy"
    words = f"group {name!r}: no progress within its progress_deadline of {seconds:g} s, {missing}"
    words += why_unhealthy(job, (alloc for alloc in allocs if alloc.task_group == name))
    return Fail(words, any(group.auto_revert for group in late.values()), name)


def _owes_progress(group: GroupDeployment) -> bool:
    """False when the group is finished, when only a promotion is missing, or when it waits for another."""
    if group.waiting:
        return False
    if group.desired_canaries and not group.promoted:
        return group.healthy_allocs < group.desired_canaries
    return not finished(group)


def _all_canaries_counted(row: Deployment) -> bool:
    """True when the counters allow the deployment to promote itself."""
    if row.status != DeploymentStatus.RUNNING:
        return False
    waiting = [group for group in row.task_groups.values() if group.desired_canaries and not group.promoted]
    return bool(waiting) and all(
        group.auto_promote and group.healthy_allocs >= group.desired_canaries for group in waiting
    )


def _promotes_itself(row: Deployment, allocs: list[Allocation]) -> bool:
    """True when every group with canaries promotes automatically, and all of its canaries are healthy."""
    if not _all_canaries_counted(row):
        return False
    for name, group in row.task_groups.items():
        if not group.desired_canaries or group.promoted:
            continue
        ids = set(group.placed_canaries)
        canaries = [alloc for alloc in allocs if alloc.id in ids and not alloc.terminal]
        if len(canaries) < group.desired_canaries or not all(_healthy(alloc) for alloc in canaries):
            return False
        ever_placed = [alloc for alloc in allocs if alloc.id in ids and alloc.task_group == name]
        if any(_in_trouble(alloc) for alloc in ever_placed):
            return False
    return True


def _healthy(alloc: Allocation) -> bool | None:
    return alloc.deployment_status.healthy if alloc.deployment_status is not None else None


def hanging_canary(row: Deployment, hanging: frozenset[str]) -> Fail | None:
    """The failure for a canary that passes its checks but responds to no request. `hanging`: allocation ids."""
    for name, group in row.task_groups.items():
        if found := hanging.intersection(group.placed_canaries):
            return Fail(
                f"group {name!r}: the canary {min(found)[:8]} responds to no request", group.auto_revert, name
            )
    return None


def lasting_regression(row: Deployment, found: Iterable[Regression], waited_s: float) -> Fail | None:
    """The failure for an instance that has held back the deployment for too long."""
    for each in found:
        limit_s = each.healthy_deadline_ns / NS_PER_S
        # the time for which it must run after a crash may be longer than its deadline
        settle_s = CRASH_SETTLE_NS / NS_PER_S if each.is_settling else 0
        if min(waited_s, each.since_clone_s) >= limit_s + settle_s:
            words = (
                f"group {each.group!r}: allocation {each.alloc_id[:8]} is unavailable, and has not recovered "
                f"within its healthy_deadline of {limit_s:g} s"
            )
            return Fail(words, row.task_groups[each.group].auto_revert, each.group)
    return None
