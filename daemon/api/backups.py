"""Messages about backup targets and their repositories. Pure."""

from daemon.api.access import Filtered, InCluster, InNamespace
from daemon.api.acl import NameQuery, NameWrite
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.resource import PlainResource
from daemon.model.storage.backup import BackupRepository, BackupTarget, RepositoryAccess, check_target
from daemon.model.storage.snapshots import BackupWriter


class BackupTargetPutRequest(Write, frozen=True, kw_only=True):
    """Create or replace a target."""

    target: BackupTarget


class BackupTargetResponse(Answer, frozen=True, kw_only=True):
    """One target."""

    target: BackupTarget


class BackupTargetListResponse(Answer, frozen=True, kw_only=True):
    """Targets by name."""

    targets: tuple[BackupTarget, ...] = ()


class RepositoryListResponse(Answer, frozen=True, kw_only=True):
    """Repositories without their passwords."""

    repositories: tuple[BackupRepository, ...] = ()
    writer: BackupWriter


class PasswordResponse(Answer, frozen=True, kw_only=True):
    """The locations and passwords of a volume's repositories, without the storage's credentials."""

    repositories: tuple[RepositoryAccess, ...] = ()


_READ, _WRITE = InCluster("operator:read"), InCluster("cluster:manage")

# fmt: off
TARGET_PUT = Operation(
    "BackupTarget.Upsert", BackupTargetPutRequest, Empty, Kind.WRITE,
    needs=_WRITE, http="PUT /v1/backup/target/{target.name}")
TARGET_DELETE = Operation(
    "BackupTarget.Delete", NameWrite, Empty, Kind.WRITE, needs=_WRITE, http="DELETE /v1/backup/target/{name}")
TARGET_TEST = Operation(
    "BackupTarget.Test", NameWrite, Empty, Kind.IDEMPOTENT, needs=_WRITE, http="PUT /v1/backup/target/{name}/test")
TARGET_TAKE_OVER = Operation(
    "BackupTarget.TakeOver", NameWrite, Empty, Kind.WRITE,
    needs=_WRITE, http="PUT /v1/backup/target/{name}/take-over")
TARGET_LIST = Operation(
    "BackupTarget.List", Query, BackupTargetListResponse, Kind.READ, needs=_READ, http="GET /v1/backup/targets")
TARGET_GET = Operation(
    "BackupTarget.Get", NameQuery, BackupTargetResponse, Kind.READ, needs=_READ, http="GET /v1/backup/target/{name}")
REPOSITORY_LIST = Operation(
    "Backup.ListRepositories", Query, RepositoryListResponse, Kind.READ,
    needs=Filtered("host-volume-read"), http="GET /v1/backup/repositories")
#: it changes nothing, but the audit log records only writes.
BACKUP_PASSWORD = Operation(
    "Backup.Password", NameWrite, PasswordResponse, Kind.IDEMPOTENT,
    needs=InNamespace("host-volume-export"), http=None)

BACKUP_TARGETS = PlainResource(
    noun="backup target", plural="backup targets", row=BackupTarget, table="backup_targets", topic="backup_targets",
    command="backup-target", suffix="backup-target", columns=("repository", "secrets", "snapshot_interval_ns"),
    check=check_target, list=TARGET_LIST, get=TARGET_GET, put=TARGET_PUT, delete=TARGET_DELETE)
