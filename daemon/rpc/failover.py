"""Decides when to fail over from a server that is connected but has no leader or does not answer. Pure.

Theory: on the first such failure the client switches at once. While the failures continue, the time that it spends on
each server doubles: if there is no leader at all, switching only adds load. A write that reaches the leader resets this
backoff.

Not here: the switch itself, and failover after a lost connection (`daemon/rpc/client.py`).
"""

import math

from daemon.rpc.timeouts import FAILOVER_MAX_S

_HOLD_S = 1.0
#: one timeout may be a busy moment. After two, a node has just enough time left to try another server.
_TIMEOUTS_MAX = 2


class Failover:
    """The failures of one client since it last reached the leader."""

    def __init__(self) -> None:
        self._hold_s = 0.0
        self._switched_at = -math.inf
        self._timeouts = 0

    def reset(self) -> None:
        """Forget all failures, because a call has reached the leader."""
        self._hold_s = 0.0
        self._timeouts = 0

    def should_switch_after_timeout(self, now_s: float) -> bool:
        """Record the timeout of an urgent call, and return whether to fail over now."""
        self._timeouts += 1
        return self._timeouts >= _TIMEOUTS_MAX and self.should_switch(now_s)

    def should_switch(self, now_s: float) -> bool:
        """Record that the server has no leader, and return whether to fail over now."""
        connected_s = now_s - self._switched_at
        if connected_s < self._hold_s:
            return False
        # a client that only reads is never reset
        is_first = connected_s > 2 * FAILOVER_MAX_S
        self._hold_s = _HOLD_S if is_first else min(max(_HOLD_S, 2 * self._hold_s), FAILOVER_MAX_S)
        self._switched_at = now_s
        self._timeouts = 0
        return True
