"""Serves a search: chooses the logs, has their nodes search them, merges the lines, and names every gap.

Theory: the newest lines are searched backwards, so a search that meets a limit has covered the time from some moment
until the period's end, and says from when. A search for all lines goes forwards, as fast as its caller reads.
"""

import asyncio
import dataclasses
from collections.abc import Iterable
from contextlib import aclosing
from functools import partial

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.log_search import (
    LAST_LINES_MAX,
    SEARCH_SILENCE_S,
    GapCause,
    LogFrame,
    LogGap,
    LogLine,
)
from daemon.model.base import NS_PER_S, encode
from daemon.model.errors import EncampError, InvalidInput, NotFound, Unavailable
from daemon.model.monitoring.log_archive import RETENTION_NS
from daemon.model.monitoring.log_lines import Matcher
from daemon.model.node import Node
from daemon.rpc.dispatch import Call, handles
from daemon.server.context import ServerContext
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.log_archive import LogArchiveEndpoints, node_to_ask
from daemon.server.endpoints.log_search.choice import (
    OPEN_NS,
    Log,
    archive_gaps,
    archived_logs,
    chosen_allocs,
    listed_logs,
)
from daemon.server.endpoints.log_search.merge import Cursor, merged
from daemon.server.queries import namespace_of
from daemon.server.routing.to_node import NodeRouter

#: for the newest lines.
SEARCH_S = 30.0
LOGS_MAX = 4000
FOLLOW_S = 0.5
_FOLLOWED_PAGES_PER_S = 100
_NODE_S = 10.0
#: a node that has failed is left alone for this long, so that each of its logs does not cost another wait.
_RETRY_S = 10.0
_RECONNECT_S = 0.25
#: a caller hears at this interval that the search goes on.
_QUIET_S = 2.0
#: for the waiting lines of all logs, and of one. A page may be longer by one block.
_WAITING_BYTES = 16 << 20
_PAGE_BYTES_MAX = 256 << 10
#: the newest lines are held until all are found, so each is cut to this length.
_LINE_BYTES_MAX = 8000
_FRAME_LINES = 20
_GAPS_MAX = 50
_SILENT = "the node does not respond"


class LogSearchEndpoints(Endpoints):
    """The handler."""

    @handles(api.LOG_SEARCH)
    async def search(self, request: api.LogSearchRequest, call: Call) -> None:
        """Frames of LogFrame. Raises: InvalidInput, NotFound."""
        _check(request)
        request = replace(
            request,
            namespace=namespace_of(request.namespace),
            follow=request.follow and not request.wanted.until_ns,
        )
        state, job = self._context.state, (request.namespace, request.job_id)
        if state.job(*job) is None and state.logs_of(*job) is None:
            raise NotFound(
                f"there are no logs of a job {request.job_id!r}; `encamp job status` lists the jobs"
            )
        await _Search(self._context, self._to_node, request, call).run(LogArchiveEndpoints(self._parts))


def _check(request: api.LogSearchRequest) -> None:
    if request.type not in ("", "stdout", "stderr"):
        raise InvalidInput(f"type must be stdout or stderr, it is {request.type[:40]!r}")
    if not 0 <= request.last <= LAST_LINES_MAX:
        raise InvalidInput(f"a search gives up to {LAST_LINES_MAX:,} of the newest lines, or all lines")
    if request.wanted.is_after(request.wanted.since_ns):
        raise InvalidInput("the period must begin before it ends")
    Matcher(request.wanted)


