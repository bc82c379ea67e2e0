"""Job.RunOnce and Job.WithdrawRun: one-off runs."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.rpc.dispatch import Call, handles
from daemon.server.admission.value_ids import new_value_id
from daemon.server.auth.authorize import require_exec
from daemon.server.controllers.launches.one_off import check_request, chosen_task, enclosure_of, one_off_run
from daemon.server.endpoints.base import Endpoints
from daemon.server.places import marked, require_places
from daemon.state.changes import Launched
from daemon.state.commands import OneOffLaunch, RunsRemove


class RunEndpoints(Endpoints):
    """Handlers of Job.RunOnce and Job.WithdrawRun."""

    @handles(api.RUN_ONCE)
    async def run_once(self, request: api.RunOnceRequest, call: Call) -> api.RunOnceResponse:
        """Derive a run from the job's latest version, and ask for its evaluation."""
        context = self._context
        job: Job = call.target
        _, task = chosen_task(job, request)
        require_exec(task, job.namespace, call)
        if request.memory_mb > task.resources.memory_mb:
            call.require("register-job", job.namespace)
        context.admit_new_work("the run")
        check_request(job, request)
        if request.env:
            await self._tokens.need_key()
        now_ns = context.clock.now_ns()
        run = one_off_run(
            context.state,
            job,
            request,
            id_=f"{job.id}/once-{context.clock.wall_ns() // NS_PER_S}-{context.ids.new()[:8]}",
            env_ids={name: new_value_id(context) for name in request.env},
            now_ns=now_ns,
        )
        run = replace(run, submitted_by=context.who(call))
        if job.restricted is not None:
            run = marked(context.state, run)
        require_places(context.state, job, call.rights, "run")
        command = OneOffLaunch(
            time_ns=now_ns,
            run=run,
            evaluation=context.evaluation(run, Trigger.JOB_REGISTER),
            values=self._values.sealed(run, enclosure_of(request, task.name)),
        )
        changes = await context.propose(command)
        assert run.run is not None
        launched = changes.result_as(Launched)
        return api.RunOnceResponse(
            index=changes.index,
            job_id=launched.job_id,
            eval_id=launched.eval_id,
            task=task.name,
            exclusive_data=run.run.exclusive_data,
        )

    @handles(api.RUN_WITHDRAW)
    async def withdraw(self, request: api.RunWithdrawRequest, call: Call) -> api.Empty:
        """Stop a one-off run, which is removed once its task has ended."""
        run: Job = call.target
        call.require("alloc-exec", run.namespace)
        if not run.is_one_off:
            raise InvalidInput(f'job "{run.id}" is not a one-off run; `encamp job stop` stops it')
        self._context.admit("the stop", stopping=True)
        return await self._commit(RunsRemove(time_ns=self._context.clock.now_ns(), runs=(run.key,)))
