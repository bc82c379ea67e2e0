"""Inputs of the runner cores: events, and requests. Pure.

Theory: an answer carries the number of its `attempt`. An answer that belongs to an earlier attempt comes too late and
is ignored.
"""

import msgspec

from daemon.model.monitoring.condition import Cause
from daemon.model.scheduling.stops import StopReason
from daemon.model.tasks import EventType, TaskEvent
from plugins.driver import ExitResult, TaskHandle


class Input(msgspec.Struct, frozen=True, kw_only=True):
    """Base of all inputs."""


# inputs of a task


class Admit(Input, frozen=True, kw_only=True):
    """The task may start now."""


class Launched(Input, frozen=True, kw_only=True):
    """The driver has started the attempt."""

    attempt: int
    handle: TaskHandle
    #: as in `TaskRecord`.
    stderr_start: tuple[int, int] | None = None


class LaunchFailed(Input, frozen=True, kw_only=True):
    """The attempt did not start. `setup`: the node failed to prepare it, before it called the driver.

    `ended_agent`: the start crashes the agent, so no other node should try it.
    """

    attempt: int
    message: str
    recoverable: bool = False
    setup: bool = False
    #: the type of the event that reports a failure of the setup.
    event_type: str = EventType.SETUP_FAILURE
    ended_agent: bool = False
    #: as in `Exited`.
    is_cut_off: bool = False
    #: random number from 0 to 1; it extends the restart delay.
    jitter: float = 0.0


class Aborted(Input, frozen=True, kw_only=True):
    """The launch was cancelled, and nothing is left of it."""

    attempt: int


class Recovered(Input, frozen=True, kw_only=True):
    """After a restart of the agent, the driver has taken over the task again."""

    attempt: int


class Lost(Input, frozen=True, kw_only=True):
    """After a restart of the agent, the task was gone. `rebooted`: the machine was rebooted, so the task has not
    failed."""

    attempt: int
    message: str
    rebooted: bool = False
    jitter: float = 0.0


class Exited(Input, frozen=True, kw_only=True):
    """The attempt has ended."""

    attempt: int
    result: ExitResult
    #: when it ended; 0: now. The agent may have been away at that time.
    ended_ns: int = 0
    #: the last lines that it wrote to standard error, if the job allows to report them.
    stderr: str = ""
    memory_limit_mb: int = 0
    #: the node has no contact with a leader, so nothing could replace the allocation.
    is_cut_off: bool = False
    #: it was started before the machine was rebooted.
    rebooted: bool = False
    jitter: float = 0.0


class OomKills(Input, frozen=True, kw_only=True):
    """The attempt still runs, and the kernel has so far killed `count` of its processes for lack of memory."""

    attempt: int
    count: int
    peak_bytes: int = 0


class Destroyed(Input, frozen=True, kw_only=True):
    """The driver has removed everything that was left of the attempt."""

    attempt: int


class RestartDue(Input, frozen=True, kw_only=True):
    """The restart delay is over."""


class ShutdownDelayOver(Input, frozen=True, kw_only=True):
    """The task's shutdown delay is over, or the time for its `pre_stop` command."""


class PreStopEnded(Input, frozen=True, kw_only=True):
    """The `pre_stop` command has ended. `problem`: why it has failed."""

    attempt: int
    problem: str = ""


class Kill(Input, frozen=True, kw_only=True):
    """End the task for good. `reason` is first added to its events."""

    reason: TaskEvent | None = None
    why: str = ""
    no_delay: bool = False
    #: the task counts as failed because of this.
    fails: bool = False


class TakeDown(Input, frozen=True, kw_only=True):
    """A user restarts the task: stop it if it runs; then it waits until it may start again. This does not count as a
    restart of the restart policy."""

    reason: str
    #: a volume operation stops it.
    is_pause: bool = False


class Fail(Input, frozen=True, kw_only=True):
    """Stop the running task as if it had failed: the restart policy decides what follows."""

    reason: str


class Note(Input, frozen=True, kw_only=True):
    """Add an event to the task's list."""

    event: TaskEvent
    #: the event says that its launch waits for a variable, a service or a secret.
    lacks_input: bool = False


TaskInput = (
    Admit
    | Launched
    | LaunchFailed
    | Aborted
    | Recovered
    | Lost
    | Exited
    | OomKills
    | Destroyed
    | RestartDue
    | ShutdownDelayOver
    | PreStopEnded
    | Kill
    | TakeDown
    | Fail
    | Note
)


