"""Which volumes a purge would delete together with a job."""

import pytest

from daemon.api import catalog as api
from daemon.model.storage.volume import Step, VolumeKind
from tests.unit.server.endpoints.storage.test_volume_data import using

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


@pytest.mark.parametrize(
    ("name", "mounted_at", "kind", "owner"),
    [
        ("db-data", OF_DB, "ordinary", "db"),
        ("db-data", (*OF_DB, "other g:/data"), "ordinary", ""),
        ("db.data", (), "ordinary", ""),
        ("db.g.anonymous", (), "anonymous", "db"),
        ("db.etc.conf..seeded", (), "seeded", "db"),
        ("db..folder", (), "folder", "db"),
        ("db..folder", ("other g:/data",), "folder", "other"),
    ],
)
async def test_the_servers_record_kind_and_owner_whatever_the_request_claims(
    site, name, mounted_at, kind, owner
):
    await site.volume(name, mounted_at=mounted_at, recorded_kind=VolumeKind.SEEDED, recorded_owner="liar")
    await site.call(api.VOLUME_MOVE, id=name, node_id="b")
    volume, copy = (await site.call(api.VOLUME_LIST)).volumes
    assert (volume.recorded_kind, volume.recorded_owner) == (kind, owner)
    assert (copy.recorded_kind, copy.recorded_owner) == (kind, owner)


@pytest.mark.parametrize("is_used", [False, True])
async def test_a_name_proves_the_owner_only_of_a_volume_that_the_job_uses(site, is_used):
    await site.volume("db.conf..seeded")
    await site.volume("pg")
    await site.kit.run_and_settle(using("db.conf..seeded" if is_used else "pg"))
    deleted = [row.volume.name for row in await plan(site) if not row.why_kept]
    assert deleted == (["db.conf..seeded"] if is_used else [])
