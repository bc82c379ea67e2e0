"""Before a drain or a removal, asks other nodes whether they could start the services that run on only one node."""

import asyncio
from collections.abc import Callable

from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.replacements import tasks_to_check
from daemon.server.endpoints.base import Endpoints
lazy from daemon.server.cluster.other_places import LastInstances, last_instances

#: a missing image is refused at once. A pull that takes longer is left to the start.
_LIMIT_S = 20.0
_AT_ONCE = 8


class RemovalPreflightEndpoints(Endpoints):
    """Only a refusal counts: a node that is slow may well start the tasks."""

    @handles(api.REMOVAL_PREFLIGHT)
    async def preflight(self, request: api.IdQuery, call: Call) -> api.PreflightResponse:
        """Why the groups that run only on a node could not start elsewhere. `id` is that of the node."""
        return await self._check(request.id, call, lambda instances: True)

    @handles(api.DRAIN_PREFLIGHT)
    async def preflight_drain(self, request: api.IdQuery, call: Call) -> api.PreflightResponse:
        """Only for pinned images, which a registry may have dropped although their names still work."""

        def is_checked(instances: LastInstances) -> bool:
            return _is_pinned(instances) and call.rights.has("read-job", instances.job.namespace)

        return await self._check(request.id, call, is_checked)

    async def _check(
        self, node_id: str, call: Call, is_checked: Callable[[LastInstances], bool]
    ) -> api.PreflightResponse:
        fleet = self._leader().volumes.planner().fleet
        gate = asyncio.Semaphore(_AT_ONCE)
        deadline_s = asyncio.get_running_loop().time() + _LIMIT_S

        async def check(instances: LastInstances) -> str:
            try:
                async with asyncio.timeout_at(deadline_s), gate:
                    return await self._problem(instances, call)
            except TimeoutError, EncampError:
                return ""

        groups = filter(is_checked, last_instances(self._context.state, fleet, node_id))
        problems = await asyncio.gather(*map(check, groups))
        return api.PreflightResponse(problems=tuple(filter(None, problems)))

    async def _problem(self, instances: LastInstances, call: Call) -> str:
        """Why none of the candidates could start the group, or "". A pinned group must be able to start on each."""
        tasks = tasks_to_check(instances.job, instances.group, self._logins)
        if not tasks:
            return ""
        problem = ""
        for node in instances.candidates:
            request = api.PreflightRequest(id=node.id, tasks=tasks)
            answer = await self._to_node.ask(api.NODE_PREFLIGHT, request, node, call)
            if answer.problems:
                problem = f"on {node.name}, {answer.problems[0]}"
            elif not _is_pinned(instances):
                return ""
        return problem


def _is_pinned(instances: LastInstances) -> bool:
    return any(task.image_pin is not None for task in instances.group.tasks)
