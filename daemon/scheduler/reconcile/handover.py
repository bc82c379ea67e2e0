"""When a route moves to another group, the old instances serve it until that group is available. Pure."""

from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.route_changes import handover_obstacle, successor_groups
from daemon.model.scheduling.disruption import Availability, Disruption
from daemon.scheduler.reconcile.facts import GroupFacts, JobFacts


class Handover:
    """For one pass over the allocations of one group."""

    def __init__(self, job: JobFacts) -> None:
        self._job = job
        #: by job version.
        self._lacking: dict[int, int] = {}

    def lacking(self, alloc: Allocation) -> int:
        """How many available instances are missing in the groups that take over the allocation's routes."""
        if alloc.job_version not in self._lacking:
            old = self._job.versions.get(alloc.job_version)
            has_budget = alloc.task_group in self._job.input.for_updates
            successors = self._successors(old, alloc.task_group) if old is not None and has_budget else []
            gaps = (self._gap(group, alloc) for group in successors)
            self._lacking[alloc.job_version] = max([0, *gaps])
        return self._lacking[alloc.job_version]

    def staying(self, at: GroupFacts, outdated: list[Allocation]) -> set[str]:
        """The ids of the instances that must not be updated yet, in a group that remains in the job."""
        needed = [alloc for alloc in outdated if self.lacking(alloc)]
        if not needed or at.group.update is None or not at.group.update.max_parallel:
            return set()
        if at.deployment.open:
            # some are updated anyway, because the successor may be a proxy that needs them to become healthy
            limit = min(max(1, at.group.count - at.group.update.max_parallel), self.lacking(needed[0]))
            working = [alloc for alloc in needed if at.pacing.status(alloc) is not Availability.FAILING]
            needed = sorted(working, key=at.pacing.is_serving)[-limit:]
        if needed:
            at.pacing.hold(Disruption.HANDOVER)
        return {alloc.id for alloc in needed}

    def _successors(self, old: Job, name: str) -> list[TaskGroup]:
        group = old.group(name)
        if group is None or handover_obstacle(old, group, self._job.job):
            return []
        return successor_groups(old, name, self._job.job)

    def _gap(self, successor: TaskGroup, predecessor: Allocation) -> int:
        availability = self._job.input.for_updates.get(successor.name)
        if availability is None or successor.update is None or not successor.update.max_parallel:
            return 0
        # instances that the successor had before do not have the routes
        newer = (alloc for alloc in self._job.input.allocs if alloc.job_version > predecessor.job_version)
        available = sum(availability.instances.get(alloc.id) is Availability.AVAILABLE for alloc in newer)
        return availability.wanted - available
