"""States the condition of an allocation, from the records of its tasks and the word of its checks. Pure.

Theory: an instance that is not ready is *starting* until something shows that waiting is not enough: it was ready
since its tasks last started, it keeps crashing, or it has missed its `healthy_deadline`. Then it is *failing*.
"""

from collections.abc import Collection
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.monitoring.condition import Cause, Condition, Crash, Phase, Trial
from daemon.node.runner.records import ENDING, After, AllocPhase, AllocRecord
from daemon.node.runner.specs import SIDECARS, AllocSpec, Role
from daemon.node.runner.task_core import TaskCore

_LAUNCH_CAUSES = frozenset({Cause.LAUNCH, Cause.MISSING_INPUT})
#: with these, its tasks run, and a check may be what keeps it from being ready.
_WHILE_CHECKED = frozenset({Cause.CHECK, Cause.UNROUTED_CHECK, Cause.NO_RESPONSE})


class _Status(NamedTuple):
    phase: Phase
    cause: Cause = Cause.NONE
    message: str = ""


def next_condition(
    spec: AllocSpec, record: AllocRecord, tasks: Collection[TaskCore], check_problem: str, now_ns: int
) -> Condition | None:
    """The record's condition itself if nothing has changed. None: its checks have yet to say how they are."""
    before = record.condition
    if before is None:
        if spec.has_checks and record.check_cause is None and record.phase not in ENDING:
            return None
        before = _first_condition(record, tasks, now_ns)
    crash = _latest_crash(tasks)
    needed = [task for task in tasks if _is_needed(task)]
    if record.phase in ENDING:
        status = _while_ending(before, record, tasks)
    elif _is_restarting(record, needed):
        status = _Status(Phase.STOPPING)
    else:
        cause = _cause(spec, record, tasks, needed)
        status = _Status(
            _phase(before, cause, crash), cause, check_problem if cause is record.check_cause else ""
        )

    condition = before
    if (status.phase, status.cause) != (before.phase, before.cause):
        condition = _entered(before, status, needed, now_ns)
    if crash != before.crash:
        has_crashed = crash is not None and not crash.restarted_at_ns
        condition = replace(condition, crash=crash, stop=None if has_crashed else condition.stop)
    if condition.phase is Phase.READY and (condition.stop or condition.started_at_ns):
        condition = replace(condition, stop=None, started_at_ns=0)
    return condition


def with_trial(
    condition: Condition,
    spec: AllocSpec,
    record: AllocRecord,
    tasks: Collection[TaskCore],
    exhausted_check: str,
) -> Condition:
    """The condition with what speaks against the instance's release; itself if that has not changed."""
    trial = None
    if spec.has_probation:
        crashes = sum(task.record.own_crashes for task in tasks) - record.earlier_crashes
        failed_check = exhausted_check if condition.cause in _WHILE_CHECKED else ""
        if crashes or failed_check:
            trial = Trial(deployment_id=record.deployment_id, crashes=crashes, failed_check=failed_check)
    return condition if trial == condition.trial else replace(condition, trial=trial)


def _first_condition(record: AllocRecord, tasks: Collection[TaskCore], now_ns: int) -> Condition:
    """For a new allocation, or for one that an agent before 0.6 has started."""
    if not record.started:
        return Condition(phase=Phase.STARTING, since_ns=now_ns, cause=Cause.LAUNCH)
    started_ns = max((task.record.state.started_at_ns for task in tasks), default=now_ns)
    if record.healthy:
        return Condition(phase=Phase.READY, since_ns=started_ns, has_been_ready=True)
    phase = Phase.STARTING if record.healthy is None else Phase.FAILING
    return Condition(phase=phase, since_ns=started_ns, cause=Cause.CHECK, running_since_ns=started_ns)


def _entered(before: Condition, status: _Status, needed: list[TaskCore], now_ns: int) -> Condition:
    condition = replace(
        before,
        phase=status.phase,
        cause=status.cause,
        message=status.message,
        since_ns=now_ns,
        running_since_ns=0,
    )
    if status.phase is not Phase.READY:
        if all(task.is_running for task in needed):
            started_ns = max((task.record.state.started_at_ns for task in needed), default=before.since_ns)
            return replace(condition, running_since_ns=started_ns)
        return condition
    if not before.has_been_ready and before.started_at_ns:
        condition = replace(condition, usual_start_ns=now_ns - before.started_at_ns)
    return replace(condition, has_been_ready=True)


def _is_needed(task: TaskCore) -> bool:
    """Whether the instance cannot serve without the task."""
    if task.spec.role is Role.MAIN:
        return not task.record.state.successful
    return task.spec.role in SIDECARS and task.spec.has_own_routes


def _latest_crash(tasks: Collection[TaskCore]) -> Crash | None:
    """The crash of a task that has failed, or else the one that settles last."""
    crashed = [(task.record.state.failed, task.record.crash) for task in tasks if task.record.crash]
    if not crashed:
        return None
    _, crash = max(crashed, key=lambda pair: (pair[0], pair[1].settled_at_ns))
    return crash


def _while_ending(before: Condition, record: AllocRecord, tasks: Collection[TaskCore]) -> _Status:
    if record.failed:
        return _Status(Phase.FAILING, record.failure_cause, record.description)
    if any(task.record.state.failed for task in tasks):
        return _Status(Phase.FAILING, Cause.CRASH)
    if before.phase is Phase.FAILING:
        return _Status(before.phase, before.cause)  # it may be why the servers replace the allocation
    return _Status(Phase.STOPPING)


def _is_restarting(record: AllocRecord, needed: list[TaskCore]) -> bool:
    restart = record.restart
    if restart is None:
        return False
    return restart.is_whole or any(task.spec.name in restart.tasks for task in needed)


def _cause(
    spec: AllocSpec, record: AllocRecord, tasks: Collection[TaskCore], needed: list[TaskCore]
) -> Cause:
    """The worst of what keeps it from being ready."""
    if record.phase is not AllocPhase.RUNNING or not all(task.is_running for task in needed):
        if any(map(_is_down_after_crash, tasks)):
            return Cause.CRASH
        return Cause.MISSING_INPUT if any(task.record.lacks_input for task in tasks) else Cause.LAUNCH
    if spec.awaits_response and record.check_cause is not Cause.CHECK:
        return Cause.NO_RESPONSE
    return record.check_cause or Cause.NONE


def _is_down_after_crash(task: TaskCore) -> bool:
    crash = task.record.crash
    return task.record.after is After.FAILED or (crash is not None and not crash.restarted_at_ns)


def _phase(before: Condition, cause: Cause, crash: Crash | None) -> Phase:
    if cause is Cause.NONE:
        return Phase.READY
    if cause is Cause.CRASH:
        return Phase.FAILING
    if before.cause is Cause.CRASH:
        is_failing = crash is not None and crash.is_repeated
    elif before.cause in _LAUNCH_CAUSES:
        # a launch may take any time, and says nothing about the program that then starts
        is_failing = before.phase is Phase.FAILING and cause in _LAUNCH_CAUSES
    else:
        is_failing = before.phase in (Phase.READY, Phase.FAILING) and cause not in _LAUNCH_CAUSES
    return Phase.FAILING if is_failing else Phase.STARTING
