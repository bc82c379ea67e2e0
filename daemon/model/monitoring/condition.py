"""The condition of an allocation, as its node states it. Pure.

Theory: only the node knows its tasks and the settings of each check, so it says whether the instance works now, and
why not. Task events are for people. `daemon/node/runner/condition.py` has the rules.
"""

from enum import StrEnum

from daemon.model.base import NS_PER_S, Wire
from daemon.model.scheduling.stops import StopRecord

#: a task that has crashed must run this long before it is trusted again.
CRASH_SETTLE_NS = 30 * NS_PER_S
NEVER_NS = 2**63 - 1


class Phase(StrEnum):
    """What an instance is doing."""

    STARTING = "starting"
    #: its main tasks run, and its checks pass.
    READY = "ready"
    STOPPING = "stopping"
    FAILING = "failing"


class Cause(StrEnum):
    """What keeps an instance from being ready."""

    NONE = ""
    #: its main tasks do not run yet.
    LAUNCH = "launch"
    #: a task waits for a variable, a service or a secret.
    MISSING_INPUT = "missing-input"
    CRASH = "crash"
    CHECK = "check"
    #: it has not responded to the first probe of an ingress node.
    NO_RESPONSE = "no-response"
    #: in a group with routes, only checks of services without one.
    UNROUTED_CHECK = "unrouted-check"
    #: only checks with `on_update = "ignore"`.
    OPTIONAL_CHECK = "optional-check"
    # these end the allocation
    SETUP = "setup"
    TIME_LIMIT = "time-limit"
    EARLY_EXIT = "early-exit"
    SHUTDOWN = "shutdown"
    #: it was evicted from a disk that was nearly full, or has failed on one.
    DISK = "disk"


#: with these, its main tasks run.
CHECK_CAUSES = frozenset({Cause.CHECK, Cause.UNROUTED_CHECK, Cause.OPTIONAL_CHECK})
_FINAL_CAUSES = frozenset({Cause.SETUP, Cause.TIME_LIMIT, Cause.EARLY_EXIT, Cause.SHUTDOWN, Cause.DISK})


class Crash(Wire, frozen=True, kw_only=True):
    """A task has ended without being asked to, was ended by a check, or could not start."""

    task: str
    #: one line, for people.
    message: str = ""
    exit_code: int = 0
    signal: int = 0
    #: the task has crashed before.
    is_repeated: bool = False
    #: its restart policy has restarted it as often as it allows.
    is_out_of_restarts: bool = False
    #: 0: it does not run again.
    restarted_at_ns: int = 0

    @property
    def settled_at_ns(self) -> int:
        return self.restarted_at_ns + CRASH_SETTLE_NS if self.restarted_at_ns else NEVER_NS


class Trial(Wire, frozen=True, kw_only=True):
    """What speaks against an instance of a group with a `probation`, since it has joined this deployment."""

    deployment_id: str = ""
    #: those that its program has caused, and not its driver.
    crashes: int = 0
    #: one line about a check that has used up its start period and its retries, and still fails.
    failed_check: str = ""


class Condition(Wire, frozen=True, kw_only=True, array_like=True):
    """Every allocation has one, so it is stored without field names. A new field goes at the end."""

    phase: Phase
    #: since when it has had this phase and cause.
    since_ns: int
    cause: Cause = Cause.NONE
    has_been_ready: bool = False
    #: how long its first start took, from its first task until it was ready; None: not known.
    usual_start_ns: int | None = None
    #: while it is not ready: when the first task was launched since it last was, and since when all main tasks run.
    started_at_ns: int = 0
    running_since_ns: int = 0
    #: the latest one.
    crash: Crash | None = None
    #: the node has stopped its tasks to start them again, and it has been neither ready nor crashed since.
    stop: StopRecord | None = None
    #: one line about the cause, for people.
    message: str = ""
    #: None: nothing speaks against it, or its group has no probation.
    trial: Trial | None = None

    @property
    def is_failing(self) -> bool:
        return self.phase is Phase.FAILING

    @property
    def explanation(self) -> str:
        """One line about why it is not ready. Between two runs of a crash loop, that is still the crash."""
        crash = self.crash
        if crash is None or self.cause in _FINAL_CAUSES:
            return self.message
        if self.cause is Cause.CRASH or (crash.is_repeated and not self.has_been_ready):
            return f"task {crash.task!r}: {crash.message}"
        return self.message

    def absence_deadline_ns(self, deadline_ns: int, earlier_deadline_ns: int) -> int:
        """Until when the instance may be absent if it is stopped now.

        Only one that works gets the new deadline. Otherwise restarting it again and again would hide its outage.
        """
        if self.phase is Phase.READY:
            return deadline_ns
        return 0 if self.phase is Phase.FAILING else earlier_deadline_ns
