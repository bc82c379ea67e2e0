"""The controller of deployments: checks all active ones, and does what `rules.py` decides.

Theory: a deployment is checked soon after a change that may need an action, within TICK_S after a deadline, and every
RESYNC_S in any case. So a missed change costs only time. A new leader needs nothing that the old one remembered: the
state says whether allocations have become healthy since the job's last evaluation for that reason.

The evaluations of one check share one log entry, and so do its replacements. An evaluation for newly healthy
allocations waits for a moment, because there may be more of them, and comes at most once in EVAL_GAP_S. The one
that ends the deployment does not wait. With `start_ahead`, an allocation that passes its checks counts as progress too.
"""

import asyncio
import heapq
import logging
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from daemon.health.regressions import regressions
from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.enums import ClientStatus, DeploymentStatus, EvalStatus, Trigger
from daemon.model.errors import EncampError, InvariantBroken
from daemon.model.monitoring.condition import Phase
from daemon.model.monitoring.fault import Subject
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.deployments.clones import with_deadlines_after_clones
from daemon.server.controllers.deployments.lost_nodes import with_deadlines_after_outages
from daemon.server.controllers.deployments.migrations import (
    with_migrations_deadlines,
)
from daemon.server.controllers.deployments.rollback import failure_command
from daemon.server.controllers.deployments.rules import (
    Effect,
    Fail,
    Promote,
    Replace,
    failed_for_good,
    hanging_canary,
    is_due,
    judge,
    lasting_regression,
    may_act,
    needs_allocs,
    next_deadline_ns,
    with_successors_deadlines,
)
from daemon.server.controllers.deployments.slow_stops import with_deadlines_after_stops
from daemon.server.controllers.subscriptions import Changed, Subscription, on_allocs, on_deployments
from daemon.state.allocs.task_packing import mentions_restart
from daemon.state.commands import (
    AllocTransition,
    Command,
    DeploymentPromote,
    EvalsUpsert,
)
from daemon.state.job_versions import newest_stable

log = logging.getLogger("encamp.deployments")

#: time between two checks of the deadlines, and longest time between two checks of all deployments.
TICK_S = 1.0
RESYNC_S = 15.0
#: deployments to check before other tasks of the event loop run.
AT_ONCE = 16
#: how long newly healthy allocations are collected before their evaluation.
EVAL_DELAY_S = 0.2
#: shortest time between two such evaluations of a deployment.
EVAL_GAP_S = 1.0


class _Progress(NamedTuple):
    """Newly healthy allocations that wait for an evaluation."""

    log_index: int
    #: when it is evaluated, in monotonic time.
    due_s: float


class _Replacement(NamedTuple):
    alloc_ids: Iterable[str]
    evaluation: Evaluation | None


