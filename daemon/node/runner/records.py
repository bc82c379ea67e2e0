"""The records that a runner needs after a crash: those of an allocation and of its tasks. Pure.

Theory: a core never mutates a record, it replaces it. The record is stored after each step, before the step's effects
are executed. So the runner can continue after a crash at any line. Times are those of the node's clock
(daemon/node/clock.py).
"""

from enum import StrEnum

from daemon.model.base import Wire
from daemon.model.monitoring.condition import Cause, Condition, Crash
from daemon.model.scheduling.stops import StopReason
from daemon.model.tasks import TaskEvent, TaskState
from plugins.driver import TaskHandle


class Phase(StrEnum):
    """State of a task on its node."""

    #: may not start yet (lifecycle hooks, predecessor).
    WAITING = "waiting"
    #: the current attempt is being launched.
    STARTING = "starting"
    #: the launch is being cancelled.
    ABORTING = "aborting"
    RUNNING = "running"
    #: will be stopped after its shutdown delay and its `pre_stop` command; still runs.
    DELAYING = "delaying"
    #: the driver stops it, and it will not start again.
    STOPPING = "stopping"
    #: the driver stops it, and it will start again.
    RESTARTING = "restarting"
    #: it has ended; the driver removes what is left of it.
    ENDING = "ending"
    #: waits for the delay of the restart policy.
    BACKOFF = "backoff"
    DEAD = "dead"


class After(StrEnum):
    """What happens after everything that was left of an attempt is removed."""

    NOTHING = ""
    DEAD = "dead"
    BACKOFF = "backoff"
    #: only on disk; see daemon/node/migrate.py.
    LAUNCH = "launch"
    #: a user or a reboot restarts it: it waits until it may start, as before its first start.
    AGAIN = "again"
    #: a check has failed too often: this attempt counts as failed, whatever its exit code is.
    FAILED = "failed"


class Window(Wire, frozen=True, kw_only=True):
    """The number of restarts in the current interval of the restart policy."""

    started_ns: int = 0
    count: int = 0


class TaskRecord(Wire, frozen=True, kw_only=True):
    """One task. `attempt` is part of the driver's id of the task: ALLOC/TASK/ATTEMPT."""

    phase: Phase = Phase.WAITING
    attempt: int = 0
    state: TaskState = TaskState()
    #: set while the driver has the current attempt.
    handle: TaskHandle | None = None
    window: Window = Window()
    after: After = After.NOTHING
    #: when the next attempt starts (in BACKOFF, and in ENDING before it).
    restart_at_ns: int = 0
    #: when the shutdown delay ends, or the time for `pre_stop` (in DELAYING).
    stop_at_ns: int = 0
    #: the last attempt whose `pre_stop` command has begun.
    pre_stop_attempt: int = 0
    #: the task shall end, and never starts again.
    killed: bool = False
    kill_why: str = ""
    #: a restart has stopped it, and it has not started since.
    is_anew: bool = False
    #: how many of the restarts the restart policy had no part in: requested ones, and those after a reboot.
    other_restarts: int = 0
    #: the attempt that a volume operation has stopped, until the next one runs.
    paused: TaskHandle | None = None
    #: the same for an attempt that has ended otherwise, if the next one is to reuse its container.
    ended: TaskHandle | None = None
    #: file number and offset at which the attempt's standard error begins; None: at the start of the log.
    stderr_start: tuple[int, int] | None = None
    #: how many processes of the attempt are reported as killed for lack of memory.
    oom_kills: int = 0
    #: the latest one.
    crash: Crash | None = None
    #: how many of its crashes were not the fault of its driver.
    own_crashes: int = 0
    #: its launch waits for a variable, a service or a secret.
    lacks_input: bool = False


class Round(Wire, frozen=True, kw_only=True):
    """A restart requested by a user: these tasks stop in order, and then start in order."""

    tasks: tuple[str, ...]
    reason: str
    #: None only on disk; see daemon/node/migrate.py.
    stop_reason: StopReason | None = None
    #: when the group's shutdown delay ends; 0: it is over.
    begins_at_ns: int = 0
    #: the whole allocation restarts, or a task that serves its routes, so its group's services are gone meanwhile.
    is_whole: bool = False


class AllocPhase(StrEnum):
    """State of an allocation on its node."""

    #: waits for the end of other allocations.
    WAITING = "waiting"
    #: its directories are being created.
    PREPARING = "preparing"
    RUNNING = "running"
    #: waits for the group's shutdown delay.
    DELAYING = "delaying"
    KILLING = "killing"
    #: the main tasks have ended; poststop tasks run.
    POSTSTOP = "poststop"
    #: its mounts are being removed.
    CLEANING = "cleaning"
    DONE = "done"


ENDING = frozenset(
    {AllocPhase.DELAYING, AllocPhase.KILLING, AllocPhase.POSTSTOP, AllocPhase.CLEANING, AllocPhase.DONE}
)


class AllocRecord(Wire, frozen=True, kw_only=True):
    """One allocation with its tasks."""

    phase: AllocPhase = AllocPhase.WAITING
    #: when the node received it.
    begun_ns: int = 0
    tasks: dict[str, TaskRecord] = {}
    #: failed for a reason that is not a task's: e.g. its directories could not be created, or it ran too long.
    failed: bool = False
    failure_cause: Cause = Cause.NONE
    description: str = ""
    healthy: bool | None = None
    healthy_at_ns: int = 0
    health_deadline_ns: int = 0
    deployment_id: str = ""
    #: the `own_crashes` that its tasks had when it joined that deployment.
    earlier_crashes: int = 0
    #: when the group's shutdown delay ends (in DELAYING).
    delay_until_ns: int = 0
    #: why the tasks are killed: an event for each task that still lives, and a text for the kill event.
    kill_event: TaskEvent | None = None
    kill_why: str = ""
    kill_no_delay: bool = False
    #: poststop tasks shall end too.
    forced: bool = False
    #: a task has run, so the poststop tasks may have something to do.
    started: bool = False
    #: the restart in progress; None after all its tasks have stopped.
    restart: Round | None = None
    done_at_ns: int = 0
    #: the status of each check by its id.
    checks: dict[str, str] = {}
    #: how they keep the instance from being ready; None: they have not said it.
    check_cause: Cause | None = None
    condition: Condition | None = None

    @property
    def told_ns(self) -> int:
        """The latest time in the record's events."""
        return max((event.time_ns for task in self.tasks.values() for event in task.state.events), default=0)
