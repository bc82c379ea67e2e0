"""Chooses the rows for many placements of a group at once, each time the best one. Pure."""

from daemon.scheduler.fit.distinct import DistinctProperty, PropertyCounts
from daemon.scheduler.rank.bulk import near_rows, take_best
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import best_of
from daemon.scheduler.rank.spread_one import OneSpread
from daemon.scheduler.rank.spread_take import SpreadTake


def take(ranker: Ranker, count: int) -> list[int]:
    """Choose rows for up to `count` placements. The caller then places them in the ranker's working copy."""
    rules = [rule for rule in ranker.distinct if isinstance(rule, DistinctProperty)]
    properties = PropertyCounts(rules, ranker.working)
    if ranker.spreads is not None:
        bulk = OneSpread if len(ranker.spreads.blocks) == 1 else SpreadTake
        return bulk(ranker, ranker.spreads, properties, count).take()
    # when a property value reaches its limit, all its rows close, so any row may be needed.
    rows = best_of(ranker.keys, len(ranker.keys)) if rules else near_rows(ranker, count)
    if not rows:
        return []
    return take_best(ranker, rows, properties, count)
