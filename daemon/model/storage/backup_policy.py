"""BackupPolicy: the `backup` block of a volume. Pure."""

from typing import ClassVar

from msgspec.structs import replace

from daemon.model.base import NS_PER_S, Wire

DEFAULT_FREEZE_NS = 10 * NS_PER_S
#: a freeze needs no right to stop tasks, so it must not be able to become a stop.
LONGEST_FREEZE_NS = 60 * NS_PER_S


class BackupPolicy(Wire, frozen=True, kw_only=True):
    """The `backup` block of a volume."""

    newer: ClassVar[dict[str, int]] = {
        "project": 7,
        "stops_if_unfrozen": 7,
        "is_default": 7,
        "max_freeze_ns": 7,
    }

    target: str = ""
    #: "": only on request.
    cron: str = ""
    time_zone: str = ""
    #: {}: all snapshots are kept.
    keep: dict[str, int] = {}
    #: an action of a job that uses the volume.
    before: str = ""
    stop_tasks: bool = False
    #: None: `DEFAULT_FREEZE_NS`, or what a volume says that is frozen with this one.
    max_freeze_ns: int | None = None
    #: for a project that had `stop_tasks`: a backup that cannot freeze stops the tasks.
    stops_if_unfrozen: bool = False
    #: when the jobs that write to the volume are rehearsed, as a cron expression; "": only on request.
    rehearse: str = ""
    #: the Compose project whose file has set it; "": a volume file has, or that is not known.
    project: str = ""
    #: the servers have given it to a new volume whose file said nothing about backups.
    is_default: bool = False

    @property
    def schedule(self) -> tuple[str, str]:
        return self.cron, self.time_zone

    @property
    def freezes(self) -> bool:
        return not (self.before or self.stop_tasks)

    @property
    def is_own_block(self) -> bool:
        """Whether somebody has written it for this volume, and neither a project nor the servers have given it."""
        return not (self.project or self.is_default)

    @property
    def may_stop(self) -> bool:
        return self.stop_tasks or self.stops_if_unfrozen

    @property
    def is_of_one_moment(self) -> bool:
        """Whether a backup has all volumes of the application, as they were at the same time."""
        return self.stop_tasks or self.freezes

    def taken_like(self, other: BackupPolicy) -> BackupPolicy:
        """With the place and the way in which the other one takes a backup."""
        if other.stops_if_unfrozen and self.may_stop:
            return replace(self, target=other.target)  # the release brings the freeze
        return replace(
            self,
            target=other.target,
            before=other.before,
            stop_tasks=other.stop_tasks,
            max_freeze_ns=other.max_freeze_ns,
            stops_if_unfrozen=other.stops_if_unfrozen,
        )

    def only_softens(self, earlier: BackupPolicy) -> bool:
        """Whether it is the earlier block of a project, with a freeze before that one's stop."""
        softened = replace(earlier, stop_tasks=False, stops_if_unfrozen=True, project=self.project)
        return earlier.stop_tasks and self == softened

    @property
    def capabilities(self) -> list[str]:
        """What a caller needs to set it, or to take such a backup."""
        needed = []
        if self.before:
            needed.append("alloc-exec")
        if self.may_stop:
            needed.append("alloc-lifecycle")
        return needed


#: the `cron` of a file that wants backups only on request.
NEVER = "never"
_DAILY = "0 3 * * *"
#: stands for `backup { enabled = false }` in a volume that was read from a file. No request has it.
NO_BACKUP = BackupPolicy(cron=NEVER)


def default_policy(target: str) -> BackupPolicy:
    return BackupPolicy(target=target, cron=_DAILY, keep={"daily": 14}, is_default=True)


def stored_cron(written: str | None) -> str:
    """The `cron` of a backup policy, from that of a file. Whoever asks for a backup gets one every day."""
    return "" if written == NEVER else written or _DAILY


def backup_after(stored: BackupPolicy | None, written: BackupPolicy | None) -> BackupPolicy | None:
    """A volume's policy once a file is applied. A file without the block ends no backups."""
    return None if written == NO_BACKUP else written or stored
