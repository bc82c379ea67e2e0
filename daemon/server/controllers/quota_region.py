"""Makes quotas enforce this region's limits when the state comes from a region with another name."""

from daemon.server.controllers.base import Controller
from daemon.state.commands import QuotaRegionSet


class QuotaRegion(Controller):
    """Runs once after an election, and after a backup was restored."""

    work = "quotas"
    failure = "selecting the quota limits of this region failed and will be retried"

    async def reconcile(self) -> None:
        """Store the name of this region in all quotas."""
        context = self._context
        if any(quota.region != context.region for quota in context.state.table("quotas").values()):
            await context.propose(QuotaRegionSet(time_ns=context.clock.now_ns(), region=context.region))
