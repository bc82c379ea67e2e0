"""AllocTable: all allocations, most of them as columns, with indexes by id, node, job and evaluation. Pure.

Theory: a block of n new placements never costs n Python objects. Its ids and nodes become columns of `AllocSlots`, and
its number goes into the lists of its job and evaluation. A row is created when it is read, and stored separately when
it first changes: a patch by its slot, so that a restore needs no id for it, and a complete row by its id. Indexes are
rebuilt from blocks and rows, and are never part of a snapshot.

Not here: rules about who may change what; they are in daemon/state/apply.
"""

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import filterfalse

from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocBlock, AllocHealth, AllocOutline
from daemon.model.enums import CLIENT_TERMINAL, ClientStatus
from daemon.state.allocs.block_ids import BlockIds
from daemon.state.allocs.node_codes import NodeCodes
from daemon.state.allocs.restarts import RestartIndex, restarting_until_ns
from daemon.state.allocs.rows import (
    AS_PLACED,
    CHANGED,
    COLLECTED,
    NO_SLOT,
    ROW_BITS,
    ROW_MASK,
    SLOT_SHARDS,
    Packed,
    Patch,
    Row,
    StoredBlock,
    condition_in,
    pack,
    patched,
    slot_shard,
    whole,
)
from daemon.state.allocs.slots import AllocSlots
from daemon.state.allocs.task_packing import unpack_states
from daemon.state.table import ID_SHARDS, Table, id_shard, number_shard, prefix_shard

JobKey = tuple[str, str]
_LOOKED_UP_MAX = 16_384


