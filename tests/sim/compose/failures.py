"""What happens to a machine during a release. Each failure ends by itself."""

import asyncio

from tests.sim.compose.developer import PROGRESS_DEADLINE_S
from tests.sim.compose.project import NAME
from tests.sim.guarantees.observer import SETTLE_S


async def no_failure(user, random):
    pass


async def new_leader(user, random):
    leader = user.cluster.leader or user.cluster.servers[0]
    leader.machine.kill()
    await _boot_after(user, random.uniform(1, 15), leader)


async def restarted_agent(user, random):
    node = _busy_node(user, random)
    node.machine.kill()
    await _boot_after(user, random.uniform(1, 5), node)


async def lost_node(user, random):
    """It returns soon, or after the progress deadline."""
    node = _busy_node(user, random)
    with user.timeline.during("power-loss", NAME):
        node.reboot()
        # what it has interrupted may begin again, with a new deadline
        user.delay_s += PROGRESS_DEADLINE_S
        await _boot_after(user, random.choice((10, 60, PROGRESS_DEADLINE_S + 60)), node)


def _busy_node(user, random):
    tasks = user.world.running(NAME)
    return user.node_of_task(random.choice(tasks)) if tasks else user.cluster.nodes[0]


async def _boot_after(user, delay_s, agent):
    user.cluster.faults.count += 1
    user.delay_s += delay_s + SETTLE_S
    await asyncio.sleep(delay_s)
    user.cluster.faults.boot(agent)


FAILURES = (no_failure, new_leader, restarted_agent, lost_node)
