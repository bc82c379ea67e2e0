"""Rehearsals: a job's newest backup is restored into an isolated copy of the job, which is then deleted. Pure.

docs/decisions/rehearsals.md explains the design.
Not here: a whole cluster that was restored with `-rehearsal` (snapshots.py).
"""

from enum import StrEnum

from daemon.model.base import Wire
from daemon.model.policies import MINUTE

REHEARSALS_KEPT = 10
#: for the start of the copy, its migrations and the action. The restore does not count.
DEFAULT_TIMEOUT_NS = 30 * MINUTE


class CopyOf(Wire, frozen=True, kw_only=True):
    """What makes a job the copy of a rehearsal."""

    job_id: str
    #: the action that runs when the copy is ready; "": none.
    action: str = ""
    #: the names of the volumes that were made for it. It only reads all others.
    volumes: tuple[str, ...] = ()
    #: it is made from a file, which may mount folders that no backup has.
    is_upgrade: bool = False


class Stage(StrEnum):
    """What a rehearsal is doing, in this order."""

    RESTORING = "restoring"
    STARTING = "starting"
    #: all is ready, and must stay so for a while.
    SETTLING = "settling"
    ACTING = "acting"
    CLEANING = "cleaning"
    DONE = "done"


class Result(StrEnum):
    OPEN = ""
    PASSED = "passed"
    FAILED = "failed"
    CANCELLED = "cancelled"


class RehearsedVolume(Wire, frozen=True, kw_only=True):
    """A volume of the job, and its copy."""

    name: str
    copy_name: str
    #: the key of the repository that fills the copy; "": it begins empty, because only the new file has it.
    repository: str = ""
    #: known after the restore. The time is a time of day.
    snapshot: str = ""
    snapshot_time_ns: int = 0
    size_bytes: int | None = None


class Rehearsal(Wire, frozen=True, kw_only=True):
    """One rehearsal. `copy_id`, the id of its job, identifies it."""

    namespace: str
    job_id: str
    copy_id: str
    job_version: int = 0
    #: the copy is made from a submitted file, and not from that version.
    is_upgrade: bool = False
    is_scheduled: bool = False
    node_id: str
    node_name: str = ""
    volumes: tuple[RehearsedVolume, ...] = ()
    #: a snapshot of the backup that all volumes must come from; "": each gets its newest.
    common_snapshot: str = ""
    action: str = ""
    #: those of the copy. Its node may add a volume for each.
    groups: tuple[str, ...] = ()
    #: the groups that pass by merely running.
    unchecked_groups: tuple[str, ...] = ()
    timeout_ns: int = DEFAULT_TIMEOUT_NS
    stage: Stage = Stage.RESTORING
    result: Result = Result.OPEN
    #: why it has not passed, without output of tasks.
    reason: str = ""
    #: the last lines of the failed task, or of the action. Only callers with `read-logs` get them.
    output: str = ""
    #: the time of day at which it began.
    day_ns: int = 0
    #: when it began, and when each step ended, in the cluster's time; 0: it has not.
    began_ns: int = 0
    restored_ns: int = 0
    ready_ns: int = 0
    settled_ns: int = 0
    ended_ns: int = 0
    create_index: int = 0

    @property
    def is_active(self) -> bool:
        """Whether its copy may still exist."""
        return self.stage is not Stage.DONE


class JobRehearsals(Wire, frozen=True, kw_only=True):
    """The rehearsals of one job, the newest first. Only the first can be active."""

    namespace: str
    job_id: str
    rehearsals: tuple[Rehearsal, ...] = ()
    #: the pairs of cron and time zone in the `backup` blocks of its volumes.
    schedules: tuple[tuple[str, str], ...] = ()
    #: the time of day from which the next scheduled rehearsal is counted.
    counted_from_ns: int = 0
    #: why the last scheduled rehearsal could not begin.
    refusal: str = ""

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.job_id

    @property
    def active(self) -> Rehearsal | None:
        return next((rehearsal for rehearsal in self.rehearsals if rehearsal.is_active), None)


def trimmed(rehearsals: tuple[Rehearsal, ...]) -> tuple[Rehearsal, ...]:
    """The newest ones. The last that has passed stays, and so does the one that decides about the alert."""
    last_passed = next((rehearsal for rehearsal in rehearsals if rehearsal.result is Result.PASSED), None)
    lasting = (last_passed, last_verdict(rehearsals))
    older = (rehearsal for rehearsal in rehearsals[REHEARSALS_KEPT:] if rehearsal in lasting)
    return (*rehearsals[:REHEARSALS_KEPT], *older)


def last_verdict(rehearsals: tuple[Rehearsal, ...]) -> Rehearsal | None:
    """The newest scheduled rehearsal that has failed, or the newest of the job itself that has passed since."""
    for rehearsal in rehearsals:
        if rehearsal.result is Result.PASSED and not rehearsal.is_upgrade:
            return rehearsal
        if rehearsal.result is Result.FAILED and rehearsal.is_scheduled:
            return rehearsal
    return None
