"""Finds new allocations that must wait until one with the same name has ended on another node. Pure except for `wake`.

Theory: each node knows which names its own allocations still use (`daemon/node/runner/exclusive.py`), but only the
servers know this of all nodes. A new allocation is held while another one with its name is ending on another node. Its
node learns this with the list of its allocations, and is woken when the name is free. An allocation with the status
unknown does not hold its name, and neither does one of a system job, which has the same name on every node. A server
that has just started holds nothing. With `start_while_stopping`, it suffices that the other node has begun the stop.
"""

from array import array
from collections.abc import Callable, Iterator

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import TaskGroup
from daemon.model.monitoring.condition import Phase
from daemon.model.releases.start_order import starts_while_stopping
from daemon.state.changes import Changes
from daemon.state.state import State

#: (namespace, job, task group); with a number, this is the name of an allocation.
Group = tuple[str, str, str]
_SYSTEM_TYPES = (JobType.SYSTEM, JobType.SYSBATCH)


class _Slot:
    """One name: allocations that are ending under it, and those that wait for it, each by its id."""

    __slots__ = ("ending", "waiting")

    def __init__(self) -> None:
        self.ending: dict[str, Allocation] = {}
        self.waiting: dict[str, Allocation] = {}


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
                self._note_ending(after, changes.index)
            elif before is None and after is not None:
                fresh.append(after)
            elif before is not None and _group(before) in self._slots:
                self._free_name(before, changes.index)
        if self._slots:
            for block in changes.blocks:
                fresh += self._successors(block)
            for alloc in fresh:
                self._hold_if_taken(alloc)

    def _note_ending(self, alloc: Allocation, index: int) -> None:
        """Note that an ending allocation still uses its name."""
        job = self._state.job(alloc.namespace, alloc.job_id)
        if job is not None and job.type not in _SYSTEM_TYPES:
            slots = self._slots.setdefault(_group(alloc), {})
            slot = slots.setdefault(alloc.index, _Slot())
            slot.ending[alloc.id] = alloc
            self._release_waiting(slot, index)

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
        if slot is not None and self._is_taken(slot, alloc):
            slot.waiting[alloc.id] = alloc
            self._held.setdefault(alloc.node_id, {})[alloc.id] = None  # an ordered set

    def _free_name(self, alloc: Allocation, index: int) -> None:
        """Free the name of an allocation that has ended, and wake the nodes whose allocations may start now."""
        slots = self._slots[_group(alloc)]
        slot = slots.get(alloc.index)
        if slot is None or slot.ending.pop(alloc.id, None) is None:
            return
        self._release_waiting(slot, index)
        if not slot.ending:
            del slots[alloc.index]
        if not slots:
            del self._slots[_group(alloc)]

    def _is_taken(self, slot: _Slot, new: Allocation) -> bool:
        """True when an allocation on another node is still in the way of this one."""
        elsewhere = (old for old in slot.ending.values() if old.node_id != new.node_id)
        return not all(self._has_made_way(old, new) for old in elsewhere)

    def _has_made_way(self, old: Allocation, new: Allocation) -> bool:
        # an instance that was failing keeps that phase while it stops
        if old.condition is None or old.condition.phase not in (Phase.STOPPING, Phase.FAILING):
            return False
        group, replaced = self._spec(new), self._spec(old)
        return group is not None and replaced is not None and starts_while_stopping(group, replaced)

    def _spec(self, alloc: Allocation) -> TaskGroup | None:
        job = self._state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
        return job.group(alloc.task_group) if job is not None else None

    def _release_waiting(self, slot: _Slot, index: int) -> None:
        for alloc in list(slot.waiting.values()):
            if not self._is_taken(slot, alloc):
                del slot.waiting[alloc.id]
                self._release(alloc.id, alloc.node_id)
                self._wake(alloc.node_id, index)

    def _release(self, alloc_id: str, node_id: str) -> None:
        held = self._held[node_id]
        del held[alloc_id]
        if not held:
            del self._held[node_id]


def _group(alloc: Allocation) -> Group:
    return alloc.namespace, alloc.job_id, alloc.task_group


def _is_ending(alloc: Allocation) -> bool:
    return alloc.server_terminal and not alloc.client_terminal and alloc.client_status != ClientStatus.UNKNOWN
