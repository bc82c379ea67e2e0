"""A command's connection to any one of several servers.

Theory: a request is sent to the next server only if it cannot take effect twice. A context that verifies the name of
the cluster's servers also learns their addresses, and remembers the last one that has worked.
"""

import os
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, NoReturn
from urllib.parse import urlsplit

from daemon.api.agent import STATUS_LEADER, LeaderResponse
from daemon.api.base import Query, Write
from daemon.api.https import SERVER_NAME
from daemon.api.operation import Kind, Operation
from daemon.cli.connection import contexts
from daemon.cli.connection.session import ConnectionPort, StreamPort
from daemon.cli.connection.settings import Settings, contexts_path
from daemon.model.errors import DeadlineExceeded, EncampError, NotLeader, Unavailable
from daemon.model.networking.addresses import host_port
from daemon.rpc.address import parse_address
from daemon.rpc.write_ids import WriteIds

#: for one server, in the first and the second round.
_CONNECT_S = (3.0, 10.0)
#: from the first failure of a request; an election is over by then.
_RETRY_S = 8.0
_PAUSE_S = 0.25


def siblings(url: str, peers: Iterable[str]) -> tuple[str, ...]:
    """The URLs of the servers with these RPC addresses, at the port of `url`."""
    port = urlsplit(url).port or 443
    return tuple(dict.fromkeys(f"https://{host_port(parse_address(each).host, port)}" for each in peers))


class _Sent[A](NamedTuple):
    connection: ConnectionPort
    response: Callable[[], A]


def _fail(error: EncampError) -> NoReturn:
    raise error


class FailoverConnection:
    """Implements `ConnectionPort`. `open_one` takes an address and a timeout."""

    others: tuple[str, ...] = ()

    def __init__(
        self, addresses: list[str], settings: Settings, open_one: Callable[[str, float], ConnectionPort]
    ) -> None:
        """Raises: Unavailable, PermissionDenied, InvalidInput."""
        self._addresses = addresses
        self._settings = settings
        self._open_one = open_one
        self._write_ids = WriteIds(os.urandom(8).hex())
        self._connect()

    @property
    def addresses(self) -> list[str]:
        """All servers that it knows by now, with the one in use first."""
        self._learn()
        return list(self._addresses)

    def _connect(self) -> None:
        reasons = {}
        for timeout_s in _CONNECT_S:
            for address in self._addresses:
                try:
                    self._connection = self._open_one(address, timeout_s)
                except Unavailable as error:
                    reasons[address] = error.message
                    continue
                self.address = self._connection.address
                self._addresses.sort(key=address.__ne__)
                self._is_remembered = not self._settings.has_context_address
                self._peers = self._ask_for_peers()
                return
        raise Unavailable("\n".join(["no server can be reached:", *reasons.values()]))

    def _ask_for_peers(self) -> Callable[[], LeaderResponse] | None:
        """The response travels with that to the command's first request."""
        tls = self._settings.tls
        if self._is_remembered or tls.get("tls-server-name") != SERVER_NAME or "tls-skip-verify" in tls:
            return None
        request = Query(token=self._settings.token, allow_stale=True)
        return self._connection.begin(STATUS_LEADER, request, timeout_s=_CONNECT_S[0])

    def _learn(self) -> None:
        """Once for each connection. A read-only home directory must not stop the command."""
        if not self._is_remembered:
            self._is_remembered = True
            with suppress(EncampError, OSError):
                self._remember()

    def _remember(self) -> None:
        settings, path, current = self._settings, contexts_path(os.environ), self._addresses[0]
        learned: tuple[str, ...] = ()
        if self._peers is not None:
            found = self._peers()
            if not found.leader:
                return
            learned = siblings(current, found.peers)
        # a user who comes through a proxy or NAT cannot reach the servers' own addresses
        servers = list(dict.fromkeys([current, *(learned if current in learned else ())]))
        self._addresses = list(dict.fromkeys([*servers, *self._addresses]))
        context = contexts.read(path).get(settings.context)
        if context.servers != servers and current in context.addresses:
            with contexts.editing(path) as stored:
                stored.get(settings.context).servers = servers

    def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> A:
        return self.begin(method, request, timeout_s=timeout_s)()

    def begin[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> Callable[[], A]:
        if method.kind is Kind.WRITE and isinstance(request, Write):
            request = self._write_ids.sign(request)
        sent = self._send(method, request, timeout_s)

        def response() -> A:
            nonlocal sent
            until = 0.0
            while True:
                self._learn()
                try:
                    return sent.response()
                except (Unavailable, NotLeader, DeadlineExceeded) as error:
                    until = until or time.monotonic() + _RETRY_S
                    if time.monotonic() > until or not may_resend(method, error):
                        raise
                # otherwise another request has already left that server
                if sent.connection is self._connection:
                    time.sleep(_PAUSE_S)
                    self._next()
                sent = self._send(method, request, timeout_s)

        return response

    def _send[Q, A](self, method: Operation[Q, A], request: Q, timeout_s: float) -> _Sent[A]:
        try:
            return _Sent(self._connection, self._connection.begin(method, request, timeout_s=timeout_s))
        except Unavailable as error:
            return _Sent(self._connection, partial(_fail, error))

    def _next(self) -> None:
        self._connection.close()
        self._addresses.append(self._addresses.pop(0))
        self._connect()

    def stream[Q](self, method: Operation[Q, Any], request: Q) -> StreamPort:
        if self._connection.was_closed():
            self._next()
        stream = self._connection.stream(method, request)
        self._learn()
        return stream

    def was_closed(self) -> bool:
        return self._connection.was_closed()

    def close(self) -> None:
        self._connection.close()


def may_resend(method: Operation[Any, Any], error: EncampError) -> bool:
    """Whether another server may do better, and the request can safely be sent to it. Pure."""
    said = error.details
    if method.served_by == "agent" and method.is_write:
        return False
    if isinstance(error, NotLeader) or said.get("no_leader") or said.get("unconnected"):
        return True
    is_silent = isinstance(error, DeadlineExceeded) and method.served_by != "node"
    return bool(said.get("lost") or is_silent) and method.may_retry(has_id=method.served_by == "server")
