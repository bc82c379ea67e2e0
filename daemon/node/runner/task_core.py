"""The state machine of one task on its node. Pure.

Theory: `step(input, now_ns)` replaces the record and returns the effects. The table `_MOVES` has all valid transitions;
any other is a bug and raises. An answer that belongs to an earlier attempt is late, not invalid, and is ignored. An
attempt goes STARTING -> RUNNING -> ENDING, where everything that is left of it is removed. Only after that a new
attempt starts, or the task is reported as dead. So all resources of an attempt are free before the servers know that it
ended. A killed task never starts again.

Not here: which task may start when, and why one is killed (`alloc_core`).
"""

from collections.abc import Callable
from signal import SIGKILL
from typing import Any

import msgspec

from daemon.model.enums import TaskStateName
from daemon.model.errors import InvariantBroken
from daemon.model.monitoring.condition import Crash
from daemon.model.tasks import TaskEvent
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.effects import (
    Abort,
    CancelTimer,
    Destroy,
    Effect,
    Launch,
    Recover,
    RunPreStop,
    SetTimer,
    StopTask,
    Timer,
)
from daemon.node.runner.records import After, Phase, TaskRecord
from daemon.node.runner.restarts import Verdict, decide, in_place_of_a_replacement
from daemon.node.runner.specs import TaskSpec
from plugins.driver import ExitResult, TaskHandle

_STATE_NAMES = {
    Phase.WAITING: TaskStateName.PENDING,
    Phase.STARTING: TaskStateName.PENDING,
    Phase.ABORTING: TaskStateName.PENDING,
    Phase.BACKOFF: TaskStateName.PENDING,
    Phase.ENDING: TaskStateName.PENDING,
    Phase.RUNNING: TaskStateName.RUNNING,
    Phase.DELAYING: TaskStateName.RUNNING,
    Phase.STOPPING: TaskStateName.RUNNING,
    Phase.RESTARTING: TaskStateName.RUNNING,
    Phase.DEAD: TaskStateName.DEAD,
}


