"""Measures how far a follower's state is behind what the leader has committed. Pure.

Theory: a follower can hear the leader and still fall behind, for example when its disk is full or slow. Every append
carries the leader's commit index. The lag is the age of the oldest of these that the state does not contain yet. It is
counted in ticks, so a pause of the process is no lag.
"""

from collections import deque

#: commit indexes that are remembered; later ones replace the newest.
_PENDING_MAX = 1024


class Lag:
    """One for each server."""

    def __init__(self) -> None:
        self._now = 0
        self._heard = 0
        #: the first commit index that was heard since this server started.
        self.first_heard = 0
        #: (tick, commit index), oldest first.
        self._pending: deque[tuple[int, int]] = deque()

    def heard(self, commit_index: int) -> None:
        """The leader has committed this entry."""
        self._heard = max(self._heard, commit_index)
        self.first_heard = self.first_heard or commit_index

    def tick(self, applied_index: int) -> None:
        """One tick has passed, and the state contains this entry."""
        self._now += 1
        pending = self._pending
        while pending and pending[0][1] <= applied_index:
            pending.popleft()
        if self._heard > (pending[-1][1] if pending else applied_index):
            since = pending.pop()[0] if len(pending) == _PENDING_MAX else self._now
            pending.append((since, self._heard))

    @property
    def ticks(self) -> int:
        """The lag; 0 when the state has all that is known to be committed."""
        return self._now - self._pending[0][0] if self._pending else 0
