"""Deployments, drains, health and alerts while servers or nodes of the last release remain."""

import json
import sys
from functools import partial
from itertools import accumulate
from typing import Any

import pytest
from msgspec import msgpack

from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.loopback import logs
from tests.support.meanwhile import Meanwhile
from tests.system.agents.test_notifications import Receivers, receivers
from tests.system.agents.test_upgrade import Upgrade, upgrade

__all__ = ["receivers", "upgrade"]

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

COUNT = 2
#: it starts slowly, so that a step which does not wait for its check leaves too few instances.
PROGRAM = """
import http.server, os, pathlib, signal, sys, time
folder, version = pathlib.Path(sys.argv[1]), sys.argv[2]
def note(change):
    with open(folder / "serving", "a") as file:
        print(change, file=file)
def end(*_):
    note(-1)
    os._exit(0)
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if (folder / "broken").exists():
            os._exit(3)
        self.send_response(200)
        self.end_headers()
time.sleep(2)
while (folder / f"hold-{version}").exists():
    time.sleep(0.1)
server = http.server.HTTPServer(("127.0.0.1", int(os.environ["NOMAD_PORT_http"])), Page)
signal.signal(signal.SIGINT, end)
signal.signal(signal.SIGTERM, end)
note(+1)
server.serve_forever()
"""
GROUP = """
network { port "http" {} }
migrate { min_healthy_time = "100ms" }
restart {
  attempts = 100
  delay    = "1s"
}
service {
  name = "shop"
  port = "http"
  check {
    type     = "http"
    path     = "/"
    interval = "1s"
    timeout  = "5s"
  }
}
"""


class Shop:
    """A job with a check, as its operator and the receiver of its alerts see it."""

    def __init__(self, upgrade: Upgrade, receivers: Receivers) -> None:
        self.upgrade = upgrade
        self.cluster = upgrade.cluster
        self.receivers = receivers
        self.folder = upgrade.directory / "shop"
        self.folder.mkdir()
        (self.folder / "program.py").write_text(PROGRAM)
        receivers.write(self.folder)
        self.command("notifier", "apply", str(self.folder / "hook.notifier.hcl"))

    def command(self, *words: str, version: dict[str, str] | None = None) -> str:
        done = self.cluster.run(*words, environment=version, timeout_s=120)
        assert done.returncode == 0, done.stdout + done.stderr + logs(self.cluster)
        return done.stdout

    def deploy(self, version: str, *options: str) -> None:
        args = json.dumps([str(self.folder / "program.py"), str(self.folder), version])
        path = self.folder / "shop.hcl"
        path.write_text(service("shop", count=COUNT, command=sys.executable, args=args, group=GROUP))
        self.command("job", "run", *options, str(path), version=self.upgrade.releasing())

    def drain(self, node: str) -> None:
        """Move all instances to the other node, which must be eligible."""
        self.command("node", "drain", "-enable", "-yes", node)
        self.await_health("healthy")
        assert node not in {alloc["NodeName"] for alloc in self.allocs()}
        self.command("node", "eligibility", "-enable", node)

    def allocs(self) -> list[dict[str, Any]]:
        allocs = json.loads(self.command("job", "allocs", "-json", "shop"))
        return [alloc for alloc in allocs if alloc["DesiredStatus"] == "run"]

    def health(self) -> str:
        jobs = self.cluster.read("job", "status", "-json")
        return jobs[0]["Health"] if jobs else ""

    def await_health(self, *healths: str) -> None:
        wait_for(f"health {healths}", lambda: self.health() in healths, 90, self.status)

    def status(self) -> str:
        return self.cluster.run("job", "status", "shop").stdout

    def fewest_serving(self) -> int:
        """Since all instances first served."""
        changes = map(int, (self.folder / "serving").read_text().split())
        return min(list(accumulate(changes))[COUNT:])

    def sent_alerts(self) -> list[dict[str, Any]]:
        return [alert for message in self.receivers.hooks for alert in message["alerts"]]

    def crash(self) -> None:
        """Let all instances crash again and again, and see that the health and a message say why."""
        assert not self.sent_alerts()
        (self.folder / "broken").touch()
        self.await_health("restarting", "unhealthy")
        wait_for("the cause", lambda: "code 3" in self.command("job", "why", "shop"), 60, self.status)
        # a message about planned work would have come first
        first, *_ = wait_for("the message", self.sent_alerts, 90, self.status)
        assert (first["id"], first["status"]) == ("job/default/shop", "firing")
        assert "code 3" in json.dumps(first), first


