"""The controller of node drains: applies what `rules.py` decides.

Theory: it knows which nodes drain, and the jobs on them. It reconciles when one of them changes, when a forced deadline
has passed, and at least every INTERVAL_S while any node drains. The marks of a pass are written before the entry that
ends drains. So if a leader dies in between, the drain continues, and the next leader finishes it.
"""

import logging
from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.scheduling.disruption import Disruption
from daemon.model.scheduling.evaluation import Evaluation
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.disruptions.waits import Waits
from daemon.server.controllers.drain.rules import JobKey, Step, step
from daemon.server.controllers.subscriptions import Changed, Subscription, on_allocs, on_jobs, on_nodes
from daemon.state.commands import AllocTransition, DrainsComplete, EvalsUpsert

log = logging.getLogger("encamp.drainer")

#: longest time between two passes while a node drains.
INTERVAL_S = 1.0
#: marks in one log entry.
MARKS_MAX = 4096


class DrainController(Controller):
    """Marks the allocations that must move, and completes drains."""

    work = "drains"
    log = log
    failure = "processing node drains failed and will be retried"
    pause_s = 0.1

    def __init__(self, context: ServerContext, waits: Waits) -> None:
        super().__init__(context)
        self._waits = waits
        self._nodes: set[str] = set()
        self._concerned: set[JobKey] = set()

    def subscriptions(self) -> list[Subscription]:
        return [on_nodes(self._observe_nodes), on_allocs(self._observe_allocs), on_jobs(self._observe_jobs)]

    def _observe_nodes(self, nodes: Changed[Node]) -> None:
        """Follow nodes that begin or stop draining."""
        for before, after in nodes:
            if after is not None and after.drain_strategy is not None:
                self._nodes.add(after.id)
                self.wake()
            elif before is not None:
                self._nodes.discard(before.id)

    def _observe_allocs(self, allocs: Changed[Allocation]) -> None:
        """Wake for the allocations on draining nodes, and for the others of their jobs."""
        if not self._nodes:
            return
        for before, after in allocs:
            alloc = after or before
            if alloc is None:
                continue
            if alloc.node_id in self._nodes or (alloc.namespace, alloc.job_id) in self._concerned:
                self.wake()
                return

    def _observe_jobs(self, jobs: Changed[Job]) -> None:
        """Wake for the jobs that run on draining nodes."""
        if not self._nodes:
            return
        if any(job is not None and job.key in self._concerned for _, job in jobs):
            self.wake()

    def reset(self) -> None:
        """Read the whole state."""
        self._nodes = {node.id for node in self._context.state.nodes() if node.drain_strategy is not None}
        self._concerned = set()

    async def reconcile(self) -> float | None:
        """Take the next step of all drains."""
        if not self._nodes:
            return None
        state = self._context.state
        now = self._context.clock.now_ns()
        nodes = [node for node in map(state.node, sorted(self._nodes)) if node is not None]
        decided = step(state, nodes, now, self._isolate)
        self._concerned = decided.concerned
        for key, group in decided.waiting:
            self._waits.note(key, group, Disruption.DRAIN, now)
        if decided.marks:
            await self._mark(decided)
        if evaluations := self._evaluations(decided.late):
            await self._context.propose(
                EvalsUpsert(time_ns=self._context.clock.now_ns(), evaluations=evaluations)
            )
        if decided.done:
            await self._context.propose(
                DrainsComplete(
                    time_ns=self._context.clock.now_ns(),
                    drains=decided.done,
                    evaluations=self._evaluations(decided.forced),
                )
            )
            log.info("drain complete: %s", ", ".join(decided.done))
        if decided.next_ns:
            return min(INTERVAL_S, max(0.0, (decided.next_ns - now) / NS_PER_S))
        return INTERVAL_S

    def _evaluations(self, keys: Iterable[JobKey]) -> tuple[Evaluation, ...]:
        jobs = (self._context.state.job(*key) for key in keys)
        return tuple(self._context.evaluation(job, Trigger.NODE_DRAIN) for job in jobs if job is not None)

    async def _mark(self, decided: Step) -> None:
        """Write the marks. The jobs' evaluations come with the last entry, so that one pass sees all marks."""
        evaluations = self._evaluations(decided.jobs)
        marks = list(decided.marks.items())
        log.info("drain: %d allocations of %d jobs are moved now", len(marks), len(evaluations))
        for start in range(0, len(marks), MARKS_MAX):
            last = start + MARKS_MAX >= len(marks)
            await self._context.propose(
                AllocTransition(
                    time_ns=self._context.clock.now_ns(),
                    transitions=dict(marks[start : start + MARKS_MAX]),
                    evaluations=evaluations if last else (),
                )
            )
