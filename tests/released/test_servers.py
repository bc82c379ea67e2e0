"""Three servers of 0.5 are stopped and given this version. Each replays another part of the log, and all agree."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime, time
from pathlib import Path
from typing import Any

import pytest

from contrib.cluster.local import LocalCluster
from daemon.model.levels import LEVEL
from tests.released.archives import feature_level, opened, said
from tests.released.histories import SUBNET, snapshot_index
from tests.support.faults import faults_of_agents
from tests.support.forkserver import fork_server
from tests.support.harness import wait_for
from tests.support.loopback import logs

__all__ = ["fork_server"]


@pytest.fixture
def cluster() -> Iterator[LocalCluster]:
    """Its node stays off."""
    with opened("servers") as directory:
        cluster = LocalCluster(directory, servers=3, nodes=0, subnet=SUBNET)
        assert len({0, *map(snapshot_index, cluster.servers.values())}) == 4
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.stop()
        assert not faults_of_agents(directory)


def state_of(cluster: LocalCluster, server: str, folder: Path) -> bytes:
    """What this server itself holds. Equal states give equal bytes."""
    file = folder / f"{server}.snap"
    file.unlink(missing_ok=True)
    said(cluster, "operator", "snapshot", "save", "-stale", str(file), server=server)
    return file.read_bytes()


def check_contents(cluster: LocalCluster, server: str) -> None:
    def read(*words: str) -> Any:
        return json.loads(said(cluster, *words, "-stale", "-json", server=server))

    assert {job["ID"] for job in read("job", "status")} == {"clock", "nightly", "second", "third"}
    for project in ("second", "third"):
        assert [each["Version"] for each in read("job", "history", project)] == [1, 0]
    assert said(cluster, "var", "get", "-stale", "-item", "word", "app/word", server=server) == "last"
    next_launch = datetime.fromtimestamp(read("job", "status", "nightly")["NextLaunch"] // 10**9, UTC)
    assert next_launch.time() == time(2, 30)
    assert {volume["Name"] for volume in read("volume", "status")} == {
        "second-data",
        "second..folder",
        "second.app.anonymous",
        "third-data",
        "third.app.db-7079f832..seeded",
        "third.app.anonymous",
    }
    assert read("backup-target", "status", "offsite")["VerifyData"] is True


def test_all_end_in_the_same_state_at_this_level(cluster: LocalCluster, tmp_path: Path) -> None:
    def have_level() -> bool:
        return all(feature_level(cluster, server) == LEVEL for server in cluster.servers)

    def agree() -> bool:
        return len({state_of(cluster, server, tmp_path) for server in cluster.servers}) == 1

    wait_for("this level", have_level, 60, lambda: logs(cluster))
    wait_for("equal states", agree, 60, lambda: logs(cluster))
    for server in cluster.servers:
        check_contents(cluster, server)
