"""Rollout.*: submits, stops and unblocks a job in all its regions, each time with the rights of the caller there."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from uuid import NAMESPACE_OID, uuid5

from msgspec.structs import asdict, replace

from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import Conflict, EncampError, InvalidInput, PermissionDenied, rebuild
from daemon.model.job import Job, JobSource
from daemon.model.releases.deployment import Deployment, DeploymentChange
from daemon.model.releases.rollout import General, Phase, Rollout
from daemon.model.write import WriteId
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.multiregion.admission import as_written
from daemon.server.controllers.multiregion.controller import advance
from daemon.server.controllers.multiregion.rules import Step, own_step
from daemon.server.endpoints.base import Endpoints, Parts, blocks_on
from daemon.server.queries import namespace_of
from daemon.state.commands import DeploymentStatusUpdate
from daemon.state.commands.deployments import RolloutStage
from daemon.state.write_table import Repeated

_BY_HAND = "the deployment was unblocked by an operator"
#: checks a submission for this region, and returns the job and source to store, with warnings.
Prepare = Callable[[api.JobRegisterRequest, Call], tuple[Job, JobSource | None, tuple[str, ...]]]


class RolloutEndpoints(Endpoints):
    """Handlers about multiregion jobs."""

    def __init__(self, parts: Parts, prepare: Prepare) -> None:
        super().__init__(parts)
        self._prepare = prepare

    def _row(self, namespace: str, job_id: str) -> Rollout | None:
        row: Rollout | None = self._context.state.table("rollouts").get((namespace_of(namespace), job_id))
        return row

    async def _call_in_region[A](
        self, region: str, operation: Operation[Any, A], request: Any, call: Call
    ) -> A:
        """Make a request in another region, or in this one, as the caller. Errors name the region."""
        write_id = request.write_id if operation is api.ROLLOUT_STAGE else None
        request = replace(request, region=region, write_id=write_id)
        try:
            if region != self._context.region:
                return await self._regions.call_as(call, region, operation, request)
            handler: Any = self.stage if operation is api.ROLLOUT_STAGE else self.unblock_here
            # The first log entry that an asyncio task proposes gets the client's write id, which marks the whole
            # request as done. This entry is only one part of the request, so it needs a separate task.
            answer: A = await asyncio.ensure_future(handler(request, call))
            return answer
        except EncampError as error:
            advice = ""
            if isinstance(error, PermissionDenied) and request.token:
                advice = "; a job in several regions needs a global token with the right in each"
            # the caller would take that for a statement about its own region
            error.details.pop("unknown_method", None)
            raise rebuild(error.code, f"region {region!r}: {error.message}{advice}", error.details) from error

    async def register(self, request: api.JobRegisterRequest, call: Call) -> api.JobRegisterResponse:
        """Job.Register of a multiregion job. No region stores it before all have accepted it."""
        assert request.job.multiregion is not None
        if request.enforce_index:
            raise InvalidInput("-check-index cannot be used with multiregion: each region has its own index")
        if not request.job.multiregion.regions:
            raise InvalidInput("a multiregion block needs at least one region")
        names = request.job.multiregion.names
        stage = replace(
            api.RolloutStageRequest(**asdict(request)), job=as_written(self._context.state, request)
        )
        known = {self._context.region, *self._regions.others()}
        if unknown := [name for name in names if name not in known]:
            raise InvalidInput(
                f"there is no region {unknown[0]!r}; this server knows: {', '.join(sorted(known))}"
            )
        # without a rollout id, the regions only check the job
        warnings: list[str] = []
        for name in names:
            checked = await self._call_in_region(name, api.ROLLOUT_STAGE, stage, call)
            warnings += checked.warnings
        # a retry of the submission has the same ids, so it completes the first attempt and repeats nothing
        write = request.write_id or WriteId(writer=self._context.ids.new(), number=1)
        stage = replace(
            stage,
            rollout_id=str(uuid5(NAMESPACE_OID, f"{write.writer}/{write.number}")),
            write_id=WriteId(writer=f"{write.writer}/rollout", number=write.number),
        )
        # the first region may start at once, so it is the last to get the job
        for name in reversed(names):
            await self._call_in_region(name, api.ROLLOUT_STAGE, stage, call)
        return api.JobRegisterResponse(
            index=self._context.state.index,
            warnings=tuple(dict.fromkeys(warnings)),
            rollout_id=stage.rollout_id,
        )

    @handles(api.ROLLOUT_STAGE)
    async def stage(self, request: api.RolloutStageRequest, call: Call) -> api.JobRegisterResponse:
        """Check a submission for this region, and store it if it has an id. Raises: InvalidInput."""
        block = request.job.multiregion
        if block is None or self._context.region not in block.names:
            raise InvalidInput(f"the job has no multiregion block with the region {self._context.region!r}")
        job, source, warnings = self._prepare(request, call)
        if request.rollout_id:
            row = Rollout(
                id=request.rollout_id,
                namespace=job.namespace,
                job_id=job.id,
                multiregion=block,
                general=General.of(request.job),
                job=job,
                source=source,
                submit_time_ns=job.submit_time_ns,
            )
            with suppress(Repeated):
                await self._context.propose(
                    RolloutStage(time_ns=job.submit_time_ns, rollout=row, write_id=request.write_id)
                )
        return api.JobRegisterResponse(index=self._context.state.index, warnings=warnings)

    async def stop(self, request: api.JobDeregisterRequest, call: Call) -> None:
        """The part of Job.Deregister that concerns other regions, and a version that is still pending here."""
        job = self._context.state.job(namespace_of(request.namespace), request.id)
        row = self._row(request.namespace, request.id)
        regions: list[str] = []
        if request.global_ and job is not None and job.multiregion is not None:
            regions += job.multiregion.names
        if request.global_ and row is not None and row.is_open:
            regions += row.multiregion.names
        for name in reversed(dict.fromkeys(regions)):
            if name != self._context.region:
                await self._call_in_region(name, api.JOB_DEREGISTER, replace(request, global_=False), call)
        # the rollout may have changed during those calls
        row = self._row(request.namespace, request.id)
        if job is None and row is not None and row.is_open:
            # a separate task, so that this log entry does not use up the write id of the client's request
            await asyncio.ensure_future(
                advance(self._context, row, Step(Phase.FAILED, "the job was stopped"))
            )

    @handles(api.DEPLOYMENT_UNBLOCK)
    async def unblock(self, request: api.DeploymentFailRequest, call: Call) -> api.DeploymentUpdateResponse:
        """End the blocked deployments of a rollout as successful, in all regions. Raises: Conflict."""
        deployment: Deployment = call.target
        row = self._row(deployment.namespace, deployment.job_id)
        if deployment.status is not DeploymentStatus.BLOCKED or row is None:
            raise Conflict(
                f"deployment {deployment.id} is {deployment.status}, and does not wait for other regions"
            )
        if not row.is_open or row.job_version != deployment.job_version:
            # a later submission has replaced its rollout, and has not started in this region
            change = DeploymentChange(
                deployment_id=deployment.id, status=DeploymentStatus.SUCCESSFUL, status_description=_BY_HAND
            )
            command = DeploymentStatusUpdate(time_ns=self._context.clock.now_ns(), change=change)
            index = (await self._context.propose(command)).index
            return api.DeploymentUpdateResponse(index=index, deployment_modify_index=index)
        unblock_request = api.RolloutUnblockRequest(
            namespace=row.namespace, job_id=row.job_id, rollout_id=row.id, token=request.token
        )
        # begin with this region, so that an unreachable one does not delay it
        failures = []
        for name in sorted(row.multiregion.names, key=lambda name: name != self._context.region):
            try:
                await self._call_in_region(name, api.ROLLOUT_UNBLOCK, unblock_request, call)
            except EncampError as error:
                failures.append(error)
        if failures:
            said = "; ".join(each.message for each in failures)
            raise rebuild(failures[0].code, f"the deployment is unblocked, except in {said}", {})
        index = self._context.state.index
        return api.DeploymentUpdateResponse(index=index, deployment_modify_index=index)

    @handles(api.ROLLOUT_UNBLOCK)
    async def unblock_here(self, request: api.RolloutUnblockRequest, call: Call) -> api.Empty:
        """End this region's part as successful, if it is blocked."""
        row = self._row(request.namespace, request.job_id)
        if (
            row is not None
            and row.id == request.rollout_id
            and own_step(self._context.state, row).phase is Phase.BLOCKED
            and row.is_open
        ):
            await advance(self._context, row, Step(Phase.SUCCESSFUL, _BY_HAND))
        return api.Empty(index=self._context.state.index)

    @handles(api.ROLLOUT_GET)
    @blocks_on("rollouts")
    def get(self, request: api.IdQuery, call: Call) -> api.RolloutResponse:
        """This region's part in the latest rollout of a job."""
        state = self._context.state
        index = max(1, state.table_index("rollouts"))
        row = self._row(request.namespace, request.id)
        if row is None:
            return api.RolloutResponse(index=index)
        latest = state.latest_deployment(*row.key)
        ids = [
            each.id
            for each in (latest, *state.deployments_by_job(*row.key))
            if each and each.job_version == row.job_version
        ]
        return api.RolloutResponse(
            index=index, rollout=replace(row, job=None, source=None), deployment_id=next(iter(ids), "")
        )

    @handles(api.ROLLOUT_PHASES)
    async def phases(self, request: api.RolloutPhasesRequest, call: Call) -> api.RolloutPhasesResponse:
        """How far this region is, for the leaders of the others."""
        rows = ((id_, self._row(namespace, job_id)) for namespace, job_id, id_ in request.rollouts)
        phases = {id_: row.phase for id_, row in rows if row is not None and row.id == id_}
        return api.RolloutPhasesResponse(index=self._context.state.index, phases=phases)
