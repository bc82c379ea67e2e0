"""DeploymentDelta: what one log entry changes in the counters and deadlines of deployments. Pure.

Theory: the changes are written once, at the end of the entry. Counters grow with what was really stored: one addition
per block or changed row. The deadlines of all groups start with the deployment's first placement. When an allocation
becomes healthy, its group's deadline moves to that time plus the progress deadline. That time is never later than the
entry's time, because a node's clock may be wrong. A healthy allocation counts only while it exists: its replacement
must become healthy itself, and gets time for that. In a system job, nothing replaces an allocation that was lost with
its node, so it continues to count. Deployments that have ended do not change.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocHealth
from daemon.model.enums import ClientStatus, DeploymentStatus
from daemon.model.releases.deployment import Deployment, GroupDeployment


@dataclass
class _Group:
    placed: int = 0
    healthy: int = 0
    unhealthy: int = 0
    canaries: list[str] = field(default_factory=list)
    #: when the last allocation became healthy.
    healthy_at_ns: int = 0


class DeploymentDelta:
    """What to add, per deployment and group."""

    def __init__(self) -> None:
        self.added: dict[str, dict[str, _Group]] = {}

    def placed(self, deployment_id: str, group: str, count: int, canaries: Iterable[str] = ()) -> None:
        """Allocations joined a deployment."""
        found = self._group(deployment_id, group)
        found.placed += count
        found.canaries.extend(canaries)

    def new_row(self, alloc: Allocation, *, may_end: bool = False) -> None:
        """One allocation was placed. `may_end`: it is not replaced when it completes."""
        if alloc.deployment_id:
            canary = alloc.deployment_status is not None and alloc.deployment_status.canary
            self.placed(alloc.deployment_id, alloc.task_group, 1, (alloc.id,) if canary else ())
            self._judged(alloc, None)
            self._moved(0, alloc, may_end=may_end, is_news=True)

    def changed_row(self, before: Allocation, after: Allocation, *, may_end: bool = False) -> None:
        """One allocation changed: it joined a deployment, its health changed, or it was replaced."""
        if not after.deployment_id:
            return
        if before.deployment_id != after.deployment_id:
            self.new_row(after, may_end=may_end)
        else:
            is_news = before.deployment_status is not after.deployment_status
            self._judged(after, before.deployment_status)
            self._moved(_counts(before, may_end), after, may_end=may_end, is_news=is_news)

    def _moved(self, before: int, after: Allocation, *, may_end: bool, is_news: bool) -> None:
        """Count it as healthy, or no longer so. `is_news`: its health was reported just now."""
        change = _counts(after, may_end) - before
        if not change:
            return
        found, health = self._group(after.deployment_id, after.task_group), after.deployment_status
        at_ns = health.timestamp_ns if change > 0 and is_news and health is not None else after.modify_time_ns
        found.healthy += change
        found.healthy_at_ns = max(found.healthy_at_ns, at_ns)

    def _judged(self, alloc: Allocation, before: AllocHealth | None) -> None:
        was = before.healthy if before is not None else None
        health = alloc.deployment_status
        if health is None or health.healthy is None or health.healthy == was or alloc.next_allocation:
            return
        found = self._group(alloc.deployment_id, alloc.task_group)
        if health.healthy:
            found.unhealthy -= was is False
        else:
            found.unhealthy += 1

    def _group(self, deployment_id: str, group: str) -> _Group:
        groups = self.added.setdefault(deployment_id, {})
        found = groups.get(group)
        if found is None:
            found = groups[group] = _Group()
        return found


def _counts(alloc: Allocation, may_end: bool) -> int:
    """1 for a healthy allocation that needs no replacement, else 0."""
    health = alloc.deployment_status
    if health is None or health.healthy is not True or alloc.next_allocation:
        return 0
    return int(alloc.client_status != ClientStatus.FAILED if may_end else not alloc.terminal)


def counted(row: Deployment, added: dict[str, _Group], now_ns: int) -> Deployment:
    """The deployment with an entry's counts added and its deadlines moved."""
    running = row.status == DeploymentStatus.RUNNING
    starts = running and any(group.placed for group in added.values())
    groups: dict[str, GroupDeployment] = {}
    for name, group in row.task_groups.items():
        found = added.get(name) or _Group()
        by_ns, deadline_ns = group.require_progress_by_ns, group.progress_deadline_ns
        if deadline_ns and running and found.healthy_at_ns:
            by_ns = max(by_ns, min(found.healthy_at_ns, now_ns) + deadline_ns)
        if deadline_ns and starts and not by_ns and not group.waiting:
            by_ns = now_ns + deadline_ns
        known = set(group.placed_canaries)
        fresh = tuple(id_ for id_ in found.canaries if id_ not in known)
        groups[name] = replace(
            group,
            placed_allocs=group.placed_allocs + found.placed,
            healthy_allocs=max(0, group.healthy_allocs + found.healthy),
            unhealthy_allocs=max(0, group.unhealthy_allocs + found.unhealthy),
            placed_canaries=(*group.placed_canaries, *fresh),
            require_progress_by_ns=by_ns,
        )
    return replace(row, task_groups=groups)


def restarted(row: Deployment, now_ns: int, names: Iterable[str] | None = None) -> Deployment:
    """The deployment with new deadlines for these groups (None: all), if it has placed anything yet."""
    chosen = set(row.task_groups if names is None else names)
    begun = any(group.placed_allocs for group in row.task_groups.values())
    groups = {
        name: replace(group, require_progress_by_ns=now_ns + group.progress_deadline_ns)
        if name in chosen and begun and group.progress_deadline_ns
        else group
        for name, group in row.task_groups.items()
    }
    return replace(row, task_groups=groups)


def stopped(row: Deployment) -> Deployment:
    """The deployment without any deadline."""
    groups = {name: replace(group, require_progress_by_ns=0) for name, group in row.task_groups.items()}
    return replace(row, task_groups=groups)
