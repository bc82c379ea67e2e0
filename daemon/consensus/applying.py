"""Applier: applies committed entries to the state in order, and passes their Changes to consumers and proposers.

Theory: after each entry, the consumers are called in their fixed order; then the proposer gets its answer. So an answer
means: committed, applied, and known to every consumer. If the entry at the proposal's index has another term, the
proposal was not written, and the proposer gets an error that says so.
A snapshot from another server is applied in the same order. The consumers are then told to read the whole state again.
After an entry that raises, the state is rebuilt at once, so that nobody reads a half changed one. Then nothing is
applied until the log has discarded that entry (daemon/consensus/discards.py).
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Sequence, Set
from typing import Any, NamedTuple, Protocol

from daemon.aio.signal import Signal
from daemon.consensus.discards import command_of, discarded_by
from daemon.consensus.options import LogOptions
from daemon.consensus.port import Entry, EntryKind, SnapshotMark
from daemon.consensus.proposals import Proposal, settle
from daemon.model.errors import EncampError, InvariantBroken, Unavailable
from daemon.model.monitoring.internal_errors import without_secrets
from daemon.state.changes import Changes
from daemon.state.commands.base import Command
from daemon.state.commands.cluster import EntryDiscard
from daemon.state.state import State
from plugins.loops import FAILURES

Consumer = Callable[[Changes], None]

_log = logging.getLogger("encamp.log")


class Failure(NamedTuple):
    """An entry that has raised an exception. `text` names both."""

    entry: Entry
    text: str
    may_be_discarded: bool


class ApplierOwner(Protocol):
    """The component that knows the rest of the log."""

    def on_applied(self, entry: Entry, changes: Changes) -> None:
        """The state contains the entry."""

    def on_applied_batch(self) -> None:
        """Some entries were applied."""

    def committed_after(self, index: int) -> Sequence[Entry]:
        """All of them, also those that the applier has not been given yet."""

    def rebuild(self, through: int, discarded: Set[int]) -> State:
        """The state after that entry, without a pause. Raises: EncampError."""

    def on_stuck(self, failure: Failure) -> None:
        """The log has not discarded the entry yet. Called in each tick. Raises: EncampError, to give up."""


class Installed:
    """A state that another server has sent, up to a mark."""

    def __init__(self, mark: SnapshotMark, state: State) -> None:
        self.mark = mark
        self.state = state


class Applier:
    """Applies entries to the state of one log. `run` is its main loop."""

    def __init__(self, state: State, term: int, options: LogOptions, owner: ApplierOwner) -> None:
        self.state = state
        #: term of the last applied entry.
        self.term = term
        self.consumers: tuple[Consumer, ...] = ()
        #: the entry that it does not get past.
        self.failure: Failure | None = None
        #: the state is half changed, or contains a discarded entry, and could not be rebuilt.
        self.is_state_lost = False
        self._options = options
        self._owner = owner
        #: the indexes of the entries that count as discarded, until their `EntryDiscard` is applied.
        self._discarded: set[int] = set()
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

    @property
    def may_snapshot(self) -> bool:
        """A snapshot between an entry and its discard would not say whether it contains that entry."""
        return not (self.failure or self._discarded or self.is_state_lost)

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
                item = self._waiting.popleft()
                if isinstance(item, Installed):
                    self._take_over(item)
                    continue
                changes = self._apply(item)
                while changes is None:
                    await self._wait_for_discard(item)
                    changes = self._apply(item)
                self._publish(item, changes)
            self._owner.on_applied_batch()
            self.progressed.notify()
            await asyncio.sleep(0)

    def _apply(self, entry: Entry) -> Changes | None:
        """None: it has raised an exception, and the state may be half changed."""
        term, proposal = self._in_flight.get(entry.index, (0, None))
        command = None
        try:
            if proposal is not None and term == entry.term and entry.index not in self._discarded:
                command = proposal.command
            else:
                command = command_of(entry, self.state, self._discarded)
            changes = self.state.apply(entry.index, command)
        except Exception as error:
            self._note_failure(entry, command, error)
            return None
        if isinstance(command, EntryDiscard):
            if command.index not in self._discarded:
                _log.warning(
                    "the leader has discarded entry %d, which this server had applied", command.index
                )
                self._rebuild(entry.index)
            self._discarded.discard(command.index)
        return changes

    def _note_failure(self, entry: Entry, command: Command | None, error: Exception) -> None:
        name = f" ({type(command).__name__})" if command is not None else ""
        text = f"entry {entry.index}{name} of the log cannot be applied: {without_secrets(error)}"
        is_command = entry.kind is EntryKind.COMMAND and entry.index not in self._discarded
        self.failure = Failure(entry, text, is_command and not isinstance(command, EntryDiscard))
        FAILURES["log entry"] += 1
        _log.error("%s", text, exc_info=error)

    async def _wait_for_discard(self, entry: Entry) -> None:
        """Repair the state, and return when the log has discarded this entry, or one that may have made it fail."""
        assert self.failure is not None
        is_repaired = False
        while not (news := self._new_discards(entry.index)):
            try:
                # before the repair, which may take so long that the leadership is lost
                self._owner.on_stuck(self.failure)
            finally:
                if not is_repaired:
                    self._rebuild(entry.index - 1)
                    is_repaired = True
            await asyncio.sleep(self._options.tick_s)
        if not is_repaired or news != {entry.index}:
            self._rebuild(entry.index - 1)

    def _new_discards(self, index: int) -> set[int]:
        """Note all committed discards ahead, and return the new ones up to this index."""
        news = discarded_by(self._owner.committed_after(index - 1)) - self._discarded
        self._discarded |= news
        return {each for each in news if each <= index}

    def _rebuild(self, through: int) -> None:
        self.is_state_lost = True
        self.state.take_over(self._owner.rebuild(through, self._discarded))
        self.is_state_lost = False
        tell_reset(self.state, self.consumers)

    def _publish(self, entry: Entry, changes: Changes) -> None:
        failure, self.failure = self.failure, None
        self.term = entry.term
        for consumer in self.consumers:
            consumer(changes)
        if entry.index in self._in_flight:
            term, proposal = self._in_flight.pop(entry.index)
            if term != entry.term:
                settle(proposal.future, _overtaken())
            elif entry.index in self._discarded:
                settle(proposal.future, _discarded(entry, failure))
            else:
                settle(proposal.future, changes)
        self._owner.on_applied(entry, changes)

    def _take_over(self, item: Installed) -> None:
        self.state.take_over(item.state)
        self.term = item.mark.term
        self._discarded = {index for index in self._discarded if index > item.mark.index}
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


def _discarded(entry: Entry, failure: Failure | None) -> InvariantBroken:
    why = (
        failure.text if failure is not None else f"the leader could not apply entry {entry.index} of the log"
    )
    return InvariantBroken(f"{why}. It was discarded, so nothing has changed")
