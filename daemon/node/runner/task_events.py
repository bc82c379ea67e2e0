"""Creates task events with the texts that people read in `alloc status`. Pure."""

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.tasks import (
    CHECK_EVENTS,
    ENDED_AGENT,
    MEMORY_PEAK,
    OOM_KILLS,
    OTHER_RESTARTS,
    REQUESTED,
    STDERR,
    EventType,
    TaskEvent,
    TaskState,
)
from plugins.driver import PROGRESS, ExitResult

#: events kept for each task, and as many again about its checks.
EVENTS_MAX = 10
REBOOTED = "The machine was restarted; the task starts again"
FAILS_ON_OOM = "one of its processes was killed for lack of memory, and it has fail_on_oom"


def with_event(state: TaskState, event: TaskEvent) -> tuple[TaskEvent, ...]:
    """The state's events plus a new one, without the oldest. Only the newest exit keeps its standard error."""
    kept = state.events
    if event.type == EventType.TERMINATED:
        kept = tuple(_without_stderr(each) if STDERR in each.details else each for each in kept)
    # a progress event replaces the progress event just before it
    if kept and PROGRESS in event.details and PROGRESS in kept[-1].details:
        kept = kept[:-1]
    # check events and other events have separate limits, so that a flapping check cannot displace the others
    is_check = event.type in CHECK_EVENTS
    same_kind_indexes = [at for at, each in enumerate(kept) if (each.type in CHECK_EVENTS) == is_check]
    if len(same_kind_indexes) >= EVENTS_MAX:
        oldest = same_kind_indexes[0]
        kept = kept[:oldest] + kept[oldest + 1 :]
    return (*kept, event)


def _without_stderr(event: TaskEvent) -> TaskEvent:
    return replace(event, details={key: text for key, text in event.details.items() if key != STDERR})


def ended_ns(state: TaskState) -> int:
    """When the task's last process ended; 0 when that is unknown."""
    ends = (event.time_ns for event in reversed(state.events) if event.type == EventType.TERMINATED)
    at_ns = next(ends, 0)
    return at_ns if at_ns >= state.started_at_ns else 0


