"""What goes wrong between servers that gossip: it is reported by name, and the cluster goes on."""

import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster, Member
from tests.support.banks import bank
from tests.support.harness import wait_for
from tests.support.loopback import logs
from tests.support.machines import Network, network

pytestmark = [pytest.mark.root, pytest.mark.timeout(400)]


class Place:
    """A cluster of three servers, and machines for others that bring trouble."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.cluster = LocalCluster(directory / "good", nodes=0, subnet="10.77.4")
        self.net: Network
        self.strangers: list[LocalCluster] = []

    def stranger(self, number: int, **settings: object) -> LocalCluster:
        """One more server, on its own machine, which names the cluster's servers."""
        made = LocalCluster(self.directory / f"stranger{number}", servers=1, nodes=0, subnet=f"10.77.{4 + number}",
                            **settings)  # type: ignore[arg-type]  # fmt: skip
        self.strangers.append(made)
        return made

    def start(self, made: LocalCluster, change: Callable[[str], str] = lambda text: text) -> Member:
        """Start it, perhaps with a changed configuration."""
        [server] = made.servers.values()
        server.prefix = self.net.at(server.address)
        made.write()
        file = server.place / "agent.hcl"
        file.write_text(change(file.read_text()))
        server.start()
        return server

    def voters(self) -> int:
        peers = self.cluster.read("operator", "raft", "list-peers", "-json") or []
        return sum(peer["Voter"] and peer["Status"] == "alive" for peer in peers)


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Place]:
    made = Place(tmp_path)
    machines = [
        f"10.77.{net}.{number}"
        for net, count in ((4, 3), (5, 1), (6, 1), (7, 1))
        for number in range(1, count + 1)
    ]
    with ExitStack() as cleaning:
        made.net = cleaning.enter_context(network(*machines))
        for server in made.cluster.servers.values():
            server.prefix = made.net.at(server.address)
        cleaning.callback(lambda: [each.stop() for each in (made.cluster, *made.strangers)])
        made.cluster.start()
        wait_for("the cluster", lambda: made.voters() == 3, 60, lambda: logs(made.cluster))
        yield made


def log_of(member: Member) -> str:
    return (member.place / "agent.log").read_text(errors="replace")


def says(member: Member, *words: str, limit_s: float = 60) -> None:
    wait_for(f"{member.name} to say {words}", lambda: all(word in log_of(member) for word in words), limit_s,
             lambda: log_of(member)[-4000:])  # fmt: skip


def joining(cluster: LocalCluster) -> Callable[[str], str]:
    """A configuration that names the servers of that cluster."""
    first = cluster.servers["server1"].address

    def change(text: str) -> str:
        lines = [
            f'retry_join = ["{first}:4647"]' if "retry_join =" in line else line for line in text.splitlines()
        ]
        return "\n".join(lines).replace("bootstrap_expect = 1", "bootstrap_expect = 0")

    return change


def test_servers_that_do_not_belong_are_refused_by_name(place: Place) -> None:
    good = place.cluster
    wrong_region = place.start(place.stranger(1, region="west", beside=good), joining(good))
    wrong_key = place.start(place.stranger(2), joining(good))
    # another cluster of the same name, which is to be joined as a region
    twin = place.start(place.stranger(3, beside=good))
    says(wrong_region, "is in region 'global', but this server is in 'west'")
    says(wrong_key, "the agent at tcp://10.77.4.1:4647 does not have the expected server key")
    says(twin, "whose region is named 'global', too: change `region`")
    done = good.run("server", "join", "10.77.7.1")
    assert done.returncode == 1 and "belongs to cluster" in done.stderr, done.stderr
    assert place.voters() == 3 and len(good.read("server", "members", "-json")) == 3


@pytest.mark.parametrize("blocked", bank(["udp"], ["tcp"]))
def test_a_server_without_half_of_its_gossip_stays(place: Place, blocked: str) -> None:
    """It is probed in the other way, so that nobody calls it dead, or removes it."""
    one, two, _ = place.cluster.servers.values()
    place.net.block(two.address, blocked, 4648)
    # the time in which a server that is really gone is declared dead
    three = place.cluster.servers["server3"]
    three.signal(signal.SIGSTOP)
    says(one, "(server3) has stopped responding")
    assert "(server2) has stopped responding" not in log_of(one)
    three.signal(signal.SIGCONT)
    wait_for("all to vote again", lambda: place.voters() == 3, 60, lambda: logs(place.cluster))
    wait_for("its return", lambda: log_of(one).count("(server3) has joined") == 2, 60, lambda: log_of(one))


@pytest.mark.long
def test_two_servers_of_one_name_are_reported_and_told_apart(place: Place) -> None:
    good = place.cluster
    twin = place.start(place.stranger(1, beside=good), joining(good))
    for server in (*good.servers.values(), twin):
        says(server, "two servers are named 'server1'")
    wait_for("both to vote", lambda: place.voters() == 4, 60, lambda: logs(good))
    ids = {each["Address"]: each["ID"] for each in good.read("server", "members", "-json")}
    own, other = ids["10.77.4.1:4647"], ids["10.77.5.1:4647"]
    done = good.run("operator", "raft", "remove-peer", "server1")
    assert done.returncode == 1 and own in done.stderr and other in done.stderr, done.stderr
    twin.kill()
    says(good.servers["server2"], f"{other} (server1) has stopped responding")
    done = good.run("server", "force-leave", "server1", server="server2")
    assert done.returncode == 0, done.stderr

    def members() -> set[str]:
        return {each["ID"] for each in good.read("server", "members", "-json") or []}

    wait_for("the dead one to go", lambda: members() == set(ids.values()) - {other}, 60, lambda: logs(good))
