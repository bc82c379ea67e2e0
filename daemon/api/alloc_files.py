"""Messages about an allocation's files and logs, and about commands that run inside a task. Pure."""

from daemon.api.access import InNamespace, Target
from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire


class FileInfo(Wire, frozen=True, kw_only=True):
    """One file or directory of an allocation."""

    name: str
    is_dir: bool = False
    size: int = 0
    file_mode: str = ""
    mod_time_ns: int = 0
    #: only of a regular file, and only from FileSystem.Stat.
    content_type: str = ""


class FileFrame(Wire, frozen=True, kw_only=True):
    """A part of a file or log. A request with `framed` gets an empty frame once it is accepted, and then these."""

    data: bytes = b""
    file: str = ""
    #: in `file`, after `data`.
    offset: int = 0
    #: "file truncated" or "file deleted".
    file_event: str = ""
    #: if `timed` was asked for: (position in `data`, when the bytes from there on were written).
    times: tuple[tuple[int, int], ...] = ()


class FsRequest(Query, frozen=True, kw_only=True):
    """A path inside the allocation's directory. `offset` counts from `origin` (start or end)."""

    id: str
    path: str = "/"
    offset: int = 0
    origin: str = "start"
    #: the most bytes to send; 0: all, to the end of the file.
    limit: int = 0
    follow: bool = False
    framed: bool = False


class FsListResponse(Answer, frozen=True, kw_only=True):
    """The entries of a directory, or the one file."""

    files: tuple[FileInfo, ...] = ()


class LogsRequest(Query, frozen=True, kw_only=True):
    """The log of a task, across its rotated files. `offset` counts bytes from `origin`."""

    id: str
    task: str
    type: str = "stdout"
    offset: int = 0
    origin: str = "start"
    follow: bool = False
    framed: bool = False
    #: frames have `times`, and a frame without data says that nothing more is written yet.
    timed: bool = False
    #: begin with the last so many lines, instead of at `offset`.
    lines: int | None = None
    #: skip most of what was written before this time.
    since_ns: int = 0
    #: resume in this rotated file: with `offset`, the place that a frame has named.
    file: str = ""
    #: send "file deleted" if rotation has removed output since `since_ns`.
    reports_gap: bool = False


class ExecRequest(Query, frozen=True, kw_only=True):
    """Run a command inside a task."""

    id: str
    task: str
    command: tuple[str, ...] = ()
    tty: bool = False
    #: instead of a command: the name of an action of the task.
    action: str = ""


class ExecInput(Wire, frozen=True, kw_only=True):
    """A frame from the caller of exec: bytes for stdin, the end of stdin, or a new size of the terminal."""

    stdin: bytes = b""
    close: bool = False
    rows: int = 0
    columns: int = 0


class ExecOutput(Wire, frozen=True, kw_only=True):
    """A frame to the caller of exec. The last frame has `exited`."""

    stdout: bytes = b""
    stderr: bytes = b""
    exited: bool = False
    exit_code: int = 0
    error: str = ""


# fmt: off
ALLOC_EXEC = Operation(
    "Allocations.Exec", ExecRequest, Empty, Kind.AT_MOST_ONCE, served_by="node", is_stream=True,
    needs=InNamespace("alloc-exec", of=Target("allocation")), http="GET /v1/client/allocation/{id}/exec",
    needs_heartbeats=True)
FS_LIST = Operation(
    "FileSystem.List", FsRequest, FsListResponse, Kind.READ, served_by="node",
    needs=InNamespace("list-fs", of=Target("allocation")), http="GET /v1/client/fs/ls/{id}")
FS_STAT = Operation(
    "FileSystem.Stat", FsRequest, FsListResponse, Kind.READ, served_by="node",
    needs=InNamespace("list-fs", of=Target("allocation")), http="GET /v1/client/fs/stat/{id}")
#: templates write values of variables into files, so a key that sees no values reads no files.
FS_STREAM = Operation(
    "FileSystem.Stream", FsRequest, Empty, Kind.READ, served_by="node", is_stream=True,
    needs=InNamespace("read-fs", of=Target("allocation")), http="GET /v1/client/fs/stream/{id}")
FS_LOGS = Operation(
    "FileSystem.Logs", LogsRequest, Empty, Kind.READ, served_by="node", is_stream=True,
    needs=InNamespace("read-logs", of=Target("allocation")), http="GET /v1/client/fs/logs/{id}")
