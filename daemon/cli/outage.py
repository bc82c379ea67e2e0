"""Repeats a request through an outage, such as an election or the restart of an agent."""

import time
from collections.abc import Callable

from daemon.model.errors import DeadlineExceeded, EncampError, NotLeader, Unavailable

OUTAGE = (NotLeader, Unavailable, DeadlineExceeded)


def insist[A](
    ask: Callable[[], A],
    patience_s: float,
    pause_s: float = 1.0,
    *,
    errors: tuple[type[EncampError], ...] = OUTAGE,
    on_outage: Callable[[EncampError], None] = lambda error: None,
) -> A:
    """The first answer. Raises: one of `errors` that lasts longer than `patience_s`; any other error, at once."""
    until_s = None
    while True:
        try:
            return ask()
        except errors as error:
            # from the first failure on, because one call may wait longer than that for a lost response
            if until_s is None:
                until_s = time.monotonic() + patience_s
                on_outage(error)
            if time.monotonic() > until_s:
                raise
            time.sleep(pause_s)
