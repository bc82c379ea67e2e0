"""Reconciler for service and batch jobs: compares a job with its allocations and says what must change. Pure.

Theory: allocations that the job no longer asks for stop. Each group of the job is compared with its allocations
(group_pass.py).

Not here: which node takes a placement (place.py), and what a deployment permits (deployments.py).
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.plan import EvalInput, NodeView
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.reconcile.classify import node_lost
from daemon.scheduler.reconcile.decision import GroupDecision, Stop
from daemon.scheduler.reconcile.deployments import Deployments
from daemon.scheduler.reconcile.facts import JobFacts
from daemon.scheduler.reconcile.group_pass import GroupPass
from daemon.scheduler.reconcile.retiring import keep_until_replaced


@dataclass
class Reconciler:
    """One pass over a job. `serves(alloc, group)`: the allocation can stay on its node as it is."""

    input: EvalInput
    serves: Callable[[Allocation, TaskGroup], bool]

    def __post_init__(self) -> None:
        job = self.input.job
        self.nodes: dict[str, NodeView] = {node.id: node for node in self.input.nodes}
        batch = (self.input.evaluation.type if job is None else job.type) == JobType.BATCH
        self.deployments = Deployments(job, self.input.deployment, batch)
        self.facts = (
            JobFacts(self.input, job, batch, self.nodes, self.deployments, self.serves) if job else None
        )

    def run(self) -> list[GroupDecision]:
        """Decisions for all groups: first those of the job, in order, then removed ones that still have allocations."""
        by_group: dict[str, list[Allocation]] = {}
        for alloc in self.input.allocs:
            by_group.setdefault(alloc.task_group, []).append(alloc)
        decisions = []
        facts = self.facts
        for group in facts.job.task_groups if facts else ():
            allocs = by_group.pop(group.name, [])
            if facts is not None and facts.job.run is not None and allocs and not facts.job.stop:
                decisions.append(_without_repetition(group.name, allocs, self.nodes))
            elif facts is not None and not facts.job.stop and group.count > 0:
                decisions.append(GroupPass(facts, group, allocs).run())
            else:
                decisions.append(self._retire(group.name, allocs))
        replaced = (stop.alloc for decision in decisions for stop in decision.stops if stop.next_allocation)
        settled = {decision.name: decision.settled for decision in decisions}
        if not self.input.regressed_groups and self.deployments.finish(settled, replaced):
            for decision in decisions:
                decision.later.extend(decision.unasked)
        decisions.extend(self._retire(name, allocs) for name, allocs in sorted(by_group.items()))
        return decisions

    def _retire(self, name: str, allocs: list[Allocation]) -> GroupDecision:
        stopped = stop_all(self.input.job, name, allocs, self.nodes)
        return stopped if self.facts is None else keep_until_replaced(self.facts, stopped, allocs)


def _without_repetition(name: str, allocs: list[Allocation], nodes: Mapping[str, NodeView]) -> GroupDecision:
    """A run gets one allocation. Whatever ends that, nothing replaces it."""
    decision = GroupDecision(name)
    for alloc in allocs:
        node = nodes.get(alloc.node_id)
        if alloc.client_terminal or (node is not None and node.held):
            continue
        if node_lost(node):
            decision.stops.append(Stop(alloc, StopReason.NODE_LOST, ClientStatus.LOST))
        elif alloc.desired_transition.migrate and not alloc.server_terminal:
            reason = StopReason.REQUEST if alloc.desired_transition.by_user else StopReason.MIGRATION
            decision.stops.append(Stop(alloc, reason))
    return decision


def _keeps_its_place(alloc: Allocation) -> bool:
    return alloc.client_status is ClientStatus.FAILED and not (alloc.server_terminal or alloc.next_allocation)


def stop_all(
    job: Job | None, name: str, allocs: Iterable[Allocation], nodes: Mapping[str, NodeView]
) -> GroupDecision:
    """Stop all of a group: the job is stopped or gone, the count is 0, or the job no longer has the group."""
    decision = GroupDecision(name)
    if job is None or job.stop:
        why = StopReason.JOB_STOPPED
    else:
        why = StopReason.SURPLUS if job.group(name) else StopReason.GROUP_REMOVED
    for alloc in allocs:
        if alloc.client_terminal:
            # otherwise the next start would wait for its reschedule delay, or find no attempts left
            if job is not None and job.stop and job.type is JobType.SERVICE and _keeps_its_place(alloc):
                decision.stops.append(Stop(alloc, why))
            continue
        if node_lost(nodes.get(alloc.node_id)):
            decision.stops.append(Stop(alloc, StopReason.NODE_LOST, ClientStatus.LOST))
        elif not alloc.server_terminal:
            decision.stops.append(Stop(alloc, why))
    return decision
