"""Copies data between two sockets, of which one may have TLS, until both directions have ended.

Theory: each direction reads only while it has nothing left to write, so a slow reader slows its writer down and costs
one buffer at most. The end of one direction is passed on with `shutdown`, and the other direction continues. asyncio's
TLS transport can do neither cheaply: it takes 300 KB for each connection, and has no half-closed connections.
"""

import asyncio
import socket
import ssl
from dataclasses import dataclass

from daemon.proxy import sockets, tls

#: the most data in a TLS record.
_RECORD = 16 * 1024
#: all connections read into this buffer; only what cannot be written at once is copied.
_BUFFER = memoryview(bytearray(8 * _RECORD))
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


@dataclass(slots=True)
class ByteCount:
    """A counter that many connections share."""

    value: int = 0


class _Direction:
    """Copies from one socket to the other."""

    __slots__ = (
        "_count",
        "_done",
        "_is_tls",
        "_loop",
        "_rest",
        "_source",
        "_target",
        "has_ended",
        "is_reset",
        "other",
    )
    other: _Direction

    def __init__(
        self, source: socket.socket, target: socket.socket, count: ByteCount, done: asyncio.Future[bool]
    ) -> None:
        self._source, self._target, self._count, self._done = source, target, count, done
        self._is_tls = isinstance(source, ssl.SSLSocket)
        self._loop = done.get_loop()
        self._rest = memoryview(b"")
        self.has_ended = self.is_reset = False
        self._loop.add_reader(source.fileno(), self._read)

    def _read(self) -> None:
        size = 0
        try:
            size = last = self._source.recv_into(_BUFFER)
            # TLS returns one record for each call. Asking for whole records leaves nothing in its buffer, where the
            # event loop would not notice it
            while self._is_tls and last == _RECORD and size <= len(_BUFFER) - _RECORD:
                last = self._source.recv_into(_BUFFER[size:])
                size += last
        except _WOULD_BLOCK:
            if not size:
                return
        except OSError:
            tls.clear_error_queue()
            self._finish(is_complete=False)
            return
        if not size:
            self._end()
            return
        self._count.value += size
        if rest := self._send(_BUFFER[:size]):
            self._rest = memoryview(bytes(rest))
            self._loop.remove_reader(self._source.fileno())
            self._loop.add_writer(self._target.fileno(), self._write)

    def _send(self, data: memoryview) -> memoryview:
        """Returns what the target has no room for."""
        try:
            while data:
                data = data[self._target.send(data) :]
        except _WOULD_BLOCK:
            pass
        except OSError as error:
            tls.clear_error_queue()
            # what the target has sent before must still reach the source. The kernel reports a reset only once
            self.other.is_reset = not isinstance(error, BrokenPipeError)
            self._stop()
            self._ended()
            return data[:0]
        return data

    def _write(self) -> None:
        self._rest = self._send(self._rest)
        if not self._rest and not self.has_ended:
            self._rest = memoryview(b"")
            self._loop.remove_writer(self._target.fileno())
            self._loop.add_reader(self._source.fileno(), self._read)

    def _end(self) -> None:
        if self.is_reset:
            self._finish(is_complete=False)
            return
        self._stop()
        try:
            # not the method of SSLSocket, which would turn TLS off for the other direction too
            socket.socket.shutdown(self._target, socket.SHUT_WR)
        except OSError:
            pass  # the other direction learns why from its next read
        self._ended()

    def _ended(self) -> None:
        self.has_ended = True
        if self.other.has_ended:
            self._finish(is_complete=True)

    def _finish(self, *, is_complete: bool) -> None:
        if not self._done.done():
            self._done.set_result(is_complete)

    def _stop(self) -> None:
        self._loop.remove_reader(self._source.fileno())
        self._loop.remove_writer(self._target.fileno())

    def close(self) -> None:
        """Stop copying, and drop the reference cycle, so that the memory of TLS is freed at once."""
        if not self.has_ended:
            self._stop()
        del self.other


async def relay(client: socket.socket, server: socket.socket, sent: ByteCount, received: ByteCount) -> None:
    """Copy until both have ended, and close them. After an error or a cancellation both peers get a reset."""
    done: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
    there, back = _Direction(client, server, sent, done), _Direction(server, client, received, done)
    there.other, back.other = back, there
    is_complete = False
    try:
        is_complete = await done
    finally:
        there.close()
        back.close()
        for sock in (client, server):
            sockets.close(sock) if is_complete else sock.close()
