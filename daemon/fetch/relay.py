"""A SOCKS proxy for git, so that its connections go through the gate as well.

Theory: git looks up names and follows redirects by itself. With this proxy it only names hosts, and this process
connects. There are no threads, because a process with threads must not fork, and this one starts git. git has a
connection or two, so it does no harm that one waits while another is opened.
Source: RFC 1928.
"""

import ipaddress
import select
import socket
import struct
from contextlib import suppress

from daemon.fetch.addresses import Gate
from daemon.fetch.order import FetchError

_PIECE = 1 << 18
#: seconds for what git does at once, and for one side to take what the other has sent.
_PROMPT_S, _SLOW_S = 5.0, 60.0
_OK, _FORBIDDEN = 0, 2
_IPV4, _NAME, _IPV6 = 1, 3, 4


class Relay:
    """Listens on this machine while it is open, and works during `turn`. Use it in a `with` block."""

    def __init__(self, gate: Gate) -> None:
        self._gate = gate
        self._listening = socket.create_server(("127.0.0.1", 0), backlog=16)
        self.port = int(self._listening.getsockname()[1])
        #: each socket from which more may come, with the other one of its connection.
        self._ways: dict[socket.socket, socket.socket] = {}
        #: why the last connection was not made; "" when each was.
        self.trouble = ""

    def __enter__(self) -> Relay:
        return self

    def __exit__(self, *exc_info: object) -> None:
        for each in (self._listening, *self._ways, *self._ways.values()):
            each.close()

    def turn(self, end: int, limit_s: float) -> None:
        """Serve until the file descriptor `end` is ready, or the time is over; at most one round."""
        waiting: list[int | socket.socket] = [end, self._listening, *self._ways]
        for each in select.select(waiting, [], [], limit_s)[0]:
            if each is self._listening:
                self._open()
            elif isinstance(each, socket.socket) and each in self._ways:
                self._pass_on(each)

    def _open(self) -> None:
        client, _ = self._listening.accept()
        client.settimeout(_PROMPT_S)
        try:
            host, port = _asked(client)
            server = self._gate.connect(host, port)
            client.sendall(_answer(_OK))
        except FetchError as error:
            self.trouble = str(error)
            with client, suppress(OSError):
                client.sendall(_answer(_FORBIDDEN))
        except OSError, EOFError:
            client.close()
        else:
            self._ways |= {client: server, server: client}
            for each in (client, server):
                each.settimeout(_SLOW_S)

    def _pass_on(self, source: socket.socket) -> None:
        target = self._ways[source]
        try:
            data = source.recv(_PIECE)
            if data:
                target.sendall(data)
                return
            del self._ways[source]
            target.shutdown(socket.SHUT_WR)
            is_over = target not in self._ways
        except OSError:
            is_over = True
        if is_over:
            for each in (source, target):
                self._ways.pop(each, None)
                each.close()


def _exactly(sock: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        piece = sock.recv(count - len(data))
        if not piece:
            raise EOFError
        data += piece
    return data


def _asked(client: socket.socket) -> tuple[str, int]:
    """The host and port that the client wants."""
    _exactly(client, _exactly(client, 2)[1])
    client.sendall(b"\5\0")
    kind = _exactly(client, 4)[3]
    if kind == _NAME:
        host = _exactly(client, _exactly(client, 1)[0]).decode()
    else:
        host = str(ipaddress.ip_address(_exactly(client, 16 if kind == _IPV6 else 4)))
    (port,) = struct.unpack("!H", _exactly(client, 2))
    return host, port


def _answer(code: int) -> bytes:
    return bytes((5, code, 0, _IPV4, 0, 0, 0, 0, 0, 0))
