"""Routes of a system job that move to other nodes or another group: the old instances serve meanwhile. Pure.

Theory: a system group has no count, so what its successors lack is known only when the pass has placed them.
"""

from collections import Counter

from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.route_changes import handover_obstacle, successor_groups
from daemon.model.scheduling.disruption import Availability, Disruption
from daemon.scheduler.outcome import Outcome
from daemon.scheduler.reconcile.decision import Stop


class SystemHandover:
    """For one pass."""

    def __init__(self, job: Job, outcome: Outcome) -> None:
        self._job = job
        self._input = outcome.input
        self._outcome = outcome
        self._deferred: dict[str, Stop] = {}
        #: (job version, group) -> the groups that have its routes now, which may include itself.
        self._successors = {
            (old.version, group.name): self._find_successors(old, group)
            for old in self._input.old_jobs
            for group in old.task_groups
            if group.routed
        }

    def defer(self, stops: list[Stop]) -> list[Stop]:
        """Set aside the stops of instances that routes may need. Returns the others."""
        for stop in stops:
            alloc = stop.alloc
            if self._successors_of(alloc) and self._is_serving(alloc) and not alloc.is_leaving:
                self._deferred[alloc.id] = stop
        return [stop for stop in stops if stop.alloc.id not in self._deferred]

    def release(self) -> list[Stop]:
        """After all placements: the deferred stops that are safe."""
        released = []
        kept: Counter[str] = Counter()
        lacking: dict[tuple[int, str], int] = {}
        for stop in self._deferred.values():
            name = stop.alloc.task_group
            key = (stop.alloc.job_version, name)
            if key not in lacking:
                lacking[key] = max(self._gap(group, stop.alloc) for group in self._successors[key])
            if kept[name] < lacking[key]:
                kept[name] += 1
                self._outcome.budget_waits[name] = Disruption.HANDOVER.value
            else:
                released.append(stop)
        return released

    def staying(self, group: TaskGroup, outdated: list[Allocation]) -> set[str]:
        """The ids of the instances whose update would end a route that its new group does not serve yet."""
        needed = [alloc for alloc in outdated if self._successors_of(alloc) - {group.name}]
        needed = list(filter(self._is_serving, needed))
        if not needed or group.update is None or not group.update.max_parallel:
            return set()
        if not any(self._gap(name, needed[0]) for name in self._successors_of(needed[0]) - {group.name}):
            return set()
        self._outcome.budget_waits[group.name] = Disruption.HANDOVER.value
        # some are updated anyway, because the successor may be a proxy that needs them to become healthy
        limit = max(1, self._input.for_updates[group.name].wanted - group.update.max_parallel)
        return {alloc.id for alloc in needed[-limit:]}

    def _find_successors(self, old: Job, group: TaskGroup) -> set[str]:
        if handover_obstacle(old, group, self._job):
            return set()
        groups = (*successor_groups(old, group.name, self._job), self._job.group(group.name))
        running = (each for each in groups if each is not None and each.count and each.routed)
        return {each.name for each in running if each.update is not None and each.update.max_parallel}

    def _successors_of(self, alloc: Allocation) -> set[str]:
        return self._successors.get((alloc.job_version, alloc.task_group), set())

    def _status(self, alloc: Allocation) -> Availability | None:
        availability = self._input.for_updates.get(alloc.task_group)
        return availability.instances.get(alloc.id) if availability is not None else None

    def _is_serving(self, alloc: Allocation) -> bool:
        status = self._status(alloc)
        return status is not None and status.is_serving

    def _gap(self, successor: str, predecessor: Allocation) -> int:
        """How many instances of a group are not ready for the predecessor's routes."""
        outcome = self._outcome
        leaving = {*self._deferred, *(stop.alloc_id for stop in outcome.stops)}
        gap = sum(block.count for block in outcome.blocks if block.task_group == successor)
        gap += sum(alloc.task_group == successor for alloc in outcome.allocs)
        ready = 0
        for alloc in self._input.allocs:
            if alloc.task_group != successor or alloc.terminal or alloc.id in leaving:
                continue
            has_routes = successor == predecessor.task_group or alloc.job_version > predecessor.job_version
            if has_routes and self._status(alloc) is Availability.AVAILABLE:
                ready += 1
            else:
                gap += 1
        # a pass for one node does not see the others
        return gap if ready and not self._input.evaluation.node_id else len(self._input.allocs)
