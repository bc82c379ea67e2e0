"""Calls in both directions between the agent and the process of a plugin, over one socket.

Theory: each message is its length and a msgpack value. Both sides number their own calls. A cancelled call is cancelled
on the other side, too. What comes from a plugin is read as the type that its caller expects, so an answer of another
form is an error that names the call. Messages have a largest size, which also bounds what a plugin can make the agent
keep in memory.
"""

import asyncio
import os
import struct
import traceback
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import msgspec

from plugins.common import DriverError, TaskNotFound
from plugins.driver import ConfigError

#: a task's configuration and environment travel in one message, and so does a chunk of a command's output.
MESSAGE_MAX_BYTES = 8 * 1024 * 1024
#: calls of one side that the other one has not answered yet.
_CALLS_MAX = 10_000
#: characters of the text of an error or an event.
TEXT_MAX = 4000
_LENGTH = struct.Struct(">I")
_encoder = msgspec.msgpack.Encoder()


class _Ask(msgspec.Struct, tag="ask", array_like=True):
    number: int
    name: str
    body: msgspec.Raw


class _Answer(msgspec.Struct, tag="answer", array_like=True):
    number: int
    body: msgspec.Raw


class _Fault(msgspec.Struct, tag="fault", array_like=True):
    number: int
    kind: str
    text: str
    recoverable: bool = False
    problems: list[tuple[str, str]] = []


class _Cancel(msgspec.Struct, tag="cancel", array_like=True):
    number: int


_decoder = msgspec.msgpack.Decoder(_Ask | _Answer | _Fault | _Cancel)


class ChannelLost(Exception):
    """The other process has ended, or broke the rules of the channel."""


class WrongAnswer(Exception):
    """The answer has another form than the call expects."""


class Unexpected(Exception):
    """The other side raised an error that its interface does not name. The text has the error's type."""


#: carries out a call: (name, body) -> answer.
Handler = Callable[[str, bytes], Awaitable[Any]]


class Channel:
    """One end. `run` is its loop. `limits`: the most bytes that the answer to a call may have, by its name."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        handler: Handler,
        limits: Mapping[str, int] | None = None,
    ) -> None:
        self._limits = limits or {}
        self._reader = reader
        self._writer = writer
        self._handler = handler
        self._asked: dict[int, asyncio.Future[msgspec.Raw]] = {}
        self._serving: dict[int, asyncio.Task[None]] = {}
        self._next = 0
        self._lost = False

    async def call(self, name: str, answer: Any, *arguments: Any) -> Any:
        """Ask the other side, and read its answer as this type.

        Raises: what the other side raised; ChannelLost, WrongAnswer, Unexpected.
        """
        if self._lost:
            raise ChannelLost
        self._next += 1
        number = self._next
        future = self._asked[number] = asyncio.get_running_loop().create_future()
        try:
            await self._send(_Ask(number, name, msgspec.Raw(_encoder.encode(arguments))))
            body = await future
        except asyncio.CancelledError:
            if not self._lost:
                self._write(_Cancel(number))
            raise
        finally:
            del self._asked[number]
        if len(body) > (limit := self._limits.get(name, MESSAGE_MAX_BYTES)):
            raise WrongAnswer(
                f"the response to `{name}` has {len(body):,} bytes, more than the limit of {limit:,}"
            )
        try:
            return msgspec.msgpack.decode(body, type=answer)
        except (msgspec.DecodeError, ValueError, TypeError, RecursionError) as error:
            raise WrongAnswer(f"the response to `{name}` is malformed: {error}") from error

    async def run(self) -> None:
        """Serve until the other side ends. Raises ChannelLost when it breaks the rules."""
        try:
            while True:
                (length,) = _LENGTH.unpack(await self._reader.readexactly(_LENGTH.size))
                if length > MESSAGE_MAX_BYTES:
                    raise ChannelLost(f"it sent a message of {length:,} bytes")
                self._take(await self._reader.readexactly(length))
        except asyncio.IncompleteReadError, ConnectionError:
            return
        finally:
            await self._end()

    def _take(self, data: bytes) -> None:
        try:
            message = _decoder.decode(data)
        except (msgspec.DecodeError, ValueError, TypeError, RecursionError) as error:
            raise ChannelLost(f"it sent a message that cannot be read: {error}") from error
        match message:
            case _Ask():
                if len(self._serving) >= _CALLS_MAX:
                    raise ChannelLost(f"it had more than {_CALLS_MAX:,} open calls")
                task = asyncio.create_task(self._serve(message), name=f"plugin call {message.name}")
                self._serving[message.number] = task
            case _Cancel(number):
                if number in self._serving:
                    self._serving[number].cancel()
            case _Answer(number, body):
                future = self._asked.get(number)
                if future is not None and not future.done():
                    future.set_result(body)
            case _Fault():
                future = self._asked.get(message.number)
                if future is not None and not future.done():
                    future.set_exception(_error(message))

    async def _serve(self, ask: _Ask) -> None:
        try:
            answer = await self._handler(ask.name, bytes(ask.body))
            reply: _Answer | _Fault = _Answer(ask.number, msgspec.Raw(_encoder.encode(answer)))
        except asyncio.CancelledError:
            reply = _Fault(ask.number, "cancelled", "the call was cancelled")
        except Exception as error:
            reply = _fault(ask.number, error)
        finally:
            del self._serving[ask.number]
        try:
            await self._send(reply)
        except Unexpected as error:
            await self._send(_fault(ask.number, error))
        except ChannelLost, ConnectionError:
            pass  # nobody waits for it any more

    async def _send(self, message: _Ask | _Answer | _Fault | _Cancel) -> None:
        self._write(message)
        await self._writer.drain()

    def _write(self, message: _Ask | _Answer | _Fault | _Cancel) -> None:
        if self._lost:
            raise ChannelLost
        data = _encoder.encode(message)
        if len(data) > MESSAGE_MAX_BYTES:
            raise Unexpected(f"{len(data):,} bytes exceed the size limit of a message")
        self._writer.write(_LENGTH.pack(len(data)) + data)

    async def _end(self) -> None:
        self._lost = True
        for future in self._asked.values():
            if not future.done():
                future.set_exception(ChannelLost())
        serving = list(self._serving.values())
        for task in serving:
            task.cancel()
        if serving:
            await asyncio.wait(serving)
        self._writer.close()


def _fault(number: int, error: Exception) -> _Fault:
    text = str(error)[:TEXT_MAX]
    match error:
        case TaskNotFound():
            return _Fault(number, "not-found", text)
        case DriverError():
            return _Fault(number, "driver", text, error.recoverable)
        case ConfigError():
            return _Fault(number, "config", text, problems=error.problems)
    what = f"{type(error).__name__}: {text}" if text else type(error).__name__
    return _Fault(number, "other", what + _place(error))


def _place(error: Exception) -> str:
    """Where an error was raised: the author of a plugin sees no traceback."""
    frames = traceback.extract_tb(error.__traceback__)
    return f", at {os.path.basename(frames[-1].filename)}:{frames[-1].lineno}" if frames else ""


def _error(fault: _Fault) -> Exception:
    match fault.kind:
        case "not-found":
            return TaskNotFound(fault.text)
        case "driver":
            return DriverError(fault.text, recoverable=fault.recoverable)
        case "config":
            return ConfigError(fault.problems)
    return Unexpected(fault.text)
