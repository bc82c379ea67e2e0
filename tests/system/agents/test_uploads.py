"""Uploaded folders with real agents: releases, a failover, and a cluster that is recovered from its backups alone."""

import json
import shutil
import stat
import tempfile
import time
from pathlib import Path

import pytest

from contrib.cluster import local
from daemon.api import catalog as api
from daemon.rpc.sync_client import Connection
from daemon.rpc.timeouts import NODE_BEAT_CALL_S
from tests.support.harness import wait_for
from tests.support.meanwhile import Meanwhile
from tests.support.members import ENCAMP
from tests.support.serverkit import make_node
from tests.support.uploadkit import noise
from tests.system.agents.test_database import running

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("restic"), reason="needs restic"),
]
JOB = """
job "site" {
  group "site" {
    update { min_healthy_time = "0s" }
    task "site" {
      driver = "raw_exec"
      config { command = "local/bin/serve" }
      artifact { source = "./dist" }
    }
  }
}
"""
VIDEO = noise(5 << 20)


@pytest.fixture
def place():
    with tempfile.TemporaryDirectory() as name:
        place = Path(name)
        place.chmod(0o755)
        (place / "backups").mkdir()
        (place / "dist/bin").mkdir(parents=True)
        (place / "dist/bin/serve").write_text("#!/bin/sh\nexec sleep 9999\n")
        (place / "dist/bin/serve").chmod(0o750)
        (place / "dist/video").write_bytes(VIDEO)
        (place / "dist/page").write_text("one")
        (place / "dist/home").symlink_to("page")
        # more than a node unpacks of an archive
        for number in range(4200):
            (place / f"dist/{number}.js").write_text(str(number))
        (place / "site.hcl").write_text(JOB)
        yield place


def served(site):
    """The files of the task that runs on one of this cluster's machines."""

    def folder():
        allocs = json.loads(site.type("job", "allocs", "-json", "site"))
        ids = [
            alloc["ID"]
            for alloc in allocs
            if (alloc["ClientStatus"], alloc["DesiredStatus"]) == ("running", "run")
        ]
        folders = [
            path for id_ in ids for path in site.cluster.directory.glob(f"*/data/alloc/{id_}/site/local")
        ]
        return folders[0] if folders else None

    return site.wait("the task", folder)


def test_a_folder_is_released_reverted_and_outlasts_a_server(place):
    keys = place / "keys"
    local.execute([*ENCAMP, "operator", "keygen", str(keys)]).check_returncode()
    # so that the node's agent forwards commands
    with (keys / "node.key").open("a") as file:
        file.write((keys / "operator.key").read_text())
    with running(place / "c", servers=3, nodes=1, keys=keys) as site:
        site.type("job", "run", str(place / "site.hcl"))
        files = served(site)
        assert (files / "home").read_text() == "one"
        assert stat.S_IMODE((files / "bin/serve").stat().st_mode) == 0o750
        assert (files / "page").stat().st_mtime > 0
        (place / "dist/page").write_text("two")
        node_socket = f"ipc://{site.cluster.nodes['node1'].place}/data/agent.sock"
        site.type("job", "run", "-address", node_socket, str(place / "site.hcl"))
        assert (served(site) / "page").read_text() == "two"
        shutil.rmtree(place / "dist")
        site.cluster.servers[site.leader()].kill()
        site.type("job", "revert", "site", "0")
        assert (served(site) / "page").read_text() == "one"
        assert (served(site) / "video").read_bytes() == VIDEO


def test_a_cluster_that_is_recovered_from_its_backups_has_its_uploads(place):
    state = str(place / "state.snap")
    with running(place / "lost", nodes=1) as lost:
        keys = lost.cluster.keys
        lost.type("job", "run", str(place / "site.hcl"))
        saved = lost.cluster.run("operator", "snapshot", "save", str(place / "manual.snap"))
        assert "lacks their data" in saved.stderr
        lost.target(place / "backups")
        fetch = (
            "operator",
            "snapshot",
            "fetch",
            "-cluster-key",
            str(keys / "cluster.key"),
            str(place / "backups"),
        )
        lost.wait("a stored state", lambda: lost.cluster.run(*fetch, state).returncode == 0)
    shutil.rmtree(place / "dist")
    with running(place / "new", nodes=1, keys=keys) as new:
        new.type("operator", "snapshot", "restore", "-yes", str(place / "manual.snap"))
        new.wait("the list", lambda: "incomplete" in new.type("image", "list"))
        assert "no server has all the data of these uploads" in new.cluster.run("cluster", "status").stdout
        new.type("operator", "snapshot", "restore", "-yes", state)
        assert (served(new) / "video").read_bytes() == VIDEO
        assert "incomplete" not in new.type("image", "list")


