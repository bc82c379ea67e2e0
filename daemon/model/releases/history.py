"""ReleaseHistory: what each version of a job is, and who may release the next one. Pure.

Theory: a *release* is a version with new code, and has a number. The versions after it that change only values or
counts keep that number, and a revert has the number of the release to which it returns. Records are small, so they
outlast their versions. They are no part of a job, because nodes do not need them.
"""

from enum import StrEnum

from daemon.model.base import Wire
from daemon.model.storage.backup_policy import BackupPolicy


class Cause(StrEnum):
    """Why a version was made."""

    DEPLOY = "deploy"
    VALUES = "values"
    #: by a person, or by the servers after a failure.
    REVERT = "revert"
    SCALE = "scale"
    STOP = "stop"
    START = "start"
    #: the same release runs again, as after `job retry`.
    REPEAT = "repeat"


class Source(StrEnum):
    """Where a command has found a value that its command line does not give."""

    GIT = "git"
    #: one that is not in git.
    FILE = "file"
    #: such a file of a secret, in a project with several environments.
    SHARED = "shared"
    SHELL = "shell"


class Origin(Wire, frozen=True, kw_only=True):
    """Where the files of a release were."""

    machine: str = ""
    #: absolute.
    folder: str = ""
    #: the first commit of the git repository; "": there is no repository, or the clone is shallow.
    root_commit: str = ""
    #: the repository's address, without a scheme or a user.
    remote: str = ""
    #: of the folder within the repository; None: it is in none.
    path: str | None = None

    def is_same_project(self, other: Origin) -> bool | None:
        """None: nothing tells, as with a shallow clone and a repository without a remote."""
        if (self.machine, self.folder) == (other.machine, other.folder):
            return True
        if self.path is None or self.path != other.path:
            return False
        pairs = ((self.root_commit, other.root_commit), (self.remote, other.remote))
        matches = [ours == theirs for ours, theirs in pairs if ours and theirs]
        return any(matches) if matches else None

    @property
    def identity(self) -> tuple[str | None, ...]:
        """Equal for all clones that tell the same about their project."""
        if self.root_commit or self.remote:
            return self.root_commit, self.remote, self.path
        return self.machine, self.folder

    def __str__(self) -> str:
        if self.remote:
            return f"{self.remote}/{self.path}" if self.path else self.remote
        return f"{self.machine}:{self.folder}"


class PolicyChange(Wire, frozen=True, kw_only=True):
    """Of the `backup` block of a volume."""

    volume_id: str
    before: BackupPolicy
    after: BackupPolicy


class VersionRecord(Wire, frozen=True, kw_only=True):
    version: int
    cause: Cause
    release: int
    time_ns: int
    #: "": the servers, or unknown.
    user: str = ""
    #: of that user's token or key, if it has one. Several may have the same.
    user_name: str = ""
    commit: str = ""
    #: the first line of that commit's message, and its time; 0: not known.
    subject: str = ""
    commit_time_s: int = 0
    origin: Origin | None = None
    #: the names whose values it has changed.
    values: tuple[str, ...] = ()
    #: by volume: the snapshot that `deploy -backup` took just before it.
    backup: dict[str, str] = {}
    #: by built service: a digest of each argument of its build, and of its target. {}: not known.
    builds: dict[str, dict[str, str]] = {}
    #: the `backup` blocks that have changed with it, or with a later submission of the same job; the newest first.
    policies: tuple[PolicyChange, ...] = ()
    #: the version that a revert repeats, else -1.
    returns_to: int = -1
    #: by volume: the snapshot to which a rollback has returned the data under this version.
    restored: dict[str, str] = {}

    @property
    def who(self) -> str:
        return self.user_name or self.user


class ReleaseLock(Wire, frozen=True, kw_only=True):
    user: str
    message: str
    time_ns: int


class GivenValue(Wire, frozen=True, kw_only=True):
    """A value that a release has brought; see given_values.py."""

    name: str
    value_id: str
    #: who has made that release, and from where.
    user: str
    folder: str
    is_from_git: bool = False

    def is_by(self, user: str, folder: str) -> bool:
        return (self.user, self.folder) == (user, folder)

    @property
    def pair(self) -> tuple[str, str]:
        return self.name, self.value_id


class ReleaseHistory(Wire, frozen=True, kw_only=True):
    namespace: str
    job_id: str
    #: the newest first.
    records: tuple[VersionRecord, ...] = ()
    #: from where the job was submitted, the latest first. They outlast a purge, as the job's data does.
    origins: tuple[Origin, ...] = ()
    lock: ReleaseLock | None = None
    given: tuple[GivenValue, ...] = ()


class ReleaseWish(Wire, frozen=True, kw_only=True):
    """What a command says about the job that it submits."""

    origin: Origin | None = None
    #: the job has its name only from its folder, so it may be somebody else's.
    is_named_by_folder: bool = False
    #: by the name of a value. The user means those that are not listed.
    sources: dict[str, Source] = {}
    subject: str = ""
    commit_time_s: int = 0
    builds: dict[str, dict[str, str]] = {}
    #: by the name of a volume that exists: the `backup` block that it gets with the job.
    backup_policies: dict[str, BackupPolicy] = {}
    #: the command has just backed the job's volumes up.
    is_backed_up: bool = False
    #: refuse it while a release is under way, or if one was made after this version; -1: there was no job. None: it
    #: supersedes any release.
    seen_version: int | None = None
    #: `apply`, which compares every job, and submits only those that have changed.
    is_declared: bool = False


class ReleaseNote(Wire, frozen=True, kw_only=True):
    """What a log entry says about its version, besides what a comparison shows. The fields are explained above."""

    user_name: str = ""
    origin: Origin | None = None
    sources: dict[str, Source] = {}
    subject: str = ""
    commit_time_s: int = 0
    builds: dict[str, dict[str, str]] = {}
    seen_version: int | None = None
    backup: dict[str, str] = {}
    returns_to: int = -1
    restored: dict[str, str] = {}
