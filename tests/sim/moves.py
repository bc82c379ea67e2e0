"""A database whose volume is moved and backed up again and again, while machines fail. It must never lose a write."""

import asyncio
from contextlib import contextmanager
from unittest.mock import patch

from daemon.api import catalog as api
from daemon.model.backup import BackupTarget
from daemon.model.errors import Conflict
from daemon.model.job import Job, Task, TaskGroup, VolumeRequest
from daemon.model.volume import USUAL_CAPABILITIES, BackupPolicy, DynamicVolume, Step
from daemon.node.volumes.manager import VolumeManager
from daemon.node.volumes.steps import Steps
from tests.sim.process import CURRENT


class Data:
    """How many writes each directory has."""

    def __init__(self, cluster):
        self.cluster, self.writes, self.acknowledged = cluster, {}, 0
        #: by allocation, the directory that it was given.
        self.mounted = {}

    def write(self):
        world = self.cluster.world
        for node in self.cluster.nodes:
            for task in node.machine.tasks.values():
                if task.result is None and task.config.job_id == "db":
                    path = self.mounted[task.config.alloc_id]
                    if self.writes.get(path, 0) != self.acknowledged:
                        world.violated(f"the database on {node.name} lacks acknowledged writes")
                    self.writes[path] = self.acknowledged = self.acknowledged + 1
        world.later(0.1, self.write)


def mounting(of):
    """`VolumeManager.of`, which also notes the directory."""

    async def noted(manager, alloc, group):
        found = await of(manager, alloc, group)
        if "pg" in found:
            CURRENT.get().machine.world.data.mounted[alloc.id] = found["pg"].path
        return found

    return noted


async def work(steps, step, path, grant):
    """Instead of `Steps._work`, which needs real files."""
    process = CURRENT.get()
    world, before = process.machine.world, dict(process.machine.world.data.writes)
    await asyncio.sleep(process.random.uniform(0.1, 2.0))
    if process.random.random() < 0.1:
        raise Conflict("the disk is full")
    if step in (Step.COPY, Step.SYNC):
        states = (each.state for each in world.data.cluster.servers if each.machine.is_up and each.server)
        records = (each for state in states for each in state.volumes.in_operation(steps._operation.id))
        if (source := next((each for each in records if not each.copy_of), None)) is None:
            raise Conflict("the source is unreachable")
        world.data.writes[path] = before.get(source.host_path, 0)
    world.saw(f"the step {step}")


@contextmanager
def without_files():
    with patch.object(Steps, "_work", work), patch.object(VolumeManager, "of", mounting(VolumeManager.of)):
        yield


def moving_volumes(cluster):
    world, users, random = cluster.world, cluster.users, cluster.world.stream("scenario")
    world.data = Data(cluster)
    volume = DynamicVolume(
        id="00000000-0000-4000-8000-000000000000",
        name="pg",
        node_id="",
        plugin_id="mkdir",
        capabilities=USUAL_CAPABILITIES,
        backup=BackupPolicy(target="t", stop_tasks=True),
    )
    task = Task(name="db", driver="mock_driver", config={"run_for": "24h", "kill_after": "2s"})
    group = TaskGroup(name="db", tasks=(task,), volumes={"pg": VolumeRequest(name="pg", source="pg")})
    for at in range(5, int(cluster.plan.virtual_s), 20):
        world.at(
            at,
            users.submit,
            api.BackupTargetPutRequest(target=BackupTarget(name="t", repository="/t")),
            api.TARGET_PUT,
        )
        world.at(at + 2, users.submit, api.VolumePutRequest(volume=volume, is_new=True), api.VOLUME_PUT)
        world.at(at + 3, users.submit, api.JobRegisterRequest(job=Job(id="db", task_groups=(group,))))
    for at in range(12, int(cluster.plan.virtual_s), 4):
        operation = random.choice([api.VOLUME_MOVE] * 6 + [api.VOLUME_BACKUP, api.VOLUME_CANCEL])
        world.at(at, users.submit, operation.request(id="pg"), operation)
    world.at(5.0, world.data.write)
    return ("the step copy",)
