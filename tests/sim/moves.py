"""A database whose volume is moved and backed up again and again, while machines fail. It must never lose a write."""

from daemon.api import catalog as api
from daemon.model.job import Job, Task, TaskGroup, VolumeMount, VolumeRequest
from daemon.model.storage.backup import BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import USUAL_CAPABILITIES, DynamicVolume
from tests.sim.guarantees.observer import Observer
from tests.sim.guarantees.writes import WriteChecker
from tests.sim.tasks import VOLUMES_DIRECTORY


def moving_volumes(cluster):
    world, users, random = cluster.world, cluster.users, cluster.world.stream("scenario")
    world.volume_data.failure_rate = 0.1
    WriteChecker(Observer(cluster, ["db"]))
    volume = DynamicVolume(
        id="00000000-0000-4000-8000-000000000000",
        name="pg[0]",
        node_id="",
        plugin_id="mkdir",
        capabilities=USUAL_CAPABILITIES,
        backup=BackupPolicy(target="t", stop_tasks=True),
    )
    script = {"run_for": "24h", "kill_after": "2s"}
    mount = VolumeMount(volume="pg", destination=VOLUMES_DIRECTORY + "pg")
    task = Task(name="db", driver="mock_driver", config=script, volume_mounts=(mount,))
    request = VolumeRequest(name="pg", source="pg", per_alloc=True)
    group = TaskGroup(name="db", tasks=(task,), volumes={"pg": request})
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
        world.at(at, users.submit, operation.request(id=volume.name), operation)
    return ("the step copy",)
