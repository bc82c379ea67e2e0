"""Messages about deployments and the versions of a job. Pure."""

from __future__ import annotations

from daemon.api.allocs import AllocListResponse
from daemon.api.base import Answer, Empty, IdQuery, Query, Write
from daemon.api.jobs import JobRegisterResponse
from daemon.api.operation import operation
from daemon.model.deployment import Deployment
from daemon.model.job import VersionTag


class DeploymentListRequest(Query, frozen=True, kw_only=True):
    """Deployments, newest first. `job` and `status` are filters."""

    job: str = ""
    status: str = ""


class DeploymentListResponse(Answer, frozen=True, kw_only=True):
    """Whole deployments."""

    deployments: tuple[Deployment, ...] = ()


class DeploymentResponse(Answer, frozen=True, kw_only=True):
    """One deployment, or None: a job may have none."""

    deployment: Deployment | None = None


class DeploymentPromoteRequest(Write, frozen=True, kw_only=True):
    """Continue the rollout of groups whose canaries are healthy. `all`: every group that waits for promotion."""

    deployment_id: str
    all: bool = False
    groups: tuple[str, ...] = ()


class DeploymentPauseRequest(Write, frozen=True, kw_only=True):
    """Pause a deployment, or resume it."""

    deployment_id: str
    pause: bool


class DeploymentFailRequest(Write, frozen=True, kw_only=True):
    """End a deployment as failed. If a group has auto_revert, the job returns to its last stable version."""

    deployment_id: str


class DeploymentHealthRequest(Write, frozen=True, kw_only=True):
    """Set the health of allocations by hand. Unhealthy ones fail the deployment."""

    deployment_id: str
    healthy_allocation_ids: tuple[str, ...] = ()
    unhealthy_allocation_ids: tuple[str, ...] = ()


class DeploymentUpdateResponse(Answer, frozen=True, kw_only=True):
    """`eval_id` is the evaluation to follow."""

    eval_id: str = ""
    eval_create_index: int = 0
    deployment_modify_index: int = 0
    reverted_job_version: int | None = None


class JobRevertRequest(Write, frozen=True, kw_only=True):
    """Register the spec of an earlier version as a new version."""

    job_id: str
    job_version: int
    #: if set, the current version must be this one.
    enforce_prior_version: int | None = None


class JobStableRequest(Write, frozen=True, kw_only=True):
    """Record whether a version is known to be good."""

    job_id: str
    job_version: int
    stable: bool = True


class JobTagRequest(Write, frozen=True, kw_only=True):
    """Give a version a name, or with `unset` remove the name. `version` None: the latest version."""

    job_id: str
    name: str
    version: int | None = None
    description: str = ""
    unset: bool = False


class JobTagResponse(Answer, frozen=True, kw_only=True):
    """The tag as stored; none after `unset`."""

    version: int = 0
    tag: VersionTag | None = None


JOB_DEPLOYMENTS = operation("Job.Deployments", IdQuery, DeploymentListResponse)
JOB_LATEST_DEPLOYMENT = operation("Job.LatestDeployment", IdQuery, DeploymentResponse)
JOB_REVERT = operation("Job.Revert", JobRevertRequest, JobRegisterResponse, write=True)
JOB_STABLE = operation("Job.Stable", JobStableRequest, Empty, write=True)
JOB_TAG = operation("Job.TagVersion", JobTagRequest, JobTagResponse, write=True)
DEPLOYMENT_LIST = operation("Deployment.List", DeploymentListRequest, DeploymentListResponse)
DEPLOYMENT_GET = operation("Deployment.GetDeployment", IdQuery, DeploymentResponse)
DEPLOYMENT_ALLOCS = operation("Deployment.Allocations", IdQuery, AllocListResponse)
DEPLOYMENT_PROMOTE = operation(
    "Deployment.Promote", DeploymentPromoteRequest, DeploymentUpdateResponse, write=True
)
DEPLOYMENT_PAUSE = operation("Deployment.Pause", DeploymentPauseRequest, DeploymentUpdateResponse, write=True)
DEPLOYMENT_FAIL = operation("Deployment.Fail", DeploymentFailRequest, DeploymentUpdateResponse, write=True)
DEPLOYMENT_HEALTH = operation(
    "Deployment.SetAllocHealth",
    DeploymentHealthRequest,
    DeploymentUpdateResponse,
    write=True,
)
