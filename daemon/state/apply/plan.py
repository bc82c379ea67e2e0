"""Apply: a plan, or the part of it that the plan check has accepted. Pure.

Theory: between the check of a plan and its commit, a node may fail or the job may change. So each placement contains
its node's epoch, and the plan contains the job's version. What is out of date is dropped here, and listed in
`Changes.dropped`. A stop with `replaced_by` happens only if its replacement is placed. If a placement was dropped, the
evaluation's own outcome is not stored, so that the evaluation runs again. A deployment begins before its placements;
its counters grow with what was really stored. What exceeds the namespace's quota is dropped, too (`QuotaGate`).
"""

import numpy as np
from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocBlock, u32_column
from daemon.model.enums import ClientStatus, DesiredStatus, EvalStatus
from daemon.model.errors import InvalidInput
from daemon.model.job import Job, TaskGroup
from daemon.model.resources import AllocatedResources
from daemon.model.scheduling.budget import Budget
from daemon.model.scheduling.plan import AllocMark, AllocStop, InPlaceUpdate
from daemon.model.storage.host_paths import may_be_bound
from daemon.state import since
from daemon.state.allocs.block_columns import column_faults, has_repeats, node_rows, only_rows
from daemon.state.allocs.node_codes import GONE
from daemon.state.allocs.table import AllocTable
from daemon.state.apply import csi, disruptions, revival
from daemon.state.apply.deployments import begin_deployment, change_deployment
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.stops import inherited_stop, pass_on_stop, stop_record
from daemon.state.apply.volumes import bind, claim_volumes, refused
from daemon.state.changes import PlanApplied, PlansApplied
from daemon.state.commands import PlanApply, PlansApply
from daemon.state.quotas import QuotaLedger, counts_stops


class _Pass:
    """The state of applying one plan."""

    def __init__(self, draft: Draft, command: PlanApply) -> None:
        self.draft = draft
        self.command = command
        self.job: Job | None = draft.tables.jobs.get((command.namespace, command.job_id))
        old = draft.tables.old_versions.get((command.namespace, command.job_id)) or ()
        self.versions = {job.version: job for job in (self.job, *old) if job is not None}
        #: blocks and rows that were stored, for `replaced_by`.
        self.rows: set[str] = set()
        self.blocks: list[AllocBlock] = []
        #: number of the first of these blocks.
        self.first_block = draft.tables.allocs.next_block
        self.placed = 0
        #: by job version, the placed and updated allocations that may have data on their nodes.
        self.with_data: dict[int, list[Allocation]] = {}
        self.full = True
        #: the cluster has ever had a CSI volume.
        self.has_csi = "csi" in draft.tables.table_indexes and draft.tables.feature_level >= since.CSI
        self.quotas_count_stops = draft.quotas is not None and counts_stops(draft.tables)
        self.quota: QuotaGate | None = None
        if draft.quotas is not None and (command.blocks or command.allocs or command.in_place):
            budget = draft.quotas.budget(command.namespace)
            if budget is not None:
                self.quota = QuotaGate(draft.quotas, budget, draft.tables.allocs, command)

    def refuse(self, what: str, reason: str) -> None:
        """Drop a placement."""
        self.full = False
        self.draft.drop(what, reason)

    def csi_group(self, version: int, name: str) -> TaskGroup | None:
        """The group, if it has volumes of the type `csi`."""
        group = self.versions[version].group(name)
        return group if group is not None and group.volumes and group.csi_requests else None

    def may_bind(self, version: int, name: str) -> bool:
        """Whether the allocations of a group can get bindings."""
        group = self.versions[version].group(name)
        return (
            group is not None
            and group.has_storage
            and (group.sticky_node or len(self.draft.tables.volumes) > 0)
        )

    def committed(self, alloc_id: str) -> bool:
        """True when this plan placed that allocation."""
        if alloc_id in self.rows:
            return True
        raw = bytes.fromhex(alloc_id.replace("-", "")) if len(alloc_id) == 36 else b""
        return bool(raw) and any(_holds(block, raw) for block in self.blocks)