class _Search:
    """One call."""

    def __init__(
        self, context: ServerContext, to_node: NodeRouter, request: api.LogSearchRequest, call: Call
    ) -> None:
        self._context = context
        self._to_node = to_node
        self._request = request
        self._call = call
        #: for asking nodes, whose answers are not for the caller.
        self._without_stream = dataclasses.replace(call, _stream=None)
        self._now_s = asyncio.get_running_loop().time
        self._sent_s = self._now_s()
        self._cursors: list[Cursor] = []
        #: also of the logs that are no longer read.
        self._known: set[tuple[str, str, str]] = set()
        self._gaps: list[LogGap] = []
        self._told: set[str] = set()
        #: by silent node: when it is asked again.
        self._retry_s: dict[str, float] = {}

    async def run(self, archive: LogArchiveEndpoints) -> None:
        await self._send()
        began_ns = self._context.clock.wall_ns()
        await self._choose(archive)
        if self._request.last:
            await self._send_newest()
        else:
            await self._send_all()
        await self._send(searched_logs=len(self._cursors))
        if self._request.follow:
            await self._follow(began_ns)

    async def _choose(self, archive: LogArchiveEndpoints) -> None:
        request, since_ns = self._request, self._request.wanted.since_ns
        logs = {log.key: log for log in listed_logs(self._context.state, request)}
        is_listed = request.alloc_id and any(chosen_allocs(self._context.state, request))
        if not request.only_running and not is_listed:
            asked = api.ArchiveListRequest(
                namespace=request.namespace, job_id=request.job_id, since_ns=since_ns
            )
            pages = await archive.all_pages(asked, self._without_stream)
            logs = {log.key: log for log in archived_logs(pages, request)} | logs
            self._gaps += archive_gaps(pages)
            kept_ns = self._context.clock.wall_ns() - RETENTION_NS
            if 0 < since_ns < kept_ns - 60 * NS_PER_S:
                message = "terminated allocations keep their logs for seven days, and have none"
                self._gaps.append(LogGap(cause=GapCause.DELETED, message=message, before_ns=kept_ns))
        self._add(logs.values())

    def _add(self, logs: Iterable[Log]) -> None:
        fresh = sorted((log for log in logs if log.key not in self._known), key=lambda log: -log.ended_ns)
        self._known.update(log.key for log in fresh)
        room = LOGS_MAX - len(self._cursors)
        self._cursors += map(Cursor, fresh[:room])
        if left_out := fresh[room:]:
            message = f"only {LOGS_MAX:,} logs are searched; choose a group, a task or a later period for the others"
            before_ns = 0 if left_out[0].ended_ns == OPEN_NS else left_out[0].ended_ns
            self._gaps.append(LogGap(cause=GapCause.LOG_LIMIT, message=message, before_ns=before_ns))

    async def _send_newest(self) -> None:
        last, until_s = self._request.last, self._now_s() + SEARCH_S
        for cursor in self._cursors:
            cursor.reached_ns = cursor.log.ended_ns
        lines: list[LogLine] = []
        limit = None
        fill = partial(self._fill, backwards=True)
        async with aclosing(merged(self._cursors, fill, backwards=True)) as batches:
            async for batch in batches:
                lines += map(_shortened, batch)
                if len(lines) > last:
                    message = f"this result has the newest {last:,} lines, and lacks those"
                    limit = LogGap(
                        cause=GapCause.LINE_LIMIT, message=message, before_ns=lines[last - 1].time_ns
                    )
                    break
                if self._now_s() > until_s and (
                    unsearched := [cursor.next_ns for cursor in self._cursors if cursor.has_more]
                ):
                    message = f"the search has stopped after {SEARCH_S:g} s, and has not covered the lines"
                    before_ns = min(max(unsearched), self._context.clock.wall_ns())
                    limit = LogGap(cause=GapCause.TIME_LIMIT, message=message, before_ns=before_ns)
                    break
                await self._keep_alive()
        if limit is not None:
            # what is missing only before the limit is no news
            self._gaps = [limit, *(gap for gap in self._gaps if not 0 < gap.before_ns <= limit.before_ns)]
        lines = lines[:last][::-1]
        for at in range(0, len(lines), _FRAME_LINES):
            await self._send(lines[at : at + _FRAME_LINES])

    async def _send_all(self, until_s: float = float("inf")) -> None:
        fill = partial(self._fill, backwards=False)
        async with aclosing(merged(self._cursors, fill, backwards=False)) as batches:
            async for batch in batches:
                if batch or self._gaps:
                    await self._send(map(_shortened, batch) if self._request.last else batch)
                await self._keep_alive()
                if self._now_s() > until_s:
                    return

    async def _follow(self, began_ns: int) -> None:
        if self._request.last:
            # a log that has not told its end is read from the time of the search
            self._cursors = [
                Cursor(cursor.log, place=cursor.began, since_ns=0 if cursor.began else began_ns)
                for cursor in self._cursors
                if cursor.log.ended_ns == OPEN_NS
            ]
        while True:
            round_s = self._now_s()
            logs = list(listed_logs(self._context.state, self._request))
            listing_s = self._now_s() - round_s
            self._add(logs)
            self._known = {log.key for log in logs}
            for cursor in self._cursors:
                cursor.is_done = False
            # a task that never pauses must not keep the others from being asked again
            await self._send_all(until_s=round_s + _QUIET_S)
            await self._keep_alive()
            now_ns = self._context.clock.wall_ns()
            growing = {log.key for log in logs if log.ended_ns > now_ns}
            self._cursors = [
                cursor for cursor in self._cursors if cursor.log.key in growing or cursor.has_more
            ]
            # a large job is asked less often
            pause_s = max(FOLLOW_S, 20 * listing_s, len(self._cursors) / _FOLLOWED_PAGES_PER_S)
            await asyncio.sleep(min(pause_s, SEARCH_SILENCE_S / 2))

    async def _fill(self, cursor: Cursor, *, backwards: bool) -> None:
        log = cursor.log
        asked = api.LogScanRequest(
            id=log.node_id,
            alloc_id=log.alloc_id,
            task=log.task,
            type=log.kind,
            wanted=replace(
                self._request.wanted, since_ns=max(self._request.wanted.since_ns, cursor.since_ns)
            ),
            backwards=backwards,
            place=cursor.place,
            page_bytes=min(_WAITING_BYTES // len(self._cursors), _PAGE_BYTES_MAX),
            follow=self._request.follow and log.ended_ns == OPEN_NS,
        )
        try:
            page = await self._page(asked)
        except EncampError as error:
            cursor.is_done = True
            self._gaps.append(self._unreadable(log, error))
            return
        cursor.waiting += page.lines
        cursor.began = cursor.began or page.began
        cursor.place, cursor.reached_ns, cursor.is_done = page.place, page.reached_ns, page.is_done
        name = f"{log.alloc_id[:8]}/{log.task}"
        if page.rotated_until_ns:
            message = f"files of {name} were rotated out, so it lacks {log.kind}"
            self._gaps.append(
                LogGap(cause=GapCause.DELETED, message=message, before_ns=page.rotated_until_ns)
            )

    async def _page(self, asked: api.LogScanRequest) -> api.ScanPage:
        """Raises: EncampError."""
        node = node_to_ask(self._context.state, asked.id)
        if self._now_s() < self._retry_s.get(node.id, 0.0):
            raise Unavailable(_SILENT)
        try:
            async with asyncio.timeout(_NODE_S):
                return await self._page_once_connected(node, asked)
        except TimeoutError:
            self._retry_s[node.id] = self._now_s() + _RETRY_S
            raise Unavailable(_SILENT) from None

    async def _page_once_connected(self, node: Node, asked: api.LogScanRequest) -> api.ScanPage:
        """A node is ready for some seconds before it can be reached. A view of the newest lines does not wait."""
        while True:
            try:
                return await self._to_node.ask(api.NODE_LOG_SCAN, asked, node, self._without_stream)
            except Unavailable as error:
                if self._request.last or not error.details.get("retry_after_s"):
                    raise
            await asyncio.sleep(_RECONNECT_S)

    def _unreadable(self, log: Log, error: EncampError) -> LogGap:
        node = self._context.state.node(log.node_id)
        message = f"logs on {node.name if node else log.node_id[:8]} cannot be read: {error.message}"
        if log.ended_ns == OPEN_NS:
            return LogGap(cause=GapCause.UNREADABLE, message=message)
        return LogGap(cause=GapCause.UNREADABLE_EARLIER, message=f"earlier {message}")

    async def _keep_alive(self) -> None:
        if self._now_s() - self._sent_s > _QUIET_S:
            await self._call.stream.send(encode(LogFrame()))
            self._sent_s = self._now_s()

    async def _send(self, lines: Iterable[LogLine] = (), searched_logs: int | None = None) -> None:
        """With the gaps that are new."""
        gaps = []
        for gap in self._gaps:
            is_in_period = not 0 < gap.before_ns <= self._request.wanted.since_ns
            has_room = len(self._told) < _GAPS_MAX or gap.cause is GapCause.UNREADABLE
            if is_in_period and has_room and gap.message not in self._told:
                self._told.add(gap.message)
                gaps.append(gap)
        self._gaps.clear()
        frame = LogFrame(lines=tuple(lines), gaps=tuple(gaps), searched_logs=searched_logs)
        await self._call.stream.send(encode(frame))
        self._sent_s = self._now_s()


def _shortened(line: LogLine) -> LogLine:
    if len(line.data) <= _LINE_BYTES_MAX:
        return line
    note = f" [and {len(line.data) - _LINE_BYTES_MAX:,} more bytes]"
    return line._replace(data=line.data[:_LINE_BYTES_MAX] + note.encode())
