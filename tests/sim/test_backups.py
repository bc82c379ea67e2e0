"""A successful backup restores, and what ran before a backup, move or restore runs after it."""

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import Eligibility
from daemon.model.releases.dependency import Dependency
from daemon.model.storage.volume import Step
from tests.sim.mixed.applications import LARGE, Application, competing_job, service_job
from tests.sim.mixed.operator import Refused
from tests.sim.mixed.story import story

DB = Application("db", count=1, start_s=2, size=LARGE, volume_names=("data", "wal"), has_variable=True)
KV = Application("kv", count=2, start_s=5, volume_names=("shard",))
DATA = "data[0]"

thorough = pytest.mark.thorough


async def until_step(user, step, volume=DATA):
    """None: until the operation has ended."""
    async with asyncio.timeout(200):
        found = await user.call(api.VOLUME_GET, api.IdQuery(id=volume))
        while found.volume.step is not step:
            found = await user.call(api.VOLUME_GET, api.IdQuery(id=volume, min_query_index=found.index))
    return found.volume.operation


async def restarted(user, before, limit_s=30):
    """The task that follows this one."""
    await user.until(lambda: user.tasks and user.tasks != [before] and user.tasks[0].responds, limit_s)
    return user.tasks[0]


async def close_node(user, node_id):
    request = api.NodeEligibilityRequest(node_id=node_id, eligibility=Eligibility.INELIGIBLE)
    await user.call(api.NODE_ELIGIBILITY, request)


@pytest.mark.parametrize("obstacle", ["no room", pytest.param("ineligible", marks=thorough)])
@story(DB)
async def test_a_backup_and_a_restore_keep_the_allocation(user, obstacle):
    (first,) = user.tasks
    if obstacle == "no room":
        await user.run_job(competing_job(len(user.cluster.nodes)))
    else:
        await close_node(user, user.node_id(first))
    await user.back_up(DB, 0)
    second = await restarted(user, first)
    await user.restore(DB, 0)
    third = await restarted(user, second)
    assert third.config.alloc_id == first.config.alloc_id
    assert set(third.volumes.values()).isdisjoint(first.volumes.values())
    assert len(user.observer.instances("db")) == 3


@thorough
@pytest.mark.parametrize("fault", ["none", "crash"])
@story(DB)
async def test_a_node_resumes_a_paused_task_without_any_server(user, fault):
    (first,) = user.tasks
    node, (server,) = user.node_of(DB, 0), user.cluster.servers
    await user.call(api.VOLUME_BACKUP, api.VolumeBackupRequest(id=DATA))
    await user.until_gone([first])
    server.machine.kill()
    if fault == "crash":
        node.machine.kill()
        user.cluster.faults.boot(node)
    second = await restarted(user, first)
    user.cluster.faults.boot(server)
    operation = await until_step(user, None)
    assert bool(operation.error) == (fault == "crash")
    assert user.tasks == [second]


@thorough
@story(dataclasses.replace(DB, has_variable=False))
async def test_the_source_of_a_move_starts_again_only_after_a_committed_abort(user):
    (first,) = user.tasks
    node, (server,) = user.node_of(DB, 0), user.cluster.servers
    await user.call(api.VOLUME_MOVE, api.VolumeMoveRequest(id=DATA))
    operation = await until_step(user, Step.SYNC)
    destination = next(
        each for each in user.cluster.nodes if each.identity.node_id == operation.target_node_id
    )
    destination.machine.kill()
    server.machine.kill()
    node.reboot()
    user.cluster.faults.boot(node)
    await asyncio.sleep(25)
    assert not user.tasks
    user.cluster.faults.boot(server)
    await user.call(api.VOLUME_CANCEL, api.VolumeWrite(id=DATA))
    assert (await restarted(user, first)).config.alloc_id == first.config.alloc_id


@story(DB)
async def test_no_other_job_takes_the_room_that_a_move_needs(user):
    (first,) = user.tasks
    await user.call(api.VOLUME_MOVE, api.VolumeMoveRequest(id=DATA))
    await user.run_job(competing_job(len(user.cluster.nodes)))
    assert (await restarted(user, first)).machine is not first.machine
    await user.until(lambda: len(user.observer.running("competitor")) == 2 * len(user.cluster.nodes) - 1, 30)


@thorough
@pytest.mark.parametrize("step", [Step.COPY, Step.SYNC])
@story(DB)
async def test_a_move_is_given_up_if_its_destination_no_longer_takes_work(user, step):
    (first,) = user.tasks
    await user.call(api.VOLUME_MOVE, api.VolumeMoveRequest(id=DATA))
    await close_node(user, (await until_step(user, step)).target_node_id)
    assert "can no longer take it" in (await until_step(user, None)).error
    await user.until(lambda: user.tasks, 5)
    assert user.tasks[0].config.alloc_id == first.config.alloc_id
    assert first.is_running == (step is Step.COPY)


@thorough
@story(DB)
async def test_a_draining_node_that_was_silent_keeps_its_database_until_the_move_is_repeated(user):
    (first,) = user.tasks
    node = user.node_of(DB, 0)
    await user.drain(first, move_volumes=True)
    await until_step(user, Step.COPY)
    node.machine.kill()
    failed = await until_step(user, None)
    assert "unreachable" in failed.error
    assert failed.is_interrupted
    await asyncio.sleep(10)
    user.cluster.faults.boot(node)
    await until_step(user, Step.COPY)
    assert first.responds
    assert not (await user.call(api.ALLOC_GET, api.IdQuery(id=first.config.alloc_id))).allocation.terminal
    assert (await restarted(user, first)).machine is not first.machine


