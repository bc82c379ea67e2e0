"""Budget: what one plan may still place within a quota. The scheduler and the apply rule share it. Pure.

Theory: an allocation counts until its tasks have ended, which its job can put off for ever. So a stop makes no room.
But a replacement needs only what it uses beyond the allocation that stops for it (its `credit`), so an update or a
migration of the same size passes even above the limit. An allocation gives no credit while its own predecessor is still
stopping; otherwise each update could leave another one behind. What a smaller replacement leaves over is not available
to the same plan. Therefore the order of the placements does not matter, and a plan that the scheduler has fitted into a
quota passes when it is applied to the same usage.
"""

from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.scheduling.quota import DEVICE, UNBOUNDED, Amounts, charge_of

_UNITS = {"cpu": " MHz", "memory": " MB", "memory_max": " MB"}


class QuotaView(Wire, frozen=True, kw_only=True, array_like=True):
    """A quota's limits and usage at one index."""

    name: str
    limits: Amounts
    used: Amounts
    #: False: an allocation leaves the quota as soon as it is asked to stop.
    counts_stops: bool = False


class Budget:
    """The usage of a quota, with the stops and placements of one plan."""

    __slots__ = ("_counts_stops", "_limits", "_name", "_stopped", "_stopping", "_used", "credit")

    def __init__(self, quota: QuotaView, allocs: Iterable[Allocation] = ()) -> None:
        """`allocs`: those of the job."""
        self._name = quota.name
        self._limits = quota.limits
        self._used = dict(quota.used)
        self._counts_stops = quota.counts_stops
        self._stopping = {each.id for each in allocs if each.holds_quota and each.counts_in_quota}
        self._stopped: set[str] = set()
        #: the charge of the allocation that stops if the next placement succeeds.
        self.credit: Amounts = {}

    def held_by(self, alloc: Allocation | None) -> Amounts:
        """The credit for the replacement of this allocation."""
        if (
            alloc is None
            or alloc.terminal
            or alloc.id in self._stopped
            or alloc.previous_allocation in self._stopping
        ):
            return {}
        return charge_of(alloc.allocated_resources)

    def stop(self, alloc: Allocation, *, is_lost: bool) -> None:
        """The plan stops the allocation in any case. `is_lost`: nobody waits for its tasks to end."""
        if (is_lost or not self._counts_stops) and alloc.counts_in_quota and alloc.id not in self._stopped:
            for dimension, amount in charge_of(alloc.allocated_resources).items():
                self._used[dimension] = self._used.get(dimension, 0) - amount
        self._stopped.add(alloc.id)

    def room(self, dimension: str, wanted: int) -> int:
        """How much of the wanted amount the next placement may use."""
        limit = self._limits.get(dimension)
        if limit is None:
            return wanted
        return min(wanted, max(0, limit - self._used.get(dimension, 0)) + self.credit.get(dimension, 0))

    def fitting(self, charge: Amounts, wanted: int = 1) -> int:
        """How many of the wanted allocations fit."""
        used, credit = self._used, self.credit
        for dimension, limit in self._limits.items():
            need = charge.get(dimension, 0) - credit.get(dimension, 0)
            if need > 0 and need * wanted > (left := limit - used.get(dimension, 0)):
                wanted = max(0, left) // need
        return wanted

    def take(self, charge: Amounts, count: int = 1, replaced: Allocation | None = None) -> None:
        """The plan places allocations. `replaced`: the allocation whose charge was the credit."""
        used, credit = self._used, self.credit
        for dimension in self._limits:
            need = charge.get(dimension, 0) - credit.get(dimension, 0)
            if need > 0:
                used[dimension] = used.get(dimension, 0) + need * count
        if replaced is not None:
            self._stopped.add(replaced.id)

    def lacks(self, charge: Amounts) -> tuple[str, ...]:
        """One sentence for each dimension in which one more allocation does not fit."""
        return tuple(
            self._sentence(dimension, limit, charge[dimension] - self.credit.get(dimension, 0))
            for dimension, limit in self._limits.items()
            if self.room(dimension, charge.get(dimension, 0)) < charge.get(dimension, 0)
        )

    def _sentence(self, dimension: str, limit: int, need: int) -> str:
        if dimension == UNBOUNDED:
            return (
                f'quota "{self._name}" limits memory_max, so a task cannot have memory_max = -1: give each task a '
                "limit, or each service of a Compose file a mem_limit"
            )
        unit, used = _UNITS.get(dimension, ""), self._used.get(dimension, 0)
        what = f'device "{dimension.removeprefix(DEVICE)}"' if dimension.startswith(DEVICE) else dimension
        return f'quota "{self._name}": {what} exhausted ({used} of {limit}{unit} in use, {need}{unit} more needed)'
