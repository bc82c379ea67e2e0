"""What the servers do for a backup that freezes, and beside a migration, with nodes that the test plays."""

import asyncio
import uuid

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, Unavailable
from daemon.model.levels import ATTRIBUTE
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import Step
from tests.unit.server.test_spread_projects import BACKUP, DB, STOPPING_BACKUP, cluster, empty, web

__all__ = ["cluster", "empty"]

MEDIA = 'media: {image: m, restart: always, volumes: ["media:/media"]}'
READY, FROZEN, DONE = api.Meeting


def volume(cluster, name="shop-data"):
    return next(each for each in cluster.state.volumes.all() if each.name == name)


async def report(cluster, name="shop-data", operation=api.NODE_REPORT_STEP, **fields):
    record = volume(cluster, name)
    step = {"operation_id": record.operation.id, "volume_id": record.id, "step": record.step}
    return await cluster.as_node(record.node_id, operation, **step, has_ended=True, **fields)


async def meet(cluster, name, meeting, run_id="first", **fields):
    record = volume(cluster, name)
    vote = {"operation_id": record.operation.id, "volume_id": record.id, "meeting": meeting, "run_id": run_id}
    return await cluster.as_node(record.node_id, api.NODE_MEET_FOR_FREEZE, **vote, **fields)


async def change_policy(cluster, name="shop-data", **fields):
    stored = volume(cluster, name)
    await cluster.call(
        api.VOLUME_PUT, volume=replace(stored, host_path="", backup=replace(stored.backup, **fields))
    )


@pytest.fixture
async def spread(cluster):
    """A backup of two volumes on two nodes, at its freeze."""
    await cluster.deploy(DB, top="spread: true" + BACKUP)
    await cluster.call(api.NODE_ELIGIBILITY, node_id=volume(cluster).node_id, eligibility="ineligible")
    await cluster.deploy(DB, MEDIA, top="spread: true" + BACKUP)
    assert len(set(cluster.volumes().values())) == 2
    await cluster.call(api.VOLUME_BACKUP, id="shop-data")
    for name in ("shop-data", "shop-media"):
        await report(cluster, name)
    return cluster


async def test_no_node_of_a_spread_project_goes_on_without_the_others(spread):
    for meeting in (READY, FROZEN, DONE):
        with pytest.raises(Unavailable):
            await meet(spread, "shop-data", meeting)
        for name in ("shop-media", "shop-data"):
            verdict = await meet(spread, name, meeting)
            assert not verdict.problem and not verdict.is_alone
    for name, id_ in (("shop-data", "00000001"), ("shop-media", "00000002")):
        record = volume(spread, name)
        [order] = (await report(spread, name, api.NODE_BEGIN_STEP)).orders
        await report(spread, name, listings={record.storage_id: (Snapshot.tagged(id_, 1, order.tags),)})
    stored = [(each.step, each.operation.snapshot) for each in spread.state.volumes.all()]
    assert sorted(stored) == [(Step.PRUNE, "00000001"), (Step.PRUNE, "00000002")]


async def test_an_attempt_that_fails_on_one_node_counts_on_none(spread):
    await meet(spread, "shop-data", DONE, problem="too slow")
    for meeting in (FROZEN, DONE):
        assert (await meet(spread, "shop-media", meeting)).problem == "too slow"
    with pytest.raises(Conflict, match="restarted"):
        await meet(spread, "shop-data", READY, run_id="second")


@pytest.mark.parametrize("had_stop", [False, True])
async def test_a_backup_that_cannot_freeze_stops_only_a_project_that_had_a_stop(cluster, had_stop):
    await cluster.deploy(DB, top="spread: false" + BACKUP)
    await change_policy(cluster, stops_if_unfrozen=had_stop)
    await cluster.call(api.VOLUME_BACKUP, id="shop-data")
    await report(cluster)
    await report(cluster, error="too slow", is_unfrozen=True)
    operation = volume(cluster).operation
    assert (Step.PAUSED_BACKUP in operation.steps) == had_stop
    assert ("`stop_tasks`" in operation.error) != had_stop


