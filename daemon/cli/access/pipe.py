"""Copies between a local socket and the stream of one forwarded connection.

Theory: neither direction ever waits for the other, or two programs that both write before they read would stop for
good. At most one frame is held here; beyond that, the stream's credit and the socket's buffer slow the writer down.
"""

import select
import socket
import threading
import time

from daemon.cli.connection.session import StreamPort
from daemon.model.errors import EncampError
from daemon.rpc.frame_size import FrameSize

_TICK_S = 0.5
#: while the local program reads nothing, only a look at the stream reveals new credit.
_CREDIT_POLL_S = 0.01


class Pipe:
    def __init__(self, stream: StreamPort, local: socket.socket) -> None:
        self._stream = stream
        self._local = local
        self._unwritten = memoryview(b"")
        self._size = FrameSize(time.monotonic())
        self._is_reading = True
        self._has_ended = False

    def run(self, stop: threading.Event) -> bool:
        """Whether the connection has come to its end before `stop`. Raises: EncampError; OSError of the socket."""
        self._local.setblocking(False)
        while not (self._has_ended or stop.is_set()):
            has_moved = self._to_task() | self._from_task()
            if not has_moved:
                self._wait()
        return self._has_ended

    def _to_task(self) -> bool:
        if not (self._is_reading and self._stream.can_send):
            return False
        try:
            data = self._local.recv(self._size.limit)
        except BlockingIOError:
            return False
        self._size.count(len(data), time.monotonic())
        # at the end, the empty frame is END_OF_DATA
        self._is_reading = bool(data)
        try:
            self._stream.send(data)
        except EncampError:
            # the error comes again after the frames that have arrived
            self._is_reading = False
        return True

    def _from_task(self) -> bool:
        if not self._unwritten:
            try:
                frame = self._stream.recv(0)
            except TimeoutError:
                return False
            if frame is None:
                self._has_ended = True
                return True
            if not frame:
                self._local.shutdown(socket.SHUT_WR)
                return True
            self._unwritten = memoryview(frame)
        try:
            self._unwritten = self._unwritten[self._local.send(self._unwritten) :]
        except BlockingIOError:
            return False
        return True

    def _wait(self) -> None:
        can_take = self._is_reading and self._stream.can_send
        if not self._unwritten:
            self._stream.poll([self._local.fileno()] if can_take else [], _TICK_S)
            return
        lacks_credit = self._is_reading and not can_take
        poller = select.poll()
        poller.register(self._local, select.POLLOUT | (select.POLLIN if can_take else 0))
        poller.poll(1000 * (_CREDIT_POLL_S if lacks_credit else _TICK_S))
        self._stream.refresh()
