"""Decides when the leader is too overloaded to tell a dead node from one that waits for it. Pure.

Theory: connections that wait in the leader's accept queue show that its I/O thread is behind, and then heartbeats wait
too. So no node is marked while the queue is occupied. If that lasts, nodes and followers give up their connections, and
need time to make new ones. Their silence still counts meanwhile: planned work must not rely on a node that may be dead.
"""

import math

from daemon.rpc.timeouts import FAILOVER_MAX_S

#: a queue that every check has found occupied for so long is an overload. One check may see a connection by chance.
OVERLOAD_MIN_S = 1.0
#: nodes are marked again after an overload of this length, so that a flood of connections cannot hide dead ones.
OVERLOAD_MAX_S = 600.0


class Overload:
    """The latest period in which connections had to wait, including the time to reconnect after it."""

    def __init__(self) -> None:
        #: None: the last check found the queue empty.
        self._occupied_since_s: float | None = None
        self._began_s = -math.inf
        self._ends_s = -math.inf

    def note(self, waiting: int, now_s: float) -> bool:
        """Note the length of the accept queue. True when an overload begins."""
        if not waiting:
            self._occupied_since_s = None
            return False
        if self._occupied_since_s is None:
            self._occupied_since_s = now_s
        if now_s - self._occupied_since_s < OVERLOAD_MIN_S:
            return False
        is_new = now_s >= self._ends_s
        if is_new:
            self._began_s = now_s
        self._ends_s = now_s + FAILOVER_MAX_S
        return is_new

    def spares_nodes(self, now_s: float) -> bool:
        """Whether silent nodes must stay unmarked for now."""
        if now_s < self._ends_s:
            return now_s - self._began_s < OVERLOAD_MAX_S
        return self._occupied_since_s is not None
