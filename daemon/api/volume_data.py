"""Messages about the data of dynamic host volumes: moves, backups, restores, exports and imports. Pure."""

from enum import StrEnum
from typing import Annotated, Any, ClassVar

from msgspec import Meta

from daemon.api.access import InNamespace, OwnNode, Servers, Target
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.disks import Id, Size
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.storage.backup import SNAPSHOTS_LISTED, ExpectedStorage, RepositoryAccess
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import DynamicVolume, Step
from plugins.images import PinnedImage

#: the limits of one request for the contents of files.
RANGES_MAX = 256
RANGE_BYTES = 16 * 1024 * 1024
Text = Annotated[str, Meta(max_length=2000)]


class VolumeWrite(Write, frozen=True, kw_only=True):
    """A write about the volume with this name or id."""

    id: str


class VolumeBackupRequest(VolumeWrite, frozen=True, kw_only=True):
    """`with_companions`: with the other volumes of its application, which a freeze or a stop implies."""

    with_companions: bool = False


class VolumeMoveRequest(VolumeWrite, frozen=True, kw_only=True):
    """Move a volume, with those that must stay on one node with it. Without `node_id`, the servers choose."""

    node_id: str = ""


class VolumeRestoreRequest(VolumeMoveRequest, frozen=True, kw_only=True):
    """Replace the data of a volume by a snapshot; "": the newest. `force`: also if its node is unreachable."""

    newer: ClassVar[dict[str, int]] = {"from_copies": 7}

    snapshot: str = ""
    force: bool = False
    #: with `force`: in place of snapshots, take the newer copies that a move of its application has left behind.
    from_copies: bool = False
    #: with the other volumes of its application, from the same backup and in one switch.
    with_companions: bool = False
    #: the names of those among them that keep their data.
    excluded: Annotated[tuple[Text, ...], Meta(max_length=1000)] = ()
    #: the writer of the snapshot, where several clusters have written.
    cluster: Annotated[str, Meta(max_length=64)] = ""
    skip_space_check: bool = False
    #: registered directories get their data back at their paths.
    in_place: bool = False


class VolumeExportRequest(VolumeWrite, frozen=True, kw_only=True):
    """Get a volume, or the directory `path` in it, as a tar archive."""

    path: str = ""


class FetchFileRequest(VolumeWrite, frozen=True, kw_only=True):
    """Get a file or a folder from a snapshot; "": from the newest that has it."""

    path: Annotated[str, Meta(max_length=4096)]
    snapshot: Annotated[str, Meta(max_length=64)] = ""
    cluster: Annotated[str, Meta(max_length=64)] = ""


#: by paths that begin with `data`.
Digests = Annotated[dict[Text, Annotated[str, Meta(max_length=64)]], Meta(max_length=1000)]


class SeedRequest(VolumeWrite, frozen=True, kw_only=True):
    """Compare a seed with its volume. `wins`: whether it replaces the files that conflict; None: only look.

    Without `digests` and `hidden`, the node only checks that a task could get the volume.
    """

    digests: Digests = {}
    wins: bool | None = None
    #: instead: the folders that new mounts would hide. Those with entries conflict.
    hidden: Annotated[tuple[Text, ...], Meta(max_length=1000)] = ()


class SeedResponse(Answer, frozen=True, kw_only=True):
    """The files that both the seed and a task have changed."""

    conflicts: tuple[str, ...] = ()
    #: it is a volume for anonymous volumes that has no data, and to which no running container can write.
    is_vacant: bool = False


class ReleaseRequest(Write, frozen=True, kw_only=True):
    """Let a job start without the data in the volume of this name; "": without that in its host paths."""

    job_id: str
    volume: str = ""


# ---- between nodes and servers ----


class StepReport(Write, frozen=True, kw_only=True):
    """The progress or the end of a step on a node."""

    newer: ClassVar[dict[str, int]] = {"is_unfrozen": 7}

    node_id: str
    secret_id: str
    operation_id: str
    volume_id: str
    step: Step
    has_ended: bool = False
    error: Text = ""
    #: a restart of the agent has caused the error.
    is_interrupted: bool = False
    #: the error is that no freeze has succeeded, so a stop may.
    is_unfrozen: bool = False
    done_bytes: Size = 0
    total_bytes: Size = 0
    #: by storage id.
    listings: dict[Text, Annotated[tuple[Snapshot, ...], Meta(max_length=SNAPSHOTS_LISTED)]] = {}
    warning: Text = ""


class Meeting(StrEnum):
    """How far a node is in one attempt to freeze."""

    READY = "ready"
    FROZEN = "frozen"
    DONE = "done"


class FreezeVote(Write, frozen=True, kw_only=True):
    """A node has come to a meeting. `run_id` changes when its agent begins the step anew."""

    node_id: str
    secret_id: str
    operation_id: str
    volume_id: str
    run_id: Text
    attempt: Annotated[int, Meta(ge=0, le=100)] = 0
    meeting: Meeting = Meeting.READY
    problem: Text = ""


