"""Who may restart for new files: as many instances at a time as the update policy allows, and none after a bad one."""

import asyncio

import pytest

from daemon.api.templates import NODE_RESTART_SLOT, RestartSlotRequest
from daemon.model.enums import ClientStatus
from daemon.model.policies import UpdateStrategy
from daemon.server.config import ServerConfig
from tests.support.serverkit import Kit, make_job


@pytest.mark.parametrize("max_parallel", [0, 1])
async def test_the_leader_gives_turns(max_parallel):
    kit = await Kit(ServerConfig(data_dir=None)).start()
    try:
        node = await kit.node()
        quick = UpdateStrategy(max_parallel=max_parallel, min_healthy_time_ns=0)
        await kit.run_and_settle(make_job("web", count=3, group={"update": quick}))
        allocs = kit.allocs("web")

        async def may(alloc):
            request = RestartSlotRequest(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id)
            return (await kit.call(NODE_RESTART_SLOT, request)).may_restart

        for alloc in allocs:
            await kit.report(node, alloc, ClientStatus.RUNNING)
        first, second, _ = allocs
        assert await may(first)
        assert await may(second) == (max_parallel == 0)
        await asyncio.sleep(0.01)
        await kit.report(node, first, ClientStatus.RUNNING)
        assert await may(second), "the first one has started again"
    finally:
        await kit.close()
