"""Commands about deployments, and about this region's part in the rollout of a multiregion job. Pure."""

from daemon.model.releases.deployment import DeploymentChange, KeptData
from daemon.model.releases.rollout import Phase, Rollout
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.commands.base import Command


class DeploymentStatusUpdate(Command, frozen=True, kw_only=True):
    """Change a deployment's status; with `revert`, the same entry reverts its job to the newest stable version.

    The job is reverted only if it is still at the deployment's version. The description says what happened.
    """

    change: DeploymentChange
    revert: bool = False
    evaluation: Evaluation | None = None


class DeploymentPromote(Command, frozen=True, kw_only=True):
    """Promote groups whose canaries are healthy. `groups` None: all of them."""

    deployment_id: str
    groups: tuple[str, ...] | None = None
    evaluation: Evaluation | None = None


class DeploymentHealth(Command, frozen=True, kw_only=True):
    """Health that a person has set. Unhealthy allocations fail the deployment; `revert`: its job is reverted, too."""

    deployment_id: str
    healthy: tuple[str, ...] = ()
    unhealthy: tuple[str, ...] = ()
    revert: bool = False
    evaluation: Evaluation | None = None


class DeploymentWait(Command, frozen=True, kw_only=True):
    """Exactly these groups wait for their dependencies. The deadline of a group that no longer waits begins again."""

    deployment_id: str
    groups: tuple[str, ...] = ()


class ReleaseFail(Command, frozen=True, kw_only=True):
    """Fail a deployment that has a probation, also after its success, and revert its job in the same entry."""

    deployment_id: str
    #: as the leader has seen them. A further placement may have put data at risk, so the entry is then refused.
    placed_allocs: int = 0
    description: str = ""
    #: the version to return to; -1: the job stays as it is.
    reverts_to: int = -1
    kept_data: tuple[KeptData, ...] = ()
    evaluation: Evaluation | None = None


class RolloutStage(Command, frozen=True, kw_only=True):
    """Store a pending rollout in place of the job's last one. A repetition changes nothing."""

    rollout: Rollout


class RolloutAdvance(Command, frozen=True, kw_only=True):
    """Give an open rollout another phase or description, if it still has `modify_index`. Its job or deployment follows.

    From pending to running, the job is registered. `evaluation`: for the job or the deployment that changes.
    """

    namespace: str
    job_id: str
    modify_index: int
    phase: Phase
    description: str = ""
    evaluation: Evaluation | None = None
    next_launch_ns: int = 0