class TaskCore:
    """One task. Only the allocation's core owns and calls it."""

    def __init__(self, spec: TaskSpec, record: TaskRecord) -> None:
        self.spec = spec
        self.record = record
        #: the machine was rebooted, and the task has not been seen running since, whatever its record says.
        self._predates_boot = False

    @property
    def has_started(self) -> bool:
        """True when it has run since it was first allowed to start, or since a restart or a reboot has stopped it."""
        if self._predates_boot and self.record.phase != Phase.DEAD:
            return False
        return bool(self.record.state.started_at_ns) and not self.record.is_anew

    @property
    def is_running(self) -> bool:
        return self.record.phase == Phase.RUNNING and not self._predates_boot

    @property
    def is_in_backoff(self) -> bool:
        """True during its restart delay, which begins while the ended attempt is still being removed."""
        return self.record.phase == Phase.BACKOFF or self.record.after == After.BACKOFF

    @property
    def was_killed_for_pause(self) -> bool:
        """Whether it is paused, and did not end in time."""
        if self.record.paused is None or self.spec.kill_signal == SIGKILL.name:
            return False
        return self.record.state.ended_by_sigkill

    @property
    def kept(self) -> TaskHandle | None:
        """The attempt whose container waits for the next one."""
        return self.record.paused or self.record.ended

    def needs_leader(self) -> bool:
        """Whether the task has no restarts left, so that after a failure the servers must replace its allocation."""
        policy = self.spec.policy
        record = self.record
        ended_by_boot = self._predates_boot and record.phase == Phase.RUNNING
        if record.killed or self._is_restart_requested or ended_by_boot:
            return False
        return self.spec.is_rescheduled and policy.mode != "delay" and record.window.count >= policy.attempts

    def step(self, input: i.TaskInput, now_ns: int) -> list[Effect]:
        """Handle one input.

        Raises: InvariantBroken when the input is not possible in the current phase.
        """
        if isinstance(input, i.Note):
            self._add_event(input.event)
            self._set(lacks_input=input.lacks_input and self.record.phase == Phase.STARTING)
            return []
        attempt = getattr(input, "attempt", None)
        if attempt is not None and attempt != self.record.attempt:
            return []
        move = _MOVES.get((self.record.phase, type(input)))
        if move is None:
            raise InvariantBroken(
                f"task {self.spec.name!r} cannot take {type(input).__name__} while it is {self.record.phase}",
                task=self.spec.name,
                phase=str(self.record.phase),
                attempt=self.record.attempt,
            )
        return move(self, input, now_ns)

    def _await_turn(self) -> None:
        """After a reboot, send a task that was about to start back to WAITING, so that the lifecycle order holds."""
        self._predates_boot = True
        if self.record.phase == Phase.BACKOFF:
            self._wait_again()
        elif self.record.phase == Phase.STARTING:
            self._set_phase(Phase.ABORTING, after=After.AGAIN)
        elif self.record.after == After.BACKOFF:
            self._set(after=After.AGAIN)

    def resume(self, *, rebooted: bool = False) -> list[Effect]:
        """The effects that continue a task which was restored from disk."""
        if rebooted:
            self._await_turn()
        record = self.record
        match record.phase:
            case Phase.STARTING:
                return [self._launch()]
            case Phase.ABORTING:
                return [Abort(task=self.spec.name, attempt=record.attempt)]
            case Phase.RUNNING | Phase.DELAYING | Phase.STOPPING | Phase.RESTARTING:
                if record.handle is None:
                    raise InvariantBroken("a running task has no handle", task=self.spec.name)
                return [
                    Recover(
                        task=self.spec.name,
                        attempt=record.attempt,
                        handle=record.handle,
                        stderr_start=record.stderr_start,
                    )
                ]
            case Phase.ENDING:
                return [self._destroy()]
            case Phase.BACKOFF:
                return [SetTimer(task=self.spec.name, timer=Timer.RESTART, at_ns=record.restart_at_ns)]
            case _:
                return []

    # changes of the record

    def _set(self, **changes: Any) -> None:
        self.record = msgspec.structs.replace(self.record, **changes)

    def _set_phase(self, phase: Phase, **changes: Any) -> None:
        state = self.record.state
        name = _STATE_NAMES[phase]
        if phase == Phase.ENDING and (self.record.killed or self.record.after == After.DEAD):
            name = state.state  # keep the reported state: the task will not start again, but is not dead yet
        if name != state.state:
            state = msgspec.structs.replace(state, state=name)
        self._set(phase=phase, state=state, lacks_input=False, **changes)

    def _add_event(self, event: TaskEvent) -> None:
        state = self.record.state
        self._set(state=msgspec.structs.replace(state, events=task_events.with_event(state, event)))

    def _set_state(self, **changes: Any) -> None:
        self._set(state=msgspec.structs.replace(self.record.state, **changes))

    # effects on the current attempt

    def _launch(self) -> Launch:
        return Launch(task=self.spec.name, attempt=self.record.attempt, resumes=self.kept)

    def _destroy(self) -> Destroy:
        return Destroy(task=self.spec.name, attempt=self.record.attempt, kept=self.kept)

    def _stop_effect(self) -> StopTask:
        is_pause = self.record.paused is not None and not self.record.killed
        return StopTask(
            task=self.spec.name,
            attempt=self.record.attempt,
            signal=self.spec.kill_signal,
            timeout_ns=self.spec.kill_timeout_ns,
            busy_timeout_ns=self.spec.pause_timeout_ns if is_pause else 0,
        )

    def _start(self, now_ns: int) -> list[Effect]:
        attempt = self.record.attempt + 1
        self._set_phase(Phase.STARTING, attempt=attempt, handle=None, after=After.NOTHING, oom_kills=0)
        if self.record.attempt == 1:
            self._add_event(task_events.setup(now_ns))
        return [self._launch()]

    def _dead(self, now_ns: int) -> None:
        self._set_phase(Phase.DEAD, handle=None, after=After.NOTHING)
        self._set_state(finished_at_ns=task_events.ended_ns(self.record.state) or now_ns)

    def _wait_again(self) -> None:
        self._set_phase(Phase.WAITING, handle=None, after=After.NOTHING, is_anew=True)
        self._set_state(failed=False, finished_at_ns=0)

    @property
    def _is_restart_requested(self) -> bool:
        """True when a user restarts the task and it has not been killed since."""
        record = self.record
        return not record.killed and (record.after == After.AGAIN or record.phase == Phase.RESTARTING)

    @property
    def _is_stopped_for_oom(self) -> bool:
        return self.spec.fail_on_oom and self.record.oom_kills > 0

    def _begin_stop(self, now_ns: int) -> list[Effect]:
        self._set_phase(Phase.RESTARTING if self._is_restart_requested else Phase.STOPPING)
        why = self.record.kill_why
        if not why and self._is_stopped_for_oom:
            why = task_events.FAILS_ON_OOM
        self._add_event(task_events.killing(now_ns, self.spec.kill_signal, self.spec.kill_timeout_ns, why))
        return [self._stop_effect()]

    @property
    def _is_in_pre_stop(self) -> bool:
        return self.record.phase == Phase.DELAYING and self.record.pre_stop_attempt == self.record.attempt

    def _pre_stop(self, now_ns: int) -> list[Effect]:
        """Stop after the `pre_stop` command, if there is one."""
        if not self.spec.pre_stop_ns:
            return self._begin_stop(now_ns)
        self._set_phase(
            Phase.DELAYING, stop_at_ns=now_ns + self.spec.pre_stop_ns, pre_stop_attempt=self.record.attempt
        )
        self._add_event(task_events.pre_stop(now_ns, self.spec.pre_stop_ns))
        return self._delay_effects(now_ns)

    def _delay_effects(self, now_ns: int) -> list[Effect]:
        timer = SetTimer(task=self.spec.name, timer=Timer.SHUTDOWN_DELAY, at_ns=self.record.stop_at_ns)
        if self._is_in_pre_stop and now_ns < self.record.stop_at_ns:
            return [timer, RunPreStop(task=self.spec.name, attempt=self.record.attempt)]
        return [timer]

    # transitions

    def _admit(self, _input: i.Admit, now_ns: int) -> list[Effect]:
        return self._start(now_ns)

    def _launched(self, input: i.Launched, now_ns: int) -> list[Effect]:
        self._predates_boot = False
        aborting = self.record.phase == Phase.ABORTING
        self._set_phase(Phase.RUNNING, handle=input.handle, is_anew=False, stderr_start=input.stderr_start)
        if not aborting:
            self._set(paused=None, ended=None)
        self._add_event(task_events.started(now_ns))
        self._set_state(started_at_ns=now_ns)
        crash = self.record.crash
        if crash is not None and not crash.restarted_at_ns:
            self._set(crash=msgspec.structs.replace(crash, restarted_at_ns=now_ns))
        return self._begin_stop(now_ns) if aborting else []

    def _launch_failed(self, input: i.LaunchFailed, now_ns: int) -> list[Effect]:
        if input.setup:
            self._add_event(task_events.note(input.event_type, now_ns, input.message))
        else:
            self._add_event(task_events.driver_failure(now_ns, input.message, ended_agent=input.ended_agent))
        return self._ended(input, now_ns, successful=False, recoverable=input.recoverable)

    def _aborted(self, _input: i.Aborted, now_ns: int) -> list[Effect]:
        if self._is_restart_requested:
            self._wait_again()
            return []
        self._add_event(task_events.killed(now_ns))
        self._dead(now_ns)
        return []

    def _recovered(self, _input: i.Recovered, now_ns: int) -> list[Effect]:
        self._predates_boot = False
        if self.record.phase in (Phase.STOPPING, Phase.RESTARTING):
            return [self._stop_effect()]
        if self.record.phase == Phase.DELAYING:
            return self._delay_effects(now_ns)
        return []

    def _lost(self, input: i.Lost, now_ns: int) -> list[Effect]:
        if input.rebooted and self.record.phase in (Phase.RUNNING, Phase.RESTARTING):
            return self._restart_without_policy(now_ns, input.message)
        result = ExitResult(error=input.message)
        return self._exited(i.Exited(attempt=input.attempt, result=result, jitter=input.jitter), now_ns)

    def _restart_without_policy(self, now_ns: int, why: str) -> list[Effect]:
        """Destroy the attempt; the task then waits until its lifecycle lets it start. The policy does not count it."""
        self._keep_container()
        self._set_phase(
            Phase.ENDING, after=After.AGAIN, handle=None, other_restarts=self.record.other_restarts + 1
        )
        self._add_event(task_events.restarting(now_ns, 0, why, self.record.other_restarts))
        self._set_state(restarts=self.record.state.restarts + 1, last_restart_ns=now_ns)
        return [self._destroy()]

    def _keep_container(self) -> None:
        """A start that has failed leaves the earlier attempt's container as it is."""
        if self.spec.keeps_container and self.record.handle is not None:
            self._set(ended=self.record.handle)

    def _fail(self, input: i.Fail, now_ns: int) -> list[Effect]:
        self._add_event(task_events.restart_signaled(now_ns, input.reason))
        self._set(after=After.FAILED)
        return self._wind_down(now_ns)

    def _oom_kills(self, input: i.OomKills, now_ns: int) -> list[Effect]:
        self._note_oom_kills(input.count, input.peak_bytes, now_ns)
        if not self._is_stopped_for_oom or self.record.phase != Phase.RUNNING:
            return []
        # it might wait for its lost process for ever
        self._set(after=After.FAILED)
        return self._wind_down(now_ns)

    def _note_oom_kills(self, count: int, peak_bytes: int, at_ns: int) -> None:
        if count > self.record.oom_kills:
            self._set(oom_kills=count)
            self._add_event(task_events.oom_kill(at_ns, count, peak_bytes))

    def _exited(self, input: i.Exited, now_ns: int) -> list[Effect]:
        # A service task that a reboot has ended has not failed, whatever exit code the engine reports, and restarts.
        # A batch task may have done its work already, so its restart policy decides, further below.
        must_run_again = self.spec.on_success or (self.spec.is_repeatable and not input.result.successful)
        if input.rebooted and must_run_again and self.record.phase == Phase.RUNNING:
            return self._restart_without_policy(now_ns, task_events.REBOOTED)
        at_ns = max(input.ended_ns, self.record.state.started_at_ns) if input.ended_ns else now_ns
        is_failure = not (input.result.successful or self.record.killed or self._is_restart_requested)
        stderr = input.stderr if is_failure else ""
        result = input.result
        if self._is_stopped_for_oom:
            # the kill has its event already, and it was the stop that ended the task
            result = msgspec.structs.replace(result, oom_killed=False)
        if not result.oom_killed:
            self._note_oom_kills(result.oom_kills, result.memory_peak_bytes, at_ns)
        self._add_event(task_events.terminated(at_ns, result, stderr, input.memory_limit_mb))
        successful = input.result.successful and self.record.after != After.FAILED
        return self._ended(input, now_ns, successful=successful, recoverable=True)

    def _ended(
        self, input: i.Exited | i.LaunchFailed, now_ns: int, *, successful: bool, recoverable: bool
    ) -> list[Effect]:
        """The attempt is over: apply the restart policy, then have everything removed that is left of it."""
        effects: list[Effect] = []
        if self.record.phase == Phase.DELAYING:
            effects.append(CancelTimer(task=self.spec.name, timer=Timer.SHUTDOWN_DELAY))
        if self._is_restart_requested:
            reason = task_events.restart_reason(self.record.state)
            return [*effects, *self._restart_without_policy(now_ns, reason)]
        if self.record.killed:
            if isinstance(input, i.Exited):
                self._add_event(task_events.killed(now_ns))
            self._set_phase(Phase.ENDING, after=After.DEAD, handle=None)
            return [*effects, self._destroy()]
        verdict = decide(
            self.spec.policy,
            self.record.window,
            now_ns=now_ns,
            successful=successful,
            recoverable=recoverable,
            on_success=self.spec.on_success,
            jitter=input.jitter,
        )
        # without contact to a leader, nothing can replace the allocation
        is_replacement_blocked = self.spec.is_rescheduled and input.is_cut_off
        if verdict.failed and recoverable and is_replacement_blocked:
            verdict = in_place_of_a_replacement(self.spec.policy, self.record.window)
        if verdict.restart or verdict.failed:
            self._record_crash(input, verdict)
        self._apply_verdict(verdict, now_ns)
        return [*effects, self._destroy()]

    def _record_crash(self, input: i.Exited | i.LaunchFailed, verdict: Verdict) -> None:
        result = input.result if isinstance(input, i.Exited) else ExitResult()
        explanation = self.record.state.cause
        is_repeated = self.record.crash is not None
        crash = Crash(
            task=self.spec.name,
            message=explanation.lines[0] if explanation is not None else "",
            exit_code=result.exit_code,
            signal=result.signal,
            is_repeated=is_repeated,
            is_out_of_restarts=verdict.is_throttled or (verdict.failed and is_repeated),
        )
        # an engine that has died fails every start, and says that it may recover
        is_own = not result.error if isinstance(input, i.Exited) else not input.recoverable
        self._set(crash=crash, own_crashes=self.record.own_crashes + is_own)

    def _apply_verdict(self, verdict: Verdict, now_ns: int) -> None:
        if verdict.restart:
            self._keep_container()
            self._add_event(
                task_events.restarting(now_ns, verdict.delay_ns, verdict.reason, self.record.other_restarts)
            )
            self._set_state(restarts=self.record.state.restarts + 1, last_restart_ns=now_ns)
            self._set_phase(
                Phase.ENDING,
                after=After.BACKOFF,
                window=verdict.window,
                restart_at_ns=now_ns + verdict.delay_ns,
                handle=None,
            )
            return
        if verdict.failed:
            self._add_event(task_events.not_restarting(now_ns, verdict.reason, fails=True))
        self._set_state(failed=verdict.failed)
        self._set(after=After.DEAD)
        self._set_phase(Phase.ENDING, handle=None)

    def _destroyed(self, _input: i.Destroyed, now_ns: int) -> list[Effect]:
        if self.record.killed or self.record.after == After.DEAD:
            self._dead(now_ns)
            return []
        if self.record.after == After.AGAIN:
            self._wait_again()
            return []
        self._set_phase(Phase.BACKOFF, after=After.NOTHING)
        return [SetTimer(task=self.spec.name, timer=Timer.RESTART, at_ns=self.record.restart_at_ns)]

    def _restart_due(self, _input: i.RestartDue, now_ns: int) -> list[Effect]:
        return self._start(now_ns)

    def _delay_over(self, _input: i.ShutdownDelayOver, now_ns: int) -> list[Effect]:
        if not self._is_in_pre_stop:
            return self._pre_stop(now_ns)
        self._add_event(task_events.pre_stop_failed(now_ns, "it did not end in time"))
        return self._begin_stop(now_ns)

    def _pre_stop_ended(self, input: i.PreStopEnded, now_ns: int) -> list[Effect]:
        if not self._is_in_pre_stop:
            return []
        if input.problem:
            self._add_event(task_events.pre_stop_failed(now_ns, input.problem))
        return [CancelTimer(task=self.spec.name, timer=Timer.SHUTDOWN_DELAY), *self._begin_stop(now_ns)]

    def _late_timer(self, _input: i.TaskInput, _now_ns: int) -> list[Effect]:
        return []

    def _kill(self, input: i.Kill, now_ns: int) -> list[Effect]:
        before = self.record
        if before.phase == Phase.DEAD:
            return []
        if input.reason is not None and not before.killed:
            self._add_event(input.reason)
        self._set(killed=True, kill_why=before.kill_why or input.why)
        if input.fails:
            self._set_state(failed=True)
            if input.reason is not None:
                self._set(crash=Crash(task=self.spec.name, message=input.reason.lines[0]))
        match before.phase:
            case Phase.WAITING:
                self._dead(now_ns)
                return []
            case Phase.BACKOFF:
                self._add_event(task_events.killed(now_ns))
                self._dead(now_ns)
                return [CancelTimer(task=self.spec.name, timer=Timer.RESTART)]
            case Phase.STARTING:
                return self._abort()
            case Phase.RUNNING if not input.no_delay:
                return self._wind_down(now_ns)
            case Phase.RUNNING:
                return self._begin_stop(now_ns)
            case Phase.DELAYING if input.no_delay:
                cancel = CancelTimer(task=self.spec.name, timer=Timer.SHUTDOWN_DELAY)
                return [cancel, *self._begin_stop(now_ns)]
            case Phase.RESTARTING:
                self._set_phase(Phase.STOPPING)  # the driver is stopping it already
                return []
            case Phase.ENDING:
                self._set_phase(Phase.ENDING, after=After.DEAD)
                return []
            case _:
                return []

    def _abort(self) -> list[Effect]:
        self._set_phase(Phase.ABORTING)
        return [Abort(task=self.spec.name, attempt=self.record.attempt)]

    def _wind_down(self, now_ns: int) -> list[Effect]:
        """Stop after the delay that the job gives, if it gives one."""
        return self._delay(now_ns) if self.spec.shutdown_delay_ns else self._pre_stop(now_ns)

    def _delay(self, now_ns: int) -> list[Effect]:
        stop_at_ns = now_ns + self.spec.shutdown_delay_ns
        self._set_phase(Phase.DELAYING, stop_at_ns=stop_at_ns)
        self._add_event(task_events.shutdown_delay(now_ns, self.spec.shutdown_delay_ns))
        return self._delay_effects(now_ns)

    def _take_down(self, input: i.TakeDown, now_ns: int) -> list[Effect]:
        phase = self.record.phase
        if self.record.killed or phase == Phase.WAITING:
            return []
        self._add_event(task_events.restart_requested(now_ns, input.reason))
        self._set(after=After.AGAIN)
        if input.is_pause and self.record.handle is not None:
            self._set(paused=self.record.handle)
        match phase:
            case Phase.DEAD:
                self._wait_again()
            case Phase.BACKOFF:
                self._wait_again()
                return [CancelTimer(task=self.spec.name, timer=Timer.RESTART)]
            case Phase.STARTING:
                return self._abort()
            case Phase.RUNNING:
                return self._wind_down(now_ns)
        return []


