"""Places the allocations of one group: replacements and new ones, and makes room for them if necessary. Pure.

Theory: a tied predecessor stops only if its replacement is placed. During the search for the replacement, the plan
counts the predecessor's room as free, but only for this replacement. If the servers reject the replacement later, the
predecessor continues, so no other allocation may use its room. New allocations are placed in bulk and become blocks.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import msgspec

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import DesiredStatus
from daemon.model.metrics import AllocMetric, NodeScore
from daemon.model.plan import AllocMark, AllocStop
from daemon.scheduler.blocks import block_of, row_of
from daemon.scheduler.context import GroupContext
from daemon.scheduler.fit.feasible import Check
from daemon.scheduler.fit.ports import choose_ports
from daemon.scheduler.preempt.preempt import Found, Preemption
from daemon.scheduler.rank.score import CLOSED
from daemon.scheduler.rank.take import take
from daemon.scheduler.reconcile import reschedule
from daemon.scheduler.reconcile.decision import Replace

#: log entries have a size limit: a larger group becomes several blocks, which can be committed separately.
BLOCK_ROWS = 8192


class Placed(msgspec.Struct):
    """The result of placing one group."""

    blocks: list[AllocBlock] = []
    allocs: list[Allocation] = []
    stops: list[AllocStop] = []
    marks: list[AllocMark] = []
    #: how many allocations of other jobs end to make room.
    evicted: int = 0
    failed: int = 0
    metric: AllocMetric | None = None
    eligibility: list[Check] = []


@dataclass(slots=True)
class GroupPlacer(GroupContext):
    """Places the requests one after the other, and records the results in `placed`."""

    placed: Placed
    preemption: Preemption | None

    def replace(self, request: Replace) -> None:
        """Place a replacement on the best node."""
        row = -1 if request.tied else self._pick(request)
        if self.replace_at(request, row):
            return
        self.placed.failed += 1
        if request.reschedule:
            previous = request.previous
            tracker = reschedule.tracker_without_placement(previous)
            if tracker != previous.reschedule_tracker or previous.followup_eval_id:
                # its evaluation was this one: if the next try is early by its clock, it must ask for another
                mark = AllocMark(alloc_id=previous.id, reschedule_tracker=tracker, followup_eval_id="")
                self.placed.marks.append(mark)

    def replace_at(self, request: Replace, row: int) -> bool:
        """Place a replacement on `row`. Returns False, without a change, if it does not fit.

        `row` is -1 for a tied replacement, which then takes the best row.
        """
        previous, ranker, placed = request.previous, self.ranker, self.placed
        working = self.plan.working
        freed = working.stop(previous) if request.tied else -1
        if freed >= 0:
            ranker.changed(freed)
        if row < 0 and request.tied:
            row = self._pick(request)
        eviction = None
        if row < 0 or ranker.keys[row] == CLOSED:
            eviction = self._preempt(row, self._penalised(request))
        if eviction is not None:
            row = eviction.row
        fits = row >= 0 and ranker.keys[row] != CLOSED
        ports = choose_ports(working, row, ranker.ports, self.plan.ids) if fits else None
        assigned = ranker.assigned(row) if fits else None
        if ports is None or assigned is None:
            if freed >= 0:
                ranker.changed(working.unstop(previous))
            return False
        ask = ranker.ask_at(row)
        working.place(row, self.group.name, ask, (port.value for port in ports), assigned.names())
        if freed >= 0:
            working.close_pair(previous, row, ask)
            ranker.changed(freed)
        ranker.changed(row)
        alloc = row_of(self, request, row, ports, assigned)
        if eviction is not None:
            alloc = self._preempting(alloc, eviction)
        placed.allocs.append(alloc)
        if request.tied:
            placed.stops.append(
                AllocStop(
                    alloc_id=previous.id,
                    node_id=previous.node_id,
                    desired_description=request.description,
                    replaced_by=alloc.id,
                )
            )
        return True

    def _preempt(self, row: int, penalised: Iterable[int]) -> Found | None:
        """End less important work on `row` (-1: on the best node) to make room; None when that does not help."""
        if self.preemption is None:
            return None
        ranker = self.ranker
        if row < 0:
            eviction = self.preemption.best(ranker, penalised)
        else:
            victims = self.preemption.at(ranker, row)
            parts = self.preemption.parts(ranker, row, victims) if victims else {}
            eviction = Found(row, victims, parts) if victims else None
        if eviction is not None:
            self.preemption.evict(eviction.row, eviction.victims)
            ranker.changed(eviction.row)
        return eviction

    def _preempting(self, alloc: Allocation, eviction: Found) -> Allocation:
        """Add the victims' stops to the plan, and name the victims in the allocation that takes their room."""
        self.placed.evicted += len(eviction.victims)
        job = self.plan.job
        reason = f'preempted by job "{job.id}" of priority {job.priority}'
        self.placed.stops.extend(
            AllocStop(
                alloc_id=victim.alloc_id,
                node_id=alloc.node_id,
                desired_status=DesiredStatus.EVICT,
                desired_description=reason,
                replaced_by=alloc.id,
            )
            for victim in eviction.victims
        )
        norm = sum(eviction.parts.values()) / len(eviction.parts)
        score = NodeScore(node_id=alloc.node_id, norm_score=norm, scores=eviction.parts)
        metrics = msgspec.structs.replace(alloc.metrics or AllocMetric(), score_meta_data=(score,))
        preempted = tuple(victim.alloc_id for victim in eviction.victims)
        return msgspec.structs.replace(alloc, preempted_allocations=preempted, metrics=metrics)

    def _penalised(self, request: Replace) -> list[int]:
        """Rows on which this work failed before."""
        nodes = reschedule.penalised_nodes(request.previous) if request.reschedule else ()
        return [self.plan.working.row(node) for node in nodes]

    def _pick(self, request: Replace) -> int:
        disk = self.group.ephemeral_disk
        preferred = self.plan.working.row(request.previous.node_id) if disk.sticky or disk.migrate else -1
        return self.ranker.pick(self._penalised(request), preferred)

    def fresh(self, indexes: list[int], *, canary: bool = False) -> None:
        """Place allocations without a predecessor, all at once if possible."""
        ranker = self.ranker
        if ranker.units:
            self.fresh_by_one(indexes, canary=canary)
            return
        rows = take(ranker, len(indexes))
        for start in range(0, len(rows), BLOCK_ROWS):
            part = slice(start, min(start + BLOCK_ROWS, len(rows)))
            self.placed.blocks.append(block_of(self, rows[part], indexes[part], canary=canary))
        rest = indexes[len(rows) :]
        if rest and self.preemption is not None and self.preemption.known:
            ranker.refresh()
        for index in rest:
            if not self.push_out(-1, index, canary=canary):
                self.placed.failed += 1

    def fresh_by_one(self, indexes: list[int], *, canary: bool = False) -> None:
        """Place one at a time: for groups whose allocations each get their own cores, devices or volumes."""
        for index in indexes:
            row = self.ranker.pick()
            if row >= 0:
                self.one_at(row, index, canary=canary)
            elif not self.push_out(-1, index, canary=canary):
                self.placed.failed += 1

    def one_at(self, row: int, index: int, *, canary: bool = False) -> None:
        """Place one allocation on a row that can take it."""
        self.placed.allocs.append(block_of(self, [row], [index], canary=canary).row(0))
        self.ranker.changed(row)

    def push_out(self, row: int, index: int, *, canary: bool = False) -> bool:
        """Place one by ending less important work on `row` (-1: the best). False, without a change, if impossible."""
        if self.preemption is None or not self.preemption.known:
            return False
        fits = row < 0 and (row := self.ranker.pick()) >= 0
        eviction = None if fits else self._preempt(row, ())
        if eviction is None and not fits:
            return False
        at = eviction.row if eviction is not None else row
        alloc = block_of(self, [at], [index], canary=canary).row(0)
        self.ranker.changed(at)
        self.placed.allocs.append(alloc if eviction is None else self._preempting(alloc, eviction))
        return True
