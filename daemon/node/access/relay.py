"""Copies between a caller's stream and a socket, in both directions. Each direction may end before the other."""

import asyncio
import socket
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from daemon.aio.scope import Scope
from daemon.api.task_access import END_OF_DATA
from daemon.node.ports import ServerStream
from daemon.rpc.frame_size import FrameSize


async def relay(
    stream: ServerStream, sock: socket.socket, peer_gone: Callable[[], Coroutine[Any, Any, Any]]
) -> None:
    """Returns when the socket's data has ended, and the caller's has too or `peer_gone` returns.

    Raises: OSError if the socket is reset; the error of the stream.
    """
    loop = asyncio.get_running_loop()
    async with Scope("relay", on_failure=lambda name, error: None) as scope:
        writing = scope.spawn(_write(stream, sock), "write")
        size = FrameSize(loop.time())
        while data := await loop.sock_recv(sock, size.limit):
            await stream.send(data)
            size.count(len(data), loop.time())
        await stream.send(END_OF_DATA)
        await asyncio.wait([writing, scope.spawn(peer_gone(), "peer")], return_when=asyncio.FIRST_COMPLETED)


async def _write(stream: ServerStream, sock: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    # a peer that reads no more may still have sent a response
    with suppress(OSError):
        while data := await stream.recv():
            await loop.sock_sendall(sock, data)
        sock.shutdown(socket.SHUT_WR)
