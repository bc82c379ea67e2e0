"""Finds new allocations that must wait until one with the same name has ended on another node. Pure except for `wake`.

Theory: each node knows which names its own allocations still use (`daemon/node/runner/exclusive.py`), but only the
servers know this of all nodes. A new allocation is held while another one with its name is ending on another node. Its
node learns this with the list of its allocations, and is woken when the name is free. An allocation with the status
unknown does not hold its name, and neither does one of a system job, which has the same name on every node. A server
that has just started holds nothing.
"""

from array import array
from collections.abc import Callable, Iterator

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import ClientStatus, JobType
from daemon.state.changes import Changes
from daemon.state.state import State

#: (namespace, job, task group); with a number, this is the name of an allocation.
Group = tuple[str, str, str]
_SYSTEM_TYPES = (JobType.SYSTEM, JobType.SYSBATCH)


class _Slot:
    """One name: allocations that are ending under it, and those that wait for it, each as id -> node."""

    __slots__ = ("ending", "waiting")

    def __init__(self) -> None:
        self.ending: dict[str, str] = {}
        self.waiting: dict[str, str] = {}

    def is_taken(self, node_id: str) -> bool:
        """True when an allocation on another node is still ending under this name."""
        return any(other != node_id for other in self.ending.values())


class Handover:
    """Consumer of changes. `wake(node, index)`: notify the node of a change."""

    def __init__(self, state: State, wake: Callable[[str, int], None]) -> None:
        self._state = state
        self._wake = wake
        #: names under which an allocation is ending: group -> number -> slot.
        self._slots: dict[Group, dict[int, _Slot]] = {}
        #: node -> its allocations that must wait, as an ordered set.
        self._held: dict[str, dict[str, None]] = {}

    def held(self, node_id: str) -> tuple[str, ...]:
        """Allocations of a node that may not start yet."""
        return tuple(self._held.get(node_id, ()))

    def observe(self, changes: Changes) -> None:
        """Note which allocations are ending, which have ended, and which were placed under a name in use."""
        if changes.reset:
            self._slots.clear()
            self._held.clear()
            return
        fresh = []
        for before, after in changes.allocs:
            if after is not None and _is_ending(after):
                self._note_ending(after)
            elif before is None and after is not None:
                fresh.append(after)
            elif before is not None and _group(before) in self._slots:
                self._free_name(before, changes.index)
        if self._slots:
            for block in changes.blocks:
                fresh += self._successors(block)
            for alloc in fresh:
                self._hold_if_taken(alloc)

    def _note_ending(self, alloc: Allocation) -> None:
        """Note that an ending allocation still uses its name."""
        job = self._state.job(alloc.namespace, alloc.job_id)
        if job is not None and job.type not in _SYSTEM_TYPES:
            slots = self._slots.setdefault(_group(alloc), {})
            slots.setdefault(alloc.index, _Slot()).ending[alloc.id] = alloc.node_id

    def _successors(self, block: AllocBlock) -> Iterator[Allocation]:
        """The allocations of a block whose names are still in use. No row is made for the others."""
        slots = self._slots.get((block.namespace, block.job_id, block.task_group))
        if slots:
            numbers = array("I")
            numbers.frombytes(block.indexes)
            yield from (block.row(row) for row, number in enumerate(numbers) if number in slots)

    def _hold_if_taken(self, alloc: Allocation) -> None:
        """Hold a new allocation, if its name is still in use on another node."""
        slot = self._slots.get(_group(alloc), {}).get(alloc.index)
        if slot is not None and slot.is_taken(alloc.node_id):
            slot.waiting[alloc.id] = alloc.node_id
            self._held.setdefault(alloc.node_id, {})[alloc.id] = None  # an ordered set

    def _free_name(self, alloc: Allocation, index: int) -> None:
        """Free the name of an allocation that has ended, and wake the nodes whose allocations may start now."""
        slots = self._slots[_group(alloc)]
        slot = slots.get(alloc.index)
        if slot is None or slot.ending.pop(alloc.id, None) is None:
            return
        for id_, node_id in list(slot.waiting.items()):
            if not slot.is_taken(node_id):
                del slot.waiting[id_]
                self._release(id_, node_id)
                self._wake(node_id, index)
        if not slot.ending:
            del slots[alloc.index]
        if not slots:
            del self._slots[_group(alloc)]

    def _release(self, alloc_id: str, node_id: str) -> None:
        held = self._held[node_id]
        del held[alloc_id]
        if not held:
            del self._held[node_id]


def _group(alloc: Allocation) -> Group:
    return alloc.namespace, alloc.job_id, alloc.task_group


def _is_ending(alloc: Allocation) -> bool:
    return alloc.server_terminal and not alloc.client_terminal and alloc.client_status != ClientStatus.UNKNOWN