@applies(PlanApply)
def apply_plan(draft: Draft, command: PlanApply) -> None:
    """Store the parts of a plan that are still valid."""
    draft.changes.result = _fault(command) or _store(draft, command)


@applies(PlansApply)
def apply_plans(draft: Draft, command: PlansApply) -> None:
    """Store the parts of each plan that are still valid; nothing at all if one plan is malformed."""
    fault = next(filter(None, map(_fault, command.plans)), None)
    draft.changes.result = fault or PlansApplied(results=tuple(_store(draft, plan) for plan in command.plans))


def _fault(command: PlanApply) -> InvalidInput | None:
    faults = ((block.task_group, column_faults(block)) for block in command.blocks)
    what = next((f"group {group}: {fault}" for group, fault in faults if fault), "")
    if not what and has_repeats(b"".join(block.ids for block in command.blocks)):
        what = "an id repeats"
    if not what:
        return None
    return InvalidInput(f"plan of evaluation {command.eval_id}, {what}", eval_id=command.eval_id)


def _store(draft: Draft, command: PlanApply) -> PlanApplied:
    if (command.stops or command.presumed_lost) and draft.tables.feature_level >= since.NODE_RESTARTS:
        draft.tables.allocs.expect([stop.alloc_id for stop in command.stops])
        if revival.is_stale(draft, command):
            draft.drop(command.eval_id, "a node that the plan takes for lost has returned")
            return PlanApplied(full=False, placed=0, eval_id=command.eval_id)
    if command.budget_index:
        key = (command.namespace, command.job_id)
        if disruptions.is_overtaken(draft, key, command.budget_index):
            draft.drop(command.eval_id, disruptions.OVERTAKEN)
            return PlanApplied(full=False, placed=0, eval_id=command.eval_id)
        disruptions.record_disruption(draft, key, {})
    run = _Pass(draft, command)
    moved = _job_moved(run)
    for change in command.deployment_changes:
        change_deployment(draft, change)
    if command.deployment is not None:
        begin_deployment(draft, command.deployment, moved)
    for block in command.blocks:
        if moved or block.job_version not in run.versions:
            _refuse_block(run, block, moved or f"job version {block.job_version} is gone")
        elif run.has_csi and run.csi_group(block.job_version, block.task_group):
            # the scheduler places these as rows, unless an older version made the plan
            _refuse_block(run, block, "allocations with CSI volumes are placed one by one")
        else:
            _place_block(run, block)
    for alloc in command.allocs:
        _place_alloc(run, alloc, moved)
    if len(command.stops) > 1:
        draft.tables.allocs.expect([stop.alloc_id for stop in command.stops])
    for stop in command.stops:
        _stop(run, stop)
    for update in command.in_place:
        _update(run, update, moved)
    for mark in command.marks:
        _mark(run, mark)
    for version, allocs in run.with_data.items():
        bind(draft, run.versions[version], allocs)
    for evaluation in command.evaluations:
        own = evaluation.id == command.eval_id or evaluation.status == EvalStatus.BLOCKED
        if run.full or not own:
            draft.put_eval(evaluation)
    return PlanApplied(full=run.full, placed=run.placed, eval_id=command.eval_id)


def _job_moved(run: _Pass) -> str:
    if run.job is None:
        return "the job is gone"
    if run.job.stop:
        return "the job is stopped"
    if run.job.version != run.command.job_version:
        return f"the job is at version {run.job.version}, the plan is for {run.command.job_version}"
    return ""


def _refuse_block(run: _Pass, block: AllocBlock, reason: str) -> None:
    for node_id in block.nodes:
        run.refuse(node_id, reason)


