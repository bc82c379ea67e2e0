"""Deployment: the update of a job to one version. Pure."""

from collections.abc import Iterable

from daemon.model.base import Wire
from daemon.model.enums import DeploymentStatus
from daemon.model.job import Job

#: a deployment with one of these statuses does not change any more, unless it fails on probation.
TERMINAL = frozenset({DeploymentStatus.SUCCESSFUL, DeploymentStatus.FAILED, DeploymentStatus.CANCELLED})


IN_PROGRESS = "the deployment is in progress"
NEEDS_PROMOTION = "in progress; once healthy, its canaries need a manual promotion"
PROMOTES_ITSELF = "in progress; once healthy, its canaries are promoted automatically"


class GroupDeployment(Wire, frozen=True, kw_only=True):
    """State of the deployment of one group."""

    auto_revert: bool = False
    auto_promote: bool = False
    progress_deadline_ns: int = 0
    #: time by which the next allocation must be healthy; 0: no deadline runs.
    require_progress_by_ns: int = 0
    promoted: bool = False
    placed_canaries: tuple[str, ...] = ()
    desired_canaries: int = 0
    desired_total: int = 0
    placed_allocs: int = 0
    healthy_allocs: int = 0
    unhealthy_allocs: int = 0
    #: not in Nomad: the group waits for its `depends_on`, and has no deadline meanwhile.
    waiting: bool = False
    #: not in Nomad; as in the `update` block.
    probation_ns: int = 0


class KeptData(Wire, frozen=True, kw_only=True):
    """Data on which a new image of a group has started: a volume, or else a host path."""

    group: str
    volume: str = ""
    path: str = ""


class Deployment(Wire, frozen=True, kw_only=True):
    """The update of a job to one version. Versions that need no deployment have none."""

    id: str
    namespace: str = "default"
    job_id: str
    job_version: int = 0
    job_modify_index: int = 0
    job_spec_modify_index: int = 0
    job_create_index: int = 0
    task_groups: dict[str, GroupDeployment] = {}
    status: DeploymentStatus = DeploymentStatus.RUNNING
    status_description: str = ""
    #: not in Nomad. `retried`: this deployment failed and its job was submitted again unchanged, so that a new
    #: deployment tries again. `retries`: on that new deployment, the id of the failed one.
    retried: bool = False
    retries: str = ""
    #: not in Nomad: the groups that were scaled after it began. They grow with the stable version.
    scaled_groups: tuple[str, ...] = ()
    #: not in Nomad: until then, it may still fail although it has succeeded.
    probation_until_ns: int = 0
    #: not in Nomad: it has failed, and was not reverted for the sake of this data. None of its allocations is stopped.
    kept_data: tuple[KeptData, ...] = ()
    #: not in Nomad: the routes that were failing when it began, so that their errors say nothing about it.
    failing_routes: tuple[str, ...] = ()
    eval_priority: int = 50
    create_index: int = 0
    modify_index: int = 0
    create_time_ns: int = 0
    modify_time_ns: int = 0

    @property
    def active(self) -> bool:
        """True while the deployment may still change."""
        return self.status not in TERMINAL

    @property
    def has_probation(self) -> bool:
        return any(group.probation_ns for group in self.task_groups.values())

    def is_on_probation(self, now_ns: int) -> bool:
        """True when it has succeeded, and may still fail."""
        return self.status == DeploymentStatus.SUCCESSFUL and now_ns < self.probation_until_ns

    @property
    def placed_allocs(self) -> int:
        return sum(group.placed_allocs for group in self.task_groups.values())

    @property
    def needs_promotion(self) -> bool:
        """True while a group has canaries and is not promoted."""
        return any(group.desired_canaries > 0 and not group.promoted for group in self.task_groups.values())

    @property
    def may_succeed(self) -> bool:
        """True when it runs, needs no promotion, and has counted enough healthy allocations."""
        if self.status != DeploymentStatus.RUNNING or self.needs_promotion:
            return False
        return all(group.healthy_allocs >= group.desired_total for group in self.task_groups.values())

    @property
    def is_promotable(self) -> bool:
        """True when all canaries are healthy and a person must promote them."""
        waiting = [
            group for group in self.task_groups.values() if group.desired_canaries > 0 and not group.promoted
        ]
        return bool(waiting) and all(
            not group.auto_promote and group.healthy_allocs >= group.desired_canaries for group in waiting
        )

    def has_reverted(self, job: Job) -> bool:
        """True when this version of the job was made by the log entry that failed this deployment."""
        return (
            self.status == DeploymentStatus.FAILED
            and job.version > self.job_version
            and self.modify_index == job.job_modify_index
        )


def reverted_to(version: int) -> str:
    """The end of the status description of a deployment whose job was reverted."""
    return f"; reverting the job to version {version}"


def words_of(groups: Iterable[GroupDeployment]) -> str:
    """The status description of a running deployment: it says what it waits for."""
    waiting = [group for group in groups if group.desired_canaries > 0 and not group.promoted]
    if not waiting:
        return IN_PROGRESS
    return PROMOTES_ITSELF if all(group.auto_promote for group in waiting) else NEEDS_PROMOTION


class DeploymentChange(Wire, frozen=True, kw_only=True):
    """A change of a deployment's status."""

    deployment_id: str
    status: DeploymentStatus
    status_description: str = ""


def is_to_retry(latest: Deployment) -> bool:
    """Whether submitting the job of this deployment again, unchanged, starts another try."""
    return latest.status == DeploymentStatus.FAILED and not latest.retried
