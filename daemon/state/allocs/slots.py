"""AllocSlots: finds slots in blocks by an allocation's id, or by a node. Pure.

Theory: a new block is only remembered at first. Its columns are created together with those of other blocks, when there
are enough of them or at the next lookup, because a few operations on columns cost as much for one small block as for a
hundred. A slot that is found may be dead: the caller checks what it refers to.
"""

from collections.abc import Callable

import numpy as np
import numpy.typing as npt

from daemon.state.allocs.rows import NO_SLOT, ROW_BITS, StoredBlock
from daemon.state.allocs.runs import Runs

#: rows of new blocks that may wait.
_WAITING_MAX = 4096


class AllocSlots:
    """Slots by the first 8 bytes of an id, and by the code of a node."""

    __slots__ = ("_by_id", "_by_node", "_waiting", "_waiting_rows")

    def __init__(self) -> None:
        self._by_id = Runs(np.uint64)
        self._by_node = Runs(np.uint32)
        self._waiting: list[StoredBlock] = []
        self._waiting_rows = 0

    def __len__(self) -> int:
        return self._waiting_rows + len(self._by_id)

    def add(self, block: StoredBlock) -> None:
        self._waiting.append(block)
        self._waiting_rows += block.facts.count
        if self._waiting_rows >= _WAITING_MAX:
            self._settle()

    def of_id(self, prefix: int) -> list[int]:
        """Slots of the ids that begin with these 8 bytes: nearly always at most one."""
        self._settle()
        return self._by_id.find(prefix)

    def of_ids(self, texts: list[str]) -> dict[str, int]:
        """Look up many ids at once; returns those that have a slot. Raises: ValueError, when one is not a UUID."""
        self._settle()
        raw = bytes.fromhex("".join(text[:8] + text[9:13] + text[14:18] for text in texts))
        if len(raw) != 8 * len(texts):
            raise ValueError("not all of these are ids")
        slots = self._by_id.find_many(np.frombuffer(raw, dtype=">u8").astype(np.uint64)).tolist()
        return {text: slot for text, slot in zip(texts, slots, strict=True) if slot != NO_SLOT}

    def between(self, low: int, high: int) -> list[int]:
        """Slots of the ids whose first 8 bytes lie from low to high, both included."""
        self._settle()
        return self._by_id.between(low, high)

    def of_node(self, code: int) -> list[int]:
        """Slots on the node that has this code."""
        self._settle()
        return self._by_node.find(code)

    def prune(self, is_alive: Callable[[int], bool]) -> None:
        """Drop some of the slots whose blocks are gone, a limited number in each call."""
        self._settle()
        self._by_id.prune(is_alive, ROW_BITS)
        self._by_node.prune(is_alive, ROW_BITS)

    def _settle(self) -> None:
        """Create the columns of all waiting blocks."""
        if not self._waiting:
            return
        blocks, self._waiting, self._waiting_rows = self._waiting, [], 0
        counts = np.array([block.facts.count for block in blocks], dtype=np.int64)
        ids = np.frombuffer(b"".join(block.facts.ids for block in blocks), dtype=">u8")
        rows = np.frombuffer(b"".join(block.facts.node_rows for block in blocks), dtype="<u4")
        codes = np.frombuffer(b"".join(block.codes for block in blocks), dtype="<u4")
        firsts = np.array([block.number << ROW_BITS for block in blocks], dtype=np.int64)
        slots = np.arange(len(rows), dtype=np.int64) + np.repeat(firsts - _starts(counts), counts)
        nodes = np.array([len(block.codes) // 4 for block in blocks], dtype=np.int64)
        self._by_id.add(ids[::2].astype(np.uint64), slots)
        self._by_node.add(codes[rows + np.repeat(_starts(nodes), counts)].astype(np.uint32), slots)


def _starts(lengths: npt.NDArray[np.int64]) -> npt.NDArray[np.int64]:
    """Where each part begins when all parts are joined."""
    return np.cumsum(lengths) - lengths