class AllocTable:
    """Allocations by id, node, job and evaluation."""

    def __init__(self, codes: NodeCodes) -> None:
        self.codes = codes
        self.blocks: Table[int, StoredBlock] = Table(64, number_shard)
        self.rows: Table[str, Packed] = Table(ID_SHARDS, id_shard)
        self.patches: Table[int, Patch] = Table(SLOT_SHARDS, slot_shard)
        #: slots of the patches whose allocations have ended.
        self.ended: set[int] = set()
        self.next_block = 0
        self.count = 0
        self._slots = AllocSlots()
        self._ids = BlockIds(self.blocks, self._slots)
        self._jobs: dict[JobKey, JobAllocs] = {}
        self._eval_blocks: dict[str, list[int]] = {}
        self._eval_rows: dict[str, dict[str, None]] = {}
        self._node_rows: dict[str, dict[str, None]] = {}
        self._dead_slots = 0
        #: id -> (slot, allocation without task states), from `look_up` until the allocation changes.
        self._looked_up: dict[str, tuple[int, Allocation]] = {}
        self.row_order = RowOrder()
        self.restarts = RestartIndex()

    # reading -------------------------------------------------------------------------------------------

    def get(self, alloc_id: str) -> Allocation | None:
        """The allocation, or None."""
        row = self.rows.get(alloc_id)
        return self._from_slot(self._ids.locate(alloc_id)) if row is None else self.read(row)

    def bare(self, alloc_id: str) -> Allocation | None:
        """The allocation without its task states, which the apply rules do not need; or None."""
        if (known := self._looked_up.get(alloc_id)) is not None:
            return known[1]
        row = self.rows.get(alloc_id)
        if row is not None:
            return row.alloc
        slot = self._ids.locate(alloc_id)
        if slot == NO_SLOT:
            return None
        patch = self.patches.get(slot)
        return self._from_block(slot) if patch is None else self._read_bare(patch)

    def packed_states(self, alloc_id: str) -> bytes:
        """The task states of a stored allocation; see task_packing."""
        row: Row | None = self.rows.get(alloc_id) or self.patches.get(self._ids.locate(alloc_id))
        return row.task_states if row is not None else b""

    def __contains__(self, alloc_id: str) -> bool:
        return alloc_id in self.rows or self._ids.locate(alloc_id) != NO_SLOT

    def all(self) -> Iterator[Allocation]:
        """Every allocation, created as it is read. The table must not change meanwhile."""
        for entry in self.blocks.values():
            yield from self._of_block(entry)
        for row in self.rows.values():
            if row.slot == NO_SLOT:
                yield self.read(row)

    def by_job(self, key: JobKey, brief: bool = False) -> Iterator[Allocation]:
        """A job's allocations: blocks in the order of placement, then the others by id.

        `brief`: running ones come without their task states, which take most of the time.
        """
        found = self._jobs.get(key)
        if found is not None:
            yield from self._of(found.blocks, found.rows, brief)

    def outlines(self, key: JobKey) -> Iterator[AllocOutline]:
        """Like `by_job`, but several times faster; see `State.alloc_outlines`."""
        found = self._jobs.get(key) or JobAllocs()
        for entry in map(self._block, found.blocks):
            first = replace(self._as_placed(entry, 0), name="", node_name="")
            codes, positions = memoryview(entry.codes).cast("I"), memoryview(entry.facts.node_rows).cast("I")
            for row, position in enumerate(positions):
                slot = entry.number << ROW_BITS | row
                if (patch := self.patches.shards[slot % SLOT_SHARDS].get(slot)) is not None:
                    yield replace(
                        first,
                        id=entry.facts.alloc_id(row),
                        node_id=self.codes.ids[codes[position]],
                        client_status=patch.client_status,
                        condition=condition_in(patch),
                        deployment_status=patch.deployment_status,
                    )
                elif (alloc := self.row_of(entry, row, brief=True)) is not None:
                    yield alloc
        yield from self._of((), found.rows, brief=True)

    def reports(self, key: JobKey) -> Iterator[tuple[ClientStatus, AllocHealth | None, bytes, int]]:
        """Status, health, packed task states and modify_index of a job's allocations, unless they are as placed."""
        found, shards = self._jobs.get(key) or JobAllocs(), self.patches.shards
        whole_ids = list(found.rows)
        for entry in map(self._block, found.blocks):
            for slot, mark in enumerate(entry.mask, entry.number << ROW_BITS):
                if (patch := shards[slot % SLOT_SHARDS].get(slot)) is not None:
                    yield patch.client_status, patch.deployment_status, patch.task_states, patch.modify_index
                elif mark == CHANGED:
                    whole_ids.append(entry.facts.alloc_id(slot & ROW_MASK))
        for row in filter(None, map(self.rows.get, whole_ids)):
            yield (
                row.alloc.client_status,
                row.alloc.deployment_status,
                row.task_states,
                row.alloc.modify_index,
            )

    def by_eval(self, eval_id: str) -> Iterator[Allocation]:
        """Allocations that an evaluation placed."""
        yield from self._of(self._eval_blocks.get(eval_id, ()), self._eval_rows.get(eval_id, {}))

    def has_block_of_eval(self, eval_id: str, *, below: int) -> bool:
        """Whether a block with a lower number than `below` still exists that the evaluation has placed."""
        return any(number < below for number in self._eval_blocks.get(eval_id, ()))

    def any_in_blocks(self, alloc_ids: list[str]) -> bool:
        """Whether a block has one of these allocations."""
        return any(self._ids.locate(alloc_id) != NO_SLOT for alloc_id in self._ids.expect(alloc_ids))

    def by_node(self, node_id: str) -> Iterator[Allocation]:
        """A node's allocations: by slot, then the others by id."""
        for slot in self._node_slots(node_id):
            alloc = self._from_slot(slot)
            if alloc is not None:
                yield alloc
        yield from self._of((), self._node_rows.get(node_id, {}))

    def present_on(self, node_id: str) -> Iterator[Allocation]:
        """A node's allocations that have not ended on it. Most ended ones are skipped without being decoded."""
        for slot in filterfalse(self.ended.__contains__, self._node_slots(node_id)):
            alloc = self._from_slot(slot)
            if alloc is not None and not alloc.client_terminal:
                yield alloc
        for row in map(self.rows.get, sorted(self._node_rows.get(node_id, {}))):
            if row is not None and not row.alloc.client_terminal:
                yield self.read(row)

    def node_versions(self, node_id: str) -> dict[str, int]:
        """Allocation id -> alloc_modify_index, without making the rows."""
        found: dict[str, int] = {}
        for slot in self._node_slots(node_id):
            entry = self.blocks.get(slot >> ROW_BITS)
            if entry is None:
                continue
            mark = entry.state_of(slot & ROW_MASK)
            if mark != COLLECTED:
                alloc_id = entry.facts.alloc_id(slot & ROW_MASK)
                row = self.rows.get(alloc_id) if mark == CHANGED else None
                found[alloc_id] = entry.facts.create_index if row is None else row.alloc.alloc_modify_index
        for alloc_id in sorted(self._node_rows.get(node_id, {})):
            row = self.rows.get(alloc_id)
            if row is not None:
                found[alloc_id] = row.alloc.alloc_modify_index
        return found

    def job_counts(self, key: JobKey) -> JobAllocs | None:
        """Live count and versions in use of a job."""
        return self._jobs.get(key)

    def job_ids_in(self, namespace: str) -> list[str]:
        """The jobs of a namespace that have allocations."""
        return [key[1] for key, counts in self._jobs.items() if key[0] == namespace and counts.versions]

    def with_prefix(self, prefix: str) -> list[str]:
        """Ids that begin with the prefix, sorted."""
        found: set[str] = set()
        shard = prefix_shard(prefix)
        for rows in self.rows.shards if shard is None else (self.rows.shards[shard],):
            found.update(alloc_id for alloc_id in rows if alloc_id.startswith(prefix))
        return sorted(found.union(self._ids.with_prefix(prefix)))

    def expect(self, ids: list[str]) -> None:
        """Find the slots of many allocations at once, before they are read or changed."""
        self._ids.expect(ids)

    def look_up(self, ids: list[str]) -> list[Allocation | None]:
        """`bare` for the allocations of a report. Those in blocks are kept, so that applying it creates none again."""
        if len(self._looked_up) > _LOOKED_UP_MAX:
            self._looked_up.clear()
        kept, node_ids, names = self._looked_up, self.codes.ids, self.codes.names
        for alloc_id, slot in self._ids.expect([each for each in ids if each not in kept]).items():
            entry, row = self.blocks.get(slot >> ROW_BITS), slot & ROW_MASK
            patch = self.patches.get(slot)
            if entry is None or (patch is None and entry.state_of(row) != AS_PLACED):
                continue
            code = entry.code(row)
            alloc = entry.facts.row_on(row, node_ids[code], names[code])
            if alloc.id == alloc_id:
                kept[alloc_id] = slot, alloc if patch is None else patched(alloc, patch)
        return list(map(self.bare, ids))

    # writing -------------------------------------------------------------------------------------------

    def add_block(self, block: AllocBlock, codes: bytes) -> None:
        """Store fresh placements. `codes`: one uint32 per node of the block."""
        ports = tuple(
            replace(column, host_ips=column.host_ips[:1]) if len(set(column.host_ips)) == 1 else column
            for column in block.ports
        )
        facts = replace(block, nodes=(), node_names=(), node_epochs=(), ports=ports)
        self._index_block(StoredBlock(number=self.next_block, facts=facts, codes=codes))
        self.next_block += 1

    def add_row(self, alloc: Allocation) -> None:
        """Store one placement as a row."""
        self._index_row(whole(alloc))

    def change(self, before: Allocation, after: Allocation, states: bytes = b"") -> bytes:
        """Replace an allocation; `before` is what is stored. Its id, job and node stay the same.

        Both are without task states. These stay as they are, unless new ones are given. Returns the stored ones.
        """
        known = self._looked_up.pop(after.id, None)
        row: Row | None = None if known else self.rows.get(after.id)
        slot = known[0] if known else row.slot if row is not None else self._ids.locate(after.id)
        row = row or self.patches.get(slot)
        if row is None:
            self._mark(slot, CHANGED)
        # as long as only the node's reports have changed it, the servers' fields of `before` are those of the block.
        base = None if isinstance(row, Packed) else before
        states = states or (row.task_states if row is not None else b"")
        row = pack(slot, base, after, states)
        if isinstance(row, Patch):
            self.patches.put(slot, row)
        else:
            self.patches.pop(slot)
            self.rows.put(after.id, row)
        if isinstance(row, Patch) and row.client_status in CLIENT_TERMINAL:
            self.ended.add(slot)
        else:
            self.ended.discard(slot)
        self.restarts.note(after, states)
        live = before.terminal - after.terminal
        if live or before.job_version != after.job_version:
            counts = self._job(after.namespace, after.job_id)
            counts.count(before.job_version, -1, live)
            counts.count(after.job_version, 1, 0)
        return states

    def remove(self, alloc: Allocation) -> None:
        """Forget an allocation."""
        self._looked_up.pop(alloc.id, None)
        row = self.rows.pop(alloc.id)
        slot = row.slot if row is not None else self._ids.locate(alloc.id)
        key = (alloc.namespace, alloc.job_id)
        self.restarts.forget(key, alloc.id)
        counts = self._jobs[key]
        counts.count(alloc.job_version, -1, -int(not alloc.terminal))
        self.count -= 1
        if slot != NO_SLOT:
            self.patches.pop(slot)
            self.ended.discard(slot)
            self._mark(slot, COLLECTED)
            self._dead_slots += 1
        else:
            del counts.rows[alloc.id]
            self.row_order.discard(alloc)
            _discard(self._eval_rows, alloc.eval_id, alloc.id)
            _discard(self._node_rows, alloc.node_id, alloc.id)
        if not counts.blocks and not counts.rows:
            del self._jobs[key]

    def tidy(self) -> None:
        """Drop dead slots from the indexes, a limited number in each call."""
        if self._dead_slots * 4 > len(self._slots):
            size = len(self._slots)
            self._slots.prune(self.blocks.__contains__)
            self._dead_slots -= min(self._dead_slots, size - len(self._slots))

    # restoring -----------------------------------------------------------------------------------------

    def load(self, blocks: list[StoredBlock], rows: list[Row]) -> None:
        """Fill an empty table from a snapshot."""
        for entry in sorted(blocks, key=lambda entry: entry.number):
            self._index_block(entry)
        self._index_patches([row for row in rows if isinstance(row, Patch)])
        for row in rows:
            if isinstance(row, Packed):
                self._index_row(row)

    # inside --------------------------------------------------------------------------------------------

    def _index_block(self, entry: StoredBlock) -> None:
        facts, number = entry.facts, entry.number
        self.blocks.put(number, entry)
        self._slots.add(entry)
        counts = self._job(facts.namespace, facts.job_id)
        counts.blocks.append(number)
        as_placed = entry.mask.count(0) if entry.mask else facts.count
        counts.count(facts.job_version, as_placed, as_placed)
        self._eval_blocks.setdefault(facts.eval_id, []).append(number)
        self.count += as_placed

    def _index_row(self, row: Packed) -> None:
        alloc = row.alloc
        self.rows.put(alloc.id, row)
        self.restarts.note(alloc, row.task_states)
        self._job(alloc.namespace, alloc.job_id).count(alloc.job_version, 1, int(not alloc.terminal))
        self.count += 1
        if row.slot == NO_SLOT:
            self._job(alloc.namespace, alloc.job_id).rows[alloc.id] = None
            self.row_order.add(alloc)
            self._eval_rows.setdefault(alloc.eval_id, {})[alloc.id] = None
            self._node_rows.setdefault(alloc.node_id, {})[alloc.id] = None

    def _index_patches(self, patches: list[Patch]) -> None:
        """Index the patches of a snapshot. They are counted by block, so no allocation is created."""
        self.patches.fill([patch.slot for patch in patches], patches)
        self.count += len(patches)
        self.ended = {patch.slot for patch in patches if patch.client_status in CLIENT_TERMINAL}
        ended = Counter(slot >> ROW_BITS for slot in self.ended)
        for number, count in Counter([patch.slot >> ROW_BITS for patch in patches]).items():
            facts = self._block(number).facts
            self._job(facts.namespace, facts.job_id).count(facts.job_version, count, count - ended[number])
        for patch in patches:
            if restarting_until_ns(condition_in(patch), patch.task_states) is not None:
                self.restarts.note(self._read_bare(patch), patch.task_states)

    def _job(self, namespace: str, job_id: str) -> JobAllocs:
        key = (namespace, job_id)
        found = self._jobs.get(key)
        if found is None:
            found = self._jobs[key] = JobAllocs()
        return found

    def _mark(self, slot: int, mark: int) -> None:
        entry = self.blocks.get(slot >> ROW_BITS)
        if entry is None:
            return
        entry = entry.marked(slot & ROW_MASK, mark)
        if entry.collected < entry.facts.count:
            self.blocks.put(entry.number, entry)
            return
        self.blocks.pop(entry.number)
        self._jobs[(entry.facts.namespace, entry.facts.job_id)].blocks.remove(entry.number)
        numbers = self._eval_blocks[entry.facts.eval_id]
        numbers.remove(entry.number)
        if not numbers:
            del self._eval_blocks[entry.facts.eval_id]

    def _node_slots(self, node_id: str) -> list[int]:
        return sorted(slot for code in self.codes.of_node(node_id) for slot in self._slots.of_node(code))

    def _from_block(self, slot: int) -> Allocation:
        return self._as_placed(self._block(slot >> ROW_BITS), slot & ROW_MASK)

    def _block(self, number: int) -> StoredBlock:
        entry = self.blocks.get(number)
        assert entry is not None, f"no block {number}"
        return entry

    def _as_placed(self, entry: StoredBlock, row: int) -> Allocation:
        code = entry.code(row)
        return entry.facts.row_on(row, self.codes.ids[code], self.codes.names[code])

    def _from_slot(self, slot: int) -> Allocation | None:
        entry = self.blocks.get(slot >> ROW_BITS)
        return None if entry is None else self.row_of(entry, slot & ROW_MASK)

    def row_of(self, entry: StoredBlock, number: int, brief: bool = False) -> Allocation | None:
        """A row of a block as it is now; None when it was collected."""
        mark = entry.state_of(number)
        if mark == COLLECTED:
            return None
        if mark == CHANGED:
            patch = self.patches.get(entry.number << ROW_BITS | number)
            row = patch or self.rows.get(entry.facts.alloc_id(number))
            assert row is not None, f"row {number} of block {entry.number} is missing"
            return self.read(row, brief)
        return self._as_placed(entry, number)

    def _of_block(self, entry: StoredBlock, brief: bool = False) -> Iterator[Allocation]:
        for number in range(entry.facts.count):
            alloc = self.row_of(entry, number, brief)
            if alloc is not None:
                yield alloc

    def _of(self, blocks: Iterable[int], rows: dict[str, None], brief: bool = False) -> Iterator[Allocation]:
        for number in blocks:
            entry = self.blocks.get(number)
            if entry is not None:
                yield from self._of_block(entry, brief)
        for alloc_id in sorted(rows):
            row = self.rows.get(alloc_id)
            if row is not None:
                yield self.read(row, brief)

    def read(self, row: Row, brief: bool = False) -> Allocation:
        """The allocation that a stored row means."""
        alloc = self._read_bare(row)
        if not row.task_states or (brief and alloc.client_status == ClientStatus.RUNNING):
            return alloc
        return replace(alloc, task_states=unpack_states(row.task_states))

    def _read_bare(self, row: Row) -> Allocation:
        return patched(self._from_block(row.slot), row) if isinstance(row, Patch) else row.alloc


