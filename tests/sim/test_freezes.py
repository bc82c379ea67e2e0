"""A backup that freezes restarts nothing, and has one moment of all machines, whatever fails during the freeze."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.job import COMPOSE_META
from tests.sim.mixed.applications import Application, service_job
from tests.sim.mixed.story import story
from tests.sim.test_backups import until_step

#: each of its two instances has a machine and a volume of its own.
SHOP = Application("shop", count=2, start_s=2, volume_names=("data",), is_frozen_for_backups=True)
VOLUMES = ("data[0]", "data[1]")
BOUND_S = 10


async def leave_alone(user, node):
    pass


async def kill_agent(user, node):
    node.machine.kill()
    await asyncio.sleep(1)
    user.cluster.faults.boot(node)


async def suspend_agent(user, node):
    node.machine.process.pause()
    await asyncio.sleep(BOUND_S + 2)
    node.machine.process.resume()


async def kill_leader(user, node):
    (server,) = user.cluster.servers
    server.machine.kill()
    await asyncio.sleep(3)
    user.cluster.faults.boot(server)


class Witness:
    """Knows what the volumes had at each moment, and for how long the tasks have stood still."""

    def __init__(self, user):
        self._user = user
        self.moments = set()
        self.longest_s = 0
        self._thawed_s = {}
        user.observer.on_sample.append(self._sample)

    def _sample(self):
        now_s = self._user.observer.now_s
        for task in self._user.tasks:
            if not task.is_frozen:
                self._thawed_s[task] = now_s
            self.longest_s = max(self.longest_s, now_s - self._thawed_s.get(task, now_s))
        directories = self._user.observer.world.volume_data.directories
        self.moments.add(
            tuple(directories[path] for task in self._user.tasks for path in task.volumes.values())
        )


@pytest.mark.parametrize(
    "fault",
    [
        leave_alone,
        suspend_agent,
        *(pytest.param(fault, marks=pytest.mark.thorough) for fault in (kill_agent, kill_leader)),
    ],
)
@pytest.mark.parametrize("struck", [0, pytest.param(1, marks=pytest.mark.thorough)])
@story(SHOP)
async def test_a_spread_project_is_read_at_one_moment(user, fault, struck):
    await user.run_job(replace(service_job(SHOP), meta={COMPOSE_META: "shop"}))
    await user.until_deployed()
    tasks, witness = user.tasks, Witness(user)
    node = user.node_of(SHOP, struck)
    # so that the tasks write between one freeze and the other
    user.node_of(SHOP, 1).machine.disk_slow_s = 1.0

    await user.call(api.VOLUME_BACKUP, api.VolumeBackupRequest(id=VOLUMES[0]))
    async with asyncio.timeout(60):
        while not tasks[struck].is_frozen:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    with user.timeline.during(fault.__name__, node.machine.name):
        await fault(user, node)
    if (await until_step(user, None)).error:
        assert fault is not leave_alone
        await asyncio.sleep(10)  # the node may count as down
        await user.operate(api.VOLUME_BACKUP, api.VolumeBackupRequest(id=VOLUMES[0]))

    data = user.observer.world.volume_data
    assert tuple(map(data.newest_snapshot, VOLUMES)) in witness.moments
    assert user.tasks == tasks and not any(task.is_frozen for task in tasks)
    assert witness.longest_s <= BOUND_S + 1


@pytest.mark.parametrize("names_snapshot", [False, pytest.param(True, marks=pytest.mark.thorough)])
@story(SHOP)
async def test_a_spread_project_is_restored_in_one_switch(user, names_snapshot):
    await user.run_job(replace(service_job(SHOP), meta={COMPOSE_META: "shop"}))
    await user.until_deployed()
    data, before = user.observer.world.volume_data, user.tasks
    for _ in range(2):
        await user.operate(api.VOLUME_BACKUP, api.VolumeBackupRequest(id=VOLUMES[0]))
    chosen = 0 if names_snapshot else 1
    snapshot = data.listed[VOLUMES[1]][chosen].id if names_snapshot else ""
    user.node_of(SHOP, 0).machine.disk_slow_s = 1.0

    with user.timeline.during("restore", SHOP.name):
        for volume in VOLUMES:
            user._writes.restore_ordered(volume, force=False)
        request = api.VolumeRestoreRequest(id=VOLUMES[1], with_companions=True, snapshot=snapshot)
        await user.operate(api.VOLUME_RESTORE, request)
        await user.until(lambda: len(set(user.tasks) - set(before)) == 2, 30)
    assert max(task.ended_s for task in before) < min(task.started_s for task in user.tasks)
    for task in user.tasks:
        [(volume, directory)] = task.volumes.items()
        stored = data.snapshots[volume][chosen]
        assert (
            tuple(row for row in data.directories[directory] if row <= data.snapshots[volume][1][-1])
            == stored
        )
