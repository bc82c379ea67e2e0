"""Draft: writes the rows of one log entry, and records them before and after for the Changes. Pure.

Theory: the apply rules decide, and a Draft writes. Some changes follow from every write. They are made here once, at
the end of the entry: job summaries, derived job statuses, and the removal of versions that nothing refers to any more.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Any

from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import ClientStatus, EvalStatus, JobStatus, JobType, NodeStatus
from daemon.model.job import Job
from daemon.model.networking.service import Health, ServiceInstance
from daemon.model.node import Node
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.encrypted_env import value_keys
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state import since
from daemon.state.allocs.deployment_counts import DeploymentDelta, counted
from daemon.state.allocs.rows import without_states
from daemon.state.allocs.summary import SummaryDelta
from daemon.state.allocs.table import JobKey
from daemon.state.apply.plain_draft import PlainDraft
from daemon.state.changes import Changes
from daemon.state.commands.base import Command
from daemon.state.failures import with_failures
from daemon.state.former_nodes import former_nodes
from daemon.state.job_status import derived_status
from daemon.state.job_versions import VERSIONS_KEPT, last_releases, trimmed_versions
from daemon.state.quotas import QuotaLedger
from daemon.state.run_history import with_end
from daemon.state.tables import Tables


class Draft(PlainDraft):
    """One entry while it is applied. `finish` creates the Changes."""

    def __init__(self, tables: Tables, index: int, time_ns: int) -> None:
        super().__init__(tables, index, time_ns)
        #: a whole state that replaces this one.
        self.replacement: Tables | None = None
        #: consumers must read everything again.
        self.is_reset = False
        self._nodes: dict[str, tuple[Node | None, Node | None]] = {}
        self._jobs: dict[JobKey, tuple[Job | None, Job | None]] = {}
        self._evals: dict[str, tuple[Evaluation | None, Evaluation | None]] = {}
        self._allocs: dict[str, tuple[Allocation | None, Allocation | None]] = {}
        #: deleted allocations, with the ids of their top-level jobs.
        self._removed: list[tuple[str, Allocation]] = []
        #: job -> whether evaluations of it were collected by this entry.
        self._touched: dict[JobKey, bool] = {}
        self._summary = SummaryDelta()
        self._deployments: dict[str, tuple[Deployment | None, Deployment | None]] = {}
        self._deployment_counts = DeploymentDelta()
        #: children of other jobs that have ended with this entry.
        self._ended: list[Job] = []
        #: None while there are no quotas.
        self.quotas = QuotaLedger(tables) if len(tables.quotas) else None

    @property
    def node_ids(self) -> Collection[str]:
        """The nodes that the entry has changed so far."""
        return self._nodes.keys()

    @property
    def job_keys(self) -> set[JobKey]:
        """The jobs that it has changed, or whose allocations it has placed, ended or evaluated."""
        return self._jobs.keys() | self._touched.keys()

    def put_node(self, node: Node) -> None:
        """Insert or replace a node."""
        before = self.tables.nodes.get(node.id)
        _note(self._nodes, node.id, before, node)
        self.tables.put_node(node)
        services = self.tables.services
        if before is not None and (changed := services.node_changed(before, node, self.index)):
            self.note(services.rows, changed)
            for row in services.of_node(node.id):
                self.pair(services.rows, *(((), row) if node.status == NodeStatus.READY else (row, ())))

    def remove_node(self, node: Node) -> None:
        _note(self._nodes, node.id, node, None)
        self.tables.pop_node(node.id)
        self.remove(self.tables.network_members, node.id)

    def put_job(self, job: Job) -> None:
        """Insert or replace the latest version of a job."""
        _note(self._jobs, job.key, self.tables.jobs.get(job.key), job)
        self.tables.put_job(job)
        self.touch(job.key)

    def remove_job(self, job: Job) -> None:
        """Remove a job with its versions, sources and summary."""
        _note(self._jobs, job.key, job, None)
        self.tables.pop_job(job.key)
        self.remove(self.tables.launches, job.key)
        self.remove(self.tables.scaling, job.key)
        self.remove(self.tables.disruptions, job.key)
        self.remove(self.tables.claims, job.key)
        self.remove(self.tables.former_nodes, job.key)
        if job.parent_id:
            # any other job may be submitted again, and must find its data
            self.remove(self.tables.bindings, job.key)
        history = self.tables.release_histories.get(job.key)
        if history is not None and history.origins:
            self.put(self.tables.release_histories, replace(history, records=(), lock=None, given=()))
        else:
            self.remove(self.tables.release_histories, job.key)
        for group_name in job.schedules:
            self.remove(self.tables.schedules, (*job.key, group_name))
        self.forget_values(job, (job, *(self.tables.old_versions.pop(job.key) or ())))
        self.tables.sources.pop(job.key)
        self._summary.forget(job.key)
        if self.tables.summaries.pop(job.key) is not None:
            self._summary.removed = True

    def put_deployment(self, row: Deployment) -> None:
        """Insert or replace a deployment; its indexes and times are set here."""
        before = self.tables.deployments.get(row.id)
        after = replace(
            row,
            failing_routes=before.failing_routes if before else self._failing_routes(row),
            create_index=before.create_index if before else self.index,
            create_time_ns=before.create_time_ns if before else self.time_ns,
            modify_index=self.index,
            modify_time_ns=self.time_ns,
        )
        _note(self._deployments, row.id, before, after)
        self.tables.deployments.put(after)
        self.touch((row.namespace, row.job_id))

    def _failing_routes(self, deployment: Deployment) -> tuple[str, ...]:
        row = self.tables.failing_routes.get((deployment.namespace, deployment.job_id))
        if row is None or self.tables.feature_level < since.ROUTE_ERRORS:
            return ()
        return tuple(sorted(row.routes))

    def remove_deployment(self, row: Deployment) -> None:
        _note(self._deployments, row.id, row, None)
        self.tables.deployments.pop(row)
        self.touch((row.namespace, row.job_id))

    def put_eval(self, evaluation: Evaluation) -> bool:
        """Store an evaluation; its indexes and times are set here. False: an ended one is not reopened.

        A complete evaluation without failed groups cancels the blocked ones of its job that it covers.
        """
        before = self.tables.evals.get(evaluation.id)
        if before is not None and before.terminal and before.status != evaluation.status:
            self.drop(evaluation.id, f"the evaluation is already {before.status}")
            return False
        after = replace(
            evaluation,
            create_index=before.create_index if before else self.index,
            create_time_ns=before.create_time_ns if before else evaluation.create_time_ns or self.time_ns,
            modify_index=self.index,
            modify_time_ns=self.time_ns,
        )
        self._write_eval(before, after)
        if after.queued_allocations:
            self._summary.queued((after.namespace, after.job_id), after.queued_allocations)
        if after.placed:
            for other in self.tables.open_evals((after.namespace, after.job_id)):
                if other.status == EvalStatus.BLOCKED and other.id != after.id and after.covers(other):
                    self.end_eval(other, EvalStatus.CANCELED, f"evaluation {after.id} placed everything")
        return True

    def put_evals(self, evaluations: Iterable[Evaluation]) -> None:
        for evaluation in evaluations:
            self.put_eval(evaluation)

    def end_eval(self, evaluation: Evaluation, status: EvalStatus, description: str) -> None:
        """End an open evaluation."""
        after = replace(
            evaluation,
            status=status,
            status_description=description,
            modify_index=self.index,
            modify_time_ns=self.time_ns,
        )
        self._write_eval(evaluation, after)

    def remove_eval(self, evaluation: Evaluation) -> None:
        _note(self._evals, evaluation.id, evaluation, None)
        self.tables.pop_eval(evaluation)
        self._touched[(evaluation.namespace, evaluation.job_id)] = True

    def add_block(self, block: AllocBlock, codes: bytes) -> None:
        """Store new placements."""
        self.tables.allocs.add_block(block, codes)
        self.changes.blocks.append(block)
        key = (block.namespace, block.job_id)
        self._summary.placed(key, block.task_group, block.count)
        if self.quotas is not None:
            self.quotas.count(block.namespace, block.allocated_resources, block.count)
        if block.deployment_id:
            ids = [block.alloc_id(row) for row in range(block.count)] if block.canary else ()
            self._deployment_counts.placed(block.deployment_id, block.task_group, block.count, ids)
        self.touch(key)

    def add_alloc(self, alloc: Allocation) -> None:
        """Store one placement as a row."""
        self.tables.allocs.add_row(alloc)
        _note(self._allocs, alloc.id, None, without_states(alloc))
        key = (alloc.namespace, alloc.job_id)
        self._summary.moved(key, alloc.task_group, None, alloc.client_status)
        self._deployment_counts.new_row(alloc, may_end=self._may_end(alloc))
        self._charge(alloc, 1)
        self.touch(key)

    def put_alloc(self, before: Allocation, after: Allocation, states: bytes = b"") -> None:
        """Replace an allocation; its task states only when new ones are given (see task_packing)."""
        before, after = without_states(before), without_states(after)
        if self.tables.feature_level >= since.FAILURES and (
            history := with_failures(self.tables, before, after, states, self.day_ns, self.index)
        ):
            self.put(self.tables.failures, history)
        if kept := self.tables.allocs.change(before, after, states):
            self.changes.task_states[after.id] = kept
        _note(self._allocs, after.id, before, after)
        key = (after.namespace, after.job_id)
        if after.client_terminal and after.id in self.tables.services.rows:
            self.put_services(after.id, self._suspects(after))
        if before.client_status != after.client_status:
            self._summary.moved(key, after.task_group, before.client_status, after.client_status)
        has_health = before.deployment_status is not None or after.deployment_status is not None
        if after.deployment_id and (has_health or before.deployment_id != after.deployment_id):
            self._deployment_counts.changed_row(before, after, may_end=self._may_end(after))
        if before.terminal != after.terminal or before.job_version != after.job_version:
            self.touch(key)
        elif before.allocated_resources is after.allocated_resources and not after.holds_quota:
            return
        if self.quotas is not None:
            self._charge(before, -1)
            self._charge(after, 1)

    def change_alloc(self, before: Allocation, *, tells_node: bool = False, **fields: Any) -> Allocation:
        """Store an allocation with these fields, as changed now. `tells_node`: its node must fetch it again."""
        after = replace(before, modify_index=self.index, modify_time_ns=self.time_ns, **fields)
        if tells_node:
            after = replace(after, alloc_modify_index=self.index)
        self.put_alloc(before, after)
        return after

    def _suspects(self, ended: Allocation) -> list[ServiceInstance]:
        """The instances that stay although their allocation has ended: it was only lost with its node."""
        node = self.tables.nodes.get(ended.node_id)
        is_silent = ended.client_status == ClientStatus.LOST and node is not None and node.lost
        if not is_silent or self.tables.feature_level < since.SUSPECTS:
            return []
        row = self.tables.services.of_alloc(ended.id)
        return [replace(each, status=Health.PENDING, is_suspected=True) for each in row if each.may_work]

    def _charge(self, alloc: Allocation, sign: int) -> None:
        """Add an allocation to the usage of its namespace's quota, or remove it."""
        if self.quotas is not None and alloc.counts_in_quota:
            self.quotas.count(alloc.namespace, alloc.allocated_resources, sign)

    def _may_end(self, alloc: Allocation) -> bool:
        job = self.tables.jobs.get((alloc.namespace, alloc.job_id)) if alloc.deployment_id else None
        if job is None:
            return False
        return job.type == JobType.SYSTEM or (
            (group := job.group(alloc.task_group)) is not None and (group.once or group.may_complete)
        )

    def remove_alloc(self, alloc: Allocation) -> None:
        """Forget an allocation."""
        self.tables.allocs.remove(alloc)
        self.remove(self.tables.results, alloc.id)
        self._charge(alloc, -1)
        if alloc.id in self.tables.services.rows:
            self.put_services(alloc.id, ())
        _note(self._allocs, alloc.id, without_states(alloc), None)
        key = (alloc.namespace, alloc.job_id)
        if job := self.tables.jobs.get(key):
            self._removed.append((job.parent_id or job.id, alloc))
        if not alloc.client_terminal:
            self._summary.moved(key, alloc.task_group, alloc.client_status, None)
        self.touch(key)

    def summary_groups(self, key: JobKey, names: list[str]) -> None:
        """Show these groups in the job's summary, with zeros."""
        self._summary.groups(key, names)

    def touch(self, key: JobKey) -> None:
        """Derive this job's status again at the end of the entry."""
        self._touched.setdefault(key, False)

    def count_deployments(self) -> None:
        """Write the counts so far into the active deployments."""
        counts, self._deployment_counts = self._deployment_counts, DeploymentDelta()
        for deployment_id, added in counts.added.items():
            row = self.tables.deployments.get(deployment_id)
            after = counted(row, added, self.time_ns) if row is not None and row.active else row
            if after is not None and after != row:
                self.put_deployment(after)

    def finish(self) -> Changes:
        """Write all that follows from the entry, and return what changed."""
        tables, changes = self.tables, self.changes
        self.count_deployments()
        if self.quotas is not None:
            self.quotas.write(self)
        for key, lost_evals in self._touched.items():
            self._settle_job(key, lost_evals)
        summaries = self._summary.write(tables, self.index)
        for child in self._ended:
            row = with_end(tables, child, self.day_ns, self.index)
            if row is not None and row.group:
                self.put(tables.schedules, row)
            elif row is not None:
                self.put(tables.launches, row)
            if child.run is not None:
                self.forget_values(child, (child,))
        if self._removed:
            for former in former_nodes(tables, self._removed, self.day_ns):
                self.put(tables.former_nodes, former)
        changes.nodes = tuple(self._nodes.values())
        changes.jobs = tuple(self._jobs.values())
        changes.evals = tuple(self._evals.values())
        changes.deployments = _real(self._deployments)
        changes.allocs = _real(self._allocs)
        for topic, rows in (
            ("summaries", summaries),
            ("jobs", changes.jobs),
            ("nodes", changes.nodes),
            ("evals", changes.evals),
            ("allocs", changes.allocs or changes.blocks),
            ("deployments", changes.deployments),
        ):
            if rows:
                self.written.add(topic)
        changes.tables = tuple(sorted(self.written))
        tables.table_indexes.update(dict.fromkeys(changes.tables, self.index))
        return changes

    def _settle_job(self, key: JobKey, lost_evals: bool) -> None:
        tables = self.tables
        job = tables.jobs.get(key)
        if job is None:
            return
        counts = tables.allocs.job_counts(key)
        total, unfinished = tables.eval_counts(key)
        rolling = tables.deployments.active_of(key) is not None
        status = derived_status(job, counts.live if counts else 0, total, unfinished, lost_evals, rolling)
        if status != job.status:
            job = replace(job, status=status, status_time_ns=self.time_ns, modify_index=self.index)
            _note(self._jobs, key, tables.jobs.get(key), job)
            tables.put_job(job)
            if status == JobStatus.DEAD and job.parent_id:
                self._ended.append(job)
        old = tables.old_versions.get(key)
        if old is None:
            return
        needed = {*(counts.versions if counts else ())}
        if tables.feature_level >= since.PINS and len(old) >= VERSIONS_KEPT:
            # comparing versions takes too long for each report of a node
            releases = last_releases((job, *old)) if key in self._jobs else old
            needed |= {version.version for version in releases if version.stable}
        kept = trimmed_versions(old, needed, keeps_revert=tables.feature_level >= since.KEPT_REVERTS)
        if len(kept) != len(old):
            tables.old_versions.put(key, kept)
            self.forget_values(job, old)
            sources = tables.sources.get(key)
            if sources:
                live = {job.version, *(version.version for version in kept)}
                tables.sources.put(key, {number: text for number, text in sources.items() if number in live})

    def forget_values(self, job: Job, versions: Collection[Job]) -> None:
        """Remove the encrypted values of these versions, unless a version, run, launch or purged job needs them."""
        tables = self.tables
        if not len(tables.encrypted_values) or not (keys := value_keys(versions)):
            return
        owner = (job.namespace, job.value_owner_id)
        users = [tables.jobs.get(owner), *(tables.old_versions.get(owner) or ())]
        users += [run for run in tables.runs_of(owner) if run.status is not JobStatus.DEAD]
        if (waiting := tables.waiting_env.get(owner)) is not None:
            keys -= waiting.value_keys
        for key in sorted(keys - value_keys(filter(None, users)) - tables.job_index.launch_values.keys()):
            self.remove(tables.encrypted_values, key)

    def _write_eval(self, before: Evaluation | None, after: Evaluation) -> None:
        _note(self._evals, after.id, before, after)
        self.tables.put_eval(after)
        self.touch((after.namespace, after.job_id))


APPLY: dict[type[Command], Callable[[Draft, Any], None]] = {}


def applies[C: Command](
    command: type[C],
) -> Callable[[Callable[[Draft, C], None]], Callable[[Draft, C], None]]:
    """Register a function as the rule that applies a command."""
    return lambda rule: APPLY.setdefault(command, rule)


def _real[K, V](notes: dict[K, tuple[V | None, V | None]]) -> tuple[tuple[V | None, V | None], ...]:
    """Leave out what the entry has both created and removed."""
    return tuple(pair for pair in notes.values() if pair != (None, None)) if notes else ()


def _note[K, V](notes: dict[K, tuple[V | None, V | None]], key: K, before: V | None, after: V | None) -> None:
    """Remember the first `before` and the last `after`."""
    first = notes.get(key)
    notes[key] = (before if first is None else first[0], after)
