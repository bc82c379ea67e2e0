"""The failure history of a job, which outlasts its allocations and launches. Pure."""

from typing import Literal

from daemon.model.base import NS_PER_S, Wire

FAILURES_KEPT = 20
FAILURES_KEPT_NS = 7 * 24 * 3600 * NS_PER_S

#: exit: an exit code or a signal; start: the task could not start; check: a health check failed; killed: the
#: node ended it for exceeding a limit; lost: its node went down.
Cause = Literal["oom", "exit", "start", "check", "killed", "lost"]


class Failure(Wire, frozen=True, kw_only=True):
    """Failures of one task with the same cause. The details are those of the latest. Times are times of day."""

    cause: Cause
    #: one line, without output of the task.
    message: str = ""
    count: int = 1
    first_ns: int = 0
    last_ns: int = 0
    #: the id of the launch, if the job is periodic or parameterized.
    launch_id: str = ""
    job_version: int = 0
    group: str = ""
    #: "": the whole allocation.
    task: str = ""
    alloc_id: str = ""
    node_id: str = ""
    node_name: str = ""
    exit_code: int = 0
    signal: int = 0
    started_ns: int = 0
    #: 0: not known, or no limit.
    memory_peak_bytes: int = 0
    memory_limit_bytes: int = 0
    #: the last lines of stderr. Only callers with `read-logs` get them.
    output: str = ""
    modify_index: int = 0

    @property
    def kind(self) -> tuple[object, ...]:
        """What the repeats of a failure share."""
        return self.cause, self.group, self.task, self.exit_code, self.signal, self.job_version

    @property
    def subject(self) -> str:
        return f"{self.group}/{self.task}" if self.task not in ("", self.group) else self.group


class JobFailures(Wire, frozen=True, kw_only=True):
    """The failures of a job and of its launches, the latest first."""

    namespace: str
    job_id: str
    failures: tuple[Failure, ...] = ()
    modify_index: int = 0
    #: of a service or system job: the instance and the cluster's time of its last failures, the oldest first.
    recent: tuple[tuple[str, int], ...] = ()

    def current(self, day_ns: int) -> tuple[Failure, ...]:
        """Those that have not expired by this time of day."""
        return tuple(each for each in self.failures if day_ns - each.last_ns < FAILURES_KEPT_NS)
