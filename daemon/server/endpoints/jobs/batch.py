"""Batch.*, Job.Retry, and the results that nodes send."""

import shlex

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import batch as api
from daemon.api.jobs import JobRequest
from daemon.api.uploads import BlobResponse, ServerReadBlobRequest
from daemon.jobspec.validate import errors, validate_job
from daemon.model.alloc import Allocation
from daemon.model.enums import JobType, Trigger
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.runs.job_kinds import is_parent
from daemon.model.storage.upload import TaskResult
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import own_alloc
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import namespace_of
from daemon.server.submission import Purpose
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobRetry, ResultPut
lazy from daemon.server.batch import retries
lazy from daemon.server.batch.job_file import job_file, job_id_for
lazy from daemon.server.batch.status import batch_status

#: one command retries no more launches, so that it ends within its deadline.
RETRIED_MAX = 500


class BatchEndpoints(Endpoints):
    """The handlers."""

    @handles(api.BATCH_JOB)
    async def job_file(self, request: api.BatchJobRequest, call: Call) -> api.BatchJobResponse:
        state = self._context.state
        name = namespace_of(request.namespace)
        namespace = state.scopes.namespace(name)
        if namespace is None:
            raise NotFound(f"there is no namespace {name!r}; `encamp namespace list` lists them")
        pool = request.node_pool or namespace.default_pool
        if not namespace.may_use(pool):
            raise InvalidInput(f'namespace "{name}" may not use the node pool "{pool}"')
        job_id = job_id_for(request, self._context.ids.new()[:6])
        if state.job(name, job_id) is not None:
            raise InvalidInput(
                f'there is a job "{job_id}" already; `encamp batch results {shlex.quote(job_id)}` follows it and '
                "fetches its results. For a new run, choose another name, or delete that job and its results with "
                f"`encamp job stop -purge {shlex.quote(job_id)}`"
            )
        text = await in_thread(job_file, request, job_id, namespace, list(state.nodes()))
        return api.BatchJobResponse(index=state.index, job_id=job_id, text=text)

    @handles(api.BATCH_STATUS)
    async def status(self, request: api.BatchStatusRequest, call: Call) -> api.BatchStatus:
        job: Job = call.target
        if job.type is not JobType.BATCH or is_parent(job):
            kind = "only launches other jobs" if is_parent(job) else f"is a {job.type} job"
            raise InvalidInput(f'job "{job.id}" {kind}; `encamp job status {shlex.quote(job.id)}` shows it')
        progress = self._leader().evaluation.progress.of(job)
        quotes = call.rights.has("read-logs", job.namespace)
        state, now_ns = self._context.state, self._context.clock.now_ns()
        status = batch_status(state, job, progress, request, now_ns, quotes=quotes)
        self._leader().alerts.unseen_runs.note_status(state, job, now_ns, is_over=status.is_over)
        return status

    @handles(api.JOB_RETRY)
    async def retry(self, request: api.JobRetryRequest, call: Call) -> api.JobRetryResponse:
        """Each job gets a new version. All of them are admitted before the first is stored."""
        context = self._context
        context.admit_new_work("the retry")
        target: Job = call.target
        if request.changes_job or target.stop:
            call.require("register-job", target.namespace)
        all_failed = retries.failed_jobs(context.state, target)
        failed = all_failed[:RETRIED_MAX]
        entries = [
            self._retry_entry(job, retries.changed(context.state, job, request), call) for job in failed
        ]
        entries += [self._retry_entry(job, job, call) for job in retries.later_steps(context.state, failed)]
        retried = []
        for entry in entries:
            registered = (await context.propose(entry)).result_as(JobRegistered)
            retried.append(
                api.RetriedJob(job_id=entry.job.id, version=registered.version, eval_id=registered.eval_id)
            )
        return api.JobRetryResponse(
            index=context.state.index, jobs=tuple(retried), left=len(all_failed) - len(failed)
        )

    def _retry_entry(self, job: Job, spec: Job, call: Call) -> JobRetry:
        as_submitted = replace(spec, payload=b"", dispatched=False)
        if spec is not job and (problems := errors(validate_job(as_submitted, check_config=None))):
            raise InvalidInput(f'job "{job.id}" was not retried: {problems[0].message}')
        again = self._admission.admit(Purpose.REVERT, JobRequest(job=spec), call).job
        again = retries.with_values_of_parent(self._context.state, again)
        return JobRetry(
            time_ns=self._context.clock.now_ns(),
            job=again,
            enforce_index=job.job_modify_index,
            keeps_source=spec is job,
            evaluation=self._context.evaluation(again, Trigger.JOB_REGISTER),
        )

    @handles(api.NODE_WRITE_RESULT)
    async def write_result(self, request: api.ResultWriteRequest, call: Call) -> api.ResultWriteResponse:
        context = self._context
        state = context.state
        alloc = own_alloc(state, request.node_id, request.secret_id, request.alloc_id)
        job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
        if job is None or not job.has_workspace:
            raise PermissionDenied(f"allocation {alloc.id} has no workspace")
        result = TaskResult(alloc_id=alloc.id, namespace=alloc.namespace, blob=request.piece.blob)
        if state.result(alloc.id) == result:
            return api.ResultWriteResponse(index=state.index, offset=result.blob.size)
        offset = await self._blobs.service().write_result(alloc.namespace, request.piece)
        if offset == result.blob.size:
            await context.propose(ResultPut(time_ns=context.clock.now_ns(), result=result))
        return api.ResultWriteResponse(index=state.index, offset=offset)

    @handles(api.RESULT_READ)
    async def read_result(self, request: api.ResultReadRequest, call: Call) -> BlobResponse:
        alloc: Allocation = call.target
        state = self._context.state
        result = state.result(alloc.id)
        if result is None:
            raise NotFound(f"allocation {alloc.id[:8]} has no result")
        asked = ServerReadBlobRequest(
            space=state.uploads.results_space(alloc.namespace),
            blob=result.blob,
            offset=request.offset,
            is_suspect=request.is_suspect,
        )
        return BlobResponse(data=await self._blobs.service().read_anywhere(asked))
