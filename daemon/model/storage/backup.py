"""Backups with restic: where they are stored, when they are taken, and which exist. Pure."""

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import ClassVar

from msgspec.structs import replace

from daemon.model.base import NS_PER_S, Wire
from daemon.model.errors import InvalidInput
from daemon.model.security.acl import Sealed
from daemon.model.storage.snapshots import UNNAMED, BackupWriter, Snapshot

#: the attribute of a node that has restic.
RESTIC_ATTRIBUTE = "encamp.restic"
#: from this feature level on, the state records which storage a target is, and which repositories may be missing.
PROVES_STORAGE_SINCE = 7
#: the keys of `keep`; each is one of restic's `--keep-*` options.
KEEP_KEYS = ("last", "hourly", "daily", "weekly", "monthly", "yearly")
#: the state lists only the newest snapshots of a repository.
SNAPSHOTS_LISTED = 200
#: the stored data is verified in so many parts, one for each day.
_PARTS = 30
DAY_NS = 24 * 3600 * NS_PER_S
_STATE_INTERVAL_NS = 3600 * NS_PER_S
_LOCATION = r"/|(local:/|(s3|sftp|rest|b2|azure|gs|swift|rclone):.)"
#: the locations that name their server, as a URL or as `[USER@]HOST`, which a port or a path follows.
_SERVER = r"(rest|s3|sftp):((https?:)?//)?([^/]*@)?(\[(?P<ipv6>[^]]+)\]|(?P<name>[^:/]+))"
#: variables that only select and unlock a storage. Others, such as PATH, would let their author run programs on nodes.
_CREDENTIAL = r"(AWS|B2|AZURE|GOOGLE|OS|ST|RESTIC_REST|RESTIC_AWS)_[A-Z0-9_]+|RESTIC_CACERT|(HTTPS?|NO)_PROXY"
#: a credentials file can name a program, too.
_INDIRECT = r"AWS_.*_FILE|GOOGLE_EXTERNAL_.*"


class BackupTarget(Wire, frozen=True, kw_only=True):
    """A storage location, below which each volume has a restic repository."""

    newer: ClassVar[dict[str, int]] = {"local": 7}

    name: str
    repository: str = ""
    #: the path of a variable in the default namespace, whose items are restic's environment.
    secrets: str = ""
    #: how often the leader stores the cluster's state there; 0: the default. Read `state_interval_ns`.
    snapshot_interval_ns: int = 0
    #: the storage refuses deletions, so no snapshot is ever removed.
    append_only: bool = False
    #: checks also read a share of the data. None, in a request: true, unless the target has it off.
    verify_data: bool | None = None
    #: the storage may be on one of the cluster's own machines, and be lost with it.
    local: bool = False
    create_index: int = 0
    modify_index: int = 0

    @property
    def directory(self) -> str:
        """The path in `repository`; "": it is remote storage."""
        path = self.repository.removeprefix("local:")
        return path if path.startswith("/") else ""

    @property
    def host(self) -> str:
        """The name or address of the server in `repository`; "": it names none."""
        if self.repository.startswith("rest:http+unix:"):
            return "localhost"
        found = re.match(_SERVER, self.repository)
        return (found["ipv6"] or found["name"]) if found else ""

    @property
    def state_interval_ns(self) -> int:
        """Every target gets the state, because its other backups cannot be read without the passwords in it."""
        return self.snapshot_interval_ns or _STATE_INTERVAL_NS


class BackupRepository(Wire, frozen=True, kw_only=True):
    """The repository of one volume in one target or, without a volume, that of the cluster's state.

    The record is never deleted, because its backups cannot be read without the password in `secret`.
    """

    newer: ClassVar[dict[str, int]] = {"marker": 7, "may_be_missing": 7, "abandoned": 7}

    target: str
    folder: str
    namespace: str = ""
    volume_name: str = ""
    volume_id: str = ""
    secret: Sealed | None = None
    #: snapshot id -> its time of day, as restic has last listed them.
    snapshots: dict[str, int] = {}
    #: why the last backup has failed.
    error: str = ""
    #: the time of the newest snapshot that has vanished with its repository.
    lost_ns: int = 0
    #: more about `snapshots`, unless an older agent has listed them.
    details: tuple[Snapshot, ...] = ()
    #: a snapshot that is far smaller than the one before it. None is removed until somebody confirms that.
    shrunk: str = ""
    #: why the last backup has not removed old snapshots.
    warning: str = ""
    #: when a share of the data was last read, in days since 1970.
    verified_day: int = 0
    #: restic has met corrupt data, which new snapshots may share. Backups read all data until a check passes.
    is_damaged: bool = False
    #: for the state's repository: the path of a file that only the target's storage has.
    marker: str = ""
    #: since the last listing, the target was applied with a new location, or after a failed backup.
    may_be_missing: bool = False
    #: the snapshots that a restore of an older one has given up. Only their ids choose them.
    abandoned: tuple[str, ...] = ()
    create_index: int = 0
    modify_index: int = 0

    @property
    def key(self) -> str:
        return f"{self.target}/{self.folder}"

    @property
    def newest_ns(self) -> int:
        return max(self.snapshots.values(), default=0)

    @property
    def listed(self) -> list[Snapshot]:
        """The oldest first."""
        known = {each.id: each for each in self.details}
        found = (
            known.get(id_) or Snapshot(id=id_, time_ns=time_ns) for id_, time_ns in self.snapshots.items()
        )
        return sorted(found, key=lambda each: each.time_ns)

    @property
    def restorable(self) -> list[Snapshot]:
        """Those among which a restore may choose by itself, the oldest first."""
        return [each for each in self.listed if each.id not in self.abandoned]

    def after_restore(self, snapshot_id: str) -> BackupRepository:
        """The snapshots after the restored one have data that the user no longer wants."""
        restored_ns = self.snapshots.get(snapshot_id)
        if restored_ns is None:
            return self
        given_up = (
            id_ for id_, time_ns in self.snapshots.items() if time_ns > restored_ns or id_ in self.abandoned
        )
        return replace(self, abandoned=tuple(sorted(set(given_up) - {snapshot_id})))

    @property
    def shrinkage(self) -> str:
        """A clause about `shrunk`, or ""."""
        if not self.shrunk:
            return ""
        return (
            f"snapshot {self.shrunk} is far smaller than the one before it, so none is removed; if that is intended, "
            f"run `encamp volume confirm -namespace {self.namespace} {self.volume_id[:8]}`"
        )

    def with_details(self, listing: Sequence[Snapshot], writer: BackupWriter) -> BackupRepository:
        """Keeps the sizes that the listing lacks, and compares this cluster's new snapshots with their predecessors."""
        measured = {each.id: each for each in self.details if each.size_bytes is not None}
        details = tuple(replace(measured.get(each.id, each), releases=each.releases) for each in listing)
        own = [each for each in details if each.cluster in writer.lineage and each.size_bytes is not None]
        drops = (
            after.id
            for before, after in pairwise(own)
            if after.id not in measured and after.cluster != UNNAMED and after.is_far_smaller_than(before)
        )
        # the state shrinks with every garbage collection
        shrunk = next(drops, "") if self.volume_id else ""
        return replace(self, details=details, shrunk=self.shrunk or shrunk)

    def due_parts(self, today: int) -> tuple[str, ...]:
        """restic's names for the parts of the data whose days have come since the last check."""
        if not self.verified_day or self.verified_day > today:
            days = range(today, today + 1)
        else:
            days = range(self.verified_day + 1, today + 1)
        if self.is_damaged or len(days) >= _PARTS:
            return ("100%",)
        return tuple(f"{day % _PARTS + 1}/{_PARTS}" for day in days)


