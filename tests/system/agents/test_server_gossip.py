"""Servers on real sockets that know one other server only, move, and are declared gone: gossip does the rest."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster
from daemon.cli.commands.operator.keygen import CLUSTER, key_files
from tests.support.harness import wait_for
from tests.support.loopback import reserve_subnet

#: seconds for what takes one search of the pool, or the detection of a death.
LONG_S = 60


class Cluster(LocalCluster):
    """Each server names only the first one."""

    def write(self) -> None:
        super().write()
        first = f'"{self.servers["server1"].address}:4647"'
        for server in self.servers.values():
            file = server.place / "agent.hcl"
            lines = file.read_text().splitlines()
            lines = [
                f"retry_join = [{first}]" if "retry_join" in line and server.name != "server1" else line
                for line in lines
            ]
            file.write_text("\n".join(lines))

    def voters(self, server: str = "server1") -> set[str]:
        peers = self.read("operator", "raft", "list-peers", "-json", server=server) or []
        return {peer["Name"] for peer in peers if peer["Voter"]}

    def logs(self) -> str:
        logs = (server.place / "agent.log" for server in self.servers.values())
        return "\n\n".join(log.read_text()[-3000:] for log in logs if log.exists())


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path, servers=3, nodes=0, subnet=reserve_subnet())
    try:
        yield made
    finally:
        made.stop()


def test_servers_find_each_other_through_one_of_them(cluster: Cluster) -> None:
    cluster.write()
    for server in cluster.servers.values():
        if server.name == "server1":
            file = server.place / "agent.hcl"
            others = [f'"{each.address}:4647"' for each in cluster.servers.values()]
            file.write_text(file.read_text().replace(", ".join(others), others[1]))
        server.start()
    wait_for("one cluster of three", lambda: cluster.voters() == set(cluster.servers), LONG_S, cluster.logs)

    keyring = cluster.read("operator", "gossip", "keyring", "list", "-json")
    assert keyring["Servers"] == 3 and list(keyring["PrimaryKeys"].values()) == [3]

    moved = cluster.servers["server2"]
    moved.kill()
    wait_for(
        "its death to be known",
        lambda: (
            "(server2) has stopped responding" in (cluster.servers["server1"].place / "agent.log").read_text()
        ),
        LONG_S,
        cluster.logs,
    )
    done = cluster.run("server", "force-leave", "server1")
    assert done.returncode == 1 and "server1" in done.stderr
    done = cluster.run("server", "force-leave", "server2")
    assert done.returncode == 0, done.stderr
    wait_for("its removal", lambda: cluster.voters() == {"server1", "server3"}, LONG_S, cluster.logs)


def test_removing_the_servers_that_a_recovery_has_abandoned_ends_their_alerts(cluster: Cluster) -> None:
    cluster.start()
    wait_for("the cluster", lambda: cluster.voters() == set(cluster.servers), LONG_S, cluster.logs)
    lost = ("server2", "server3")

    def leads() -> bool:
        cluster.run("operator", "raft", "transfer-leadership", "server2")
        members = cluster.read("server", "members", "-json") or ()
        return any(each["Leader"] for each in members if each["Name"] == "server2")

    # gossip keeps calling it the leader until it is found dead
    wait_for("server2 to lead", leads, LONG_S, cluster.logs)
    for name in lost:
        cluster.servers[name].kill()
    wait_for("the recovery", lambda: cluster.run("operator", "recover", "-yes").returncode == 0, LONG_S)

    def alerts() -> int:
        return cluster.run("alerts").stdout.count("cluster/server/")

    wait_for("their alerts", lambda: alerts() == 2, LONG_S, cluster.logs)
    for name in lost:
        done = cluster.run("cluster", "remove", "-yes", name)
        assert "cluster key" in done.stdout, done.stderr
    wait_for("the end of their alerts", lambda: alerts() == 0, LONG_S, cluster.logs)


def test_servers_gossip_with_the_keys_of_a_changed_key_file(cluster: Cluster) -> None:
    cluster.start()
    wait_for("the cluster", lambda: cluster.voters() == set(cluster.servers), LONG_S, cluster.logs)

    def keyring() -> dict[str, int]:
        found = cluster.read("operator", "gossip", "keyring", "list", "-json")
        return found["PrimaryKeys"] if found else {}

    file = cluster.keys / CLUSTER
    old, new = key_files(file, add=True)[CLUSTER].splitlines()
    (before,) = wait_for("the keys", keyring, LONG_S, cluster.logs)
    for step, lines in enumerate(([old, new], [new, old]), 1):
        file.write_text("\n".join([*lines, ""]))
        for server in cluster.servers.values():
            server.signal(signal.SIGHUP)
        for server in cluster.servers.values():
            log = server.place / "agent.log"
            wait_for(
                "the key file to be read",
                lambda log=log, step=step: log.read_text().count("configuration was reloaded") == step,
            )
    after = wait_for(
        "one new key everywhere", lambda: (k := keyring()) and before not in k and k, LONG_S, cluster.logs
    )
    assert list(after.values()) == [3]


def test_a_server_without_a_cluster_is_joined_by_a_command(cluster: Cluster) -> None:
    cluster.expect = 1
    cluster.write()
    for server in list(cluster.servers.values())[:2]:
        file = server.place / "agent.hcl"
        lines = [line for line in file.read_text().splitlines() if "retry_join" not in line]
        if server.name == "server2":
            lines = [line.replace("bootstrap_expect = 1", "bootstrap_expect = 0") for line in lines]
        file.write_text("\n".join(lines))
        server.start()
    two = cluster.servers["server2"]
    wait_for("the first", lambda: cluster.voters() == {"server1"}, LONG_S, cluster.logs)
    done = cluster.run("server", "join", two.address, "127.0.0.1:9")
    assert (
        done.returncode == 0 and "Joined 1 server successfully" in done.stdout and "Not joined" in done.stdout
    )
    wait_for("one cluster of two", lambda: cluster.voters() == {"server1", "server2"}, LONG_S, cluster.logs)
    assert cluster.run("server", "join", "127.0.0.1:9").returncode == 1