def _discard(index: dict[str, dict[str, None]], key: str, alloc_id: str) -> None:
    ids = index.get(key)
    if ids is not None:
        ids.pop(alloc_id, None)
        if not ids:
            del index[key]


class JobAllocs:
    """Where a job's allocations are, and counts that its status and versions need."""

    __slots__ = ("blocks", "live", "rows", "versions")

    def __init__(self) -> None:
        self.blocks: list[int] = []
        #: ids of allocations that never were in a block.
        self.rows: dict[str, None] = {}
        #: allocations that are not terminal.
        self.live = 0
        #: job version -> allocations that refer to it.
        self.versions: dict[int, int] = {}

    def count(self, version: int, change: int, live: int) -> None:
        """Adjust the counts."""
        self.live += live
        if change:
            total = self.versions.get(version, 0) + change
            if total:
                self.versions[version] = total
            else:
                self.versions.pop(version, None)


class RowOrder:
    """Ids of allocations that never were in a block, by create_index."""

    __slots__ = ("_ids", "_indexes")

    def __init__(self) -> None:
        self._ids: dict[int, dict[str, None]] = {}
        #: ascending; entries come in order, except for a restore.
        self._indexes: list[int] = []

    def add(self, alloc: Allocation) -> None:
        ids = self._ids.get(alloc.create_index)
        if ids is None:
            ids = self._ids[alloc.create_index] = {}
            if not self._indexes or alloc.create_index > self._indexes[-1]:
                self._indexes.append(alloc.create_index)
            else:
                insort(self._indexes, alloc.create_index)
        ids[alloc.id] = None

    def discard(self, alloc: Allocation) -> None:
        ids = self._ids.get(alloc.create_index)
        if ids is not None:
            ids.pop(alloc.id, None)
            if not ids:
                del self._ids[alloc.create_index]
                del self._indexes[bisect_left(self._indexes, alloc.create_index)]

    def down_from(self, start: int) -> list[int]:
        """Indexes up to `start`, descending."""
        return self._indexes[: bisect_left(self._indexes, start + 1)][::-1]

    def ids(self, create_index: int) -> list[str]:
        """The allocations that one entry created."""
        return list(self._ids.get(create_index, ()))