class FreezeVerdict(Answer, frozen=True, kw_only=True):
    """All nodes of the backup have come to the meeting, unless there is a `problem`."""

    problem: str = ""
    #: the backup has no other node.
    is_alone: bool = False
    #: by storage id, the tags of a snapshot of this moment.
    tags: dict[str, tuple[str, ...]] = {}


class RepositoryOrder(Wire, frozen=True, kw_only=True):
    """What a node does with the repository of one volume."""

    storage_id: str
    access: RepositoryAccess
    #: this cluster, and the tags of a new snapshot.
    cluster: str = ""
    tags: tuple[str, ...] = ()
    #: the snapshots whose sizes the servers know.
    measured: tuple[str, ...] = ()
    #: the one to restore.
    snapshot: str = ""
    #: no container uses the volume, so it stays empty if it has no snapshots.
    may_be_empty: bool = False
    #: the parts of the data that the check reads.
    parts: tuple[str, ...] = ()
    checks_with_cache: bool = True
    append_only: bool = False
    #: the retention, and the tag filters of the snapshots that it applies to.
    keep: dict[str, int] = {}
    removable: tuple[str, ...] = ()
    #: the tags of snapshots that stay, whatever `keep` says.
    spared: tuple[str, ...] = ()
    expected: ExpectedStorage = ExpectedStorage()


class ArrivingTask(Wire, frozen=True, kw_only=True):
    """A task that will follow its volume; see `Driver.preflight`."""

    job_id: str
    driver: str
    config: dict[str, Any]
    #: the account that it needs on the host.
    user: str = ""
    namespace: str = ""
    pinned_image: PinnedImage | None = None
    #: its image is an upload, which the node may fetch only once it has the allocation.
    is_uploaded: bool = False

    def __repr__(self) -> str:
        """Without `config`, which may have a registry's password."""
        return f"ArrivingTask({self.job_id})"


class StepGrant(Answer, frozen=True, kw_only=True):
    """The leader confirms that a step is current."""

    orders: tuple[RepositoryOrder, ...] = ()
    tasks: tuple[ArrivingTask, ...] = ()
    #: by the storage id of each directory that is swapped: the subpaths that services write; "": all.
    written: dict[str, tuple[str, ...]] = {}


class UnlistedVolumeRequest(Write, frozen=True, kw_only=True):
    """A node has a volume that the servers no longer list. They still did at `listed_index`."""

    node_id: str
    secret_id: str
    volume: DynamicVolume
    listed_index: int


class AnonymousVolumeRequest(Write, frozen=True, kw_only=True):
    """A node has created this directory for the anonymous volumes of an allocation."""

    node_id: str
    secret_id: str
    alloc_id: str
    directory: str


class FileEntry(Wire, frozen=True, kw_only=True):
    """A file of any type. `path`: the names below the volume; (): the volume's own directory."""

    path: tuple[bytes, ...] = ()
    mode: Id
    uid: Id = 0
    gid: Id = 0
    size: Size = 0
    mtime_ns: int = 0
    ctime_ns: int = 0
    #: unique in the volume.
    inode: str = ""
    has_hard_links: bool = False
    link_target: bytes = b""
    device: Size = 0
    xattrs: dict[bytes, bytes] = {}


class FileRange(Wire, frozen=True, kw_only=True):
    """A part of a file. `digests`: those of the blocks that the asking node has; b"": it has only zeros."""

    path: tuple[bytes, ...]
    inode: str
    offset: Size = 0
    length: Annotated[int, Meta(ge=0, le=RANGE_BYTES)]
    digests: bytes = b""


class FileQuery(Wire, frozen=True, kw_only=True):
    """Asks for the blocks that differ in `ranges` or, without any, for the entries after a path; None: the first."""

    after: tuple[bytes, ...] | None = None
    ranges: Annotated[tuple[FileRange, ...], Meta(max_length=RANGES_MAX)] = ()
    #: flush and measure the volume first.
    surveys: bool = False
    #: instead, say which images run on the node with the volume.
    lists_images: bool = False


class RangeData(Wire, frozen=True, kw_only=True):
    """The blocks that differ in the first `length` bytes of a range, by their offsets."""

    length: Size = 0
    blocks: tuple[tuple[Size, bytes], ...] = ()
    #: the file was removed or replaced since it was listed.
    is_gone: bool = False


class FilePage(Answer, frozen=True, kw_only=True):
    """The next entries, or the data of the first ranges."""

    entries: tuple[FileEntry, ...] = ()
    ranges: tuple[RangeData, ...] = ()
    #: from a survey: a file whose ctime is before this time gets a new ctime with any later write.
    settled_ns: int = 0
    total_bytes: Size = 0
    disk_bytes: Size = 0
    #: by the names in the jobs: the digests of the running images.
    images: dict[str, tuple[str, ...]] = {}


class FetchFilesRequest(Query, frozen=True, kw_only=True):
    """The destination of a move reads the volume of this name."""

    node_id: str
    secret_id: str
    operation_id: str
    source_node_id: str
    name: str
    state_index: int = 0
    query: FileQuery


