"""The leader's evaluation service: turns committed evaluations into committed plans.

Theory: the service follows the state's changes like every other consumer. It owns the pure cores (Broker, BlockedEvals,
FleetTracker) and the worker pool. An evaluation goes through these steps:

    pending in the state -> broker -> worker (scheduler) -> check against the tentative fleet -> log -> ack

Check and reservation happen in the same step of the event loop in which the answer arrives. So plans are checked in one
order, and each check includes all earlier plans. Several plans are in flight to the log at once (group commit). If a
proposal fails, its reservation is released and its evaluation returns to the broker. Only a plan that is committed
completely stores the evaluation's outcome, in the same log entry. Otherwise the evaluation goes to a worker again, with
a newer state. After too many attempts without progress, it fails with a reason.

An exception for one evaluation returns it to the broker, which paces its retries. Any other exception may have left the
fleet wrong, so the service hands out nothing until it has read the state again.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence

from msgspec.structs import replace

from daemon.aio.faults import Faults
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.dependencies.gates import holds
from daemon.dependencies.migrations import sparing_migrations
from daemon.dependencies.reverts import without_repeats
from daemon.evaluation.availability import with_availability
from daemon.evaluation.blocked import BlockedEvals
from daemon.evaluation.broker import Broker
from daemon.evaluation.commits import Commits, Propose, nodes_of
from daemon.evaluation.flight import Flight, canceled, given_up, presumed_lost
from daemon.evaluation.messages import Result
from daemon.evaluation.pool import Pool
from daemon.evaluation.progress import BatchProgress, is_worth_tracking
from daemon.evaluation.run_queue import RunQueue
from daemon.evaluation.siblings import Siblings, shape_of
from daemon.evaluation.workers import Workers
from daemon.fleet.neighbours import seeing
from daemon.fleet.tracker import FleetTracker
from daemon.fleet.view import FailedOn, eval_input
from daemon.model.enums import EvalStatus, JobStatus, JobType
from daemon.model.errors import Unavailable
from daemon.model.job import Job
from daemon.model.monitoring.fault import CLUSTER, Subject
from daemon.model.node import Node
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import Attempt, EvalInput
from daemon.scheduler.reconcile.run_limits import limited
from daemon.scheduler.reconcile.unfit_nodes import avoiding_unfit_nodes
from daemon.state.changes import Changes
from daemon.state.state import State

log = logging.getLogger("encamp.evaluation")

#: the most plans on their way to the log: enough to fill a group commit, few enough to be based on recent data.
PLANS_IN_FLIGHT_MAX = 64
#: for one message to a worker: (most small evaluations, number of allocations at which no more are added). With several
#: workers, each gets fewer, because the others see its placements only with their next message.
BATCH_ALONE, BATCH_SHARED = (64, 384), (16, 64)
#: most seconds between two checks of the timers.
TICK_S = 0.25
EVAL_TYPES = ("service", "batch", "system", "sysbatch")
#: an evaluation that has failed in three deliveries is followed up within six minutes.
_FOLLOW_UP_S = 400.0


class SchedulerError(Exception):
    """An exception in a worker, with its traceback as the message."""


def _subject(evaluation: Evaluation) -> Subject:
    return Subject.job(evaluation.namespace, evaluation.job_id)


class EvaluationService:
    """One per leader. `observe` consumes the state's changes, between `start` and `close`."""

    def __init__(
        self,
        state: State,
        propose: Propose,
        *,
        workers: Workers,
        now_ns: Callable[[], int],
        seed: Callable[[], int],
        new_id: Callable[[], str],
        faults: Faults,
        hang_s: float = 30.0,
        failed_on: FailedOn | None = None,
    ) -> None:
        self._state = state
        self._failed_on = failed_on
        self._now_ns = now_ns
        self._seed = seed
        self._new_id = new_id
        self._scheduling = faults.work("scheduling", lapse_s=_FOLLOW_UP_S)
        self._queueing = faults.work("queued evaluations")
        #: the evaluations that could not be put where they belong.
        self._unqueued: set[str] = set()
        #: the evaluations that are handed out alone. A reset, which follows a discarded plan, keeps them.
        self._suspects: set[str] = set()
        self._must_reset = False
        self.broker = Broker()
        self.launches = RunQueue()
        self.blocked = BlockedEvals()
        self.siblings = Siblings()
        self.progress = BatchProgress(state)
        self.tracker = FleetTracker()
        self.commits = Commits(
            self.tracker,
            self.broker,
            propose,
            now_ns=now_ns,
            new_id=new_id,
            retry=self._retry,
            wake=self._wake,
            on_fault=self._on_fault,
            alloc_of=state.alloc,
            job_of=state.job,
            freed=self._on_room_freed,
            reserved=lambda namespace, job_id: state.volumes.room_of_others(namespace, job_id),
        )
        self.pool = Pool(
            workers,
            delta_since=self.tracker.delta_since,
            on_results=lambda results: self._guarded(self._on_results, results),
            on_lost=lambda eval_ids, why: self._guarded(self._on_lost, eval_ids, why),
            on_free=self._wake,
            contended=lambda: self.commits.contention.high,
            hang_s=hang_s,
        )
        self._flights: dict[str, Flight] = {}
        self._dry = DryRuns(state, self._wake)
        self._retries: list[Flight] = []
        self._wakeup = Signal()
        self._scope = Scope("evaluation")

    # ---- start and end ----

    async def start(self) -> None:
        """Start the workers and the dispatch. The state was read before, when the log called `observe` with a reset."""
        self.pool.start()
        self._scope.spawn(self._run(), "run")

    async def close(self) -> None:
        """Stop the dispatch, and stop using the workers. Outcomes of proposals in flight are ignored."""
        self.commits.close()
        await self._scope.close()
        await self.pool.close()
        self._dry.close()

    # ---- faults ----

    def _guarded[**P](self, step: Callable[P, None], /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Take a step that belongs to no single evaluation."""
        try:
            step(*args, **kwargs)
        except Exception as error:
            self._must_reset = True
            if not self._queueing.wait_s(CLUSTER):
                self._queueing.fail(CLUSTER, error)

    def _recover(self) -> None:
        """Read the state again, once no plan is on its way whose room would be forgotten."""
        if self.commits.in_flight or self._queueing.wait_s(CLUSTER):
            return
        self._must_reset = False
        self.observe(self._state.reset_changes())
        if not self._must_reset:
            self._queueing.succeed(CLUSTER)

    def _on_fault(self, flights: Sequence[Flight], error: Exception) -> None:
        """Which of several evaluations has caused a fault shows when each runs alone."""
        self._suspects.update(flight.evaluation.id for flight in flights)
        if len(flights) == 1:
            self._scheduling.fail(_subject(flights[0].evaluation), error)

    # ---- following the state ----

    def observe(self, changes: Changes) -> None:
        """Handle changes of the state: first the fleet, then evaluations, then freed capacity."""
        if changes.reset and self.commits.in_flight:
            self._must_reset = True
        if not self._must_reset:
            self._guarded(self._observe, changes)

    def _observe(self, changes: Changes) -> None:
        self.progress.observe(changes)
        if changes.reset:
            self._reset()
            return
        self.commits.observe(changes)
        for before, after in changes.evals:
            self._queue(before, after)
        self._observe_launched(changes.jobs)
        self._unblock_for_nodes(changes)
        self._unblock_for_quotas(changes)
        self._wake()

    def _unblock_for_nodes(self, changes: Changes) -> None:
        """Retry the blocked evaluations that wait for nodes on which more may fit after these changes."""
        for old_node, node in changes.nodes:
            if node is None or not node.ready:
                continue
            is_new_or_changed = old_node is None or old_node.epoch != node.epoch
            if is_new_or_changed:
                self._on_room_gained(node, changes.index)
        for _, _, node_id in changes.keys_of("volumes"):
            node = self._state.node(node_id)
            if node is not None:
                self._on_room_gained(node, changes.index)
        if changes.csi_room or "settings" in changes.tables:
            for node in self._state.nodes():
                self._on_room_gained(node, changes.index)
        self._unblock_for_ended_allocs(changes)
        for node_id, _, _ in changes.keys_of("reserved_room"):
            self._on_room_freed([node_id])

    def _unblock_for_ended_allocs(self, changes: Changes) -> None:
        """Retry the blocked evaluations that wait for the nodes on which an allocation has just ended."""
        for before, after in changes.allocs:
            # the allocations of a purged job are removed without a further report from their node
            has_ended = after is None or after.client_terminal
            if not has_ended:
                continue
            had_ended_before = before is not None and before.client_terminal
            alloc = before or after
            if alloc is None or had_ended_before:
                continue
            if (node := self._state.node(alloc.node_id)) is not None:
                self._on_room_gained(node, changes.index)

    def _unblock_for_quotas(self, changes: Changes) -> None:
        """Retry the blocked evaluations whose quota may have gained room."""
        for namespace in sorted(self._namespaces_with_freed_quota(changes)):
            if (quota := self._state.scopes.quota_of(namespace)) is not None:
                self._return_to_broker(self.blocked.unblock_quota(quota.name, changes.index, self._now_ns()))
        for name in changes.quota_room:
            self._return_to_broker(self.blocked.unblock_quota(name, changes.index, self._now_ns()))

    def _namespaces_with_freed_quota(self, changes: Changes) -> set[str]:
        """The namespaces whose quota usage may have dropped without an allocation ending.

        An allocation that waits for its data, after a volume operation or the loss of its node, keeps its
        share of the quota. Each kind of change below can end such a wait.
        """
        if not len(self._state.table("quotas")):
            return set()
        namespaces = {namespace for _, namespace, _ in changes.keys_of("reserved_room")}
        namespaces.update(namespace for namespace, _ in changes.keys_of("bindings"))
        for before, _ in changes.jobs:
            if before is not None and self._state.volumes.bindings(*before.key):
                namespaces.add(before.namespace)
        for old_alloc, _ in changes.allocs:
            if old_alloc is not None and old_alloc.is_lost_without_replacement:
                namespaces.add(old_alloc.namespace)
        if any(old is not None and old.lost for old, _ in changes.nodes):
            namespaces.update(row.namespace for row in self._state.table("bindings").values())
        return namespaces

    def _on_room_gained(self, node: Node, index: int) -> None:
        """Retry the blocked evaluations that wait for this node or its class, because it has gained room."""
        now = self._now_ns()
        self._return_to_broker(self.blocked.unblock_class(node.computed_class, index, now))
        self._return_to_broker(self.blocked.unblock_node(node.id, index, now))

    def _on_room_freed(self, node_ids: list[str]) -> None:
        """Retry blocked evaluations after reserved room on these nodes was released without a change of the state."""
        for node_id in node_ids:
            node = self._state.node(node_id)
            if node is not None:
                self._on_room_gained(node, self._state.index + 1)

    def _return_to_broker(self, evaluations: list[Evaluation]) -> None:
        """Return evaluations to the broker (an outstanding one after its ack). Their stored status does not change."""
        for evaluation in evaluations:
            token = self.broker.outstanding(evaluation.id)
            if token is None:
                self.broker.enqueue(evaluation, self._now_ns())
            else:
                self.broker.requeue(evaluation, token)

    def _queue(self, before: Evaluation | None, after: Evaluation | None) -> None:
        """Observe an evaluation. One that waits for work is observed again later if that fails."""
        if after is None or after.terminal:
            self._observe_eval(before, after)
            if before is not None:
                self._suspects.discard(before.id)
            if after is not None and after.status == EvalStatus.COMPLETE:
                self._scheduling.succeed(_subject(after))
            return
        subject = _subject(after)
        self._queueing(subject, self._observe_eval, before, after)
        if self._queueing.is_failing(subject):
            self._unqueued.add(after.id)

    def _queue_again(self, evaluation: Evaluation) -> None:
        """Queue a stored evaluation that has not ended, once the delay after its job's last fault is over."""
        if self._scheduling.wait_s(_subject(evaluation)):
            self._unqueued.add(evaluation.id)
        else:
            self._queue(None, evaluation)

    def _observe_eval(self, before: Evaluation | None, after: Evaluation | None) -> None:
        """Put a changed evaluation where its status belongs: run queue, broker, blocked evaluations, or none."""
        if after is None:
            if before is not None:
                self.launches.settled(before.id)
                self.broker.remove(before.id)
                self._return_to_broker(self.siblings.leave(before.id))
            return
        if after.status == EvalStatus.BLOCKED:
            self._observe_blocked_eval(after)
            return
        self._return_to_broker(self.siblings.leave(after.id))
        if after.status == EvalStatus.PENDING:
            if not self._add_to_run_queue(after):
                self.broker.enqueue(after, self._now_ns())
            return
        # the evaluation has ended
        self.launches.settled(after.id)
        if after.placed or self.blocked.tracked(after.id):
            for obsolete in self.blocked.untrack(after.namespace, after.job_id, after.only_node):
                self._return_to_broker(self.siblings.leave(obsolete.id))
        elif before is not None and before.status == EvalStatus.PENDING:
            self.broker.remove(after.id)

    def _observe_blocked_eval(self, evaluation: Evaluation) -> None:
        """Track a blocked evaluation, unless it is a launch that can wait behind a sibling of the same shape."""
        shape = shape_of(self._state, evaluation)
        if shape is None:
            self._return_to_broker(self.siblings.leave(evaluation.id))
        self.launches.settled(evaluation.id)
        is_parked = False
        if shape is not None and not self.blocked.tracked(evaluation.id):
            is_parked = self.siblings.park(evaluation, shape)
        if not is_parked:
            self._return_to_broker(self.blocked.block(evaluation))

    def _add_to_run_queue(self, evaluation: Evaluation) -> bool:
        """Put the first evaluation of a launched job into the run queue. False for any other evaluation."""
        job = self._state.job(evaluation.namespace, evaluation.job_id)
        if job is None or not job.parent_id or job.stop or job.run is not None:
            return False
        parent = self._state.job(job.namespace, job.parent_id)
        return self.launches.add(evaluation, job.parent_id, parent.max_running if parent else None)

    def _observe_launched(self, jobs: Sequence[tuple[Job | None, Job | None]]) -> None:
        """Free the places of launched jobs that have ended, and start the next ones."""
        for before, after in jobs:
            job = after or before
            if job is None:
                continue
            has_ended = after is None or after.status == JobStatus.DEAD
            if job.parent_id and has_ended:
                self.launches.over(job.namespace, job.parent_id, job.id)
            elif job.parent_id and job.stop:
                # a stopped launch does not wait for its turn
                for evaluation in self._state.evals_by_job(*job.key):
                    if self.launches.pull(evaluation.id) is not None:
                        self.broker.enqueue(evaluation, self._now_ns())
            elif after is not None and (after.periodic is not None or after.parameterized_job is not None):
                self.launches.limit(after.namespace, after.id, after.max_running)
        for evaluation in self.launches.take():
            self.broker.enqueue(evaluation, self._now_ns())

    def _restore_run_queue(self) -> None:
        """Read from the state which launched jobs have started."""
        for job in self._state.jobs():
            if not job.parent_id or job.status == JobStatus.DEAD or job.run is not None:
                continue
            evals = self._state.evals_by_job(*job.key)
            has_started = job.status == JobStatus.RUNNING or any(
                e.status != EvalStatus.PENDING for e in evals
            )
            if has_started:
                parent = self._state.job(job.namespace, job.parent_id)
                limit = parent.max_running if parent else None
                self.launches.begun(job.namespace, job.parent_id, job.id, limit)

    def _reset(self) -> None:
        """Forget everything and read the state again, at the start or after a snapshot was installed."""
        self.broker.flush()
        self.blocked.flush()
        self.siblings = Siblings()
        self.launches.flush()
        self._flights.clear()
        self._retries.clear()
        self._unqueued.clear()
        blocks, allocs = self._state.alloc_holdings()
        self.tracker.rebuild(self._state.index, self._state.nodes(), allocs, blocks)
        self._restore_run_queue()
        for evaluation in self._state.evals():
            # the order is arbitrary, so observing an ended evaluation could untrack a newer, blocked one
            if not evaluation.terminal:
                self._queue_again(evaluation)
        # the last leader may have unblocked evaluations, and lost its leadership before it ran them
        self._return_to_broker(self.blocked.unblock_all())
        self._observe_launched([])
        self._wake()

    # ---- dispatch ----

    def _wake(self) -> None:
        self._wakeup.notify()

    async def _run(self) -> None:
        """Hand out evaluations whenever there are some and a worker is free; check the timers."""
        loop = asyncio.get_running_loop()
        next_tick = loop.time()
        while True:
            seen = self._wakeup.value
            if loop.time() >= next_tick:
                self._guarded(self._recover if self._must_reset else self._tick)
                next_tick = loop.time() + TICK_S
            self._guarded(self._dispatch_all)
            await self._wakeup.wait_past(seen, max(0.0, next_tick - loop.time()))

    def _dispatch_all(self) -> None:
        while not self._must_reset and self.commits.in_flight < PLANS_IN_FLIGHT_MAX and self._dispatch():
            pass

    def _dispatch(self) -> bool:
        """Send one message of work to a free worker. False when there is no work or no free worker."""
        worker = self.pool.free_worker()
        if worker is None:
            return False
        if (item := self._dry.next()) is not None:
            self.pool.send(worker, [item], dry_run=True)
            return True
        if self._state.scheduler_config.pause_eval_broker:
            return False
        flights = self._next_flights()
        if not flights:
            return False
        now_ns = self._now_ns()
        inputs = []
        for flight in flights:
            try:
                inputs.append(self._input(flight, now_ns))
            except Exception as error:
                self._on_fault([flight], error)
                self.commits.nack(flight)
            else:
                self._flights[flight.evaluation.id] = flight
        if inputs:
            self.pool.send(worker, inputs)
        return True

    def _next_flights(self) -> list[Flight]:
        """The next evaluation; or several small ones, when there are more than workers.

        An evaluation that was delivered before is sent alone: it may have crashed its worker, and must not affect
        others.
        """
        if self._retries:
            return [self._retries.pop(0)]
        flights = list[Flight]()
        now_ns = self._now_ns()
        batch_max, allocs_left = BATCH_ALONE if self.pool.size == 1 else BATCH_SHARED
        share = min(batch_max, max(1, self.broker.ready_about // self.pool.size))
        while allocs_left > 0 and len(flights) < share:
            taken = self.broker.dequeue(EVAL_TYPES, now_ns, fresh_only=bool(flights))
            if taken is None:
                break
            flight = Flight(*taken)
            if flight.evaluation.id in self._suspects:
                self._retries.append(flight)
                return flights or self._next_flights()
            flights.append(flight)
            if flight.evaluation.status == EvalStatus.BLOCKED:
                # unblocked evaluations go to one worker, because several would race for the same room
                share = batch_max
            if self.broker.deliveries(flight.evaluation.id) > 1:
                break
            job = self._state.job(flight.evaluation.namespace, flight.evaluation.job_id)
            allocs_left -= sum(group.count for group in job.task_groups) if job is not None else 1
        return flights

    def _input(self, flight: Flight, now_ns: int) -> EvalInput:
        """Gather all that the scheduler needs from the state for one attempt."""
        evaluation = flight.evaluation
        job = self._state.job(evaluation.namespace, evaluation.job_id)
        progress = self.progress.of(job) if job is not None and is_worth_tracking(job) else None
        item = eval_input(
            self._state,
            evaluation,
            now_ns=now_ns,
            seed=self._seed(),
            attempt=flight.attempt,
            failed_on=self._failed_on,
            allocs=progress.settle(self._state) if progress is not None else None,
        )
        if progress is not None:
            item = avoiding_unfit_nodes(replace(item, progress=progress.for_scheduler()))
        item = self._displacing_inputs(limited(item))
        flight.presumed_lost = presumed_lost(item)
        if item.job is not None and item.job.may_wait:
            item = replace(item, holds=item.holds | holds(self._state, item.job, now_ns))
        item = sparing_migrations(self._state, item)
        if item.job is not None:
            job = without_repeats(self._state, item.job)
            if job is not item.job:
                item = replace(item, job=job)
        item = with_availability(self._state, item)
        return seeing(self._state, item, sorted(flight.seeing)) if flight.seeing else item

    def with_current_reasons(self, evaluation: Evaluation) -> Evaluation:
        """The evaluation with the newest reasons why it cannot be placed.

        A launch that waits behind a blocked sibling of the same shape is not evaluated again, so it gets
        the reasons of that sibling.
        """
        ahead = self._state.eval(self.siblings.ahead_of(evaluation.id))
        if ahead is None or ahead.modify_index <= evaluation.modify_index:
            return evaluation
        return replace(evaluation, failed_tg_allocs=ahead.failed_tg_allocs)

    async def dry_run(self, item: EvalInput) -> Attempt:
        """Return what the scheduler would do, without any change."""
        return await self._dry.run(self._displacing_inputs(item))

    def _displacing_inputs(self, item: EvalInput) -> EvalInput:
        """Inputs take all room that becomes free, so a service that is larger than one of them would never get any."""
        job = item.job
        if job is None or job.type is not JobType.SERVICE or job.rehearsal is not None:
            return item
        if item.config.preemption_config.service_scheduler_enabled or not self.progress.has_inputs:
            return item
        return replace(item, displaces_inputs=True)

    # ---- answers from workers ----

    def _on_results(self, results: Sequence[Result]) -> None:
        """Handle a worker's answers to one message."""
        self._wake()
        if self._must_reset:
            # the fleet may be wrong, so no plan can be checked. The reset delivers these evaluations again
            self._flights.clear()
        answers: list[tuple[Flight, Attempt]] = []
        for result in results:
            if self._dry.answer(result):
                continue
            flight = self._flights.pop(result.eval_id, None)
            if flight is None:
                continue
            attempt = self._usable_attempt(flight, result)
            if attempt is not None:
                answers.append((flight, attempt))
        self.commits.submit_all(answers)

    def _usable_attempt(self, flight: Flight, result: Result) -> Attempt | None:
        """The attempt, if it is valid; otherwise the evaluation is retried."""
        if result.resync:
            self._retries.append(flight)
        elif result.attempt is None:
            self._on_fault([flight], SchedulerError(result.error))
            self.commits.nack(flight)
        elif self.broker.outstanding(flight.evaluation.id) != flight.token:
            # it was delivered to another worker in the meantime, so this answer is too late
            self.tracker.touch(nodes_of(result.attempt.plan))
        elif flight.looks_at(result.attempt.wants_nodes):
            # the scheduler needs the allocations of further nodes in its input
            self._retries.append(flight)
        else:
            return result.attempt
        return None

    def _on_lost(self, eval_ids: list[str], why: str) -> None:
        """Return the evaluations of a worker that has ended."""
        self._dry.lose(eval_ids, why)
        for id_ in eval_ids:
            flight = self._flights.pop(id_, None)
            if flight is not None:
                log.warning("evaluation %s is requeued: %s", id_, why)
                self.commits.nack(flight)
        self._wake()

    def _retry(self, flight: Flight) -> None:
        """Start another attempt with a newer state, because the plan was not committed completely."""
        self._retries.append(flight)
        self._wake()

    # ---- timers, and evaluations that end without the scheduler ----

    def _tick(self) -> None:
        """Run the timers, and store the evaluations that were canceled or have failed too often."""
        now = self._now_ns()
        unqueued, self._unqueued = self._unqueued, set()
        for evaluation in map(self._state.eval, sorted(unqueued)):
            if evaluation is not None and not evaluation.terminal:
                self._queue_again(evaluation)
        self.broker.tick(now)
        self._return_to_broker(self.blocked.tick(now))
        ended = [
            canceled(e, now) for e in (*self.broker.drain_cancelable(), *self.blocked.drain_cancelable())
        ]
        for evaluation in self.broker.drain_failed():
            job = self._state.job(evaluation.namespace, evaluation.job_id)
            wanted = job is not None
            ended.extend(given_up(evaluation, self._new_id(), self._seed(), now, follow_up=wanted))
        if ended:
            self.commits.store(tuple(ended))


class DryRuns:
    """Callers that wait for an answer; `next` returns the next input for a worker."""

    def __init__(self, state: State, wake: Callable[[], None]) -> None:
        self._state = state
        self._wake = wake
        self._open: dict[str, tuple[EvalInput, asyncio.Future[Attempt]]] = {}
        self._waiting: list[EvalInput] = []

    async def run(self, item: EvalInput) -> Attempt:
        """Return what the scheduler would do. Raises: Unavailable."""
        while (attempt := await self._ask(item)).wants_nodes:
            item = seeing(self._state, item, attempt.wants_nodes)
        return attempt

    async def _ask(self, item: EvalInput) -> Attempt:
        future: asyncio.Future[Attempt] = asyncio.get_running_loop().create_future()
        self._open[item.evaluation.id] = item, future
        self._waiting.append(item)
        self._wake()
        try:
            return await future
        finally:
            self._open.pop(item.evaluation.id, None)

    def next(self) -> EvalInput | None:
        """The next input for a worker, or None."""
        return self._waiting.pop(0) if self._waiting else None

    def answer(self, result: Result) -> bool:
        """Pass a worker's answer to its caller; False when it does not belong to a dry run."""
        if result.eval_id not in self._open:
            return False
        item, future = self._open[result.eval_id]
        if future.done():
            return True
        if result.resync:
            # the worker's fleet was out of date; the same input is sent again with a full one
            self._waiting.append(item)
        elif result.attempt is not None:
            future.set_result(result.attempt)
        else:
            future.set_exception(
                Unavailable(f"the dry run failed, try again: {result.error}", retry_after_s=1)
            )
        return True

    def lose(self, eval_ids: Iterable[str], why: str) -> None:
        """Fail the dry runs with these ids, because their worker has ended."""
        for id_ in eval_ids:
            if id_ not in self._open:
                continue
            _, future = self._open[id_]
            if not future.done():
                future.set_exception(Unavailable(f"the dry run was lost: {why}", retry_after_s=1))

    def close(self) -> None:
        """Fail all open dry runs."""
        self.lose(list(self._open), "the server is shutting down, or is no longer the leader")