@thorough
@story(dataclasses.replace(KV, backup_cron="* * * * *"))
async def test_replicas_with_one_schedule_take_turns(user):
    await asyncio.sleep(200)
    assert all(len(user.world.volume_data.snapshots[f"shard[{index}]"]) >= 3 for index in range(2))
    assert user.fewest == 1


@thorough
@story(dataclasses.replace(DB, backup_cron="* * * * *"))
async def test_a_schedule_pauses_a_job_once_for_all_its_volumes(user):
    await asyncio.sleep(200)
    await until_step(user, None)
    snapshots = user.world.volume_data.snapshots
    assert snapshots[DATA] == snapshots["wal[0]"]
    assert len(user.observer.instances("db")) == len(snapshots[DATA]) + 1 > 3
    assert not [each for each in await user.alert_ids() if "db" in each]


@thorough
@story(DB)
async def test_a_restore_passes_over_a_backup_that_lacks_a_volume_only_on_request(user):
    data = user.world.volume_data
    await user.back_up(DB, 0)
    await asyncio.sleep(20)
    await user.back_up(DB, 0)
    data.listed["wal[0]"].pop()
    request = api.VolumeRestoreRequest(id=DATA, with_companions=True, snapshot=data.listed[DATA][-1].id)
    with pytest.raises(Refused, match="same backup"):
        await user.operate(api.VOLUME_RESTORE, request)
    with pytest.raises(Refused, match="there are newer snapshots"):
        await user.restore(DB, 0)
    older = api.VolumeRestoreRequest(id=DATA, with_companions=True, snapshot=data.listed[DATA][0].id)
    await user.operate(api.VOLUME_RESTORE, older)
    await user.until(lambda: user.tasks)
    assert len({data.directories[path] for path in user.tasks[0].volumes.values()}) == 1


@thorough
@story(KV, plan="mixed")
async def test_a_replica_does_not_move_to_the_node_of_another(user):
    for _ in range(4):
        await user.operate(api.VOLUME_MOVE, api.VolumeMoveRequest(id="shard[0]"))
        await user.until(lambda: len(user.reached()) == 2)
        assert user.tasks[0].machine is not user.tasks[1].machine


@thorough
@pytest.mark.parametrize("obstacle", ["Missing: variable", "its job is stopped"])
@story(DB)
async def test_a_move_stops_no_job_that_could_not_start_anew(user, obstacle):
    if obstacle == "Missing: variable":
        await user.call(api.VARIABLE_DELETE, api.VariableDeleteRequest(path=DB.variable))
    else:
        await user.run_job(service_job(Application("other", 1, 0)))
        await user.run_job(service_job(dataclasses.replace(DB, depends_on="other")))
        await asyncio.sleep(30)
        await user.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="other"))
    await asyncio.sleep(5)
    (first,) = user.tasks
    await user.call(api.VOLUME_MOVE, api.VolumeMoveRequest(id=DATA))
    assert obstacle in (await until_step(user, None)).error
    assert first.responds


@thorough
@story(dataclasses.replace(DB, has_variable=False, start_s=20))
async def test_a_restore_that_meets_a_boot_does_not_wait_for_the_order_of_paused_groups(user):
    job = service_job(user.app)
    (database,) = job.task_groups
    (task,) = database.tasks
    reader = replace(
        database,
        name="reader",
        services=(),
        depends_on=(Dependency(group=database.name),),
        volumes={name: replace(request, read_only=True) for name, request in database.volumes.items()},
        tasks=(replace(task, volume_mounts=(), resources=replace(task.resources, cpu=50, memory_mb=50)),),
    )
    node = user.node_of(DB, 0)
    await user.run_job(replace(job, task_groups=(database, reader)))
    await user.until_deployed()
    await user.back_up(DB, 0)
    await user.until(lambda: len(user.tasks) == 2, 60)
    await asyncio.sleep(40)

    async def reboot():
        await until_step(user, Step.STOP)
        node.reboot()
        user.cluster.faults.boot(node)
        async with asyncio.timeout(user.app.start_s - 5):
            await until_step(user, None)

    await asyncio.gather(reboot(), user.restore(DB, 0))
    await user.until(lambda: len(user.tasks) == 2, 60)


@thorough
@pytest.mark.parametrize("is_home_closed", [False, True])
@story(DB)
async def test_lost_volumes_get_the_newer_copies_that_their_move_has_left(user, is_home_closed):
    (first,) = user.tasks
    await user.back_up(DB, 0)
    before_move = await restarted(user, first)
    home_id, directories = user.node_id(before_move), before_move.volumes
    await user.call(api.VOLUME_MOVE, api.VolumeMoveRequest(id=DATA))
    moved = await restarted(user, before_move)
    disks = user.world.volume_data.directories
    rows = {volume: disks[directory] for volume, directory in directories.items()}
    request = api.VolumeRestoreRequest(id=DATA, force=True, from_copies=True)
    with pytest.raises(Refused, match="its node is up"):
        await user.call(api.VOLUME_RESTORE, request)

    user.observer.on_sample.clear()
    lost_node = user.node_of(DB, 0)
    lost_node.reboot()
    if is_home_closed:
        await close_node(user, home_id)
    await asyncio.sleep(90)
    await user.call(api.VOLUME_RESTORE, request)
    returned = await restarted(user, moved, 60)
    assert (user.node_id(returned) == home_id) != is_home_closed
    assert {volume: disks[directory] for volume, directory in returned.volumes.items()} == rows

    lost_node.boot()
    await asyncio.sleep(60)
    assert user.tasks == [returned]
