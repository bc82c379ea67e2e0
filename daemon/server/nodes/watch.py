"""Which nodes must be notified: for each node, the index of the servers' last change of its allocations or volumes.

Theory: a node waits only for its own index, so that a plan for one rack does not wake all the others. Changes from the
node's own reports do not count; otherwise each report would wake the node that sent it.

A node that runs short jobs has thousands of terminated allocations until they are collected. It gets only the changes,
from a journal. A removal ends the journal, so a node deletes an allocation only because a complete list lacks it.
"""

from typing import NamedTuple

from daemon.aio.signal import Signal
from daemon.model.alloc import Allocation, AllocBlock
from daemon.state.changes import Changes

#: the allocations from which on a node gets a journal, and the most changes in one.
JOURNAL_FROM, JOURNAL_MAX = 256, 1024


class _Journal(NamedTuple):
    """`changes`: the alloc_modify_index of each allocation that has changed after `since_index`."""

    since_index: int
    changes: dict[str, int]


class NodeWatch:
    """Consumer of changes; blocking queries of nodes wait on it."""

    def __init__(self) -> None:
        self._index: dict[str, int] = {}
        self._signals: dict[str, Signal] = {}
        #: the index of nodes without an entry: that of the last change for all.
        self._floor = 1
        self._journals: dict[str, _Journal] = {}

    def observe(self, changes: Changes) -> None:
        """Note the nodes that a log entry concerns."""
        for old, new in changes.nodes:
            if new is None and old is not None:
                self.forget(old.id)
        if changes.reset:
            self._journals.clear()
            self._touch_all(changes.index)
            return
        for block in changes.blocks:
            self._observe_block(block, changes.index)
        if changes.rows:
            # the private network was turned on. A node that joins it changes both tables
            if changes.keys_of("network") and not changes.keys_of("network_members"):
                self._touch_all(changes.index)
            for table in ("volumes", "csi_attachments", "csi_calls"):
                for _, _, node_id in changes.keys_of(table):
                    self.touch(node_id, changes.index)
        for before, after in changes.allocs:
            node_id = _concerned(before, after)
            if node_id:
                self.touch(node_id, changes.index)
                if after is not None and after.alloc_modify_index == changes.index:
                    self._record(node_id, after.id, changes.index)
                else:
                    # a journal cannot express this change, such as a removal: the node gets a complete list
                    self._journals.pop(node_id, None)

    def _touch_all(self, index: int) -> None:
        self._index.clear()
        self._floor = max(1, index)
        for signal in self._signals.values():
            signal.raise_to(index)

    def _observe_block(self, block: AllocBlock, index: int) -> None:
        """Like `touch` for each of its nodes, which may be thousands."""
        self._index.update(dict.fromkeys(block.nodes, index))
        if self._journals and not self._journals.keys().isdisjoint(block.nodes):
            for row, position in enumerate(memoryview(block.node_rows).cast("I")):
                self._record(block.nodes[position], block.alloc_id(row), index)
        if not self._signals:
            return
        for node_id in block.nodes:
            if node_id in self._signals:
                self._signals[node_id].raise_to(index)

    def _record(self, node_id: str, alloc_id: str, index: int) -> None:
        if (journal := self._journals.get(node_id)) is not None:
            journal.changes[alloc_id] = index
            if len(journal.changes) > JOURNAL_MAX:
                del self._journals[node_id]

    def keep_journal(self, node_id: str, index: int) -> None:
        """Record the node's changes from now on. `index`: that of the state."""
        self._journals[node_id] = _Journal(index, {})

    def changed(self, node_id: str, after: int) -> dict[str, int]:
        """The node's allocations that have changed after an index; empty if no journal reaches back that far.

        Drops the earlier changes from the journal, because the node has them.
        """
        journal = self._journals.get(node_id)
        if journal is None or after < journal.since_index:
            return {}
        later = {alloc_id: index for alloc_id, index in journal.changes.items() if index > after}
        self._journals[node_id] = _Journal(after, later)
        return dict(later)

    def touch(self, node_id: str, index: int) -> None:
        """Record a change for the node."""
        self._index[node_id] = index
        signal = self._signals.get(node_id)
        if signal is not None:
            signal.raise_to(index)

    def index(self, node_id: str) -> int:
        """Index of the last change for the node."""
        return self._index.get(node_id, self._floor)

    async def wait_past(self, node_id: str, index: int, timeout_s: float) -> bool:
        """Wait for a change after `index`. False when the time is up."""
        if self.index(node_id) > index:
            return True
        signal = self._signals.setdefault(node_id, Signal())
        signal.raise_to(self.index(node_id))
        return await signal.wait_past(index, timeout_s)

    def forget(self, node_id: str) -> None:
        """The node is gone from the state."""
        self._signals.pop(node_id, None)
        self._index.pop(node_id, None)
        self._journals.pop(node_id, None)


def _concerned(before: Allocation | None, after: Allocation | None) -> str:
    """The node that must know of this change; "" when none must."""
    known = after or before
    if known is None:
        return ""
    if before is not None and after is not None and before.alloc_modify_index == after.alloc_modify_index:
        return ""
    return known.node_id
