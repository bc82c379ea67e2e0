"""Reads: finds the index from which a linearizable read may be answered, without writing to the log.

Theory: if a leader still leads, the answer is its commit index. So it records the index and sends a round of
heartbeats. When a quorum has answered this round or a later one, no other leader can have been elected before the
question. All reads of one step share a round. A new leader knows what is committed only after the first commit of its
own term, so reads wait until then.
Pure.

Not here: leases; they would fail when a process pauses.

Source: thesis 6.4.
"""

from collections import deque

from daemon.consensus.raft.context import Context
from daemon.consensus.raft.progress import Progress
from daemon.model.errors import Unavailable


class Reads:
    """The open read requests of one leadership."""

    def __init__(self, context: Context) -> None:
        self._context = context
        #: the number of the latest round of heartbeats.
        self.round = 0
        self._new: list[int] = []
        #: (round, context, index), in order.
        self._waiting: deque[tuple[int, int, int]] = deque()
        self._served: list[tuple[int, int]] = []
        self._lost: list[int] = []

    def ask(self, context: int) -> None:
        """Add a read request; `take_served` or `take_lost` returns its result.

        Raises: Unavailable when too many wait.
        """
        if len(self._new) + len(self._waiting) >= self._context.options.reads_max:
            raise Unavailable(
                "too many reads wait for the other servers; try again in a moment", retry_after_s=1
            )
        self._new.append(context)

    def open_round(self) -> bool:
        """Assign a round to the new requests. True when that round must be sent to the other servers."""
        context = self._context
        if not self._new or context.log.term(context.commit_index) != context.term:
            return False
        self.round += 1
        self._waiting.extend((self.round, question, context.commit_index) for question in self._new)
        self._new.clear()
        return True

    def confirm(self, peers: dict[str, Progress]) -> None:
        """Answer the requests whose round a quorum has answered."""
        if not self._waiting:
            return
        reached = self._confirmed_round(peers)
        while self._waiting and self._waiting[0][0] <= reached:
            _, question, index = self._waiting.popleft()
            self._served.append((question, index))

    def _confirmed_round(self, peers: dict[str, Progress]) -> int:
        context = self._context
        config = context.config
        rounds = sorted(
            self.round if voter == context.server_id else peers[voter].round for voter in config.voters
        )
        return rounds[len(rounds) - config.quorum]

    def drop(self) -> None:
        """Fail all requests, because this server does not lead any more; the callers must ask the next leader."""
        self._lost += self._new
        self._lost += [question for _, question, _ in self._waiting]
        self._new.clear()
        self._waiting.clear()

    def take_served(self) -> tuple[tuple[int, int], ...]:
        """(context, index): the read may be answered when the index is applied."""
        served, self._served = tuple(self._served), []
        return served

    def take_lost(self) -> tuple[int, ...]:
        """The contexts of failed requests."""
        lost, self._lost = tuple(self._lost), []
        return lost
