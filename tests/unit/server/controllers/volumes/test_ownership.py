"""Which volumes a purge would delete together with a job."""

import pytest

from daemon.api import catalog as api
from daemon.model.volume import Step
from tests.unit.server.endpoints.test_volume_data import using

OF_DB = ("db g:/data",)


async def plan(site):
    return (await site.call(api.VOLUME_PLAN_PURGE, id="db")).volumes


@pytest.mark.parametrize("is_purged", [False, True])
async def test_only_a_volume_that_the_job_has_created_goes_with_it(site, is_purged):
    await site.volume("own", mounted_at=OF_DB)
    await site.volume("borrowed")
    await site.volume("of-another", mounted_at=("dbx g:/data",))
    await site.kit.run_and_settle(using("own", "borrowed"))
    if is_purged:
        await site.kit.purge("db")
    assert {row.volume.name: row.why_kept for row in await plan(site)} == {
        "own": "",
        "borrowed": "nothing shows that this job has created it",
    }


async def test_a_volume_that_another_job_names_is_kept(site):
    await site.volume(mounted_at=OF_DB)
    await site.kit.run_and_settle(using("pg"))
    await site.kit.run_and_settle(using("pg", job="reports", count=0))
    [row] = await plan(site)
    assert row.why_kept == 'job "reports" names it too'


async def test_a_move_holds_up_the_deletion_and_its_old_copy_goes_too(site):
    await site.volume(mounted_at=OF_DB)
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.VOLUME_MOVE, id="pg", node_id="b")
    await site.perform(Step.COPY)
    assert {row.obstacle for row in await plan(site)} == {"it is busy with a move"}
    await site.perform()
    rows = sorted((row.node_name, row.why_kept, row.obstacle) for row in await plan(site))
    assert rows == [("a", "", ""), ("b", "", "")]


async def test_a_lost_node_holds_up_the_deletion(site):
    await site.volume(mounted_at=OF_DB)
    await site.lose("a")
    [row] = await plan(site)
    assert "is down" in row.obstacle
