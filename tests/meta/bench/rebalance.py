"""rebalance: plans for 10,000 nodes and 300,000 allocations, and small plans against exact solutions."""

import asyncio
import gc
import time
from random import Random

from daemon.model.enums import NodeStatus
from daemon.model.policies import Constraint, Spread
from daemon.model.resources import Resources
from daemon.model.scheduling.rebalance import MOVES_MAX
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.server.clock import Clock
from daemon.server.context import Ids, ServerContext
from daemon.server.controllers.rebalance.controller import RebalanceController
from daemon.simulate.world import World
from daemon.state.commands import SchedulerConfigSet
from daemon.state.state import State
from tests.meta.bench.report import Figure
from tests.support.movekit import against_exact
from tests.support.serverkit import make_job, make_node

NODES, JOBS, COUNT, CASES = 10_000, 3_000, 100, 100
RULES = (
    {},
    {"spreads": (Spread(attribute="${meta.zone}"),)},
    {"constraints": (Constraint(operand="distinct_hosts"),)},
)


def cluster(scale: float) -> State:
    """Jobs of nine sizes are spread over the nodes; then the last 3% of the nodes join."""
    world, random = World(State()), Random(0)
    nodes = [
        make_node(f"n{at}", status=NodeStatus.READY, meta={"zone": str(at % 3)})
        for at in range(max(110, round(NODES * scale)))
    ]
    first = len(nodes) * 97 // 100
    world._apply(SchedulerConfigSet(time_ns=1, config=SchedulerConfig(scheduler_algorithm="spread")))
    world.add_nodes(nodes[:first])
    for at in range(max(1, round(JOBS * scale))):
        size = Resources(cpu=random.choice((50, 100, 150)), memory_mb=random.choice((32, 64, 128)))
        world.settle(
            [world.register(make_job(f"j{at}", count=COUNT, task={"resources": size}, group=RULES[at % 3]))]
        )
    world.start_all()
    world.add_nodes(nodes[first:])
    return world.state


async def planned(state: State, goal: str) -> Figure:
    """One plan, made as the leader does."""
    controller = RebalanceController(ServerContext(state, None, Clock(), Ids(), region="global"))
    began_s, stall_s = time.process_time(), 0.0
    task = asyncio.ensure_future(controller.plan(("repair", goal), MOVES_MAX))
    while not task.done():
        before_s = time.process_time()
        await asyncio.sleep(0.02)
        stall_s = max(stall_s, time.process_time() - before_s)
    return Figure(
        name=f"rebalance.{goal}",
        value=time.process_time() - began_s,
        unit="s",
        better="lower",
        includes=f"CPU time of a plan for -repair -{goal}, with the copy of the state: {state.node_count:,} nodes, "
        f"{state.alloc_count:,} allocations (aim: under 10 s)",
        leaves_out=f"moves beyond the limit of {MOVES_MAX:,}; the task states in the copy",
        phases={"moves": len(task.result().moves), "longest stall of the loop (ms)": 1000 * stall_s},
    )


def compared(goal: str, cases: int) -> Figure:
    """The exact solutions come from a breadth-first search."""
    pairs = [against_exact(Random(seed), goal) for seed in range(cases)]
    return Figure(
        name=f"rebalance.{goal}.moves",
        value=100 * sum(ours for ours, _ in pairs) / sum(exact for _, exact in pairs),
        unit="%",
        better="lower",
        includes=f"moves in {cases} clusters of 4 to 6 nodes, against the fewest for an equal result (aim: 120%)",
        phases={
            "worst case (%)": max(100 * ours / max(1, exact) for ours, exact in pairs),
            "cases above 120%": sum(ours > 1.2 * exact for ours, exact in pairs),
        },
    )


def run(scale: float) -> list[Figure]:
    """Measure."""
    state, goals = cluster(scale), ("even", "pack")
    gc.set_threshold(10_000, 5)  # as a server does
    large = [asyncio.run(planned(state, goal)) for goal in goals]
    return large + [compared(goal, max(2, round(CASES * scale))) for goal in goals]
