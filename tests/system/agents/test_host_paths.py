"""A container that writes to its node's disk stays there, with real engines."""

import pytest

from tests.support import shipping
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX
from tests.support.shipping import make_site

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(400)]

GROUP = """
  group "%s" {
    %s
    affinity {
      attribute = "${node.unique.name}"
      value     = "n2"
      weight    = 100
    }
    update { min_healthy_time = "0s" }
    migrate { min_healthy_time = "0s" }
    task "app" {
      driver      = "docker"
      kill_signal = "SIGKILL"
      config {
        image        = "%s"
        args         = ["sleep", "999"]
        network_mode = "host"
        volumes      = ["%s/${NOMAD_GROUP_NAME}:/data"]
      }
    }
  }
"""


def test_a_drain_moves_only_the_group_that_has_opted_out(make_site, tmp_path, monkeypatch):
    data = tmp_path / "data"
    data.mkdir()
    allowing = f'config {{\n volumes {{ allowed_paths = ["{data}"] }}'
    monkeypatch.setattr(shipping, "_PLUGIN", shipping._PLUGIN.replace("config {", allowing))
    site = make_site(nodes=2)
    groups = (
        GROUP % (name, key, BUSYBOX, data) for name, key in (("db", ""), ("cache", "sticky_node = false"))
    )
    site.agent.run("job", "run", site.agent.job(f'job "shop" {{{"".join(groups)}}}'), limit_s=120)

    def places():
        running = (alloc for alloc in site.agent.allocs("shop") if alloc["ClientStatus"] == "running")
        return {alloc["TaskGroup"]: alloc["NodeName"] for alloc in running}

    assert places() == {"db": "n2", "cache": "n2"}
    site.agent.run("node", "drain", "-enable", "-force", "-yes", "-detach", "n2")
    wait_for("the drain", lambda: places() == {"cache": "n1"}, 60)
    assert "its data is in host paths" in site.agent.run("job", "why", "shop", check=False).stdout
    site.agent.run("node", "eligibility", "-enable", "n2")
    wait_for("the return", lambda: places() == {"db": "n2", "cache": "n1"}, 60)
