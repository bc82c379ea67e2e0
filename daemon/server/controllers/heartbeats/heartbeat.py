"""Heartbeats: finds nodes that have been silent for too long. A pure table, which the server checks regularly.

Theory: the table has one last-seen time per node. If the server's event loop was late, all nodes get this time as a
credit. So a server that was stopped or overloaded does not declare its nodes down. After a start, every known node gets
one full expiry time, and more if there was no leader for a while (grace.py).

In a very large cluster, nodes send heartbeats less often. The table adds the extra time to the last-seen time: what
counts is the interval that the node was told. A node whose connection has ended loses the extra time.
"""

from collections.abc import Collection, Iterable
from itertools import takewhile

from daemon.rpc.timeouts import BEAT_S, EXPIRY_S, beat_interval_s

#: the share of `heartbeat_grace` after which planned work ceases to rely on a node: a second by default.
_OVERDUE_SHARE = 1 / 7


class Heartbeats:
    """Last-seen times of the nodes that are not down, the longest silent first."""

    def __init__(self, expiry_s: float = EXPIRY_S, beat_s: float = BEAT_S) -> None:
        """`expiry_s` and `beat_s` are those of a small cluster."""
        self.expiry_s = expiry_s
        self._beat_s = beat_s
        #: node -> when it was last heard, minus the credit given until then, plus the extra time of its interval.
        self._seen: dict[str, float] = {}
        #: the same for nodes that have lost their connection: when that was, minus the credit given until then.
        self._left: dict[str, float] = {}
        #: the same for nodes that have not been heard since an outage: when their grace ends.
        self._awaited: dict[str, float] = {}
        #: the nodes that this leader knows only from the state so far.
        self.unconfirmed: set[str] = set()
        self._credit_s = 0.0
        self._started_s = 0.0

    def __len__(self) -> int:
        return len(self._seen) + len(self._left) + len(self._awaited)

    def __contains__(self, node_id: str) -> bool:
        return node_id in self._seen or node_id in self._left or node_id in self._awaited

    @property
    def interval_s(self) -> float:
        """How often each node shall send a heartbeat."""
        return beat_interval_s(len(self), self._beat_s)

    @property
    def silence_s(self) -> float:
        """After how long a silence a node counts as down."""
        return self.expiry_s + self.interval_s - self._beat_s

    def start(self, node_ids: Iterable[str], now_s: float, grace_s: float = 0.0) -> None:
        """Begin with these nodes. Their silence counts from now, or after `grace_s`."""
        known = dict.fromkeys(node_ids, now_s + grace_s)
        if grace_s:
            self._seen = {}
            self._awaited = known
        else:
            self._seen = known
            self._awaited = {}
        self._left = {}
        self.unconfirmed = set(known)
        self._started_s = now_s
        self.credit(self.interval_s - self._beat_s)

    def beat(self, node_id: str, now_s: float) -> None:
        """The node sent a heartbeat."""
        self.forget(node_id)
        extra_s = beat_interval_s(len(self) + 1, self._beat_s) - self._beat_s
        self._seen[node_id] = now_s - self._credit_s + extra_s

    def leave(self, node_id: str, now_s: float) -> None:
        """The node has lost its connection. It gets one expiry time to return, if it does not have less already."""
        at = now_s - self._credit_s
        if node_id in self._seen and self._seen[node_id] > at:
            del self._seen[node_id]
            self._left[node_id] = at

    def forget(self, node_id: str) -> None:
        """Stop watching a node: it is down or gone."""
        self.unconfirmed.discard(node_id)
        self._seen.pop(node_id, None)
        self._left.pop(node_id, None)
        self._awaited.pop(node_id, None)

    def credit(self, late_s: float) -> None:
        """Give all nodes the time by which this process was late."""
        self._credit_s += max(0.0, late_s)

    def expired(self, now_s: float) -> list[str]:
        """Nodes silent for longer than the expiry, in the order of their ids; they are no longer watched."""
        return sorted(self._expired(self._seen, now_s) + self._expired(self._awaited, now_s))

    def spared(self, now_s: float) -> Collection[str]:
        """A view of the nodes that would be down by now without their grace."""
        return self._awaited.keys() if now_s - self._started_s > self.silence_s else ()

    def overdue(self, now_s: float) -> frozenset[str]:
        """The nodes that have missed a heartbeat or lost their connection, or that this leader has yet to hear."""
        grace_s = self.expiry_s - self._beat_s
        limit_s = now_s - self._credit_s - self._beat_s - grace_s * _OVERDUE_SHARE
        late = takewhile(lambda node_id: self._seen[node_id] < limit_s, self._seen)
        return frozenset(late).union(self._left, self.unconfirmed)

    def not_back(self, now_s: float) -> list[str]:
        """Like `expired`, for nodes that have lost their connection, and have not returned."""
        return self._expired(self._left, now_s)

    def peek_expired(self, now_s: float) -> frozenset[str]:
        """The nodes of `expired` and `not_back`, but they are still watched."""
        tables = (self._seen, self._left, self._awaited)
        return frozenset(node_id for table in tables for node_id in self._past_expiry(table, now_s))

    def _past_expiry(self, table: dict[str, float], now_s: float) -> list[str]:
        return list(takewhile(lambda node_id: now_s - self._credit_s - table[node_id] > self.expiry_s, table))

    def _expired(self, table: dict[str, float], now_s: float) -> list[str]:
        gone = self._past_expiry(table, now_s)
        for node_id in gone:
            del table[node_id]
        return sorted(gone)
