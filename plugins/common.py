"""Types that drivers and the supervisor share: how tasks end, where their output goes, and errors.

Drivers import them from `plugins.driver`.
"""

import msgspec


class TaskView(msgspec.Struct, frozen=True, kw_only=True):
    """How the node can see what a running task sees.

    pid, start: its first process, and when that began, in clock ticks since the boot.
    has_own_root: its files are below the root directory of that process; otherwise they are the node's.
    user: `USER[:GROUP]`, by the task's own /etc/passwd; "": root, or without a root of its own the agent's user.
    groups: further groups of that user.
    work_dir: where relative paths begin.
    """

    pid: int
    start: int
    has_own_root: bool
    user: str = ""
    groups: tuple[str, ...] = ()
    work_dir: str = "/"


class ExitResult(msgspec.Struct, frozen=True, kw_only=True):
    """How a task or command ended. If `error` is set, the exit status is unknown, and the task counts as failed.

    oom_killed: it has failed, and the kernel has killed it, or one of its processes, for lack of memory.
    ended_mono_ns: when it ended, on this machine's monotonic clock; 0: just now.
    """

    exit_code: int = 0
    signal: int = 0
    oom_killed: bool = False
    error: str = ""
    ended_mono_ns: int = 0
    #: the most memory that the task has used, page cache included; 0: not known.
    memory_peak_bytes: int = 0
    #: how many of its processes were killed for lack of memory, however it ended; at least so many for a container.
    oom_kills: int = 0

    @property
    def successful(self) -> bool:
        """True when the task ended by itself, with exit code 0."""
        return self.exit_code == 0 and self.signal == 0 and not self.oom_killed and not self.error


class LogConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Where a task's output goes: files `DIR/TASK.stdout.N`. They are rotated by size, and the oldest is removed.

    rate_limit_bytes: bytes per second for both streams together; 0: no limit. Above it the task is slowed down; no
        output is dropped.
    """

    dir: str
    max_files: int = 10
    max_file_size_mb: int = 10
    rate_limit_bytes: int = 0
    disabled: bool = False


class DriverError(Exception):
    """An expected failure. The message is written for the author of the job."""

    def __init__(self, message: str, *, recoverable: bool = False) -> None:
        super().__init__(message)
        self.message = message
        self.recoverable = recoverable


class TaskNotFound(DriverError):
    """The driver does not know this task: it never started here, or it was destroyed or lost."""


class Stranded(DriverError):
    """No process of the task runs, but its engine does not respond. Only built-in drivers can raise it.

    From `wait`: how the task has ended is not known yet. From `destroy`: the driver finishes when the engine is back.
    """

    def __init__(self, message: str) -> None:
        super().__init__(message, recoverable=True)


class ConfigError(Exception):
    """A driver's task or plugin configuration is wrong. `problems`: (path inside config, message)."""

    def __init__(self, problems: list[tuple[str, str]]) -> None:
        super().__init__("; ".join(f"{path}: {why}" if path else why for path, why in problems))
        self.problems = problems
