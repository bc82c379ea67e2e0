"""Servers of the last release follow new ones, and a job stays healthy while its node is upgraded."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event
from typing import Any

import pytest

from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.loopback import logs
from tests.system.agents.test_upgrade import Upgrade, processes, upgrade
from tests.system.agents.test_upgrade_health import elect, upgrade_members

__all__ = ["upgrade"]

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

SPREAD = 'spread { attribute = "${node.unique.name}" }'
CHECKED_SERVICE = """
service {
  name = "web"
  check {
    type     = "script"
    command  = "/bin/true"
    interval = "1s"
    timeout  = "10s"
  }
}
"""


class Web:
    """A job with a checked instance for each of the two nodes."""

    def __init__(self, upgrade: Upgrade, marker: str) -> None:
        self.upgrade = upgrade
        self.cluster = upgrade.cluster
        #: in the command line of its tasks.
        self.marker = marker

    def deploy(self, release: str) -> None:
        path = self.upgrade.directory / "web.hcl"
        args = f'["-c", "exec sleep {self.marker}", "{release}"]'
        path.write_text(service("web", count=2, args=args, group=SPREAD, task=CHECKED_SERVICE))
        self.replace_tasks("job", "run", str(path), version=self.upgrade.releasing())

    def replace_tasks(self, *words: str, version: dict[str, str] | None = None) -> None:
        """Run a command after which both tasks must be new."""
        old_pids = processes(self.marker)
        succeed(self.upgrade, *words, version=version)

        def are_replaced() -> bool:
            pids = processes(self.marker)
            return len(pids) == 2 and pids.isdisjoint(old_pids)

        wait_for("new tasks", are_replaced)
        self.wait_until_healthy()

    def drain(self, node: str) -> None:
        succeed(self.upgrade, "node", "drain", "-enable", "-yes", node)
        assert node not in self.upgrade.where("web")
        self.wait_until_healthy()
        succeed(self.upgrade, "node", "eligibility", "-enable", node)

    def status(self, *options: str, server: str = "server1") -> dict[str, Any]:
        return self.cluster.read("job", "status", "-json", *options, "web", server=server) or {}

    def health(self) -> str | None:
        return self.status().get("Health")

    def wait_until_healthy(self) -> None:
        wait_for("a healthy job", lambda: self.health() == "healthy", 60, lambda: str(self.status()))

    def allocations(self, server: str) -> set[tuple[str, str, str]]:
        """What this server itself knows of them."""
        allocs = self.status("-stale", server=server).get("Allocations", ())
        return {(alloc["ID"], alloc["DesiredStatus"], alloc["ClientStatus"]) for alloc in allocs}


def succeed(upgrade: Upgrade, *words: str, version: dict[str, str] | None = None) -> None:
    result = upgrade.cluster.run(*words, environment=version, timeout_s=120)
    assert result.returncode == 0, result.stdout + result.stderr


def wait_for_node(upgrade: Upgrade, name: str) -> None:
    """Only the node itself can answer this request."""
    words = ("node", "meta", "read", "-node-id", name)
    wait_for(name, lambda: upgrade.cluster.run(*words).returncode == 0, 60, lambda: logs(upgrade.cluster))


def make_leader(upgrade: Upgrade, name: str) -> None:
    elect(upgrade, name)
    for node in upgrade.cluster.nodes:
        wait_for_node(upgrade, node)


@contextmanager
def watching(read: Callable[[], Any]) -> Iterator[list[Any]]:
    """Collect what `read` returns, about once a second, while the block runs."""
    readings = [read()]
    is_over = Event()

    def watch() -> None:
        while not is_over.wait(1):
            readings.append(read())

    with ThreadPoolExecutor() as pool:
        watcher = pool.submit(watch)
        try:
            yield readings
        finally:
            is_over.set()
        watcher.result()
    readings.append(read())


def test_an_old_server_follows_new_servers_and_nodes(upgrade: Upgrade) -> None:
    cluster = upgrade.cluster
    web = Web(upgrade, marker="987671")
    old_server = cluster.servers["server3"]

    def wait_for_old_server() -> None:
        def agrees() -> bool:
            allocs = web.allocations("server1")
            return bool(allocs) and web.allocations("server3") == allocs

        wait_for("the old server to agree", agrees, 60, lambda: logs(cluster))

    upgrade_members(upgrade, "node1", "node2", "server1", "server2")
    make_leader(upgrade, "server1")

    web.deploy("first")
    web.deploy("second")
    web.replace_tasks("job", "restart", "web")
    web.drain("node1")
    wait_for_old_server()
    assert "it gets a snapshot" not in (cluster.servers["server1"].place / "agent.log").read_text()

    old_server.stop()
    old_server.process.wait(40)
    web.deploy("third")
    web.replace_tasks("job", "restart", "-reschedule", "web")
    # a leader keeps 68 MiB of entries for a server that lags behind
    for number in range(40):
        args = f'["{number}", "{"x" * 1_900_000}"]'
        result = upgrade.submit("ballast", "server1", upgrade.old, count=0, args=args)
        assert result.returncode == 0, result.stderr
    old_server.start()
    wait_for_old_server()
    assert "it gets a snapshot" in (cluster.servers["server1"].place / "agent.log").read_text()

    # it can also lead with the state from that snapshot. The nodes left it when it stopped, so their reports now pass
    # through new servers that do not lead
    make_leader(upgrade, "server3")
    web.deploy("fourth")


def test_a_job_stays_healthy_beside_an_old_node_and_through_its_upgrade(upgrade: Upgrade) -> None:
    cluster = upgrade.cluster
    web = Web(upgrade, marker="987672")

    def alerts() -> list[str]:
        return [alert["Summary"] for alert in cluster.read("alerts", "-json")["Alerts"] or ()]

    def restarts() -> dict[str, int]:
        allocs = web.status()["Allocations"]
        return {alloc["ID"]: alloc["TaskStates"]["t"]["Restarts"] for alloc in allocs}

    upgrade_members(upgrade, "node1", "server1", "server2", "server3")
    wait_for_node(upgrade, "node1")
    wait_for_node(upgrade, "node2")
    upgrade.await_new_level()
    wait_for("the end of the servers' alerts", lambda: not alerts(), 60, lambda: str(alerts()))

    with watching(alerts) as alert_lists:
        web.deploy("first")
        assert upgrade.where("web") == {"node1", "node2"}
        web.deploy("second")
        assert upgrade.where("web") == {"node1", "node2"}
        web.drain("node2")
        web.drain("node1")
    assert not any(alert_lists), alert_lists

    assert upgrade.where("web") == {"node2"}
    pids_before = processes(web.marker)
    restarts_before = restarts()
    with watching(web.health) as healths:
        upgrade_members(upgrade, "node2")
        # sleep: the node reports its allocations and runs their checks several times, and nothing must happen
        time.sleep(15)
    assert set(healths) == {"healthy"}, healths
    assert processes(web.marker) == pids_before
    assert restarts() == restarts_before
    assert not alerts()
