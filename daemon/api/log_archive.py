"""Messages about the logs of terminated allocations. Pure."""

from daemon.api.access import InNamespace, OwnNode, Servers, Target
from daemon.api.alloc_files import LogsRequest
from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import Kind, Operation
from daemon.model.monitoring.log_archive import ArchivedLogs, JobLogs


class ArchiveListRequest(Query, frozen=True, kw_only=True):
    """Ask for the logs of a job and its launches that reach into the time since `since_ns`."""

    job_id: str
    since_ns: int = 0


class ArchiveListResponse(Answer, frozen=True, kw_only=True):
    """A page has the logs of one node."""

    node_id: str = ""
    node_name: str = ""
    logs: tuple[ArchivedLogs, ...] = ()
    #: the node has deleted logs of the job from before this time, for lack of room.
    deleted_until_ns: int = 0
    #: why the node could not be asked.
    problem: str = ""
    next_token: str = ""


class ArchiveReadRequest(LogsRequest, frozen=True, kw_only=True):
    """Read a log that a page has listed."""

    job_id: str
    node_id: str


class NodeArchiveListRequest(ArchiveListRequest, frozen=True, kw_only=True):
    """From a server to the node `id`."""

    id: str
    owner: JobLogs


class NodeArchiveReadRequest(Query, frozen=True, kw_only=True):
    """From a server to the node `id`."""

    id: str
    owner: JobLogs
    log: LogsRequest


class LogOwnersRequest(Query, frozen=True, kw_only=True):
    """A node asks which of its logs still belong to a job."""

    node_id: str
    secret_id: str
    jobs: tuple[tuple[str, str], ...] = ()
    #: a server with an older state may not know these jobs yet, and must not answer.
    known_index: int = 0


class LogOwnersResponse(Answer, frozen=True, kw_only=True):
    """The other jobs were purged."""

    owners: tuple[JobLogs, ...] = ()
    #: logs expire only if this clock agrees with that of their node.
    wall_ns: int = 0


# fmt: off
ARCHIVE_LIST = Operation(
    "LogArchive.List", ArchiveListRequest, ArchiveListResponse, Kind.READ, needs=InNamespace("read-logs"), http=None)
ARCHIVE_READ = Operation(
    "LogArchive.Read", ArchiveReadRequest, Empty, Kind.READ, is_stream=True,
    needs=InNamespace("read-logs"), http=None)
NODE_ARCHIVE_LIST = Operation(
    "ClientLogArchive.List", NodeArchiveListRequest, ArchiveListResponse, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
NODE_ARCHIVE_READ = Operation(
    "ClientLogArchive.Read", NodeArchiveReadRequest, Empty, Kind.READ, served_by="node", is_stream=True,
    needs=Servers(of=Target("node")), http=None)
NODE_LOG_OWNERS = Operation(
    "Node.LogOwners", LogOwnersRequest, LogOwnersResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
