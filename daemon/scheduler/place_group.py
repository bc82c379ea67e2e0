"""Places the allocations of one group: replacements and new ones, and makes room for them if necessary. Pure.

Theory: a tied predecessor stops only if its replacement is placed. During the search for the replacement, the plan
counts the predecessor's room as free, but only for this replacement. If the servers reject the replacement later, the
predecessor continues, so no other allocation may use its room. New allocations are placed in bulk and become blocks.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import msgspec

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import DesiredStatus
from daemon.model.scheduling.metrics import AllocMetric, NodeScore
from daemon.model.scheduling.plan import AllocMark, AllocStop
from daemon.model.scheduling.quota import charge_of
from daemon.model.scheduling.stops import STOP_DESCRIPTIONS
from daemon.scheduler.blocks import block_of, row_of
from daemon.scheduler.context import GroupContext
from daemon.scheduler.fit.feasible import Check
from daemon.scheduler.fit.ports import choose_ports
from daemon.scheduler.preempt.preempt import Found, Preemption
from daemon.scheduler.quota import GroupQuota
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
    #: those of the failed ones that have a predecessor.
    unreplaced: list[Replace] = []
    #: how many of the failed ones the quota has refused, and why.
    over_quota: int = 0
    quota_lacks: tuple[str, ...] = ()
    #: another node may help, although the quota has refused them: its cores or devices may count less.
    has_passed_over: bool = False
    metric: AllocMetric | None = None
    eligibility: list[Check] = []

    @property
    def needs_nodes(self) -> bool:
        """True when more room on nodes could place something that has failed."""
        return self.failed > self.over_quota or self.has_passed_over

    def with_quota(self, metric: AllocMetric | None) -> AllocMetric:
        """The metric of a failure, with the quota's refusal. `metric`: why no node was found; None: one was."""
        return msgspec.structs.replace(
            metric or AllocMetric(),
            quota_exhausted=self.quota_lacks,
            coalesced_failures=max(0, self.failed - 1),
        )


