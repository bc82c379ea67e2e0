"""The `multiregion` block: one job in several regions. Pure."""

from daemon.model.base import Wire

ON_FAILURE = ("", "fail_all", "fail_local")


class MultiregionStrategy(Wire, frozen=True, kw_only=True):
    """How a version moves through the regions."""

    #: 0: all regions at once.
    max_parallel: int = 0
    #: "": the failed region and those after it fail.
    on_failure: str = ""


class MultiregionRegion(Wire, frozen=True, kw_only=True):
    """What is different in one region."""

    name: str
    #: for the groups whose count is 0.
    count: int | None = None
    datacenters: tuple[str, ...] = ()
    node_pool: str = ""
    meta: dict[str, str] = {}


class Multiregion(Wire, frozen=True, kw_only=True):
    """The regions, in the order of deployment."""

    strategy: MultiregionStrategy = MultiregionStrategy()
    regions: tuple[MultiregionRegion, ...] = ()

    @property
    def names(self) -> list[str]:
        """The names of the regions, in order."""
        return [each.name for each in self.regions]
