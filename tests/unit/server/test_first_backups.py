"""A volume with a yearly schedule gets its first backup by itself, at a quiet moment."""

import asyncio
import uuid

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.policies import UpdateStrategy
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import USUAL_CAPABILITIES, DynamicVolume, Step
from daemon.state.commands import VolumesPut
from tests.unit.server.endpoints.storage.test_volume_data import using
from tests.unit.server.test_spread_projects import empty  # noqa: F401

MINUTE_S = 60
YEARLY = BackupPolicy(target="offsite", cron="@yearly", stop_tasks=True)


@pytest.fixture
async def cluster(empty):  # noqa: F811
    await empty.add("n1")
    return empty


async def create(cluster, name="data", backup=YEARLY):
    record = DynamicVolume(
        id=str(uuid.uuid4()),
        name=name,
        node_id="",
        plugin_id="mkdir",
        capabilities=USUAL_CAPABILITIES,
        backup=backup,
    )
    await cluster.call(api.VOLUME_PUT, volume=record, is_new=True)
    await cluster.settle(rounds=1)
    return record


async def submit(cluster, version="1", names=("data",)):
    job = using(*names, job="shop", group={"update": UpdateStrategy()})
    await cluster.kit.run(replace(job, meta={"version": version}))


async def release(cluster, version="1", names=("data",)):
    await submit(cluster, version, names)
    await cluster.settle()


async def volume(cluster):
    return (await cluster.call(api.VOLUME_GET, id="data")).volume


async def operation_after(cluster, minutes):
    await asyncio.sleep(minutes * MINUTE_S)
    return (await volume(cluster)).operation


async def end_step(cluster, **fields):
    record = await volume(cluster)
    step = {"operation_id": record.operation.id, "volume_id": record.id, "step": record.step}
    await cluster.as_node(record.node_id, api.NODE_REPORT_STEP, **step, has_ended=True, **fields)


async def test_it_follows_the_last_release_and_is_not_repeated_if_it_fails(cluster):
    await create(cluster)
    await release(cluster)
    assert await operation_after(cluster, 8) is None
    await release(cluster, "2")
    assert await operation_after(cluster, 8) is None
    first = await operation_after(cluster, 4)
    assert first.is_scheduled and Step.PAUSED_BACKUP in first.steps
    await end_step(cluster, error="wrong password")
    assert (await operation_after(cluster, 12)).id == first.id


async def test_it_waits_for_a_job_and_for_its_first_healthy_release(cluster):
    await create(cluster)
    assert await operation_after(cluster, 12) is None
    await submit(cluster)
    assert await operation_after(cluster, 25) is None


async def test_a_schedule_for_a_running_job_leaves_time_for_its_release(cluster):
    record = await create(cluster, backup=None)
    await release(cluster)
    await asyncio.sleep(11 * MINUTE_S)
    await cluster.call(api.VOLUME_PUT, volume=replace(record, backup=YEARLY))
    assert await operation_after(cluster, 8) is None
    assert await operation_after(cluster, 4) is not None


async def test_its_pause_waits_for_a_release_that_has_begun_meanwhile(cluster):
    await create(cluster)
    await release(cluster)
    await asyncio.sleep(12 * MINUTE_S)
    await submit(cluster, "2")
    while (await volume(cluster)).step_to_perform:
        await end_step(cluster)
    assert (await operation_after(cluster, 0.1)).steps[0] is Step.WAIT
    await cluster.settle()
    assert (await operation_after(cluster, 0.5)).steps[0] is Step.PAUSED_BACKUP


async def test_a_volume_of_an_older_version_keeps_to_its_schedule_also_beside_a_new_one(cluster):
    record = await create(cluster)
    older = replace(await volume(cluster), awaits_first_backup=False)
    await cluster.kit.server.context.propose(VolumesPut(time_ns=1, volumes=(older,)))
    await cluster.call(api.VOLUME_PUT, volume=record)
    await create(cluster, "media")
    await release(cluster, names=("data", "media"))
    assert await operation_after(cluster, 12) is None


@pytest.mark.parametrize(
    ("says_nothing", "second_target", "is_backed_up"),
    [(True, False, True), (False, False, False), (True, True, False)],
)
async def test_a_new_volume_is_backed_up_to_the_only_target(
    cluster, says_nothing, second_target, is_backed_up
):
    if second_target:
        [first] = cluster.kit.server.context.state.table("backup_targets").values()
        await cluster.call(api.TARGET_PUT, target=replace(first, name="other", repository="/mnt/other"))
    record = DynamicVolume(
        id=str(uuid.uuid4()), name="data", node_id="", plugin_id="mkdir", capabilities=USUAL_CAPABILITIES
    )
    await cluster.call(api.VOLUME_PUT, volume=record, is_new=True, keeps_backup=says_nothing)
    await cluster.settle(rounds=1)
    await release(cluster)
    assert (await operation_after(cluster, 12) is not None) == is_backed_up
    if is_backed_up:
        policy = (await volume(cluster)).backup
        assert (policy.cron, policy.keep, policy.stop_tasks) == ("0 3 * * *", {"daily": 14}, False)
