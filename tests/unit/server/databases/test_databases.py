"""What the servers do for a database with a standby, in virtual time. The test plays the nodes and Patroni."""

import asyncio
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.terminal.console import Console
from daemon.cli.volumes import superseded
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.monitoring.condition import Trial
from daemon.model.networking.service import ServiceInstance
from daemon.model.storage.database import (
    LEASE_S,
    Acquire,
    Activity,
    Describe,
    EndHandover,
    Initialize,
    Leave,
    Member,
    Renew,
    SetSync,
    Sync,
)
from daemon.model.write import WriteId
from tests.support.database_site import client, db


async def test_a_running_database_stays_on_its_volume_and_then_gets_its_standby(site):
    await site.cluster.deploy(db(""))
    [home] = site.cluster.nodes("db")
    plain = site.alloc(home)
    await site.cluster.deploy(db())
    assert site.cluster.nodes("db") == [home] and site.alloc(home).id != plain.id
    primary, standby = await site.found()
    assert await site.volumes() == sorted([(home, "ready"), (standby, "standby")])
    assert await site.reached() == [primary] and (await site.status()).is_protected
    assert site.state.latest_deployment("default", "shop").status == "successful"
    assert not await site.alerts()


async def test_only_the_recorded_standby_gets_the_lock_and_only_after_the_lease(site, pair):
    primary, standby = pair
    assert (await site.ask(standby, Acquire())).is_refused
    await site.record(primary)
    assert (await site.ask(standby, SetSync(sync=Sync(leader="x")))).is_refused
    [alert] = await site.alerts()
    assert "only copy" in alert.details[0] and not alert.critical
    del site.doing[primary]
    await asyncio.sleep(LEASE_S - 2)
    assert (await site.ask(standby)).store.leader
    await asyncio.sleep(4)
    assert (await site.ask(standby, Acquire())).is_refused
    assert (await site.ask(primary, Renew())).is_refused
    [alert] = await site.alerts()
    assert alert.critical


async def test_a_forced_promotion_says_what_it_gives_up(site, pair):
    primary, standby = pair
    with pytest.raises(Conflict, match="db switchover"):
        await site.cluster.call(api.DATABASE_HANDOVER, job_id="shop", force=True)
    await site.record(primary)
    await site.ask(primary, position=5 << 20)
    await site.ask(standby, position=2 << 20)
    del site.doing[primary]
    await asyncio.sleep(LEASE_S + 2)
    assert f"waits for {primary}" in (await site.status()).verdict
    plan = await site.cluster.call(api.DATABASE_HANDOVER, job_id="shop", force=True, dry_run=True)
    assert plan.node_name == standby and f"only {primary} has, at least 3" in plan.loss
    assert (await site.ask(standby, Acquire())).is_refused
    await site.cluster.call(api.DATABASE_HANDOVER, job_id="shop", force=True)
    assert not (await site.ask(standby, Acquire())).is_refused


@pytest.mark.parametrize("is_purged", [False, True])
async def test_without_the_key_the_database_goes_on_with_the_data_of_the_last_primary(site, pair, is_purged):
    old, new = pair
    volume_id = (await site.cluster.call(api.VOLUME_GET, id="shop-data")).volume.id
    await site.fail_over(old, new)
    assert await site.reached() == [new]
    site.doing.clear()
    if is_purged:
        await site.cluster.call(api.JOB_DEREGISTER, id="shop", purge=True)
        await site.cluster.settle()
    await site.cluster.deploy(db(""))
    assert site.cluster.nodes("db") == [new]
    assert await site.volumes() == sorted([(new, "ready"), (old, "superseded")])
    assert (await site.cluster.call(api.VOLUME_GET, id="shop-data")).volume.id == volume_id


async def test_a_diverged_primary_keeps_its_data_and_starts_anew(site, pair):
    old, new = pair
    await site.fail_over(old, new)
    before = site.alloc(old)
    await site.ask(old, Describe(member=Member(activity=Activity.DIVERGED)))
    await site.cluster.settle(3)
    with pytest.raises(NotFound, match="was replaced"):
        await site.cluster.as_node(before.node_id, api.NODE_ASK_STORE, alloc_id=before.id)
    [standby] = set(site.cluster.nodes("db")) - {new}
    assert await site.volumes() == sorted([(new, "ready"), (old, "superseded"), (standby, "standby")])
    [kept] = (await site.status()).superseded
    assert (await site.cluster.call(api.VOLUME_GET, id=kept)).volume.node_id == before.node_id


async def test_the_standby_of_a_machine_that_stays_away_is_replaced(site, pair):
    primary, standby = pair
    del site.doing[standby]
    await site.lose(standby)
    await site.record(primary)
    await asyncio.sleep(240)
    assert await site.volumes() == sorted([(primary, "ready"), (standby, "unavailable")])
    await site.cluster.settle(30)
    assert set(site.cluster.nodes("db")) == {"n1", "n2", "n3"} - {standby}


