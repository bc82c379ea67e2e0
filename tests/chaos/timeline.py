"""What was done and seen in a round. Times are seconds since its start."""

import math
import time
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import groupby

from tests.support.known_failures import Violation

#: the jobs that have a steady client.
JOBS = ("shop", "db", "notes", "ledger", "worker", "report")
#: the job behind the quiet route, whose visitors stay for minutes.
QUIET_JOB = "media"
#: to notice a lost machine or a crash, wait for the restart delay, and start a task.
FAILOVER_S = 45


@dataclass(frozen=True)
class Explained:
    """Alerts that a step rightly causes."""

    #: of their ids.
    pattern: str
    #: they may be sent while the step lasts, and for this long after it.
    lag_s: float
    #: empty for the alerts about machines and the cluster.
    job: str = ""


@dataclass
class Step:
    """An operation or a fault, with the exceptions that the guarantees make for it."""

    name: str
    start_s: float
    end_s: float = math.inf
    is_fault: bool = False
    #: jobs that may be down until the step has ended and they have started again.
    interrupts: tuple[str, ...] = ()
    #: jobs that may fail until encamp has noticed the fault and worked around it.
    disturbs: tuple[str, ...] = ()
    failover_s: float = FAILOVER_S
    explains: tuple[Explained, ...] = ()
    #: patterns of ids: an alert that matches one of them must be open in time, although no job need be down.
    raises: tuple[str, ...] = ()
    #: further jobs that an operation works on, without interrupting them. A fault beside it can make that work fail.
    changes: tuple[str, ...] = ()
    #: if the fault silences a node whose tasks keep running: how many of the shop's instances are elsewhere.
    instances_elsewhere: int | None = None


@dataclass(frozen=True, order=True)
class Request:
    start_s: float
    end_s: float
    job: str
    #: empty if it succeeded.
    error: str = ""


@dataclass(frozen=True)
class Message:
    """An alert in a notification."""

    time_s: float
    id: str
    job: str
    status: str
    summary: str = ""


@dataclass(frozen=True)
class Excuse:
    """Alerts, and the time of the step or outage that explains them."""

    alerts: Explained
    start_s: float
    end_s: float

    def covers(self, message: Message) -> bool:
        if message.job != self.alerts.job or not fnmatchcase(message.id, self.alerts.pattern):
            return False
        return self.start_s <= message.time_s <= self.end_s + self.alerts.lag_s


@dataclass(frozen=True)
class Health:
    """What encamp said about a job."""

    time_s: float
    job: str
    word: str


@dataclass(frozen=True)
class Outage:
    """From a failed request to the next successful one."""

    job: str
    start_s: float
    end_s: float
    error: str

    @property
    def seconds(self) -> float:
        return self.end_s - self.start_s


@dataclass
class Timeline:
    """Several threads append to its lists."""

    steps: list[Step] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    health: list[Health] = field(default_factory=list)
    #: from earlier rounds.
    inherited_excuses: list[Excuse] = field(default_factory=list)
    #: commands and details, only for readers.
    remarks: list[tuple[float, str]] = field(default_factory=list)
    violations: list[Violation] = field(default_factory=list)
    zero_s: float = field(default_factory=time.monotonic)

    def now_s(self) -> float:
        return time.monotonic() - self.zero_s

    def remark(self, text: str) -> None:
        self.remarks.append((self.now_s(), text))

    def steps_until(self, time_s: float) -> list[Step]:
        return [step for step in self.steps if step.start_s <= time_s]

    def violation(self, guarantee: int, check: str, subject: str, time_s: float, message: str) -> Violation:
        during = frozenset(step.name for step in self.steps_until(time_s))
        return Violation(guarantee, check, subject, during, time_s, message)

    def report(self, guarantee: int, check: str, subject: str, message: str) -> None:
        """Add a violation that is found now."""
        self.violations.append(self.violation(guarantee, check, subject, self.now_s(), message))

    def requests_of(self, job: str) -> list[Request]:
        return sorted(request for request in self.requests if request.job == job)

    def outages(self, job: str) -> list[Outage]:
        runs = [list(run) for _, run in groupby(self.requests_of(job), lambda request: bool(request.error))]
        outages = []
        for run, following in zip(runs, [*runs[1:], []], strict=False):
            if run[0].error:
                end_s = following[0].start_s if following else run[-1].end_s
                outages.append(Outage(job, run[0].start_s, end_s, run[0].error))
        return outages
