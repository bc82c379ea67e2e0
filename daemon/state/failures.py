"""Derives the failure history from the reports of nodes, so that it costs the log nothing. Pure."""

from collections.abc import Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, JobType
from daemon.model.monitoring.failure import FAILURES_KEPT, FAILURES_KEPT_NS, Cause, Failure, JobFailures
from daemon.model.older import texts as older_texts
from daemon.model.tasks import (
    CHECK_EVENTS,
    MEMORY_PEAK,
    OOM_KILLS,
    REQUESTED,
    START_FAILURES,
    STDERR,
    EventType,
    TaskEvent,
)
from daemon.state import since
from daemon.state.allocs.task_packing import mentions_failure, unpack_states
from daemon.state.tables import Tables
from plugins.signals import signal_text

_MESSAGE_CHARS, _OUTPUT_CHARS = 400, 2000
#: the last failures of so many instances are kept, and so many of each.
_INSTANCES_KEPT, _RECENT_KEPT = 10, 3
#: failures of an instance that are closer together count once, such as a failed check and the restart that follows it.
_SAME_FAILURE_NS = 10 * NS_PER_S
_RECENT_NS = 1800 * NS_PER_S


def with_failures(
    tables: Tables, before: Allocation, after: Allocation, states: bytes, day_ns: int, index: int
) -> JobFailures | None:
    """The job's history with what this change of an allocation adds, or None. Call it before the change is stored."""
    found: list[Failure] = []
    if after.client_status == ClientStatus.LOST != before.client_status and not before.terminal:
        found.append(Failure(cause="lost", message="its node went down", last_ns=day_ns))
    elif states and (
        after.client_status == ClientStatus.FAILED
        or mentions_failure(states, of_any_kind=_reads_all_events(tables))
    ):
        found += _of_tasks(tables, after, states)
    if not found or (job := tables.jobs.get((after.namespace, after.job_id))) is None:
        return None
    if job.is_one_off:
        return None
    top = job
    while top.parent_id and (parent := tables.jobs.get((job.namespace, top.parent_id))) is not None:
        top = parent
    row = tables.failures.get(top.key)
    kept = row.current(day_ns) if row is not None else ()
    group = job.group(after.task_group)
    unlimited = {each.name for each in group.tasks if each.driver == "raw_exec"} if group is not None else ()
    for each in sorted(found, key=lambda each: each.last_ns):
        # a node's clock may be wrong, or its report late
        at_ns = each.last_ns if day_ns - FAILURES_KEPT_NS // 2 < each.last_ns < day_ns else day_ns
        where: dict[str, Any] = {
            "launch_id": "" if top is job else job.id,
            "job_version": after.job_version if top is job else top.version,
            "memory_limit_bytes": 0 if each.task in unlimited else each.memory_limit_bytes,
            "group": after.task_group,
            "alloc_id": after.id,
            "node_id": after.node_id,
            "node_name": after.node_name,
        }
        kept = _counted(kept, replace(each, first_ns=at_ns, last_ns=at_ns, modify_index=index, **where))
    recent = row.recent if row is not None else ()
    is_service = job.type in (JobType.SERVICE, JobType.SYSTEM)
    if is_service and found[0].cause != "lost" and tables.feature_level >= since.RECENT_FAILURES:
        instance = f"{after.name} on {after.node_name}" if job.type is JobType.SYSTEM else after.name
        recent = _with_recent(recent, instance, tables.time_ns)
    return JobFailures(
        namespace=top.namespace, job_id=top.id, failures=kept, modify_index=index, recent=recent
    )


def _reads_all_events(tables: Tables) -> bool:
    """Older servers ignore the events of checks and some of setups, and all servers must derive the same history."""
    return tables.feature_level >= since.RECENT_FAILURES


def _with_recent(
    recent: Sequence[tuple[str, int]], instance: str, time_ns: int
) -> tuple[tuple[str, int], ...]:
    current = [(name, at_ns) for name, at_ns in recent if time_ns - at_ns < _RECENT_NS]
    own = [each for each in current if each[0] == instance]
    others = [each for each in current if each[0] != instance]
    if own and time_ns - own[-1][1] < _SAME_FAILURE_NS:
        return tuple(current)
    # if the newest displaced the oldest, a job whose many instances fail in turn would never show a repeat
    if len({name for name, _ in others}) >= _INSTANCES_KEPT:
        return tuple(current)
    return (*others, *own[1 - _RECENT_KEPT :], (instance, time_ns))


def _counted(kept: tuple[Failure, ...], new: Failure) -> tuple[Failure, ...]:
    kind = new.kind
    if (same := next((each for each in kept if each.kind == kind), None)) is not None:
        latest = new if new.last_ns >= same.last_ns else same
        new = replace(
            latest,
            count=same.count + 1,
            first_ns=min(same.first_ns, new.first_ns),
            modify_index=new.modify_index,
        )
    rows = (new, *(each for each in kept if each is not same))
    return tuple(sorted(rows, key=lambda each: -each.last_ns)[:FAILURES_KEPT])


