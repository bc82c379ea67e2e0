"""Notices that the primary has removed the log that a standby needs next. Patroni would let it wait for ever."""

import logging

from patroni import psycopg
from patroni.dcs import Leader
from patroni.postgresql import Postgresql
from patroni.postgresql.connection import get_connection_cursor

from daemon.postgres.guard import now

#: a standby that is still replaying its own files moves on within that time.
_STUCK_S = 15.0
#: the name of a segment is its timeline in 8 digits, and then its number.
_IS_GONE = """
SELECT min(substr(name, 9) COLLATE "C") > substr(pg_walfile_name('0/1'::pg_lsn + %s::numeric), 9)
FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'
"""
_log = logging.getLogger(__name__)


class LostLog:
    def __init__(self, server: Postgresql) -> None:
        self._server = server
        self._position = 0
        self._since = now()

    def is_certain(self, leader: Leader | None) -> bool:
        """For each round of a member that follows. It asks the primary only while the standby is stuck."""
        if leader is None or leader.data.get("role") != "primary" or self._server.state != "running":
            return False
        position = self._server.last_operation()
        if position != self._position or self._server.replication_state() == "streaming":
            self._position = position
            self._since = now()
        if now() - self._since < _STUCK_S:
            return False
        self._since = now()
        return self._is_gone(leader, position)

    def _is_gone(self, leader: Leader, position: int) -> bool:
        connection = (
            leader.conn_kwargs(self._server.config.replication) | self._server.config.keepalive_params
        )
        try:
            with get_connection_cursor(**connection) as cursor:
                cursor.execute(_IS_GONE, (position,))
                return cursor.fetchone() == (True,)
        except psycopg.Error as error:
            _log.warning("cannot ask the primary for its oldest log: %s", error)
            return False
