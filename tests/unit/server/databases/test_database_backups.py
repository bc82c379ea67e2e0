"""Backups and restores of a database with a standby, in virtual time. The test plays the nodes and Patroni."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.base import encode
from daemon.model.errors import Conflict
from daemon.model.storage.database import LEASE_S, Acquire, Activity, Describe, Leave, Member
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import Step
from daemon.server.endpoints.storage.volume_data import VolumeDataEndpoints
from tests.support.database_site import db
from tests.unit.server.test_frozen_backups import MEDIA

DATA = "shop-data"
BACKUP = ", backup: {target: offsite, cron: never}"
STOPPING_BACKUP = ", backup: {target: offsite, cron: never, stop_tasks: true}"


async def details(site, name=DATA):
    return (await site.cluster.call(api.VOLUME_GET, id=name)).volume


async def perform(site, until=None, **fields):
    """Report each step of the current operation as its nodes would. Returns the steps."""
    cluster, steps = site.cluster, []
    operation_id = (await details(site)).operation.id
    while (records := site.state.volumes.in_operation(operation_id)) and records[0].step is not until:
        if any(record.state == "pending" for record in records):
            await cluster.settle(1)
            continue
        for record in (record for record in records if record.step_to_perform):
            step = {"operation_id": operation_id, "volume_id": record.id, "step": record.step}
            grant = await cluster.as_node(record.node_id, api.NODE_BEGIN_STEP, **step)
            listings = {order.storage_id: listing(site, record.step, order) for order in grant.orders}
            report = step | {"has_ended": True, "listings": listings} | fields
            await cluster.as_node(record.node_id, api.NODE_REPORT_STEP, **report)
        steps.append(records[0].step)
        await asyncio.sleep(1)
    return list(dict.fromkeys(steps))


def listing(site, step, order):
    known = site.stored.setdefault(order.access.location, [])
    if step in (Step.BACKUP, Step.PAUSED_BACKUP):
        now_ns = site.cluster.kit.server.context.clock.wall_ns()
        tags = (*order.tags, f"log-end={site.log_end}")
        known.append(Snapshot.tagged(f"{sum(map(len, site.stored.values())):08}", now_ns, tags))
    return tuple(known)


async def started(site, *others, backup=BACKUP):
    site.stored, site.log_end = {}, 100
    await site.cluster.deploy(db(), *others, top="spread: true" + backup)
    return await site.found()


@pytest.fixture
async def pair(site):
    """With one backup."""
    nodes = await started(site)
    await site.cluster.call(api.VOLUME_BACKUP, id=DATA)
    await perform(site)
    return nodes


async def is_founded_anew(site, node):
    """Nothing of the replaced data has a say, and a new standby follows."""
    site.doing.clear()
    await site.cluster.settle(3)
    assert site.cluster.nodes("db") == [node]
    reply = await site.ask(node)
    assert not reply.store.system_id and reply.store.primary == reply.member
    await site.found()
    return (await site.status()).is_protected


@pytest.mark.parametrize("backup", [BACKUP, STOPPING_BACKUP], ids=["freeze", "stop"])
async def test_whatever_its_policy_says_the_primary_gets_a_base_backup(site, backup):
    _, standby = await started(site, backup=backup)
    await site.cluster.call(api.VOLUME_BACKUP, id=DATA)
    assert (await details(site)).operation.is_base_backup
    assert await perform(site) == [Step.CHECK, Step.BACKUP, Step.PRUNE]
    other = site.state.volumes.get("default", DATA, site.alloc(standby).node_id)
    for operation in (api.VOLUME_BACKUP, api.VOLUME_MOVE):
        with pytest.raises(Conflict, match=r"standby|db switchover"):
            await site.cluster.call(operation, id=other.id)


async def test_the_other_volumes_share_its_backup_and_do_not_wait_for_a_primary(site):
    primary, _ = await started(site, MEDIA)
    await site.cluster.call(api.VOLUME_BACKUP, id="shop-media")
    data, media = (await details(site)).operation, (await details(site, "shop-media")).operation
    assert data.id == media.id and data.is_base_backup and media.freezes and not media.is_base_backup
    await perform(site)
    del site.doing[primary]
    await site.ask(primary, Leave())
    with pytest.raises(Conflict, match="no primary now; see `encamp db status shop/db`"):
        await site.cluster.call(api.VOLUME_BACKUP, id=DATA)
    await site.cluster.call(api.VOLUME_BACKUP, id="shop-media")
    assert not (await details(site)).step


async def test_a_stopped_database_is_read_like_any_volume(site, pair):
    site.doing.clear()
    await site.cluster.call(api.JOB_DEREGISTER, id="shop")
    await site.cluster.settle()
    await site.cluster.call(api.VOLUME_BACKUP, id=DATA)
    assert not (await details(site)).operation.is_base_backup


@pytest.mark.parametrize("operation", [api.VOLUME_BACKUP, api.VOLUME_RESTORE], ids=["backup", "restore"])
async def test_a_failover_ends_an_operation_and_the_backups_go_on_with_the_new_primary(site, pair, operation):
    old, new = pair
    await site.cluster.call(operation, id=DATA)
    await site.fail_over(old, new)
    volume = await details(site)
    assert not volume.step and "has become the database's primary" in volume.operation.error
    await site.cluster.call(api.VOLUME_BACKUP, id=DATA)
    await perform(site)
    assert (await details(site)).node_id == site.alloc(new).node_id
    assert [len(snapshots) for snapshots in site.stored.values()] == [2]


async def test_no_standby_takes_over_during_a_restore_and_all_replaced_data_is_kept(site, pair):
    primary, standby = pair
    await site.cluster.call(api.VOLUME_RESTORE, id=DATA)
    await perform(site, until=Step.STOP)
    del site.doing[primary]
    await site.ask(primary, Leave())
    assert (await site.ask(standby, Acquire())).is_refused
    site.doing.clear()
    await perform(site)
    assert await is_founded_anew(site, primary)
    assert {(primary, "superseded"), (standby, "superseded")} < set(await site.volumes())


async def test_a_standby_takes_over_once_a_restore_is_cancelled(site, pair):
    primary, standby = pair
    await site.cluster.call(api.VOLUME_RESTORE, id=DATA)
    await perform(site, until=Step.STOP)
    await site.cluster.call(api.VOLUME_CANCEL, id=DATA)
    await site.fail_over(primary, standby)


async def test_a_backup_replaces_a_lost_database_only_if_no_standby_runs(site, pair):
    primary, standby = pair
    await site.record(primary)
    site.doing = {standby: Activity.WAITING}
    await site.lose(primary)
    await asyncio.sleep(LEASE_S + 2)
    with pytest.raises(Conflict, match="db promote -force shop/db"):
        await site.cluster.call(api.VOLUME_RESTORE, id=DATA, force=True)
    site.doing.clear()
    await site.lose(standby)
    await site.cluster.add("n4")
    await site.cluster.call(api.VOLUME_RESTORE, id=DATA, force=True, with_companions=True)
    await perform(site)
    assert await is_founded_anew(site, site.state.node((await details(site)).node_id).name)


async def test_a_rollback_returns_the_database_and_the_files_in_one_switch(site):
    primary, _ = await started(site, MEDIA)
    await site.cluster.call(api.VOLUME_BACKUP, id=DATA)
    await perform(site)
    await site.cluster.deploy(db(), MEDIA.replace("image: m", "image: n"), top="spread: true" + BACKUP)
    plan = await site.cluster.call(api.JOB_PLAN_DATA_REVERT, job_id="shop", job_version=0)
    assert sorted(plan.restored) == [DATA, "shop-media"]
    await site.cluster.call(api.JOB_REVERT_WITH_DATA, job_id="shop", job_version=0)
    await perform(site, until=Step.STOP)
    site.doing.clear()
    await perform(site)
    assert await is_founded_anew(site, primary)


async def test_an_import_leaves_no_standby_that_could_take_over(site, pair, monkeypatch):
    primary, standby = pair
    site.doing.clear()
    await site.cluster.call(api.JOB_DEREGISTER, id="shop")
    await site.cluster.settle()
    monkeypatch.setattr(VolumeDataEndpoints, "_ask_node", AsyncMock())
    request = encode(api.VolumeWrite(id=DATA))
    await site.cluster.kit.dispatcher.call(
        api.VOLUME_IMPORT.name, request, Caller(Role.LOCAL), stream=object()
    )
    assert await site.volumes() == sorted([(primary, "unfilled"), (standby, "superseded")])


async def test_a_rehearsal_runs_one_plain_server_on_the_backup(site, pair):
    await site.fail_over(*pair)
    await site.cluster.call(api.REHEARSE, job_id="shop")
    [copy] = (each for each in site.state.jobs() if each.rehearsal)
    assert [(group.count, group.postgres) for group in copy.task_groups] == [(1, None)]


async def test_the_volume_does_not_move_but_its_machine_can_be_removed(site, pair):
    with pytest.raises(Conflict, match="`encamp db switchover shop/db` moves the primary"):
        await site.cluster.call(api.VOLUME_MOVE, id=DATA)
    for node in pair:
        assert not (await site.cluster.call(api.REMOVAL_PLAN, id=node)).obstacles
    [spare] = {"n1", "n2", "n3"} - set(pair)
    await site.cluster.drain(spare)
    [obstacle] = (await site.cluster.call(api.REMOVAL_PLAN, id=pair[1])).obstacles
    assert "no other node can take its instance" in obstacle
    del site.doing[pair[1]]
    await site.lose(pair[1])
    await site.cluster.call(api.MACHINE_REMOVE, id=pair[1])
    assert await site.volumes() == [(pair[0], "ready")]


async def test_a_purge_deletes_the_volumes_of_all_instances(site, pair):
    plan = await site.cluster.call(api.VOLUME_PLAN_PURGE, id="shop")
    assert [row.why_kept for row in plan.volumes] == ["", ""]


async def test_each_replaced_directory_keeps_a_volume_and_a_restore_names_the_primarys(site):
    primary, standby = await started(site)
    await site.cluster.call(api.VOLUME_BACKUP, id=DATA)
    await perform(site)
    directories = set()
    for _ in range(3):
        replaced = (await details(site)).storage_id
        await site.cluster.call(api.VOLUME_RESTORE, id=DATA)
        site.doing.clear()
        await perform(site)
        await site.cluster.settle(5)
        named = (await site.cluster.call(api.VOLUME_GET, id=DATA)).superseded[-1]
        assert (await details(site, named)).storage_id == replaced
        primary, standby = await site.found()
        await site.fail_over(primary, standby)
        await site.ask(primary, Describe(member=Member(activity=Activity.DIVERGED)))
        directories |= {volume.storage_id for volume in site.state.volumes.all()}
        await site.cluster.settle(5)
        assert directories <= {volume.storage_id for volume in site.state.volumes.all()}