def _place_block(run: _Pass, block: AllocBlock) -> None:
    draft, codes = run.draft, run.draft.tables.codes
    node_codes = codes.codes_for(block.nodes, block.node_names)
    current = codes.epochs_of(node_codes)
    if current != block.node_epochs:
        moved = np.array(current, dtype=np.int64) != np.array(block.node_epochs, dtype=np.int64)
        rows = node_rows(block)
        keep = ~moved[rows]
        # a node without rows (the plan check has removed them) causes no refusal.
        for position in np.unique(rows[~keep]).tolist():
            run.refuse(block.nodes[position], _node_reason(current[position]))
        if not keep.any():
            return
        if not keep.all():
            block = only_rows(block, keep)
    if block.eval_id and _is_known(run, block):
        _refuse_block(run, block, "these allocations are stored already")
        return
    if len(draft.tables.volumes):
        block = _within_volumes(run, block)
        if not block.count:
            return
    if (
        run.quota is not None
        and (fit := run.quota.admit(block.allocated_resources, block.count)) < block.count
    ):
        run.refuse(block.alloc_id(fit), run.quota.reason)
        if not fit:
            return
        block = only_rows(block, np.arange(block.count) < fit)
    block = replace(block, create_index=draft.index, create_time_ns=draft.time_ns)
    draft.add_block(block, u32_column(node_codes))
    if len(draft.tables.volumes):
        for row in range(block.count if _sticky(run, block.job_version, block.task_group) else 0):
            _claim(run, block.row(row))
    if run.may_bind(block.job_version, block.task_group):
        run.with_data.setdefault(block.job_version, []).extend(map(block.row, range(block.count)))
    run.blocks.append(block)
    run.placed += block.count


def _within_volumes(run: _Pass, block: AllocBlock) -> AllocBlock:
    """The block with only those rows that may use the dynamic volumes of their nodes."""
    draft, job = run.draft, run.versions[block.job_version]
    group = job.group(block.task_group)
    if group is None or not may_be_bound(group):
        return block
    keep = np.ones(block.count, dtype=np.bool_)
    for row, position in enumerate(node_rows(block).tolist()):
        node_id, index = block.nodes[position], block.row(row).index
        reason = refused(draft, job, group, node_id, index)
        if reason:
            run.refuse(block.alloc_id(row), reason)
            keep[row] = False
    return block if keep.all() else only_rows(block, keep)


def _is_known(run: _Pass, block: AllocBlock) -> bool:
    """True when the block is stored already: a plan that is proposed twice has the same ids for its evaluation."""
    allocs = run.draft.tables.allocs
    if not allocs.has_block_of_eval(block.eval_id, below=run.first_block):
        return False
    return allocs.any_in_blocks(list(map(block.alloc_id, range(block.count))))


def _place_alloc(run: _Pass, alloc: Allocation, moved: str) -> None:
    tables = run.draft.tables
    node = tables.nodes.get(alloc.node_id)
    epoch = run.command.node_epochs.get(alloc.node_id)
    if moved:
        run.refuse(alloc.id, moved)
    elif alloc.job_version not in run.versions:
        run.refuse(alloc.id, f"job version {alloc.job_version} is gone")
    elif node is None or node.epoch != epoch:
        run.refuse(alloc.id, _node_reason(node.epoch if node else GONE))
    elif alloc.id in tables.allocs:
        run.refuse(alloc.id, "this allocation is stored already")
    elif (run.has_csi or len(tables.volumes)) and (reason := _without_volumes(run, alloc)):
        run.refuse(alloc.id, reason)
    elif (gate := run.quota) and not gate.admit(alloc.allocated_resources, 1, gate.replaced.get(alloc.id)):
        run.refuse(alloc.id, gate.reason)
    elif run.has_csi and (group := run.csi_group(alloc.job_version, alloc.task_group)):
        _store_alloc(run, csi.claim_volumes(run.draft, run.versions[alloc.job_version], group, alloc))
    else:
        _store_alloc(run, alloc)


