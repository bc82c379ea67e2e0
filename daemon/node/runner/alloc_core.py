"""The state machine of one allocation: which of its tasks run when, and how the allocation ends. Pure.

Theory: the phases are WAITING (for the predecessor) -> PREPARING -> RUNNING -> [DELAYING] -> KILLING -> POSTSTOP ->
CLEANING -> DONE. A phase may be skipped, but the allocation never returns to an earlier one. After each input,
`_advance` checks all tasks, and starts or kills those that are due. The allocation counts as complete or failed
only when nothing of it is left on the node (DONE).

Not here: the tasks themselves (`task_core`), the reports to the servers
(`status`).
"""

from collections.abc import Iterable
from typing import Any

import msgspec

from daemon.model.errors import InvariantBroken
from daemon.model.monitoring.condition import Cause
from daemon.model.monitoring.condition import Phase as ConditionPhase
from daemon.model.scheduling.stops import StopReason, StopRecord
from daemon.model.tasks import EventType, TaskEvent
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.condition import next_condition, with_trial
from daemon.node.runner.effects import (
    AwaitPredecessor,
    CancelTimer,
    Effect,
    Prepare,
    SetTimer,
    TearDown,
    Timer,
)
from daemon.node.runner.health import has_completed, healthy_since_ns, why_not
from daemon.node.runner.records import ENDING, After, AllocPhase, AllocRecord, Phase, Round, TaskRecord
from daemon.node.runner.specs import SIDECARS, AllocSpec, Role
from daemon.node.runner.task_core import TaskCore
from plugins.durations import format_duration

_SHUTDOWN = "The machine shuts down, or `encamp node leave` was run on it"
_PAUSE = "It is paused for a backup, move or restore of its volume"
_NO_RESPONSE = "it has not responded to a request from an ingress node; `encamp route status` says why"


