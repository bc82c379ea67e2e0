"""Deployment.*, Job.Deployments and Job.LatestDeployment: read and control deployments."""

from daemon.api import catalog as api
from daemon.health.regressions import failing_canaries
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.releases.deployment import Deployment, DeploymentChange, words_of
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.deployments.rollback import failure_command
from daemon.server.controllers.deployments.rules import Fail
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import blocking, check_namespace, find, in_list, listed, namespace_of, page_by_age
from daemon.state.apply.deployments import BY_HAND
from daemon.state.changes import DeploymentChanged
from daemon.state.commands import (
    Command,
    DeploymentHealth,
    DeploymentPromote,
    DeploymentStatusUpdate,
)

PAUSED = "the deployment was paused by hand"
FAILED = "the deployment was failed by hand"


class DeploymentEndpoints(Endpoints):
    """Handlers of Deployment.*."""

    # ---- reads ----

    @handles(api.DEPLOYMENT_LIST)
    async def list(self, request: api.DeploymentListRequest, call: Call) -> api.DeploymentListResponse:
        """Deployments, newest first."""
        state = self._context.state
        check_namespace(state, request, call)

        def read() -> api.DeploymentListResponse:
            is_listed = listed(request, call)
            found = [
                row
                for row in state.deployments()
                if is_listed(row.namespace)
                and (not request.job or row.job_id == request.job)
                and (not request.status or row.status == request.status)
                and row.id.startswith(request.prefix)
            ]
            taken, token = page_by_age(found, request, oldest_first=request.oldest_first)
            return api.DeploymentListResponse(
                index=state.table_index("deployments"), deployments=tuple(taken), next_token=token
            )

        return await blocking(self._context, request, read, "deployments")

    @handles(api.DEPLOYMENT_GET)
    async def get(self, request: api.IdQuery, call: Call) -> api.DeploymentResponse:
        """One deployment."""
        id_ = call.target.id

        def read() -> api.DeploymentResponse:
            row = find(self._context.state, "deployment", id_)
            return api.DeploymentResponse(index=row.modify_index, deployment=row)

        return await blocking(self._context, request, read, ("deployments", id_))

    @handles(api.DEPLOYMENT_ALLOCS)
    @blocks_on("allocs")
    def allocations(self, request: api.IdQuery, call: Call) -> api.AllocListResponse:
        """The allocations that belong to a deployment."""
        state = self._context.state
        row: Deployment = call.target
        mine = [a for a in state.allocs_by_job(row.namespace, row.job_id) if a.deployment_id == row.id]
        mine.sort(key=lambda alloc: (-alloc.create_index, alloc.id))
        return api.AllocListResponse(
            index=state.table_index("allocs"),
            allocations=in_list(state, mine),
        )

    @handles(api.JOB_DEPLOYMENTS)
    @blocks_on("deployments")
    def of_job(self, request: api.IdQuery, call: Call) -> api.DeploymentListResponse:
        """The deployments of a job, newest first."""
        state = self._context.state
        found = state.deployments_by_job(namespace_of(request.namespace), request.id)
        return api.DeploymentListResponse(index=state.table_index("deployments"), deployments=tuple(found))

    @handles(api.JOB_LATEST_DEPLOYMENT)
    @blocks_on("deployments")
    def latest(self, request: api.IdQuery, call: Call) -> api.DeploymentResponse:
        """The newest deployment of a job, if it has one."""
        state = self._context.state
        row = state.latest_deployment(namespace_of(request.namespace), request.id)
        return api.DeploymentResponse(index=state.table_index("deployments"), deployment=row)

    # ---- writes ----

    @handles(api.DEPLOYMENT_PROMOTE)
    async def promote(
        self, request: api.DeploymentPromoteRequest, call: Call
    ) -> api.DeploymentUpdateResponse:
        """Promote groups whose canaries are healthy, so that their deployment continues."""
        if request.all == bool(request.groups):
            raise InvalidInput("specify which groups to promote: all of them, or a list of names")
        row: Deployment = call.target
        groups = None if request.all else request.groups
        if failing := failing_canaries(self._context.state, row, groups, self._context.clock.now_ns()):
            short = failing[0].id[:8]
            raise InvalidInput(
                f"deployment {row.id} cannot be promoted: the canary {short} is no longer healthy; "
                f"see `encamp alloc status {short}`",
                deployment_id=row.id,
            )
        return await self._propose(
            DeploymentPromote(
                time_ns=self._context.clock.now_ns(),
                deployment_id=row.id,
                groups=groups,
                evaluation=self._context.deployment_evaluation(row),
            )
        )

    @handles(api.DEPLOYMENT_PAUSE)
    async def pause(self, request: api.DeploymentPauseRequest, call: Call) -> api.DeploymentUpdateResponse:
        """Pause a deployment, or resume it."""
        row: Deployment = call.target
        is_paused = row.status == DeploymentStatus.PAUSED
        if row.active and request.pause == is_paused:
            raise Conflict(f"deployment {row.id} is already {row.status}", deployment_id=row.id)
        if request.pause:
            status = DeploymentStatus.PAUSED
            description = PAUSED
            evaluation = None
        else:
            status = DeploymentStatus.RUNNING
            description = words_of(row.task_groups.values())
            evaluation = self._context.deployment_evaluation(row)
        change = DeploymentChange(deployment_id=row.id, status=status, status_description=description)
        return await self._propose(
            DeploymentStatusUpdate(time_ns=self._context.clock.now_ns(), change=change, evaluation=evaluation)
        )

    @handles(api.DEPLOYMENT_FAIL)
    async def fail(self, request: api.DeploymentFailRequest, call: Call) -> api.DeploymentUpdateResponse:
        """End a deployment as failed."""
        return await self._fail(call.target, FAILED)

    @handles(api.DEPLOYMENT_HEALTH)
    async def health(self, request: api.DeploymentHealthRequest, call: Call) -> api.DeploymentUpdateResponse:
        """Store the health that a person has set."""
        row: Deployment = call.target
        both = set(request.healthy_allocation_ids) & set(request.unhealthy_allocation_ids)
        if both or not (request.healthy_allocation_ids or request.unhealthy_allocation_ids):
            raise InvalidInput("name at least one allocation, each as healthy or as unhealthy, not both")
        if request.unhealthy_allocation_ids and row.has_probation:
            return await self._fail_release(row, request)
        return await self._propose(
            DeploymentHealth(
                time_ns=self._context.clock.now_ns(),
                deployment_id=row.id,
                healthy=request.healthy_allocation_ids,
                unhealthy=request.unhealthy_allocation_ids,
                revert=_reverts(row),
                evaluation=self._context.deployment_evaluation(row),
            )
        )

    # ---- helpers ----

    async def _fail(self, row: Deployment, description: str) -> api.DeploymentUpdateResponse:
        context = self._context
        fail = Fail(description, _reverts(row))
        return await self._propose(
            failure_command(
                context.state, row, fail, context.deployment_evaluation(row), context.clock.now_ns()
            )
        )

    async def _fail_release(
        self, row: Deployment, request: api.DeploymentHealthRequest
    ) -> api.DeploymentUpdateResponse:
        """The entry that stores health would revert the job without regard to its probation and its data."""
        for alloc_id in (*request.healthy_allocation_ids, *request.unhealthy_allocation_ids):
            alloc = self._context.state.alloc(alloc_id)
            if alloc is None or alloc.deployment_id != row.id:
                raise NotFound(
                    f"deployment {row.id} has no allocation {alloc_id}; nothing was changed",
                    deployment_id=row.id,
                )
        return await self._fail(row, BY_HAND)

    async def _propose(self, command: Command) -> api.DeploymentUpdateResponse:
        changes = await self._context.propose(command)
        result = changes.result_as(DeploymentChanged)
        return api.DeploymentUpdateResponse(
            index=changes.index,
            eval_id=result.eval_id,
            eval_create_index=changes.index if result.eval_id else 0,
            deployment_modify_index=changes.index,
            reverted_job_version=result.reverted_version if result.reverted_version >= 0 else None,
        )


def _reverts(row: Deployment) -> bool:
    """True when any group reverts automatically: a person who fails a deployment means all of its groups."""
    return any(group.auto_revert for group in row.task_groups.values())
