"""A pool of sessions for threads, because a connection to the agent serves only one thread at a time."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from daemon.cli.connection import connect
from daemon.cli.connection.failover import FailoverConnection
from daemon.cli.connection.session import ConnectionPort, Session
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console

_IDLE_MAX = 8


class Sessions:
    def __init__(self, settings: Settings, console: Console) -> None:
        self._settings = settings
        self._console = console
        #: the server that has worked last comes first, followed by all that have become known.
        self._address = settings.address
        self._idle: list[ConnectionPort] = []
        self._is_closed = False
        self._lock = threading.Lock()

    @contextmanager
    def borrow(self) -> Iterator[Session]:
        """A session that is not used again if the block raises. Raises: as `connect.open_to`."""
        connection = self._take()
        try:
            yield Session(connection, self._settings, self._console)
        except BaseException:
            connection.close()
            raise
        self._learn(connection)
        with self._lock:
            if len(self._idle) < _IDLE_MAX and not self._is_closed:
                self._idle.append(connection)
                return
        connection.close()

    def _take(self) -> ConnectionPort:
        with self._lock:
            while self._idle:
                connection = self._idle.pop()
                if not connection.was_closed():
                    return connection
                connection.close()
        connection = connect.open_to(self._address, self._settings)
        # from now on, it notices
        connection.was_closed()
        self._learn(connection)
        return connection

    def _learn(self, connection: ConnectionPort) -> None:
        if isinstance(connection, FailoverConnection):
            self._address = ",".join(connection.addresses)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            while self._idle:
                self._idle.pop().close()