@pytest.mark.parametrize("is_standby_full", [False, True])
async def test_a_full_primary_keeps_its_lock_only_if_its_standby_is_full_too(site, pair, is_standby_full):
    primary, standby = pair
    site.doing.clear()
    await site.ask(standby, Describe(member=Member(activity=Activity.WAITING, is_full=is_standby_full)))
    own = await site.ask(primary, Describe(member=Member(activity=Activity.WRITING, is_full=True)))
    alone = SetSync(sync=Sync(leader=own.member, index=own.store.sync.index))
    for change in (alone, Renew(), Acquire()):
        assert (await site.ask(primary, change)).is_refused != is_standby_full


async def test_no_copy_is_given_up_while_there_is_no_primary(site, pair):
    primary, standby = pair
    await site.record(primary)
    site.doing = {standby: Activity.WAITING}
    await asyncio.sleep(900)
    assert await site.volumes() == sorted([(primary, "ready"), (standby, "standby")])


async def test_an_update_takes_the_standby_first_and_the_primary_only_when_that_follows_again(site, pair):
    primary, standby = pair
    del site.doing[standby]
    await site.ask(standby, Describe(member=Member(activity=Activity.STREAMING)))
    job, _ = site.cluster.converted(db(image="postgres:17.2"))
    await site.cluster.kit.run(job)
    await asyncio.sleep(1)
    await site.ask(standby, Leave())
    await site.record(primary)
    await site.cluster.settle()
    site.doing[standby] = Activity.STREAMING
    await site.cluster.settle()
    assert (site.alloc(primary).job_version, site.alloc(standby).job_version) == (0, 1)
    await site.record(primary, standby)
    await site.cluster.settle()
    assert site.alloc(primary).job_version == 1


@pytest.mark.parametrize(
    ("trial", "status"),
    [(Trial(failed_check="check health fails"), "successful"), (Trial(crashes=3), "failed")],
    ids=["check", "crashes"],
)
async def test_a_change_of_role_during_a_probation_does_not_undo_the_release(site, trial, status):
    await site.cluster.deploy(db(""))
    await site.cluster.deploy(db())
    primary, _ = await site.found()
    await site.report(site.alloc(primary), trial)
    assert site.deployments()[1] == status


async def test_a_drain_asks_for_a_switchover_and_then_moves_the_standby(site, pair):
    primary, standby = pair
    before = site.alloc(primary)
    await site.cluster.drain(primary, drain_spec=api.DrainSpec(move_volumes=True))
    reply = await site.ask(standby)
    assert reply.store.handover.candidate == reply.member and not site.alloc(primary).terminal
    del site.doing[primary]
    await site.ask(primary, Leave())
    assert not (await site.ask(standby, Acquire())).is_refused
    site.doing[standby] = Activity.WRITING
    await site.cluster.settle()
    assert set(site.cluster.nodes("db")) == {"n1", "n2", "n3"} - {primary}
    assert site.state.node(before.node_id).drain_strategy is None


async def test_an_instance_reaches_the_store_only_through_its_own_node(site, pair):
    primary, standby = map(site.alloc, pair)
    for operation in (api.NODE_ASK_STORE, api.NODE_BRIEF_INSTANCE):
        with pytest.raises(NotFound):
            await site.cluster.as_node(standby.node_id, operation, alloc_id=primary.id)


async def test_what_the_cluster_lacks_is_refused_before_anything_changes(site, monkeypatch):
    await site.cluster.deploy(db(""))
    with pytest.raises(InvalidInput, match="cannot get its standby: no node can take"):
        await site.cluster.deploy(db("postgres: {standby: 3}"))
    monkeypatch.undo()
    with pytest.raises(InvalidInput, match="needs 3 servers, and the cluster has 1"):
        await site.cluster.deploy(db())
    assert site.state.job("default", "shop").version == 0 and len(await site.volumes()) == 1


@pytest.mark.parametrize(
    ("image", "why"), [("postgres:18", "data of PostgreSQL 17"), ("redis", "official image")]
)
async def test_an_image_that_cannot_open_the_data_is_refused(site, pair, image, why):
    with pytest.raises(InvalidInput, match=why):
        await site.cluster.deploy(db(image=image))


async def test_the_plan_shows_both_nodes_before_there_is_a_volume(site):
    [group] = (await site.cluster.plan(db())).outlook
    assert len(set(group.nodes)) == 2 and group.on_loss == "fails-over"


