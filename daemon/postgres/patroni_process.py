"""Patroni's process, with encamp's store. Its argument is the pipe to the guard.

Theory: Patroni has no interface for plugins, so its parts are replaced here, and its version is pinned. None of that
changes who leads: it only keeps Patroni from deleting data or leaving files in it, and keeps the guard informed.
"""

import logging
import multiprocessing
import os
import signal
import socket
import sys
import threading
from functools import partial
from typing import Any

# its modules need each other, and load only from this one on
import patroni.postgresql

# isort: split
import patroni.dcs
import patroni.ha
import patroni.psycopg
from patroni.__main__ import Patroni
from patroni.config import Config
from patroni.daemon import abstract_main
from patroni.postgresql.config import ConfigHandler
from patroni.postgresql.postmaster import PostmasterProcess
from patroni.postgresql.slots import SlotsHandler

from daemon.postgres import guard
from daemon.postgres.configuration import NAME_PREFIX, PATRONI_FILE
from daemon.postgres.first_process import restore_locale
from daemon.postgres.guard import News
from daemon.postgres.login import Login, apply_login
from daemon.postgres.lost_log import LostLog
from daemon.postgres.runtime import PYTHON_SCRIPT
from daemon.postgres.settings import MINIMUMS
from daemon.postgres.store import EncampStore

#: a stop waits so long for its checkpoint.
_CHECKPOINT_S = 15.0
_log = logging.getLogger(__name__)


def _report(news: News, at: float) -> None:
    guard.report(int(sys.argv[1]), news, at)


class _Ha(patroni.ha.Ha):
    """Patroni's decisions, of which the guard hears."""

    def __init__(self, process: Patroni) -> None:
        super().__init__(process)
        self._lost_log = LostLog(self.state_handler)
        self._has_restarted = False
        self._login = Login(*process.config["encamp"]["login"])
        self._has_applied_login = False

    def enforce_primary_role(self, message: str, promote_message: str) -> str:
        """A standby cannot start with lower limits than its primary has, so they take a restart after its promotion."""
        outcome = super().enforce_primary_role(message, promote_message)
        if not self._has_applied_login and self.state_handler.is_primary():
            self._apply_login()
        has_old_limits = any(name in MINIMUMS for name in self.state_handler.pending_restart_reason)
        if has_old_limits and not self._has_restarted and self.state_handler.is_primary():
            self._has_restarted, _ = self.restart({}, run_async=True)
        return outcome

    def _apply_login(self) -> None:
        """Patroni's options limit its statements to 2 s. After a failure, the next round tries again."""
        try:
            apply_login(self._login, self.state_handler.connection_pool.conn_kwargs)
            self._has_applied_login = True
        except patroni.psycopg.Error as error:
            _log.warning("POSTGRES_PASSWORD was not applied: %s", type(error).__name__)

    def check_failsafe_topology(self) -> bool:
        sent_at = guard.now()
        is_accepted = super().check_failsafe_topology()
        if is_accepted:
            _report(News.PROOF, sent_at)
        return is_accepted

    def follow(self, demote_reason: str, follow_reason: str, refresh: bool = True) -> str:
        outcome = super().follow(demote_reason, follow_reason, refresh)
        if not self._async_executor.busy and self._lost_log.is_certain(self.cluster.leader):
            _log.error("the primary no longer has the log that this standby needs")
            _report(News.DIVERGED, guard.now())
        return outcome

    def _do_reinitialize(self, *_: Any, **__: Any) -> None:
        _report(News.DIVERGED, guard.now())

    def bootstrap(self) -> str:
        """The data has vanished under the running member. The next launcher clones it."""
        raise SystemExit("the data directory is empty")


class _Patroni(Patroni):
    def __init__(self, config: Config, logger: Any) -> None:
        _pass_to_server(config["encamp"]["arguments"])
        super().__init__(config, logger)
        assert isinstance(self.dcs, EncampStore)
        for watch in (self.dcs.wake_on_changes, self.dcs.watch_tables):
            threading.Thread(target=watch, args=[lambda: self.received_sigterm], daemon=True).start()
        signal.signal(guard.STOP_SIGNAL, lambda *_: threading.Thread(target=self._stop, daemon=True).start())

    def ensure_unique_name(self, cluster: Any) -> None:
        """The name is that of the volume, and the entry with it is the launcher's."""

    def _stop(self) -> None:
        """A checkpoint while clients still write, and the lock is still renewed, makes the last one short."""
        if self.ha.is_leader():
            checkpoint = threading.Thread(target=self.postgresql.checkpoint, daemon=True)
            checkpoint.start()
            checkpoint.join(_CHECKPOINT_S)
        os.kill(os.getpid(), signal.SIGTERM)


def _pass_to_server(arguments: list[str]) -> None:
    """As arguments, the user's settings keep their rank above those of ALTER SYSTEM. Patroni's own come last."""
    start = PostmasterProcess.start

    def start_with_arguments(program: str, data: str, conf: str, options: list[str], *others: Any) -> Any:
        return start(program, data, conf, [*arguments, *options], *others)

    _replace(PostmasterProcess, "start", staticmethod(start_with_arguments))


def _replace(owner: object, name: str, value: object) -> None:
    """Raises: AttributeError, if a new version of Patroni has no such part."""
    getattr(owner, name)
    setattr(owner, name, value)


def _adapt() -> None:
    _replace(patroni.dcs, "get_dcs", lambda config: EncampStore(config, _report))
    _replace(patroni.ha, "Ha", _Ha)
    # these would put copies of the configuration into the data
    _replace(Config, "save_cache", lambda *_: None)
    _replace(ConfigHandler, "save_configuration_files", lambda *_: True)
    # it would drop the user's slots
    _replace(SlotsHandler, "ignore_replication_slot", lambda _, __, name: not name.startswith(NAME_PREFIX))
    # with SQL_ASCII, psycopg would return bytes. PGCLIENTENCODING would also change the default of all clients
    _replace(patroni.psycopg, "connect", partial(patroni.psycopg.connect, client_encoding="UTF8"))
    # clients cannot write while it polls a stopping server
    _replace(patroni.postgresql, "STOP_POLLING_INTERVAL", 0.1)
    # its HTTP server would wait for the name of its own address
    _replace(socket, "getfqdn", lambda address="": address)
    # 50 lines at each start
    logging.getLogger("patroni.ha").addFilter(lambda record: not str(record.msg).startswith("pg_controldata"))
    multiprocessing.set_executable(PYTHON_SCRIPT)


if __name__ == "__main__":
    restore_locale()
    _adapt()
    abstract_main(_Patroni, str(PATRONI_FILE))