# inputs of an allocation


class ForTask(Input, frozen=True, kw_only=True):
    """An input for one task."""

    task: str
    input: TaskInput


class Begin(Input, frozen=True, kw_only=True):
    """First input of a new allocation. `waits`: other allocations on this node must end first."""

    waits: bool = False


class Resume(Input, frozen=True, kw_only=True):
    """First input of an allocation that was restored from disk."""

    rebooted: bool = False


class PredecessorDone(Input, frozen=True, kw_only=True):
    """The allocations that had to end first have ended, and nothing is left of them."""


class Prepared(Input, frozen=True, kw_only=True):
    """The directories exist."""


class PrepareFailed(Input, frozen=True, kw_only=True):
    """The directories could not be created."""

    message: str


class Stop(Input, frozen=True, kw_only=True):
    """The allocation shall end. `force`: end poststop tasks too, and skip all delays."""

    reason: str
    no_delay: bool = False
    force: bool = False


class RestartTasks(Input, frozen=True, kw_only=True):
    """A user requests a restart in place: of one task, of all but ended tasks and running sidecars (""), or of all."""

    reason: str
    stop_reason: StopReason = StopReason.RESTART
    task: str = ""
    all_tasks: bool = False
    #: running sidecars restart too, but tasks that have ended do not.
    with_sidecars: bool = False
    #: the group's other instances are not expected to restart at the same moment.
    is_staggered: bool = False


class Suspend(Input, frozen=True, kw_only=True):
    """The machine shuts down: stop the tasks, and start none. `is_batch`: work that is cut off has failed."""

    is_batch: bool
    #: its time is over, so poststop tasks are stopped too.
    force: bool = False


class Unsuspend(Input, frozen=True, kw_only=True):
    """Tasks may start again."""


class Pause(Input, frozen=True, kw_only=True):
    """A volume operation stops the tasks. `starts_over`: those that have completed will run again, too."""

    key: str
    starts_over: bool = False


class Unpause(Input, frozen=True, kw_only=True):
    """The pause with this key is over."""

    key: str


class Checked(Input, frozen=True, kw_only=True):
    """The status of the services' checks has changed."""

    #: the status of each check by its id, kept for the next agent.
    statuses: dict[str, str]
    #: since when all checks are good; 0: they are not, and `why_not` says why.
    good_since_ns: int
    why_not: str = ""
    #: how they keep the instance from being ready.
    cause: Cause = Cause.NONE
    #: the checks of the group and of its main tasks are good.
    main_passes: bool = False
    #: the checks that have only timed out. A change of these must reach the servers too.
    inconclusive: frozenset[str] = frozenset()
    #: describes a check that has used up its start period and its retries.
    exhausted: str = ""


class CheckFailed(Input, frozen=True, kw_only=True):
    """A check has reached its `check_restart` limit, or a change script has failed: restart this task, or all running
    tasks (""), as after a failure."""

    reason: str
    task: str = ""


class GroupDelayOver(Input, frozen=True, kw_only=True):
    """The group's shutdown delay is over."""


class HealthyLongEnough(Input, frozen=True, kw_only=True):
    """All tasks have been running for min_healthy_time."""


class HealthDeadline(Input, frozen=True, kw_only=True):
    """healthy_deadline is over."""


class RunTooLong(Input, frozen=True, kw_only=True):
    """max_run_duration is over."""


class Evict(Input, frozen=True, kw_only=True):
    """It fills the node's disk."""

    reason: str


class WorkDone(Input, frozen=True, kw_only=True):
    """A task with a workspace has exited with 0. The time that storing its output takes is not its own."""


class TornDown(Input, frozen=True, kw_only=True):
    """Everything is unmounted."""

    #: it has a workspace and has failed, and the node's disk was nearly full at its end.
    lacked_space: bool = False


AllocInput = (
    ForTask
    | Begin
    | Resume
    | PredecessorDone
    | Prepared
    | PrepareFailed
    | Stop
    | RestartTasks
    | Suspend
    | Unsuspend
    | Pause
    | Unpause
    | Checked
    | CheckFailed
    | GroupDelayOver
    | HealthyLongEnough
    | HealthDeadline
    | RunTooLong
    | Evict
    | WorkDone
    | TornDown
)
