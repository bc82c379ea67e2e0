"""Views of one allocation: its facts, its addresses, its tasks and their events. Pure."""

import shlex
from collections.abc import Mapping

from daemon.api.allocs import TaskUsage
from daemon.cli.terminal.text import (
    Cell,
    Report,
    Section,
    age,
    clean,
    iso,
    pairs,
    short,
    size,
    status,
    table,
    title,
)
from daemon.cli.views.devices import of_task
from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.monitoring.condition import Condition
from daemon.model.monitoring.last_words import event_text, quoted
from daemon.model.networking.addresses import host_port
from daemon.model.tasks import TaskEvent, TaskState


def alloc_pairs(alloc: Allocation, now_ns: int, *, verbose: bool = False) -> Report:
    """The facts of an allocation."""

    def when(at_ns: int) -> str:
        return iso(at_ns) if verbose else age(at_ns, now_ns)

    items: list[tuple[str, Cell]] = [
        ("ID", alloc.id),
        ("Eval ID", short(alloc.eval_id, verbose)),
        ("Name", alloc.name),
        ("Node ID", short(alloc.node_id, verbose)),
        ("Node Name", alloc.node_name),
        ("Job ID", alloc.job_id),
        ("Job Version", str(alloc.job_version)),
        ("Client Status", status(alloc.client_status)),
        ("Client Description", alloc.client_description),
        ("Desired Status", str(alloc.desired_status)),
        ("Desired Description", alloc.desired_description),
        ("Created", when(alloc.create_time_ns)),
        ("Modified", when(alloc.modify_time_ns)),
    ]
    if alloc.condition is not None and not alloc.terminal:
        items.append(("Condition", _condition(alloc.condition, when(alloc.condition.since_ns))))
    if alloc.deployment_id:
        items.append(("Deployment ID", short(alloc.deployment_id, verbose)))
    if alloc.deployment_status is not None:
        items.append(("Health", health_word(alloc)))
    if alloc.previous_allocation:
        items.append(("Replaces Alloc ID", short(alloc.previous_allocation, verbose)))
    if alloc.next_allocation:
        items.append(("Replacement Alloc ID", short(alloc.next_allocation, verbose)))
    if alloc.preempted_by_allocation:
        items.append(("Preempted By Alloc ID", short(alloc.preempted_by_allocation, verbose)))
    if alloc.preempted_allocations:
        ended = ", ".join(short(other, verbose) for other in alloc.preempted_allocations)
        items.append(("Preempts Alloc IDs", ended))
    if alloc.network_status and alloc.network_status.address:
        own = dict.fromkeys(filter(None, (alloc.network_status.address, alloc.network_status.address_ipv6)))
        items.append(("Own Address", ", ".join(own)))
    if alloc.followup_eval_id:
        items.append(("Reschedule Eval ID", short(alloc.followup_eval_id, verbose)))
    events = alloc.reschedule_tracker.events if alloc.reschedule_tracker else ()
    if events:
        items.append(("Reschedules", str(len(events))))
    return pairs(items)


def _condition(condition: Condition, since: str) -> str:
    reasons = (condition.cause, condition.stop.reason if condition.stop is not None else "")
    details = ", ".join(filter(None, reasons))
    return f"{condition.phase} since {since}" + (f" ({details})" if details else "")


def health_word(alloc: Allocation) -> Cell:
    """The health of an allocation: healthy, unhealthy, or unset when not known yet."""
    healthy = alloc.deployment_status.healthy if alloc.deployment_status else None
    return status({True: "healthy", False: "unhealthy", None: "unset"}[healthy])


def addresses(alloc: Allocation, job: Job | None) -> Report:
    """The ports of an allocation. `Dynamic`: the scheduler has chosen the port."""
    group = job.group(alloc.task_group) if job else None
    static = {port.label for network in (group.networks if group else ()) for port in network.reserved_ports}
    rows: list[list[Cell]] = []
    for port in alloc.allocated_resources.shared.ports:
        to = f" -> {port.to}" if port.to > 0 else ""
        rows.append(
            [port.label, "no" if port.label in static else "yes", host_port(port.host_ip, port.value) + to]
        )
    return table(("Label", "Dynamic", "Address"), rows) if rows else []


def tasks(alloc: Allocation, job: Job | None, usage: Mapping[str, TaskUsage] | None = None) -> Report:
    """All tasks with their resources, start and end times, and latest events."""
    lines: Report = []
    for name in _task_names(alloc, job):
        state = alloc.task_states.get(name, TaskState())
        word = "failed" if state.failed else str(state.state)
        extra = f" ({state.state})" if state.failed else ""
        resources = _resources(alloc, name, (usage or {}).get(name))
        lines += [
            Section(title(f'Task "{clean(name)}" is "{word}"{extra}'), resources),
            Section("Task Events:", _task_times(state)),
            Section("Recent Events:", events(state.events)),
        ]
        if wrote := list(map(clean, quoted(state))):
            command = f"encamp job logs -stderr -all {shlex.quote(clean(alloc.job_id))}"
            head = f"Last lines of its standard error (`{command}` shows all):"
            lines.append(Section(head, wrote))
    return lines


def _task_names(alloc: Allocation, job: Job | None) -> list[str]:
    group = job.group(alloc.task_group) if job else None
    names = [task.name for task in group.tasks] if group else []
    return names + sorted((set(alloc.task_states) | set(alloc.allocated_resources.tasks)) - set(names))


def _resources(alloc: Allocation, name: str, used: TaskUsage | None) -> Report:
    given = alloc.allocated_resources.tasks.get(name)
    if given is None:
        return []
    cpu = f"{given.cpu_shares} MHz"
    if given.reserved_cores:
        cpu += f" (cores {','.join(map(str, given.reserved_cores))})"
    memory = f"{given.memory_mb} MiB"
    if used is not None:
        cpu = f"{used.cpu_mhz:.0f}/{cpu}"
        memory = f"{size(used.memory_rss_bytes)}/{memory}"
    if given.memory_max_mb > given.memory_mb:
        memory += f" (max {given.memory_max_mb} MiB)"
    disk = f"{alloc.allocated_resources.shared.disk_mb} MiB"
    devices = [
        f"Device {one.vendor}/{one.type}/{one.name}: {', '.join(one.device_ids)}" for one in given.devices
    ]
    return [
        "Task Resources:",
        *table(("CPU", "Memory", "Disk"), [[cpu, memory, disk]]),
        *devices,
        *(of_task(used.devices) if used is not None else ()),
    ]


def _task_times(state: TaskState) -> Report:
    return pairs(
        [
            ("Started At", iso(state.started_at_ns) or "N/A"),
            ("Finished At", iso(state.finished_at_ns) or "N/A"),
            ("Total Restarts", str(state.restarts)),
            ("Last Restart", iso(state.last_restart_ns) or "N/A"),
        ]
    )


def events(listed: tuple[TaskEvent, ...]) -> Report:
    """Events of a task, newest first."""
    rows: list[list[Cell]] = []
    for event in sorted(listed, key=lambda event: event.time_ns)[::-1]:
        first, *rest = event_text(event).splitlines() or [""]
        rows.append([iso(event.time_ns), event.type, first])
        rows += [[" ", " ", line] for line in rest if line]
    return table(("Time", "Type", "Description"), rows) if rows else ["(none yet)"]