class RepositoryAccess(Wire, frozen=True, kw_only=True):
    """What restic needs to open a repository."""

    location: str
    password: str
    environment: dict[str, str] = {}

    def __repr__(self) -> str:
        """Without the secrets."""
        return f"RepositoryAccess({self.location})"


class ExpectedStorage(Wire, frozen=True, kw_only=True):
    """What a machine must find in a target before it writes a backup there."""

    #: the path of a file; "": none.
    marker: str = ""
    #: the repository has had snapshots, so it must not be created.
    has_repository: bool = False


def lost_with_server(target: BackupTarget, server: str) -> str:
    """Why a directory on a server's own disk is no target, and the remedy."""
    return (
        f"{target.directory} is on a disk of the server {server}, so the backups would be lost with that machine. "
        "Use remote storage, or mount a network share there; if you mean it, apply the target with `local = true`"
    )


def lost_with_machine(target: BackupTarget, machine: str) -> str:
    """Why a storage server on one of the cluster's machines is no target, and the remedy."""
    return (
        f"{target.host} leads to the cluster's own machine {machine}, so the backups would be lost with it. Use "
        "storage outside the cluster; if you mean it, or that address only forwards to such storage, apply the "
        "target with `local = true`"
    )


def not_removed(why: str) -> str:
    """The warning of a backup whose retention has failed."""
    return f"old snapshots were not removed: {why}. If the storage forbids that, give its target `append_only = true`"


def check_target(target: BackupTarget) -> None:
    """Raises: InvalidInput."""
    location = target.repository
    if not re.match(_LOCATION, location) or not location.isprintable() or len(location) > 1024:
        raise InvalidInput(
            'repository must be an absolute path or a location of restic, such as "s3:https://s3.example/backups"'
        )
    if re.search(r"//[^/]*:.*@", location):
        raise InvalidInput(
            "repository must not contain a password; store the credentials in a variable, and name it in `secrets`"
        )
    if target.state_interval_ns < 60 * NS_PER_S:
        raise InvalidInput("snapshot_interval must be at least 1m")


def taken_by_another_cluster(target: BackupTarget) -> str:
    """Why the state cannot be stored in a target whose repository has another password."""
    return (
        f"{target.repository} has the backups of another cluster. If that one is lost, `encamp cluster recover` "
        "brings it back on a new machine; otherwise give this cluster a folder of its own in `repository`"
    )


def check_credentials(path: str, items: dict[str, str]) -> None:
    """Raises InvalidInput for an item of the variable that restic must not get."""
    for name, value in items.items():
        if not re.fullmatch(_CREDENTIAL, name) or re.fullmatch(_INDIRECT, name) or "\0" in value:
            raise InvalidInput(
                f"the variable {path!r} has the item {name[:64]!r}, which is not a storage credential such as "
                "AWS_ACCESS_KEY_ID; remove it"
            )


def location_of(base: str, folder: str) -> str:
    """The location of a repository below that of a target."""
    # these two name a bucket or a remote, and then a path after a second colon
    is_bare = re.fullmatch(r"(b2|rclone):[^:]+", base)
    return f"{base}:{folder}" if is_bare else base + ("" if base.endswith((":", "/")) else "/") + folder


def state_folder(region: str) -> str:
    """The folder of the servers' repository. That of a volume has two dots, so they never collide."""
    return f"servers.{region}"


def uploads_folder(region: str) -> str:
    """The folder of the repository with the blobs of uploads."""
    return f"uploads.{region}"
