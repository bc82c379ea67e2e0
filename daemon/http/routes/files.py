"""The files and logs of allocations, and the log of the agent."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import msgspec
from msgspec.structs import replace
from starlette.responses import PlainTextResponse, Response

from daemon.api.agent import AGENT_MONITOR, AGENT_SELF, NODE_MONITOR
from daemon.api.alloc_files import FS_LIST, FS_LOGS, FS_STAT, FS_STREAM, FileFrame, FileInfo
from daemon.api.operation import Operation
from daemon.http.errors import UNKNOWN_ALLOCATION, HttpError
from daemon.http.exchange import CALL_S, Exchange
from daemon.http.route import route
from daemon.http.streaming import HEARTBEAT, JSON, TEXT, Chunks, received, streamed
from daemon.model.base import decode
from daemon.model.errors import EncampError, NotFound, PermissionDenied

#: seconds without data after which a stream of frames gets an empty one.
HEARTBEAT_S = 1.0


@route(FS_LIST, missing=UNKNOWN_ALLOCATION)
async def ls(exchange: Exchange) -> tuple[FileInfo, ...]:
    """The entries of the directory `path` of an allocation."""
    with _errors_of_files():
        path = exchange.query.get("path") or "/"
        return (await exchange.look_up(FS_LIST, id=exchange.path["id"], path=path)).files


@route(FS_STAT, missing=UNKNOWN_ALLOCATION)
async def stat(exchange: Exchange) -> FileInfo:
    """The size, mode, time and content type of the file `path`."""
    with _errors_of_files():
        return (await exchange.look_up(FS_STAT, id=exchange.path["id"], path=_path(exchange))).files[0]


@route(FS_STREAM, "GET /v1/client/fs/cat/{id}", missing=UNKNOWN_ALLOCATION)
async def cat(exchange: Exchange) -> Response:
    """The content of the file `path`."""
    return await _content(exchange, 0, 0)


@route(FS_STREAM, "GET /v1/client/fs/readat/{id}", missing=UNKNOWN_ALLOCATION)
async def read_at(exchange: Exchange) -> Response:
    """At most `limit` bytes of the file `path`, from `offset` on."""
    if not exchange.query.get("offset"):
        raise HttpError(400, "error parsing offset: the parameter is required")
    return await _content(exchange, exchange.number("offset"), exchange.number("limit"))


@route(FS_STREAM, missing=UNKNOWN_ALLOCATION)
async def stream(exchange: Exchange) -> Response:
    """The file `path` in frames, and what is appended to it unless `follow=false`."""
    with _errors_of_files():
        follow = exchange.flag("follow", default=True)
        return await _sent(
            exchange, FS_STREAM, False, path=_path(exchange), follow=follow, **_start(exchange)
        )


@route(FS_LOGS, missing=UNKNOWN_ALLOCATION)
async def logs(exchange: Exchange) -> Response:
    """The stdout or stderr (`type`) of a `task`, in frames or `plain`. Only in encamp: `timed` and `file`."""
    task, kind = exchange.query.get("task"), exchange.query.get("type")
    if not task:
        raise HttpError(400, "must provide task name")
    if kind not in ("stdout", "stderr"):
        raise HttpError(400, "must provide log type (stdout/stderr)")
    fields = {"task": task, "type": kind, "follow": exchange.flag("follow"), **_start(exchange)}
    if file := exchange.query.get("file"):
        if fields["origin"] != "start":
            raise HttpError(400, "with file, the offset counts from the start of that file")
        fields["file"] = file
    return await _sent(exchange, FS_LOGS, exchange.flag("plain"), timed=exchange.flag("timed"), **fields)


@route(AGENT_MONITOR)
async def monitor(exchange: Exchange) -> Response:
    """The live log of this agent or of the node `node_id`, from `log_level` upwards, in frames or `plain`."""
    node, server = exchange.query.get("node_id"), exchange.query.get("server_id")
    if node and server:
        raise HttpError(400, "Cannot target node and server simultaneously")
    if server:
        own = await exchange.look_up(AGENT_SELF)
        if server not in (own.name, f"{own.name}.{own.region}"):
            raise HttpError(501, "only a server itself sends its log: ask that server, without server_id")
    fields = {"log_level": exchange.query.get("log_level") or "INFO", "log_json": exchange.flag("log_json")}
    if node:
        return await _sent(exchange, NODE_MONITOR, exchange.flag("plain"), id=node, **fields)
    return await _sent(exchange, AGENT_MONITOR, exchange.flag("plain"), **fields)


def _path(exchange: Exchange) -> str:
    if not (path := exchange.query.get("path")):
        raise HttpError(400, "must provide a file name")
    return path


def _start(exchange: Exchange) -> dict[str, Any]:
    origin = exchange.query.get("origin") or "start"
    if origin not in ("start", "end"):
        raise HttpError(400, "origin must be start or end")
    return {"offset": exchange.number("offset"), "origin": origin}


class _FileError(HttpError):
    """The allocation was found, and the caller may read its files, but not this one."""


@contextmanager
def _errors_of_files() -> Iterator[None]:
    try:
        yield
    except EncampError as error:
        if "path" not in error.details:
            raise
        path = error.details["path"]
        if isinstance(error, NotFound):
            raise _FileError(404, f"{path}: no such file or directory", error.message) from error
        if isinstance(error, PermissionDenied):
            raise _FileError(403, f"Reading secret file prohibited: {path}", error.message) from error
        raise _FileError(400, error.message, error.message) from error


async def _content(exchange: Exchange, offset: int, limit: int) -> Response:
    try:
        with _errors_of_files():
            return await _sent(exchange, FS_STREAM, True, path=_path(exchange), offset=offset, limit=limit)
    except _FileError as error:
        # Nomad answers with status 200; the header tells this text from the content of a file
        return PlainTextResponse(error.text, headers=error.headers)


async def _sent(
    exchange: Exchange, operation: Operation[Any, Any], is_plain: bool, **fields: Any
) -> Response:
    chunks = _chunks(exchange, operation, is_plain, fields | exchange.path)
    return await streamed(chunks, TEXT if is_plain else JSON)


async def _chunks(
    exchange: Exchange, operation: Operation[Any, Any], is_plain: bool, fields: dict[str, Any]
) -> Chunks:
    async with exchange.stream(operation, framed=True, **fields) as source:
        wait_s = CALL_S
        while True:
            try:
                data = await received(source, wait_s)
            except TimeoutError:
                yield b"" if is_plain else HEARTBEAT
                continue
            if data is None:
                return
            wait_s = CALL_S if is_plain else HEARTBEAT_S
            if not data:
                yield b""
                continue
            frame = decode(data, FileFrame)
            if operation in (AGENT_MONITOR, NODE_MONITOR):
                frame = replace(frame, file_event="log")
            yield frame.data if is_plain else msgspec.json.encode(frame) + b"\n"
