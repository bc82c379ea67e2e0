"""The launcher's waits while no Patroni runs. Meanwhile it keeps the member's entry in the store alive."""

import time
from collections.abc import Callable

from daemon.model.storage.database import Activity, Ask, Change, Describe, Leave, Member, Store
from daemon.postgres import node
from daemon.postgres.first_process import TICK_S, StopSignal, log_line

_ASK_EVERY_S = 0.5


class Stopped(Exception):
    """The container was asked to stop."""


class Presence:
    """Waits that end with the container: how long that may take is for the servers to say, who see the activity."""

    def __init__(self, stop: StopSignal) -> None:
        self.activity = Activity.STOPPED
        self._stop = stop
        self._next_ask = 0.0
        self._error = ""

    def wait_for_store(self, condition: Callable[[Store], object], change: Change | None = None) -> Store:
        """The first store that meets the condition. `change` is asked for until then. Raises: Stopped."""
        while True:
            self._check_stop()
            store = self._ask(change)
            if store is not None and condition(store):
                return store
            time.sleep(_ASK_EVERY_S)

    def wait(self, condition: Callable[[], object], *, may_stop: bool = True) -> None:
        """Raises: Stopped, with `may_stop`."""
        while not condition():
            if may_stop:
                self._check_stop()
            if time.monotonic() >= self._next_ask:
                self._ask()
            time.sleep(TICK_S)

    def leave(self) -> Store | None:
        """Give up the entry and the lock, which only a member without a running server may do."""
        return self._ask(Leave())

    def _check_stop(self) -> None:
        if self._stop.has_come:
            raise Stopped

    def _ask(self, change: Change | None = None) -> Store | None:
        reply = node.ask(Ask(change=change or Describe(member=Member(activity=self.activity))))
        self._next_ask = time.monotonic() + _ASK_EVERY_S
        if reply.error and reply.error != self._error:
            log_line(f"no answer from the servers: {reply.error}")
        self._error = reply.error
        return None if reply.error else reply.store