@dataclass(slots=True)
class GroupPlacer(GroupContext):
    """Places the requests one after the other, and records the results in `placed`."""

    placed: Placed
    preemption: Preemption | None
    quota: GroupQuota | None = None

    @property
    def is_over_quota(self) -> bool:
        """True when the quota has refused the last placement that failed."""
        return self.quota is not None and bool(self.quota.lacks)

    def fail(self, count: int = 1) -> None:
        """Record placements that have failed."""
        placed = self.placed
        placed.failed += count
        if self.quota is not None and self.quota.lacks:
            placed.over_quota += count
            placed.quota_lacks = self.quota.lacks
            placed.has_passed_over |= self.quota.has_passed_over

    def replace(self, request: Replace) -> None:
        """Place a replacement on the best node. One that names its node is optional."""
        if request.to_node:
            if (row := self.plan.working.row(request.to_node)) >= 0:
                self.replace_at(request, row)
            return
        if self.replace_at(request, -1):
            return
        self.fail()
        self.placed.unreplaced.append(request)
        if request.reschedule:
            previous = request.previous
            tracker = reschedule.tracker_without_placement(previous)
            if tracker != previous.reschedule_tracker or previous.followup_eval_id:
                # its evaluation was this one: if the next try is early by its clock, it must ask for another
                mark = AllocMark(alloc_id=previous.id, reschedule_tracker=tracker, followup_eval_id="")
                self.placed.marks.append(mark)

    def replace_at(self, request: Replace, row: int) -> bool:
        """Place a replacement on `row` (-1: the best). Returns False, without a change, if it does not fit."""
        quota = self.quota
        if quota is None:
            return self._replace_at(request, row)
        quota.lacks, quota.budget.credit = (
            (),
            quota.budget.held_by(request.previous if request.tied else None),
        )
        is_placed = not quota.is_exhausted() and self._replace_at(request, row)
        quota.budget.credit = {}
        if self.is_over_quota and quota.has_passed_over:
            # the next placement has another credit, so the quota may allow the nodes that were closed for this one
            self.ranker.refresh()
        if is_placed:
            quota.lacks = ()
        return is_placed

    def _replace_at(self, request: Replace, row: int) -> bool:
        previous, ranker, placed = request.previous, self.ranker, self.placed
        working = self.plan.working
        freed = working.stop(previous) if request.tied else -1
        if freed >= 0:
            ranker.changed(freed)
        if row < 0:
            self._discount_overlapped(request)
            row = self._pick(request)
        eviction = None
        if (row < 0 or ranker.keys[row] == CLOSED) and not request.to_node:
            eviction = self._preempt(row, self._penalised(request))
        if eviction is not None:
            row = eviction.row
        fits = row >= 0 and ranker.keys[row] != CLOSED and (self.quota is None or self.quota.allows(row))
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
        self._charge(alloc, previous if request.tied else None)
        if eviction is not None:
            alloc = self._preempting(alloc, eviction)
        placed.allocs.append(alloc)
        if request.tied:
            assert request.reason is not None
            placed.stops.append(
                AllocStop(
                    alloc_id=previous.id,
                    node_id=previous.node_id,
                    desired_description=STOP_DESCRIPTIONS[request.reason],
                    reason=request.reason,
                    replaced_by=alloc.id,
                )
            )
        return True

    def _charge(self, alloc: Allocation, replaced: Allocation | None = None) -> None:
        """Count one placement in the quota. `replaced`: the allocation that stops for it."""
        if self.quota is not None:
            self.quota.budget.take(charge_of(alloc.allocated_resources), 1, replaced)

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
        if eviction is None:
            return None
        self.preemption.evict(eviction.row, eviction.victims)
        # the exact charge is known only now, with the cores and devices that have become free
        is_allowed = self.quota is None or self.quota.allows(eviction.row)
        if not is_allowed:
            self.preemption.spare(eviction.row, eviction.victims)
        ranker.changed(eviction.row)
        return eviction if is_allowed else None

    def _preempting(self, alloc: Allocation, eviction: Found) -> Allocation:
        """Add the victims' stops to the plan, and name the victims in the allocation that takes their room.

        Neither side learns a name or an id of another namespace.
        """
        self.placed.evicted += len(eviction.victims)
        job = self.plan.job
        own = f'preempted by job "{job.id}" of priority {job.priority}'
        foreign = f"preempted by a job of another namespace with priority {job.priority}"
        self.placed.stops.extend(
            AllocStop(
                alloc_id=victim.alloc_id,
                node_id=alloc.node_id,
                desired_status=DesiredStatus.EVICT,
                desired_description=own if victim.namespace == job.namespace else foreign,
                replaced_by=alloc.id,
            )
            for victim in eviction.victims
        )
        norm = sum(eviction.parts.values()) / len(eviction.parts)
        score = NodeScore(node_id=alloc.node_id, norm_score=norm, scores=eviction.parts)
        metrics = msgspec.structs.replace(alloc.metrics or AllocMetric(), score_meta_data=(score,))
        preempted = tuple(victim.alloc_id for victim in eviction.victims if victim.namespace == job.namespace)
        return msgspec.structs.replace(alloc, preempted_allocations=preempted, metrics=metrics)

    def _penalised(self, request: Replace) -> list[int]:
        """Rows on which this work failed before."""
        nodes = reschedule.penalised_nodes(request.previous) if request.reschedule else ()
        return [self.plan.working.row(node) for node in nodes]

    def _discount_overlapped(self, request: Replace) -> None:
        """A spread must not avoid the node of the allocation that will stop, or two replicas may end on another."""
        working = self.plan.working
        home = working.row(request.previous.node_id)
        if request.overlaps == request.previous.id and home >= 0 and self.group.uses_private_network:
            working.counts(working.leaving, self.group.name)[home] += 1

    def _pick(self, request: Replace) -> int:
        group = self.group
        # clients know the address of a fixed port
        keeps_address = (
            group.uses_private_network and group.networks[0].reserved_ports and not request.reschedule
        )
        stays = group.ephemeral_disk.is_inherited or keeps_address
        preferred = self.plan.working.row(request.previous.node_id) if stays else -1
        return self._best(self._penalised(request), preferred)

    def _best(self, penalised: Sequence[int] = (), preferred: int = -1) -> int:
        """The best row that can take one more allocation within the quota; -1: none."""
        if self.quota is None:
            return self.ranker.pick(penalised, preferred)
        return self.quota.first_allowed(lambda: self.ranker.pick(penalised, preferred))

    def fresh(self, indexes: list[int], *, canary: bool = False) -> None:
        """Place allocations without a predecessor, all at once if possible."""
        ranker, quota = self.ranker, self.quota
        if ranker.units:
            self.place_each(indexes, canary=canary)
            return
        if quota is None:
            rows = take(ranker, len(indexes))
        else:
            allowed = quota.fitting(len(indexes))
            rows = take(ranker, allowed) if allowed else []
            quota.lacks = ()
            quota.take(len(rows))
        for start in range(0, len(rows), BLOCK_ROWS):
            part = slice(start, min(start + BLOCK_ROWS, len(rows)))
            self.placed.blocks.append(block_of(self, rows[part], indexes[part], canary=canary))
        rest = indexes[len(rows) :]
        if rest and self.preemption is not None and self.preemption.known:
            ranker.refresh()
        for at, index in enumerate(rest):
            is_exhausted = quota is not None and quota.is_exhausted()
            if is_exhausted or not self.push_out(-1, index, canary=canary):
                # a failure changes nothing, so the others would fail too
                self.fail(len(rest) - at)
                return

    def place_each(self, indexes: list[int], *, canary: bool = False) -> None:
        """Place one at a time: for groups whose allocations each get their own cores, devices or volumes."""
        if self.quota is not None and not self.quota.has_passed_over:
            self.quota.lacks = ()
        for at, index in enumerate(indexes):
            if self.quota is not None and self.quota.is_exhausted():
                self.fail(len(indexes) - at)
                return
            row = self._best()
            if row >= 0:
                self.place_on(row, index, canary=canary)
            elif not self.push_out(-1, index, canary=canary):
                self.fail(len(indexes) - at)
                return

    def place_on(self, row: int, index: int, *, canary: bool = False) -> None:
        """Place one allocation on a row that can take it."""
        self.placed.allocs.append(block_of(self, [row], [index], canary=canary).row(0))
        self._charge(self.placed.allocs[-1])
        self.ranker.changed(row)

    def push_out(self, row: int, index: int, *, canary: bool = False) -> bool:
        """Place one by ending less important work on `row` (-1: the best). False, without a change, if impossible."""
        if self.preemption is None or not self.preemption.known:
            return False
        fits = row < 0 and (row := self._best()) >= 0
        eviction = None if fits else self._preempt(row, ())
        if eviction is None and not fits:
            return False
        at = eviction.row if eviction is not None else row
        alloc = block_of(self, [at], [index], canary=canary).row(0)
        self._charge(alloc)
        self.ranker.changed(at)
        self.placed.allocs.append(alloc if eviction is None else self._preempting(alloc, eviction))
        return True
