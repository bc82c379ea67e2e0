"""The parts of a node's score, by the names that users know. Pure."""

from daemon.scheduler.fit.unit_ask import DEVICES
from daemon.scheduler.rank.preferences import BOOST
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import anti_affinity, steps

PACKING = "binpack"


def parts_of(ranker: Ranker, rows: list[int], freed: tuple[int, int] = (0, 0)) -> list[dict[str, float]]:
    """For each row, the parts of its score for one more allocation. The score is their mean.

    `freed`: cpu and memory that would become free.
    """
    if ranker.only_packs and freed == (0, 0):
        return [{PACKING: pack} for pack in _packs(ranker, rows)]
    working, spreads = ranker.working, ranker.spreads
    used = working.used
    present_on = None if working.untouched(ranker.group) else ranker.present
    counts = spreads.counts(working) if spreads is not None and rows else []
    by_devices = bool(ranker.units) and ranker.units.weight > 0
    found = []
    for row in rows:
        ask = ranker.ask_at(row)
        cpu, memory = used.item(0, row) + ask[0] - freed[0], used.item(1, row) + ask[1] - freed[1]
        parts = {PACKING: ranker.packed(row, cpu, memory)}
        present = 0 if present_on is None else present_on.item(row)
        if present:
            parts["job-anti-affinity"] = anti_affinity(present, ranker.desired)
        parts.update((name, column.item(row)) for name, column in ranker.preferences.parts.items())
        if by_devices and (assigned := ranker.assigned(row)) is not None:
            parts[DEVICES] = assigned.score
        if spreads is not None:
            boost = spreads.boost(counts, spreads.combination.item(row))
            if steps(boost):
                parts[BOOST] = boost
        found.append(parts)
    return found


def _packs(ranker: Ranker, rows: list[int]) -> list[float]:
    """The packing part of each row, for one more allocation of a group that asks for no cores."""
    used, capacity, rate = ranker.working.used.item, ranker.working.fleet.capacity.item, ranker.rate
    cpu, memory = ranker.ask[0], ranker.ask[1]
    return [
        rate(
            1.0 - (used(0, row) + cpu) / whole if (whole := capacity(0, row)) > 0 else 0.0,
            1.0 - (used(1, row) + memory) / whole if (whole := capacity(1, row)) > 0 else 0.0,
        )
        for row in rows
    ]
