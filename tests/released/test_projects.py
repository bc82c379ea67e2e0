"""The Compose projects that releases have deployed keep running, and their next submission keeps their data."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster
from daemon.model.levels import LEVEL
from tests.released.archives import feature_level, opened, said, stop_agents
from tests.released.histories import (
    PROJECTS,
    ROWS,
    allow_stacks,
    beside_engine,
    deploy,
    shell,
    start_release,
    write_project,
)
from tests.released.sources import unpack
from tests.support.engine import Dockerd, private_engine
from tests.support.faults import faults_of_agents
from tests.support.forkserver import fork_server
from tests.support.harness import wait_for
from tests.support.loopback import logs
from tests.support.own_network import needs_networks

__all__ = ["fork_server", "private_engine"]
pytestmark = [pytest.mark.root, pytest.mark.docker, needs_networks, pytest.mark.timeout(400)]


@pytest.fixture
def cluster(private_engine: Dockerd) -> Iterator[LocalCluster]:
    """As after a reboot: the engine has none of the containers."""
    with opened("compose") as directory, beside_engine(directory, private_engine, servers=1) as cluster:
        allow_stacks(cluster)
        for member in cluster.members.values():
            member.start()
        wait_for("the node", lambda: cluster.ready_nodes() == 1, 60, lambda: logs(cluster))
        # the release has recorded which directories hold the volumes, and those of the archive are only copies
        for volume in cluster.read("volume", "status", "-json"):
            accept(cluster, volume["Name"])
        yield cluster
        assert not faults_of_agents(directory)


def accept(cluster: LocalCluster, volume: str) -> None:
    wait_for("the refusal", lambda: "volume accept" in said(cluster, "volume", "status", volume), 60)
    # refused until the node has reported that the container is gone
    wait_for("its acceptance", lambda: not cluster.run("volume", "accept", volume).returncode, 60)


def check_container(cluster: LocalCluster, project: str, version: int) -> None:
    rows = [ROWS[mount] for mount in PROJECTS[project]]
    script = "echo $VERSION $PASSWORD" + "".join(f" $(cat {row})" for row in rows)
    expected = [str(version), f"password-of-{project}"] + [project] * len(rows)
    assert shell(cluster, project, script).split() == expected


def test_projects_keep_running_and_their_next_run_keeps_their_data(cluster: LocalCluster) -> None:
    assert {job["ID"] for job in cluster.read("job", "status", "-json")} == set(PROJECTS)
    for project in PROJECTS:
        versions = [each["Version"] for each in cluster.read("job", "history", "-json", project)]
        # the stop is a version too
        assert versions == ([2, 1, 0] if project == "copied" else [1, 0])
    for project in PROJECTS.keys() - {"copied"}:
        check_container(cluster, project, version=1)

    kept_copies = cluster.nodes["node1"].place / "data/kept-copies"
    assert [copy.read_text() for copy in kept_copies.glob("*/data")] == ["copied"]
    # the manual of 0.6 has shown these lines
    settings = {"second": {"edition": 2}, "third": {"edition": 3}}
    # edition 1 has kept no anonymous volumes, so its containers take theirs along
    refused = cluster.run("job", "run", write_project(cluster, "first", 2))
    assert refused.returncode == 1 and "-discard" in refused.stderr
    for project in PROJECTS:
        options = ["-discard"] if project == "first" else []
        said(cluster, "job", "run", *options, write_project(cluster, project, 2, **settings.get(project, {})))
        check_container(cluster, project, version=2)

    volumes = cluster.read("volume", "status", "-json")
    [volume] = (each for each in volumes if each["Name"].startswith("copied.app.db"))
    assert Path(volume["HostPath"], "data").read_text() == "copied"
    assert not list(kept_copies.glob("*/data"))

    for project in PROJECTS:
        assert f"password-of-{project}" not in said(cluster, "job", "inspect", project)
        assert f"password-of-{project}" in said(cluster, "env", "list", "-values", project)


@pytest.mark.long
def test_a_cluster_of_0_5_is_stopped_and_upgraded_while_its_container_runs(
    private_engine: Dockerd, tmp_path: Path
) -> None:
    if unpack(tmp_path / "released5", 5) is None:
        pytest.skip("this clone has no history")
    with beside_engine(tmp_path / "cluster", private_engine, servers=3) as cluster:
        start_release(cluster, 5)
        deploy(cluster, "third")
        shell(cluster, "third", "echo -n same >/tmp/container")
        stop_agents(cluster)
        for member in cluster.members.values():
            member.environment = {}
            member.start()
        wait_for("this level", lambda: feature_level(cluster) == LEVEL, 60, lambda: logs(cluster))
        check_container(cluster, "third", version=1)
        assert shell(cluster, "third", "cat /tmp/container") == "same"
        said(cluster, "job", "run", write_project(cluster, "third", 2))
        check_container(cluster, "third", version=2)