async def test_the_verdict_waits_for_the_volume_of_a_further_standby(site, pair):
    job, _ = site.cluster.converted(db("postgres: {standby: 2}"))
    answer = await site.cluster.kit.run(job)
    await asyncio.sleep(10)
    outcome = (await site.cluster.call(api.JOB_OUTCOME, id="shop", since_index=answer.index)).outcome
    assert outcome.verdict != "blocked" and site.deployments()[1] == "running"


async def test_a_repeated_switchover_asks_only_once(site, pair):
    request = {"job_id": "shop", "write_id": WriteId(writer="laptop", number=1)}
    await site.cluster.call(api.DATABASE_HANDOVER, **request)
    asked = (await site.ask(pair[1])).store.handover
    await site.fail_over(*pair)
    await site.ask(pair[1], EndHandover(index=asked.index))
    site.doing[pair[0]] = Activity.STREAMING
    await site.record(*reversed(pair))
    await site.cluster.settle()
    await site.cluster.call(api.DATABASE_HANDOVER, **request)
    assert not (await site.ask(pair[1])).store.handover.candidate


async def test_a_release_of_its_client_does_not_wait_for_a_standby_that_is_away(site):
    await site.cluster.deploy(db(), client("one"))
    primary, standby = await site.found()
    del site.doing[standby]
    await site.lose(standby)
    await site.record(primary)
    await site.cluster.deploy(db(), client("two"))
    assert [each.job_version for each in site.cluster.kit.live("shop") if each.task_group == "web"] == [1]
    assert site.deployments() == ["successful", "successful"]


@pytest.mark.parametrize("has_check", [False, True])
@pytest.mark.parametrize("then", [Activity.STREAMING, Activity.STOPPED])
async def test_a_release_waits_for_a_copy_of_any_length_but_for_nothing_else(site, has_check, then):
    await site.cluster.deploy(db(""))
    await site.cluster.deploy(db())
    [primary] = site.cluster.nodes("db")
    for change in (Initialize(system_id="7", major="17"), Acquire()):
        await site.ask(primary, change)
    site.doing[primary] = Activity.WRITING
    site.cluster.unproven = {1} if has_check else set()
    await site.cluster.settle(3)
    [standby] = set(site.cluster.nodes("db")) - {primary}
    site.doing[standby] = Activity.CLONING
    await asyncio.sleep(620)
    site.doing[standby] = Activity.STOPPED
    await asyncio.sleep(60)
    assert site.deployments() == ["successful", "running"]
    if then is Activity.STREAMING:
        site.doing[standby] = then
        site.cluster.unproven = set()
        await site.record(primary, standby)
        await site.cluster.settle()
        assert site.deployments() == ["successful", "successful"]
    else:
        await asyncio.sleep(600)
        assert site.deployments()[1] == "failed"


async def test_a_registered_service_leads_only_to_the_primary(site, pair):
    async def found():
        answer = await site.cluster.call(api.SERVICE_GET, name="orders")
        return [site.state.node(each.node_id).name for each in answer.instances]

    for alloc in map(site.alloc, pair):
        service = ServiceInstance(id=alloc.id, service_name="orders", address="10.0.0.1", port=5432)
        await site.cluster.as_node(
            alloc.node_id,
            api.NODE_UPDATE_ALLOC,
            updates=(alloc,),
            services={alloc.id: (service,)},
        )
    assert await found() == [pair[0]]
    await site.fail_over(*pair)
    assert await found() == [pair[1]]


@pytest.mark.parametrize("fails_over", [False, True])
async def test_a_client_is_not_blamed_for_crashes_in_a_failover(site, fails_over):
    await site.cluster.deploy(db(), client("one"))
    pair = await site.found()
    await site.cluster.deploy(db(), client("two"))
    if fails_over:
        await site.fail_over(*pair)
    [alloc] = (each for each in site.cluster.kit.live("shop") if each.task_group == "web")
    await site.report(alloc, Trial(crashes=3))
    assert site.deployments()[1] == ("successful" if fails_over else "failed")


async def test_a_standby_goes_only_where_its_data_has_room(site):
    await site.cluster.deploy(db(""))
    [home] = site.cluster.nodes("db")
    site.disks = {name: api.VolumeMeasure(room_bytes=1 << 30) for name in ("n1", "n2", "n3")}
    site.disks[home] = api.VolumeMeasure(used_bytes=5 << 30)
    for attempt in (site.cluster.plan, site.cluster.deploy):
        with pytest.raises(InvalidInput, match=r"lacks room for 5.* free some space \(2 of 3"):
            await attempt(db())
    assert site.state.job("default", "shop").version == 0
    chosen = max((node for node in site.state.nodes() if node.name != home), key=lambda node: node.id).name
    site.disks[chosen] = api.VolumeMeasure(room_bytes=6 << 30)
    await site.cluster.deploy(db())
    assert await site.found() == (home, chosen)