def duration(ns: int) -> str:
    """A duration in the usual notation: `15s`, `30m`, `1m30s`, `250ms`."""
    if ns < NS_PER_S:
        return f"{ns // 1_000_000}ms"
    seconds = round(ns / NS_PER_S)
    parts = [(seconds // 3600, "h"), (seconds % 3600 // 60, "m"), (seconds % 60, "s")]
    return "".join(f"{count}{unit}" for count, unit in parts if count)


def received(now_ns: int, kill_timeout_cap_ns: int | None = None) -> TaskEvent:
    """The node has received the task. `kill_timeout_cap_ns` is the node's limit, if the task asks for more."""
    text = "Task received by the node"
    if kill_timeout_cap_ns is not None:
        text += (
            f". Its kill_timeout is reduced to {duration(kill_timeout_cap_ns)}, the node's max_kill_timeout"
        )
    return TaskEvent(type=EventType.RECEIVED, time_ns=now_ns, display_message=text)


def setup(now_ns: int) -> TaskEvent:
    """The node creates directories and configuration."""
    return TaskEvent(
        type=EventType.TASK_SETUP, time_ns=now_ns, display_message="Preparing the task's directory"
    )


def driver_failure(now_ns: int, message: str, *, ended_agent: bool = False) -> TaskEvent:
    """The driver could not start the task. `ended_agent`: no other node tries it either."""
    details = {"driver_error": message}
    if ended_agent:
        details[ENDED_AGENT] = "true"
    return note(EventType.DRIVER_FAILURE, now_ns, message, details)


def note(event_type: str, now_ns: int, message: str, details: dict[str, str] | None = None) -> TaskEvent:
    """An event that shows its message as it is."""
    return TaskEvent(
        type=event_type, time_ns=now_ns, message=message, display_message=message, details=details or {}
    )


def driver_note(now_ns: int, message: str, details: dict[str, str] | None = None) -> TaskEvent:
    """A message from the driver, e.g. its progress."""
    return note(EventType.DRIVER, now_ns, message, details)


def oom_kill(now_ns: int, kills: int, peak_bytes: int) -> TaskEvent:
    """The task has outlived the kill of a process. `kills`: how many this run has had."""
    message = "one of its processes was killed because the task ran out of memory (OOM)"
    return driver_note(now_ns, message, {OOM_KILLS: str(kills), MEMORY_PEAK: str(peak_bytes)})


def started(now_ns: int) -> TaskEvent:
    """The task is running."""
    return TaskEvent(type=EventType.STARTED, time_ns=now_ns, display_message="Task started")


def terminated(now_ns: int, result: ExitResult, stderr: str = "", memory_limit_mb: int = 0) -> TaskEvent:
    """The task has ended, with its result. `stderr`: the last lines that it wrote to standard error."""
    # an error without an exit code means that the exit code is unknown
    is_code_known = result.exit_code != 0 or not (result.error or result.oom_killed)
    parts = [f"Exit Code: {result.exit_code}"] if is_code_known else []
    details = {"exit_code": str(result.exit_code), "signal": str(result.signal)}
    if result.signal:
        parts.append(f"Signal: {result.signal}")
    if result.oom_killed:
        if result.oom_kills and not (result.exit_code or result.signal):
            parts.append(f"it exited with 0, but {FAILS_ON_OOM}")
        else:
            parts.append("the kernel killed it because it used more memory than its limit (OOM)")
        details["oom_killed"] = "true"
        peak_mb = result.memory_peak_bytes >> 20
        if peak_mb > 0:
            parts.append(f"peak {peak_mb} MiB")
        if memory_limit_mb > 0:
            parts.append(f"limit {memory_limit_mb} MiB")
    if result.memory_peak_bytes and not result.successful:
        details[MEMORY_PEAK] = str(result.memory_peak_bytes)
    if result.error:
        parts.append(result.error)
        details["exit_message"] = result.error
    if stderr:
        details[STDERR] = stderr
    return TaskEvent(
        type=EventType.TERMINATED,
        time_ns=now_ns,
        message=result.error,
        display_message=", ".join(parts),
        details=details,
        exit_code=result.exit_code,
        signal=result.signal,
    )


def restarting(now_ns: int, delay_ns: int, reason: str, other_restarts: int = 0) -> TaskEvent:
    """The task will start again after a delay. `other_restarts`: as in `TaskRecord`."""
    details = {"restart_reason": reason, "start_delay": str(delay_ns)}
    if other_restarts:
        details[OTHER_RESTARTS] = str(other_restarts)
    return TaskEvent(
        type=EventType.RESTARTING,
        time_ns=now_ns,
        message=reason,
        display_message=f"{reason}; starts again in {duration(delay_ns)}" if delay_ns else reason,
        details=details,
    )


def restart_reason(state: TaskState) -> str:
    """Why a task is restarted that has not failed: a user, or a change of its templates or identities."""
    return state.restart_reason or "A restart was requested"


def not_restarting(now_ns: int, reason: str, *, fails: bool) -> TaskEvent:
    """The task will not start again."""
    event = note(EventType.NOT_RESTARTING, now_ns, reason, {"restart_reason": reason})
    return replace(event, fails_task=fails)


def restart_signaled(now_ns: int, reason: str) -> TaskEvent:
    """A failing check restarts the task."""
    return note(EventType.RESTART_SIGNALED, now_ns, reason)


def restart_requested(now_ns: int, reason: str) -> TaskEvent:
    """A user, or a change of the task's templates or identities, restarts it."""
    return replace(restart_signaled(now_ns, reason), details={REQUESTED: "true"})


def signaling(now_ns: int, signal: str, reason: str) -> TaskEvent:
    """A user sent a signal."""
    return TaskEvent(
        type=EventType.SIGNALING,
        time_ns=now_ns,
        message=reason,
        display_message=f"{signal} sent: {reason}",
        details={"task_signal": signal, "task_signal_reason": reason},
    )


def killing(now_ns: int, signal: str, timeout_ns: int, why: str = "") -> TaskEvent:
    """The stop signal is being sent."""
    text = f"{signal or 'Stop signal'} sent; the task is killed if it still runs after {duration(timeout_ns)}"
    return TaskEvent(
        type=EventType.KILLING,
        time_ns=now_ns,
        message=why,
        display_message=f"{why}. {text}" if why else text,
        details={"kill_timeout": str(timeout_ns), "kill_signal": signal, "kill_reason": why},
    )


def killed(now_ns: int) -> TaskEvent:
    """The node has ended the task."""
    return TaskEvent(type=EventType.KILLED, time_ns=now_ns, display_message="Task stopped by the node")


def shutdown_delay(now_ns: int, delay_ns: int) -> TaskEvent:
    """The task waits for its shutdown delay before it is stopped."""
    return TaskEvent(
        type=EventType.SHUTDOWN_DELAY,
        time_ns=now_ns,
        display_message=f"Waiting {duration(delay_ns)} before stopping the task (shutdown_delay)",
    )


def pre_stop(now_ns: int, timeout_ns: int) -> TaskEvent:
    """The `pre_stop` command begins."""
    return note(EventType.PRE_STOP, now_ns, f"Running the pre_stop command for up to {duration(timeout_ns)}")


def pre_stop_failed(now_ns: int, problem: str) -> TaskEvent:
    """The task is stopped all the same."""
    return note(EventType.PRE_STOP, now_ns, f"The pre_stop command failed: {problem}")


def sibling_failed(now_ns: int, sibling: str) -> TaskEvent:
    """Another task of the allocation has failed."""
    return TaskEvent(
        type=EventType.SIBLING_FAILED,
        time_ns=now_ns,
        display_message=f"Task {sibling!r} of the same allocation has failed",
        details={"failed_sibling": sibling},
    )


def leader_dead(now_ns: int, leader: str) -> TaskEvent:
    """The leader task has ended."""
    return TaskEvent(
        type=EventType.LEADER_DEAD,
        time_ns=now_ns,
        display_message=f"The leader task {leader!r} has terminated",
    )


def main_dead(now_ns: int) -> TaskEvent:
    """All main tasks have ended."""
    return TaskEvent(
        type=EventType.MAIN_DEAD,
        time_ns=now_ns,
        display_message="All main tasks of the allocation have terminated",
    )


def max_run(now_ns: int, limit_ns: int) -> TaskEvent:
    """The allocation has run longer than max_run_duration allows."""
    return TaskEvent(
        type=EventType.MAX_RUN_DURATION,
        time_ns=now_ns,
        display_message=f"The allocation has run longer than max_run_duration ({duration(limit_ns)})",
    )


def unhealthy(now_ns: int, reason: str) -> TaskEvent:
    """The allocation counts as unhealthy."""
    return note(EventType.ALLOC_UNHEALTHY, now_ns, reason)
