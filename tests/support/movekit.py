"""For tests of moves: a server whose made-up nodes obey it, and small clusters with their exact solutions."""

import asyncio
import itertools

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.node import NodeResources
from daemon.model.policies import MigrateStrategy, UpdateStrategy
from daemon.model.resources import Resources
from daemon.scheduler.rebalance.planner import plan_rebalance
from daemon.simulate.world import World
from daemon.state import commands as c
from daemon.state.state import State
from tests.support.serverkit import Kit, make_job, make_node

START_FIRST = {"update": UpdateStrategy(order="start-first"), "migrate": MigrateStrategy(order="start-first")}


class Site(Kit):
    """Needs virtual time."""

    @property
    def state(self):
        return self.server.context.state

    async def join(self, nodes):
        for _ in range(nodes):
            await self.node(f"n{self.state.node_count}")

    async def passes(self, seconds=4, healthy=True):
        """New allocations get this health (None: they stay pending). Returns the fewest healthy ones of each job."""
        fewest = {}
        for _ in range(seconds):
            await asyncio.sleep(1)  # sleep: virtual time
            for job in self.state.jobs():
                count = sum(each.is_healthy for each in self.live(job.id))
                fewest[job.id] = min(count, fewest.get(job.id, count))
            for node in self.nodes.values():
                await self.beat(node)
                for each in list(self.state.allocs_by_node(node.id)):
                    if each.server_terminal and not each.client_terminal:
                        await self.report(node, each, ClientStatus.COMPLETE)
                    elif (
                        healthy is not None
                        and not each.terminal
                        and (each.deployment_status is None or each.deployment_status.healthy is None)
                    ):
                        await self.report(node, each, ClientStatus.RUNNING, healthy=healthy)
        return fewest

    async def drain(self, node_id, seconds=3600):
        spec = api.DrainSpec(deadline_ns=seconds * 10**9) if seconds else None
        await self.call(
            api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, drain_spec=spec, mark_eligible=not spec)
        )


def node(number, **changes):
    """With 1,000 MHz and MB."""
    networks = make_node().node_resources.networks
    size = NodeResources(cpu_shares=1000, memory_mb=1000, disk_mb=10**5, networks=networks)
    return make_node(f"n{number}", node_resources=size, status=NodeStatus.READY, **changes)


def sized(name, count, size=100, **group):
    return make_job(name, count=count, task={"resources": Resources(cpu=size, memory_mb=size)}, group=group)


def grown(first, jobs, later=()):
    """The jobs run on the first nodes; then more nodes join, or these change."""
    world = World(State())
    world.add_nodes(first)
    world.settle([world.register(job) for job in jobs])
    world.start_all()
    world.add_nodes(later)
    return world


def carry_out(world, plan):
    """One move after the other, by the real scheduler, which must agree with each."""
    index = world._apply(c.RebalanceStart(time_ns=1, moves=plan.moves)).index
    for move in plan.moves:
        world._apply(c.RebalanceStep(time_ns=1, create_index=index, begin=(move,)))
        world.settle([("default", world.state.alloc(move.alloc_id).job_id)])
        world.start_all()
        new = world.state.alloc(world.state.alloc(move.alloc_id).next_allocation)
        assert new is not None and new.node_id == move.node_id, move


def against_exact(random, goal):
    """A random small cluster: the moves of its plan, and the fewest that give an equally good result."""
    layout = [[] for _ in range(random.randint(4, 6))]
    for _ in range(random.randint(8, 14)):
        sizes, size = (
            random.choice(layout if goal == "pack" else layout[: len(layout) // 2]),
            random.choice((5, 10, 20, 30)),
        )
        sizes += [size] * (sum(sizes) + size <= 100)
    world = World(State())
    for number, sizes in enumerate(layout):
        world.add_nodes([node(number)])
        world.settle(
            [world.register(sized(f"j{number}-{at}", 1, 10 * size)) for at, size in enumerate(sizes)]
        )
        world._apply(c.NodeEligibility(time_ns=1, node_id=node(number).id, eligibility="ineligible"))
    for number in range(len(layout)):
        world._apply(c.NodeEligibility(time_ns=1, node_id=node(number).id, eligibility="eligible"))
    world.start_all()
    plan = plan_rebalance(world.state, [goal], 1)

    def cost(loads):
        return sum(map(bool, loads)) if goal == "pack" else max(loads) - min(loads)

    reached = cost([each.after.cpu_percent for each in plan.nodes])
    level = {tuple(map(tuple, layout))}
    for moves in range(len(plan.moves)):
        if any(max(loads := list(map(sum, each))) <= 100 and cost(loads) <= reached for each in level):
            return len(plan.moves), moves
        level = (
            {after for each in level for after in _after_one_move(each)}
            if moves + 1 < len(plan.moves)
            else ()
        )
    return len(plan.moves), len(plan.moves)


def _after_one_move(layout):
    for source, target in itertools.permutations(range(len(layout)), 2):
        for size in set(layout[source]):
            after = list(map(list, layout))
            after[source].remove(size)
            after[target].append(size)
            yield tuple(sorted(tuple(sorted(each)) for each in after))
