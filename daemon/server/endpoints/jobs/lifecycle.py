"""Job.*: register, plan, stop, read."""

import asyncio
from contextlib import suppress
from itertools import pairwise

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.model.alloc import DesiredTransition
from daemon.model.enums import JobType, Trigger
from daemon.model.errors import InvalidInput, NotFound, NotLeader
from daemon.model.job import Job, JobSource
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.encrypted_env import has_encrypted_env, value_keys
from daemon.model.releases.env_overrides import WaitingEnv
from daemon.model.runs.job_kinds import is_parent
from daemon.model.scheduling.rebalance import REPAIR_ADVICE
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.auth.plain_values import is_hidden, visible_diff
from daemon.server.controllers.ingress.admission import replaced_jobs
from daemon.server.controllers.ingress.status import Status
from daemon.server.controllers.launches.periodic import next_ns
from daemon.server.controllers.volumes.policies import with_policies
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.endpoints.jobs.dry_run import DryRunner
from daemon.server.endpoints.jobs.project_files import with_files
from daemon.server.endpoints.jobs.releases import note_of
from daemon.server.endpoints.jobs.rollouts import RolloutEndpoints
from daemon.server.places import require_priority
from daemon.server.queries import namespace_of
from daemon.server.submission import Purpose
from daemon.state.changes import Changes, JobRegistered
from daemon.state.commands import (
    AllocTransition,
    Collect,
    EvalsUpsert,
    JobDeregister,
    JobRegister,
    WaitingEnvPut,
)
from daemon.state.job_versions import same_spec
lazy from daemon.jobspec.diff import annotate, diff_jobs
lazy from daemon.server.endpoints.jobs.outlook import colocated_on, planned_volumes
lazy from daemon.server.why.job import why, with_namespace_in_commands
lazy from daemon.server.why.overtaking import with_overtakers
lazy from daemon.server.why.traffic import with_maintenance, with_proxies, with_routes

SOURCE_BYTES_MAX = 1_000_000

#: the longest time that the response to a purge waits for the job's tasks.
PURGE_WAIT_S = 5.0


