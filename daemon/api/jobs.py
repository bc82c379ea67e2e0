"""Messages about jobs. Pure."""

from typing import Any, ClassVar

from daemon.api.access import InNamespace, OnVariable, Target
from daemon.api.base import Answer, Empty, EvalIdResponse, IdQuery, Query, Write
from daemon.api.job_list import JobChildren
from daemon.api.operation import Kind, Operation
from daemon.jobspec.difftypes import JobDiff
from daemon.model.base import Wire
from daemon.model.job import Job, JobSource
from daemon.model.monitoring.failure import Failure
from daemon.model.releases.project_files import ProjectFiles
from daemon.model.runs.launch import Launches
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.outlook import GroupOutlook
from daemon.model.scheduling.scaling import ScalingEvent
from daemon.model.summary import GroupSummary
lazy from daemon.model.security.variable import JOBS


class JobRequest(Write, frozen=True, kw_only=True):
    """Base of the requests that submit a job."""

    job: Job
    #: it has come as Nomad's JSON, in which inherited values and those that a file sets look the same.
    is_spelled_out: bool = False
    #: the client does not know the fields that only encamp has, so those of the stored job remain.
    keep_own_fields: bool = False
    #: the groups that keep their current counts.
    uncounted: tuple[str, ...] = ()
    #: jobs of its namespace that will be removed, and whose routes it may claim.
    replaces: tuple[str, ...] = ()
    #: for the HTTP API, whose jobs have no enclosure: as in `Enclosure`.
    unset: tuple[str, ...] = ()

    newer: ClassVar[dict[str, int]] = {"unset": 7}


class JobRegisterRequest(JobRequest, frozen=True, kw_only=True):
    """Create or change a job."""

    submission: JobSource | None = None
    enforce_index: bool = False
    job_modify_index: int = 0
    eval_priority: int = 0
    #: keep the current counts of the groups.
    preserve_counts: bool = False
    #: keep the current resources of the tasks.
    preserve_resources: bool = False


class JobRegisterResponse(Answer, frozen=True, kw_only=True):
    """`eval_id` is the evaluation to follow."""

    eval_id: str = ""
    eval_create_index: int = 0
    job_modify_index: int = 0
    version: int = 0
    warnings: tuple[str, ...] = ()
    #: for a multiregion job, instead of an evaluation and a version: each region registers it in its turn.
    rollout_id: str = ""


class JobValidateRequest(JobRequest, frozen=True, kw_only=True):
    """Check a job in the same way as Register."""


class JobValidateResponse(Answer, frozen=True, kw_only=True):
    """The job would be accepted when `validation_errors` is empty."""

    validation_errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


class JobPlanRequest(JobRequest, frozen=True, kw_only=True):
    """Dry run of Register."""

    diff: bool = True
    #: check the job, but do not run the scheduler. The answer has no diff if the job is unchanged.
    only_diff: bool = False
    #: for a colocated job, or one in the private network: the volumes that its submission would create first.
    new_volumes: tuple[str, ...] = ()
    #: "": the servers would choose their node.
    new_volumes_node_id: str = ""


class JobPlanResponse(Answer, frozen=True, kw_only=True):
    """The changes of the job, and what the scheduler would do."""

    diff: JobDiff | None = None
    annotations: dict[str, GroupAnnotation] = {}
    failed_tg_allocs: dict[str, AllocMetric] = {}
    explanations: dict[str, tuple[str, ...]] = {}
    job_modify_index: int = 0
    warnings: tuple[str, ...] = ()
    next_periodic_launch_ns: int = 0
    node_pool: str = ""
    #: only for a job in the private network.
    outlook: tuple[GroupOutlook, ...] = ()
    #: only for a colocated job: the name of the node that gets its new allocations.
    node_name: str = ""


class JobAvailability(Wire, frozen=True, kw_only=True):
    """Instances, without canaries. `expected`: those that planned work is stopping or starting in time."""

    wanted: int = 0
    available: int = 0
    expected: int = 0


class RunStub(Wire, frozen=True, kw_only=True):
    """A run of a job's group. `submit_time_ns`: the time of day."""

    job_id: str
    group: str
    is_scheduled: bool = False
    command: tuple[str, ...] = ()
    submit_time_ns: int = 0
    #: a value of JobStatus.
    status: str = ""
    #: once it has ended: complete, failed or stopped.
    outcome: str = ""


class JobResponse(Answer, frozen=True, kw_only=True):
    """One job with the summary of its groups. A periodic or parameterized job also has its launches and children."""

    job: Job
    summary: dict[str, GroupSummary] = {}
    launches: Launches | None = None
    next_launch_ns: int = 0
    children: JobChildren | None = None
    #: as in JobStub.
    health: str = ""
    #: what is wrong, or why the job was reverted automatically.
    health_description: str = ""
    #: the two facts from which the health follows. `phase` is a value of JobPhase.
    availability: JobAvailability | None = None
    phase: str = ""
    #: without output.
    failures: tuple[Failure, ...] = ()
    #: for each group with a schedule, its next and its last runs.
    schedules: tuple[Launches, ...] = ()
    #: the runs that have not ended, and the latest detached ones; the newest first.
    runs: tuple[RunStub, ...] = ()
    #: its routes show a page, except to the clients in these networks.
    in_maintenance: bool = False
    maintenance_allow: tuple[str, ...] = ()


