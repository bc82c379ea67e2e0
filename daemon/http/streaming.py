"""Answers that are sent while they are made: files, logs and events.

Theory: the next chunk is taken only when the client has accepted the one before, and the agent's stream has a fixed
credit. So a client that does not read costs a bounded buffer, and slows down nothing but its own stream.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, aclosing

from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from daemon.aio.futures import first
from daemon.model.base import decode
from daemon.model.errors import DeadlineExceeded, EncampError
from daemon.rpc.stream import Stream

Chunks = AsyncGenerator[bytes]

JSON = "application/json"
TEXT = "text/plain; charset=utf-8"
HEARTBEAT = b"{}\n"


async def streamed(chunks: Chunks, media_type: str) -> Response:
    """An error before the first chunk, which may be empty, is raised here, so that it gets its status."""
    return _Streamed(await anext(chunks, b""), chunks, media_type)


async def received(stream: Stream, wait_s: float | None) -> bytes | None:
    """The next frame; None at the end. Raises: TimeoutError; the error that ended the stream."""
    async with asyncio.timeout(wait_s):
        return await stream.recv()


async def frames[F](
    opening: AbstractAsyncContextManager[Stream], kind: type[F], silence_s: float
) -> AsyncGenerator[F]:
    """The decoded frames of a stream. Raises: DeadlineExceeded after such a silence; the error that ended it."""
    try:
        async with opening as stream:
            while (data := await received(stream, silence_s)) is not None:
                yield decode(data, kind)
    except TimeoutError:
        raise DeadlineExceeded(f"the server has sent nothing for {silence_s:g} s") from None


class _Streamed(StreamingResponse):
    def __init__(self, head: bytes, chunks: Chunks, media_type: str) -> None:
        super().__init__(chunks, media_type=media_type)
        self._head = head
        self._chunks = chunks

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with aclosing(self._chunks):
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            try:
                if scope["method"] != "HEAD":
                    await first(self._send_all(send), self.listen_for_disconnect(receive))
            except EncampError:
                # without its last chunk, the client sees that the body is incomplete
                return
        await send({"type": "http.response.body", "body": b""})

    async def _send_all(self, send: Send) -> None:
        chunk: bytes | None = self._head
        while chunk is not None:
            await send({"type": "http.response.body", "body": chunk, "more_body": True})
            chunk = await anext(self._chunks, None)