class JobEndpoints(Endpoints):
    """Handlers of Job.*."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        self._dry_runner = DryRunner(parts.context, parts.leader)
        self.rollouts = RolloutEndpoints(parts, self._prepare)

    # ---- writes ----

    @handles(api.JOB_REGISTER)
    async def register(self, request: api.JobRegisterRequest, call: Call) -> api.JobRegisterResponse:
        """Create or change a job, and ask for its evaluation."""
        if request.job.multiregion is not None:
            return await self.rollouts.register(request, call)
        enclosure = request.job.enclosure or Enclosure()
        files = enclosure.files
        if enclosure.has_values or files is not None:
            await self._tokens.need_key()
        if any(group.postgres for group in request.job.task_groups):
            # the job is admitted again afterwards, because the state changes while nodes are asked
            await self._parts.disks.require_fit(self._prepare(request, call)[0])
        job, source, warnings = self._prepare(request, call)
        values = self._values.sealed(job, enclosure) if enclosure.has_values else ()
        if files is not None:
            job, of_files = with_files(self._context, self._values, job, files)
            values += of_files
        # a periodic or parameterized job is launched, never run itself
        evaluation = (
            None
            if is_parent(job)
            else self._context.evaluation(job, Trigger.JOB_REGISTER, priority=request.eval_priority)
        )
        policies = enclosure.release.backup_policies if enclosure.release is not None else {}
        changes = await self._context.propose(
            JobRegister(
                time_ns=self._context.clock.now_ns(),
                job=job,
                source=source,
                values=values if has_encrypted_env(job) or value_keys([job]) else None,
                evaluation=evaluation,
                enforce_index=request.job_modify_index if request.enforce_index else None,
                next_launch_ns=next_ns(job, None, self._context.clock.wall_ns()),
                replaces=replaced_jobs(request),
                note=note_of(self._context.state, job, enclosure.release, self._context.name_of(call)),
                volumes=with_policies(self._context, job.namespace, policies, call),
            )
        )
        return register_response(changes, warnings)

    def _prepare(
        self, request: api.JobRegisterRequest, call: Call
    ) -> tuple[Job, JobSource | None, tuple[str, ...]]:
        """The job and the source to store, and warnings. Raises what the submission is refused for."""
        self._context.admit_new_work("the job")
        admitted = self._admission.admit(Purpose.REGISTER, request, call)
        job = admitted.job
        source = request.submission
        if source is None:
            return job, None, admitted.warnings
        keeps_counts = request.preserve_counts or request.uncounted or job.has_targets
        if keeps_counts:
            # the stored counts may differ from those in the job file, so the source records the latter
            assert admitted.written is not None
            source = source.recounted(admitted.written, job)
        if len(source.source) + len(source.variables_text) > SOURCE_BYTES_MAX:
            return job, None, (*admitted.warnings, "the job file is larger than 1 MB; its text is not kept")
        return job, source, admitted.warnings

    @handles(api.JOB_PARSE)
    async def parse(self, request: api.Query, call: Call) -> api.Empty:
        """Do nothing. The HTTP process parses the file itself, and calls this only to have its caller authorized."""
        return api.Empty()

    @handles(api.JOB_VALIDATE)
    async def validate(self, request: api.JobValidateRequest, call: Call) -> api.JobValidateResponse:
        """What Register would say, without writing."""
        try:
            self._admission.admit(Purpose.VALIDATE, request, call)
        except InvalidInput as error:
            return api.JobValidateResponse(
                validation_errors=tuple(error.details.get("problems", [error.message]))
            )
        return api.JobValidateResponse(index=self._context.state.index)

    @handles(api.JOB_PLAN)
    async def plan(self, request: api.JobPlanRequest, call: Call) -> api.JobPlanResponse:
        """What Register would do: the diff, and the scheduler's plan, nothing written."""
        purpose = Purpose.DIFF if request.only_diff else Purpose.PLAN
        admitted = self._admission.admit(purpose, request, call)
        job = admitted.job
        state = self._context.state
        before = state.job(job.namespace, job.id)
        if request.only_diff:
            is_same = before is not None and same_spec(before, job)
            diff = None if is_same else await in_thread(diff_jobs, before, job)
            return api.JobPlanResponse(
                index=state.index,
                diff=diff and visible_diff(diff, before, job, call.rights, state),
                job_modify_index=before.job_modify_index if before else 0,
                warnings=admitted.warnings,
            )
        await self._parts.disks.require_fit(job)
        new_volumes = (
            planned_volumes(state, job, request.new_volumes, request.new_volumes_node_id)
            if request.new_volumes
            else ()
        )
        # with thousands of groups this takes seconds, and the event loop of a leader must not block for so long
        comparing = asyncio.ensure_future(in_thread(diff_jobs, before, job)) if request.diff else None
        try:
            attempt, explanations = await self._dry_runner.run(job, new_volumes)
            has_outlook = job.uses_private_network and job.type is JobType.SERVICE
            outlook = await self._dry_runner.outlook(job, new_volumes) if has_outlook else ()
            failed = attempt.evaluation.failed_tg_allocs
            # the dry run of a parent job plans one launch; do not show that as a change if the job is the same
            is_unchanged_parent = is_parent(job) and before is not None and same_spec(before, job)
            annotations = {} if is_unchanged_parent else attempt.plan.annotations
            diff = annotate(await comparing, before, job, annotations) if comparing is not None else None
        finally:
            if comparing is not None:
                await asyncio.wait([comparing])
        return api.JobPlanResponse(
            index=state.index,
            diff=diff and visible_diff(diff, before, job, call.rights, state),
            annotations=annotations,
            failed_tg_allocs=failed,
            explanations=explanations,
            warnings=admitted.warnings,
            node_pool=job.node_pool,
            outlook=outlook,
            node_name=colocated_on(job, attempt.plan),
            job_modify_index=before.job_modify_index if before is not None else 0,
            next_periodic_launch_ns=next_ns(job, None, self._context.clock.wall_ns()),
        )

    @handles(api.JOB_DEREGISTER)
    async def deregister(self, request: api.JobDeregisterRequest, call: Call) -> api.EvalIdResponse:
        """Stop a job. An unknown job is no error."""
        self._context.admit("the stop", stopping=True)
        namespace = namespace_of(request.namespace)
        require_priority(self._context, namespace, request.eval_priority, "Eval priority")
        if request.purge:
            call.require("purge-job", namespace)
            # before other regions are asked to purge it
            if refusal := self._context.state.releases(namespace, request.id).purge_refusal:
                raise refusal
        await self.rollouts.stop(request, call)
        job = self._context.state.job(namespace, require(request.id, "a job id"))
        if job is None:
            purged_index = await self._purge_collected(namespace, request.id) if request.purge else 0
            return api.EvalIdResponse(index=self._context.state.index, job_modify_index=purged_index)
        evaluation = (
            None
            if is_parent(job)
            else self._context.evaluation(job, Trigger.JOB_DEREGISTER, priority=request.eval_priority)
        )
        changes = await self._context.propose(
            JobDeregister(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace,
                job_id=job.id,
                submitted_by=self._context.who(call),
                user_name=self._context.name_of(call),
                purge=request.purge,
                evaluation=evaluation,
                no_shutdown_delay=request.no_shutdown_delay,
                enforce_index=request.job_modify_index,
            )
        )
        if request.purge:
            await self._await_purge(job.key, min(PURGE_WAIT_S, call.timeout_s / 2))
        return api.EvalIdResponse(
            index=changes.index,
            eval_id=evaluation.id if evaluation is not None else "",
            eval_create_index=changes.index if evaluation is not None else 0,
            job_modify_index=changes.result_as(JobRegistered).job_modify_index,
        )

    async def _purge_collected(self, namespace: str, job_id: str) -> int:
        """Purge the logs and failures of a job that is not stored, and the values of one that never was. Returns the
        index; 0: it had none."""
        index = 0
        waiting = self._context.state.table("waiting_env").get((namespace, job_id))
        if waiting is not None and waiting.purged is None:
            emptied = WaitingEnv(namespace=namespace, job_id=job_id)
            changes = await self._context.propose(
                WaitingEnvPut(time_ns=self._context.clock.now_ns(), row=emptied)
            )
            index = changes.index
        logs = self._context.state.logs_of(namespace, job_id)
        if logs is None or not logs.nodes:
            return index
        command = Collect(time_ns=self._context.clock.now_ns(), purged_logs=((namespace, job_id),))
        return (await self._context.propose(command)).index

    async def _await_purge(self, key: tuple[str, str], limit_s: float) -> None:
        """Wait up to `limit_s` for a purge to finish, because callers expect the job to be gone afterwards."""
        context = self._context
        until_s = context.clock.mono_s() + limit_s
        while key in context.state.table("purges") and (left_s := until_s - context.clock.mono_s()) > 0:
            await context.waiters.wait(("jobs",), left_s)

    @handles(api.JOB_EVALUATE)
    async def evaluate(self, request: api.JobEvaluateRequest, call: Call) -> api.EvalIdResponse:
        """A new evaluation; with force_reschedule failed allocations are replaced now."""
        self._context.admit("the evaluation")
        job: Job = call.target
        if is_parent(job):
            what = "periodic" if job.periodic is not None else "parameterized"
            raise InvalidInput(f"job {job.id!r} is {what}: only its launches have evaluations")
        evaluation = self._context.evaluation(job, Trigger.JOB_REGISTER)
        now = self._context.clock.now_ns()
        failed = [
            alloc.id
            for alloc in self._context.state.allocs_by_job(job.namespace, job.id)
            if alloc.client_status == "failed" and not alloc.next_allocation
        ]
        if request.force_reschedule and failed:
            transition = DesiredTransition(force_reschedule=True)
            changes = await self._context.propose(
                AllocTransition(
                    time_ns=now, transitions=dict.fromkeys(failed, transition), evaluations=(evaluation,)
                )
            )
        else:
            changes = await self._context.propose(EvalsUpsert(time_ns=now, evaluations=(evaluation,)))
        return api.EvalIdResponse(
            index=changes.index,
            eval_id=evaluation.id,
            eval_create_index=changes.index,
            job_modify_index=job.job_modify_index,
        )

    # ---- reads ----

    @handles(api.JOB_VERSIONS)
    async def versions(self, request: api.IdQuery, call: Call) -> api.JobVersionsResponse:
        """All versions kept, newest first, with what each changed."""
        job: Job = call.target
        versions = tuple(self._context.state.job_versions(job.namespace, job.id))
        diffs = tuple(diff_jobs(older, newer) for newer, older in pairwise(versions))
        return api.JobVersionsResponse(index=job.modify_index, versions=versions, diffs=diffs)

    @handles(api.JOB_SOURCE)
    async def source(self, request: api.JobSourceRequest, call: Call) -> api.JobSourceResponse:
        """The text that a version was made from."""
        job: Job = call.target
        version = job.version if request.version < 0 else request.version
        source = self._context.state.job_source(job.namespace, job.id, version)
        if source is None:
            raise NotFound(
                f"job source not found: version {version} of {job.id!r} was submitted without its text"
            )
        kept = self._context.state.job_version(*job.key, version) or job
        if is_hidden(kept, call.rights, self._context.state):
            raise NotFound(
                f"job source not found: that of version {version} of {job.id!r} may have private values, so only "
                "those who may submit the job can read it"
            )
        return api.JobSourceResponse(index=job.modify_index, submission=source, version=version)

    @handles(api.JOB_WHY)
    async def why(self, request: api.IdQuery, call: Call) -> api.JobWhyResponse:
        """Say in plain words why the job does not run as it should."""
        quotes = call.rights.has("read-logs", call.target.namespace)
        current = None
        with suppress(NotLeader):
            current = self._leader().evaluation.with_current_reasons
        answer = why(
            self._context.state, call.target, self._context.clock.now_ns(), quotes=quotes, current=current
        )
        with suppress(NotLeader):
            answer = with_overtakers(
                answer,
                self._context.state,
                self._leader().evaluation.tracker.fleet,
                call.target,
                self._context.clock.now_ns(),
                may_read=lambda namespace: call.rights.has("read-job", namespace),
            )
        if call.target.has_targets and self._context.is_leader():
            status = self._leader().autoscaler.status
            groups = (replace(each, autoscaling=status(call.target, each.group)) for each in answer.groups)
            answer = replace(answer, groups=tuple(groups))
        if call.target.claims and self._context.is_leader():
            routes = Status(self._context.state, self._leader().routes, self._context.clock.wall_ns())
            answer = with_routes(answer, routes.of_job(call.target))
            answer = replace(answer, waits=(*answer.waits, *routes.awaited_responses(call.target)))
        with suppress(NotLeader):
            answer = self._with_waits_and_notes(answer, call.target)
        answer = with_maintenance(answer, self._context.state, call.target)
        answer = await with_proxies(answer, self._context.state, call.target, self._to_node)
        return with_namespace_in_commands(answer, call.target.namespace)

    def _with_waits_and_notes(self, answer: api.JobWhyResponse, job: Job) -> api.JobWhyResponse:
        leader = self._leader()
        now_ns = self._context.clock.now_ns()
        waits = (wait.describe(self._context.state, now_ns) for wait in leader.waits.of_job(job, now_ns))
        notes = (
            f'The spread of group "{group}" is not met. {REPAIR_ADVICE}'
            for group in leader.rebalance.unmet_spreads(job, leader.evaluation.tracker.fleet)
        )
        return replace(answer, waits=(*waits, *answer.waits), notes=(*answer.notes, *notes))


def register_response(changes: Changes, warnings: tuple[str, ...]) -> api.JobRegisterResponse:
    """The answer to a request that has stored a version of a job."""
    registered = changes.result_as(JobRegistered)
    return api.JobRegisterResponse(
        index=changes.index,
        eval_id=registered.eval_id,
        eval_create_index=changes.index if registered.eval_id else 0,
        job_modify_index=registered.job_modify_index,
        version=registered.version,
        warnings=warnings,
    )
