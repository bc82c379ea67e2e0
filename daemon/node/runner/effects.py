"""Effects: the actions that the runner cores request. The shell stores the record first, then executes them. Pure.

Theory: effects are executed in order, and each may be repeated after a crash. Driver calls are idempotent for each task
id, and timers are set again.
"""

from enum import StrEnum

import msgspec

from plugins.driver import TaskHandle


class Timer(StrEnum):
    """Kind of a timer. Each exists once for each task, or once for the allocation (task "")."""

    RESTART = "restart"
    SHUTDOWN_DELAY = "shutdown_delay"
    GROUP_DELAY = "group_delay"
    HEALTHY = "healthy"
    HEALTH_DEADLINE = "health_deadline"
    MAX_RUN = "max_run"


class Effect(msgspec.Struct, frozen=True, kw_only=True):
    """Base of all effects."""


class TaskEffect(Effect, frozen=True, kw_only=True):
    """Base of the effects on one attempt of a task."""

    task: str
    attempt: int


class Launch(TaskEffect, frozen=True, kw_only=True):
    """Start the attempt. Answer: Launched or LaunchFailed, and Exited when it has ended."""

    resumes: TaskHandle | None = None


class Recover(TaskEffect, frozen=True, kw_only=True):
    """Take over the running attempt after a restart of the agent. Answer: Recovered or Lost, and Exited when it has
    ended."""

    handle: TaskHandle
    #: as in `TaskRecord`.
    stderr_start: tuple[int, int] | None = None


class Abort(TaskEffect, frozen=True, kw_only=True):
    """Cancel the launch and destroy what it has created. Answer: Aborted, unless the launch was answered already."""


class RunPreStop(TaskEffect, frozen=True, kw_only=True):
    """Run the `pre_stop` command. Answer: PreStopEnded, unless the task's next effect cancels it."""


class StopTask(TaskEffect, frozen=True, kw_only=True):
    """Stop the attempt. Answer: Exited."""

    signal: str
    timeout_ns: int
    #: the longer timeout for a task that keeps working; 0: there is none.
    busy_timeout_ns: int = 0


class Destroy(TaskEffect, frozen=True, kw_only=True):
    """Remove everything that is left of the attempt. Answer: Destroyed."""

    #: if that is this attempt, its container stays.
    kept: TaskHandle | None = None


class SetTimer(Effect, frozen=True, kw_only=True):
    """Set a timer, or change its time."""

    task: str = ""
    timer: Timer
    at_ns: int


class CancelTimer(Effect, frozen=True, kw_only=True):
    """Cancel a timer. It is not an error if the timer is not set."""

    task: str = ""
    timer: Timer


class AwaitPredecessor(Effect, frozen=True, kw_only=True):
    """Wait for the allocations that must end before this one starts. Answer: PredecessorDone."""


class Prepare(Effect, frozen=True, kw_only=True):
    """Create the directories. Answer: Prepared or PrepareFailed. `again`: after a restart of the agent; there is no
    answer."""

    again: bool = False


class TearDown(Effect, frozen=True, kw_only=True):
    """Unmount everything. Answer: TornDown."""