def _without_volumes(run: _Pass, alloc: Allocation) -> str:
    """Why it may not use its dynamic host volumes or CSI volumes; "" when it may."""
    job = run.versions[alloc.job_version]
    group = job.group(alloc.task_group)
    if group is None or not may_be_bound(group):
        return ""
    of_csi = csi.refused(run.draft, job, group, alloc, run.command.stops) if group.csi_requests else ""
    return of_csi or refused(run.draft, job, group, alloc.node_id, alloc.index)


def _claim(run: _Pass, alloc: Allocation) -> None:
    """Store the volume claims of a placement that was stored."""
    job = run.versions[alloc.job_version]
    group = job.group(alloc.task_group)
    if group is not None:
        claim_volumes(run.draft, job, group, alloc)


def _sticky(run: _Pass, version: int, name: str) -> bool:
    group = run.versions[version].group(name)
    return group is not None and any(request.sticky for request in group.volumes.values())


def _store_alloc(run: _Pass, alloc: Allocation) -> None:
    draft = run.draft
    before = draft.tables.allocs.bare(alloc.previous_allocation) if alloc.previous_allocation else None
    draft.add_alloc(
        replace(
            alloc,
            predecessor_stop=inherited_stop(before, alloc) if before is not None else None,
            create_index=draft.index,
            modify_index=draft.index,
            alloc_modify_index=draft.index,
            create_time_ns=draft.time_ns,
            modify_time_ns=draft.time_ns,
        )
    )
    run.rows.add(alloc.id)
    run.placed += 1
    if run.may_bind(alloc.job_version, alloc.task_group):
        run.with_data.setdefault(alloc.job_version, []).append(alloc)
    if len(draft.tables.volumes) and _sticky(run, alloc.job_version, alloc.task_group):
        _claim(run, alloc)
    if before is not None and before.id not in (alloc.id, alloc.overlaps):
        draft.change_alloc(before, next_allocation=alloc.id)


def _stop(run: _Pass, stop: AllocStop) -> None:
    draft = run.draft
    before = draft.tables.allocs.bare(stop.alloc_id)
    if before is None:
        draft.drop(stop.alloc_id, "there is no such allocation")
        return
    if stop.replaced_by and not run.committed(stop.replaced_by):
        draft.drop(stop.alloc_id, f"its replacement {stop.replaced_by} was not placed; it goes on")
        return
    evicted = stop.desired_status == DesiredStatus.EVICT
    if evicted and before.terminal:
        return
    # if the node has reported the end, its report wins over the plan.
    status = stop.client_status if stop.client_status and not before.client_terminal else None
    wanted = before.server_terminal
    # no id of another namespace is recorded
    names_successor = evicted and before.namespace == run.command.namespace
    after = replace(
        before,
        desired_status=before.desired_status if wanted else stop.desired_status,
        desired_description=before.desired_description if wanted else stop.desired_description,
        stop=before.stop if wanted else stop_record(draft, before, stop.reason),
        client_status=status or before.client_status,
        client_description=stop.desired_description if status else before.client_description,
        followup_eval_id=stop.followup_eval_id or before.followup_eval_id,
        next_allocation=stop.next_allocation or before.next_allocation,
        away_since_ns=draft.time_ns if status == ClientStatus.LOST else before.away_since_ns,
        holds_quota=before.holds_quota if wanted else run.quotas_count_stops,
        preempted_by_allocation=stop.replaced_by if names_successor else before.preempted_by_allocation,
        modify_index=draft.index,
        modify_time_ns=draft.time_ns,
        alloc_modify_index=draft.index,
    )
    draft.put_alloc(before, after)
    if not wanted:
        pass_on_stop(draft, after)


