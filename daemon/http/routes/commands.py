"""Commands and actions that run inside a task, over a WebSocket.

Theory: Nomad's clients expect every error after the upgrade, as the reason of the frame that closes the connection.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Annotated, Any

import msgspec
from starlette.websockets import WebSocket, WebSocketDisconnect, WebSocketState

from daemon.aio.futures import first
from daemon.api.alloc_files import ALLOC_EXEC, ExecInput, ExecOutput
from daemon.api.allocs import ALLOC_GET
from daemon.api.jobs import JOB_GET
from daemon.api.runs import ALLOC_ATTACH
from daemon.http.errors import UNKNOWN_ALLOCATION, HttpError, http_error
from daemon.http.exchange import CALL_S, Exchange
from daemon.http.route import route
from daemon.http.streaming import received
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, PeerFault
from daemon.rpc.stream import Stream

#: a silent command gets an empty message at this interval, so that a client which has gone is noticed.
HEARTBEAT_S = 10.0
#: the node buffers a fixed number of frames, so each must be small.
_INPUT_BYTES = 64 * 1024
#: the WebSocket protocol allows no longer reason.
_REASON_BYTES = 123
_NORMAL, _REFUSED, _FAILED = 1000, 1008, 1011
_Length = Annotated[int, msgspec.Meta(ge=0, lt=2**16)]


class _Handshake(msgspec.Struct):
    version: int
    auth_token: str = ""


class _Stdin(msgspec.Struct):
    data: bytes | None = None
    close: bool = False


class _Size(msgspec.Struct):
    height: _Length = 0
    width: _Length = 0


class _Input(msgspec.Struct):
    stdin: _Stdin | None = None
    tty_size: _Size | None = None


@route(ALLOC_EXEC, "WEBSOCKET /v1/client/allocation/{id}/exec")
async def execute(exchange: Exchange) -> None:
    """Run a `command`, a JSON list of words, in a `task`."""

    async def fields() -> dict[str, Any]:
        command = _read(exchange.query.get("command", ""), tuple[str, ...], "the parameter command")
        return {"command": command, "tty": exchange.flag("tty")}

    await _session(exchange, exchange.path["id"], fields)


@route(ALLOC_ATTACH, "WEBSOCKET /v1/encamp/allocation/{id}/attach")
async def attach(exchange: Exchange) -> None:
    """Start the `task` of a one-off run, with a terminal of `rows` and `columns`. The messages are those of exec."""

    async def fields() -> dict[str, Any]:
        return {"rows": exchange.number("rows"), "columns": exchange.number("columns")}

    await _session(exchange, exchange.path["id"], fields)


@route(ALLOC_EXEC, "WEBSOCKET /v1/job/{id}/action")
async def action(exchange: Exchange) -> None:
    """Run an `action` of a `task` in the allocation `allocID`."""
    alloc_id, name = exchange.query.get("allocID", ""), exchange.query.get("action", "")

    async def fields() -> dict[str, Any]:
        if not (alloc_id and name):
            raise HttpError(400, "must provide allocID and action")
        alloc = (await exchange.look_up(ALLOC_GET, id=alloc_id)).allocation
        if alloc.job_id != exchange.path["id"]:
            raise HttpError(400, f"job {exchange.path['id']} does not have allocation {alloc.id}")
        return {"action": name, "tty": exchange.flag("tty")}

    await _session(exchange, alloc_id, fields)


@route(JOB_GET, "GET /v1/job/{id}/actions", missing="job not found")
async def actions(exchange: Exchange) -> list[dict[str, Any]]:
    """The actions of the tasks of a job."""
    job = (await exchange.ask(JOB_GET, **exchange.path)).job
    # Nomad's answer to this route does not say who has answered
    exchange.headers["X-Nomad-KnownLeader"] = "false"
    return [
        {
            "Name": each.name,
            "Command": each.command,
            "Args": each.args or None,
            "TaskName": task.name,
            "TaskGroupName": group.name,
        }
        for group in job.task_groups
        for task in group.tasks
        for each in task.actions
    ]


async def _session(
    exchange: Exchange, alloc_id: str, fields: Callable[[], Awaitable[dict[str, Any]]]
) -> None:
    socket: WebSocket = exchange.connection
    failure = None
    with suppress(WebSocketDisconnect):
        await socket.accept()
        try:
            if exchange.flag("ws_handshake"):
                exchange.token = await _token(socket) or exchange.token
            asked = {"task": exchange.query.get("task", ""), **await fields()}
            async with exchange.stream(exchange.operation, id=alloc_id, **asked) as stream:
                await first(_pass_output(stream, socket), _pass_input(socket, stream))
        except HttpError as error:
            failure = error
        except EncampError as error:
            failure = http_error(error, UNKNOWN_ALLOCATION.format(id=alloc_id))
        if WebSocketState.DISCONNECTED not in (socket.client_state, socket.application_state):
            code = _NORMAL if failure is None else _FAILED if failure.status >= 500 else _REFUSED
            reason = failure.text.encode(errors="replace")[:_REASON_BYTES] if failure else b""
            await socket.close(code, reason.decode(errors="ignore"))


async def _token(socket: WebSocket) -> str:
    """A browser cannot set headers, so its first message has the token."""
    try:
        async with asyncio.timeout(CALL_S):
            handshake = await _message(socket, _Handshake)
    except TimeoutError:
        raise HttpError(408, f"the handshake did not arrive within {CALL_S:g} s") from None
    if handshake.version != 1:
        raise HttpError(400, "unsupported handshake value: the version must be 1")
    return handshake.auth_token


async def _message[T](socket: WebSocket, kind: type[T]) -> T:
    message = await socket.receive()
    if message["type"] == "websocket.disconnect":
        raise WebSocketDisconnect
    return _read(message.get("text") or message.get("bytes") or "", kind, "a message")


def _read[T](text: str | bytes, kind: type[T], what: str) -> T:
    try:
        return msgspec.json.decode(text, type=kind)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise HttpError(400, f"cannot read {what}: {error}") from None


async def _pass_input(socket: WebSocket, stream: Stream) -> None:
    while True:
        message = await _message(socket, _Input)
        stdin, size = message.stdin or _Stdin(), message.tty_size
        data = stdin.data or b""
        frames = [ExecInput(stdin=data[at : at + _INPUT_BYTES]) for at in range(0, len(data), _INPUT_BYTES)]
        frames += [ExecInput(close=True)] if stdin.close else []
        frames += [ExecInput(rows=size.height, columns=size.width)] if size else []
        # if the command has ended, the output says how
        with suppress(EncampError):
            for frame in frames:
                await stream.send(encode(frame))


async def _pass_output(stream: Stream, socket: WebSocket) -> None:
    async def send(**message: Any) -> None:
        await socket.send_text(msgspec.json.encode(message).decode())

    while True:
        try:
            data = await received(stream, HEARTBEAT_S)
        except TimeoutError:
            await send()
            continue
        if data is None:
            raise PeerFault("the node closed the stream before the command exited")
        output = decode(data, ExecOutput)
        if output.stdout:
            await send(stdout={"data": output.stdout})
        if output.stderr:
            await send(stderr={"data": output.stderr})
        if output.error:
            raise HttpError(500, output.error)
        if output.exited:
            await send(stdout={"close": True})
            await send(stderr={"close": True})
            await send(exited=True, result={"exit_code": output.exit_code})
            return
