"""A running cluster of the last release is upgraded one agent after the other, with work running and jobs coming in."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from contrib.cluster.local import LocalCluster, Member
from daemon.model.levels import LEVEL, OLDEST_LEVEL
from tests.released.archives import feature_level
from tests.released.make import READER
from tests.released.sources import unpack
from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.loopback import logs, reserve_subnet
from tests.system.agents.test_notifications import receivers

__all__ = ["receivers"]

pytestmark = [pytest.mark.timeout(400)]


class Upgrade:
    """The cluster, and the two versions."""

    def __init__(self, directory: Path, released: Path) -> None:
        self.old, self.new = {"PYTHONPATH": str(released)}, dict[str, str]()
        self.cluster = LocalCluster(directory / "cluster", nodes=2, subnet=reserve_subnet())
        self.directory = directory
        for member in self.cluster.members.values():
            member.environment = self.old

    def start(self) -> None:
        """Let one server found the cluster, and the others join it.

        Released servers that found a cluster together never elect a leader if the founder's disk is slow.
        """
        cluster = self.cluster
        cluster.expect = 0
        cluster.write()
        config = cluster.servers["server1"].place / "agent.hcl"
        alone = re.sub(r"retry_join = \[.*\]", "retry_join = []", config.read_text())
        config.write_text(alone.replace("bootstrap_expect = 0", "bootstrap_expect = 1"))
        for member in cluster.members.values():
            member.start()

        def voters() -> int:
            return cluster.run("operator", "raft", "list-peers", environment=self.old).stdout.count("true")

        wait_for("the nodes", lambda: cluster.ready_nodes() == 2, 60, lambda: logs(cluster))
        wait_for("three voters", lambda: voters() == 3, 60, lambda: logs(cluster))

    def upgrade(self, member: Member) -> None:
        """As its operator does it: stop, install, start."""
        member.stop()
        assert member.process is not None
        member.process.wait(40)
        member.environment = self.new
        member.start()

    @property
    def is_mixed(self) -> bool:
        return any(server.environment == self.old for server in self.cluster.servers.values())

    def releasing(self) -> dict[str, str]:
        """The newest version whose command may release a job now."""
        if self.is_mixed:
            return self.old
        self.await_new_level()
        return self.new

    def await_new_level(self) -> None:
        cluster = self.cluster
        wait_for("the new level", lambda: feature_level(cluster) == LEVEL, 60, lambda: logs(cluster))

    def submit(self, name: str, server: str, version: dict[str, str], **job: Any) -> Any:
        """`job run` by a command of that version, at that server."""
        path = self.directory / f"{name}.hcl"
        path.write_text(service(name, **job))
        return self.cluster.run("job", "run", "-detach", str(path), server=server, environment=version)

    def runs(self, name: str, server: str = "server1") -> bool:
        found = self.cluster.read("job", "status", "-json", name, server=server)
        return found is not None and any(
            alloc["ClientStatus"] == "running" and alloc["DesiredStatus"] == "run"
            for alloc in found["Allocations"]
        )

    def where(self, name: str) -> set[str]:
        """Nodes on which it runs, or shall run."""
        found = self.cluster.read("job", "status", "-json", name)
        return {alloc["NodeName"] for alloc in found["Allocations"] if alloc["DesiredStatus"] == "run"}

    def accepted(self, name: str, server: str, version: dict[str, str], **job: Any) -> None:
        """Submitted, taken within a while (another leader may be needed first), and running."""

        def taken() -> bool:
            done = self.submit(name, server, version, **job)
            return done.returncode == 0

        wait_for(f"{name} to be taken", taken, 40, lambda: logs(self.cluster))
        wait_for(f"{name} to run", lambda: self.runs(name, server), 40, lambda: logs(self.cluster))


@pytest.fixture
def upgrade(tmp_path: Path) -> Iterator[Upgrade]:
    released = unpack(tmp_path / "released", OLDEST_LEVEL)
    if released is None:
        pytest.skip("this clone has no history: `git fetch --unshallow` brings the releases")
    made = Upgrade(tmp_path, released)
    try:
        made.start()
        yield made
    finally:
        made.cluster.stop()


def processes(marker: str) -> set[int]:
    """Of the tasks with this in their command line."""
    found = set()
    for process in psutil.process_iter(["cmdline"]):
        if marker in (process.info["cmdline"] or []):
            found.add(process.pid)
    return found


def test_one_by_one(upgrade: Upgrade) -> None:
    cluster, old, new = upgrade.cluster, upgrade.old, upgrade.new
    steady = {"count": 4, "command": "/bin/sleep", "args": '["98765"]'}
    upgrade.accepted("steady", "server1", old, **steady)
    wait_for("all of it", lambda: len(processes("98765")) == 4)
    before = processes("98765")

    for number, server in enumerate(cluster.servers, 1):
        upgrade.upgrade(cluster.servers[server])
        wait_for(
            f"{server} to answer", lambda server=server: cluster.read("job", "status", "-json", server=server)
        )
        # work comes in by servers of both versions
        upgrade.accepted(f"old{number}", server, old)
        other = f"server{number % 3 + 1}"
        upgrade.accepted(f"new{number}", other, upgrade.releasing())
        if upgrade.is_mixed:
            for asked in (server, other):
                refused = upgrade.submit("early", asked, new)
                assert refused.returncode == 1 and re.search("upgrade of server .*server3", refused.stderr)
            assert "early" not in cluster.run("job", "status").stdout
            upgrade.accepted("brief", other, old)
            assert cluster.run("job", "stop", "brief", server=server).returncode == 0

    for node in cluster.nodes.values():
        upgrade.upgrade(node)
    wait_for("both nodes", lambda: cluster.ready_nodes() == 2)
    for name in ("steady", "old1", "new1", "old2", "new2", "old3", "new3"):
        wait_for(f"{name} to run", lambda name=name: upgrade.runs(name), 40, lambda: logs(cluster))
    # nothing was restarted on the way, and what the release started can be ended
    assert processes("98765") == before
    assert cluster.run("job", "stop", "steady").returncode == 0
    wait_for("its end", lambda: not processes("98765"))


def test_services_and_templates_go_on_in_every_mixture_and_with_acls(upgrade: Upgrade) -> None:
    marker = "98766"
    cluster, old, new = upgrade.cluster, upgrade.old, upgrade.new

    def write(word: str, server: str, version: dict[str, str]) -> None:
        words = ("var", "put", "-force", "-job", "reader", "app/word", f"word={word}")
        wait_for(word, lambda: cluster.run(*words, server=server, environment=version).returncode == 0, 40)

    def rendered() -> list[str]:
        return [path.read_text() for path in upgrade.directory.rglob("t/secrets/word")]

    write("first", "server1", old)
    path = upgrade.directory / "reader.hcl"
    text = READER.replace("sleep 300", f"sleep {marker}").replace('type = "service"', 'type = "system"')
    path.write_text(text)
    assert cluster.run("job", "run", str(path), environment=old).returncode == 0
    before = wait_for("its tasks", lambda: len(found := processes(marker)) == 2 and found)

    # one node before the servers, and one after them
    for number, name in enumerate(("node1", *cluster.servers, "node2")):
        upgrade.upgrade(cluster.members[name])
        server = f"server{number % 3 + 1}"
        write(name, server, (old, new)[number % 2])
        wait_for(
            f"the files to say {name}", lambda name=name: rendered() == [name] * 2, 60, lambda: logs(cluster)
        )
        wait_for(
            "both instances",
            lambda server=server: (
                len(cluster.read("service", "info", "-json", "reader", server=server) or ()) == 2
            ),
        )
    assert processes(marker) == before

    # then ACLs are switched on, one server at a time; the script with the operator's key goes on
    for server, member in cluster.servers.items():
        config = member.place / "agent.hcl"
        config.write_text(f"{config.read_text()}acl {{ enabled = true }}\n")
        upgrade.upgrade(member)
        write(f"acl-{server}", server, new)
    write("guarded", "server1", old)
    wait_for("the files", lambda: rendered() == ["guarded"] * 2, 60, lambda: logs(cluster))
    path.write_text('namespace "default" { policy = "read" }')
    assert cluster.run("acl", "policy", "apply", "read", str(path)).returncode == 0
    reader = {"NOMAD_TOKEN": cluster.read("acl", "token", "create", "-policy", "read", "-json")["SecretID"]}
    assert cluster.run("job", "status", "reader", server="server2", environment=reader).returncode == 0
    refused = cluster.run("var", "get", "app/word", server="server3", environment=reader)
    assert "the capability read for the variable 'app/word'" in refused.stderr
    assert processes(marker) == before


def test_planned_work_finishes_in_every_mixture(upgrade: Upgrade) -> None:
    cluster = upgrade.cluster
    marker = "987654321"
    path = upgrade.directory / "web.hcl"

    def replaces_all(*words: str, version: dict[str, str] = upgrade.new) -> None:
        before = processes(marker)
        done = cluster.run(*words, environment=version)
        assert done.returncode == 0, done.stdout + done.stderr
        wait_for("new tasks", lambda: len(now := processes(marker)) == 2 and now.isdisjoint(before))

    def responds(node: str) -> bool:
        return cluster.run("node", "meta", "read", "-node-id", node).returncode == 0

    # node2 keeps the old version
    for names in (["node1", "server1"], ["server2"], ["server3"]):
        for name in names:
            upgrade.upgrade(cluster.members[name])
        wait_for("the nodes", lambda: cluster.ready_nodes() == 2, 60, lambda: logs(cluster))
        wait_for("a leader", lambda: cluster.run("system", "gc").returncode == 0, 60)
        path.write_text(service("web", count=2, args=f'["-c", "exec sleep {marker}", "{names[0]}"]'))
        replaces_all("job", "run", str(path), version=upgrade.releasing())
        replaces_all("job", "restart", "-reschedule", "web")
        wait_for("both nodes' connections", lambda: all(map(responds, ("node1", "node2"))), 60)
        replaces_all("job", "restart", "web")
    replaces_all("job", "restart", "web", version=upgrade.old)
    assert cluster.run("node", "drain", "-enable", "-yes", "node1").returncode == 0
    assert upgrade.where("web") == {"node2"}


def test_an_alert_outlasts_the_upgrade(upgrade: Upgrade, receivers) -> None:
    cluster = upgrade.cluster

    def told() -> list[str]:
        messages = {each["id"]: each for each in receivers.hooks}.values()
        return [alert["status"] for each in messages for alert in each["alerts"] if alert["job"] == "web"]

    def listed(server: str) -> list[str]:
        found = cluster.read("alerts", "-json", server=server)
        return [each["ID"] for each in (found or {}).get("Alerts") or ()]

    hook = f"{receivers.write(upgrade.directory / 'ops')}/hook.notifier.hcl"
    wait_for("the notifier", lambda: cluster.run("notifier", "apply", hook).returncode == 0, 60)
    nowhere = 'constraint {\n attribute = "${node.class}"\n value = "none"\n}'
    assert upgrade.submit("web", "server1", upgrade.old, group=nowhere).returncode == 0
    wait_for("the message", told, 60)
    # the nodes keep the old version
    for name in ("server1", "server2", "server3"):
        upgrade.upgrade(cluster.members[name])
        wait_for("only this alert", lambda name=name: listed(name) == ["job/default/web"], 90)
    upgrade.await_new_level()
    assert "job web is blocked" in cluster.run("alerts", environment=upgrade.old).stdout
    upgrade.accepted("web", "server1", upgrade.new)
    wait_for("the recovery", lambda: "resolved" in told(), 90)
    assert told() == ["firing", "resolved"]


_WITH_RECIPE = """job "secretive" {
  group "g" {
    task "t" {
      driver        = "raw_exec"
      encrypted_env = ["URL", "encamp.value.PASSWORD"]
      recipes       = { URL = "pg://$${PASSWORD}@db", "encamp.value.PASSWORD" = "$${PASSWORD}" }
      config {
        command = "/bin/sh"
        args    = ["-c", "echo $URL $0 $1 >OUT; exec sleep 9999", "$${encamp.value.PASSWORD}", "${PASSWORD}"]
      }
    }
  }
}"""


@pytest.mark.long
def test_nodes_of_the_last_release_get_values_that_are_made_from_variables(upgrade: Upgrade) -> None:
    cluster, out, file = upgrade.cluster, upgrade.directory / "out", upgrade.directory / "job.hcl"
    for server in cluster.servers.values():
        upgrade.upgrade(server)
    upgrade.await_new_level()
    file.write_text(_WITH_RECIPE.replace("OUT", str(out)))
    for words in (("env", "set", "-new", "secretive", "PASSWORD=set"), ("job", "run", "-detach", str(file))):
        wait_for(
            "a leader", lambda words=words: not cluster.run(*words).returncode, 40, lambda: logs(cluster)
        )
    assert wait_for("the task", lambda: out.exists() and out.read_text(), 60) == "pg://set@db set set\n"
