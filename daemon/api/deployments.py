"""Messages about deployments and the versions of a job. Pure."""

from typing import ClassVar

from daemon.api.access import Filtered, InNamespace, Target
from daemon.api.allocs import AllocListResponse
from daemon.api.base import Answer, Empty, IdQuery, Query, Write
from daemon.api.jobs import JobRegisterResponse
from daemon.api.operation import Kind, Operation
from daemon.jobspec.difftypes import JobDiff
from daemon.model.job import Job, VersionTag
from daemon.model.releases.deployment import Deployment, KeptData
from daemon.model.storage.snapshots import Snapshot


class DeploymentListRequest(Query, frozen=True, kw_only=True):
    """Deployments, newest first. `job` and `status` are filters."""

    job: str = ""
    status: str = ""
    oldest_first: bool = False


class DeploymentListResponse(Answer, frozen=True, kw_only=True):
    """Whole deployments."""

    deployments: tuple[Deployment, ...] = ()


class DeploymentResponse(Answer, frozen=True, kw_only=True):
    """One deployment, or None: a job may have none."""

    deployment: Deployment | None = None


class DeploymentPromoteRequest(Write, frozen=True, kw_only=True):
    """Continue the deployment of groups whose canaries are healthy. `all`: every group that waits for promotion."""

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
    #: keep the current counts of the groups.
    preserve_counts: bool = False


class DataRevertRequest(JobRevertRequest, frozen=True, kw_only=True):
    """Also restore the job's volumes. `snapshot` "": the last backup of that version's release."""

    snapshot: str = ""
    #: the names of the only volumes to restore; (): all.
    volumes: tuple[str, ...] = ()

    newer: ClassVar[dict[str, int]] = {"volumes": 7}


class DataRevertPlan(Answer, frozen=True, kw_only=True):
    """What a revert with data would do. `volume_id` will show the progress of its restore."""

    volume_id: str
    snapshot: Snapshot
    #: the names of the volumes that return to that backup, and of those that keep their data.
    restored: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()
    #: they have data in the restored volumes too.
    other_jobs: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


class RollbackPlan(Answer, frozen=True, kw_only=True):
    """`job`: the earlier version of a rollback or a revert, as it would return."""

    job: Job
    #: of that version.
    submit_time_ns: int
    current_version: int
    diff: JobDiff
    #: the names whose encrypted values stay, although that version had others.
    kept_values: tuple[str, ...] = ()
    #: the data that would get an older image, which may be unable to read it.
    data_at_risk: tuple[KeptData, ...] = ()
    #: the names that get their earlier values, because that version differs in nothing else.
    restored_values: tuple[str, ...] = ()


class RollbackPlanRequest(IdQuery, frozen=True, kw_only=True):
    """`with_data`: undo the last deployment, also past changes of values, and also if its code is reverted."""

    with_data: bool = False


class RevertPlanRequest(Query, frozen=True, kw_only=True):
    """Ask what a revert to this version would change."""

    job_id: str
    job_version: int = 0
    #: the data will return too.
    with_data: bool = False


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


# fmt: off
JOB_DEPLOYMENTS = Operation(
    "Job.Deployments", IdQuery, DeploymentListResponse, Kind.READ,
    needs=InNamespace("read-job"), http="GET /v1/job/{id}/deployments")
JOB_LATEST_DEPLOYMENT = Operation(
    "Job.LatestDeployment", IdQuery, DeploymentResponse, Kind.READ,
    needs=InNamespace("read-job"), http="GET /v1/job/{id}/deployment")
JOB_REVERT = Operation(
    "Job.Revert", JobRevertRequest, JobRegisterResponse, Kind.WRITE,
    needs=InNamespace("revert-job", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/revert")
#: these two also need `host-volume-restore`.
JOB_PLAN_DATA_REVERT = Operation(
    "Job.PlanDataRevert", DataRevertRequest, DataRevertPlan, Kind.LEADER_READ,
    needs=InNamespace("revert-job", of=Target("job", "job_id")), http="GET /v1/encamp/job/{job_id}/revert-with-data")
JOB_REVERT_WITH_DATA = Operation(
    "Job.RevertWithData", DataRevertRequest, Empty, Kind.WRITE,
    needs=InNamespace("revert-job", of=Target("job", "job_id")), http="PUT /v1/encamp/job/{job_id}/revert-with-data")
JOB_ROLLBACK_PLAN = Operation(
    "Job.PlanRollback", RollbackPlanRequest, RollbackPlan, Kind.LEADER_READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/encamp/job/{id}/rollback-plan")
JOB_REVERT_PLAN = Operation(
    "Job.PlanRevert", RevertPlanRequest, RollbackPlan, Kind.LEADER_READ,
    needs=InNamespace("revert-job", of=Target("job", "job_id")), http="GET /v1/encamp/job/{job_id}/revert-plan")
JOB_STABLE = Operation(
    "Job.Stable", JobStableRequest, Empty, Kind.WRITE,
    needs=InNamespace("stable-job", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/stable")
JOB_TAG = Operation(
    "Job.TagVersion", JobTagRequest, JobTagResponse, Kind.WRITE,
    needs=InNamespace("tag-job-version", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/versions/{name}/tag")
DEPLOYMENT_LIST = Operation(
    "Deployment.List", DeploymentListRequest, DeploymentListResponse, Kind.READ,
    needs=Filtered("read-job"), http="GET /v1/deployments")
DEPLOYMENT_GET = Operation(
    "Deployment.GetDeployment", IdQuery, DeploymentResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("deployment")), http="GET /v1/deployment/{id}")
DEPLOYMENT_ALLOCS = Operation(
    "Deployment.Allocations", IdQuery, AllocListResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("deployment")), http="GET /v1/deployment/allocations/{id}")
DEPLOYMENT_PROMOTE = Operation(
    "Deployment.Promote", DeploymentPromoteRequest, DeploymentUpdateResponse, Kind.WRITE,
    needs=InNamespace("promote-deployment", of=Target("deployment", "deployment_id")),
    http="PUT /v1/deployment/promote/{deployment_id}")
DEPLOYMENT_PAUSE = Operation(
    "Deployment.Pause", DeploymentPauseRequest, DeploymentUpdateResponse, Kind.WRITE,
    needs=InNamespace("pause-deployment", of=Target("deployment", "deployment_id")),
    http="PUT /v1/deployment/pause/{deployment_id}")
DEPLOYMENT_FAIL = Operation(
    "Deployment.Fail", DeploymentFailRequest, DeploymentUpdateResponse, Kind.WRITE,
    needs=InNamespace("fail-deployment", of=Target("deployment", "deployment_id")),
    http="PUT /v1/deployment/fail/{deployment_id}")
DEPLOYMENT_HEALTH = Operation(
    "Deployment.SetAllocHealth", DeploymentHealthRequest, DeploymentUpdateResponse, Kind.WRITE,
    needs=InNamespace("set-alloc-health-deployment", of=Target("deployment", "deployment_id")),
    http="PUT /v1/deployment/allocation-health/{deployment_id}")