class AllocCore:
    """One allocation. Only its runner owns and calls it."""

    def __init__(self, spec: AllocSpec, record: AllocRecord | None = None) -> None:
        self.spec = spec
        self.record = record or AllocRecord(deployment_id=spec.deployment_id)
        known = self.record.tasks
        self.tasks = {task.name: TaskCore(task, known.get(task.name, TaskRecord())) for task in spec.tasks}
        #: time for which the HEALTHY timer is set; 0: it is not set.
        self.healthy_timer_ns = 0
        #: the last word of the checks.
        self._checked = i.Checked(statuses={}, good_since_ns=0)
        #: when this agent has heard that it has responded to an ingress node.
        self._responded_at_ns = 0
        #: no task may start. It is not in the record, so that it ends with the agent.
        self.is_suspended = False
        #: the same for volume operations: the keys of their pauses.
        self.pauses: set[str] = set()

    @property
    def may_start_tasks(self) -> bool:
        return not self.is_suspended and not self.pauses

    @property
    def ending(self) -> bool:
        """True when the allocation is stopping or has ended."""
        return self.record.phase in ENDING

    @property
    def failed(self) -> bool:
        """True when the allocation has failed, or will have failed when it is done."""
        return self.record.failed or any(task.record.state.failed for task in self.tasks.values())

    @property
    def delay_ends_ns(self) -> int:
        """When the current shutdown delay of the group is due to end; 0: there is none."""
        if self.record.phase == AllocPhase.DELAYING:
            return self.record.delay_until_ns
        if self.record.restart is None or self.ending:
            return 0
        return self.record.restart.begins_at_ns

    def step(self, input: i.AllocInput, now_ns: int) -> list[Effect]:
        """Handle one input. Returns the effects to execute, in order.

        Raises: InvariantBroken when the input is not possible now.
        """
        effects = self._take(input, now_ns)
        effects += self._advance(now_ns)
        self._judge_health(now_ns, effects)
        self._state_condition(now_ns)
        self._copy_task_records()
        return effects

    def _state_condition(self, now_ns: int) -> None:
        condition = next_condition(self.spec, self.record, self.tasks.values(), self._checked.why_not, now_ns)
        if condition is not None:
            condition = with_trial(
                condition, self.spec, self.record, self.tasks.values(), self._checked.exhausted
            )
        if condition is not self.record.condition:
            self._set(condition=condition)

    def _set_condition(self, **changes: Any) -> None:
        if self.record.condition is not None:
            self._set(condition=msgspec.structs.replace(self.record.condition, **changes))

    def _copy_task_records(self) -> None:
        tasks = {name: task.record for name, task in self.tasks.items()}
        if tasks != self.record.tasks:
            self._set(tasks=tasks)

    def update(self, spec: AllocSpec, now_ns: int) -> list[Effect]:
        """Apply an in-place update. A new deployment judges the health again."""
        has_new_run_limit = (
            spec.max_run_ns != self.spec.max_run_ns and self.record.phase == AllocPhase.RUNNING
        )
        if self.spec.awaits_response and not spec.awaits_response:
            self._responded_at_ns = now_ns
        self.spec = spec
        for task in spec.tasks:
            if task.name in self.tasks:
                self.tasks[task.name].spec = task
        effects: list[Effect] = []
        if has_new_run_limit:
            effects += self._max_run_timer(now_ns) or [CancelTimer(timer=Timer.MAX_RUN)]
        if spec.deployment_id != self.record.deployment_id:
            self._set(deployment_id=spec.deployment_id, healthy=None, healthy_at_ns=0, health_deadline_ns=0)
            self._set(earlier_crashes=sum(task.record.own_crashes for task in self.tasks.values()))
            self.healthy_timer_ns = 0
            if self.record.phase == AllocPhase.RUNNING:
                effects += self._set_deadlines(now_ns)
        self._judge_health(now_ns, effects)
        self._state_condition(now_ns)
        self._copy_task_records()
        return effects

    def _set(self, **changes: Any) -> None:
        self.record = msgspec.structs.replace(self.record, **changes)

    def _fail(self, cause: Cause, description: str) -> None:
        self._set(failed=True, failure_cause=cause, description=description)

    def _tasks_with(self, *roles: Role) -> list[TaskCore]:
        return [task for task in self.tasks.values() if task.spec.role in roles]

    # inputs

    def _take(self, input: i.AllocInput, now_ns: int) -> list[Effect]:
        phase = self.record.phase
        match input:
            case i.ForTask():
                return self._for_task(input, now_ns)
            case i.Begin():
                return self._begin(input, now_ns)
            case i.Resume():
                return self._resume(input, now_ns)
            case i.PredecessorDone():
                return self._prepare() if phase == AllocPhase.WAITING else []
            case i.Prepared():
                if phase != AllocPhase.PREPARING:
                    return []
                # a gateway of the service mesh has no task, and runs as soon as it is prepared
                self._set(phase=AllocPhase.RUNNING, started=self.record.started or not self.tasks)
                return self._set_deadlines(now_ns)
            case i.PrepareFailed():
                if phase == AllocPhase.PREPARING:
                    self._fail(Cause.SETUP, input.message)
                    event = task_events.note(EventType.SETUP_FAILURE, now_ns, input.message)
                    self._begin_kill(event, why="", no_delay=True)
                return []
            case i.Stop():
                return self._stop(input, now_ns)
            case i.RestartTasks():
                return [] if self.ending else self._restart(input, now_ns)
            case i.Suspend() | i.Unsuspend():
                return self._suspend(input, now_ns)
            case i.Pause():
                return self._pause(input, now_ns)
            case i.Unpause():
                return self._unpause(input, now_ns)
            case i.Checked():
                self._checked = input
                if (input.statuses, input.cause) != (self.record.checks, self.record.check_cause):
                    self._set(checks=input.statuses, check_cause=input.cause)
                return []
            case i.CheckFailed():
                may_restart = phase == AllocPhase.RUNNING and self.record.restart is None
                return fail(self.tasks.values(), input, now_ns) if may_restart else []
            case i.GroupDelayOver():
                if phase == AllocPhase.DELAYING:
                    self._set(phase=AllocPhase.KILLING)
                elif self.record.restart is not None:
                    self._set(restart=msgspec.structs.replace(self.record.restart, begins_at_ns=0))
                return []
            case i.WorkDone():
                is_last = len(self._tasks_with(Role.MAIN)) == 1
                return [CancelTimer(timer=Timer.MAX_RUN)] if is_last and self.spec.max_run_ns else []
            case i.RunTooLong() | i.Evict():
                self._exceed_limit(input, now_ns)
                return []
            case i.HealthyLongEnough():
                if (
                    self._may_become_healthy
                    and self._healthy_since_ns() is not None
                    and self.healthy_timer_ns
                ):
                    self._set(healthy=True, healthy_at_ns=now_ns)
                return []
            case i.HealthDeadline():
                self._miss_deadline(now_ns)
                return []
            case i.TornDown():
                self._finish(input, now_ns)
                return []
            case _:
                raise InvariantBroken(f"an allocation cannot take {type(input).__name__}")

    def _begin(self, input: i.Begin, now_ns: int) -> list[Effect]:
        self._set(begun_ns=now_ns)
        for task in self.tasks.values():
            cap_ns = task.spec.kill_timeout_ns if task.spec.is_kill_timeout_capped else None
            task.step(i.Note(event=task_events.received(now_ns, cap_ns)), now_ns)
        return [AwaitPredecessor()] if input.waits else self._prepare()

    def _suspend(self, input: i.Suspend | i.Unsuspend, now_ns: int) -> list[Effect]:
        """Stop the tasks for a shutdown of the machine. A service starts again later; batch work is cut off."""
        self.is_suspended = isinstance(input, i.Suspend)
        if isinstance(input, i.Unsuspend):
            return []
        if input.force and self.ending:
            return self._cut_off(self._tasks_with(Role.POSTSTOP), input, now_ns)
        if self.record.phase != AllocPhase.RUNNING:
            return []
        if input.is_batch and self.record.started:
            return self._cut_off(self._tasks_with(Role.MAIN), input, now_ns)
        restart = i.RestartTasks(reason=_SHUTDOWN, stop_reason=StopReason.SHUTDOWN, with_sidecars=True)
        return self._restart(restart, now_ns)

    def _pause(self, input: i.Pause, now_ns: int) -> list[Effect]:
        self.pauses.add(input.key)
        if self.record.phase != AllocPhase.RUNNING:
            return []
        restart = i.RestartTasks(
            reason=_PAUSE, stop_reason=StopReason.VOLUME, with_sidecars=True, all_tasks=input.starts_over
        )
        return self._restart(restart, now_ns) if tasks_to_restart(self.tasks.values(), restart) else []

    def _unpause(self, input: i.Unpause, now_ns: int) -> list[Effect]:
        """End one pause. The pause must not fail a deployment, so the time to become healthy begins again."""
        self.pauses.discard(input.key)
        if self.pauses or self.record.phase != AllocPhase.RUNNING or self.record.healthy is not None:
            return []
        self._set(health_deadline_ns=0)
        return self._set_deadlines(now_ns)

    def _cut_off(self, tasks: list[TaskCore], input: i.Suspend, now_ns: int) -> list[Effect]:
        """End the allocation, unless these tasks have done their work."""
        if all(task.record.phase == Phase.DEAD or task.record.after == After.DEAD for task in tasks):
            return []
        if input.is_batch:
            self._fail(Cause.SHUTDOWN, "The shutdown of its machine has cut it off")
        return self._stop(i.Stop(reason=_SHUTDOWN, force=input.force), now_ns)

    def _for_task(self, input: i.ForTask, now_ns: int) -> list[Effect]:
        task = self.tasks.get(input.task)
        if task is None:
            raise InvariantBroken("no such task", task=input.task, alloc_id=self.spec.alloc_id)
        if isinstance(input.input, i.Launched) and task.spec.role in (Role.PRESTART, Role.MAIN):
            condition = self.record.condition
            if condition is not None and not condition.started_at_ns:
                self._set_condition(started_at_ns=now_ns)
        effects = task.step(input.input, now_ns)
        if isinstance(input.input, i.Launched) and self.spec.has_workspace:
            effects += self._max_run_timer(now_ns)
        return effects

    def _prepare(self) -> list[Effect]:
        self._set(phase=AllocPhase.PREPARING)
        return [Prepare()]

    def _finish(self, input: i.TornDown, now_ns: int) -> None:
        if self.record.phase != AllocPhase.CLEANING:
            return
        self._set(phase=AllocPhase.DONE, done_at_ns=now_ns)
        if input.lacked_space and self.record.failure_cause in (Cause.NONE, Cause.SETUP):
            self._fail(Cause.DISK, "It has failed while the disk of its node was nearly full")

    def _exceed_limit(self, input: i.RunTooLong | i.Evict, now_ns: int) -> None:
        if self.ending:
            return
        if isinstance(input, i.Evict):
            self._fail(Cause.DISK, input.reason)
            event = task_events.note(EventType.DISK_EXCEEDED, now_ns, input.reason)
            self._begin_kill(event, why="", no_delay=True)
        else:
            self._fail(Cause.TIME_LIMIT, "It ran longer than max_run_duration allows")
            self._begin_kill(task_events.max_run(now_ns, self.spec.max_run_ns), why="")

    def _max_run_timer(self, now_ns: int) -> list[Effect]:
        if not self.spec.max_run_ns:
            return []
        if self.spec.has_workspace:
            started_ns = max(task.record.state.started_at_ns for task in self._tasks_with(Role.MAIN))
            return (
                [SetTimer(timer=Timer.MAX_RUN, at_ns=started_ns + self.spec.max_run_ns)] if started_ns else []
            )
        return [SetTimer(timer=Timer.MAX_RUN, at_ns=self.record.begun_ns + self.spec.max_run_ns)]

    def _set_deadlines(self, now_ns: int) -> list[Effect]:
        """Return the timers for `max_run_duration` and `healthy_deadline`. The latter begins now, unless it is set."""
        effects = self._max_run_timer(now_ns)
        if self.spec.health is not None and self.record.healthy is None:
            if not self.record.health_deadline_ns:
                self._set(health_deadline_ns=now_ns + self.spec.health.deadline_ns)
            effects.append(SetTimer(timer=Timer.HEALTH_DEADLINE, at_ns=self.record.health_deadline_ns))
        return effects

    def _resume(self, input: i.Resume, now_ns: int) -> list[Effect]:
        """The effects that continue an allocation which was restored from its record."""
        if input.rebooted:
            # otherwise a later agent would take these results for those of the restarted tasks
            self._set(checks={})
        match self.record.phase:
            case AllocPhase.WAITING:
                return [AwaitPredecessor()]
            case AllocPhase.PREPARING:
                return [Prepare()]
            case AllocPhase.CLEANING:
                return [TearDown()]
            case AllocPhase.DONE:
                return []
        effects: list[Effect] = [Prepare(again=True)]
        if self.record.phase == AllocPhase.RUNNING:
            effects += self._set_deadlines(now_ns)
            if self.record.restart is not None and self.record.restart.begins_at_ns:
                effects.append(SetTimer(timer=Timer.GROUP_DELAY, at_ns=self.record.restart.begins_at_ns))
        if self.record.phase == AllocPhase.DELAYING:
            effects.append(SetTimer(timer=Timer.GROUP_DELAY, at_ns=self.record.delay_until_ns))
        for task in self.tasks.values():
            effects += task.resume(rebooted=input.rebooted)
        return effects

    def _stop(self, input: i.Stop, now_ns: int) -> list[Effect]:
        """Begin to end the allocation after its shutdown delay, or hurry an end that has begun."""
        phase = self.record.phase
        skips_delay = input.no_delay or input.force
        if input.force:
            self._set(forced=True)
        if phase == AllocPhase.DELAYING and skips_delay:
            self._set(phase=AllocPhase.KILLING, kill_no_delay=True)
            return [CancelTimer(timer=Timer.GROUP_DELAY)]
        if phase == AllocPhase.KILLING and skips_delay and not self.record.kill_no_delay:
            self._set(kill_no_delay=True)
            return self._kill_all([task for task in self.tasks.values() if task.record.killed], now_ns)
        if self.ending:
            return []
        self._begin_kill(None, why=input.reason, no_delay=skips_delay)
        delay_ns = self.spec.shutdown_delay_ns
        if phase != AllocPhase.RUNNING or not delay_ns or skips_delay:
            return []
        self._set(phase=AllocPhase.DELAYING, delay_until_ns=now_ns + delay_ns)
        return self._delay(now_ns, delay_ns, self.tasks)

    def _delay(self, now_ns: int, delay_ns: int, names: Iterable[str]) -> list[Effect]:
        """Start the group's shutdown delay, after which these tasks stop."""
        for name in names:
            task = self.tasks[name]
            if task.record.phase == Phase.RUNNING:
                task.step(i.Note(event=task_events.shutdown_delay(now_ns, delay_ns)), now_ns)
        return [SetTimer(timer=Timer.GROUP_DELAY, at_ns=now_ns + delay_ns)]

    def _restart(self, input: i.RestartTasks, now_ns: int) -> list[Effect]:
        """Start a restart, or add tasks to the one in progress."""
        in_progress = self.record.restart
        names = tasks_to_restart(self.tasks.values(), input)
        self._record_stop(input.stop_reason, now_ns)
        if in_progress is not None:
            names = tuple(dict.fromkeys((*in_progress.tasks, *names)))  # without duplicates
            self._set(restart=msgspec.structs.replace(in_progress, tasks=names))
            return []
        is_whole = self._restart_leaves_routes(input)
        delay_ns = self._restart_delay_ns(names) if is_whole else 0
        begins_at_ns = now_ns + delay_ns if delay_ns else 0
        self._set(
            restart=Round(
                tasks=names,
                reason=input.reason,
                stop_reason=input.stop_reason,
                begins_at_ns=begins_at_ns,
                is_whole=is_whole,
            )
        )
        return self._delay(now_ns, delay_ns, names) if delay_ns else []

    def _record_stop(self, reason: StopReason, now_ns: int) -> None:
        condition = self.record.condition
        if condition is not None:
            earlier_deadline_ns = condition.stop.until_ns if condition.stop is not None else 0
            until_ns = condition.absence_deadline_ns(now_ns + self.spec.absence_limit_ns, earlier_deadline_ns)
            self._set_condition(stop=StopRecord(reason=reason, until_ns=until_ns))

    def _restart_leaves_routes(self, input: i.RestartTasks) -> bool:
        """Whether the allocation withdraws its routes and its group's services for this restart."""
        if not input.task or self.tasks[input.task].spec.serves_routes:
            return True
        # Requests may need this task too. But withdrawing helps only if other instances can serve them meanwhile.
        return input.is_staggered and self.spec.shares_routes

    def _restart_delay_ns(self, restarting: tuple[str, ...]) -> int:
        """The time between the withdrawal of the routes and the stop of the `restarting` tasks.

        A restarting task waits for its own shutdown delay when it stops. A task that keeps running loses its routes
        too, so its delay must pass here.
        """
        staying = [task for task in self.spec.tasks if task.name not in restarting]
        delays_ns = [task.shutdown_delay_ns for task in staying if task.has_own_routes]
        return max([self.spec.shutdown_delay_ns, *delays_ns])

    def _begin_kill(self, event: TaskEvent | None, *, why: str, no_delay: bool = False) -> None:
        self._set(phase=AllocPhase.KILLING, kill_event=event, kill_why=why, kill_no_delay=no_delay)

    def _kill_all(self, tasks: list[TaskCore], now_ns: int) -> list[Effect]:
        record = self.record
        # if the allocation's setup has failed, its tasks count as failed although they never ran
        has_setup_failed = record.failed and not record.started and record.kill_event is not None
        kill = i.Kill(
            reason=record.kill_event,
            why=record.kill_why,
            no_delay=record.kill_no_delay,
            fails=has_setup_failed,
        )
        return [effect for task in tasks for effect in task.step(kill, now_ns)]

    # consequences of the tasks' states

    def _advance(self, now_ns: int) -> list[Effect]:
        """Do what the current phase allows. Each step may enter the next phase, so the phase is read anew."""
        effects: list[Effect] = []
        if not self.record.started and any(task.record.state.started_at_ns for task in self.tasks.values()):
            self._set(started=True)
        if self.record.phase == AllocPhase.RUNNING:
            self._begin_kill_if_over(now_ns)
        if self.record.phase == AllocPhase.RUNNING and self.record.restart is not None:
            effects += self._take_down(self.record.restart, now_ns)
        if self.record.phase == AllocPhase.RUNNING and self.record.restart is None and self.may_start_tasks:
            effects += self._admit(now_ns)
        if self.record.phase in (AllocPhase.KILLING, AllocPhase.DELAYING):
            effects += self._kill_next(now_ns)
        if self.record.phase == AllocPhase.POSTSTOP:
            effects += self._poststop(now_ns)
        return effects

    def _begin_kill_if_over(self, now_ns: int) -> None:
        """Start killing when a task has failed, when the leader is dead, or when all main tasks have ended."""
        others = [task for task in self.tasks.values() if task.spec.role != Role.POSTSTOP]
        dead = [task for task in others if task.record.phase == Phase.DEAD]
        failed = next((task for task in dead if task.record.state.failed), None)
        leader = next((task for task in dead if task.spec.leader), None)
        if failed is not None:
            self._begin_kill(task_events.sibling_failed(now_ns, failed.spec.name), why="")
        elif leader is not None:
            self._begin_kill(task_events.leader_dead(now_ns, leader.spec.name), why="")
        elif self.tasks and all(task.record.phase == Phase.DEAD for task in self._tasks_with(Role.MAIN)):
            self._begin_kill(task_events.main_dead(now_ns), why="")

    def _take_down(self, round: Round, now_ns: int) -> list[Effect]:
        """Stop the next tasks of the restart in progress, and end that restart when all have stopped."""
        if round.begins_at_ns:
            return []  # the group's shutdown delay has not passed yet
        effects, is_down = take_down(self.tasks.values(), round, now_ns)
        if is_down:
            self._set(restart=None)
        return effects

    def _admit(self, now_ns: int) -> list[Effect]:
        """Start the tasks that their lifecycle allows to start."""
        ready = self._tasks_with(Role.PRESTART, Role.PRESTART_SIDECAR)
        prestarts_succeeded = all(task.record.state.successful for task in self._tasks_with(Role.PRESTART))
        sidecars_started = all(task.has_started for task in self._tasks_with(Role.PRESTART_SIDECAR))
        if prestarts_succeeded and sidecars_started:
            ready += self._tasks_with(Role.MAIN)
            if all(task.has_started for task in self._tasks_with(Role.MAIN)):
                later = self._tasks_with(Role.POSTSTART, Role.POSTSTART_SIDECAR)
                ready += [
                    task for task in later if self._checked.main_passes or not task.spec.waits_for_checks
                ]
        effects: list[Effect] = []
        for task in ready:
            if task.record.phase == Phase.WAITING:
                effects += task.step(i.Admit(), now_ns)
        return effects

    def _kill_next(self, now_ns: int) -> list[Effect]:
        """Kill the next stage of tasks that still live. When none is left, continue with the poststop tasks."""
        others = [task for task in self.tasks.values() if task.spec.role != Role.POSTSTOP]
        if self.record.phase == AllocPhase.DELAYING:
            if any(task.record.phase != Phase.DEAD for task in others):
                return []
            self._set(phase=AllocPhase.KILLING)
        effects: list[Effect] = []
        for stage in stop_stages(others):
            alive = [task for task in stage if task.record.phase != Phase.DEAD]
            effects += self._kill_all([task for task in alive if not task.record.killed], now_ns)
            if any(task.record.phase != Phase.DEAD for task in stage):
                return effects
        self._set(phase=AllocPhase.POSTSTOP)
        return effects

    def _poststop(self, now_ns: int) -> list[Effect]:
        """Run the poststop tasks, or kill them if nothing has run or the stop is forced. Then tear down."""
        effects: list[Effect] = []
        tasks = self._tasks_with(Role.POSTSTOP)
        should_run = self.record.started and not self.record.forced
        for task in tasks:
            if should_run:
                if task.record.phase == Phase.WAITING:
                    effects += task.step(i.Admit(), now_ns)
            elif task.record.phase != Phase.DEAD and not task.record.killed:
                effects += task.step(i.Kill(why=self.record.kill_why, no_delay=True), now_ns)
        if all(task.record.phase == Phase.DEAD for task in tasks):
            self._set(phase=AllocPhase.CLEANING)
            effects.append(TearDown())
        return effects

    # health

    @property
    def _may_become_healthy(self) -> bool:
        """Whether its health is still being judged. That continues after the deadline, since it may only be slow."""
        return (
            self.spec.health is not None
            and not self.record.healthy
            and self.record.phase == AllocPhase.RUNNING
        )

    def _judge_health(self, now_ns: int, effects: list[Effect]) -> None:
        """Judge an allocation that has failed or completed before it was healthy, and update the HEALTHY timer."""
        health = self.spec.health
        if health is None or self.record.healthy:
            return
        if self.ending and self.failed:
            if self.record.healthy is None:
                self._unhealthy(now_ns, "The allocation has failed before it was healthy")
            return
        is_completion_healthy = health.must_complete or health.may_complete
        if is_completion_healthy and has_completed(self.record, self.tasks.values()):
            if health.must_serve:
                reason = "It has a port or a route, but has exited before it was healthy"
                self._fail(Cause.EARLY_EXIT, reason)
                self._unhealthy(now_ns, reason)
            else:
                self._set(healthy=True, healthy_at_ns=now_ns)
        self._update_healthy_timer(health.min_healthy_ns, effects)

    def _update_healthy_timer(self, min_healthy_ns: int, effects: list[Effect]) -> None:
        """Set the timer to `min_healthy_ns` after the tasks and checks became good, or cancel it if they are not."""
        since_ns = self._healthy_since_ns() if self._may_become_healthy else None
        at_ns = 0  # no timer
        if since_ns is not None:
            # `since_ns` is 0 for an allocation without tasks
            at_ns = (since_ns or self.record.begun_ns) + min_healthy_ns
            if self.spec.deployment_id:
                # each run of a crash loop may outlast min_healthy_time
                crashes = (task.record.crash for task in self.tasks.values() if task.is_running)
                at_ns = max([at_ns, *(crash.settled_at_ns for crash in crashes if crash is not None)])
        if at_ns == self.healthy_timer_ns:
            return
        self.healthy_timer_ns = at_ns
        if at_ns:
            effects.append(SetTimer(timer=Timer.HEALTHY, at_ns=at_ns))
        else:
            effects.append(CancelTimer(timer=Timer.HEALTHY))

    def _healthy_since_ns(self) -> int | None:
        rules = self.spec.health
        if rules is None or self.spec.awaits_response:
            return None
        since_ns = healthy_since_ns(self.tasks.values(), rules, self._checked.good_since_ns)
        return None if since_ns is None else max(since_ns, self._responded_at_ns)

    def _miss_deadline(self, now_ns: int) -> None:
        health = self.spec.health
        if health is None or (health.may_run_long and self.record.started):
            return
        if self._may_become_healthy and self.record.healthy is None and not self.pauses:
            problem = self._checked.why_not or (_NO_RESPONSE if self.spec.awaits_response else "")
            if health.must_complete:
                problem = f"it is still running after {format_duration(health.deadline_ns)}"
            reason = f"Not healthy within healthy_deadline: {why_not(self.tasks.values(), problem)}"
            self._unhealthy(now_ns, reason)
            self._set_condition(message=reason)
            condition = self.record.condition
            if condition is not None and condition.phase is ConditionPhase.STARTING:
                self._set_condition(phase=ConditionPhase.FAILING, since_ns=now_ns)

    def _unhealthy(self, now_ns: int, reason: str) -> None:
        self._set(healthy=False, healthy_at_ns=now_ns)
        for task in self._tasks_with(Role.MAIN):
            task.step(i.Note(event=task_events.unhealthy(now_ns, reason)), now_ns)


