"""What is done only once for an allocation is on the disk before it counts as done."""

import shutil

import pytest

from daemon.config.settings import ArtifactSettings
from daemon.model.artifact import Artifact
from daemon.model.enums import JobType
from daemon.model.job import VolumeMount, VolumeRequest
from daemon.model.node import HostVolume
from daemon.model.policies import Lifecycle
from tests.support.disks import disk
from tests.support.nodekit import Server, make_job, make_task, running, until
from tests.support.webkit import Web, serving

pytestmark = pytest.mark.root


async def files_after_a_power_loss(tmp_path, *tasks):
    """A copy of the allocation's directory, as it is if the power fails when the task `web` has just started."""
    server = Server()
    settings = {"raw_exec": True, "artifact": ArtifactSettings(allow_loopback=True)}
    with disk(tmp_path / "data", 400) as data:
        async with running(tmp_path / "node", server, alloc_dir=str(data.place / "alloc"), **settings):
            alloc = server.place(make_job(*tasks))
            await server.status(alloc, "running")
            await until(lambda: server.allocs[alloc].task_states["web"].state == "running")
            data.lose_power()
        data.replug()
        return shutil.copytree(data.place / "alloc" / alloc, tmp_path / "copy")


async def test_the_files_of_a_prestart_task_survive(tmp_path):
    config = {"command": "/bin/sh", "args": ["-c", "echo settings > $NOMAD_ALLOC_DIR/config"]}
    setup = make_task(name="setup", driver="raw_exec", config=config, lifecycle=Lifecycle(hook="prestart"))
    root = await files_after_a_power_loss(tmp_path, setup, make_task())
    assert (root / "alloc/config").read_text() == "settings\n"


async def test_an_artifact_survives_with_the_record_of_its_download(tmp_path):
    with serving(Web({"/seed": b"rows"})) as web:
        root = await files_after_a_power_loss(
            tmp_path, make_task(artifacts=(Artifact(source=f"{web.url}/seed"),))
        )
    assert (root / "web/local/seed").read_text() == "rows"
    assert (root / "web/private/artifacts").read_text() != ""


async def test_the_files_logs_and_volumes_of_a_completed_batch_job_survive(tmp_path):
    script = "echo result | tee $NOMAD_ALLOC_DIR/file data/file"
    task = make_task(
        driver="raw_exec",
        config={"command": "/bin/sh", "args": ["-c", script]},
        volume_mounts=(VolumeMount(volume="data", destination="data"),),
    )
    job = make_job(task, type=JobType.BATCH, volumes={"data": VolumeRequest(name="data", source="data")})
    server = Server()
    with disk(tmp_path / "first", 400) as first, disk(tmp_path / "second", 50) as second:
        settings = {
            "alloc_dir": str(first.place / "alloc"),
            "host_volumes": {"data": HostVolume(name="data", path=str(second.place))},
        }
        async with running(tmp_path / "node", server, raw_exec=True, **settings):
            alloc = server.place(job)
            await server.status(alloc, "complete")
            first.lose_power()
            second.lose_power()
        first.replug()
        second.replug()
        shared = first.place / "alloc" / alloc / "alloc"
        for path in (shared / "file", shared / "logs/web.stdout.0", second.place / "file"):
            assert path.read_text() == "result\n"
