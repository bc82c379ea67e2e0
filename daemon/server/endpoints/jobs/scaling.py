"""Job.Scale, Job.ScaleStatus and Scaling.*: the counts of groups, and their scaling policies."""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.alloc import Allocation
from daemon.model.base import encode
from daemon.model.enums import ClientStatus, Trigger
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.runs.job_kinds import is_parent
from daemon.model.scheduling.scaling_policy import JobPolicy, policies_of
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.launches.periodic import next_ns
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import blocking, find_job, listed, page
from daemon.server.submission import Purpose
from daemon.server.why.reasons import current_deployment
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobScale

#: the state keeps the last events of every group.
EVENT_BYTES_MAX = 64 * 1024


class ScalingEndpoints(Endpoints):
    """Handlers of Job.Scale, Job.ScaleStatus and Node.ReportLoad."""

    @handles(api.JOB_SCALE)
    async def scale(self, request: api.JobScaleRequest, call: Call) -> api.JobScaleResponse:
        """Change the count of a group, or note something about its scaling."""
        job: Job = call.target
        name = request.group or _only_group(job)
        if len(encode((request.message, request.meta, request.data))) > EVENT_BYTES_MAX:
            raise InvalidInput(
                f"the message and the metadata of a scaling event may have {EVENT_BYTES_MAX} bytes"
            )
        evaluation = None
        deployment = current_deployment(self._context.state, job)
        if request.count is not None:
            if name in job.schedules:
                raise InvalidInput(
                    f'"{name}" runs by its schedule, and has no count; to pause it, deploy the job without it'
                )
            self._context.admit_new_work("the change of count")
            self._admission.admit(
                Purpose.SCALE, api.JobRequest(job=_with_count(job, name, request.count)), call
            )
            if not is_parent(job):
                evaluation = self._context.evaluation(job, Trigger.JOB_SCALING)
        changes = await self._context.propose(
            JobScale(
                submitted_by=self._context.who(call),
                user_name=self._context.name_of(call),
                time_ns=self._context.clock.now_ns(),
                namespace=job.namespace,
                job_id=job.id,
                group=name,
                count=request.count,
                message=request.message,
                error=request.error,
                meta=request.meta,
                data=request.data,
                enforce_index=request.job_modify_index,
                evaluation=evaluation,
                next_launch_ns=next_ns(
                    job, self._context.state.launches(*job.key), self._context.clock.wall_ns()
                ),
            )
        )
        result = changes.result_as(JobRegistered)
        warnings = []
        if result.changed and deployment is not None and not deployment.active:
            effect = "the new count deploys its specification again"
            if result.version == job.version:
                effect = "additional instances run the last stable version"
            warnings.append(
                f"the deployment of version {job.version} has failed, and {effect}; "
                "`encamp job revert` goes back to a version that worked"
            )
        return api.JobScaleResponse(
            warnings=tuple(warnings),
            index=changes.index,
            eval_id=result.eval_id,
            eval_create_index=changes.index if result.eval_id else 0,
            job_modify_index=result.job_modify_index,
            version=result.version,
        )

    @handles(api.NODE_REPORT_LOAD)
    async def report_load(self, request: api.ReportLoadRequest, call: Call) -> api.ReportLoadResponse:
        """Pass the load of a node's allocations to the autoscaler. Raises: NotFound, PermissionDenied."""
        authenticate(self._context.state, request.node_id, request.secret_id)
        return api.ReportLoadResponse(
            interval_s=self._leader().autoscaler.heard(request.node_id, request.loads)
        )

    @handles(api.JOB_SCALE_STATUS)
    async def status(self, request: api.IdQuery, call: Call) -> api.JobScaleStatusResponse:
        """The counts of a job's groups, and their scaling events, newest first."""
        state = self._context.state
        key = call.target.key

        def read() -> api.JobScaleStatusResponse:
            job = find_job(state, *key)
            row = state.scaling(*job.key)
            allocs = list(state.allocs_by_job(*key, brief=True))
            return api.JobScaleStatusResponse(
                index=max(
                    job.modify_index, row.modify_index if row else 0, *(each.modify_index for each in allocs)
                ),
                groups={group.name: _scale_of(group.name, allocs) for group in job.task_groups},
                job_stopped=job.stop,
                job_create_index=job.create_index,
                job_modify_index=job.job_modify_index,
                job_id=job.id,
                namespace=job.namespace,
                counts={group.name: group.count for group in job.task_groups},
                events=row.groups if row else {},
            )

        return await blocking(self._context, request, read, ("jobs", key), "scaling", "allocs")


def _with_count(job: Job, name: str, count: int) -> Job:
    groups = (replace(group, count=count) if group.name == name else group for group in job.task_groups)
    return replace(job, task_groups=tuple(groups))


def _scale_of(group: str, allocs: list[Allocation]) -> api.GroupScale:
    live = [each for each in allocs if each.task_group == group and not each.terminal]
    health = [each.deployment_status.healthy for each in live if each.deployment_status is not None]
    return api.GroupScale(
        placed=len(live),
        running=sum(each.client_status == ClientStatus.RUNNING for each in live),
        healthy=health.count(True),
        unhealthy=health.count(False),
    )


def _only_group(job: Job) -> str:
    if len(job.task_groups) != 1:
        names = ", ".join(group.name for group in job.task_groups)
        raise InvalidInput(f"job {job.id!r} has several groups: name one of {names}")
    return job.task_groups[0].name


class ScalingPolicyEndpoints(Endpoints):
    """Handlers of Scaling.*."""

    @handles(api.SCALING_POLICY_LIST)
    @blocks_on("jobs")
    def list(self, request: api.ScalingPolicyListRequest, call: Call) -> api.ScalingPolicyListResponse:
        """The policies of a namespace, or of all of them (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        jobs = (job for job in state.jobs() if request.job in ("", job.id) and is_listed(job.namespace))
        found = [
            each
            for job in jobs
            for each in policies_of(job)
            if each.type.startswith(request.type) and each.id.startswith(request.prefix)
        ]
        taken, token = page(sorted(found, key=lambda each: each.id), lambda each: each.id, request)
        index = max(state.table_index("jobs"), 1)
        return api.ScalingPolicyListResponse(index=index, policies=tuple(taken), next_token=token)

    @handles(api.SCALING_POLICY_GET)
    async def get(self, request: api.IdQuery, call: Call) -> api.ScalingPolicyResponse:
        """One policy. Raises: NotFound."""
        state = self._context.state
        is_listed = listed(request, call)
        first = _find((job for job in state.jobs() if is_listed(job.namespace)), request.id)
        key = first.namespace, first.target["Job"]

        def read() -> api.ScalingPolicyResponse:
            job = state.job(*key)
            policy = _find([job] if job is not None and is_listed(job.namespace) else [], request.id)
            return api.ScalingPolicyResponse(index=policy.modify_index, policy=policy)

        return await blocking(self._context, request, read, ("jobs", key))


def _find(jobs: Iterable[Job], id_: str) -> JobPolicy:
    found = next((each for job in jobs for each in policies_of(job) if each.id == id_), None)
    if found is None:
        raise NotFound(f"scaling policy not found: no `scaling` block of a job has the id {id_[:64]!r}")
    return found