# The order in which the tasks of an allocation stop, for its end and for a restart by a user.
#
# Theory: the leader stops first, then the other tasks, then the sidecars. Each stage begins when all tasks of the
# previous stage have ended. A task that a restart has stopped waits as before its first start, so the rules of
# lifecycle hooks start it again.


def stop_stages(tasks: Iterable[TaskCore]) -> tuple[list[TaskCore], ...]:
    """The tasks that stop together, in order. The last stage has all tasks; poststop tasks are in none."""
    others = [task for task in tasks if task.spec.role != Role.POSTSTOP]
    return (
        [task for task in others if task.spec.leader],
        [task for task in others if not task.spec.leader and task.spec.role not in SIDECARS],
        others,
    )


def tasks_to_restart(tasks: Iterable[TaskCore], wanted: i.RestartTasks) -> tuple[str, ...]:
    """Names of the tasks that a restart applies to."""
    if wanted.task:
        return (wanted.task,)

    def is_meant(task: TaskCore) -> bool:
        record = task.record
        is_over = record.phase in (Phase.WAITING, Phase.DEAD) or record.after == After.DEAD
        is_spared = task.spec.role in SIDECARS and not wanted.with_sidecars and not task.is_in_backoff
        if task.spec.role == Role.POSTSTOP:
            return False
        return wanted.all_tasks or not (is_over or is_spared)

    return tuple(task.spec.name for task in tasks if is_meant(task))


def take_down(tasks: Iterable[TaskCore], round: Round, now_ns: int) -> tuple[list[Effect], bool]:
    """Stop the next tasks of a restart. Returns the effects, and whether all of the tasks have stopped."""
    effects: list[Effect] = []
    is_pause = round.stop_reason is StopReason.VOLUME
    for stage in stop_stages(task for task in tasks if task.spec.name in round.tasks):
        for task in stage:
            is_taken_down = task.record.phase == Phase.WAITING or task.record.after == After.AGAIN
            if not is_taken_down:
                effects += task.step(i.TakeDown(reason=round.reason, is_pause=is_pause), now_ns)
        if any(task.record.phase != Phase.WAITING for task in stage):
            return effects, False
    return effects, True


def fail(tasks: Iterable[TaskCore], failure: i.CheckFailed, now_ns: int) -> list[Effect]:
    """Stop the running tasks that a failing check belongs to, as if they had failed."""
    running = [task for task in tasks if task.is_running]
    # a failure that names no task affects all of them
    affected = [task for task in running if failure.task in ("", task.spec.name)]
    return [effect for task in affected for effect in task.step(i.Fail(reason=failure.reason), now_ns)]
