"""Job.Revert, Job.Stable and Job.TagVersion: actions on the versions of a job."""

import shlex

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.api.consequences import kept_values_warning
from daemon.health.job_health import reverted_deployment
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.encrypted_env import changed_names, encrypted_names, has_encrypted_env
from daemon.model.runs.job_kinds import is_parent
from daemon.model.wording import some_names
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.context import ServerContext
from daemon.server.controllers.deployments.rollback import data_under_other_image
from daemon.server.controllers.launches.periodic import next_ns
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.jobs.admission import JobAdmission
from daemon.server.endpoints.jobs.lifecycle import register_response
from daemon.server.submission import Purpose
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobRegister, JobStable, JobTag
from daemon.state.job_versions import same_release, same_spec, with_current_counts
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


def _kept_values(current: Job, version: Job, restored: Job) -> list[str]:
    """The names whose values a revert does not restore. Raises: Conflict, if it would restore nothing else."""
    names = changed_names(version, restored)
    if names and same_spec(restored, current):
        raise Conflict(
            f"nothing was changed: version {version.version} differs from the current one only in the encrypted "
            f"values {some_names(names)}, which a revert keeps. "
            f"Set them with `encamp env set {shlex.quote(current.id)}`"
        )
    return names


def revert_entry(
    context: ServerContext, admission: JobAdmission, request: api.JobRevertRequest, call: Call
) -> tuple[JobRegister, tuple[str, ...]]:
    """The log entry that registers an earlier version again, and warnings. Raises: EncampError."""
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
    if request.job_version == job.version and not job.stop:
        raise InvalidInput(f"job {job.id!r} is at version {job.version} already", reason="current_version")
    state = context.state
    version = written = _kept_version(state, job, request.job_version)
    if request.preserve_counts:
        version = _with_counts_of(job, version)
    again, _, warnings = admission.admit(Purpose.REVERT, api.JobRequest(job=version), call)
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
    )
    return entry, warnings


async def _plan(current: Job, version: Job, restored: Job, kept_values: list[str]) -> api.RollbackPlan:
    return api.RollbackPlan(
        job=restored,
        submit_time_ns=version.submit_time_ns,
        current_version=current.version,
        diff=await in_thread(diff_jobs, current, restored),
        kept_values=tuple(kept_values),
        data_at_risk=tuple(data_under_other_image(current, restored)),
    )


class VersionEndpoints(Endpoints):
    """Handlers of the actions on versions."""

    @handles(api.JOB_REVERT)
    async def revert(self, request: api.JobRevertRequest, call: Call) -> api.JobRegisterResponse:
        """Register an earlier version's spec as a new version. One that was stable needs no canaries."""
        entry, warnings = revert_entry(self._context, self._admission, request, call)
        version = _kept_version(self._context.state, call.target, request.job_version)
        if names := _kept_values(call.target, version, entry.job):
            warnings += (kept_values_warning(names),)
        changes = await self._context.propose(entry)
        return register_response(changes, warnings)

    @handles(api.JOB_REVERT_PLAN)
    async def plan_revert(self, request: api.RevertPlanRequest, call: Call) -> api.RollbackPlan:
        current: Job = call.target
        version = _kept_version(self._context.state, current, request.job_version)
        restored = self._admission.admit(Purpose.REVERT, api.JobRequest(job=version), call).job
        return await _plan(current, version, restored, _kept_values(current, version, restored))

    @handles(api.JOB_ROLLBACK_PLAN)
    async def plan_rollback(self, request: api.IdQuery, call: Call) -> api.RollbackPlan:
        """Versions are compared as a revert would restore them, since it keeps some things as they are now."""
        call.require("revert-job", call.target.namespace)
        current, *older = self._context.state.job_versions(*call.target.key)
        running = replace(current, stop=False)
        quoted = shlex.quote(current.id)
        changed_values: list[str] = []
        for version in older:
            if not version.stable or version.stop or same_release(version, running):
                continue
            wish = api.JobRequest(job=_with_counts_of(current, version))
            restored = self._admission.admit(Purpose.REVERT, wish, call).job
            kept_values = changed_names(version, restored)
            if same_release(restored, running):
                changed_values = changed_values or kept_values
            elif changed_values:
                # whether the values or the code before them are at fault, only the user knows
                raise Conflict(
                    f"{_only_values(current, changed_values)}. To return to the code before that, with the current "
                    f"values, run `encamp job revert {quoted} {version.version}`"
                )
            else:
                failed = reverted_deployment(self._context.state, current)
                plan = await _plan(current, version, restored, kept_values)
                return replace(plan, failed_version=failed.job_version if failed is not None else -1)
        if changed_values:
            raise Conflict(_only_values(current, changed_values))
        raise Conflict(
            f'job "{current.id}" has no earlier stable version that differs from this one in more than its counts; '
            f"`encamp job history {quoted}` lists the versions"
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


def _only_values(job: Job, names: list[str]) -> str:
    return (
        f'the last release of "{job.id}" has changed only {some_names(names)}, and a rollback keeps encrypted values; '
        "correct them in their file and deploy again, or use `encamp env set`"
    )
