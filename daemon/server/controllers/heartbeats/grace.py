"""The extra time that silent nodes get after a time without a leader, or while many nodes reconnect. Pure.

Theory: the longer no server serves a node, the longer it stays with each one that it tries (rpc/failover.py). When a
majority returns, the node may be waiting at one of the others. A new leader that counted its silence at once would
replace the work of a healthy node. Every server keeps this record, because leadership may change again meanwhile.
"""

import math
from collections import deque

from daemon.rpc.timeouts import EXPIRY_S, FAILOVER_MAX_S, LOST_S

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
        """Note whether this server knows a leader now, and so when an outage begins or ends."""
        if has_leader == self._has_leader:
            return
        self._has_leader = has_leader
        if not has_leader:
            self._began_s = now_s
        elif now_s - self._began_s > LOST_S:
            self._ended.append((now_s, min(now_s - self._began_s, FAILOVER_MAX_S)))

    def grace_s(self, now_s: float, servers: int) -> float:
        """Seconds until a node has had the time to try each of the other servers, or to find the only one again."""
        attempts = max(1, servers - 1)
        remaining_s = [ended_s + attempts * stay_s - now_s for ended_s, stay_s in self._ended]
        return max([0.0, *remaining_s])


# Arrivals: notices that a crowd of nodes is connecting, and how much more time the silent ones get for that.
#
# Theory: when a server dies, all its nodes connect to the others at once. Thousands of handshakes take longer than a
# node may be silent, and the nodes that still wait for theirs are healthy. The leader gets its share of that crowd. So
# silence does not count while many nodes connect to the leader, and for half a heartbeat interval afterwards, in which
# the last ones repeat their heartbeats. Each node counts once in a crowd, so nodes that connect again and again cannot
# prolong it.
#
# In a large cluster, even the first handshakes of a crowd take seconds. There the crowd begins when a server fails.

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
        """Expect a crowd if a server of a large cluster has just failed. `silent`: the servers that do not answer."""
        has_server_failed = silent > self._silent_servers
        if has_server_failed and nodes >= LARGE_MIN and now_s >= self._expected_s + EXPECT_EVERY_S:
            self._expected_s = now_s
            self._crowded_until_s = max(self._crowded_until_s, now_s + EXPIRY_S)
        self._silent_servers = silent

    def excused_s(self, now_s: float, interval_s: float) -> float:
        """How much of the time since the last call does not count as silence. `interval_s`: between heartbeats."""
        if len(self._nodes) - self._counted >= CROWD_MIN:
            self._crowded_until_s = max(self._crowded_until_s, now_s + interval_s / 2)
        elif now_s > self._crowded_until_s:
            self._nodes.clear()
        since_s = self._checked_s
        self._checked_s = now_s
        self._counted = len(self._nodes)
        return max(0.0, min(now_s, self._crowded_until_s) - since_s)