class DeploymentController(Controller):
    """Fails and promotes deployments, and asks for their evaluations."""

    work = "deployments"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        #: deployments to check before the next tick.
        self._soon: set[str] = set()
        #: deployments with a failing allocation: their allocations are checked.
        self._failed: set[str] = set()
        #: deployments of an earlier leader whose allocations this one has not looked at yet.
        self._inherited: set[str] = set()
        #: deployment -> its modify_index when its allocations gave no reason to act.
        self._no_action_at_index: dict[str, int] = {}
        #: deployment -> since when it has waited for instances that were healthy. A new leader waits anew.
        self._regressed_since_s: dict[str, float] = {}
        #: by deployment.
        self._progress: dict[str, _Progress] = {}
        self._evaluated_at: dict[str, float] = {}
        #: (deadline, deployment), one for each that has a deadline; by then the deadline may have moved.
        self._deadlines: list[tuple[int, str]] = []
        self._timed: set[str] = set()
        self._next_tick_s = self._next_resync_s = context.clock.mono_s()

    def subscriptions(self) -> list[Subscription]:
        return [on_deployments(self._observe_deployments), on_allocs(self._observe_allocs)]

    def _observe_deployments(self, deployments: Changed[Deployment]) -> None:
        """Note their progress and deadlines, and which of them must be checked."""
        for before, after in deployments:
            if after is None:
                assert before is not None
                self._forget(before.id)
                continue
            if not after.active:
                self._forget(after.id)
                continue
            if before is not None and _healthy_count(after) > _healthy_count(before):
                self._note_progress(after.id, self._context.state.index, is_last=_are_all_healthy(after))
            self._watch_deadline(after)
            if after.id in self._failed or after.may_succeed or may_act(after, self._context.clock.now_ns()):
                self._check_soon(after.id)

    def _observe_allocs(self, allocs: Changed[Allocation]) -> None:
        """Note the active deployments that have a failing allocation, and those that may start ahead."""
        for before, alloc in allocs:
            if alloc is None or not alloc.deployment_id:
                continue
            row = self._context.state.deployment(alloc.deployment_id)
            if row is None or not row.active:
                continue
            was_stopped = alloc.client_terminal and alloc.desired_transition.migrate_disable_placement
            if (
                alloc.client_status == ClientStatus.FAILED
                or was_stopped
                or self._restarts_may_revert(row, alloc)
            ):
                self._failed.add(row.id)
                self._check_soon(row.id)
            elif _is_ready(alloc) and not _is_ready(before) and self._may_start_ahead(row, alloc):
                group = row.task_groups[alloc.task_group]
                is_last = group.placed_allocs - group.healthy_allocs == 1
                self._note_progress(row.id, self._context.state.index, is_last=is_last)

    def _may_start_ahead(self, row: Deployment, alloc: Allocation) -> bool:
        """Whether its group has `start_ahead`, and instances that are not replaced yet."""
        progress = row.task_groups.get(alloc.task_group)
        if progress is None or progress.placed_allocs >= progress.desired_total:
            return False
        job = self._context.state.job_version(row.namespace, row.job_id, row.job_version)
        group = job.group(alloc.task_group) if job is not None else None
        return group is not None and group.update is not None and group.update.start_ahead

    def _restarts_may_revert(self, row: Deployment, changed: Allocation) -> bool:
        """Whether the allocation restarts before it was healthy, in a group with `auto_revert`."""
        group = row.task_groups.get(changed.task_group)
        if group is None or not group.auto_revert:
            return False
        if changed.deployment_status is not None and changed.deployment_status.healthy is not None:
            return False
        # the rows of a change have no task states
        stored = self._context.state.alloc(changed.id)
        return stored is not None and any(task.restarts for task in stored.task_states.values())

    def reset(self) -> None:
        """Start without knowledge: every deployment may have made progress, and failed allocations."""
        for row in self._context.state.active_deployments():
            self._inherited.add(row.id)
            self._watch_deadline(row)
            self._soon.add(row.id)

    def _take_over(self, row: Deployment) -> None:
        """Note the failures and the progress on which the earlier leader may not have acted."""
        state = self._context.state
        key = (row.namespace, row.job_id)
        job = state.job_version(*key, row.job_version)
        if job is not None and job.has_migrations:
            self._failed.add(row.id)  # one may have been stopped
        failed = ClientStatus.FAILED
        progress_index = 0
        for status, health, task_states, index in state.alloc_reports(key):
            if health is not None and health.healthy:
                progress_index = max(progress_index, index)
            elif mentions_restart(task_states):
                self._failed.add(row.id)
            if status is failed:
                self._failed.add(row.id)
        if not _healthy_count(row):
            return
        was_evaluated = any(
            each.triggered_by == Trigger.DEPLOYMENT_WATCHER
            and each.deployment_id == row.id
            and each.status == EvalStatus.COMPLETE
            and each.create_index > (progress_index or row.modify_index)
            for each in state.evals_by_job(*key)
        )
        if not was_evaluated:
            self._note_progress(row.id, row.modify_index)

    def _watch_deadline(self, row: Deployment) -> None:
        """Put the deployment's next progress deadline on the heap, unless the deployment has an entry there."""
        if row.id not in self._timed and (by_ns := next_deadline_ns(row)):
            self._timed.add(row.id)
            heapq.heappush(self._deadlines, (by_ns, row.id))

    def _expired(self, now_ns: int) -> Iterator[Deployment]:
        """Deployments with a deadline that has passed since the last call, or that cannot be determined."""
        while self._deadlines and self._deadlines[0][0] <= now_ns:
            _, deployment_id = heapq.heappop(self._deadlines)
            self._timed.discard(deployment_id)
            row = self._context.state.deployment(deployment_id)
            if row is None or not row.active:
                continue
            extended = self._isolate(Subject.deployment(row.id), self._with_extensions, row)
            if extended is None or is_due(extended, now_ns):
                yield row
            else:
                self._watch_deadline(extended)

    def _with_extensions(self, row: Deployment) -> Deployment:
        """The deployment with the deadlines that really apply."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        job = state.job_version(row.namespace, row.job_id, row.job_version) if is_due(row, now_ns) else None
        if job is not None and job.has_migrations:
            row = with_migrations_deadlines(state, row, job, now_ns)
        if job is not None:
            row = with_deadlines_after_clones(state, row, job, now_ns)
        if job is not None and row.has_probation:
            row = with_deadlines_after_stops(state, row, job, now_ns)
            row = with_deadlines_after_outages(state, row)
        return self._with_handovers(row)

    def _with_handovers(self, row: Deployment) -> Deployment:
        """An overdue deployment with later deadlines for the groups that wait to hand over their routes."""
        if len(row.task_groups) == 1:
            return row
        state = self._context.state
        job = state.job_version(row.namespace, row.job_id, row.job_version)
        stable = newest_stable(state.job_versions(row.namespace, row.job_id))
        if job is None or stable is None or not is_due(row, self._context.clock.now_ns()):
            return row
        return with_successors_deadlines(row, stable, job)

    def _note_progress(self, deployment_id: str, index: int, *, is_last: bool = False) -> None:
        """Schedule an evaluation for newly healthy allocations. One that is scheduled is not postponed.

        `is_last`: no others can follow before the evaluation, so there is nothing to wait for.
        """
        now = self._context.clock.mono_s()
        if is_last:
            due_s = now
        elif deployment_id in self._progress:
            due_s = self._progress[deployment_id].due_s
        else:
            last = self._evaluated_at.get(deployment_id, now - EVAL_GAP_S)
            due_s = max(now + EVAL_DELAY_S, last + EVAL_GAP_S)
        self._progress[deployment_id] = _Progress(index, due_s)
        self.wake()

    def _check_soon(self, deployment_id: str) -> None:
        self._soon.add(deployment_id)
        self.wake()

    def _forget(self, deployment_id: str) -> None:
        self._soon.discard(deployment_id)
        self._inherited.discard(deployment_id)
        self._failed.discard(deployment_id)
        self._progress.pop(deployment_id, None)
        self._evaluated_at.pop(deployment_id, None)
        self._no_action_at_index.pop(deployment_id, None)
        self._regressed_since_s.pop(deployment_id, None)

    async def reconcile(self) -> float:
        """Check the deployments that are due, and evaluate those with newly healthy allocations."""
        state = self._context.state
        mono_s = self._context.clock.mono_s
        found = [state.deployment(deployment_id) for deployment_id in sorted(self._soon)]
        rows = [row for row in found if row is not None and row.active]
        if mono_s() >= self._next_resync_s:
            rows = state.active_deployments()
            self._next_tick_s = mono_s() + TICK_S
            self._next_resync_s = mono_s() + RESYNC_S
        elif mono_s() >= self._next_tick_s:
            late = self._expired(self._context.clock.now_ns())
            rows += [row for row in late if row.id not in self._soon]
            self._next_tick_s = mono_s() + TICK_S
        self._soon.clear()
        await self._check(rows)
        await self._evaluate_progress()
        due = min([self._next_tick_s, *(progress.due_s for progress in self._progress.values())])
        return max(0.01, due - mono_s())

    async def _check(self, rows: list[Deployment]) -> None:
        """Judge these deployments, and propose the effects. All replacements go into one entry."""
        replacements: dict[str, _Replacement] = {}
        for count, row in enumerate(rows, 1):
            if count % AT_ONCE == 0:
                await asyncio.sleep(0)
            if not await self._attempt_for(Subject.deployment(row.id), self._check_one, row.id, replacements):
                self._soon.add(row.id)
        alloc_ids = [alloc_id for each in replacements.values() for alloc_id in each.alloc_ids]
        if alloc_ids:
            command = AllocTransition(
                time_ns=self._context.clock.now_ns(),
                transitions=dict.fromkeys(alloc_ids, DesiredTransition(reschedule=True)),
                evaluations=tuple(each.evaluation for each in replacements.values() if each.evaluation),
            )
            await self._propose(f"{len(alloc_ids)} allocations", command, replacements)

    async def _check_one(self, deployment_id: str, replacements: dict[str, _Replacement]) -> None:
        """Fail or promote a deployment, or add the allocations that it replaces."""
        row = self._context.state.deployment(deployment_id)
        if row is None or not row.active:
            return
        if row.id in self._inherited:
            self._take_over(row)
            self._inherited.remove(row.id)
        match self._judge(self._with_extensions(row)):
            case Fail() as fail:
                await self._fail(row, fail)
            case Promote():
                command = DeploymentPromote(
                    time_ns=self._context.clock.now_ns(),
                    deployment_id=row.id,
                    evaluation=self._context.deployment_evaluation(row),
                )
                await self._propose(row.id, command, [row.id])
            case Replace(alloc_ids):
                replacements[row.id] = _Replacement(alloc_ids, self._context.deployment_evaluation(row))
            case None:
                pass

    def _judge(self, row: Deployment) -> Effect | None:
        """Ask the rules about a deployment. Its allocations are read only if they can matter."""
        state = self._context.state
        allocs = []
        is_unchanged = self._no_action_at_index.get(row.id) == row.modify_index
        is_late = row.status == DeploymentStatus.RUNNING and is_due(row, self._context.clock.now_ns())
        # at the deadline, the unhealthy allocations say why there was no progress
        needs_cause = is_late and any(group.unhealthy_allocs for group in row.task_groups.values())
        if row.id in self._failed or needs_cause or (needs_allocs(row) and not is_unchanged):
            mine = state.allocs_by_job(row.namespace, row.job_id)
            allocs = [alloc for alloc in mine if alloc.deployment_id == row.id]
        job = state.job_version(row.namespace, row.job_id, row.job_version)
        effect = judge(row, job, allocs, self._context.clock.now_ns())
        if isinstance(effect, Promote):
            effect = hanging_canary(row, state.hanging_allocs) or effect
        if effect is None and not failed_for_good(job, allocs):
            self._failed.discard(row.id)
            self._no_action_at_index[row.id] = row.modify_index
        return self._unless_regressed(row, effect)

    def _unless_regressed(self, row: Deployment, effect: Effect | None) -> Effect | None:
        """While counted instances are unavailable, postpone a promotion, and limit the wait for it or for success."""
        clock = self._context.clock
        is_ready = isinstance(effect, Promote) or (effect is None and row.may_succeed)
        found = regressions(self._context.state, row, clock.now_ns()) if is_ready else []
        if not found:
            if self._regressed_since_s.pop(row.id, None) is not None:
                self._note_progress(row.id, self._context.state.index)
            return effect
        since_s = self._regressed_since_s.setdefault(row.id, clock.mono_s())
        self._soon.add(row.id)
        return lasting_regression(row, found, clock.mono_s() - since_s)

    async def _fail(self, row: Deployment, fail: Fail) -> None:
        context = self._context
        log.warning(
            "deployment %s of job %s/%s fails: %s", row.id, row.namespace, row.job_id, fail.description
        )
        command = failure_command(
            context.state, row, fail, context.deployment_evaluation(row), context.clock.now_ns()
        )
        await self._propose(row.id, command, [row.id])

    async def _evaluate_progress(self) -> None:
        """Evaluate the jobs whose allocations became healthy a moment ago."""
        now = self._context.clock.mono_s()
        due = [
            (id_, progress.log_index)
            for id_, progress in sorted(self._progress.items())
            if progress.due_s <= now
        ]
        evaluations: list[Evaluation] = []
        for deployment_id, index in due:
            row = self._context.state.deployment(deployment_id)
            evaluation = self._context.deployment_evaluation(row) if row is not None and row.active else None
            if (
                row is None
                or evaluation is None
                or self._has_pending_evaluation(row, index, evaluation.create_time_ns)
            ):
                self._progress.pop(deployment_id, None)
                continue
            evaluations.append(evaluation)
        if not evaluations:
            return
        command = EvalsUpsert(time_ns=self._context.clock.now_ns(), evaluations=tuple(evaluations))
        if not await self._propose(f"{len(evaluations)} evaluations", command):
            self._progress.update({id_: _Progress(index, now + EVAL_GAP_S) for id_, index in due})
            return
        for deployment_id, index in due:
            # progress that was made during the proposal needs another evaluation
            progress = self._progress.get(deployment_id)
            if progress is not None and progress.log_index == index:
                del self._progress[deployment_id]
            self._evaluated_at[deployment_id] = now

    def _has_pending_evaluation(self, row: Deployment, index: int, now_ns: int) -> bool:
        """True when a waiting evaluation will see the progress anyway."""
        return any(
            evaluation.status == EvalStatus.PENDING
            and evaluation.create_index > index
            and evaluation.wait_until_ns <= now_ns
            for evaluation in self._context.state.evals_by_job(row.namespace, row.job_id)
        )

    async def _propose(self, what: str, command: Command, deployments: Iterable[str] = ()) -> bool:
        """Write a command to the log. If it is refused, these deployments are checked again at the next tick."""
        try:
            await self._context.propose(command)
        except InvariantBroken:
            raise
        except EncampError as error:
            log.warning(
                "%s for %s was refused and will be re-evaluated: %s", type(command).__name__, what, error
            )
            self._soon.update(deployments)
            return False
        return True


def _is_ready(alloc: Allocation | None) -> bool:
    return alloc is not None and alloc.condition is not None and alloc.condition.phase is Phase.READY


def _healthy_count(row: Deployment) -> int:
    return sum(group.healthy_allocs for group in row.task_groups.values())


def _are_all_healthy(row: Deployment) -> bool:
    return all(group.healthy_allocs >= group.placed_allocs for group in row.task_groups.values())