@pytest.mark.parametrize(
    ("of_data", "of_media", "expected_s"), [(None, None, 10), (None, 30, 30), (2, None, 2), (20, 30, 20)]
)
async def test_the_shortest_bound_that_is_set_holds_for_all_volumes(cluster, of_data, of_media, expected_s):
    await cluster.deploy(DB, MEDIA, top="spread: true" + BACKUP)
    for name, bound_s in (("shop-data", of_data), ("shop-media", of_media)):
        await change_policy(cluster, name, max_freeze_ns=bound_s and bound_s * 10**9)
    await cluster.call(api.VOLUME_BACKUP, id="shop-data")
    assert [each.operation.max_freeze_ns for each in cluster.state.volumes.all()] == [expected_s * 10**9] * 2


@pytest.mark.parametrize(
    ("replicas", "key", "is_backed_up"), [(1, "", True), (1, ", backup: false", False), (2, "", False)]
)
async def test_the_anonymous_volume_of_a_single_instance_gets_the_default_backup(
    cluster, replicas, key, is_backed_up
):
    await cluster.deploy(web("keeping", replicas), top="spread: true" + key)
    alloc, *_ = cluster.kit.live("shop")
    await cluster.as_node(alloc.node_id, api.NODE_ADD_VOLUME, alloc_id=alloc.id, directory=str(uuid.uuid4()))
    assert (volume(cluster, "shop.web.anonymous").backup is not None) == is_backed_up


async def test_a_node_that_knows_no_freeze_takes_no_copy_that_looks_consistent(empty):
    await empty.add("n1")
    await empty.deploy(DB, top="spread: false" + BACKUP)
    [node] = empty.kit.nodes.values()
    await empty.call(api.NODE_REGISTER, node=replace(node, attributes=node.attributes | {ATTRIBUTE: "6"}))
    with pytest.raises(Conflict, match="upgraded"):
        await empty.call(api.VOLUME_BACKUP, id="shop-data")
    await change_policy(empty, project="", is_default=True)
    with pytest.raises(Conflict, match="upgraded"):
        await empty.call(api.VOLUME_BACKUP, id="shop-data")
    await change_policy(empty, is_default=False)
    await empty.call(api.VOLUME_BACKUP, id="shop-data")
    assert "may be unusable" in volume(empty).operation.warning and not volume(empty).operation.freezes
    await empty.call(api.VOLUME_CANCEL, id="shop-data")
    await change_policy(empty, stops_if_unfrozen=True)
    await empty.call(api.VOLUME_BACKUP, id="shop-data")
    assert Step.PAUSED_BACKUP in volume(empty).operation.steps


@pytest.mark.parametrize("key", [BACKUP, STOPPING_BACKUP], ids=["freeze", "stop"])
async def test_a_backup_waits_for_a_migration_that_begins_meanwhile(cluster, key):
    top = "spread: true" + key
    await cluster.deploy(DB, top=top)
    await cluster.call(api.VOLUME_BACKUP, id="shop-data")
    while volume(cluster).step in (Step.CHECK, Step.UPLOAD):
        await report(cluster)
    job, _ = cluster.converted(DB, "migrate: {image: m, x-encamp: {once: true}}", top=top)
    await cluster.kit.run(job)
    await asyncio.sleep(5)
    [migration] = (alloc for alloc in cluster.kit.live("shop") if alloc.task_group == "migrate")

    async def begins():
        if key == BACKUP:
            try:
                return not (await meet(cluster, "shop-data", READY)).problem
            except Unavailable:
                return False
        if volume(cluster).step_to_perform is Step.WAIT:
            await report(cluster)
        await asyncio.sleep(30)
        return volume(cluster).step is Step.PAUSED_BACKUP

    assert not await begins()
    await cluster.kit.report(cluster.kit.nodes[migration.node_id], migration, ClientStatus.COMPLETE)
    await cluster.settle()
    assert await begins()
