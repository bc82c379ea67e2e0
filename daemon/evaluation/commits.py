"""Brings a worker's plan into the log: checks it again, reserves its room, proposes it, and handles the outcome.

Theory: check and reservation happen in one step of the event loop. So plans are checked in one order, and each check
includes all earlier plans, committed or in flight. A plan that is committed completely stores the evaluation's outcome
in the same log entry. If the check or apply leaves out a part, the evaluation goes to a worker again. If a proposal
fails, its reservation is released and the evaluation returns to the broker.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import chain

import numpy as np

from daemon.evaluation.broker import Broker
from daemon.evaluation.contention import Contention
from daemon.evaluation.flight import Flight, exhausted, may_retry, pushed_out
from daemon.evaluation.plan_check import check_plan
from daemon.fleet.columns import Ints
from daemon.fleet.deltas import READY
from daemon.fleet.fleet import Fleet
from daemon.fleet.reservations import (
    Reservation,
    block_ports,
    block_positions,
    node_rows_of,
    reservation_of_blocks,
)
from daemon.fleet.tracker import FleetTracker
from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import DesiredStatus
from daemon.model.errors import Conflict, EncampError, InvariantBroken, NotFound
from daemon.model.job import Job
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import Attempt, Plan
from daemon.model.storage.volume import ReservedRoom
from daemon.state.changes import Changes, PlanApplied, PlansApplied, Result
from daemon.state.commands import Command, EvalsUpsert, PlansApply, plan_apply

log = logging.getLogger("encamp.evaluation")

Propose = Callable[[Command], "asyncio.Future[Changes]"]
#: in `Commits._tickets`, for a plan that has reserved nothing.
_NO_TICKET = ("", False)


class Commits:
    """Handles plans on their way to the log."""

    def __init__(
        self,
        tracker: FleetTracker,
        broker: Broker,
        propose: Propose,
        *,
        now_ns: Callable[[], int],
        new_id: Callable[[], str],
        retry: Callable[[Flight], None],
        wake: Callable[[], None],
        on_fault: Callable[[Sequence[Flight], Exception], None],
        alloc_of: Callable[[str], Allocation | None],
        job_of: Callable[[str, str], Job | None],
        freed: Callable[[list[str]], None],
        reserved: Callable[[str, str], Sequence[ReservedRoom]],
    ) -> None:
        """`reserved`: the room that a job may not take."""
        self._room_reserved_for_others = reserved
        self._tracker = tracker
        self._broker = broker
        self._propose = propose
        self._now_ns = now_ns
        self._new_id = new_id
        self._dispatch_again = retry
        self._wake = wake
        self._on_fault = on_fault
        self._alloc_of = alloc_of
        self._job_of = job_of
        self._on_room_freed = freed
        self._closed = False
        #: evaluation -> (ticket of its plan's reservation, whether the plan only places allocations). For plans that
        #: share one log entry, the key is the evaluation of the first plan.
        self._tickets: dict[str, tuple[str, bool]] = {}
        self.in_flight = 0
        self.plans = 0
        #: plans of which the check refused a part, because another plan had taken the room.
        self.conflicts = 0
        self.contention = Contention()

    def close(self) -> None:
        """Ignore all later outcomes, because leadership is lost."""
        self._closed = True

    def submit_all(self, answers: Sequence[tuple[Flight, Attempt]]) -> None:
        """Submit all plans of one message. The outcomes of those that change nothing share one log entry."""
        self._submit_plans([(flight, attempt) for flight, attempt in answers if not attempt.plan.empty])
        empty = [(flight, attempt) for flight, attempt in answers if attempt.plan.empty]
        if empty:
            outcomes = tuple(chain.from_iterable(self._accept(flight, attempt) for flight, attempt in empty))
            command = EvalsUpsert(time_ns=self._now_ns(), evaluations=outcomes)
            self._send(command, [flight for flight, _ in empty], [attempt.plan for _, attempt in empty])

    def _accept(self, flight: Flight, attempt: Attempt) -> tuple[Evaluation, ...]:
        """Count a plan that fits completely. Returns the evaluations to store with it."""
        flight.full = True
        self.plans += 1
        self.contention.count(False)
        self._broker.pause(flight.evaluation.id, flight.token)
        return attempt.evaluation, *attempt.new_evals

    def _submit_plans(self, answers: Sequence[tuple[Flight, Attempt]]) -> None:
        """Submit plans in their order, and in a single log entry if they fit together."""
        plans = [attempt.plan for _, attempt in answers]
        reservation = None
        # while a volume operation reserves room, what fits depends on the job, so each plan is checked alone.
        # The empty namespace and job id exempt no job, and so ask for all reserved room
        if answers and not self._room_reserved_for_others("", ""):
            try:
                reservation = fit_together(self._tracker, plans)
            except Exception:
                log.exception("internal error in the check of %d plans; each is checked alone", len(plans))
        if reservation is None:
            for flight, attempt in answers:
                try:
                    self.submit(flight, attempt)
                except Exception as error:
                    self._on_fault([flight], error)
                    self._failed([flight], [attempt.plan])
            return
        places_only = True  # `fit_together` accepts no other plans
        self._tickets[plans[0].eval_id] = self._tracker.hold(reservation), places_only
        now_ns = self._now_ns()
        commands = []
        for flight, attempt in answers:
            outcome = self._accept(flight, attempt)
            commands.append(
                plan_apply(
                    attempt.plan, time_ns=now_ns, evaluations=outcome, presumed_lost=flight.presumed_lost
                )
            )
        command = PlansApply(time_ns=now_ns, plans=tuple(commands))
        self._send(command, [flight for flight, _ in answers], plans)

    def _send(self, command: Command, flights: list[Flight], plans: list[Plan]) -> None:
        """Propose plans that are checked and reserved."""
        future = self._try_propose(command)
        if future is None:
            self._failed(flights, plans)
            return
        self.in_flight += 1
        future.add_done_callback(lambda done: self._committed(done, flights, plans))

    def submit(self, flight: Flight, attempt: Attempt) -> None:
        """Check the plan again, reserve what fits, and propose it."""
        with self._tracker.fleet.without(
            self._room_reserved_for_others(attempt.plan.namespace, attempt.plan.job_id)
        ):
            checked = check_plan(self._tracker, attempt.plan, self._alloc_of)
        plan = checked.plan
        flight.full = checked.result.full
        self.plans += 1
        self.contention.count(not flight.full)
        if not flight.full:
            self.conflicts += 1
            # the worker has reserved the refused room in its own fleet: send it the real values again
            self._tracker.touch(nodes_of(attempt.plan))
        outcome = (attempt.evaluation, *attempt.new_evals) if flight.full else ()
        if plan.empty and not outcome:
            self._retry(flight, progress=False)
            return
        self._tickets[flight.evaluation.id] = self._tracker.reserve(plan), only_places(plan)
        self._broker.pause(flight.evaluation.id, flight.token)
        preemption_evals = pushed_out(plan, self._preempted_jobs(plan), self._new_id, self._now_ns())
        command = plan_apply(
            plan,
            time_ns=self._now_ns(),
            evaluations=(*outcome, *preemption_evals),
            presumed_lost=flight.presumed_lost,
        )
        self._send(command, [flight], [plan])

    def _preempted_jobs(self, plan: Plan) -> dict[tuple[str, str], Job]:
        """The jobs that lose allocations to this plan by preemption."""
        jobs: dict[tuple[str, str], Job] = {}
        for stop in plan.stops:
            if stop.desired_status != DesiredStatus.EVICT:
                continue
            alloc = self._alloc_of(stop.alloc_id)
            if alloc is None:
                continue
            job = self._job_of(alloc.namespace, alloc.job_id)
            if job is not None:
                jobs[job.key] = job
        return jobs

    def observe(self, changes: Changes) -> None:
        """Apply changes of the state to the tracker. A plan that is applied is no longer in flight.

        Its usage must never be counted twice, not even for a moment: a worker would then see a node as full.
        """
        results = _results(changes.result)
        ticket, places_only = self._tickets.pop(results[0].eval_id, _NO_TICKET) if results else _NO_TICKET
        if places_only and all(result.full for result in results):
            # the reservation is exactly the usage that the entry adds
            self._tracker.observe(changes, ticket)
            return
        self._tracker.release(ticket)
        self._tracker.observe(changes)

    def _release(self, flights: list[Flight]) -> None:
        ticket, _ = self._tickets.pop(flights[0].evaluation.id, _NO_TICKET)
        self._tracker.release(ticket)

    def _committed(self, done: asyncio.Future[Changes], flights: list[Flight], plans: list[Plan]) -> None:
        """Handle the end of a proposal: release its reservation, and settle each of its plans."""
        self.in_flight -= 1
        self._wake()
        if done.cancelled():
            self._failed(flights, plans)
            return
        if (error := done.exception()) is not None:
            named = ", ".join(flight.evaluation.id for flight in flights)
            log.warning("the plan of evaluation %s was not committed: %s", named, error)
            if isinstance(error, InvariantBroken):
                self._on_fault(flights, error)
            self._failed(flights, plans)
            return
        self._release(flights)
        if self._closed:
            return
        changes = done.result()
        # an entry that was refused, or that has only evaluations, has one result for all
        results: Sequence[Result] = _results(changes.result) or [changes.result] * len(flights)
        for flight, plan, result in zip(flights, plans, results, strict=True):
            self._settle(flight, plan, result, dropped=bool(changes.dropped))

    def _settle(self, flight: Flight, plan: Plan, result: Result, *, dropped: bool) -> None:
        """Acknowledge the evaluation of a plan that was applied completely; otherwise have it run again.

        `dropped`: apply has left out a part of the log entry, so room that was reserved may be free again.
        """
        was_applied_in_part = isinstance(result, PlanApplied) and not result.full
        if isinstance(result, EncampError):
            log.error("the plan of evaluation %s was refused by apply: %s", flight.evaluation.id, result)
            self.nack(flight)
        elif flight.full and not was_applied_in_part:
            self.ack(flight)
        else:
            with suppress(NotFound, Conflict):
                self._broker.touch(flight.evaluation.id, flight.token, self._now_ns())
            if dropped:
                self._on_room_freed(nodes_of(plan))
            self._retry(flight, progress=not plan.empty)

    def _failed(self, flights: list[Flight], plans: list[Plan]) -> None:
        """Release the room of plans that the log did not accept; their evaluations are delivered again later."""
        self._release(flights)
        for flight, plan in zip(flights, plans, strict=True):
            self._tracker.touch(nodes_of(plan))
            self._on_room_freed(nodes_of(plan))
            self.nack(flight)

    def _retry(self, flight: Flight, *, progress: bool) -> None:
        """Give the evaluation to a worker again, or mark it as failed after too many attempts without progress."""
        if may_retry(flight, progress):
            self._dispatch_again(flight)
            return
        stored = exhausted(flight.evaluation, self._new_id(), self._now_ns())
        future = self._try_propose(EvalsUpsert(time_ns=self._now_ns(), evaluations=stored))
        if future is None:
            self.nack(flight)
        else:
            future.add_done_callback(lambda done: self._on_failure_stored(done, flight))

    def _on_failure_stored(self, done: asyncio.Future[Changes], flight: Flight) -> None:
        if done.cancelled() or done.exception() is not None:
            self.nack(flight)
        else:
            self.ack(flight)
        self._wake()

    def nack(self, flight: Flight) -> None:
        """Return an evaluation to the broker, which delivers it again. An expired one was delivered again already."""
        if not self._closed:
            with suppress(NotFound, Conflict):
                self._broker.nack(flight.evaluation.id, flight.token, self._now_ns())

    def ack(self, flight: Flight) -> None:
        """Acknowledge an evaluation that is done."""
        if not self._closed:
            with suppress(NotFound, Conflict):
                self._broker.ack(flight.evaluation.id, flight.token, self._now_ns())

    def store(self, evaluations: tuple[Evaluation, ...]) -> None:
        """Store evaluations that end without a run of the scheduler."""
        future = self._try_propose(EvalsUpsert(time_ns=self._now_ns(), evaluations=evaluations))
        if future is not None:
            future.add_done_callback(_log_failure)

    def _try_propose(self, command: Command) -> asyncio.Future[Changes] | None:
        """Propose a command; None when the log does not accept it now, which gives a warning."""
        try:
            return self._propose(command)
        except EncampError as error:
            log.warning("%s could not be written to the log: %s", type(command).__name__, error)
            return None


def _log_failure(done: asyncio.Future[Changes]) -> None:
    if not done.cancelled() and (error := done.exception()) is not None:
        level = logging.WARNING if isinstance(error, EncampError) else logging.ERROR
        log.log(level, "evaluations could not be stored and stay as they are: %s", error)


def _results(result: Result) -> Sequence[PlanApplied]:
    """The result of each plan in an entry; empty when the entry was refused or has no plans."""
    if isinstance(result, PlansApplied):
        return result.results
    return (result,) if isinstance(result, PlanApplied) else ()


def nodes_of(plan: Plan) -> list[str]:
    """The nodes on which the plan places allocations."""
    nodes = {node: None for block in plan.blocks for node in block.nodes}
    nodes.update({alloc.node_id: None for alloc in plan.allocs})
    return list(nodes)


# Checks the plans of one answer at once.
#
# Theory: normally plans are checked one after the other, and each check includes what the earlier plans take. If all
# plans fit together, each one would also have fitted in its turn, and a few operations on columns prove it for all.
# Otherwise `check_plan` checks them one by one. That is the case when they do not all fit, when a port is taken, or
# when a plan does more than place blocks.


def only_places(plan: Plan) -> bool:
    """True for a plan that only places blocks: its reservation is its whole effect on nodes."""
    return bool(plan.blocks) and not (plan.allocs or plan.stops or plan.in_place or plan.marks)


def fit_together(tracker: FleetTracker, plans: Sequence[Plan]) -> Reservation | None:
    """The reservation for all plans, if all of them fit completely; None: check them one by one."""
    if not all(map(only_places, plans)):
        return None
    fleet = tracker.fleet
    blocks = list(chain.from_iterable(plan.blocks for plan in plans))
    rows = node_rows_of(blocks, fleet.row_of)
    epochs = np.fromiter(chain.from_iterable(block.node_epochs for block in blocks), dtype=np.int64)
    if len(epochs) != len(rows) or (rows < 0).any():
        return None
    is_usable = fleet.alive[rows] & (fleet.state[rows] == READY) & (fleet.epochs[rows] == epochs)
    if not is_usable.all():
        return None
    ports = _free_ports(fleet, blocks, rows) if any(block.ports for block in blocks) else ()
    if ports is None:
        return None
    reservation = reservation_of_blocks(blocks, rows, ports)
    after = fleet.total.take(reservation.rows, axis=1) + reservation.amounts
    return reservation if (after <= fleet.capacity.take(reservation.rows, axis=1)).all() else None


def _free_ports(fleet: Fleet, blocks: Sequence[AllocBlock], rows: Ints) -> tuple[tuple[int, int], ...] | None:
    """(row, port) of every placement; None when a port is taken, or planned twice."""
    ports: list[tuple[int, int]] = []
    planned: set[tuple[int, int]] = set()
    start = 0
    for block in blocks:
        placement_rows = rows[block_positions(block) + start].tolist() if block.ports else []
        start += len(block.nodes)
        for column, values in zip(block.ports, block_ports(block), strict=True):
            for pair in zip(placement_rows, values.tolist(), strict=True):
                if not column.ignore_collision and (pair in planned or fleet.port_taken(*pair)):
                    return None
                planned.add(pair)
                ports.append(pair)
    return tuple(ports)
