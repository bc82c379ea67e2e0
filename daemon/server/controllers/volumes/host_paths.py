"""The controller that binds allocation indexes to the nodes on whose disks their containers write.

Not here: the rule, which is in daemon/model/storage/host_paths.py.
"""

from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.node import Node
from daemon.model.storage.host_paths import LOCALITY, stays_with_local_paths
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Changed, Subscription, on_allocs, on_jobs, on_nodes
from daemon.state.commands import HostPathsBind
from daemon.state.job_index import JobKey

#: how often it looks whether the last server has been upgraded.
_UPGRADE_S = 5.0


class HostPathBinder(Controller):
    """Idle unless a service writes to host paths."""

    work = "bindings to host paths"
    pause_s = 0.05

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        #: the jobs that stay with their local paths, and those of them to look at.
        self._watched: set[JobKey] = set()
        self._due: set[JobKey] = set()

    def reset(self) -> None:
        self._watched = {job.key for job in self._context.state.jobs() if _has_paths(job)}
        self._due = set(self._watched)

    def subscriptions(self) -> list[Subscription]:
        return [on_jobs(self._observe_jobs), on_allocs(self._observe_allocs), on_nodes(self._observe_nodes)]

    def _look_at(self, keys: set[JobKey]) -> None:
        if watched := keys & self._watched:
            self._due |= watched
            self.wake()

    def _observe_jobs(self, jobs: Changed[Job]) -> None:
        for before, job in jobs:
            if job is not None and _has_paths(job):
                self._watched.add(job.key)
                self._look_at({job.key})
            elif before is not None:
                self._watched.discard(before.key)

    def _observe_allocs(self, allocs: Changed[Allocation]) -> None:
        if self._watched:
            self._look_at({(alloc.namespace, alloc.job_id) for _, alloc in allocs if alloc is not None})

    def _observe_nodes(self, nodes: Changed[Node]) -> None:
        if self._watched and any(_localities(before) != _localities(node) for before, node in nodes):
            self._look_at(self._watched)

    async def reconcile(self) -> float | None:
        if self._due and self._context.state.feature_level < HostPathsBind.since:
            return _UPGRADE_S
        for key in sorted(self._due):
            await self._attempt_for(Subject.job(*key), self._bind, key)
        return None

    async def _bind(self, key: JobKey) -> None:
        """The job stays due until a pass finds nothing to change."""
        context = self._context
        job = context.state.job(*key)
        if job is None or context.state.volumes.with_local_paths(job) is None:
            self._due.discard(key)
            return
        await context.propose(
            HostPathsBind(time_ns=context.clock.now_ns(), namespace=job.namespace, job_id=job.id)
        )
        self.wake()


def _has_paths(job: Job) -> bool:
    return any(stays_with_local_paths(job, group) for group in job.task_groups)


def _localities(node: Node | None) -> dict[str, str]:
    attributes = node.attributes if node is not None else {}
    return {name: value for name, value in attributes.items() if name.startswith(LOCALITY)}
