"""The runs of a colocated job, while a backup, restore or move stops its services."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.job import TaskGroup
from daemon.model.runs.one_off import Schedule
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.story import story

DB = Application("db", count=1, start_s=20, volume_names=("data",))
DATA = "data[0]"
OPERATIONS = {
    "backup": lambda user: user.back_up(DB, 0),
    "restore": lambda user: user.restore(DB, 0),
    "move": lambda user: user.call(api.VOLUME_MOVE, api.VOLUME_MOVE.request(id=DATA)),
}
thorough = pytest.mark.thorough


async def add_schedule(user):
    job = service_job(DB)
    [plain] = service_job(Application("plain", count=1, start_s=0)).task_groups[0].tasks
    report = TaskGroup(
        name="report", count=0, tasks=(replace(plain, name="report"),), schedule=Schedule(cron="@yearly")
    )
    await user.run_job(replace(job, colocate=True, task_groups=(*job.task_groups, report)))
    await user.until_deployed()


async def start_run(user, kind):
    if kind == "scheduled":
        request = api.PeriodicForceRequest(job_id="db", group="report")
        return (await user.call(api.PERIODIC_FORCE, request)).job_id
    request = api.RunOnceRequest(job_id="db", group="report", detach=True)
    return (await user.call(api.RUN_ONCE, request)).job_id


async def alloc_of(user, run_id, status, limit_s=200):
    async with asyncio.timeout(limit_s):
        while True:
            allocs = (await user.call(api.ALLOC_LIST, api.ALLOC_LIST.request(job=run_id))).allocations
            if allocs and allocs[0].client_status == status:
                return allocs[0]
            await asyncio.sleep(0.5)


@pytest.mark.parametrize(
    ("operation", "kind"),
    [
        ("backup", "scheduled"),
        pytest.param("backup", "one-off", marks=thorough),
        pytest.param("restore", "scheduled", marks=thorough),
        pytest.param("move", "scheduled", marks=thorough),
    ],
)
@story(DB)
async def test_a_run_starts_when_its_database_is_back(user, operation, kind):
    await add_schedule(user)
    if operation == "restore":
        await user.back_up(DB, 0)
        await user.until(lambda: user.tasks and user.tasks[0].responds, 60)
    [old] = user.tasks
    working = asyncio.create_task(OPERATIONS[operation](user))
    await user.until_gone([old])
    alloc = await alloc_of(user, await start_run(user, kind), "running")
    [database] = [task for task in user.tasks if task.config.task != "report"]
    assert database.responds and alloc.node_id == user.node_id(database)
    await working


@thorough
@story(DB)
async def test_a_run_that_waits_for_the_end_of_a_pause_can_be_stopped(user):
    await add_schedule(user)
    [old] = user.tasks
    await user.call(api.VOLUME_BACKUP, api.VolumeBackupRequest(id=DATA))
    await user.until_gone([old])
    run_id = await start_run(user, "one-off")
    await asyncio.sleep(2)
    await user.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=run_id))
    alloc = await alloc_of(user, run_id, "complete")
    assert not any(task.started_at_ns for task in alloc.task_states.values())
    assert not any(task.responds for task in user.tasks)


@thorough
@pytest.mark.parametrize("kind", ["one-off", pytest.param("scheduled", marks=pytest.mark.long)])
@story(DB)
async def test_a_run_that_does_not_end_is_stopped_when_its_job_has_moved(user, kind):
    await add_schedule(user)
    run_id = await start_run(user, kind)
    await alloc_of(user, run_id, "running")
    await OPERATIONS["move"](user)
    alloc = await alloc_of(user, run_id, "complete", limit_s=4000)
    assert alloc.desired_description == "its job has left the node"
