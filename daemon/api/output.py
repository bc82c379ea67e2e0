"""Leaves the quoted output of tasks out of what a caller without `read-logs` gets. Pure."""

from typing import Any

from msgspec.structs import replace

from daemon.api.rights import Rights
from daemon.model.alloc import Allocation
from daemon.model.tasks import STDERR, TaskState


def readable[T](value: T, rights: Rights) -> T:
    """An allocation, or an answer with allocations, as this caller may see it. Other values stay as they are."""
    if "read-logs" in rights.everywhere:
        return value
    found: Any = value
    if isinstance(found, Allocation):
        found = found if rights.has("read-logs", found.namespace) else without_output(found)
    elif alloc := getattr(found, "allocation", None):
        found = replace(found, allocation=readable(alloc, rights))
    elif isinstance(allocs := getattr(found, "allocations", None), tuple):
        found = replace(found, allocations=tuple(readable(each, rights) for each in allocs))
    result: T = found
    return result


def without_output(alloc: Allocation) -> Allocation:
    """The allocation without the lines that its events quote."""
    quoting = {name: _unquoted(state) for name, state in alloc.task_states.items() if state.last_stderr}
    return replace(alloc, task_states=alloc.task_states | quoting) if quoting else alloc


def _unquoted(state: TaskState) -> TaskState:
    events = (
        replace(each, details={key: text for key, text in each.details.items() if key != STDERR})
        for each in state.events
    )
    return replace(state, events=tuple(events))
