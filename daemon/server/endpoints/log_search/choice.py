"""Chooses the logs that a search reads."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from daemon.api.log_archive import ArchiveListResponse
from daemon.api.log_search import GapCause, LogGap, LogSearchRequest
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.server.endpoints.log_archive import with_launches
from daemon.state.state import State

#: the end of a log that may still grow.
OPEN_NS = 2**63
#: a node reads the last lines of a task after its end.
_LATE_NS = 10 * NS_PER_S


class Log(NamedTuple):
    """One output of one task."""

    alloc_id: str
    task: str
    kind: str
    node_id: str
    #: none of its lines is newer.
    ended_ns: int

    @property
    def key(self) -> tuple[str, str, str]:
        return self.alloc_id, self.task, self.kind


def listed_logs(state: State, request: LogSearchRequest) -> Iterator[Log]:
    """Those of the allocations that the servers know."""
    kinds = [request.type] if request.type else ["stdout", "stderr"]
    for alloc in chosen_allocs(state, request):
        if request.group not in ("", alloc.task_group) or (request.only_running and alloc.client_terminal):
            continue
        for name, task in alloc.task_states.items():
            ended_ns = OPEN_NS
            if alloc.client_terminal:
                ended_ns = max(task.finished_at_ns, state.calendar.day_ns(alloc.modify_time_ns)) + _LATE_NS
            has_started = task.started_at_ns or task.restarts
            if has_started and request.task in ("", name) and ended_ns >= request.wanted.since_ns:
                yield from (Log(alloc.id, name, kind, alloc.node_id, ended_ns) for kind in kinds)


def chosen_allocs(state: State, request: LogSearchRequest) -> Iterator[Allocation]:
    """Only those of the request's namespace, in which its caller was authorized."""
    if request.alloc_id:
        alloc = state.alloc(request.alloc_id)
        if alloc and (alloc.namespace, alloc.job_id) == (request.namespace, request.job_id):
            yield alloc
    elif request.only_running:
        yield from state.allocs_by_job(request.namespace, request.job_id)
    else:
        for job_id in with_launches(state, request.namespace, request.job_id):
            yield from state.allocs_by_job(request.namespace, job_id)


def archived_logs(pages: Iterable[ArchiveListResponse], request: LogSearchRequest) -> Iterator[Log]:
    """Those that nodes have kept of terminated allocations."""
    for page in pages:
        for kept in page.logs:
            if request.group not in ("", kept.group) or request.alloc_id not in ("", kept.alloc_id):
                continue
            for task, kind in kept.streams:
                if request.task in ("", task) and request.type in ("", kind):
                    yield Log(kept.alloc_id, task, kind, page.node_id, kept.ended_ns + _LATE_NS)


def archive_gaps(pages: Iterable[ArchiveListResponse]) -> Iterator[LogGap]:
    for page in pages:
        if page.problem:
            message = f"earlier logs on {page.node_name} cannot be read: {page.problem}"
            yield LogGap(cause=GapCause.UNREADABLE_EARLIER, message=message)
        if page.deleted_until_ns:
            message = f"for lack of room (client.log_archive_mb), {page.node_name} has deleted some logs"
            yield LogGap(cause=GapCause.DELETED, message=message, before_ns=page.deleted_until_ns)
