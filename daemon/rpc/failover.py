"""When a client leaves a server whose connection stands, but that does not serve it. Pure.

Theory: the server says that it has no leader, or it leaves urgent calls unanswered. The first time, the client leaves
at once. While no server serves it, it stays longer and longer with each: when there is no leader at all, changing
servers only costs them time. As soon as a write has reached the leader, all that is forgotten.
"""

from __future__ import annotations

import math

from daemon.rpc.timeouts import STAY_MAX_S

_STAY_S = 1.0
#: one late answer may be a busy moment. After two, a node has just the time to try another server.
_UNANSWERED_MAX = 2


class Failover:
    """What one client remembers of failures since it last reached the leader."""

    def __init__(self) -> None:
        self._stay_s = 0.0
        self._left_at = -math.inf
        self._unanswered = 0

    def served(self) -> None:
        """A call has reached the leader."""
        self._stay_s = 0.0
        self._unanswered = 0

    def unanswered(self, now_s: float) -> bool:
        """An urgent call has timed out. True: leave now."""
        self._unanswered += 1
        return self._unanswered >= _UNANSWERED_MAX and self.refused(now_s)

    def refused(self, now_s: float) -> bool:
        """The server cannot reach a leader. True: leave now."""
        stayed_s = now_s - self._left_at
        if stayed_s < self._stay_s:
            return False
        # a client that only reads is never known to be served
        is_first = stayed_s > 2 * STAY_MAX_S
        self._stay_s = _STAY_S if is_first else min(max(_STAY_S, 2 * self._stay_s), STAY_MAX_S)
        self._left_at = now_s
        self._unanswered = 0
        return True
