"""Messages about the audit log. Pure."""

from daemon.api.access import InCluster, Servers
from daemon.api.base import Answer, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire

#: the most lines of one server in an answer.
AUDIT_LINES_MAX = 5000


class AuditRequest(Query, frozen=True, kw_only=True):
    """Read the last `count` lines of each server or, for a server with a cursor in `after`, those after it."""

    count: int = 0
    after: dict[str, str] = {}


class AuditLines(Wire, frozen=True, kw_only=True):
    """The lines of one server, oldest first."""

    server_id: str = ""
    name: str = ""
    lines: tuple[bytes, ...] = ()
    #: for `after` in the next request.
    cursor: str = ""
    #: the answer would have been too large, so older lines are missing.
    is_cut: bool = False
    #: why they could not be read.
    problem: str = ""


class AuditResponse(Answer, frozen=True, kw_only=True):
    """One entry for each server of the region."""

    servers: tuple[AuditLines, ...] = ()


# fmt: off
AUDIT_READ = Operation(
    "Operator.ReadAudit", AuditRequest, AuditResponse, Kind.READ,
    needs=InCluster("cluster:manage"), http="GET /v1/operator/audit")
AUDIT_READ_OWN = Operation(
    "Server.ReadAudit", AuditRequest, AuditLines, Kind.READ, served_by="agent", needs=Servers(), http=None)
