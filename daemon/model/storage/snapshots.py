"""The snapshots in a restic repository: which cluster has written each, and which ones belong together. Pure.

Theory: a cluster that has restored another's state has its passwords, and may be a rehearsal or its successor. Only an
operator can tell. So each snapshot names its writer in restic's tags, and says whether that has taken over. A cluster
that has written after a takeover is alive, and keeps its snapshots.
"""

from collections.abc import Mapping, Sequence
from datetime import UTC
from typing import Annotated, ClassVar
lazy from urllib.parse import quote, unquote

from msgspec import Meta
from msgspec.structs import replace

from daemon.model.base import NS_PER_S, Wire
from daemon.model.errors import Conflict, NotFound
from daemon.model.job import Job
from daemon.model.wording import iso

#: the writer of snapshots without tags.
UNNAMED = "0.4"
#: the tag of a snapshot that follows its own volume's `cron` and `keep`.
OWN_SCHEDULE = "schedule=own"
#: the tasks did not run; that was by a freeze; the action of `before` has run.
PAUSED, FROZEN, RAN_BEFORE = "paused", "frozen", "before"
#: a running PostgreSQL has written it; its line of history; and the position at which its log ends.
BASE_BACKUP, LINE, LOG_END = "base-backup", "line", "log-end"
#: half the size is a sharp drop only if at least this much is missing.
_DROP_BYTES = 1 << 20

_RELEASES_MAX, _IMAGES_MAX, _NAME_MAX = 8, 32, 300

_Word = Annotated[str, Meta(max_length=64)]
_Name = Annotated[str, Meta(max_length=_NAME_MAX)]


class Release(Wire, frozen=True, kw_only=True):
    """The version that a job had when a snapshot was taken."""

    job_id: _Name
    #: tells the job from a purged one with the same id.
    create_index: int
    version: int
    #: each as NAME, or as NAME@PIN.
    images: Annotated[tuple[_Name, ...], Meta(max_length=_IMAGES_MAX)] = ()

    @classmethod
    def of(cls, job: Job) -> Release:
        images = {
            f"{task.pinnable_image}@{task.image_pin.short}" if task.image_pin else task.pinnable_image
            for task in job.tasks
        }
        names = tuple(name[:_NAME_MAX] for name in sorted(images - {""})[:_IMAGES_MAX])
        return cls(
            job_id=job.id[:_NAME_MAX], create_index=job.create_index, version=job.version, images=names
        )

    def is_of(self, job: Job) -> bool:
        return (self.job_id, self.create_index) == (job.id, job.create_index)

    @property
    def tag(self) -> str:
        """restic would split a tag at a comma."""
        words = (self.job_id, str(self.create_index), str(self.version), *self.images)
        return "job=" + "+".join(quote(word, safe="/:@") for word in words)

    @classmethod
    def from_tag(cls, tag: str) -> Release | None:
        """None for any other tag."""
        name, _, value = tag.partition("=")
        job_id, *words = (unquote(word)[:_NAME_MAX] for word in value.split("+"))
        numbers = [int(word) for word in words[:2] if word.isascii() and word.isdecimal() and len(word) < 19]
        if name != "job" or len(numbers) != 2:
            return None
        images = tuple(words[2:][:_IMAGES_MAX])
        return cls(job_id=job_id, create_index=numbers[0], version=numbers[1], images=images)


class Snapshot(Wire, frozen=True, kw_only=True):
    """`id`: the short one. `time_ns`: the time of day. The sizes are None while they are unknown."""

    newer: ClassVar[dict[str, int]] = {"was_frozen": 7, "is_base_backup": 7, "line": 7, "log_end": 7}

    id: _Word
    time_ns: int
    size_bytes: int | None = None
    files: int | None = None
    cluster: _Word = UNNAMED
    #: the same in the snapshots that one backup has taken of several volumes.
    backup_id: _Word = ""
    was_paused: bool = False
    was_frozen: bool = False
    is_base_backup: bool = False
    #: for that, see daemon/model/storage/wal_archive.py.
    line: _Word = ""
    log_end: int = 0
    ran_before: bool = False
    #: its writer has not restored another's state, and so has also written the snapshots without tags.
    is_original: bool = False
    took_over_ns: int = 0
    #: of the jobs that write to the volume. In a listing, only the newest snapshot of a release has its images.
    releases: Annotated[tuple[Release, ...], Meta(max_length=_RELEASES_MAX)] = ()

    @classmethod
    def tagged(cls, id_: str, time_ns: int, tags: Sequence[str]) -> Snapshot:
        values = {name: value[:64] for name, _, value in (tag.partition("=") for tag in tags)}
        took_over_s = values.get("took-over", "")
        log_end = values.get(LOG_END, "")
        return cls(
            id=id_,
            time_ns=time_ns,
            cluster=values.get("cluster", UNNAMED),
            backup_id=values.get("backup", ""),
            was_paused=PAUSED in values,
            was_frozen=FROZEN in values,
            is_base_backup=BASE_BACKUP in values,
            line=values.get(LINE, ""),
            log_end=min(int(log_end), 2**62) if log_end.isdecimal() else 0,
            ran_before=RAN_BEFORE in values,
            is_original="original" in values,
            took_over_ns=min(int(took_over_s), 2**33) * NS_PER_S if took_over_s.isdecimal() else 0,
            releases=tuple(filter(None, map(Release.from_tag, tags)))[:_RELEASES_MAX],
        )

    def is_far_smaller_than(self, other: Snapshot) -> bool:
        if self.size_bytes is None or other.size_bytes is None:
            return False
        if self.is_base_backup and not other.is_base_backup:
            return False  # it lacks the old log, which may be most of a volume
        if 10 * self.size_bytes < other.size_bytes:
            return True
        return 2 * self.size_bytes < other.size_bytes and other.size_bytes - self.size_bytes >= _DROP_BYTES


