"""Deployments: which deployment a pass belongs to, and what it permits in each group. Pure.

Theory: a deployment belongs to one version of a job. It ends as soon as a newer version is processed. While the current
one is paused, has failed, or waits for the promotion of its canaries, no update begins and nothing new is added, but
lost allocations are still replaced. A deployment begins with the first allocation of a version, or with a change of its
spec. It is complete when nothing is left to do and enough of its allocations are healthy. If a user submits the job
again after its deployment has failed, a new deployment of the same version begins.

Not here: counting health (daemon/state), deadlines and reverting (the deployment watcher), choosing canaries.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

import msgspec
from msgspec.structs import replace

from daemon.jobspec.updates import relies_on_surge
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, DeploymentStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import START_FIRST, UpdateStrategy
from daemon.model.releases.deployment import Deployment, DeploymentChange, GroupDeployment, words_of
from daemon.model.scheduling.evaluation import Evaluation

DONE = "all allocations of every group are placed and healthy"
JOB_STOPPED = "the job was stopped"
NEWER_VERSION = "a newer version of the job has superseded it"


class DeploymentLimits(msgspec.Struct):
    """What the deployment permits in one group."""

    #: None: changes of this group begin at once and have no deployment.
    strategy: UpdateStrategy | None
    deployment_id: str = ""
    #: the state as stored; None: there is no current deployment, or it does not contain the group.
    state: GroupDeployment | None = None
    paused: bool = False
    failed: bool = False
    #: canaries that this pass asks for in a deployment that begins with it.
    first_canaries: int = 0
    #: the failed deployment that is retried.
    retried_id: str = ""
    #: the group's count was changed after the deployment began.
    is_scaled: bool = False
    #: it has failed, and its allocations may be in the middle of converting data.
    keeps_data: bool = False

    @property
    def canarying(self) -> bool:
        """True when canaries run or are about to start, and are not promoted."""
        if self.state is None:
            return self.first_canaries > 0
        return self.state.desired_canaries > 0 and not self.state.promoted

    @property
    def open(self) -> bool:
        """True when new allocations may be added and old ones updated."""
        return not (self.paused or self.failed or self.canarying)

    def is_canary(self, alloc: Allocation) -> bool:
        """True for a canary of the current deployment that can still be promoted.

        Promotion removes the mark. If one still has it after that, a pass placed it that did not know of the promotion.
        """
        marked = alloc.deployment_status is not None and alloc.deployment_status.canary
        if self.state is not None and self.state.promoted:
            return False
        return marked and bool(self.deployment_id) and alloc.deployment_id == self.deployment_id

    def promoted_canary(self, alloc: Allocation) -> bool:
        """True when it started as a canary and was promoted."""
        return self.state is not None and self.state.promoted and alloc.id in self.state.placed_canaries

    def of_active(self, alloc: Allocation) -> bool:
        """True when it belongs to the active deployment: if it fails, the deployment watcher decides."""
        return bool(self.deployment_id) and not self.failed and alloc.deployment_id == self.deployment_id

    def canaries_wanted(self, destructive: int, existing: int) -> int:
        """How many canaries are missing. A deployment begins with canaries if it replaces allocations.

        It then continues with them, even if nothing is left to replace: otherwise nothing would be placed at all.
        """
        if self.strategy is None or self.paused or self.failed:
            return 0
        if self.state is None:
            begins = destructive and not self.deployment_id
            return max(0, self.strategy.canary - existing) if begins else 0
        if self.state.promoted or not self.state.desired_canaries:
            return 0
        return max(0, self.strategy.canary - existing)

    def budget(self, untainted: Iterable[Allocation], newest_spec: int, rest: int) -> int:
        """How many destructive updates may begin now; `rest` if the group has no update strategy."""
        if self.strategy is None:
            return rest
        left = self.strategy.max_parallel
        for alloc in untainted:
            if self.retried_id and alloc.deployment_id == self.retried_id:
                continue
            if self.deployment_id:
                mine = alloc.deployment_id == self.deployment_id
            else:
                mine = alloc.job_spec_index == newest_spec
            if not mine:
                continue
            healthy = alloc.deployment_status.healthy if alloc.deployment_status else None
            if healthy is False or alloc.client_status == ClientStatus.FAILED:
                return 0
            left -= healthy is None
        return max(0, left)


def strategy_of(group: TaskGroup, *, batch: bool) -> UpdateStrategy | None:
    """How changes of the group are rolled out; None: at once."""
    if batch or group.update is None or group.update.max_parallel == 0:
        return None
    return group.update


@dataclass
class Deployments:
    """The deployments that one pass over a job deals with."""

    job: Job | None
    latest: Deployment | None
    batch: bool
    #: the deployment of the newest version, unless it has succeeded.
    current: Deployment | None = None
    changes: list[DeploymentChange] = field(default_factory=list)
    #: groups of a deployment that begins with this pass.
    begun: dict[str, GroupDeployment] = field(default_factory=dict)
    #: the failed deployment that is retried, by the current one or by one that begins with this pass.
    retried_id: str = ""

    def __post_init__(self) -> None:
        job, latest = self.job, self.latest
        if latest is None:
            return
        if job is None or job.stop:
            self._change(latest, DeploymentStatus.CANCELLED, JOB_STOPPED)
        elif latest.job_version != job.version:
            self._change(latest, DeploymentStatus.CANCELLED, NEWER_VERSION)
        elif latest.status == DeploymentStatus.FAILED and latest.retried:
            self.retried_id = latest.id
        elif latest.status not in (DeploymentStatus.SUCCESSFUL, DeploymentStatus.CANCELLED):
            self.current, self.retried_id = latest, latest.retries

    def begins_anew(self, alloc: Allocation) -> bool:
        """True when it failed in the deployment that is retried, or has been started there and is unhealthy."""
        if not self.retried_id or alloc.deployment_id != self.retried_id:
            return False
        sick = alloc.deployment_status is not None and alloc.deployment_status.healthy is False
        # any other that is pending may be in the middle of a long download
        cannot_start = alloc.client_status == ClientStatus.PENDING and any(
            task.restarts for task in alloc.task_states.values()
        )
        was_started = alloc.client_status == ClientStatus.RUNNING or cannot_start
        return alloc.client_status == ClientStatus.FAILED or (sick and was_started)

    def healthy_too_late(self, name: str, allocs: Iterable[Allocation]) -> list[Allocation]:
        """The allocations of a group that has become healthy after its deployment failed. The retry adopts them."""
        if self.latest is None or self.latest.id != self.retried_id:
            return []
        group = self.latest.task_groups.get(name)
        if group is None or group.healthy_allocs >= group.desired_total:
            return []
        return [alloc for alloc in allocs if alloc.deployment_id == self.retried_id and alloc.is_healthy]

    def adopted(self, group: TaskGroup, allocs: Iterable[Allocation]) -> list[Allocation]:
        """Running migrations, and instances with a probation, join a retry that begins now, so that it judges them."""
        is_judged_again = group.once or (group.update is not None and group.update.probation_ns > 0)
        if not is_judged_again or not self.retried_id or self.current is not None or self.job is None:
            return []
        spec_index = self.job.job_modify_index
        return [alloc for alloc in allocs if not alloc.terminal and alloc.job_spec_index == spec_index]

    def _change(self, deployment: Deployment, status: DeploymentStatus, why: str) -> None:
        if deployment.active:
            self.changes.append(
                DeploymentChange(deployment_id=deployment.id, status=status, status_description=why)
            )

    def group(self, group: TaskGroup) -> DeploymentLimits:
        """What the deployment permits in one group."""
        strategy, current = strategy_of(group, batch=self.batch), self.current
        if strategy is not None and self.job is not None and self.job.reverts_to >= 0:
            # nobody needs to test a version that is known to be good, but canaries may be what avoids an outage
            if strategy.canary and strategy.order != START_FIRST and relies_on_surge(self.job, group):
                strategy = replace(strategy, auto_promote=True)
            else:
                strategy = replace(strategy, canary=0)
        if current is None:
            return DeploymentLimits(strategy, retried_id=self.retried_id)
        return DeploymentLimits(
            strategy,
            current.id,
            current.task_groups.get(group.name),
            retried_id=self.retried_id,
            is_scaled=group.name in current.scaled_groups,
            paused=current.status == DeploymentStatus.PAUSED,
            failed=current.status == DeploymentStatus.FAILED,
            keeps_data=bool(current.kept_data),
        )

    def begin(
        self, name: str, deployment: DeploymentLimits, total: int, *, ran: bool, changing: bool
    ) -> None:
        """Add the group to a new deployment, if it needs one.

        `ran`: allocations of this version existed already; `changing`: the spec changes allocations.
        """
        strategy = deployment.strategy
        if strategy is None or deployment.state is not None or self.current is not None or not total:
            return
        if self.job is None or name in self.job.excused_groups:
            return
        known = ran or self.job.stable or self._had_one(self.job)
        if known and not changing and not self.retried_id:
            return
        self.begun[name] = GroupDeployment(
            auto_revert=strategy.auto_revert or self.job.is_undone_on_failure,
            auto_promote=strategy.auto_promote,
            progress_deadline_ns=strategy.progress_deadline_ns,
            desired_canaries=deployment.first_canaries,
            desired_total=total,
            probation_ns=strategy.probation_ns,
        )

    def member(self, name: str, new_id: str) -> str:
        """The deployment that the group's placements join. `new_id`: the id of one that begins with this pass."""
        if name in self.begun:
            return new_id
        current = self.current
        takes_part = current is not None and current.active and name in current.task_groups
        return current.id if takes_part and current is not None else ""

    def _had_one(self, job: Job) -> bool:
        return self.latest is not None and self.latest.job_version == job.version

    def new_deployment(self, evaluation: Evaluation, deployment_id: str, now_ns: int) -> Deployment | None:
        """The deployment that begins with this pass."""
        job = self.job
        if job is None or not self.begun:
            return None
        return Deployment(
            id=deployment_id,
            namespace=job.namespace,
            job_id=job.id,
            job_version=job.version,
            job_modify_index=job.modify_index,
            job_spec_modify_index=job.job_modify_index,
            job_create_index=job.create_index,
            task_groups=self.begun,
            retries=self.retried_id,
            status_description=words_of(self.begun.values()),
            eval_priority=evaluation.priority,
            create_time_ns=now_ns,
            modify_time_ns=now_ns,
        )

    def waits_for_health(self, allocs: Iterable[Allocation]) -> bool:
        """True when some running allocations of the current deployment have no health status yet."""
        current = self.current
        return current is not None and any(
            alloc.deployment_id == current.id
            and not alloc.terminal
            and (alloc.deployment_status is None or alloc.deployment_status.healthy is None)
            for alloc in allocs
        )

    def finish(self, settled: dict[str, bool], replaced: Iterable[Allocation] = ()) -> bool:
        """End the current deployment when every group is settled and healthy. Returns True if it ended."""
        current = self.current
        if current is None or current.status != DeploymentStatus.RUNNING:
            return False
        excused = self.job.excused_groups if self.job is not None else ()
        if not all(is_settled or name in excused for name, is_settled in settled.items()):
            return False
        # these are still counted, although a replacement that was started first is counted too
        leaving = Counter(
            each.task_group
            for each in replaced
            if each.deployment_id == current.id and each.is_healthy and not each.next_allocation
        )
        for name, group in current.task_groups.items():
            if group.healthy_allocs - leaving[name] < max(group.desired_total, group.desired_canaries):
                return False
            if group.desired_canaries and not group.promoted:
                return False
        self._change(current, DeploymentStatus.SUCCESSFUL, DONE)
        return True
