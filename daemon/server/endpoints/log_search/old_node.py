"""A page of a log whose node cannot search yet: the node sends a part of the log, and this server searches that."""

import asyncio
import dataclasses
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api.alloc_files import FS_LOGS, FileFrame, LogsRequest
from daemon.api.log_archive import NODE_ARCHIVE_READ, NodeArchiveReadRequest
from daemon.api.log_search import LogScanRequest, LogSearchRequest, ScanPage
from daemon.model.base import decode
from daemon.model.errors import NotFound, Unavailable
from daemon.model.log_archive import LOG_ARCHIVE_SINCE
from daemon.model.log_lines import Matcher
from daemon.model.node import Node
from daemon.rpc.dispatch import Call
from daemon.server.routing.to_node import NodeRouter, is_below_level
from daemon.state.state import State

WINDOW_BYTES = 1024 * 1024


class _Full(Exception):
    """Ends the node's stream."""


class _Window:
    """Takes the place of a caller's stream, and keeps what the node sends."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.times: list[tuple[int, int]] = []
        self.place: tuple[int, int] | None = None
        self.rotated_until_ns = 0

    async def send(self, data: bytes) -> None:
        frame = decode(data, FileFrame) if data else FileFrame()
        if frame.file_event and frame.times:
            self.rotated_until_ns = frame.times[0][1]
        elif frame.data:
            self.times += [(len(self.data) + at, time_ns) for at, time_ns in frame.times or [(0, 0)]]
            self.data += frame.data
            self.place = int(frame.file.rpartition(".")[2]), frame.offset
            if len(self.data) >= WINDOW_BYTES:
                raise _Full

    async def recv(self) -> None:
        await asyncio.Event().wait()

    def end(self) -> None:
        """The node has sent all."""


async def page_of_old_node(
    state: State,
    to_node: NodeRouter,
    node: Node,
    search: LogSearchRequest,
    request: LogScanRequest,
    call: Call,
) -> ScanPage:
    """Backwards, there is only one page. Raises: EncampError."""
    owner = state.logs_of(search.namespace, search.job_id)
    if is_below_level(node, LOG_ARCHIVE_SINCE):
        raise Unavailable("its version of encamp is too old for a search; upgrade it")
    window: Any = _Window()
    call, asked = dataclasses.replace(call, _stream=window), _window_request(request, search.namespace)
    with suppress(_Full):
        if alloc := state.alloc(request.alloc_id):
            await to_node.ask(FS_LOGS, asked, alloc, call)
        elif owner is None:
            raise NotFound("the job was purged")
        else:
            archived = NodeArchiveReadRequest(id=node.id, owner=replace(owner, nodes={}), log=asked)
            await to_node.ask(NODE_ARCHIVE_READ, archived, node, call)
    if window.place is None:
        return ScanPage(place=request.place, is_done=True)
    return await in_thread(_page, window, request)


def _window_request(request: LogScanRequest, namespace: str) -> LogsRequest:
    log = LogsRequest(id=request.alloc_id, namespace=namespace, task=request.task, type=request.type)
    log = replace(log, framed=True, timed=True, reports_gap=request.place is None)
    if request.place:
        file, offset = request.place
        return replace(log, file=f"alloc/logs/{request.task}.{request.type}.{file}", offset=offset)
    if request.backwards:
        return replace(log, since_ns=request.wanted.since_ns, origin="end", offset=WINDOW_BYTES)
    return replace(log, since_ns=request.wanted.since_ns)


def _page(window: _Window, request: LogScanRequest) -> ScanPage:
    assert window.place is not None
    data, times, (file, offset) = bytes(window.data), window.times, window.place
    is_full = len(data) >= WINDOW_BYTES
    if is_full and request.backwards:
        # the first line may lack its beginning
        cut = data.find(b"\n") + 1
        data, times = data[cut:], [(max(0, at - cut), time_ns) for at, time_ns in times]
    elif is_full and (unfinished := len(data.rpartition(b"\n")[2])) < min(offset, len(data)):
        data, offset = data[: len(data) - unfinished], offset - unfinished
    lines = Matcher(request.wanted).lines(data, times)
    return ScanPage(
        lines=tuple(reversed(lines) if request.backwards else lines),
        began=(file, offset),
        place=(file, offset),
        reached_ns=times[-1][1],
        is_done=request.backwards or not is_full or request.wanted.is_after(times[-1][1]),
        rotated_until_ns=window.rotated_until_ns,
        unsent_until_ns=times[0][1] if is_full and request.backwards else 0,
    )
