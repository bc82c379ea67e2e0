"""The agent's end of the channel to the HTTP process, and the sockets of tasks that it hands over.

Theory: the agent listens on each task's socket, which costs one file descriptor. At the first connection it sends the
listening socket to the HTTP process, which accepts all connections from then on. The agent keeps its copy, so clients
wait in the backlog while a process that has died is replaced.
"""

import asyncio
import itertools
import socket
from collections.abc import Callable

import msgspec

from daemon.agent.http_setup import Order
from daemon.config.settings import TlsSettings


class Channel:
    """`wake`: starts the HTTP process, unless it runs."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._numbers = itertools.count(1)
        self._tasks: dict[int, socket.socket] = {}
        #: the tasks whose sockets the process has got, or will get.
        self._used: set[int] = set()
        #: orders that are not sent yet: at most one for each task, and one about TLS.
        self._orders: dict[int, Order] = {}
        self._socket: socket.socket | None = None

    def add(self, listening: socket.socket) -> Callable[[], None]:
        """Take over the socket of a task. Returns a function that closes it."""
        number = next(self._numbers)
        self._tasks[number] = listening
        asyncio.get_running_loop().add_reader(listening, self._hand_over, number)
        return lambda: self._remove(number)

    def use_tls(self, tls: TlsSettings) -> None:
        """Tell a running process to read the certificates again."""
        if self._socket is not None:
            self._order(Order(tls=tls))

    def _hand_over(self, number: int) -> None:
        asyncio.get_running_loop().remove_reader(self._tasks[number])
        self._used.add(number)
        self._order(Order(task=number))
        self._wake()

    def _remove(self, number: int) -> None:
        if (listening := self._tasks.pop(number, None)) is None:
            return
        asyncio.get_running_loop().remove_reader(listening)
        listening.close()
        if number in self._used:
            self._used.remove(number)
            self._order(Order(task=number))

    def _order(self, order: Order) -> None:
        self._orders[order.task] = order
        if self._socket is not None:
            asyncio.get_running_loop().add_writer(self._socket, self._flush, self._socket)

    def _flush(self, channel: socket.socket) -> None:
        try:
            for number, order in list(self._orders.items()):
                files = [self._tasks[number].fileno()] if number in self._tasks else []
                socket.send_fds(channel, [msgspec.json.encode(order)], files)
                del self._orders[number]
        except BlockingIOError:
            return
        except OSError:
            pass  # the process has ended; `disconnect` follows
        asyncio.get_running_loop().remove_writer(channel)

    def connect(self) -> socket.socket:
        """The end for a new process; the caller closes it. Raises: OSError."""
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._socket.setblocking(False)
        asyncio.get_running_loop().add_writer(self._socket, self._flush, self._socket)
        return theirs

    def disconnect(self) -> None:
        """The process has ended: wait for connections to the sockets that it had."""
        loop = asyncio.get_running_loop()
        if self._socket is not None:
            loop.remove_writer(self._socket)
            self._socket.close()
            self._socket = None
        self._orders.clear()
        while self._used:
            number = self._used.pop()
            loop.add_reader(self._tasks[number], self._hand_over, number)

    def close(self) -> None:
        self.disconnect()
        for number in list(self._tasks):
            self._remove(number)