class Gauges(Meanwhile):
    """Sends the heartbeats of a made-up node through a follower, and watches the memory of the servers."""

    pause_s = 0.1

    def __init__(self, servers):
        super().__init__()
        self._node = make_node(drivers={})
        self._connection = Connection.open(f"ipc://{servers[-1].dir}/data/agent.sock")
        self._connection.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=self._node))
        self._agents = [server.agent() for server in servers]
        self._before = [agent.memory_info().rss for agent in self._agents]
        self.growth_bytes = 0
        self.beats_s = []

    def step(self):
        request = api.NodeHeartbeatRequest(node_id=self._node.id, secret_id=self._node.secret_id)
        began_s = time.monotonic()
        self._connection.call(api.NODE_HEARTBEAT, request)
        self.beats_s.append(time.monotonic() - began_s)
        for agent, before in zip(self._agents, self._before, strict=True):
            self.growth_bytes = max(self.growth_bytes, agent.memory_info().rss - before)


@pytest.mark.parametrize("megabytes", [20, pytest.param(2048, marks=pytest.mark.long)])
def test_a_laptop_uploads_over_https_and_disturbs_no_server(machines, megabytes):
    first, second, third, laptop = machines
    first.set_up("init")
    first.as_root("acl", "policy", "apply", "web", "-", stdin='namespace "default" { policy = "write" }')
    laptop.run(*first.as_root("cluster", "invite", "alice", "-policy", "web").split()[1:])
    for server in (second, third):
        server.set_up("join", first.token("-role", "server"))
    wait_for("three voters", lambda: "survives 1 more failure" in first.status(), 120, first.status)
    (laptop.home / "dist").mkdir()
    with (laptop.home / "dist/data").open("wb") as file:
        for number in range(megabytes):
            file.write(noise(1 << 19, number) + bytes(1 << 19))
    (laptop.home / "site.hcl").write_text(JOB.replace('group "site" {', 'group "site" {\ncount = 0'))
    with Gauges([first, second, third]) as gauges:
        began_s = time.monotonic()
        done = local.execute(
            [*laptop.net.at(laptop.ip), *ENCAMP, "job", "run", "-detach", "site.hcl"],
            env=laptop.env,
            cwd=laptop.home,
        )
        took_s = time.monotonic() - began_s
    assert done.returncode == 0, done.stderr
    beats_s = sorted(gauges.beats_s)
    print(
        f"{megabytes / took_s:.0f} MiB/s, {gauges.growth_bytes >> 20} MiB more memory, heartbeats: median "
        f"{beats_s[len(beats_s) // 2]:.3f} s, slowest {beats_s[-1]:.3f} s"
    )
    assert gauges.growth_bytes < 50_000_000
    assert beats_s[-1] < NODE_BEAT_CALL_S
    audited = first.as_root("operator", "audit")
    assert "Upload.Put" in audited
    assert "Upload.Write" not in audited
    (laptop.home / "ca.pem").write_text(first.as_root("cluster", "ca"))
    token = json.loads(first.as_root("acl", "token", "create", "-policy", "web", "-json"))["SecretID"]
    curl = ("curl", "-sS", "--noproxy", "*", "--cacert", "ca.pem", "-H", f"X-Nomad-Token: {token}")
    url = f"https://{second.ip}:4646/v1/encamp"
    assert "site/dist" in laptop.shell(*curl, f"{url}/uploads")
    assert "in use by versions" in laptop.shell(*curl, "-XDELETE", f"{url}/upload/site%2Fdist")