class JobVersionsResponse(Answer, frozen=True, kw_only=True):
    """Newest first. `diffs[i]` is the change from `versions[i + 1]` to `versions[i]`."""

    versions: tuple[Job, ...] = ()
    diffs: tuple[JobDiff, ...] = ()


class JobFilesRequest(Write, frozen=True, kw_only=True):
    """The Compose files of a version; -1: the latest. It is a write so that the audit log has it."""

    id: str
    version: int = -1

    @property
    def path(self) -> str:
        """That of the job's variable, which the caller must be able to read."""
        return f"{JOBS}/{self.id}"


class JobFilesResponse(Answer, frozen=True, kw_only=True):
    """The Compose files and env files of one version, in clear."""

    version: int
    files: ProjectFiles


class JobSourceRequest(Query, frozen=True, kw_only=True):
    """Ask for the source text of one version (-1: the latest)."""

    id: str
    version: int = -1


class JobSourceResponse(Answer, frozen=True, kw_only=True):
    """The source text as the user submitted it."""

    submission: JobSource
    version: int = 0


class SourceComparison(Answer, frozen=True, kw_only=True):
    """Whether a job differs from the text that the servers keep of it."""

    #: for people; "": it does not.
    warning: str = ""
    #: what running the text would change, if it can be evaluated.
    fields: tuple[str, ...] = ()


class JobDeregisterRequest(Write, frozen=True, kw_only=True):
    """Stop a job. `purge` also removes it from the state."""

    id: str
    purge: bool = False
    eval_priority: int = 0
    no_shutdown_delay: bool = False
    #: in all regions of its multiregion block.
    global_: bool = False
    #: refuse it unless the job has this one.
    job_modify_index: int | None = None

    newer: ClassVar[dict[str, int]] = {"job_modify_index": 7}


class JobEvaluateRequest(Write, frozen=True, kw_only=True):
    """Create a new evaluation. `force_reschedule` replaces failed allocations now."""

    id: str
    force_reschedule: bool = False


class JobScaleRequest(Write, frozen=True, kw_only=True):
    """Change the count of a group ("": the only group). Without `count` the message is only recorded."""

    job_id: str
    group: str = ""
    count: int | None = None
    message: str = ""
    error: bool = False
    meta: dict[str, str] = {}
    #: further metadata, whose values are not text.
    data: dict[str, Any] = {}
    #: unless it is 0, the job must still have this index.
    job_modify_index: int = 0


class JobScaleResponse(Answer, frozen=True, kw_only=True):
    """`eval_id` is empty when nothing was changed."""

    eval_id: str = ""
    eval_create_index: int = 0
    job_modify_index: int = 0
    version: int = 0
    warnings: tuple[str, ...] = ()


class GroupScale(Wire, frozen=True, kw_only=True):
    """How many allocations of a group have not ended, and how many of those are in each state."""

    placed: int = 0
    running: int = 0
    healthy: int = 0
    unhealthy: int = 0


class JobScaleStatusResponse(Answer, frozen=True, kw_only=True):
    """Counts of the groups, and their last scaling events, newest first."""

    job_id: str
    namespace: str
    counts: dict[str, int] = {}
    events: dict[str, tuple[ScalingEvent, ...]] = {}
    groups: dict[str, GroupScale] = {}
    job_stopped: bool = False
    job_create_index: int = 0
    job_modify_index: int = 0


class JobDispatchRequest(Write, frozen=True, kw_only=True):
    """Launch a parameterized job. A repeated `idempotency_token` returns the same child for as long as the state has
    that child."""

    job_id: str
    payload: bytes = b""
    meta: dict[str, str] = {}
    id_prefix_template: str = ""
    idempotency_token: str = ""
    priority: int = 0


class JobDispatchResponse(Answer, frozen=True, kw_only=True):
    """`eval_id` is empty when the child is itself periodic. `existing`: an earlier dispatch with this token created the
    child."""

    dispatched_job_id: str
    eval_id: str = ""
    eval_create_index: int = 0
    job_create_index: int = 0
    existing: bool = False


class PeriodicForceRequest(Write, frozen=True, kw_only=True):
    """Launch a periodic job now, regardless of its schedule and of `prohibit_overlap`."""

    job_id: str
    #: instead of the job, run this group, which has a schedule.
    group: str = ""


class PeriodicForceResponse(Answer, frozen=True, kw_only=True):
    """The child. `existing`: another launch in the same second had created it already."""

    job_id: str
    eval_id: str = ""
    eval_create_index: int = 0
    existing: bool = False


