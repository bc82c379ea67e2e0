"""Keeps an exception in one consumer of changes from closing the log, which would happen on every server alike.

Theory: a consumer only derives something from the state, which is intact. So one that has raised is told to read the
whole state again. If that raises too, it gets no changes, but another reset with a later entry, after a growing pause.
"""

import logging
from collections.abc import Callable

from daemon.consensus.applying import Consumer
from daemon.model.monitoring.internal_errors import without_secrets
from daemon.state.changes import Changes
from daemon.state.state import State
from plugins.loops import FAILURES

log = logging.getLogger("encamp.server")

_FIRST_PAUSE_S, _PAUSE_MAX_S = 1.0, 60.0


class GuardedConsumer:
    """`is_vital`: it decides about access, so the log closes rather than let it fall behind."""

    def __init__(
        self,
        name: str,
        consumer: Consumer,
        state: State,
        now_s: Callable[[], float],
        *,
        is_vital: bool = False,
    ) -> None:
        self.name = name
        #: why it is behind the state; "": it is not.
        self.problem = ""
        self._consumer = consumer
        self._state = state
        self._now_s = now_s
        self._is_vital = is_vital
        self._pause_s = _FIRST_PAUSE_S
        self._retry_at_s = 0.0

    def __call__(self, changes: Changes) -> None:
        if not self.problem:
            try:
                self._consumer(changes)
            except Exception as error:
                self._note(error)
        if self.problem and self._now_s() >= self._retry_at_s:
            self._reset()

    def _reset(self) -> None:
        try:
            self._consumer(self._state.reset_changes())
        except Exception as error:
            if self._is_vital:
                raise
            self._note(error)
            self._retry_at_s = self._now_s() + self._pause_s
            self._pause_s = min(2 * self._pause_s, _PAUSE_MAX_S)
        else:
            self.problem = ""
            self._pause_s = _FIRST_PAUSE_S

    def _note(self, error: Exception) -> None:
        self.problem = without_secrets(error)
        FAILURES["consumer of changes"] += 1
        log.error("internal error in %s at index %d", self.name, self._state.index, exc_info=error)