class NodeVolumeRequest(Query, frozen=True, kw_only=True):
    """A server asks the node `id` about one of its volumes."""

    id: str
    storage_id: str
    query: FileQuery = FileQuery()
    path: str = ""
    is_restricted: bool = False
    #: as in `SeedRequest`.
    digests: Digests = {}
    wins: bool | None = None
    #: instead: the folders that new mounts would hide. Those with entries conflict.
    hidden: Annotated[tuple[Text, ...], Meta(max_length=1000)] = ()


class VolumeMeasure(Answer, frozen=True, kw_only=True):
    #: of the volume, if one was named.
    used_bytes: Size = 0
    #: it has the data of a PostgreSQL, with rows in an UNLOGGED table.
    has_unlogged_rows: bool = False
    #: what a new volume may take on the node's disk.
    room_bytes: Size = 0


_OF_NODE = Servers(of=Target("node"))

# fmt: off
VOLUME_MOVE = Operation(
    "HostVolume.Move", VolumeMoveRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-move"), http="PUT /v1/volume/host/{id}/move")
VOLUME_BACKUP = Operation(
    "HostVolume.Backup", VolumeBackupRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-create"), http="PUT /v1/volume/host/{id}/backup")
VOLUME_RESTORE = Operation(
    "HostVolume.Restore", VolumeRestoreRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-restore"), http="PUT /v1/volume/host/{id}/restore")
#: it also needs the capability with which the operation began.
VOLUME_CANCEL = Operation(
    "HostVolume.Cancel", VolumeWrite, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-create"), http="PUT /v1/volume/host/{id}/cancel")
VOLUME_ACCEPT = Operation(
    "HostVolume.Accept", VolumeWrite, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-restore"), http="PUT /v1/volume/host/{id}/accept")
VOLUME_CONFIRM = Operation(
    "HostVolume.Confirm", VolumeWrite, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-delete"), http="PUT /v1/volume/host/{id}/confirm")
VOLUME_RELEASE = Operation(
    "HostVolume.Release", ReleaseRequest, Empty, Kind.WRITE,
    needs=InNamespace("register-job"), http="PUT /v1/volumes/release")
#: it changes nothing, but the audit log records only writes.
VOLUME_EXPORT = Operation(
    "HostVolume.Export", VolumeExportRequest, Empty, Kind.AT_MOST_ONCE, is_stream=True,
    needs=InNamespace("host-volume-export"), http=None)
#: the first frame is a `BackedUpFile`.
VOLUME_FETCH_FILE = Operation(
    "HostVolume.FetchFile", FetchFileRequest, Empty, Kind.AT_MOST_ONCE, is_stream=True,
    needs=InNamespace("host-volume-export"), http=None)
#: the caller ends the archive with an empty frame, and the node answers with one frame of warnings.
VOLUME_IMPORT = Operation(
    "HostVolume.Import", VolumeWrite, Empty, Kind.AT_MOST_ONCE, is_stream=True,
    needs=InNamespace("host-volume-import"), http=None)
VOLUME_CHECK_SEED = Operation(
    "HostVolume.CheckSeed", SeedRequest, SeedResponse, Kind.AT_MOST_ONCE,
    needs=InNamespace("host-volume-create"), http=None)
CHECK_SEED = Operation(
    "ClientVolume.CheckSeed", NodeVolumeRequest, SeedResponse, Kind.AT_MOST_ONCE, served_by="node",
    needs=_OF_NODE, http=None)
NODE_BEGIN_STEP = Operation("Node.BeginVolumeStep", StepReport, StepGrant, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_REPORT_STEP = Operation("Node.ReportVolumeStep", StepReport, Empty, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_MEET_FOR_FREEZE = Operation(
    "Node.MeetForFreeze", FreezeVote, FreezeVerdict, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_ADD_VOLUME = Operation(
    "Node.AddAnonymousVolume", AnonymousVolumeRequest, Empty, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_REPORT_UNLISTED = Operation(
    "Node.ReportUnlistedVolume", UnlistedVolumeRequest, Empty, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_FETCH_FILES = Operation(
    "Node.FetchVolumeFiles", FetchFilesRequest, FilePage, Kind.LOCAL_READ, needs=OwnNode(), http=None)
READ_FILES = Operation(
    "ClientVolume.Read", NodeVolumeRequest, FilePage, Kind.READ, served_by="node", needs=_OF_NODE, http=None)
MEASURE_VOLUME = Operation(
    "ClientVolume.Measure", NodeVolumeRequest, VolumeMeasure, Kind.READ, served_by="node", needs=_OF_NODE, http=None)
READ_ARCHIVE = Operation(
    "ClientVolume.Export", NodeVolumeRequest, Empty, Kind.READ, served_by="node", is_stream=True,
    needs=_OF_NODE, http=None)
WRITE_ARCHIVE = Operation(
    "ClientVolume.Import", NodeVolumeRequest, Empty, Kind.AT_MOST_ONCE, served_by="node", is_stream=True,
    needs=_OF_NODE, http=None)
