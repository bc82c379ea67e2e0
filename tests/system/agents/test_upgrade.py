"""A running cluster of a release is upgraded one agent after the other, with work running and jobs coming in.

A key of the job file that the first release does not know, `quote` of the `logs` block, and whole blocks, `service` and
`template` with a variable and `artifact`, show what becomes of jobs that use them.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from contrib.cluster.local import ENCAMP, LocalCluster, Member, execute
from tests.released.make import READER
from tests.released.sources import unpack
from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.leaks import files_with
from tests.support.loopback import logs, reserve_subnet
from tests.support.webkit import Web, serving
from tests.system.agents.test_notifications import receivers

__all__ = ["receivers"]

TEMPLATE = """
template {
  destination = "local/greeting"
  data        = "{{ with nomadVar \\"nomad/jobs\\" }}{{ .greeting }}{{ end }}"
}
"""
#: name of a job -> what it asks for, and how a refusal names that.
NEWER: dict[str, tuple[dict[str, str], str]] = {
    "asking": ({"logs": "quote = false"}, "log_config.quote"),
    "templating": ({"task": TEMPLATE}, "templates"),
    "fetching": ({"task": 'artifact { source = "WEB/fetched" }'}, "artifacts"),
    "moving": ({"group": "ephemeral_disk { migrate = true }"}, "ephemeral_disk.migrate"),
    "serving": ({"group": 'service {\n name = "found"\n port = "8080"\n}'}, "services"),
}

pytestmark = [pytest.mark.timeout(400)]
#: the clusters of one level have the same addresses, so they must not run at once.
SAME_ADDRESSES = pytest.mark.xdist_group("level4")


class Upgrade:
    """The cluster, and the two versions."""

    def __init__(self, directory: Path, released: Path, level: int) -> None:
        self.old, self.new = {"PYTHONPATH": str(released)}, dict[str, str]()
        self.cluster = LocalCluster(directory / "cluster", nodes=2, subnet=reserve_subnet())
        self.directory = directory
        #: where artifacts come from.
        self.web = ""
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
        config = member.place / "agent.hcl"
        config.write_text(
            config.read_text().replace("client {", "client {\nartifact { allow_loopback = true }")
        )
        member.start()

    def submit(self, name: str, server: str, version: dict[str, str], **job: Any) -> Any:
        """`job run` by a command of that version, at that server."""
        path = self.directory / f"{name}.hcl"
        path.write_text(service(name, **job).replace("WEB", self.web))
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
def upgrade(tmp_path: Path, level: int) -> Iterator[Upgrade]:
    released = unpack(tmp_path / "released", level)
    if released is None:
        pytest.skip("this clone has no history: `git fetch --unshallow` brings the releases")
    made = Upgrade(tmp_path, released, level)
    try:
        made.start()
        with serving(Web({"/fetched": b"hello"})) as web:
            made.web = web.url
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


@pytest.mark.parametrize("level", [1])
def test_one_by_one(upgrade: Upgrade) -> None:
    cluster, old, new = upgrade.cluster, upgrade.old, upgrade.new
    steady = {"count": 4, "command": "/bin/sleep", "args": '["98765"]'}
    upgrade.accepted("steady", "server1", old, **steady)
    wait_for("all of it", lambda: len(processes("98765")) == 4)
    before = processes("98765")

    volume = upgrade.directory / "volume.hcl"
    volume.write_text('name = "data"')

    def greet(server: str, version: dict[str, str]) -> Any:
        return cluster.run(
            "var", "put", "-force", "nomad/jobs", "greeting=hello", server=server, environment=version
        )

    for number, server in enumerate(cluster.servers, 1):
        upgrade.upgrade(cluster.servers[server])
        wait_for(
            f"{server} to answer", lambda server=server: cluster.read("job", "status", "-json", server=server)
        )
        # work comes in by commands and servers of both versions
        upgrade.accepted(f"old{number}", server, old)
        other = f"server{number % 3 + 1}"
        upgrade.accepted(f"new{number}", other, new)
        if number < 3:
            for at in cluster.servers:
                for name, (job, words) in NEWER.items():
                    refused = upgrade.submit(name, at, new, **job)
                    assert refused.returncode == 1 and words in refused.stderr, (at, refused)
                refused = greet(at, new)
                assert refused.returncode == 1 and "finish the upgrade of server" in refused.stderr, refused
            assert "finish the upgrade" in cluster.run("volume", "create", str(volume)).stderr

    # all servers know the blocks, no node does yet; then one
    wait_for("the variable", lambda: greet("server2", new).returncode == 0)
    for name, (job, _) in NEWER.items():

        def taken(name: str = name, job: dict[str, str] = job) -> bool:
            return upgrade.submit(name, "server1", new, count=2, **job).returncode == 0

        wait_for(f"{name} to be taken", taken)

        def reason(name: str = name) -> str:
            said = cluster.run("job", "why", name).stdout
            return "" if "not finished yet" in said else said

        why = wait_for("the reason", reason)
        assert "too old to support" in why or "upgrade encamp" in why or "does not know" in why, why
    assert "too old for dynamic volumes" in cluster.run("volume", "create", str(volume)).stderr
    upgrade.upgrade(cluster.nodes["node2"])
    for name in NEWER:
        wait_for(f"{name} to run", lambda name=name: upgrade.runs(name), 40, lambda: logs(cluster))
        assert upgrade.where(name) == {"node2"}
    assert "/node2/" in cluster.run("volume", "create", str(volume)).stdout
    for file in ("greeting", "fetched"):
        assert [path.read_text() for path in upgrade.directory.rglob(f"t/local/{file}")] == ["hello"] * 2
    found = wait_for("the service", lambda: cluster.read("service", "info", "-json", "found"))
    assert {each["Port"] for each in found} == {8080}

    upgrade.upgrade(cluster.nodes["node1"])
    wait_for("both nodes", lambda: cluster.ready_nodes() == 2)
    for name in ("steady", "old1", "new1", "old2", "new2", "old3", "new3", *NEWER):
        wait_for(f"{name} to run", lambda name=name: upgrade.runs(name), 40, lambda: logs(cluster))
    # nothing was restarted on the way, and what the first release started can be ended
    assert processes("98765") == before
    assert cluster.run("job", "stop", "steady").returncode == 0
    wait_for("its end", lambda: not processes("98765"))


@pytest.mark.parametrize("level", [2, pytest.param(4, marks=SAME_ADDRESSES), 5, 6])
def test_services_and_templates_go_on_in_every_mixture_and_with_acls(upgrade: Upgrade, level: int) -> None:
    # the cases may run at the same time
    marker = f"98766{level}"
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


@pytest.mark.parametrize("level", [4])
@SAME_ADDRESSES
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
        replaces_all("job", "run", str(path))
        replaces_all("job", "restart", "-reschedule", "web")
        wait_for("both nodes' connections", lambda: all(map(responds, ("node1", "node2"))), 60)
        replaces_all("job", "restart", "web")
    replaces_all("job", "restart", "web", version=upgrade.old)
    assert cluster.run("node", "drain", "-enable", "-yes", "node1").returncode == 0
    assert upgrade.where("web") == {"node2"}


@pytest.mark.parametrize("level", [4])
@SAME_ADDRESSES
def test_an_alert_outlasts_the_upgrade_and_no_old_server_widens_a_silence(
    upgrade: Upgrade, receivers
) -> None:
    cluster = upgrade.cluster

    def told() -> list[str]:
        messages = {each["id"]: each for each in receivers.hooks}.values()
        return [alert["status"] for each in messages for alert in each["alerts"] if alert["job"] == "web"]

    def listed(server: str) -> list[str]:
        found = cluster.read("alerts", "-json", server=server)
        return [each["ID"] for each in (found or {}).get("Alerts") or () if not each["SilencedUntil"]]

    hook = f"{receivers.write(upgrade.directory / 'ops')}/hook.notifier.hcl"
    wait_for("the notifier", lambda: cluster.run("notifier", "apply", hook).returncode == 0, 60)
    upgrade.accepted("fine", "server1", upgrade.old)
    nowhere = 'constraint {\n attribute = "${node.class}"\n value = "none"\n}'
    assert upgrade.submit("web", "server1", upgrade.old, group=nowhere).returncode == 0
    wait_for("the message", told, 60)
    # the nodes keep the old version
    for name in ("server1", "server2", "server3"):
        assert cluster.run("alerts", "silence", "-job", "fine", server=name).returncode == 1
        upgrade.upgrade(cluster.members[name])
        wait_for("only this alert", lambda name=name: listed(name) == ["job/default/web"], 90)
    wait_for("the new level", lambda: cluster.run("alerts", "silence", "-job", "fine").returncode == 0, 60)
    assert "job web is blocked" in cluster.run("alerts", environment=upgrade.old).stdout
    upgrade.accepted("web", "server1", upgrade.new)
    wait_for("the recovery", lambda: "resolved" in told(), 90)
    assert told() == ["firing", "resolved"]


@pytest.mark.long
@pytest.mark.parametrize("level", [5])
def test_logs_are_searched_in_every_mixture(upgrade: Upgrade) -> None:
    cluster = upgrade.cluster
    script = '["-c", "echo needle; seq 400000; exec sleep 300"]'
    upgrade.accepted("access", "server1", upgrade.old, args=script, type_="system")

    def matches(*words: str) -> int:
        return len(cluster.run("job", *words, environment=upgrade.new).stdout.splitlines())

    wait_for("all output", lambda: matches("logs", "-grep", "^400000", "access") == 2, 60)
    assert "finish the upgrade" in cluster.run("job", "grep", "access", environment=upgrade.new).stderr
    for name in ("server1", "server2", "server3", "node1"):
        upgrade.upgrade(cluster.members[name])
    wait_for("both nodes", lambda: matches("grep", "access", "needle") == 2, 60)
    assert matches("grep", "access", "^[0-9]+$") == 800_000
    newest = cluster.run("job", "grep", "-n", "10", "access", "needle")
    assert newest.stdout.count("needle") == 1 and "must be upgraded" in newest.stderr

    cluster.run("job", "stop", "-yes", "access")
    wait_for(
        "the collection",
        lambda: cluster.run("system", "gc") and not cluster.read("job", "status", "-json", "access"),
    )
    assert matches("grep", "access", "needle") == 2
    cluster.members["node2"].stop()
    wait_for(
        "the gap", lambda: "node2 cannot be read" in cluster.run("job", "grep", "-n", "1", "access").stderr
    )


@pytest.mark.long
@pytest.mark.parametrize("level", [5])
def test_fail_on_oom_is_never_dropped_by_an_old_server_or_node(upgrade: Upgrade) -> None:
    cluster = upgrade.cluster
    strict = {"task": "fail_on_oom = true", "count": 2}
    for name in ("node1", "server1"):
        upgrade.upgrade(cluster.members[name])
    upgrade.accepted("plain", "server1", upgrade.new)
    for server in ("server1", "server2"):
        refused = upgrade.submit("strict", server, upgrade.new, **strict)
        assert refused.returncode and "fail_on_oom" in refused.stderr, refused.stdout + refused.stderr
    for name in ("server2", "server3"):
        upgrade.upgrade(cluster.members[name])
    upgrade.accepted("strict", "server1", upgrade.new, **strict)
    assert upgrade.where("strict") == {"node1"}


@pytest.mark.long
@pytest.mark.parametrize("level", [5])
def test_no_old_agent_gets_a_password_of_edition_3_or_of_a_registry(upgrade: Upgrade) -> None:
    cluster = upgrade.cluster
    file = upgrade.directory / "compose.yaml"
    # without replicas, it needs no engine
    file.write_text("x-encamp: {edition: 3}\nservices: {app: {image: a, scale: 0, environment: [A=$SECRET]}}")
    run = ("job", "run", "-detach", "-name", "app", "-var", "SECRET=hunter2", str(file))

    def login(server: str) -> Any:
        words = [ENCAMP, "registry", "login", "-username", "ada", "-password-stdin", "registry.test"]
        return execute(words, env={**os.environ, **cluster.environment(server)}, input="hunter3", timeout=60)

    def refusal(server: str) -> str:
        done = cluster.run(*run, server=server, environment=upgrade.new)
        return done.stderr if done.returncode else ""

    for name in ("node1", "server1"):
        upgrade.upgrade(cluster.members[name])
    upgrade.accepted("plain", "server1", upgrade.new)
    for server in ("server1", "server2"):
        assert "edition 3 needs the feature level 6" in refusal(server)
        refused = login(server)
        assert refused.returncode and "upgrade" in refused.stderr, refused.stderr
    for name in ("server2", "server3"):
        upgrade.upgrade(cluster.members[name])

    def logged_in() -> Any:
        done = login("server1")
        return done.returncode == 0 and done

    assert "older version" in wait_for("the login", logged_in, 60, lambda: logs(cluster)).stderr
    assert "edition 3 needs the feature level 6" in refusal("server1")
    # the old node goes on working in a cluster that has a login
    upgrade.accepted("both", "server1", upgrade.new, count=2, group="constraint { distinct_hosts = true }")
    wait_for("the old node's instance", lambda: upgrade.where("both") == {"node1", "node2"})
    upgrade.upgrade(cluster.members["node2"])
    wait_for("edition 3", lambda: not refusal("server1"), 60, lambda: logs(cluster))
    assert files_with(upgrade.directory / "cluster", "hunter2", "hunter3") == []


@pytest.mark.long
@pytest.mark.parametrize("level", [5])
def test_a_restricted_namespace_gets_no_bind_mount_while_a_server_is_old(upgrade: Upgrade) -> None:
    cluster = upgrade.cluster
    spec, job = upgrade.directory / "red.hcl", upgrade.directory / "binds.hcl"
    spec.write_text('name = "red"\nrestricted = true')
    mount = 'image = "web"\nmount {\n type = "bind"\n source = "local/a"\n target = "/a"\n}'
    job.write_text(service(driver="docker").replace("config {", f"config {{\n{mount}"))

    def encamp(*words: str) -> Any:
        return cluster.run(*words, server="server1", environment=upgrade.new)

    def submit() -> Any:
        return encamp("job", "run", "-detach", "-namespace", "red", str(job))

    for name in ("server1", "server2"):
        upgrade.upgrade(cluster.members[name])
    wait_for("the namespace", lambda: not encamp("namespace", "apply", str(spec)).returncode, 40)
    refused = submit()
    assert refused.returncode and "in a restricted namespace" in refused.stderr, refused
    upgrade.upgrade(cluster.members["server3"])
    wait_for("the job", lambda: not submit().returncode, 60, lambda: logs(cluster))
