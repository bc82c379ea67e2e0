"""Job.Revert, Job.Stable and Job.TagVersion: actions on the versions of a job."""

from typing import NamedTuple

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.api.consequences import kept_values_warning, restored_values_warning
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.encrypted_env import changed_names, encrypted_names, has_encrypted_env
from daemon.model.releases.history import ReleaseNote
from daemon.model.runs.job_kinds import is_parent
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.context import ServerContext
from daemon.server.controllers.deployments.rollback import data_under_other_image
from daemon.server.controllers.launches.periodic import next_ns
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.jobs.admission import JobAdmission
from daemon.server.endpoints.jobs.lifecycle import register_response
from daemon.server.endpoints.jobs.rollbacks import rollback_target
from daemon.server.submission import Purpose, RevertWithValues
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobRegister, JobStable, JobTag
from daemon.state.job_versions import same_spec, with_current_counts
from daemon.state.state import State
lazy from daemon.jobspec.diff import diff_jobs

TAG_CHARS_MAX = 128


def _with_counts_of(current: Job, earlier: Job) -> Job:
    return with_current_counts(earlier, current, {group.name for group in earlier.task_groups})


def _kept_version(state: State, job: Job, number: int) -> Job:
    version = state.job_version(job.namespace, job.id, number)
    if version is None:
        known = ", ".join(str(kept.version) for kept in state.job_versions(job.namespace, job.id))
        raise NotFound(f"job version not found: job {job.id!r} has no version {number}; kept are {known}")
    return version


class Revert(NamedTuple):
    """`version`: as it was. `job`: as it would return. The others are as in `RollbackPlan`."""

    version: Job
    job: Job
    warnings: tuple[str, ...]
    kept_values: tuple[str, ...] = ()
    restored_values: tuple[str, ...] = ()


def _admitted(state: State, admission: JobAdmission, version: Job, call: Call, *, with_data: bool) -> Revert:
    """A revert keeps the current values, unless they are all that it is about."""
    current: Job = call.target
    job, _, warnings = admission.admit(Purpose.REVERT, api.JobRequest(job=version), call)
    names = tuple(changed_names(version, job))
    is_repeated = state.releases(*current.key).last_change.returns_to == version.version
    if not names or with_data or is_repeated or not same_spec(job, current):
        return Revert(version, job, warnings, kept_values=names)
    job, _, warnings = admission.admit(Purpose.REVERT, RevertWithValues(job=version), call)
    return Revert(version, job, warnings, restored_values=names)


def revert_entry(
    context: ServerContext, admission: JobAdmission, request: api.JobRevertRequest, call: Call
) -> tuple[JobRegister, Revert]:
    """The log entry that registers an earlier version again. Raises: EncampError."""
    context.admit_new_work("the job")
    job: Job = call.target
    prior = request.enforce_prior_version
    if prior is not None and prior != job.version:
        # programs match on "enforcing version"
        raise Conflict(
            f"enforcing version {prior}: job {job.id!r} is at version {job.version}",
            reason="other_version",
            version=job.version,
            enforced=prior,
        )
    with_data = isinstance(request, api.DataRevertRequest)
    if request.job_version == job.version and not (job.stop or with_data):
        raise InvalidInput(f"job {job.id!r} is at version {job.version} already", reason="current_version")
    state = context.state
    version = written = _kept_version(state, job, request.job_version)
    if request.preserve_counts:
        version = _with_counts_of(job, version)
    revert = _admitted(state, admission, version, call, with_data=with_data)
    again = revert.job
    source = state.job_source(job.namespace, job.id, version.version)
    if source is not None and request.preserve_counts:
        source = source.recounted(written, again)
    evaluation = None if is_parent(again) else context.evaluation(again, Trigger.JOB_REGISTER)
    if encrypted_names(again) != encrypted_names(version):
        # whoever submits that text again would lose variables that the revert has kept
        source = None
    entry = JobRegister(
        time_ns=again.submit_time_ns,
        job=again,
        source=source,
        values=() if has_encrypted_env(again) or again.files_id else None,
        evaluation=evaluation,
        enforce_index=job.job_modify_index,
        next_launch_ns=next_ns(again, None, context.clock.wall_ns()),
        note=ReleaseNote(returns_to=version.version, user_name=context.name_of(call))
        if state.feature_level >= JobRegister.newer["note"]
        else None,
    )
    return entry, revert


