"""Messages about searching the logs of a job on their nodes. Pure."""

from enum import StrEnum
from typing import Any, NamedTuple

from daemon.api.access import InNamespace, Servers, Target
from daemon.api.base import Answer, Empty, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.monitoring.log_lines import LineFilter, TimedLine, only_colours

LAST_LINES_MAX = 10_000
#: a search sends a frame more often than this.
SEARCH_SILENCE_S = 60.0


class LogSearchRequest(Query, frozen=True, kw_only=True):
    """Search the logs of a job and its launches, also those of terminated allocations. An empty choice means all."""

    job_id: str
    group: str = ""
    #: a whole id.
    alloc_id: str = ""
    task: str = ""
    #: "stdout" or "stderr".
    type: str = ""
    #: leave out launches and terminated allocations.
    only_running: bool = False
    wanted: LineFilter = LineFilter()
    #: only the newest so many lines, of all logs together; 0: all.
    last: int = 0
    #: go on with new lines, unless the period has an end.
    follow: bool = False


class LogLine(NamedTuple):
    """One line, without its end. `time_ns`: by its node's clock."""

    time_ns: int
    alloc_id: str
    task: str
    type: str
    data: bytes


class GapCause(StrEnum):
    """Why a result is partial."""

    LINE_LIMIT = "line-limit"
    TIME_LIMIT = "time-limit"
    LOG_LIMIT = "log-limit"
    #: the log of an allocation that has not ended.
    UNREADABLE = "unreadable"
    #: logs of terminated allocations.
    UNREADABLE_EARLIER = "unreadable-earlier"
    DELETED = "deleted"


class LogGap(Wire, frozen=True, kw_only=True):
    """A part of the period that the result lacks."""

    cause: GapCause
    #: with `before_ns`, readers go on with "from before" and that time, in their own zone.
    message: str
    #: only lines before this time are missing; 0: any may be.
    before_ns: int = 0


class LogFrame(Wire, frozen=True, kw_only=True):
    """A part of a result. One that is empty says that the search goes on."""

    #: the oldest first.
    lines: tuple[LogLine, ...] = ()
    #: those that no earlier frame had.
    gaps: tuple[LogGap, ...] = ()
    #: in one frame: the past has been searched, in so many logs. Without it, or with a gap, a result is partial.
    searched_logs: int | None = None

    def for_display(self) -> dict[str, Any]:
        """The frame as JSON has it. Its lines are text, with colours and no other control sequence."""
        lines = [
            {
                "Time": time_ns,
                "AllocID": alloc_id,
                "Task": task,
                "Type": kind,
                "Text": only_colours(data).decode(),
            }
            for time_ns, alloc_id, task, kind, data in self.lines
        ]
        gaps = [{"Cause": gap.cause, "Message": gap.message, "Before": gap.before_ns} for gap in self.gaps]
        return {"Lines": lines, "Gaps": gaps, "SearchedLogs": self.searched_logs}


class LogScanRequest(Query, frozen=True, kw_only=True):
    """From a server to the node `id`: search the next part of one log."""

    id: str
    alloc_id: str
    task: str
    type: str
    wanted: LineFilter = LineFilter()
    backwards: bool = False
    #: the number of a file, and an offset in it; None: the end of the log if `backwards`, else its beginning.
    place: tuple[int, int] | None = None
    #: a page ends once its lines have so many bytes.
    page_bytes: int = 0
    #: leave out a last line that is still being written.
    follow: bool = False


class ScanPage(Answer, frozen=True, kw_only=True):
    """What a node has found within a moment."""

    #: in the direction of the scan.
    lines: tuple[TimedLine, ...] = ()
    #: where the scan began, and where it goes on. None: the log has no file yet.
    began: tuple[int, int] | None = None
    place: tuple[int, int] | None = None
    #: the time at `place`.
    reached_ns: int = 0
    #: the scan has come to an end of the log or of the period.
    is_done: bool = False
    #: rotation has removed lines of the period from before this time.
    rotated_until_ns: int = 0


# fmt: off
LOG_SEARCH = Operation(
    "Logs.Search", LogSearchRequest, Empty, Kind.READ, is_stream=True,
    needs=InNamespace("read-logs"), http="GET /v1/encamp/job/{job_id}/logs")
NODE_LOG_SCAN = Operation(
    "ClientLogs.Scan", LogScanRequest, ScanPage, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
