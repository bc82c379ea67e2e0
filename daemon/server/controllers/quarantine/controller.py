"""The controller of quarantine: counts reported failures, and marks nodes as `rules.py` decides.

Theory: an allocation counts if its node reports it as failed while the servers want it to run; a stopped one does not
count. The scores are only in memory. At the start, and after a snapshot was installed, they are computed from the
failures that the state still contains. The controller checks the nodes after a failure, when nodes or settings change,
and every INTERVAL_S.
"""

import logging

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, DesiredStatus
from daemon.model.errors import EncampError
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.scheduler_config import OFF, QuarantineConfig
from daemon.scheduler.reconcile.reschedule import fail_time_ns
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.quarantine.rules import Marks, step, without_jobs
from daemon.server.controllers.quarantine.scores import FailureScores, JobKey
from daemon.server.controllers.subscriptions import Changed, Subscription, on_allocs, on_nodes, on_topic
from daemon.server.nodes import evals
from daemon.state.commands import NodesQuarantine

log = logging.getLogger("encamp.quarantine")

#: longest time between two passes.
INTERVAL_S = 10.0
#: failures that are this many half-lives old are not read at the start: less than FADED is left of them.
_REMEMBERED = 6


class QuarantineController(Controller):
    """Counts failures, and quarantines and releases nodes."""

    work = "quarantine"
    log = log
    failure = "updating the quarantine of nodes failed and will be retried"
    pause_s = 0.2
    retry_s = INTERVAL_S

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._marked: set[str] = set()
        #: nodes that changed since the last check.
        self._changed: set[str] = set()
        #: any node may have changed, or the settings have.
        self._must_check_all = True
        self.scores = FailureScores(self._config.half_life_ns)

    @property
    def _config(self) -> QuarantineConfig:
        return self._context.state.scheduler_config.quarantine

    def failed_on(self, job: Job, now_ns: int) -> dict[str, float]:
        """Node id -> how much the job's failures on that node count; for the scheduler."""
        if self._config.mode == OFF:
            return {}
        if job.parent_id:
            return self.scores.of_job((job.namespace, job.parent_id), now_ns)
        return self.scores.of_version(job.key, job.submit_time_ns, now_ns)

    # ---- following the state ----

    def subscriptions(self) -> list[Subscription]:
        return [
            on_nodes(self._observe_nodes),
            on_allocs(self._observe_allocs),
            on_topic("settings", self._observe_settings),
        ]

    def _on_node_changed(self, before: Node | None, node: Node) -> None:
        if node.serving:
            self._changed.add(node.id)
        if node.quarantine is None:
            self._marked.discard(node.id)
        else:
            self._marked.add(node.id)
        was_pardoned = before is not None and node.pardoned_at_ns != before.pardoned_at_ns
        if was_pardoned:
            self.scores.forget_node(node.id)

    def _observe_nodes(self, nodes: Changed[Node]) -> None:
        """Note which nodes to check; forget what happened on those that left or were pardoned."""
        for before, after in nodes:
            if after is not None:
                self._on_node_changed(before, after)
            elif before is not None:
                self._marked.discard(before.id)
                self.scores.forget_node(before.id)
        if nodes and (self._marked or len(self.scores)):
            self.wake()

    def _observe_allocs(self, allocs: Changed[Allocation]) -> None:
        """Count failures."""
        for before, after in allocs:
            if after is not None and _is_failure(before, after):
                self._count(after, self._context.state.time_ns)
                self.wake()

    def _observe_settings(self) -> None:
        """Check all nodes by the new settings."""
        self._must_check_all = True
        self.wake()

    def reset(self) -> None:
        """Read the whole state."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        self.scores = FailureScores(self._config.half_life_ns)
        self._marked = {node.id for node in state.nodes() if node.quarantine is not None}
        for alloc in state.failed_since(now_ns - _REMEMBERED * self.scores.half_life_ns):
            # an allocation that was stopped and not replaced has failed while it was ending: it does not count
            if alloc.desired_status == DesiredStatus.RUN or alloc.next_allocation:
                self._count(alloc, fail_time_ns(alloc))
        self._must_check_all = True

    def _count(self, alloc: Allocation, time_ns: int) -> None:
        job = self._context.state.job(alloc.namespace, alloc.job_id)
        if job is not None and job.is_ad_hoc:
            return
        node = self._context.state.node(alloc.node_id)
        if node is not None and time_ns > node.pardoned_at_ns:
            self.scores.add(node.id, self._key(alloc), time_ns)

    def _key(self, alloc: Allocation) -> JobKey:
        job = self._context.state.job(alloc.namespace, alloc.job_id)
        return (alloc.namespace, job.parent_id if job is not None and job.parent_id else alloc.job_id)

    # ---- marking ----

    async def reconcile(self) -> float:
        """Check the nodes that may have to be quarantined or released."""
        try:
            await self._mark()
        except EncampError:
            # the list of nodes to check was cleared, so all nodes are checked again
            self._must_check_all = True
            raise
        return INTERVAL_S

    async def _mark(self) -> None:
        """Ask the rules about the nodes that have changed or had failures, and propose their new marks."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        config = self._config
        if config.half_life_ns != self.scores.half_life_ns:
            self.scores.retune(config.half_life_ns, now_ns)
        self.scores.prune(now_ns)
        changed = self._changed
        check_all = self._must_check_all
        self._changed = set()
        self._must_check_all = False
        touched = self.scores.take_touched()
        may_have_suspects = touched or ((check_all or changed) and len(self.scores))
        if not self._marked and not may_have_suspects:
            return
        only = None if check_all else changed | touched
        namespaces = (state.scopes.namespace(name) for name in state.scopes.namespaces())
        restricted = {space.name for space in namespaces if space is not None and space.restricted}
        marks = step(state.nodes(), self.scores, config, now_ns, only, restricted)
        if not marks:
            return
        for node_id, mark in sorted(marks.items()):
            if mark is None:
                log.info("node %s: no quarantine any more", node_id)
            else:
                log.warning("node %s: %s (%s)", node_id, mark.reason, mark.held_back or "quarantined")
        if len(state.scopes.namespaces()) > 1:
            # whoever may read nodes must not learn the jobs of other teams; the log has them
            marks = {id_: None if mark is None else without_jobs(mark) for id_, mark in marks.items()}
        await self._context.propose(
            NodesQuarantine(time_ns=now_ns, marks=marks, evaluations=self._for_released(marks))
        )

    def _for_released(self, marks: Marks) -> tuple[Evaluation, ...]:
        """Evaluations of the system jobs for nodes that accept new work again."""
        made: dict[JobKey, Evaluation] = {}
        for node_id, mark in marks.items():
            node = self._context.state.node(node_id)
            if node is not None and node.quarantined and (mark is None or mark.held_back):
                for evaluation in evals.for_system_jobs(self._context, node):
                    made.setdefault((evaluation.namespace, evaluation.job_id), evaluation)
        return tuple(made.values())


def _is_failure(before: Allocation | None, after: Allocation) -> bool:
    """True when it has just failed, and the servers had not stopped it."""
    return (
        after.client_status == ClientStatus.FAILED
        and (before is None or before.client_status != ClientStatus.FAILED)
        and after.desired_status == DesiredStatus.RUN
    )