def _update(run: _Pass, update: InPlaceUpdate, moved: str) -> None:
    draft = run.draft
    before = draft.tables.allocs.bare(update.alloc_id)
    if before is None or before.terminal:
        draft.drop(update.alloc_id, "there is no such running allocation")
        return
    if moved or update.job_version not in run.versions:
        run.refuse(update.alloc_id, moved or f"job version {update.job_version} is gone")
        return
    if run.quota is not None and not run.quota.admit(update.allocated_resources, 1, before):
        run.refuse(update.alloc_id, run.quota.reason)
        return
    if run.may_bind(update.job_version, before.task_group):
        run.with_data.setdefault(update.job_version, []).append(before)
    joins = update.deployment_id != before.deployment_id
    after = replace(
        before,
        # each deployment judges health for itself
        deployment_status=None if joins and update.deployment_id else before.deployment_status,
        job_version=update.job_version,
        job_spec_index=update.job_spec_index,
        allocated_resources=update.allocated_resources,
        deployment_id=update.deployment_id,
        modify_index=draft.index,
        modify_time_ns=draft.time_ns,
        alloc_modify_index=draft.index,
    )
    draft.put_alloc(before, after)


def _mark(run: _Pass, mark: AllocMark) -> None:
    draft = run.draft
    before = draft.tables.allocs.bare(mark.alloc_id)
    if before is None:
        draft.drop(mark.alloc_id, "there is no such allocation")
        return
    after = before
    if mark.unknown:
        node = draft.tables.nodes.get(before.node_id)
        if before.terminal or node is None or not node.is_absent:
            draft.drop(mark.alloc_id, "it is over, or its node is in sight again")
            return
        after = replace(
            after,
            client_status=ClientStatus.UNKNOWN,
            client_description="its node is out of sight",
            away_since_ns=draft.time_ns,
        )
    if mark.reconnected:
        # its replacement, if it had one, is gone: if this one fails later, its own policy applies
        after = replace(after, away_since_ns=0, next_allocation="")
    if mark.followup_eval_id is not None:
        after = replace(after, followup_eval_id=mark.followup_eval_id)
    if mark.reschedule_tracker is not None:
        after = replace(after, reschedule_tracker=mark.reschedule_tracker)
    if after != before:
        draft.put_alloc(before, replace(after, modify_index=draft.index, modify_time_ns=draft.time_ns))


def _node_reason(epoch: int) -> str:
    return "the node is gone" if epoch == GONE else f"the node has changed (its epoch is now {epoch})"


def _holds(block: AllocBlock, raw: bytes) -> bool:
    at = block.ids.find(raw)
    while at >= 0 and at % 16:
        at = block.ids.find(raw, at + 1)
    return at >= 0


# QuotaGate: decides which placements of a plan its namespace's quota allows, when the plan is applied.
#
# Theory: workers plan with usage that may be out of date, and a new leader knows nothing of the plans of the old one.
# The log has one order, so this check is the one that counts. Preemption makes room on nodes, never in a quota.


class QuotaGate:
    """The quota during one plan."""

    __slots__ = ("_budget", "_ledger", "reason", "replaced")

    def __init__(self, ledger: QuotaLedger, budget: Budget, allocs: AllocTable, command: PlanApply) -> None:
        self._ledger = ledger
        self._budget = budget
        #: id of a placement -> the allocation that stops if it is stored.
        self.replaced: dict[str, Allocation] = {}
        #: why the last placement was refused.
        self.reason = ""
        if command.stops:
            allocs.expect([stop.alloc_id for stop in command.stops])
        for stop in command.stops:
            alloc = allocs.bare(stop.alloc_id) if stop.desired_status == DesiredStatus.STOP else None
            if alloc is None or alloc.namespace != command.namespace:
                continue
            if stop.replaced_by:
                self.replaced[stop.replaced_by] = alloc
            else:
                budget.stop(alloc, is_lost=stop.client_status is not None)

    def admit(
        self, resources: AllocatedResources, count: int = 1, instead_of: Allocation | None = None
    ) -> int:
        """Take room for as many of the allocations as fit, and return their number."""
        budget, charge = self._budget, self._ledger.charge(resources)
        budget.credit = budget.held_by(instead_of) if instead_of is not None else {}
        fitting = budget.fitting(charge, count)
        if fitting:
            budget.take(charge, fitting, instead_of)
        if fitting < count:
            self.reason = "; ".join(budget.lacks(charge))
        return fitting
