"""Three real servers and a node get another cluster key, one restart after the other, and always take work."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import ENCAMP, LocalCluster
from tests.support.harness import wait_for
from tests.support.loopback import logs, loopback_cluster

KEPT = """
job "kept" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["600"]
      }
      template {
        destination = "secrets/step"
        change_mode = "noop"
        data        = "{{ with nomadVar \\"nomad/jobs/kept\\" }}{{ .step }}{{ end }}"
      }
    }
  }
}
"""

pytestmark = [pytest.mark.long]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with loopback_cluster(tmp_path, nodes=1) as cluster:
        yield cluster


def keygen(*arguments: str) -> None:
    subprocess.run([ENCAMP, "operator", "keygen", *arguments], check=True, stdout=subprocess.DEVNULL)


def test_a_cluster_takes_work_at_every_step_of_a_rotation(cluster: LocalCluster, tmp_path: Path) -> None:
    old, both, new = cluster.keys / "cluster.key", tmp_path / "both", tmp_path / "new"
    keygen("-from", str(old), "-add", str(both))
    first, second = (both / "cluster.key").read_text().splitlines(keepends=True)
    turned = tmp_path / "turned.key"
    turned.touch(0o600)
    turned.write_text(second + first)
    newest = tmp_path / "newest.key"
    newest.touch(0o600)
    newest.write_text(second)
    keygen("-from", str(newest), str(new))
    written = 0
    # a task whose file has a secret, and both kinds of keys change below it
    assert cluster.run("var", "put", "nomad/jobs/kept", "step=before").returncode == 0
    job = tmp_path / "kept.hcl"
    job.write_text(KEPT)
    done = cluster.run("job", "run", "-detach", str(job))
    assert done.returncode == 0, done.stderr

    def file() -> str:
        found = list(cluster.directory.rglob("secrets/step"))
        return found[0].read_text() if found else ""

    wait_for("the task's file", lambda: file() == "before", 40, lambda: logs(cluster))

    def takes_work(server: str) -> bool:
        """A write by way of that server, which needs a quorum."""
        switch = "true" if written % 2 else "false"
        done = cluster.run(
            "operator", "scheduler", "set-config", "-memory-oversubscription", switch, server=server
        )
        return done.returncode == 0

    for step, (servers, rest) in enumerate(
        ((both / "cluster.key", both), (turned, None), (new / "cluster.key", new))
    ):
        shutil.copy(servers, old)
        if rest is not None:
            for name in ("node.key", "operator.key"):
                shutil.copy(rest / name, cluster.keys / name)
        for name, server in cluster.servers.items():
            server.stop()
            assert server.process is not None
            server.process.wait(30)
            server.start()
            wait_for(
                f"{name} to take work at step {step}",
                lambda name=name: takes_work(name),
                40,
                lambda: logs(cluster),
            )
            written += 1
        if rest is not None:
            node = cluster.nodes["node1"]
            node.stop()
            assert node.process is not None
            node.process.wait(30)
            node.start()
        look = ("node", "status", "-stats", "-address", f"{cluster.servers['server1'].address}:4647")
        listed = cluster.read("node", "status", "-json")
        wait_for(
            f"the node to be reached at step {step}",
            lambda: "Host Resource" in cluster.run(*look, listed[0]["ID"]).stdout,  # noqa: B023
            40,
            lambda: logs(cluster),
        )
        done = cluster.run("var", "put", "-force", "nomad/jobs/kept", f"step={step}")
        assert done.returncode == 0, done.stderr
        assert cluster.run("operator", "root", "keyring", "rotate").returncode == 0
        wait_for(f"the file of step {step}", lambda: file() == str(step), 40, lambda: logs(cluster))  # noqa: B023
        assert cluster.run("var", "get", "-item", "step", "nomad/jobs/kept").stdout == str(step)
    (alloc,) = cluster.read("job", "allocs", "-json", "kept")
    assert alloc["ClientStatus"] == "running" and not alloc["TaskStates"]["t"]["Restarts"]
    keys = cluster.read("operator", "keys", "list", "-json")
    assert sum(key["Role"] == "node" and not key["RevokedAt"] for key in keys) == 1
