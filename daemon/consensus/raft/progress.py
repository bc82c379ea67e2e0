"""Progress: what a leader knows about another server, and which appends are on their way to it.

Theory: there are three states. PROBE: the leader does not know up to where the logs agree. It sends one append, and no
other before an answer to it or to a heartbeat. REPLICATE: appends are sent within a window, without waiting for
answers. SNAPSHOT: the entries that the server needs are no longer in the log. Appends pause until the shell has sent a
snapshot.
Pure.
"""

from collections import deque
from enum import IntEnum

from daemon.consensus.raft.options import RaftOptions


class ProgressState(IntEnum):
    """How entries are sent to a server."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


class Progress:
    """The leader's data about one other server. `match < next` always holds."""

    __slots__ = (
        "_in_flight",
        "_in_flight_bytes",
        "_options",
        "id",
        "is_active",
        "is_paused",
        "match",
        "match_at_heartbeat",
        "next",
        "round",
        "sent_commit",
        "silent_ticks",
        "state",
    )

    def __init__(self, server_id: str, next_index: int, options: RaftOptions) -> None:
        self.id = server_id
        self.state = ProgressState.PROBE
        #: up to this index, the server's log is durable and equal to the leader's.
        self.match = 0
        self.next = next_index
        self.is_paused = False
        #: it has answered since the last check of the quorum.
        self.is_active = True
        self.silent_ticks = 0
        #: the last round of heartbeats that it has answered.
        self.round = 0
        self.sent_commit = 0
        self.match_at_heartbeat = -1
        self._options = options
        #: last index and size of each append on its way.
        self._in_flight: deque[tuple[int, int]] = deque()
        self._in_flight_bytes = 0

    @property
    def has_room(self) -> bool:
        """True while another append may be sent."""
        if self.state is ProgressState.REPLICATE:
            return (
                len(self._in_flight) < self._options.window_messages
                and self._in_flight_bytes < self._options.window_bytes
            )
        return self.state is ProgressState.PROBE and not self.is_paused

    def sent(self, last_index: int, size: int) -> None:
        """Record that an append with entries up to `last_index` was sent."""
        if self.state is ProgressState.REPLICATE:
            self._in_flight.append((last_index, size))
            self._in_flight_bytes += size
            self.next = last_index + 1
        else:
            self.is_paused = True

    def acked(self, index: int) -> bool:
        """Record that the server has all entries up to this index. False when that was known already."""
        in_flight = self._in_flight
        while in_flight and in_flight[0][0] <= index:
            self._in_flight_bytes -= in_flight.popleft()[1]
        if index <= self.match:
            return False
        self.match = index
        self.next = max(self.next, index + 1)
        return True

    def probe(self, next_index: int) -> None:
        """Find out again up to where the logs agree."""
        self._enter(ProgressState.PROBE)
        self.next = max(self.match + 1, next_index)

    def replicate(self) -> None:
        """Send everything after `match`, without waiting for answers, because the logs agree up to there."""
        self._enter(ProgressState.REPLICATE)
        self.next = self.match + 1

    def await_snapshot(self) -> None:
        """Send nothing until the shell has sent a snapshot."""
        self._enter(ProgressState.SNAPSHOT)

    def _enter(self, state: ProgressState) -> None:
        self.state = state
        self.is_paused = False
        self._in_flight.clear()
        self._in_flight_bytes = 0