def _of_tasks(tables: Tables, alloc: Allocation, states: bytes) -> Iterator[Failure]:
    """The failures among the events that the stored task states lack."""
    stored, day_ns = unpack_states(tables.allocs.packed_states(alloc.id)), tables.calendar.day_ns
    for name, state in unpack_states(states).items():
        before = stored[name].events if name in stored else ()
        known = (
            _known_by_kind(before, state.events)
            if _reads_all_events(tables)
            else _known(before, state.events)
        )
        begin = 0
        for at, event in enumerate(state.events):
            is_new_check_failure = (
                event.type == EventType.CHECK_FAILING and (event.type, event.time_ns) not in known
            )
            if is_new_check_failure and _reads_all_events(tables):
                message = event.lines[0][:_MESSAGE_CHARS]
                yield Failure(cause="check", message=message, last_ns=day_ns(event.time_ns), task=name)
            is_end = event.type == EventType.TERMINATED or event.type in START_FAILURES
            if not is_end and not _is_child_oom(event):
                continue
            run, begin = state.events[begin:at], at + 1 if is_end else begin
            if (event.type, event.time_ns) in known or not (
                why := _why(run, event, state.events[at + 1 : at + 2])
            ):
                continue
            given = alloc.allocated_resources.tasks.get(name)
            limit = (
                0
                if given is None or given.memory_max_mb < 0
                else (given.memory_max_mb or given.memory_mb) << 20
            )
            peak = event.details.get(MEMORY_PEAK, "")
            yield Failure(
                cause=why[0],
                message=why[1][:_MESSAGE_CHARS],
                last_ns=day_ns(event.time_ns),
                task=name,
                exit_code=event.exit_code,
                signal=event.signal,
                started_ns=day_ns(next((each.time_ns for each in run if each.type == EventType.STARTED), 0)),
                memory_peak_bytes=int(peak) if peak.isdecimal() and len(peak) < 19 else 0,
                memory_limit_bytes=min(limit, 2**62),
                output=event.details.get(STDERR, "")[-_OUTPUT_CHARS:],
            )


def _known_by_kind(stored: Sequence[TaskEvent], reported: Sequence[TaskEvent]) -> set[tuple[str, int]]:
    """A node drops the oldest event of a check, or the oldest other one, so only each kind is a continuous series."""
    known = set()
    for is_check in (False, True):
        old = [each for each in stored if (each.type in CHECK_EVENTS) == is_check]
        new = [each for each in reported if (each.type in CHECK_EVENTS) == is_check]
        known |= _known(old, new)
    return known


def _known(stored: Sequence[TaskEvent], reported: Sequence[TaskEvent]) -> set[tuple[str, int]]:
    """The types and times of the reported events that are stored already.

    The times of each report may have been converted to the cluster's clock with another offset. Events are then
    recognised by the intervals between them.
    """
    keys: list[tuple[str, int]] = [(each.type, each.time_ns) for each in reported]
    if same := set(keys).intersection((each.type, each.time_ns) for each in stored):
        return same
    for count in range(min(len(stored), len(reported)), 0, -1):
        pairs = list(zip(stored[-count:], reported, strict=False))
        if all(a.type == b.type for a, b in pairs) and len({a.time_ns - b.time_ns for a, b in pairs}) == 1:
            return set(keys[:count])
    return set()


def _why(
    run: Sequence[TaskEvent], end: TaskEvent, following: Sequence[TaskEvent]
) -> tuple[Cause, str] | None:
    """The cause and message of the end of a run; None if it is no failure. `run`: its events before the end."""
    if end.type in START_FAILURES:
        return "start", f"{end.type}: {end.lines[0]}"
    if _is_child_oom(end):
        # the task may have been measured just as it died
        is_fatal = any(
            "oom_killed" in each.details and each.time_ns - end.time_ns < NS_PER_S for each in following
        )
        return None if is_fatal else ("oom", end.message)
    # drivers report an OOM kill for any later failure of a task that has survived one
    survived = any(_is_child_oom(event) and end.time_ns - event.time_ns >= NS_PER_S for event in run)
    if "oom_killed" in end.details and (not survived or end.signal == 9 or end.exit_code == 137):
        return "oom", "killed because it ran out of memory (OOM)"
    for each in run:
        if each.type == EventType.MAX_RUN_DURATION:
            return "killed", each.lines[0]
        if each.type == EventType.RESTART_SIGNALED and REQUESTED not in each.details:
            return "check", each.lines[0]
        if each.type in (EventType.RESTART_SIGNALED, EventType.KILLING, EventType.SHUTDOWN_DELAY):
            return None
    if end.message:
        return "exit", end.message.splitlines()[0]
    if end.signal:
        return "exit", f"ended by {signal_text(end.signal)}"
    # a service must not end, with whatever code
    if end.exit_code or any(each.type == EventType.RESTARTING or each.fails_task for each in following):
        return "exit", f"exited with code {end.exit_code}"
    return None


def _is_child_oom(event: TaskEvent) -> bool:
    """Whether it says that a process was killed for lack of memory, while the task itself was still running."""
    return OOM_KILLS in event.details or older_texts.is_oom_kill(event.message)
