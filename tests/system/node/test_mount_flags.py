"""The mount_options of a volume, as tasks of each driver get them."""

import os

import pytest
from msgspec.structs import replace

from daemon.model.job import MountOptions, VolumeMount, VolumeRequest
from daemon.model.node import HostVolume
from plugins.podman_driver.driver import PodmanDriver
from tests.support.images import BUSYBOX
from tests.support.nodekit import make_job
from tests.support.podman import podman_engine
from tests.system.node.test_bridge_networks import isolated, node, script, wait_for_output

__all__ = ["podman_engine"]

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root mounts"),
]

FLAGS = {"a": (), "b": ("noexec", "noatime", "rw"), "c": ("ro", "noexec"), "d": ("ro",)}
TRY = (
    "for v in a b c d; do $v/run && echo $v:runs; touch $v/x && echo $v:writes; done; echo end; exec sleep 60"
)


@pytest.mark.parametrize(
    "driver",
    [
        "raw_exec",
        pytest.param("exec", marks=pytest.mark.runc),
        pytest.param("docker", marks=pytest.mark.docker),
        pytest.param("podman", marks=pytest.mark.podman),
    ],
)
async def test_a_task_has_a_volume_with_the_flags_that_its_job_asks_for(data_dir, request, driver):
    data = data_dir / "volume"
    data.mkdir()
    (data / "run").write_text("#!/bin/sh\n")
    for path in (data, data / "run"):
        path.chmod(0o777)
    settings = {}
    if driver == "docker":
        settings = {"endpoint": request.getfixturevalue("docker_engine")}
    if driver == "podman":
        settings = {"socket_path": request.getfixturevalue("podman_engine").endpoint}
    task = script("t", TRY, driver, **{"image": BUSYBOX, "network_mode": "none"} if settings else {})
    job = make_job(
        replace(
            task, volume_mounts=tuple(VolumeMount(volume=name, destination=f"/{name}") for name in FLAGS)
        ),
        volumes={
            name: VolumeRequest(name=name, source="data", mount_options=MountOptions(mount_flags=flags))
            for name, flags in FLAGS.items()
        },
    )
    facts = {
        "extra": [kind for kind in (*isolated(), PodmanDriver) if kind.name == driver],
        "plugin_config": {driver: settings} if settings else {},
        "host_volumes": {"data": HostVolume(name="data", path=str(data))},
    }
    async with node(data_dir, **facts) as (server, _):
        alloc = server.place(job)
        await server.status(alloc, "running")
        assert (await wait_for_output(data_dir, alloc, "t")).split() == [
            "a:runs",
            "a:writes",
            "b:writes",
            "d:runs",
            "end",
        ]
    assert sorted(os.listdir(data)) == ["run", "x"]
