"""Messages about what has become of a version of a job. Pure."""

from enum import StrEnum

from daemon.api.access import InNamespace
from daemon.api.base import Answer, IdQuery
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.releases.history import VersionRecord

#: the feature level of the servers that give verdicts.
OUTCOMES_SINCE = 7


class Verdict(StrEnum):
    UNDER_WAY = "under-way"
    HEALTHY = "healthy"
    #: its canaries are healthy, and wait for a person.
    PROMOTABLE = "promotable"
    PLACED = "placed"
    COMPLETE = "complete"
    STOPPED = "stopped"
    #: the job only launches others.
    REGISTERED = "registered"
    #: not all of it has found a node.
    BLOCKED = "blocked"
    #: it is healthy, but clients cannot use one of its routes until somebody acts.
    UNREACHABLE = "unreachable"
    UNHEALTHY = "unhealthy"
    FAILED = "failed"
    TIMED_OUT = "timed-out"
    #: another version has come before it had a verdict.
    SUPERSEDED = "superseded"


#: the servers go on with a version that has one of these.
OPEN_VERDICTS = frozenset({Verdict.UNDER_WAY, Verdict.PROMOTABLE, Verdict.BLOCKED})
GOOD_VERDICTS = frozenset(
    {
        Verdict.HEALTHY,
        Verdict.PROMOTABLE,
        Verdict.PLACED,
        Verdict.COMPLETE,
        Verdict.STOPPED,
        Verdict.REGISTERED,
    }
)


class Stage(StrEnum):
    """How far the change of one group is."""

    WAITING = "waiting"
    #: a migration is at work.
    RUNNING = "running"
    #: not all of its instances are healthy.
    CHANGING = "changing"
    HEALTHY = "healthy"
    COMPLETED = "completed"
    UNCHANGED = "unchanged"
    #: it is unchanged, and was failing before, so it has no say in the verdict.
    EXCUSED = "excused"
    SCHEDULED = "scheduled"


class Standing(Wire, frozen=True, kw_only=True):
    """One group. The counts are of this version's allocations."""

    group: str
    stage: Stage
    #: the stage and the counts, for people.
    text: str = ""
    wanted: int = 0
    running: int = 0
    healthy: int = 0
    unhealthy: int = 0
    is_migration: bool = False
    #: the dependency that holds it back.
    waits_for: str = ""
    #: one line about why an instance does not work.
    trouble: str = ""
    #: when the deployment fails, unless another instance has become healthy; 0: no such deadline runs.
    deadline_ns: int = 0


class AilingAllocation(Wire, frozen=True, kw_only=True):
    id: str
    group: str
    #: such as "has failed".
    ailment: str
    #: or else it only restarts so far.
    has_failed: bool = False
    #: its telling events and, for a caller that may read logs, its quoted output.
    lines: tuple[str, ...] = ()


class Outcome(Wire, frozen=True, kw_only=True):
    """What has become of one version."""

    verdict: Verdict
    headline: str
    #: the sentences below the headline. They repeat what matters of the other fields.
    details: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    version: int = 0
    #: why it has failed, or is blocked.
    cause: str = ""
    #: while its instances decide the verdict. Of a batch job, only those that wait for a dependency.
    groups: tuple[Standing, ...] = ()
    #: a few, the newest first.
    ailing: tuple[AilingAllocation, ...] = ()
    #: the ids of replaced allocations that are still using their grace period.
    finishing: tuple[str, ...] = ()
    deployment_id: str = ""
    #: the deployment's status and its description.
    deployment_status: str = ""
    superseded_by: VersionRecord | None = None
    #: the version that it repeats, if it is a revert; else -1.
    returns_to: int = -1

    @property
    def is_good(self) -> bool:
        return self.verdict in GOOD_VERDICTS


class ValuesFate(Wire, frozen=True, kw_only=True):
    """The names whose values a version has changed, by what has become of them."""

    kept: tuple[str, ...] = ()
    #: a revert has restored their earlier values.
    undone: tuple[str, ...] = ()
    #: a later change has given them other values.
    replaced: tuple[str, ...] = ()
    #: the same, for people.
    text: str = ""


class Action(StrEnum):
    ROLL_BACK = "roll-back"
    ROLL_BACK_WITH_DATA = "roll-back-with-data"
    RETRY = "retry"
    PROMOTE = "promote"
    FAIL = "fail"


class JobOutcomeQuery(IdQuery, frozen=True, kw_only=True):
    """It blocks until the response changes, and not at all if that `is_final`."""

    #: -1: the current one.
    version: int = -1
    #: the index of a submission that may have made no version. What had ended before it does not count.
    since_index: int = 0
    #: judge only this deployment, and its version.
    deployment_id: str = ""
    #: a batch job has its verdict as soon as it is placed.
    skips_completion: bool = False
    #: the verdict does not depend on routes and certificates.
    skips_routes: bool = False


class JobOutcomeResponse(Answer, frozen=True, kw_only=True):
    """Whether a `version` of a job has worked, what has followed from that, and what can be done now."""

    outcome: Outcome
    #: of the version with which the servers have reverted it.
    revert: Outcome | None = None
    #: neither of the two is open any more.
    is_final: bool = False
    #: it is final, and the version has worked.
    has_succeeded: bool = False
    #: None: the version has changed no value.
    values: ValuesFate | None = None
    #: it has failed after its migration began, and a backup has the data from before: the sentence that says so.
    data_warning: str = ""
    #: for the job as it is now, whatever the caller's rights.
    actions: tuple[Action, ...] = ()


# fmt: off
JOB_OUTCOME = Operation(
    "Job.Outcome", JobOutcomeQuery, JobOutcomeResponse, Kind.LEADER_READ,
    needs=InNamespace("read-job"), http="GET /v1/encamp/job/{id}/outcome")