@pytest.mark.parametrize("settings", ["postgres: {standby: 1}", "postgres: {standby: 0}"])
@pytest.mark.parametrize(
    ("disk", "why"), [(api.VolumeMeasure(has_unlogged_rows=True), "SET LOGGED"), (None, "does not answer")]
)
async def test_data_is_not_adopted_if_it_may_lose_unlogged_rows(site, settings, disk, why):
    await site.cluster.deploy(db(settings))
    await site.cluster.deploy(db(""))
    [home] = site.cluster.nodes("db")
    site.disks[home] = disk
    for attempt in (site.cluster.plan, site.cluster.deploy):
        with pytest.raises(InvalidInput, match=why):
            await attempt(db(settings))
    with pytest.raises(InvalidInput, match=why):
        await site.cluster.call(api.JOB_REVERT, job_id="shop", job_version=0)
    assert site.state.job("default", "shop").version == 1


async def test_unlogged_rows_of_a_running_database_are_named_and_hold_up_no_release(site, pair):
    primary, _ = pair
    del site.doing[primary]
    site.disks[primary] = api.VolumeMeasure(has_unlogged_rows=True)
    await site.ask(primary, Describe(member=Member(activity=Activity.WRITING, has_unlogged_rows=True)))
    assert "nothing but the rows of UNLOGGED tables" in (await site.status()).verdict
    await site.cluster.plan(db(), client("one"))


async def test_the_status_tells_a_dead_machine_from_a_standby_that_starts_or_has_ended(site, pair):
    primary, standby = pair
    await site.record(primary)
    site.doing[standby] = Activity.STOPPED
    await asyncio.sleep(2)
    assert f"on {standby} is starting." in (await site.status()).verdict
    del site.doing[standby]
    await asyncio.sleep(LEASE_S + 2)
    assert "does not run; `encamp logs shop/db`" in (await site.status()).verdict
    await site.lose(standby)
    assert "is down with its machine" in (await site.status()).verdict


async def test_a_plan_says_what_ends_with_the_line(site, pair):
    warnings = (await site.cluster.plan(db(""))).warnings
    assert any("has no standby and its log is not archived" in each for each in warnings)


COUNTS = {"": 1, "postgres: {standby: 0}": 1, "postgres: {standby: 1}": 2, "postgres: {standby: 2}": 3}


@pytest.mark.parametrize("how", ["rollback", "preserve_counts", "uncounted"])
@pytest.mark.parametrize(("earlier", "later"), [(0, 2), (2, 0), (1, 2), (3, 2)])
async def test_the_count_of_a_database_is_never_kept_as_if_it_had_been_scaled(site, earlier, later, how):
    settings, later_settings = list(COUNTS)[earlier], list(COUNTS)[later]
    for each in (settings, later_settings):
        await site.cluster.deploy(db(each))
    if how == "rollback":
        await site.cluster.call(api.JOB_REVERT, job_id="shop", job_version=0, preserve_counts=True)
    else:
        job, _ = site.cluster.converted(db(settings))
        wish = {"uncounted": ("db",)} if how == "uncounted" else {"preserve_counts": True}
        await site.cluster.call(api.JOB_REGISTER, job=job, **wish)
    assert site.state.job("default", "shop").group("db").count == COUNTS[settings]


async def test_two_plain_servers_never_follow_a_database_on_its_volume(site, pair):
    job = site.state.job("default", "shop")
    edited = replace(job, task_groups=(replace(job.group("db"), postgres=None),))
    with pytest.raises(InvalidInput, match="set its count to 1"):
        await site.cluster.call(api.JOB_REGISTER, job=edited)


async def test_the_status_of_a_stopped_database_suggests_no_promotion(site, pair):
    site.doing.clear()
    await site.cluster.call(api.JOB_DEREGISTER, id="shop")
    await asyncio.sleep(LEASE_S + 2)
    assert "`encamp job start shop`" in (await site.status()).verdict


async def test_a_standby_does_not_keep_superseded_data_from_being_cleared(site, pair, capsys, monkeypatch):
    await site.fail_over(*pair)
    await site.ask(pair[0], Describe(member=Member(activity=Activity.DIVERGED)))
    await site.cluster.settle(3)
    page = await site.cluster.call(api.VOLUME_SUMMARIES)
    session = Mock(pages=lambda *_, **__: [page], console=Console())
    monkeypatch.setattr(superseded, "_delete", Mock())
    superseded.delete_superseded(session, "", "shop", force=False, yes=True)
    [kept] = (each.volume for each in page.summaries if each.volume.superseded_by)
    assert f'delete "{kept.name}"' in capsys.readouterr().out
