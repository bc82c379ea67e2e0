"""Messages about an allocation's files and logs, and about commands that run inside a task. Pure."""

from __future__ import annotations

from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import operation
from daemon.model.base import Wire


class FileInfo(Wire, frozen=True, kw_only=True):
    """One file or directory of an allocation."""

    name: str
    is_dir: bool = False
    size: int = 0
    file_mode: str = ""
    mod_time_ns: int = 0


class FsRequest(Query, frozen=True, kw_only=True):
    """A path inside the allocation's directory. `offset` counts from `origin` (start or end)."""

    id: str
    path: str = "/"
    offset: int = 0
    origin: str = "start"
    #: the most bytes to send; 0: all, to the end of the file.
    limit: int = 0
    follow: bool = False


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


ALLOC_EXEC = operation("Allocations.Exec", ExecRequest, Empty, target="node", stream=True, full_access=True)
FS_LIST = operation("FileSystem.List", FsRequest, FsListResponse, target="node")
FS_STAT = operation("FileSystem.Stat", FsRequest, FsListResponse, target="node")
#: templates write values of variables into files, so a key that sees no values reads no files.
FS_STREAM = operation("FileSystem.Stream", FsRequest, Empty, target="node", stream=True, full_access=True)
FS_LOGS = operation("FileSystem.Logs", LogsRequest, Empty, target="node", stream=True)