class BackedUpFile(Wire, frozen=True, kw_only=True):
    """A file or a folder. `path` begins at the top of its snapshot."""

    snapshot: Snapshot
    path: str
    is_folder: bool = False
    mode: int = 0o600
    modified_ns: int = 0
    uid: int = 0
    gid: int = 0


def without_repeated_images(snapshots: Sequence[Snapshot]) -> list[Snapshot]:
    """Each backup writes the whole listing to the log, which would otherwise have the same names hundreds of times."""
    newest = {release: snapshot.id for snapshot in snapshots for release in snapshot.releases}
    shortened = []
    for snapshot in snapshots:
        releases = (
            release if newest[release] == snapshot.id else replace(release, images=())
            for release in snapshot.releases
        )
        shortened.append(replace(snapshot, releases=tuple(releases)))
    return shortened


class BackupWriter(Wire, frozen=True, kw_only=True):
    """This cluster as the writer of snapshots. Unlike the cluster's id, `id` survives the loss of a quorum."""

    id: str
    #: the writers whose state it has restored, directly or through others.
    predecessors: tuple[str, ...] = ()
    #: target -> the time of day of `backup-target take-over`.
    took_over_ns: dict[str, int] = {}
    #: it is a copy that must have no effect outside of its own machines.
    is_rehearsal: bool = False

    @property
    def lineage(self) -> set[str]:
        return {self.id, UNNAMED, *self.predecessors}

    def tags(self, target: str) -> tuple[str, ...]:
        tags = [f"cluster={self.id}"]
        if not self.predecessors:
            tags.append("original")
        if target in self.took_over_ns:
            tags.append(f"took-over={self.took_over_ns[target] // NS_PER_S}")
        return tuple(tags)

    def manages_predecessors(self, target: str, snapshots: Sequence[Snapshot]) -> bool:
        """True if it has none, or has taken over, and none of them has written since."""
        if not self.predecessors:
            return True
        inherited = self.lineage - {self.id}
        newest_ns = max((each.time_ns for each in snapshots if each.cluster in inherited), default=0)
        return self.took_over_ns.get(target, 0) > newest_ns

    def removable(
        self, target: str, snapshots: Sequence[Snapshot], schedule: str = OWN_SCHEDULE
    ) -> tuple[str, ...]:
        """restic's tag filters for the snapshots that this cluster's retention applies to."""
        if not self.manages_predecessors(target, snapshots):
            return (f"cluster={self.id},{schedule}",)
        filters = tuple(f"cluster={name},{schedule}" for name in (self.id, *self.predecessors))
        return (*filters, "") if schedule == OWN_SCHEDULE else filters

    def require_real(self, refused: str) -> None:
        """Raises: Conflict, in a rehearsal."""
        if self.is_rehearsal:
            raise Conflict(
                f"this cluster is a rehearsal, and {refused}; to make it real, restore the state without -rehearsal"
            )


def by_writer(snapshots: Sequence[Snapshot], writer: BackupWriter | None) -> dict[str, list[Snapshot]]:
    """Snapshots without tags count for the original cluster, if that is known."""
    original = next((each.cluster for each in snapshots if each.is_original), UNNAMED)
    if writer is not None and not writer.predecessors:
        original = writer.id
    groups: dict[str, list[Snapshot]] = {}
    for each in sorted(snapshots, key=lambda each: each.time_ns):
        groups.setdefault(original if each.cluster == UNNAMED else each.cluster, []).append(each)
    return groups


def of_one_cluster(
    snapshots: Sequence[Snapshot], wanted: str, writer: BackupWriter | None = None, target: str = ""
) -> list[Snapshot]:
    """The snapshots among which "the newest" has a clear meaning. Raises: Conflict, NotFound."""
    groups = by_writer(snapshots, writer)
    if not groups:
        raise NotFound("the repository has no snapshots")
    listed = "; ".join(
        f"{name}{' (this one)' if writer and name == writer.id else ''}, "
        f"from {iso(own[0].time_ns, UTC)} to {iso(own[-1].time_ns, UTC)}"
        for name, own in groups.items()
    )
    if wanted:
        if wanted not in groups:
            raise NotFound(f"cluster {wanted!r} has written no snapshot; these have: {listed}")
        return groups[wanted]
    takeovers = {name: own[-1].took_over_ns for name, own in groups.items()}
    if writer is not None and target in writer.took_over_ns:
        takeovers[writer.id] = writer.took_over_ns[target]
    owner = max(takeovers, key=takeovers.__getitem__)
    is_contested = any(name != owner and own[-1].time_ns > takeovers[owner] for name, own in groups.items())
    if writer is not None:
        related = [each for each in snapshots if each.cluster in writer.lineage]
        if related and owner in writer.lineage and not is_contested:
            return related
    elif not is_contested:
        return groups[owner]
    raise Conflict(
        f"it is unclear whose snapshots are meant, because these clusters have written: {listed}. "
        "Choose one with -cluster"
    )


def taken_together(listings: Mapping[str, Sequence[Snapshot]], backup_id: str = "") -> dict[str, Snapshot]:
    """By volume, the snapshots of this backup, or of the newest one that has all volumes; {}: there is none."""
    backups: dict[str, dict[str, Snapshot]] = {}
    for name, snapshots in listings.items():
        for each in sorted(snapshots, key=lambda each: each.time_ns):
            if each.backup_id and backup_id in ("", each.backup_id):
                backups.setdefault(each.backup_id, {})[name] = each
    whole = (backup for backup in backups.values() if len(backup) == len(listings))
    return max(whole, key=lambda backup: max(each.time_ns for each in backup.values()), default={})