class VersionEndpoints(Endpoints):
    """Handlers of the actions on versions."""

    @handles(api.JOB_REVERT)
    async def revert(self, request: api.JobRevertRequest, call: Call) -> api.JobRegisterResponse:
        """Register an earlier version's spec as a new version. One that was stable needs no canaries."""
        entry, revert = revert_entry(self._context, self._admission, request, call)
        await self._parts.disks.require_fit(revert.job)
        warnings = revert.warnings
        if revert.kept_values:
            warnings += (kept_values_warning(revert.kept_values),)
        if revert.restored_values:
            warnings += (restored_values_warning(revert.restored_values),)
        changes = await self._context.propose(entry)
        return register_response(changes, warnings)

    @handles(api.JOB_REVERT_PLAN)
    async def plan_revert(self, request: api.RevertPlanRequest, call: Call) -> api.RollbackPlan:
        version = _kept_version(self._context.state, call.target, request.job_version)
        return await self._plan(version, call, with_data=request.with_data)

    @handles(api.JOB_ROLLBACK_PLAN)
    async def plan_rollback(self, request: api.RollbackPlanRequest, call: Call) -> api.RollbackPlan:
        """Raises Conflict with the reason `rolled_back`, if the last change was a rollback."""
        current: Job = call.target
        call.require("revert-job", current.namespace)
        version = rollback_target(self._context.state, current, with_data=request.with_data)
        return await self._plan(_with_counts_of(current, version), call, with_data=request.with_data)

    async def _plan(self, version: Job, call: Call, *, with_data: bool) -> api.RollbackPlan:
        current: Job = call.target
        revert = _admitted(self._context.state, self._admission, version, call, with_data=with_data)
        return api.RollbackPlan(
            job=revert.job,
            submit_time_ns=version.submit_time_ns,
            current_version=current.version,
            diff=await in_thread(diff_jobs, current, revert.job),
            kept_values=revert.kept_values,
            restored_values=revert.restored_values,
            data_at_risk=tuple(data_under_other_image(current, revert.job)),
        )

    @handles(api.JOB_STABLE)
    async def stable(self, request: api.JobStableRequest, call: Call) -> api.Empty:
        """Store whether a version is known to be good."""
        job: Job = call.target
        return await self._commit(
            JobStable(
                time_ns=self._context.clock.now_ns(),
                namespace=job.namespace,
                job_id=job.id,
                version=request.job_version,
                stable=request.stable,
            )
        )

    @handles(api.JOB_TAG)
    async def tag(self, request: api.JobTagRequest, call: Call) -> api.JobTagResponse:
        """Set or remove the tag of a version."""
        job: Job = call.target
        name = require(request.name.strip(), "a tag name")
        if len(name) > TAG_CHARS_MAX or not name.isprintable():
            raise InvalidInput(f"a tag name has at most {TAG_CHARS_MAX} characters, all of them printable")
        version = job.version if request.version is None else request.version
        if version < 0:
            raise InvalidInput(f"there is no version {version}")
        changes = await self._context.propose(
            JobTag(
                time_ns=self._context.clock.now_ns(),
                namespace=job.namespace,
                job_id=job.id,
                name=name,
                version=-1 if request.unset else version,
                description=request.description,
            )
        )
        tagged = changes.result_as(JobRegistered).version
        found = self._context.state.job_version(job.namespace, job.id, tagged)
        return api.JobTagResponse(
            index=changes.index, version=tagged, tag=found.version_tag if found else None
        )
