"""What the node reports about an allocation: client status, task states and health, derived from the core. Pure."""

import msgspec

from daemon.model.alloc import Allocation, AllocHealth
from daemon.model.enums import ClientStatus
from daemon.model.resources import AllocatedResources
from daemon.node.runner.alloc_core import AllocCore
from daemon.node.runner.records import AllocPhase


def client_status(core: AllocCore) -> ClientStatus:
    """Pending until a task has started, running until nothing is left, then complete or failed."""
    if core.record.phase == AllocPhase.DONE:
        return ClientStatus.FAILED if core.failed else ClientStatus.COMPLETE
    if core.record.started:
        return ClientStatus.RUNNING
    return ClientStatus.PENDING


_WORDS = {
    ClientStatus.PENDING: "No tasks have started",
    ClientStatus.RUNNING: "Tasks are running",
    ClientStatus.COMPLETE: "All tasks have completed",
    ClientStatus.FAILED: "Failed tasks",
}


def description(core: AllocCore, status: ClientStatus) -> str:
    """The status as text; it names failed tasks."""
    if status != ClientStatus.FAILED:
        return _WORDS[status]
    failed = [name for name, task in core.tasks.items() if task.record.state.failed]
    if core.record.description:
        return core.record.description
    return f"Failed tasks: {', '.join(failed)}" if failed else _WORDS[status]


def changes_to_log(before: Allocation | None, after: Allocation) -> tuple[str, list[str]]:
    """For the agent's log: the status if it has changed, and the new events of the tasks."""
    status = ""
    if before is None or before.client_status != after.client_status:
        status = f"{after.client_status}: {after.client_description}"
    new_events = []
    for name, state in after.task_states.items():
        old = before.task_states.get(name) if before is not None else None
        known = {(event.type, event.time_ns) for event in old.events} if old is not None else set()
        new_events += [
            f"task {name!r}: {event.type}: {event.display_message}"
            for event in state.events
            if (event.type, event.time_ns) not in known
        ]
    return status, new_events


def client_update(core: AllocCore, alloc: Allocation) -> Allocation:
    """The allocation as its node sees it, without the fields that only servers need."""
    status = client_status(core)
    record = core.record
    health = None
    if record.healthy is not None:
        canary = alloc.deployment_status is not None and alloc.deployment_status.canary
        health = AllocHealth(healthy=record.healthy, timestamp_ns=record.healthy_at_ns, canary=canary)
    return msgspec.structs.replace(
        alloc,
        client_status=status,
        client_description=description(core, status),
        task_states={name: task.record.state for name, task in core.tasks.items()},
        condition=record.condition,
        predecessor_stop=None,
        deployment_status=health,
        metrics=None,
        reschedule_tracker=None,
        allocated_resources=AllocatedResources(),
    )
