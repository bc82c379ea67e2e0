"""Batch work in a cluster that is being upgraded: refused until the servers can do it, and only on nodes that can."""

import pytest

from tests.support.harness import wait_for
from tests.support.loopback import logs
from tests.system.agents.test_upgrade import upgrade

__all__ = ["upgrade"]
pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.runc, pytest.mark.timeout(600)]

WITH_INPUTS = """
job "work" {
  type = "batch"
  group "g" {
    inputs = ["a", "b", "c", "d", "e", "f"]
    task "t" {
      driver = "exec"
      workspace {
        source = "./project"
        output = "results"
      }
      config {
        command = "/bin/sh"
        args    = ["-c", "echo $ENCAMP_INPUT >/work/results/$ENCAMP_INPUT"]
      }
    }
  }
}
"""
FAILS_ONCE = """
job "plain" {
  type = "batch"
  group "g" {
    count = 3
    restart { attempts = 0 }
    reschedule { attempts = 0 }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo $NOMAD_ALLOC_INDEX >>%(top)s/runs; test $NOMAD_ALLOC_INDEX != 1 -o -e %(top)s/ok"]
      }
    }
  }
}
"""


@pytest.mark.parametrize("level", [5])
def test_old_nodes_get_no_inputs_but_take_part_in_a_retry(upgrade):
    cluster, top = upgrade.cluster, upgrade.directory
    (top / "project").mkdir()
    (top / "work.hcl").write_text(WITH_INPUTS)
    (top / "plain.hcl").write_text(FAILS_ONCE % {"top": top})
    assert cluster.run("job", "run", "-wait", str(top / "plain.hcl"), environment=upgrade.old).returncode == 1
    upgrade.upgrade(cluster.members["server1"])
    wait_for("the server", lambda: cluster.read("job", "status", "-json", server="server1"))
    for words in (("job", "run", str(top / "work.hcl")), ("job", "retry", "plain")):
        for server in ("server1", "server2"):
            refused = cluster.run(*words, server=server)
            assert refused.returncode == 1
            assert "upgrade" in refused.stderr

    for name in ("server2", "server3"):
        upgrade.upgrade(cluster.members[name])
    (top / "ok").touch()
    wait_for("the retry", lambda: cluster.run("job", "retry", "-wait", "plain").returncode == 0, 60)
    assert sorted((top / "runs").read_text().split()) == ["0", "1", "1", "2"]

    upgrade.upgrade(cluster.members["node2"])
    assert cluster.run("job", "run", "-detach", str(top / "work.hcl")).returncode == 0
    fetched = cluster.run("batch", "results", "-output", str(top / "results"), "work")
    assert fetched.returncode == 0, (fetched, logs(cluster))
    assert sorted(path.read_text() for path in (top / "results").iterdir()) == [
        f"{name}\n" for name in "abcdef"
    ]
    assert upgrade.where("work") == {"node2"}
