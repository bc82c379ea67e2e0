"""BlockIds: finds an allocation in the blocks by its id. Pure.

Theory: `AllocSlots` knows only the first 8 bytes of each id, and keeps dead slots for a while. So each slot that it
returns is checked against its block. A search costs far less for many ids together than for each alone, so the slots
that a command will need are found in advance.
"""

from collections.abc import Iterator
from contextlib import suppress

from daemon.state.allocs.rows import COLLECTED, NO_SLOT, ROW_BITS, ROW_MASK, StoredBlock
from daemon.state.allocs.slots import AllocSlots
from daemon.state.table import Table

_KNOWN_MAX = 16_384
#: from this number on, one lookup for all is faster than one for each.
_MANY = 8


class BlockIds:
    """The ids of all rows of the blocks that were not collected."""

    def __init__(self, blocks: Table[int, StoredBlock], slots: AllocSlots) -> None:
        self._blocks = blocks
        self._slots = slots
        #: slots that were found in advance for a command with many allocations, or read last; each use checks them.
        self._known: dict[str, int] = {}

    def expect(self, ids: list[str]) -> dict[str, int]:
        """Look up many ids at once, before `locate` is asked for each. The slots that it returns must be checked."""
        if len(ids) >= _MANY:
            with suppress(ValueError):
                self._known = self._slots.of_ids([text for text in ids if len(text) == 36])
                return self._known
        return {each: slot for each in ids if (slot := self.locate(each)) != NO_SLOT}

    def locate(self, alloc_id: str) -> int:
        """The slot of an allocation, or NO_SLOT."""
        known = self._known.get(alloc_id)
        if known is not None and self._id_at(known) == alloc_id:
            return known
        if len(alloc_id) != 36:
            return NO_SLOT
        try:
            prefix = int(alloc_id[:8] + alloc_id[9:13] + alloc_id[14:18], 16)
        except ValueError:
            return NO_SLOT
        for slot in self._slots.of_id(prefix):
            if self._id_at(slot) == alloc_id:
                if len(self._known) >= _KNOWN_MAX:
                    self._known = {}
                self._known[alloc_id] = slot
                return slot
        return NO_SLOT

    def with_prefix(self, prefix: str) -> Iterator[str]:
        digits = prefix.replace("-", "")[:16]
        if all(char in "0123456789abcdef" for char in digits):
            for slot in self._slots.between(int(digits.ljust(16, "0"), 16), int(digits.ljust(16, "f"), 16)):
                alloc_id = self._id_at(slot)
                if alloc_id is not None and alloc_id.startswith(prefix):
                    yield alloc_id

    def _id_at(self, slot: int) -> str | None:
        entry, row = self._blocks.get(slot >> ROW_BITS), slot & ROW_MASK
        return None if entry is None or entry.state_of(row) == COLLECTED else entry.facts.alloc_id(row)
