"""Commands about jobs, their versions and their launches. Pure."""

from typing import Any, ClassVar

from daemon.model.job import Job, JobSource
from daemon.model.releases.encrypted_env import EncryptedValue
from daemon.model.releases.history import ReleaseLock, ReleaseNote
from daemon.model.releases.purges import FullPurge
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.volume import DynamicVolume
from daemon.state.commands.base import Command


class JobRegister(Command, frozen=True, kw_only=True):
    """Create a job or make a new version of it. An equal spec makes no new version.

    The evaluation is created in any case. `enforce_index`: None, or the job_modify_index that must be current
    (0: must not exist); otherwise Conflict.
    """

    job: Job
    #: the jobs of its namespace whose routes it may claim.
    replaces: tuple[str, ...] = ()
    source: JobSource | None = None
    #: the new ones of the job's encrypted values; the state must have all others. None: that is not checked.
    values: tuple[EncryptedValue, ...] | None = None
    evaluation: Evaluation | None = None
    enforce_index: int | None = None
    #: for a periodic job: when it is first due, by the leader's clock and time zones.
    next_launch_ns: int = 0
    note: ReleaseNote | None = None
    #: they change with the job, or not at all.
    volumes: tuple[DynamicVolume, ...] = ()

    newer: ClassVar[dict[str, int]] = {"note": 7, "volumes": 7}


class JobLock(Command, frozen=True, kw_only=True):
    """Set the lock of a job, or with None remove it."""

    since: ClassVar[int] = 7

    namespace: str
    job_id: str
    lock: ReleaseLock | None = None


class JobDeregister(Command, frozen=True, kw_only=True):
    """Stop a job (a new version with stop=true), or purge it with all that belongs to it.

    From the level of `JobsPurge` on, a job whose tasks still run is only stopped and marked for that command.
    """

    namespace: str
    job_id: str
    submitted_by: str = ""
    purge: bool = False
    evaluation: Evaluation | None = None
    no_shutdown_delay: bool = False
    enforce_index: int | None = None
    #: as in `VersionRecord`.
    user_name: str = ""

    newer: ClassVar[dict[str, int]] = {"enforce_index": 7, "user_name": 7}


class FullPurgeBegin(Command, frozen=True, kw_only=True):
    """Stop a job, and record its purge. `enforce_index`: its job_modify_index; 0: it does not exist."""

    since: ClassVar[int] = 7

    purge: FullPurge
    enforce_index: int
    submitted_by: str = ""
    user_name: str = ""
    evaluation: Evaluation | None = None


class FullPurgeEnd(Command, frozen=True, kw_only=True):
    """Remove the job with its values, and begin to delete its volumes, unless it was submitted again."""

    since: ClassVar[int] = 7

    job: tuple[str, str]


class JobsPurge(Command, frozen=True, kw_only=True):
    """Purge these jobs, unless they were submitted again since their purge was requested."""

    jobs: tuple[tuple[str, str], ...]


class PeriodicLaunch(Command, frozen=True, kw_only=True):
    """Launch a periodic job for one time. `skip`: only record it, with this reason. Forced ones ignore overlap."""

    namespace: str
    job_id: str
    launch_ns: int
    next_ns: int = 0
    forced: bool = False
    skip: str = ""
    child: Job | None = None
    evaluation: Evaluation | None = None


class JobDispatch(Command, frozen=True, kw_only=True):
    """Register a dispatched child; its `parent_id` names the parameterized job."""

    child: Job
    evaluation: Evaluation | None = None


class OneOffLaunch(Command, frozen=True, kw_only=True):
    """Register a one-off run. `values`: the encrypted values that its parent lacks."""

    run: Job
    evaluation: Evaluation
    values: tuple[EncryptedValue, ...] = ()


class ScheduledLaunch(Command, frozen=True, kw_only=True):
    """Register the run of a group's schedule for one time. A forced one does not change the schedule's times."""

    run: Job
    evaluation: Evaluation
    launch_ns: int
    next_ns: int = 0
    forced: bool = False


class RunsRemove(Command, frozen=True, kw_only=True):
    """Stop these one-off runs, and remove them."""

    runs: tuple[tuple[str, str], ...]


class JobScale(Command, frozen=True, kw_only=True):
    """Change the count of a group, which makes a new version. Without a count, only an event is stored."""

    namespace: str
    job_id: str
    submitted_by: str = ""
    group: str
    count: int | None = None
    message: str = ""
    error: bool = False
    meta: dict[str, str] = {}
    data: dict[str, Any] = {}
    #: unless it is 0, the job must have this job_modify_index.
    enforce_index: int = 0
    #: a decision of the autoscaler, which makes no new version.
    is_automatic: bool = False
    evaluation: Evaluation | None = None
    next_launch_ns: int = 0
    #: as in `VersionRecord`.
    user_name: str = ""

    newer: ClassVar[dict[str, int]] = {"user_name": 7}


class JobStable(Command, frozen=True, kw_only=True):
    """Store whether a version of a job is known to be good."""

    namespace: str
    job_id: str
    version: int
    stable: bool


class JobTag(Command, frozen=True, kw_only=True):
    """Tag a version of a job, so that it is kept; `version` -1: remove the tag."""

    namespace: str
    job_id: str
    name: str
    version: int = -1
    description: str = ""
