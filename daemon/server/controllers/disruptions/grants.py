"""Spends the disruption budget for stops that no plan makes: restarts, and those of volume operations.

Theory: a grant is committed before the node is told, so that all other operations, and a new leader, count the
instance as stopping. While a server cannot read such entries yet, grants stay in this leader's memory.
"""

from collections.abc import Sequence

from daemon.health.availability import Purpose, governing_version, group_availability
from daemon.health.budget import Budget
from daemon.jobspec.updates import relies_on_surge
from daemon.model.alloc import Allocation
from daemon.model.errors import Conflict
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import UpdateStrategy
from daemon.model.scheduling.disruption import Disruption, Grant
from daemon.server.context import ServerContext
from daemon.server.controllers.disruptions.waits import Waits
from daemon.state.commands import DisruptionGrant


class Grants:
    """Grants stops against the disruption budget. One per leader."""

    def __init__(self, context: ServerContext, waits: Waits) -> None:
        self._context = context
        self.waits = waits

    def restart_budget(self, job: Job, group: TaskGroup) -> Budget:
        """A group's budget for restarts."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        budget = Budget(group_availability(state, job, group, Purpose.RESTART, now_ns))
        if job.ends(group):
            # instances that have completed, or that wait for their turn, are no gaps
            budget.wanted = budget.counts.total()
        return budget

    async def grant(self, allocs: Sequence[Allocation]) -> bool:
        """Count allocations of one namespace as stopping. Nothing may be awaited between the decision and this call.

        Returns False if another operation has come first, so that the budget must be asked again.
        """
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        if not allocs:
            return True
        grants: dict[str, dict[str, Grant]] = {}
        for alloc in allocs:
            grants.setdefault(alloc.job_id, {})[alloc.id] = Grant.of(alloc, now_ns)
        command = DisruptionGrant(
            time_ns=now_ns, namespace=allocs[0].namespace, grants=grants, budget_index=state.index
        )
        try:
            await self._context.propose(command)
        except Conflict:
            return False
        return True

    async def for_template(self, alloc_id: str) -> bool:
        """Whether an allocation may restart now for a changed template with `rolling`."""
        state = self._context.state
        alloc = state.alloc(alloc_id)
        if alloc is None or (job := state.job(alloc.namespace, alloc.job_id)) is None:
            return True
        job = governing_version(state, job, alloc)
        if (group := job.group(alloc.task_group)) is None:
            return False
        max_parallel = (group.update or UpdateStrategy()).max_parallel
        if not max_parallel:
            return True
        if relies_on_surge(job, group):
            # that max_parallel is meant for deployments, which start other instances first
            max_parallel = 1
        if self.restart_budget(job, group).may_stop(alloc, max_parallel):
            return await self.grant([alloc])
        self.waits.note(job.key, group.name, Disruption.TEMPLATE, self._context.clock.now_ns())
        return False
