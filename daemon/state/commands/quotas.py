"""Commands about quotas. Pure."""

from daemon.model.scheduling.quota import QuotaSpec
from daemon.state.commands.base import Command


class QuotaUpsert(Command, frozen=True, kw_only=True):
    """Create or replace a quota. `region`: this cluster's, which the state does not know otherwise."""

    quota: QuotaSpec
    region: str


class QuotaDelete(Command, frozen=True, kw_only=True):
    """Remove a quota that no namespace uses."""

    name: str


class QuotaRegionSet(Command, frozen=True, kw_only=True):
    """Enforce the limits of this region from now on, in all quotas."""

    region: str
