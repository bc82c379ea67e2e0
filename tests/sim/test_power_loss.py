"""The seconds between a machine's power loss and its being marked as down."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.story import story

pytestmark = pytest.mark.thorough

SHOP = Application("shop", count=2, start_s=10)


@pytest.mark.parametrize("index", [0, 1])
@story(SHOP)
async def test_a_deployment_spares_the_survivor_once_a_heartbeat_is_overdue(user, index):
    lost, survivor = user.tasks[index], user.tasks[1 - index]
    next(node for node in user.cluster.nodes if node.machine is lost.machine).reboot()
    await asyncio.sleep(5)
    await user.deploy(SHOP)
    proxy = next(node.proxy for node in user.cluster.nodes if node.has_power)
    await user.until(lambda: survivor not in proxy.targets(SHOP.host, "/"))
    assert any(task.responds for task in proxy.targets(SHOP.host, "/"))


@story(SHOP, plan="mixed")
async def test_no_evaluation_waits_for_the_worker_of_a_dead_server(user):
    job = service_job(Application("idle", count=0, start_s=1))
    group = replace(job.task_groups[0], services=())
    followers = [server for server in user.cluster.servers if not server.leads]
    followers[0].machine.kill(power_cut=True)
    await asyncio.sleep(10)
    await asyncio.gather(
        *(user.run_job(replace(job, id=f"idle{n}", task_groups=(group,))) for n in range(20))
    )
    await asyncio.sleep(2)
    listed = await user.call(api.EVAL_LIST, api.EVAL_LIST.request())
    assert {each.status for each in listed.evaluations} == {"complete"}
