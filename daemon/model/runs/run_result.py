"""How a run has ended, in the terms of a command's exit. Pure."""

from typing import NamedTuple

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.tasks import EventType, TaskState


class RunResult(NamedTuple):
    #: None: the program has not run, or nobody has seen its end.
    exit_code: int | None
    #: what else than the program has decided its end.
    problem: str = ""

    def __str__(self) -> str:
        code = "" if self.exit_code is None else f"exit code {self.exit_code}"
        return "; ".join(filter(None, (code, self.problem)))


def result_of(alloc: Allocation, task: str) -> RunResult:
    """`alloc`: a run's allocation, in which the task has ended."""
    if alloc.client_status is ClientStatus.LOST:
        return RunResult(None, f"the result is unknown, because node {alloc.node_name} is down")
    state = alloc.task_states.get(task, TaskState())
    end = state.last_end
    reason = _stop_reason(alloc, state)
    if end is None:
        return RunResult(None, f"the command was not started: {reason or alloc.client_description}")
    if end.type != EventType.TERMINATED:
        return RunResult(None, f"the command was not started: {end.lines[0]}")
    if end.message and not (end.exit_code or end.signal):
        return RunResult(None, end.message)
    exit_code = 128 + end.signal if end.signal else end.exit_code
    if "oom_killed" in end.details:
        return RunResult(exit_code, "it ran out of memory; -memory gives a run more")
    return RunResult(exit_code, f"the run was stopped: {reason}" if reason else "")


def _stop_reason(alloc: Allocation, state: TaskState) -> str:
    """Why the node has ended the task; "": it has not."""
    if any(event.type == EventType.MAX_RUN_DURATION for event in state.events):
        return "it has reached its timeout"
    events = {event.type: event for event in state.last_run}
    if EventType.KILLING not in events and state.last_end is not None:
        return ""
    if alloc.server_terminal:
        return alloc.desired_description
    return events[EventType.KILLING].message if EventType.KILLING in events else ""
