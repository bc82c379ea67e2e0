"""How allocations are stored: blocks of columns, and rows of two kinds. Pure.

Theory: a `StoredBlock` is an AllocBlock with codes instead of node strings. The first change of one of its allocations
creates a separate row. If only the node's reports have changed the allocation, as for nearly all rows, this is a
`Patch`; otherwise it is a `Packed` row. Both contain the task states as encoded bytes, which are decoded only for
readers.
"""

from functools import partial

from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocBlock, AllocHealth, NetworkStatus
from daemon.model.base import Strict
from daemon.model.enums import ClientStatus
from daemon.model.monitoring.condition import Condition
from daemon.state.allocs.task_packing import pack_states

#: a slot is `block number << ROW_BITS | row`; -1 for an allocation that never was in a block.
ROW_BITS = 16
ROW_MASK = (1 << ROW_BITS) - 1
NO_SLOT = -1
#: a prime, so that slots spread evenly over the shards whatever the size of their blocks.
SLOT_SHARDS = 251

#: values of `StoredBlock.mask`.
AS_PLACED, CHANGED, COLLECTED = 0, 1, 2


class StoredBlock(Strict, frozen=True, kw_only=True, array_like=True):
    """A block in the table. `facts` has no node strings; `codes` has one uint32 per distinct node."""

    number: int
    facts: AllocBlock
    codes: bytes
    #: per row AS_PLACED, CHANGED or COLLECTED; empty while all are AS_PLACED.
    mask: bytes = b""
    collected: int = 0

    def state_of(self, row: int) -> int:
        """AS_PLACED, CHANGED or COLLECTED."""
        return self.mask[row] if self.mask else AS_PLACED

    def marked(self, row: int, mark: int) -> StoredBlock:
        """The block with another mark on one row."""
        mask = bytearray(self.mask or bytes(self.facts.count))
        mask[row] = mark
        return replace(self, mask=bytes(mask), collected=self.collected + (mark == COLLECTED))

    def code(self, row: int) -> int:
        """Code of the row's node."""
        node = int.from_bytes(self.facts.node_rows[4 * row : 4 * row + 4], "little")
        return int.from_bytes(self.codes[4 * node : 4 * node + 4], "little")


class Patch(Strict, frozen=True, kw_only=True, array_like=True, tag=1):
    """A row of a block that only the node's reports have changed."""

    slot: int
    client_status: ClientStatus
    client_description: str
    task_states: bytes
    deployment_status: AllocHealth | None
    network_status: NetworkStatus | None
    modify_index: int
    modify_time_ns: int


class ConditionPatch(Patch, frozen=True, kw_only=True, array_like=True, tag=3):
    """A kind of its own, because an array always has all its fields, and older servers must read a `Patch`."""

    condition: Condition


class Packed(Strict, frozen=True, kw_only=True, array_like=True, tag=2):
    """A complete row, which needs no block. `alloc.task_states` is empty; `task_states` contains them."""

    slot: int
    alloc: Allocation
    task_states: bytes


Row = Patch | ConditionPatch | Packed


def condition_in(patch: Patch) -> Condition | None:
    return patch.condition if isinstance(patch, ConditionPatch) else None


def slot_shard(slot: int) -> int:
    return slot % SLOT_SHARDS


def whole(alloc: Allocation) -> Packed:
    """The row of an allocation that never was in a block."""
    return Packed(slot=NO_SLOT, alloc=without_states(alloc), task_states=pack_states(alloc.task_states))


def without_states(alloc: Allocation) -> Allocation:
    return replace(alloc, task_states={}) if alloc.task_states else alloc


def pack(slot: int, base: Allocation | None, alloc: Allocation, states: bytes) -> Row:
    """The smallest row for `alloc`. `base`: the allocation with the servers' fields as its block has them, if known.

    Both are without task states, which are in `states`.
    """
    if base is not None:
        kind = Patch if alloc.condition is None else partial(ConditionPatch, condition=alloc.condition)
        patch = kind(
            slot=slot,
            client_status=alloc.client_status,
            client_description=alloc.client_description,
            task_states=states,
            deployment_status=alloc.deployment_status,
            network_status=alloc.network_status,
            modify_index=alloc.modify_index,
            modify_time_ns=alloc.modify_time_ns,
        )
        if patched(base, patch) == alloc:
            return patch
    return Packed(slot=slot, alloc=alloc, task_states=states)


def patched(base: Allocation, patch: Patch) -> Allocation:
    """The allocation that a patch means, without task states."""
    return replace(
        base,
        client_status=patch.client_status,
        client_description=patch.client_description,
        condition=condition_in(patch),
        deployment_status=patch.deployment_status,
        network_status=patch.network_status,
        modify_index=patch.modify_index,
        modify_time_ns=patch.modify_time_ns,
    )