_Move = Callable[[TaskCore, Any, int], list[Effect]]
_T = TaskCore
_ALIVE = (Phase.RUNNING, Phase.DELAYING, Phase.STOPPING, Phase.RESTARTING)

#: the valid transitions. Kill and TakeDown are valid in every phase, and check the phase themselves.
_MOVES: dict[tuple[Phase, type[i.Input]], _Move] = {
    (Phase.WAITING, i.Admit): _T._admit,
    (Phase.STARTING, i.Launched): _T._launched,
    (Phase.STARTING, i.LaunchFailed): _T._launch_failed,
    (Phase.ABORTING, i.Launched): _T._launched,
    (Phase.ABORTING, i.LaunchFailed): _T._launch_failed,
    (Phase.ABORTING, i.Aborted): _T._aborted,
    **{
        (phase, kind): move
        for phase in _ALIVE
        for kind, move in ((i.Exited, _T._exited), (i.Recovered, _T._recovered), (i.Lost, _T._lost))
    },
    (Phase.RUNNING, i.Fail): _T._fail,
    # a measurement may arrive after the exit, whose result has the final count
    **{(phase, i.OomKills): _T._oom_kills if phase in _ALIVE else _T._late_timer for phase in Phase},
    (Phase.ENDING, i.Destroyed): _T._destroyed,
    (Phase.BACKOFF, i.RestartDue): _T._restart_due,
    (Phase.DELAYING, i.ShutdownDelayOver): _T._delay_over,
    # a timer that fires while it is being cancelled is late, not an error
    **{(phase, i.RestartDue): _T._late_timer for phase in Phase if phase != Phase.BACKOFF},
    **{(phase, i.ShutdownDelayOver): _T._late_timer for phase in Phase if phase != Phase.DELAYING},
    **{(phase, i.PreStopEnded): _T._pre_stop_ended for phase in Phase},
    **{(phase, i.Kill): _T._kill for phase in Phase},
    **{(phase, i.TakeDown): _T._take_down for phase in Phase},
}
