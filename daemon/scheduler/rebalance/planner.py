"""Plans a rebalance: (state, goals) -> moves. Pure."""

from collections.abc import Collection

from daemon.model.scheduling.rebalance import MOVES_MAX, RebalancePlan
from daemon.scheduler.rebalance.local_search import LocalSearch
from daemon.scheduler.rebalance.shortest import shorten
from daemon.state.state import State


def plan_rebalance(
    state: State,
    goals: Collection[str],
    now_ns: int,
    max_moves: int = MOVES_MAX,
    *,
    is_automatic: bool = False,
) -> RebalancePlan:
    """The moves that reach the goals."""
    search = LocalSearch(state, goals, max_moves, is_automatic=is_automatic)
    search.read(now_ns)
    search.run()
    if not is_automatic:
        shorten(search)
    if len(search.steps) > len(search.moves):
        # some steps were merged into one move, so the original order may no longer fit
        search.reorder()
    return search.result()
