"""State and events of a task as its node reports them. Pure."""

from daemon.model.base import Wire
from daemon.model.enums import TaskStateName


class TaskEvent(Wire, frozen=True, kw_only=True):
    """An event of a task. `type` is one of the words that Nomad's users know."""

    type: str
    time_ns: int
    message: str = ""
    display_message: str = ""
    details: dict[str, str] = {}
    exit_code: int = 0
    signal: int = 0
    fails_task: bool = False

    @property
    def lines(self) -> list[str]:
        """The event's text. The first line is complete in itself; further ones show the source of an error."""
        return (self.display_message or self.message or self.type).splitlines()


_SIGKILL = 9


class TaskState(Wire, frozen=True, kw_only=True):
    """State of a task, with its last 10 events, and the last 10 changes of its checks among them."""

    state: TaskStateName = TaskStateName.PENDING
    failed: bool = False
    restarts: int = 0
    last_restart_ns: int = 0
    started_at_ns: int = 0
    finished_at_ns: int = 0
    events: tuple[TaskEvent, ...] = ()

    @property
    def successful(self) -> bool:
        """True when the task has ended and has not failed."""
        return self.state == TaskStateName.DEAD and not self.failed

    @property
    def ended_by_sigkill(self) -> bool:
        """About its last end. Container engines report a signal as an exit code."""
        ends = [event for event in self.events if event.type == EventType.TERMINATED]
        return bool(ends) and (ends[-1].signal == _SIGKILL or ends[-1].exit_code == 128 + _SIGKILL)

    @property
    def waits_for_restart(self) -> bool:
        """True when the task has ended and will start again. It is not running then, even if its allocation's status is
        running."""
        return self.state == TaskStateName.PENDING and self.restarts > 0

    @property
    def restart_reason(self) -> str:
        """Why its node has last stopped it for a restart, or ""."""
        return next(
            (event.message for event in reversed(self.events) if event.type == EventType.RESTART_SIGNALED), ""
        )

    @property
    def last_check_event(self) -> str:
        """The type of the newest event about a check, or ""."""
        return next((event.type for event in reversed(self.events) if event.type in CHECK_EVENTS), "")

    @property
    def policy_restarts(self) -> int:
        """How often the restart policy has restarted the task. All restarts count when no event says otherwise."""
        details = (each.details for each in reversed(self.events) if each.type == EventType.RESTARTING)
        others = next(details, {}).get(OTHER_RESTARTS, "")
        return self.restarts - (int(others) if others.isdecimal() else 0)

    @property
    def last_run(self) -> tuple[TaskEvent, ...]:
        """The events since the task last started. What ended an earlier run says nothing about this one."""
        starts = (at for at, event in enumerate(self.events) if event.type == EventType.STARTED)
        return self.events[max(starts, default=0) :]

    @property
    def last_end(self) -> TaskEvent | None:
        """The newest event with which a run of the task ended, or an attempt to start it failed."""
        ends = (event for event in reversed(self.events) if event.type in _ENDS)
        return next(ends, None)

    @property
    def cause(self) -> TaskEvent | None:
        """The event that explains `last_end`. If the node stopped the task, its reason says more than the exit code."""
        end = self.last_end
        if end is not None and end.type == EventType.TERMINATED:
            for event in reversed(self.events[: self.events.index(end)]):
                if event.type == EventType.RESTART_SIGNALED:
                    return event
                if event.type == EventType.STARTED or event.type in _ENDS:
                    break
        return end

    @property
    def last_stderr(self) -> tuple[str, ...]:
        """The last lines that the task wrote to standard error before its last failure."""
        return tuple(
            next((e.details[STDERR] for e in reversed(self.events) if STDERR in e.details), "").splitlines()
        )

    @property
    def had_oom_kill(self) -> bool:
        """True when a process of its last run was killed for lack of memory."""
        return any(OOM_KILLS in event.details or "oom_killed" in event.details for event in self.last_run)

    @property
    def ended_agent(self) -> bool:
        """True when starting the task has crashed the agent of its node."""
        return self.failed and any(ENDED_AGENT in event.details for event in self.events)


#: detail of a driver failure: the start crashes the agent that tries it, so no other node should try it.
ENDED_AGENT = "ended_agent"
#: detail of the event of a failed task: the last lines that it wrote to standard error.
STDERR = "stderr"
#: detail of the same event: the most memory that it has used, in bytes.
MEMORY_PEAK = "memory_peak"
#: detail of an event of a task that keeps running: how many processes of this run were killed so far.
OOM_KILLS = "oom_kills"
#: detail of a signalled restart: a user or a changed template has asked for it, not a failing check.
REQUESTED = "requested"
#: detail of a restart: how many restarts so far were requested or followed a reboot.
OTHER_RESTARTS = "other_restarts"


class EventType:
    """Values of `TaskEvent.type`."""

    RECEIVED = "Received"
    TASK_SETUP = "Task Setup"
    SETUP_FAILURE = "Setup Failure"
    DOWNLOADING = "Downloading Artifacts"
    FAILED_DOWNLOAD = "Failed Artifact Download"
    DRIVER = "Driver"
    TEMPLATE = "Template"
    VAULT = "Vault"
    DRIVER_FAILURE = "Driver Failure"
    STARTED = "Started"
    TERMINATED = "Terminated"
    RESTARTING = "Restarting"
    NOT_RESTARTING = "Not Restarting"
    RESTART_SIGNALED = "Restart Signaled"
    SIGNALING = "Signaling"
    KILLING = "Killing"
    KILLED = "Killed"
    SIBLING_FAILED = "Sibling Task Failed"
    LEADER_DEAD = "Leader Task Dead"
    FAILED_VALIDATION = "Failed Validation"
    CSI = "CSI"
    DISK_EXCEEDED = "Disk Resources Exceeded"
    RUNNING = "Running"
    MAIN_DEAD = "Main Tasks Dead"
    SHUTDOWN_DELAY = "Waiting for shutdown delay"
    PRE_STOP = "Pre-Stop"
    RECONNECTED = "Reconnected"
    MAX_RUN_DURATION = "Max Run Duration Exceeded"
    ALLOC_UNHEALTHY = "Alloc Unhealthy"
    CHECK_FAILING = "Check Failing"
    #: it has not passed since its task was restarted.
    CHECK_PENDING = "Check Pending"
    CHECK_WARNING = "Check Warning"
    CHECK_PASSING = "Check Passing"


#: events of an attempt to start a task that has failed.
START_FAILURES = frozenset(
    {
        EventType.SETUP_FAILURE,
        EventType.FAILED_DOWNLOAD,
        EventType.DRIVER_FAILURE,
        EventType.FAILED_VALIDATION,
    }
)
#: events of a task that has not started yet; they say what it waits for.
WAITS = frozenset({EventType.TEMPLATE, EventType.VAULT, EventType.DOWNLOADING})
CHECK_EVENTS = frozenset(
    {EventType.CHECK_FAILING, EventType.CHECK_PENDING, EventType.CHECK_WARNING, EventType.CHECK_PASSING}
)
_ENDS = START_FAILURES | {EventType.TERMINATED}
