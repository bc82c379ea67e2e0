"""Operator.*: settings of the scheduler at run time."""

from daemon.api import catalog as api
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.state.commands import SchedulerConfigSet


class OperatorEndpoints(Endpoints):
    """Handlers of Operator.Scheduler*."""

    @handles(api.SCHEDULER_GET_CONFIG)
    @blocks_on("settings")
    def get(self, request: api.Query, call: Call) -> api.SchedulerConfigResponse:
        """The current settings."""
        state = self._context.state
        config = state.scheduler_config
        return api.SchedulerConfigResponse(index=max(config.modify_index, 1), scheduler_config=config)

    @handles(api.SCHEDULER_SET_CONFIG)
    async def set(self, request: api.SchedulerConfigRequest, call: Call) -> api.SchedulerConfigResponse:
        """Replace the settings; with `cas`, only if they have not changed since that index."""
        changes = await self._context.propose(
            SchedulerConfigSet(
                time_ns=self._context.clock.now_ns(),
                config=request.scheduler_config,
                check_index=request.modify_index if request.cas else None,
            )
        )
        config = self._context.state.scheduler_config
        return api.SchedulerConfigResponse(index=changes.index, scheduler_config=config, updated=True)
