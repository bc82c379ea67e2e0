"""A server that replays its log passes through the cluster's past, which no node may act on."""

import asyncio

import pytest

from daemon.api import catalog as api
from daemon.consensus.applying import Applier
from tests.sim.mixed.applications import Application
from tests.sim.mixed.story import story


async def apply_slowly(applier):
    """In the simulation, applying entries takes no time otherwise."""
    while True:
        await asyncio.sleep(0.03)
        if applier._waiting:
            entry = applier._waiting.popleft()
            applier._publish(entry, applier._apply(entry))
            applier._owner.on_applied_batch()
            applier.progressed.notify()


@pytest.mark.thorough
@pytest.mark.parametrize("was_leader", [False, True])
@story(Application("shop", count=3, start_s=2), plan="mixed")
async def test_nodes_that_restart_with_their_server_keep_their_tasks(user, monkeypatch, was_leader):
    await user.deploy(user.app)
    await user.until_deployed()
    await user.call(api.SYSTEM_GC, api.SYSTEM_GC.request())
    await asyncio.sleep(5)
    user.fewest = 3
    running = user.tasks
    started = user.observer.instances("shop")

    monkeypatch.setattr(Applier, "run", apply_slowly)
    server = next(server for server in user.cluster.servers if server.leads == was_leader)
    server.machine.kill()
    user.world.later(3, server.boot)
    for node in user.cluster.nodes:
        node.machine.kill()
        node._servers = [server.target]
        user.world.later(3.1, node.boot)
    await asyncio.sleep(30)

    assert user.tasks == running
    assert user.observer.instances("shop") == started
    assert user.fewest == 3