class NoAlerts(Meanwhile):
    """Fails if the cluster lists an alert about a job, even one that is too short for a message."""

    pause_s = 1.0

    def __init__(self, shop: Shop) -> None:
        super().__init__()
        self._shop = shop

    def step(self) -> None:
        alerts = json.loads(self._shop.command("alerts", "-json"))["Alerts"] or ()
        assert not [alert for alert in alerts if alert["ID"].startswith("job/")]


def upgrade_members(upgrade: Upgrade, *names: str) -> None:
    """Each responds again before the next one stops."""
    cluster = upgrade.cluster

    def responds(name: str) -> bool:
        if name in cluster.servers:
            return cluster.run("system", "gc", server=name).returncode == 0
        return cluster.run("node", "meta", "read", "-node-id", name).returncode == 0

    for name in names:
        upgrade.upgrade(cluster.members[name])
        wait_for(name, partial(responds, name), 60, lambda: logs(cluster))
    wait_for("the nodes", lambda: cluster.ready_nodes() == 2, 60, lambda: logs(cluster))


def elect(upgrade: Upgrade, server: str) -> None:
    def leads() -> bool:
        upgrade.cluster.run("operator", "raft", "transfer-leadership", server)
        peers = upgrade.cluster.run("operator", "raft", "list-peers").stdout.splitlines()
        return any(server in peer and "leader" in peer for peer in peers)

    wait_for(f"{server} to lead", leads, 60, lambda: logs(upgrade.cluster))


def snapshot_of(upgrade: Upgrade, server: str) -> list[bytes]:
    """Its records. Each is encoded anew, because the size of a map's header depends on how many fields a type has."""
    path = upgrade.directory / f"{server}.snap"
    path.unlink(missing_ok=True)
    done = upgrade.cluster.run("operator", "snapshot", "save", "-stale", str(path), server=server)
    assert done.returncode == 0, done.stderr
    rest, records = path.read_bytes().partition(b"\n")[2], []
    # a frame has its size, a checksum and its record's size; the last one has no record
    while len(rest) > 8:
        end = 12 + int.from_bytes(rest[8:12], "little")
        records.append(msgpack.encode(msgpack.decode(rest[12:end])))
        rest = rest[end:]
    assert len(records) > 10
    return records


def work_on(node: str, other_node: str, shop: Shop) -> None:
    """A rolling deployment on one node, and drains to the other and back, keep the budget and raise no alert."""
    with NoAlerts(shop):
        shop.drain(other_node)
        shop.command("node", "eligibility", "-disable", other_node)
        shop.deploy("rolled")
        shop.command("node", "eligibility", "-enable", other_node)
        shop.drain(node)
        shop.drain(other_node)
    assert [alloc["NodeName"] for alloc in shop.allocs()] == [node] * COUNT
    assert shop.fewest_serving() >= COUNT - 1


@pytest.mark.parametrize("leader", ["server1", "server3"], ids=["new-leader", "old-leader"])
def test_servers_of_both_versions_judge_a_new_node_and_agree(
    upgrade: Upgrade, receivers: Receivers, leader: str
) -> None:
    def agree() -> bool:
        return snapshot_of(upgrade, "server1") == snapshot_of(upgrade, "server3")

    upgrade_members(upgrade, "server1", "server2", "node1")
    elect(upgrade, leader)
    shop = Shop(upgrade, receivers)
    shop.deploy("first")
    work_on("node1", "node2", shop)
    shop.crash()
    # its restarts would change the state between the two snapshots
    shop.command("job", "stop", "shop")
    wait_for("equal states", agree, 60, lambda: logs(upgrade.cluster))


def test_a_deployment_outlasts_the_last_old_server_and_new_servers_judge_an_old_node(
    upgrade: Upgrade, receivers: Receivers
) -> None:
    cluster = upgrade.cluster

    def deployment_status() -> str:
        return cluster.read("job", "status", "-json", "shop")["LatestDeployment"]["Status"]

    upgrade_members(upgrade, "server1", "server2", "node1")
    elect(upgrade, "server3")
    shop = Shop(upgrade, receivers)
    shop.deploy("first")
    hold = shop.folder / "hold-second"
    hold.touch()
    shop.deploy("second", "-detach")
    wait_for("its first step", lambda: any(alloc["JobVersion"] == 1 for alloc in shop.allocs()), 60)

    upgrade_members(upgrade, "server3")
    upgrade.await_new_level()
    assert deployment_status() == "running"
    hold.unlink()
    wait_for("its end", lambda: deployment_status() == "successful", 90, shop.status)

    work_on("node2", "node1", shop)
    shop.crash()
