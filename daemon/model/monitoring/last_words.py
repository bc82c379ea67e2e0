"""Says what is wrong with an allocation, from the events of its tasks. Pure.

The lines have text from tasks, so whoever prints them removes control characters.
"""

import shlex
from collections.abc import Iterable

from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.enums import ClientStatus
from daemon.model.tasks import START_FAILURES, EventType, TaskEvent, TaskState

#: events that state a cause; the other events are consequences.
_TELLING = START_FAILURES | {EventType.DISK_EXCEEDED, EventType.MAX_RUN_DURATION}


def event_text(event: TaskEvent) -> str:
    """The text of an event for the user."""
    if event.display_message or event.message:
        return event.display_message or event.message
    return ", ".join(f"{key}: {value}" for key, value in sorted(event.details.items()))


def quoted(state: TaskState) -> list[str]:
    """The lines that a task wrote to standard error before it failed."""
    return [f"  | {line}" for line in state.last_stderr]


def source_lines(event: TaskEvent) -> list[str]:
    """The lines after the first one of an event: the place of an error in its source."""
    return [f"  {line}" for line in event.lines[1:]]


def last_words(alloc: Allocation, known: str = "") -> list[str]:
    """For an allocation in trouble: the newest event of each task that states a cause, and the task's last output.

    `known`: a text that the user has just read; causes that it contains are not repeated.
    """
    if ending := alloc.imposed_ending:
        return [] if ending in known else [ending]
    causes = [(name, state, _cause(state)) for name, state in sorted(alloc.task_states.items())]
    lines: list[str] = []
    for name, state, event in causes:
        if event is not None:
            text = event_text(event).partition("\n")[0] or f"exit code {event.exit_code}"
            if text not in known:
                lines.append(f'Task "{name}": {event.type}: {text}')
            lines += [*source_lines(event), *quoted(state)]
    if any(event is not None for _, _, event in causes):
        return lines
    events = (event for state in alloc.task_states.values() for event in state.events)
    verdict = next((event_text(event) for event in events if event.type == EventType.ALLOC_UNHEALTHY), "")
    text = verdict or alloc.client_description
    return [] if text in known else [text]


def _cause(state: TaskState) -> TaskEvent | None:
    """The event that says why a task is in trouble; None for a task that simply runs."""
    if state.state == "running" and not state.failed and not state.restarts:
        return None
    told = [event for event in state.events if event.type in _TELLING or event.exit_code or event.signal]
    told = told or [event for event in state.events if event.fails_task]
    told = told or [event for event in state.events if event_text(event)]
    event = max(told, key=lambda event: event.time_ns, default=None)
    return state.cause if event is not None and event is state.last_end else event


def reported_health(alloc: AllocOutline) -> bool | None:
    """None: its node has not judged it yet."""
    return alloc.deployment_status.healthy if alloc.deployment_status else None


def has_failed(alloc: AllocOutline) -> bool:
    """Also if it still runs, but was judged unhealthy."""
    is_judged_bad = reported_health(alloc) is False and not alloc.client_terminal
    return alloc.client_status == ClientStatus.FAILED or is_judged_bad


def is_ailing(alloc: Allocation) -> bool:
    """Whether it has failed, restarts before it has been healthy, or has crashed on probation."""
    has_restarted = any(state.restarts for state in alloc.task_states.values())
    trial = alloc.condition.trial if alloc.condition is not None else None
    has_crashed_on_probation = trial is not None and trial.crashes > 0
    return has_failed(alloc) or (has_restarted and reported_health(alloc) is None) or has_crashed_on_probation


def ailment(alloc: AllocOutline) -> str:
    if alloc.client_status == ClientStatus.FAILED:
        return "has failed"
    return "is unhealthy" if has_failed(alloc) else "keeps restarting"


def why_bad(allocs: Iterable[Allocation], version: int, known: str) -> list[str]:
    """The last words of the newest ailing allocation of a version, and the commands that show more.

    `known`: as for `last_words`.
    """
    ailing = (alloc for alloc in allocs if alloc.job_version == version and is_ailing(alloc))
    newest = max(ailing, key=lambda alloc: alloc.create_index, default=None)
    if newest is None:
        return []
    id_ = newest.id[:8]
    head = f'allocation "{id_}" of group "{newest.task_group}" {ailment(newest)}'
    # many programs log their errors to standard output
    logs = (
        f"`encamp alloc logs -stderr {id_}` shows its error output, `encamp job logs -all "
        f"{shlex.quote(newest.job_id)}` all output of all allocations."
    )
    return [head, *last_words(newest, known), logs]
