"""Messages about jobs in several regions. Pure."""

from daemon.api.access import InNamespace, Servers, Target
from daemon.api.base import Answer, Empty, IdQuery, Query, Write
from daemon.api.deployments import DeploymentFailRequest, DeploymentUpdateResponse
from daemon.api.jobs import JobRegisterRequest, JobRegisterResponse
from daemon.api.operation import Kind, Operation
from daemon.model.releases.rollout import Phase, Rollout


class RolloutStageRequest(JobRegisterRequest, frozen=True, kw_only=True):
    """Accept a version of a multiregion job, to register it in this region's turn. `rollout_id` "": only check it."""

    rollout_id: str = ""


class RolloutResponse(Answer, frozen=True, kw_only=True):
    """The region's part, without the job; None: it has none. `deployment_id`: of that version."""

    rollout: Rollout | None = None
    deployment_id: str = ""


class RolloutUnblockRequest(Write, frozen=True, kw_only=True):
    """End this region's part as successful, if it is blocked."""

    job_id: str
    rollout_id: str


class RolloutPhasesRequest(Query, frozen=True, kw_only=True):
    """Ask for the phases of rollouts, each as (namespace, job, id)."""

    rollouts: tuple[tuple[str, str, str], ...] = ()


class RolloutPhasesResponse(Answer, frozen=True, kw_only=True):
    """By id. A rollout that the region does not have is missing."""

    phases: dict[str, Phase] = {}


# fmt: off
ROLLOUT_STAGE = Operation(
    "Rollout.Stage", RolloutStageRequest, JobRegisterResponse, Kind.IDEMPOTENT,
    needs=InNamespace("register-job", of=Target("submitted job", "job")), http=None)
ROLLOUT_GET = Operation(
    "Rollout.Get", IdQuery, RolloutResponse, Kind.READ, needs=InNamespace("read-job"), http="GET /v1/job/{id}/rollout")
ROLLOUT_UNBLOCK = Operation(
    "Rollout.Unblock", RolloutUnblockRequest, Empty, Kind.IDEMPOTENT,
    needs=InNamespace("unblock-deployment"), http=None)
ROLLOUT_PHASES = Operation(
    "Rollout.Phases", RolloutPhasesRequest, RolloutPhasesResponse, Kind.READ, needs=Servers(), http=None)
DEPLOYMENT_UNBLOCK = Operation(
    "Deployment.Unblock", DeploymentFailRequest, DeploymentUpdateResponse, Kind.IDEMPOTENT,
    needs=InNamespace("unblock-deployment", of=Target("deployment", "deployment_id")),
    http="PUT /v1/deployment/unblock/{deployment_id}")
