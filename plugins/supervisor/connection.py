"""Connection: one client of the supervisor. Reads requests, queues answers, and owns the commands that it has started.

Theory: answers are sent at once. If the socket does not accept them, they wait in a bounded queue. A client that does
not read its answers is disconnected. After a reconnect, it repeats its requests, which is always safe. Commands (`run`)
belong to the connection, and are killed when it closes.
"""

import os
import socket
import struct
lazy from collections.abc import Callable
lazy from typing import Any

from plugins.supervisor import protocol
from plugins.supervisor.loop import Loop, log
lazy from plugins.supervisor.session import Session

_QUEUE_MAX_COUNT = 4096


class Connection:
    """One accepted socket."""

    def __init__(
        self,
        loop: Loop,
        sock: socket.socket,
        on_request: Callable[[Connection, dict[str, Any], list[int]], None],
        on_close: Callable[[Connection], None],
    ) -> None:
        self._loop = loop
        self._sock = sock
        self._on_request = on_request
        self._on_close = on_close
        self._queue: list[bytes] = []
        self.greeted = False
        self.sessions: dict[int, Session] = {}
        self.pid, self.uid, _ = struct.unpack(
            "3i", sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        )
        sock.setblocking(False)
        loop.watch(sock.fileno(), self._on_ready)

    @property
    def is_open(self) -> bool:
        """False after the connection was closed; answers to it are then dropped."""
        return self._sock.fileno() >= 0

    def _on_ready(self) -> None:
        self._flush()
        # a limited number, so that one client cannot block the loop for the others
        for _ in range(32):
            if not self.is_open:
                return
            try:
                message, fds = protocol.receive(self._sock)
            except EOFError:
                self.close()
                return
            except BlockingIOError:
                return
            except (OSError, protocol.BadMessage) as error:
                log(f"client {self.pid}: {error}; closing its connection")
                self.close()
                return
            self._on_request(self, message, fds)

    def send(self, message: dict[str, Any]) -> None:
        """Send a message, or queue it."""
        if not self.is_open:
            return
        if len(self._queue) >= _QUEUE_MAX_COUNT:
            log(f"client {self.pid}: does not read its responses; closing its connection")
            self.close()
            return
        data, _, body = protocol.encode(message)
        if body is not None:
            # answers are always small enough; see LIST_PAGE_COUNT
            os.close(body)
            raise protocol.BadMessage("response too long")
        self._queue.append(data)
        self._flush()

    def _flush(self) -> None:
        had_queued = bool(self._queue)
        while self._queue:
            try:
                self._sock.send(self._queue[0])
            except BlockingIOError:
                self._loop.watch_write(self._sock.fileno(), self._on_ready)
                return
            except OSError:
                self.close()
                return
            del self._queue[0]
        if had_queued and self.is_open:
            self._loop.watch_read(self._sock.fileno(), self._on_ready)

    def close(self) -> None:
        """Close the socket and kill its commands. Idempotent."""
        if not self.is_open:
            return
        self._loop.unwatch(self._sock.fileno())
        self._sock.close()
        self._queue.clear()
        for session in list(self.sessions.values()):
            session.cancel()
        self._on_close(self)
