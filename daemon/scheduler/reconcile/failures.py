"""Decides which of the ended allocations are replaced now, which later, and which keep their place. Pure.

Theory: a failed allocation keeps its place until its reschedule policy replaces it. If it belongs to an active
deployment, it is replaced only when the deployment watcher has asked for it. A changed spec ends the wait: what failed
under the old spec starts again at once, unless the deployment holds new work back.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import TaskGroup
from daemon.model.runs.completion import stays_complete
from daemon.scheduler.reconcile import reschedule
from daemon.scheduler.reconcile.deployments import DeploymentLimits


@dataclass
class Ended:
    """What happens to a group's ended allocations."""

    #: allocations that keep their place, including running ones.
    kept: list[Allocation] = field(default_factory=list)
    now: list[Allocation] = field(default_factory=list)
    #: failed under an older spec; they start again under the newest.
    renew: list[Allocation] = field(default_factory=list)
    #: failing or failed, while surplus instances wait for them.
    repair: list[Allocation] = field(default_factory=list)
    later: list[tuple[int, Allocation]] = field(default_factory=list)
    #: failed in an active deployment, with the time at which their policy would replace them. If the deployment ends
    #: with this pass, nothing else asks for their replacement.
    unasked: list[tuple[int, Allocation]] = field(default_factory=list)


@dataclass
class Failures:
    """The facts that all allocations of a pass share."""

    now_ns: int
    eval_id: str
    batch: bool
    #: whether an allocation may start again after a failure; and whether it does so although it still runs.
    changed: Callable[[Allocation], bool]
    begins_anew: Callable[[Allocation], bool]

    def split(
        self, group: TaskGroup, deployment: DeploymentLimits, allocs: list[Allocation], *, renewing: bool
    ) -> Ended:
        """Sort the allocations. `renewing`: failures under an older spec may start again."""
        ended = Ended()
        for alloc in allocs:
            if renewing and not alloc.terminal and self.begins_anew(alloc):
                ended.renew.append(alloc)
            elif not alloc.client_terminal or alloc.server_terminal:
                ended.kept.append(alloc)
            elif alloc.next_allocation and not alloc.away_since_ns:
                continue
            elif alloc.client_status == ClientStatus.FAILED:
                if renewing and not self.batch and self.changed(alloc):
                    ended.renew.append(alloc)
                else:
                    self._failed(group, deployment, alloc, ended)
            elif stays_complete(group, alloc):
                (ended.renew if renewing and self.changed(alloc) else ended.kept).append(alloc)
            elif (self.batch or group.once) and alloc.client_status == ClientStatus.COMPLETE:
                ended.kept.append(alloc)
        return ended

    def renew_late(self, ended: Ended, untainted: list[Allocation]) -> list[Allocation]:
        """Let failures under an older spec start again after all. Returns `untainted` without them."""
        if self.batch:
            return untainted
        late = {
            alloc.id: alloc
            for alloc in (*untainted, *ended.now)
            if alloc.client_status == ClientStatus.FAILED
            and not alloc.server_terminal
            and self.changed(alloc)
        }
        ended.renew.extend(late.values())
        ended.now = [alloc for alloc in ended.now if alloc.id not in late]
        ended.later = [(due, alloc) for due, alloc in ended.later if alloc.id not in late]
        ended.unasked = [(due, alloc) for due, alloc in ended.unasked if alloc.id not in late]
        return [alloc for alloc in untainted if alloc.id not in late]

    def _failed(
        self, group: TaskGroup, deployment: DeploymentLimits, alloc: Allocation, ended: Ended
    ) -> None:
        due = self._due(group, deployment, alloc)
        if due is not None and self._is_now(alloc, due):
            ended.now.append(alloc)
            return
        ended.kept.append(alloc)
        if alloc.followup_eval_id:
            return
        if due is not None:
            ended.later.append((due, alloc))
        elif deployment.of_active(alloc) and group.reschedule_policy is not None:
            by_policy = reschedule.due_at_ns(alloc, group.reschedule_policy)
            if by_policy is not None:
                ended.unasked.append((by_policy, alloc))

    def _due(self, group: TaskGroup, deployment: DeploymentLimits, alloc: Allocation) -> int | None:
        policy, asked = group.reschedule_policy, alloc.desired_transition
        if policy is None:
            return None
        if (forced_at_ns := reschedule.forced_at_ns(group, alloc)) is not None:
            return max(self.now_ns, forced_at_ns)
        if deployment.of_active(alloc) and not asked.reschedule:
            return None
        return reschedule.due_at_ns(alloc, policy)

    def _is_now(self, alloc: Allocation, due: int) -> bool:
        mine = bool(alloc.followup_eval_id) and alloc.followup_eval_id == self.eval_id
        return mine or due - self.now_ns <= reschedule.WINDOW_NS
