"""Budget: what one plan may still place within a quota. The scheduler and the apply rule share it. Pure.

Theory: the plan's stops make room first. A replacement needs only what it uses beyond the allocation that stops for it
(its `credit`), so an update or a migration of the same size passes even above the limit. What a smaller replacement
leaves over is not available to the same plan. Therefore the order of the placements does not matter, and a plan that
the scheduler has fitted into a quota passes when it is applied to the same usage.
"""

from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.quota import DEVICE, UNBOUNDED, Amounts, charge_of

_UNITS = {"cpu": " MHz", "memory": " MB", "memory_max": " MB"}


class QuotaView(Wire, frozen=True, kw_only=True, array_like=True):
    """A quota's limits and usage at one index."""

    name: str
    limits: Amounts
    used: Amounts


class Budget:
    """The usage of a quota, with the stops and placements of one plan."""

    __slots__ = ("_limits", "_name", "_stopped", "_used", "credit")

    def __init__(self, name: str, limits: Amounts, used: Amounts) -> None:
        self._name = name
        self._limits = limits
        self._used = dict(used)
        self._stopped: set[str] = set()
        #: the charge of the allocation that stops if the next placement succeeds.
        self.credit: Amounts = {}

    def held_by(self, alloc: Allocation | None) -> Amounts:
        """What stopping the allocation would free."""
        if alloc is None or alloc.terminal or alloc.id in self._stopped:
            return {}
        return charge_of(alloc.allocated_resources)

    def stop(self, alloc: Allocation) -> None:
        """The plan stops the allocation in any case."""
        for dimension, amount in self.held_by(alloc).items():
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
            return f'quota "{self._name}" limits memory_max, so a task cannot have memory_max = -1'
        unit, used = _UNITS.get(dimension, ""), self._used.get(dimension, 0)
        what = f'device "{dimension.removeprefix(DEVICE)}"' if dimension.startswith(DEVICE) else dimension
        return f'quota "{self._name}": {what} exhausted ({used} of {limit}{unit} in use, {need}{unit} more needed)'
