"""Backups and restores go on in a cluster that is being upgraded."""

import shutil

import pytest

from tests.support.harness import wait_for
from tests.support.loopback import logs
from tests.system.agents.test_upgrade import upgrade

__all__ = ["upgrade"]
pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("restic"), reason="needs restic"),
]

_VOLUME = """
name      = "%(node)s"
node_id   = "%(id)s"
host_path = "%(path)s"
backup {
  target     = "nas"
  stop_tasks = true
}
"""


class Site:
    """Each node has a registered directory with its name, and a job that uses it."""

    def __init__(self, upgrade):
        self.upgrade, self.cluster = upgrade, upgrade.cluster
        self.root = upgrade.directory / "srv"
        self.root.mkdir()
        for name in ("node1", "node2"):
            member = self.cluster.members[name]
            member.stop()
            member.process.wait(40)
            config = member.place / "agent.hcl"
            roots = f'client {{\nhost_volume_roots = ["{self.root}"]'
            config.write_text(config.read_text().replace("client {", roots))
            member.start()
            (self.root / name).mkdir()

    def attempt(self, *words, text=""):
        if text:
            (self.root / "file.hcl").write_text(text)
            words = (*words, self.root / "file.hcl")
        return self.cluster.run(*map(str, words), server="server1", environment=self.upgrade.new)

    def run(self, *words, text=""):
        """An agent that has just started may not be ready yet."""
        errors = []

        def succeeds():
            done = self.attempt(*words, text=text)
            errors.append(done.stdout + done.stderr)
            return done.returncode == 0

        wait_for(" ".join(map(str, words)), succeeds, 90, lambda: errors[-1] + logs(self.cluster))

    def volume(self, name):
        [node] = (node for node in self.cluster.read("node", "status", "-json") if node["Name"] == name)
        return _VOLUME % {"node": name, "id": node["ID"], "path": self.root / name}

    def back_up(self, name, content):
        (self.root / name / "photo").write_text(content)
        self.run("volume", "backup", name)
        (self.root / name / "photo").write_text("damaged")


def test_old_and_new_nodes_back_up_and_restore(upgrade):
    site, members = Site(upgrade), upgrade.cluster.members
    (upgrade.directory / "backups").mkdir()
    for name in ("node1", "server1"):
        upgrade.upgrade(members[name])
    site.run("backup-target", "apply", text=f'name = "nas"\nrepository = "{upgrade.directory}/backups"')
    for name in ("node1", "node2"):
        site.run("volume", "register", text=site.volume(name))
        upgrade.accepted(name, "server1", upgrade.old, group=f'volume "data" {{ source = "{name}" }}')
        site.back_up(name, "first")

    for name in ("server2", "server3"):
        upgrade.upgrade(members[name])
    upgrade.await_new_level()
    for name in ("node1", "node2"):
        site.run("volume", "restore", "-in-place", name)
        assert (site.root / name / "photo").read_text() == "first"
    site.back_up("node2", "second")

    upgrade.upgrade(members["node2"])
    site.run("volume", "restore", "-in-place", "node2")
    assert (site.root / "node2/photo").read_text() == "second"

    wait_for("the warning", lambda: "local = true" in site.attempt("cluster", "status").stdout, 60)
    (marker,) = upgrade.directory.glob("backups/encamp-marker-*")
    marker.unlink()
    assert "Mount the same share" in site.attempt("volume", "backup", "node2").stderr
