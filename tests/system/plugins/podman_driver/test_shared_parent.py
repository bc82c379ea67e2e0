"""Containers of both engines are siblings of the supervisor's tasks, and leave no cgroup behind."""

import os
from pathlib import Path

import pytest

from plugins.cgroups.detect import SLICE
from plugins.docker_driver.driver import DockerDriver
from plugins.kit import DriverContract
from plugins.podman_driver.driver import PodmanDriver
from tests.support.engine import docker_engine
from tests.support.images import BUSYBOX

__all__ = ["docker_engine"]
pytestmark = [pytest.mark.root]


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(DockerDriver, marks=pytest.mark.docker),
        pytest.param(PodmanDriver, marks=pytest.mark.podman),
    ],
)
def test_a_container_is_in_the_parent_of_all_tasks(kind, request, tmp_path):
    contract = DriverContract()
    contract.driver_class, contract.needs_supervisor = kind, True
    if kind is DockerDriver:
        settings = {"endpoint": request.getfixturevalue("docker_engine")}
    else:
        settings = {"socket_path": request.getfixturevalue("podman_engine").endpoint}
    contract.plugin_settings = lambda: settings
    parents = []

    async def story(bench):
        machine, why = bench.supervisor.cgroups()
        parent = bench.supervisor.cgroup_parent
        if (
            why
            or "/" in parent
            or parent == SLICE
            or (await bench.driver.engine.info())["CgroupDriver"] != "cgroupfs"
        ):
            pytest.skip("needs cgroups that systemd does not manage; `make test-guest` covers the others")
        parents.extend(Path(root, parent) for root in machine.roots.values())
        task = bench.task({"image": BUSYBOX, "network_mode": "none", "command": "sleep", "args": ["1000"]})
        handle = await bench.driver.start(task)
        try:
            pid = (await bench.driver.engine.inspect(handle.state["container_id"]))["State"]["Pid"]
            lines = (line.split(":") for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
            (group,) = (
                path
                for _, names, path in lines
                if ("cpu" if machine.version == 1 else "") in names.split(",")
            )
            assert os.path.dirname(group) == f"/{parent}"
        finally:
            await bench.driver.destroy(task.id)

    contract.play(tmp_path, story)
    assert parents and not [path for path in parents if path.exists()]
