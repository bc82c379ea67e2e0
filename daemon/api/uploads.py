"""Messages about uploads, and those that carry their blobs. Pure.

An error about a blob has one of these `reason`s in its details:
`wrong_digest`, `upload_limit`, `disk_full`; `missing_blobs`, with `digests`; `copying`, with `copied_bytes`, while the
servers copy among themselves and the same request will succeed later.
"""

from daemon.api.access import Filtered, InNamespace, OwnNode, Servers
from daemon.api.base import Answer, Empty, IdQuery, IdWrite, Query, Request, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.storage.upload import Blob, Upload


class Piece(Wire, frozen=True, kw_only=True):
    """The bytes of a blob from `offset` on. `data`: see daemon/rpc/pieces.py."""

    blob: Blob
    offset: int = 0
    data: bytes = b""


class UploadSurveyRequest(Query, frozen=True, kw_only=True):
    """A size of 0 may mean that it is not known yet."""

    blobs: tuple[Blob, ...] = ()


class UploadSurveyResponse(Answer, frozen=True, kw_only=True):
    """Digest -> size, of the blobs that the namespace has."""

    present: dict[str, int] = {}


class UploadWriteRequest(Write, frozen=True, kw_only=True):
    pieces: tuple[Piece, ...] = ()


class UploadWriteResponse(Answer, frozen=True, kw_only=True):
    """For each piece, how many bytes of its blob are stored now. The next piece must begin there."""

    offsets: tuple[int, ...] = ()


class UploadPutRequest(Write, frozen=True, kw_only=True):
    upload: Upload


class UploadResponse(Answer, frozen=True, kw_only=True):
    upload: Upload


class UploadStub(Wire, frozen=True, kw_only=True):
    """An upload in a list."""

    namespace: str
    id: str
    kind: str
    #: those that stand for it, the newest first. If newer uploads have taken all of them, the last one.
    names: tuple[str, ...] = ()
    is_superseded: bool = False
    architectures: tuple[str, ...] = ()
    size_bytes: int = 0
    #: the jobs with a version that names it.
    jobs: tuple[str, ...] = ()
    is_kept_by_snapshot: bool = False
    #: no server that can be reached has one of its blobs.
    is_incomplete: bool = False
    upload_time_ns: int = 0
    #: 0: it is in use.
    expire_time_ns: int = 0


class UploadUsage(Wire, frozen=True, kw_only=True):
    """Of one namespace. `used_bytes` includes `unfinished_bytes`."""

    namespace: str
    used_bytes: int = 0
    unfinished_bytes: int = 0
    limit_bytes: int = 0


class UploadListResponse(Answer, frozen=True, kw_only=True):
    """The uploaded images and folders, and how much of their limit the namespaces use."""

    uploads: tuple[UploadStub, ...] = ()
    usage: tuple[UploadUsage, ...] = ()


class NodeUploadRequest(Query, frozen=True, kw_only=True):
    """A node asks for the manifest of an upload that one of its allocations needs."""

    node_id: str
    secret_id: str
    alloc_id: str
    upload_id: str
    #: of the servers' state that has the allocation.
    state_index: int = 0


class NodeBlobRequest(NodeUploadRequest, frozen=True, kw_only=True):
    """The same for a piece of one of its blobs."""

    digest: str
    offset: int = 0
    #: the caller has got wrong bytes before, so the server checks its file first.
    is_suspect: bool = False


class UploadReadRequest(IdQuery, frozen=True, kw_only=True):
    """Ask for a piece of one of an upload's blobs."""

    digest: str
    offset: int = 0


class BlobResponse(Answer, frozen=True, kw_only=True):
    """`data`: see daemon/rpc/pieces.py."""

    data: bytes = b""


class ServerReadBlobRequest(Request, frozen=True, kw_only=True):
    """`space`: see `daemon.state.uploads.Uploads.space`."""

    space: str
    blob: Blob
    offset: int = 0
    is_suspect: bool = False
    #: the start of a blob that is still arriving will do.
    accepts_partial: bool = False


class ServerWriteBlobsRequest(Request, frozen=True, kw_only=True):
    space: str
    pieces: tuple[Piece, ...] = ()


class ServerHoldBlobsRequest(Request, frozen=True, kw_only=True):
    space: str
    blobs: tuple[Blob, ...] = ()


class ServerHoldBlobsResponse(Answer, frozen=True, kw_only=True):
    """`is_complete`: the server has all of the blobs on its disk, and keeps them for a day."""

    is_complete: bool = False
    stored_bytes: int = 0


class ServerBacklogRequest(Request, frozen=True, kw_only=True):
    state_index: int = 0


class ServerBacklogResponse(Answer, frozen=True, kw_only=True):
    """The blobs that a server has yet to copy from the others."""

    blobs: int = 0
    size_bytes: int = 0
    #: what further blobs may take of its disk.
    room_bytes: int = 0


_MAY_SUBMIT = InNamespace("register-job")

# fmt: off
UPLOAD_SURVEY = Operation(
    "Upload.Survey", UploadSurveyRequest, UploadSurveyResponse, Kind.LEADER_READ, needs=_MAY_SUBMIT,
    http="PUT /v1/encamp/blobs")
UPLOAD_WRITE = Operation(
    "Upload.Write", UploadWriteRequest, UploadWriteResponse, Kind.IDEMPOTENT, needs=_MAY_SUBMIT,
    http="PUT /v1/encamp/blob")
UPLOAD_PUT = Operation(
    "Upload.Put", UploadPutRequest, UploadResponse, Kind.IDEMPOTENT, needs=_MAY_SUBMIT, http="PUT /v1/encamp/uploads")
UPLOAD_GET = Operation(
    "Upload.Get", IdQuery, UploadResponse, Kind.READ, needs=InNamespace("read-job"), http=None)
#: whoever may submit a job can run the image, and read it so.
UPLOAD_READ = Operation("Upload.Read", UploadReadRequest, BlobResponse, Kind.READ, needs=_MAY_SUBMIT, http=None)
UPLOAD_LIST = Operation(
    "Upload.List", Query, UploadListResponse, Kind.READ, needs=Filtered("read-job"), http="GET /v1/encamp/uploads")
#: `id`: a name, an id, or a unique prefix of an id.
UPLOAD_DELETE = Operation(
    "Upload.Delete", IdWrite, Empty, Kind.WRITE, needs=_MAY_SUBMIT, http="DELETE /v1/encamp/upload/{id}")
NODE_GET_UPLOAD = Operation(
    "Node.GetUpload", NodeUploadRequest, UploadResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
NODE_READ_BLOB = Operation(
    "Node.ReadBlob", NodeBlobRequest, BlobResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
SERVER_READ_BLOB = Operation(
    "Server.ReadBlob", ServerReadBlobRequest, BlobResponse, Kind.READ, served_by="agent", needs=Servers(), http=None)
SERVER_WRITE_BLOBS = Operation(
    "Server.WriteBlobs", ServerWriteBlobsRequest, Empty, Kind.IDEMPOTENT, served_by="agent",
    needs=Servers(), http=None)
SERVER_HOLD_BLOBS = Operation(
    "Server.HoldBlobs", ServerHoldBlobsRequest, ServerHoldBlobsResponse, Kind.IDEMPOTENT, served_by="agent",
    needs=Servers(), http=None)
SERVER_BLOB_BACKLOG = Operation(
    "Server.BlobBacklog", ServerBacklogRequest, ServerBacklogResponse, Kind.READ, served_by="agent",
    needs=Servers(), http=None)
