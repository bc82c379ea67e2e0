"""Work that is due while the log takes no entries, as with a full disk, is done once it does again."""

import asyncio
from contextlib import contextmanager
from unittest.mock import patch

from daemon.api import catalog as api
from daemon.model.enums import JobType, NodeStatus
from daemon.model.errors import Unavailable
from daemon.model.policies import PeriodicConfig
from tests.support.serverkit import make_job
from tests.unit.server.admission.test_env_steps import cluster
from tests.unit.server.test_runs import scheduled, wait_with_heartbeats

__all__ = ["cluster"]


@contextmanager
def log_is_full(kit):
    with patch.object(type(kit.server.context), "propose", side_effect=Unavailable("the disk is full")):
        yield


async def test_a_silent_node_goes_down(kit):
    node = await kit.node()
    with log_is_full(kit):
        await asyncio.sleep(60)
    await asyncio.sleep(60)
    assert (await kit.call(api.NODE_GET, api.IdQuery(id=node.id))).node.status is NodeStatus.DOWN


async def test_a_periodic_job_makes_up_for_its_launch(kit):
    await kit.run(make_job(type=JobType.BATCH, periodic=PeriodicConfig(specs=("*/5 * * * *",))))
    due_ns = (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).next_launch_ns
    with log_is_full(kit):
        await asyncio.sleep((due_ns - kit.server.context.clock.wall_ns()) / 1e9 + 10)
    await asyncio.sleep(30)
    assert (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).children == api.JobChildren(pending=1)


async def test_a_schedule_makes_up_for_its_run(cluster, kit):
    await cluster.release(scheduled(cron="*/5 * * * *"))
    [row] = (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).schedules
    with log_is_full(kit):
        await wait_with_heartbeats(cluster, (row.next_ns - kit.server.context.clock.wall_ns()) // 10**9 + 15)
    await wait_with_heartbeats(cluster, 30)
    [after] = (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).schedules
    assert [run.launch_ns for run in after.runs] == [row.next_ns]
