"""The data that the reconciler's steps share: for the whole job, and for one group. Pure."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from daemon.jobspec.updates import changes_checks, is_destructive
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.plan import EvalInput, NodeView
from daemon.scheduler.reconcile.classify import Sets, node_lost
from daemon.scheduler.reconcile.decision import GroupDecision
from daemon.scheduler.reconcile.deployments import DeploymentLimits, Deployments
from daemon.scheduler.reconcile.failures import Failures
from daemon.scheduler.reconcile.pacing import Pacing


@dataclass
class JobFacts:
    """What all groups share. `serves(alloc, group)`: the allocation can stay on its node as it is."""

    input: EvalInput
    job: Job
    batch: bool
    nodes: Mapping[str, NodeView]
    deployments: Deployments
    serves: Callable[[Allocation, TaskGroup], bool]
    failures: Failures = field(init=False)
    #: (version, group) -> whether the newest spec can only be applied by replacing allocations of that version.
    _destructive: dict[tuple[int, str], bool] = field(default_factory=dict)
    #: the same for `changes_checks`.
    _rechecked: dict[tuple[int, str], bool] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.versions: dict[int, Job] = {job.version: job for job in (*self.input.old_jobs, self.job)}
        self.failures = Failures(
            self.input.now_ns,
            self.input.evaluation.id,
            self.batch,
            changed=self._may_start_again,
            begins_anew=self.begins_anew,
        )

    def outdated(self, alloc: Allocation) -> bool:
        """True when the allocation was made from an older spec."""
        return alloc.job_spec_index != self.job.job_modify_index

    def changed(self, alloc: Allocation) -> bool:
        """True when the newest spec cannot be applied to the running allocation, which must be replaced."""
        if not self.outdated(alloc):
            return False
        key = (alloc.job_version, alloc.task_group)
        if key not in self._destructive:
            old = self.versions.get(alloc.job_version)
            self._destructive[key] = is_destructive(old, self.job, alloc.task_group)
        return self._destructive[key]

    def has_unproven_update(self, alloc: Allocation) -> bool:
        """True when its version is stable, and the one being deployed has been tried and has not worked yet."""
        deployment = self.deployments.current
        if deployment is None or not deployment.active:
            return False
        progress = deployment.task_groups.get(alloc.task_group)
        version = self.versions.get(alloc.job_version)
        if progress is None or version is None or not version.stable:
            return False
        return progress.placed_allocs > 0 and not progress.healthy_allocs and self.changed(alloc)

    def _may_start_again(self, alloc: Allocation) -> bool:
        """Whether an allocation that has ended is replaced at once, with the newest spec."""
        if self.is_migration(alloc):
            return self.is_of_earlier_attempt(alloc)
        if alloc.client_status == ClientStatus.FAILED and self.has_unproven_update(alloc):
            return False
        return self.changed(alloc) or self.begins_anew(alloc)

    def is_migration(self, alloc: Allocation) -> bool:
        group = self.job.group(alloc.task_group)
        return group is not None and group.once

    def is_of_earlier_attempt(self, alloc: Allocation) -> bool:
        """True when it is of an older version, or the job was submitted again after its deployment had failed."""
        current = self.deployments.current
        is_of_other = alloc.deployment_id not in ("", current.id if current is not None else "")
        return self.outdated(alloc) or (bool(self.deployments.retried_id) and is_of_other)

    def gets_new_checks(self, alloc: Allocation) -> bool:
        """True when even an update in place could make the allocation unavailable."""
        key = (alloc.job_version, alloc.task_group)
        if key not in self._rechecked:
            old = self.versions.get(alloc.job_version)
            self._rechecked[key] = changes_checks(old, self.job, alloc.task_group)
        return self._rechecked[key]

    def begins_anew(self, alloc: Allocation) -> bool:
        """True when it failed or was unhealthy in a deployment that is retried, and its node can be reached."""
        if not alloc.client_terminal and self.is_migration(alloc):
            return False  # the retry adopts it, because it may be in the middle of its work
        away = not alloc.client_terminal and self.on_lost_node(alloc)
        return not away and self.deployments.begins_anew(alloc)

    def on_lost_node(self, alloc: Allocation) -> bool:
        """True when the servers hear nothing of its node."""
        return node_lost(self.nodes.get(alloc.node_id))


@dataclass
class GroupFacts:
    """One group: what its deployment permits, its allocations, and what has been decided so far."""

    job: JobFacts
    group: TaskGroup
    deployment: DeploymentLimits
    sets: Sets
    decision: GroupDecision

    @cached_property
    def finished(self) -> int:
        """A bit for each number that an allocation keeps which is not in `sets`."""
        return self.job.input.finished(self.group.name)

    @cached_property
    def pacing(self) -> Pacing:
        return Pacing(self.job.input, self.group, self.decision)
