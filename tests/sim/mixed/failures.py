"""The failures of the mixed plan. Each ends by itself, and has the arguments of an operation."""

import asyncio
import contextlib

from daemon.api import catalog as api
from plugins.driver import ExitResult
from tests.sim.mixed.operations import alloc_stop
from tests.sim.mixed.operator import Refused

#: long enough for the servers to give a node up, and for a node to start a task again.
_OUTAGE_S = 45.0

# ---- applications ----


async def hang(operator, draw):
    """One or two instances stop responding, but do not exit."""
    tasks = [operator.instance(draw.app, draw.number)]
    if draw.option:
        tasks.append(operator.instance(draw.app, draw.number + 1))
    for task in tasks:
        task.hang()
    await asyncio.sleep(draw.duration_s)
    for task in tasks:
        task.resume()


async def crash(operator, draw):
    operator.instance(draw.app, draw.number).end(ExitResult(exit_code=1))


async def hang_prestart(operator, draw):
    operator.world.hanging_prestarts.append(draw.app.name)
    await _while_starts_fail(operator, draw)
    operator.world.hanging_prestarts.remove(draw.app.name)


async def purge_variable(operator, draw):
    await operator.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path=draw.app.variable))
    await _while_starts_fail(operator, draw)
    await operator.put_variable(draw.app)


async def _while_starts_fail(operator, draw):
    """Running instances are not affected, so one variant replaces an instance meanwhile."""
    end_s = operator.observer.now_s + draw.duration_s
    if draw.option:
        with contextlib.suppress(Refused):
            await alloc_stop(operator, draw)
    await asyncio.sleep(end_s - operator.observer.now_s)


# ---- machines ----


async def brief_fault(operator, draw):
    """Any of the faults that the other plans draw."""
    operator.cluster.faults.strike()


async def cut_power(operator, draw):
    node = operator.node_of(draw.app, draw.number)
    node.reboot()
    await _boot_after(operator, draw.duration_s, [node])


async def cut_all_power(operator, draw):
    operator.cluster.faults.blackout()
    for node in operator.cluster.nodes:
        node.reboot()
    await _boot_after(operator, 5.0, operator.cluster.nodes)


async def kill_agent(operator, draw):
    node = operator.node_of(draw.app, draw.number)
    node.machine.kill()
    await _boot_after(operator, _OUTAGE_S, [node])


async def lose_quorum(operator, draw):
    """Meanwhile a task crashes, or its node and the remaining servers reboot."""
    node = operator.node_of(draw.app, draw.number)
    servers = operator.cluster.servers
    majority = servers[: len(servers) // 2 + 1]
    for server in majority:
        server.machine.kill()
    if draw.option:
        minority = servers[len(majority) :]
        for server in minority:
            server.machine.kill(power_cut=True)
        node.reboot()
        await _boot_after(operator, 3.0, [node, *minority])
    else:
        await crash(operator, draw)
    await _boot_after(operator, _OUTAGE_S, majority)


async def force_restore(operator, draw):
    """A node is cut off from the servers, and the volumes of its instance are restored on another."""
    node = operator.node_of(draw.app, draw.number)
    await operator.back_up(draw.app, draw.number)
    await asyncio.sleep(draw.app.start_s)
    operator.cluster.faults.lose_nodes([node], [_OUTAGE_S])
    await asyncio.sleep(_OUTAGE_S / 2)
    await operator.restore(draw.app, draw.number, force=True)


async def _boot_after(operator, delay_s, agents):
    await asyncio.sleep(delay_s)
    for agent in agents:
        operator.cluster.faults.boot(agent)
