"""The times in which this server knew no leader, and how long nodes may need to return after them. Pure.

Theory: the longer no server serves a node, the longer it stays with each one that it tries (rpc/failover.py). When a
majority returns, the node may be waiting at one of the others. A new leader that counted its silence at once would
replace the work of a healthy node. Every server keeps this record, because leadership may change again meanwhile.
"""

from __future__ import annotations

import math
from collections import deque

from daemon.rpc.timeouts import FAILOVER_MAX_S, LOST_S

_KEPT = 16


class GracePeriod:
    """The recent outages. An ordinary election does not count."""

    def __init__(self, *, has_restarted: bool) -> None:
        """`has_restarted`: this server belongs to a cluster already, and cannot know for how long it had no leader."""
        self._has_leader = False
        self._began_s = -math.inf if has_restarted else math.inf
        #: when each ended, and how long nodes stayed with one server by then.
        self._ended: deque[tuple[float, float]] = deque(maxlen=_KEPT)

    def note(self, now_s: float, *, has_leader: bool) -> None:
        """Whether this server knows a leader now."""
        if has_leader == self._has_leader:
            return
        self._has_leader = has_leader
        if not has_leader:
            self._began_s = now_s
        elif now_s - self._began_s > LOST_S:
            self._ended.append((now_s, min(now_s - self._began_s, FAILOVER_MAX_S)))

    def grace_s(self, now_s: float, servers: int) -> float:
        """Seconds until a node has had the time to try each of the other servers, or to find the only one again."""
        return max([0.0, *(at + max(1, servers - 1) * stay_s - now_s for at, stay_s in self._ended)])
