"""The data that drivers exchange with the supervisor, as typed structs. For the client's side only.

The supervisor itself uses plain JSON objects (see `protocol`), because msgspec would double its size.
"""

import hashlib
from pathlib import Path
from typing import Any

import msgspec

from plugins.cgroups.layout import parent_name
from plugins.common import DriverError, ExitResult, LogConfig


class SupervisorUnavailable(DriverError):
    """The supervisor does not answer; the caller may retry later."""

    def __init__(self, message: str) -> None:
        super().__init__(message, recoverable=True)


class LogTarget(msgspec.Struct, frozen=True, kw_only=True):
    """The files for the output: `DIR/NAME.stdout.N` and `DIR/NAME.stderr.N`."""

    dir: str
    name: str
    files_max: int = 10
    file_max_bytes: int = 10 * 1024 * 1024
    #: bytes per second for both streams together; 0: no limit.
    rate_limit_bytes: int = 0
    disabled: bool = False

    @classmethod
    def of(cls, logs: LogConfig, task: str) -> LogTarget:
        """Return the target for a task with this log configuration."""
        return cls(
            dir=logs.dir,
            name=task,
            files_max=logs.max_files,
            file_max_bytes=logs.max_file_size_mb * 1024 * 1024,
            rate_limit_bytes=logs.rate_limit_bytes,
            disabled=logs.disabled,
        )


class Launcher(msgspec.Struct, frozen=True, kw_only=True):
    """For a command that ends soon, after it has started the real process and written its pid to `pid_file`."""

    pid_file: str
    timeout_s: float = 30.0


class ProcessSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The exact specification of one process: the supervisor neither searches for nor adds anything."""

    id: str
    #: argv[0] is an absolute path.
    argv: list[str]
    env: dict[str, str] = {}
    cwd: str = "/"
    #: -1: the same as the supervisor's.
    uid: int = -1
    gid: int = -1
    groups: list[int] = []
    #: user who may open /dev/stdout again, if the launcher runs as another user; -1: `uid`.
    log_uid: int = -1
    oom_score_adj: int | None = None
    #: cgroups that are created for the task and removed with it (plugins.cgroups.layout.Layout); None: no cgroups.
    cgroup: dict[str, Any] | None = None
    #: path of the network namespace that the process joins; "": the supervisor's.
    network: str = ""
    #: directories of the cgroups that the process joins before it runs.
    join: list[str] = []
    logs: LogTarget | None = None
    launcher: Launcher | None = None
    #: the files that it gets as its three streams, in place of the logs; []: none.
    stdio: list[str] = []
    #: `stdio` is a terminal, which becomes its controlling one.
    tty: bool = False


class CommandSpec(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A command next to a running task. Missing fields are taken from the task."""

    argv: list[str]
    env: dict[str, str] = {}
    #: True: `env` is added to the task's environment; False: `env` is the complete environment.
    inherit: bool = True
    cwd: str | msgspec.UnsetType = msgspec.UNSET
    uid: int | msgspec.UnsetType = msgspec.UNSET
    gid: int | msgspec.UnsetType = msgspec.UNSET
    groups: list[int] | msgspec.UnsetType = msgspec.UNSET
    join: list[str] | msgspec.UnsetType = msgspec.UNSET
    #: stdin is a terminal, which becomes the command's controlling terminal.
    tty: bool = False
    #: file in which a container runtime writes the pid of the process in the container; that process is killed on
    #: cancel.
    pid_file: str = ""


class TaskInfo(msgspec.Struct, frozen=True, kw_only=True):
    """The supervisor's data about a task."""

    id: str
    key: str
    #: starting, launching, running, lost, ending or exited.
    state: str
    pid: int = 0
    start: int = 0
    #: True when all output is in the logs.
    drained: bool = False
    exit: ExitResult | None = None
    #: True when `start` found an existing task.
    existing: bool = False


class StartFailed(DriverError):
    """The process could not be started. `stage` is the failed step, `errno` the reason (0: unknown)."""

    def __init__(self, kind: str, message: str, details: dict[str, Any]) -> None:
        stage = str(details.get("stage") or "")
        super().__init__(f"{message} (while setting up {stage})" if stage not in ("", "exec") else message)
        self.kind = kind
        self.stage = stage
        self.errno = int(details.get("errno") or 0)
        self.status: int | None = details.get("status")


def key_of(task_id: str) -> str:
    """Return the name of a task's directory and cgroup: a hash, because task ids contain slashes and may be long."""
    return hashlib.sha256(task_id.encode()).hexdigest()[:24]


def cgroup_parent_of(directory: Path) -> str:
    """Return the name of the parent cgroup for all tasks of one supervisor; it differs for each data directory."""
    return parent_name(str(directory))