class GroupWhy(Wire, frozen=True, kw_only=True):
    """Why a group does not run as requested. `lines` are plain sentences, the most important first."""

    group: str
    desired: int = 0
    running: int = 0
    missing: int = 0
    #: of `running`: those that run in addition to the desired ones until they are promoted.
    canaries: int = 0
    #: of `running`: those of the newest version that are not known to meet the `update` block's conditions now.
    #: For a system job, also older ones whose state is in doubt.
    unavailable: int = 0
    lines: tuple[str, ...] = ()
    metric: AllocMetric | None = None
    #: the unmet `depends_on` that holds it back, then what that waits for, down to the first cause.
    waits_for: tuple[str, ...] = ()
    #: why it has given up waiting, and will not run.
    abandoned: str = ""
    #: its metrics, and what holds its count. Only the leader knows.
    autoscaling: str = ""
    #: it runs to its end in each deployment, as a migration does. `desired` is 0 in a version that does not repeat it.
    once: bool = False


class JobWhyResponse(Answer, frozen=True, kw_only=True):
    """The answer of `job why`. `ok`: everything that the job asks for is running."""

    id: str
    status: str
    ok: bool = False
    headline: str = ""
    groups: tuple[GroupWhy, ...] = ()
    blocked_eval: str = ""
    #: as in JobStub.
    health: str = ""
    #: without output.
    failures: tuple[Failure, ...] = ()
    next_launch_ns: int = 0
    #: what waits for a migration, the disruption budget or a first response, and advice. Only the leader knows all.
    waits: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


# fmt: off
JOB_REGISTER = Operation(
    "Job.Register", JobRegisterRequest, JobRegisterResponse, Kind.WRITE,
    needs=InNamespace("register-job", of=Target("submitted job", "job")), http="PUT /v1/jobs")
JOB_VALIDATE = Operation(
    "Job.Validate", JobValidateRequest, JobValidateResponse, Kind.LEADER_READ,
    needs=InNamespace("read-job", of=Target("submitted job", "job")), http="PUT /v1/validate/job")
JOB_PLAN = Operation(
    "Job.Plan", JobPlanRequest, JobPlanResponse, Kind.LEADER_READ,
    needs=InNamespace("plan-job", of=Target("submitted job", "job")), http="PUT /v1/job/{job.id}/plan")
JOB_GET = Operation(
    "Job.GetJob", IdQuery, JobResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/job/{id}")
JOB_SUMMARY = Operation(
    "Job.GetJobSummary", IdQuery, JobResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/job/{id}/summary")
#: only asks for the permission: the HTTP process parses the file.
JOB_PARSE = Operation(
    "Job.Parse", Query, Empty, Kind.LOCAL_READ, needs=InNamespace("parse-job"), http="PUT /v1/jobs/parse")
JOB_VERSIONS = Operation(
    "Job.GetJobVersions", IdQuery, JobVersionsResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/job/{id}/versions")
JOB_SOURCE = Operation(
    "Job.GetJobSubmission", JobSourceRequest, JobSourceResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/job/{id}/submission")
JOB_COMPARE_SOURCE = Operation(
    "Job.CompareSource", IdQuery, SourceComparison, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/encamp/job/{id}/source-comparison")
JOB_FILES = Operation(
    "Job.RevealFiles", JobFilesRequest, JobFilesResponse, Kind.IDEMPOTENT,
    needs=OnVariable("read-variables"), http="PUT /v1/job/{id}/files/reveal")
JOB_DEREGISTER = Operation(
    "Job.Deregister", JobDeregisterRequest, EvalIdResponse, Kind.WRITE,
    needs=InNamespace("deregister-job"), http="DELETE /v1/job/{id}")
JOB_EVALUATE = Operation(
    "Job.Evaluate", JobEvaluateRequest, EvalIdResponse, Kind.WRITE,
    needs=InNamespace("evaluate-job", of=Target("job")), http="PUT /v1/job/{id}/evaluate")
JOB_DISPATCH = Operation(
    "Job.Dispatch", JobDispatchRequest, JobDispatchResponse, Kind.WRITE,
    needs=InNamespace("dispatch-job", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/dispatch")
PERIODIC_FORCE = Operation(
    "Periodic.Force", PeriodicForceRequest, PeriodicForceResponse, Kind.WRITE,
    needs=InNamespace("force-periodic-job", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/periodic/force")
JOB_SCALE = Operation(
    "Job.Scale", JobScaleRequest, JobScaleResponse, Kind.WRITE,
    needs=InNamespace("scale-job", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/scale")
JOB_SCALE_STATUS = Operation(
    "Job.ScaleStatus", IdQuery, JobScaleStatusResponse, Kind.READ,
    needs=InNamespace("read-job-scaling", of=Target("job")), http="GET /v1/job/{id}/scale")
JOB_WHY = Operation(
    "Job.Why", IdQuery, JobWhyResponse, Kind.READ, needs=InNamespace("read-job", of=Target("job")),
    http="GET /v1/job/{id}/why")
