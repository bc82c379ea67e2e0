"""Arrivals: notices that a crowd of nodes is connecting, and how much more time the silent ones get for that. Pure.

Theory: when a server dies, all its nodes connect to the others at once. Thousands of handshakes take longer than a node
may be silent, and the nodes that still wait for theirs are healthy. The leader gets its share of that crowd. So silence
does not count while many nodes connect to the leader, and for half a heartbeat interval afterwards, in which the last
ones repeat their heartbeats. Each node counts once in a crowd, so nodes that connect again and again cannot prolong it.

In a large cluster, even the first handshakes of a crowd take seconds. There the crowd begins when a server fails.
"""

from __future__ import annotations

import math

from daemon.rpc.timeouts import EXPIRY_S

#: so many nodes that connect between two checks of the heartbeats are a crowd.
CROWD_MIN = 25
#: from so many nodes on, a crowd is expected when a server fails; but not more often than this, as servers may flap.
LARGE_MIN = 500
EXPECT_EVERY_S = 60.0


class Arrivals:
    """The nodes that have connected to this server recently."""

    def __init__(self) -> None:
        self._nodes: set[str] = set()
        #: how many of them had come at the last check, and when that was.
        self._counted = 0
        self._checked_s = math.inf
        self._crowded_until_s = self._expected_s = -math.inf
        self._silent_servers = 0

    def note(self, node_id: str) -> None:
        """A node has connected."""
        self._nodes.add(node_id)

    def note_servers(self, silent: int, nodes: int, now_s: float) -> None:
        """So many servers do not answer now, in a cluster of so many nodes."""
        if (
            silent > self._silent_servers
            and nodes >= LARGE_MIN
            and now_s >= self._expected_s + EXPECT_EVERY_S
        ):
            self._expected_s = now_s
            self._crowded_until_s = max(self._crowded_until_s, now_s + EXPIRY_S)
        self._silent_servers = silent

    def excused_s(self, now_s: float, interval_s: float) -> float:
        """How much of the time since the last call does not count as silence. `interval_s`: between heartbeats."""
        if len(self._nodes) - self._counted >= CROWD_MIN:
            self._crowded_until_s = max(self._crowded_until_s, now_s + interval_s / 2)
        elif now_s > self._crowded_until_s:
            self._nodes.clear()
        since_s, self._checked_s, self._counted = self._checked_s, now_s, len(self._nodes)
        return max(0.0, min(now_s, self._crowded_until_s) - since_s)
