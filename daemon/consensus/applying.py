"""Applier: applies committed entries to the state in order, and passes their Changes to consumers and proposers.

Theory: after each entry, the consumers are called in their fixed order; then the proposer gets its answer. So an answer
means: committed, applied, and known to every consumer. If the entry at the proposal's index has another term, the
proposal was not written, and the proposer gets an error that says so.
A snapshot from another server is applied in the same order. The consumers are then told to read the whole state again.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from daemon.aio.signal import Signal
from daemon.consensus.options import LogOptions
from daemon.consensus.port import Entry, EntryKind, SnapshotMark
from daemon.consensus.proposals import Proposal, settle
from daemon.consensus.restoring import apply_entry
from daemon.model.errors import EncampError, Unavailable
from daemon.state.changes import Changes
from daemon.state.state import State

Consumer = Callable[[Changes], None]


class Installed:
    """A state that another server has sent, up to a mark."""

    def __init__(self, mark: SnapshotMark, state: State) -> None:
        self.mark = mark
        self.state = state


class Applier:
    """Applies entries to the state of one log. `run` is its main loop."""

    def __init__(
        self,
        state: State,
        term: int,
        where: str,
        options: LogOptions,
        *,
        on_applied: Callable[[Entry, Changes], None],
        on_batch: Callable[[], None],
    ) -> None:
        """`on_applied` is called after each entry; `on_batch` after each batch of entries."""
        self.state = state
        #: term of the last applied entry.
        self.term = term
        self.consumers: tuple[Consumer, ...] = ()
        self._where = where
        self._options = options
        self._on_applied = on_applied
        self._on_batch = on_batch
        #: index -> (term, proposal).
        self._in_flight: dict[int, tuple[int, Proposal]] = {}
        self._waiting: deque[Entry | Installed] = deque()
        self._wake = asyncio.Event()
        #: increases whenever some entries were applied.
        self.progressed = Signal()

    @property
    def in_flight(self) -> int:
        """The number of proposals in the log whose outcome is open."""
        return len(self._in_flight)

    def expect(self, indexes: range, term: int, batch: Sequence[Proposal]) -> None:
        """Record the log indexes of these proposals."""
        self._in_flight.update(zip(indexes, ((term, proposal) for proposal in batch), strict=True))

    def put(self, committed: Sequence[Entry]) -> None:
        """Queue committed entries, which are applied next."""
        if committed:
            self._waiting.extend(committed)
            self._wake.set()

    def install(self, installed: Installed) -> None:
        """Replace the state with one from another server, after the entries that are queued already."""
        self._waiting.append(installed)
        self._wake.set()

    async def run(self) -> None:
        """Apply entries, with regular pauses for other tasks of the loop."""
        loop = asyncio.get_running_loop()
        while True:
            while not self._waiting:
                self._wake.clear()
                await self._wake.wait()
            until = loop.time() + self._options.apply_slice_s
            while self._waiting and loop.time() < until:
                self._apply(self._waiting.popleft())
            self._on_batch()
            self.progressed.notify()
            await asyncio.sleep(0)

    def _apply(self, item: Entry | Installed) -> None:
        if isinstance(item, Installed):
            self._take_over(item)
            return
        term, proposal = self._in_flight.get(item.index, (0, None))
        is_ours = proposal is not None and term == item.term
        if is_ours and proposal is not None:
            changes = self.state.apply(item.index, proposal.command)
        else:
            changes = apply_entry(self.state, item, self._where)
        self.term = item.term
        for consumer in self.consumers:
            consumer(changes)
        if proposal is not None:
            del self._in_flight[item.index]
            settle(proposal.future, changes if is_ours else _overtaken())
        self._on_applied(item, changes)

    def _take_over(self, item: Installed) -> None:
        self.state.take_over(item.state)
        self.term = item.mark.term
        for index in [index for index in self._in_flight if index <= item.mark.index]:
            _, proposal = self._in_flight.pop(index)
            settle(
                proposal.future,
                unknown("another server is the leader, and this one took over its state meanwhile"),
            )
        tell_reset(self.state, self.consumers)

    def give_up(self, term: int) -> None:
        """Fail the open proposals up to this term, because this server has lost its leadership."""
        for index, (proposed_in, proposal) in list(self._in_flight.items()):
            if proposed_in <= term:
                del self._in_flight[index]
                settle(
                    proposal.future,
                    unknown("this server has lost its leadership, and there is no new leader"),
                )

    def refuse_all(self, error: EncampError) -> None:
        """Fail all open proposals with this error."""
        waiting, self._in_flight = self._in_flight, {}
        for _, proposal in waiting.values():
            settle(proposal.future, error)


def tell_reset(state: State, consumers: Sequence[Consumer]) -> None:
    """Tell the consumers to read the whole state again."""
    reset = state.reset_changes()
    for consumer in consumers:
        consumer(reset)


def own_term(entry: Entry, term: int) -> bool:
    """True for the entry with which a leader starts its term: then all earlier entries are applied too."""
    return entry.kind is EntryKind.NOOP and entry.term == term


def unknown(because: str, **details: Any) -> Unavailable:
    """An error for a proposer whose entry may or may not take effect."""
    return Unavailable(
        f"{because}; whether this was written is not known: check the state, then try again",
        outcome="unknown",
        **details,
    )


def _overtaken() -> Unavailable:
    return Unavailable(
        "this server lost its leadership before this was written; it took no effect: try again",
        retry_after_s=0.2,
    )
