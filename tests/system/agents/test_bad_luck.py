"""Three servers and twelve nodes on machines of their own: a switch restarts, a machine dies, reboots, is paused,
or has a wrong clock."""

import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import Member, end_relatives, relatives
from daemon.api import catalog as api
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.server.controllers.mass_loss.rules import FEW
from tests.support.harness import wait_for
from tests.support.hosts import Hosts, Place, hosts
from tests.support.jobs import service

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.xdist_group("bad luck")]

NODES = 12
PAUSE_S = 20
HOUR_S = 3600
SLEEP = '["-c", "exec sleep 3000"]'

#: the kernel has one time of day for all namespaces, so the agent's interpreter is given another one.
WRONG_CLOCK = """
import time

true_ns = time.time_ns
time.time_ns = lambda: true_ns() + {ahead_s} * 10**9
time.time = lambda: time.time_ns() / 1e9
"""


@pytest.fixture(scope="module")
def all_hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with hosts(tmp_path_factory.mktemp("luck"), nodes=NODES) as made:
        yield made


@pytest.fixture
def site(all_hosts: Hosts) -> Iterator[Hosts]:
    """The whole cluster, with one task of the job `web` on each node."""
    all_hosts.run_job(service("web", count=NODES, args=SLEEP))
    wait_for("the job", lambda: len(reported(all_hosts, "web")) == NODES, 90, all_hosts.told)
    wait_for("a task on each node", lambda: len({each.node for each in all_hosts.running("web")}) == NODES)
    yield all_hosts
    all_hosts.heal()
    all_hosts.stop_jobs("web")


class Log:
    """What a member logs from now on."""

    def __init__(self, member: Member) -> None:
        self._file = member.place / "agent.log"
        self._start = self._file.stat().st_size

    def text(self) -> str:
        return self._file.read_bytes()[self._start :].decode(errors="replace")

    def says(self, words: str) -> None:
        wait_for(repr(words), lambda: words in self.text(), 60, self.text)


def reported(site: Hosts, job: str) -> list[Allocation]:
    """The allocations that run, as far as the leader knows."""
    leader = wait_for("a leader", site.leader, 30, site.told)
    allocs = site.call(leader, api.ALLOC_LIST, api.AllocListRequest(job=job)).allocations
    return [each for each in allocs if each.client_status == ClientStatus.RUNNING]


def new_since(site: Hosts, before: list[Place]) -> list[Place]:
    return [place for place in site.running("web") if place not in before]


def test_a_switch_that_restarts_causes_no_stampede(site: Hosts) -> None:
    before, first = site.running("web"), reported(site, "web")
    leader = Log(site.cluster.servers[site.leader()])
    rack = list(site.cluster.nodes)[: NODES // 3]
    for name in rack:
        site.net.cut(site.address(name), *map(site.address, site.cluster.servers))
    wait_for(
        "the rack to be down", lambda: all(site.status_of(name) == "down" for name in rack), 40, site.told
    )
    leader.says(
        f"of {NODES} were lost; from now on the allocations of at most {FEW} nodes a minute are replaced"
    )

    def given_up() -> set[str]:
        """The job's first allocations that the servers replace."""
        left = {each.id for each in reported(site, "web")}
        return {each.name for each in first if each.id not in left}

    wait_for("the work of the first nodes to be given up", lambda: len(given_up()) >= FEW, 30, site.told)
    # their replacements are not waited for: they may be placed on the last node of the rack before it is down
    why = site.cluster.run("job", "why", "web").stdout
    assert f"because {len(rack)} of {NODES} nodes were lost at once" in why
    replaced = given_up()
    assert len(replaced) == FEW and {place.alloc for place in new_since(site, before)} <= replaced
    site.net.heal()
    leader.says(f"{len(rack) - FEW} reconnected, and the allocations of 0 were replaced")
    wait_for(
        "nothing to run twice", lambda: site.is_whole() and len(site.running("web")) == NODES, 60, site.told
    )
    kept = [place for place in site.running("web") if place in before]
    assert kept == [place for place in before if place.alloc not in replaced]


def test_the_work_of_one_dead_node_is_elsewhere_within_16_s(site: Hosts) -> None:
    before = site.running("web")
    dead = before[0]
    # without power a machine closes no connection
    site.net.cut(site.address(dead.node), *map(site.address, site.cluster.servers))
    began = time.monotonic()
    site.cluster.nodes[dead.node].kill()
    [new] = wait_for("its replacement", lambda: new_since(site, before), 40, site.told)
    took_s = time.monotonic() - began
    print(f"the work of a dead node ran elsewhere after {took_s:.1f} s")
    assert new.alloc == dead.alloc and new.node != dead.node
    assert took_s < 16


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_server_that_is_paused_for_20_s_buries_nobody(site: Hosts, role: str) -> None:
    before = site.running("web")
    name = site.leader() if role == "leader" else site.followers()[0]
    other = next(each for each in site.cluster.servers if each != name)
    paused = site.cluster.servers[name]
    own, others = Log(paused), Log(site.cluster.servers[other])
    paused.signal(signal.SIGSTOP)
    until = time.monotonic() + PAUSE_S
    others.says(f"({name}) has stopped responding")
    wait_for("writes during all of the pause", lambda: site.takes(other) and time.monotonic() > until, 60)
    paused.signal(signal.SIGCONT)
    others.says(f"({name}) has joined")
    wait_for("all to be together again", site.is_whole, 60, site.told)
    own.says("this process was paused for")
    assert "has stopped responding" not in own.text()
    assert site.running("web") == before


def test_a_node_that_loses_power_while_it_is_cut_off_starts_its_work_again(site: Hosts) -> None:
    never = 'restart {\n  attempts = 0\n  mode = "fail"\n}'
    site.run_job(service("edge", args=SLEEP, group=never))
    wait_for("the job", lambda: reported(site, "edge"), 40, site.told)
    [before] = wait_for("its task", lambda: site.running("edge"))
    node = site.cluster.nodes[before.node]
    site.net.cut(node.address, *map(site.address, site.cluster.servers))
    node.kill()
    # all at once, so that none of them records the end of another
    for process in relatives(node.place / "data"):
        process.suspend()
    end_relatives(node.place / "data")
    (node.place / "data" / "client" / "boot_id").write_text("an earlier boot\n")
    node.start()

    def runs_again() -> bool:
        return any(place.node == before.node and place != before for place in site.running("edge"))

    wait_for("the task to run there again", runs_again, 40, site.told)
    site.net.heal()
    site.stop_jobs("edge")


def restart(member: Member, environment: dict[str, str]) -> None:
    member.kill()
    member.environment = environment
    member.start()


def with_clock(directory: Path, ahead_s: int) -> dict[str, str]:
    """The environment of an agent whose time of day is ahead by so much."""
    directory.mkdir()
    (directory / "sitecustomize.py").write_text(WRONG_CLOCK.format(ahead_s=ahead_s))
    return {"PYTHONPATH": str(directory)}


def test_clocks_that_are_off_by_an_hour_are_reported_and_move_no_work(site: Hosts, tmp_path: Path) -> None:
    before = site.running("web")
    ahead, right = (site.cluster.servers[name] for name in site.followers())
    behind = site.cluster.nodes["node1"]
    of_ahead, of_right, of_behind = Log(ahead), Log(right), Log(behind)
    try:
        restart(ahead, with_clock(tmp_path / "ahead", HOUR_S))
        # or it would go on with the clock of its last agent
        (behind.place / "data" / "client" / "clock").unlink()
        restart(behind, with_clock(tmp_path / "behind", -HOUR_S))
        of_behind.says("connected to server")
        of_ahead.says("minutes ahead of the leader's")
        assert "clock" not in of_right.text()
        site.run_job(service("new", type_="system", args=SLEEP))
        wait_for("work on all nodes", lambda: len(reported(site, "new")) == NODES, 60, site.told)
        site.type("operator", "raft", "transfer-leadership", ahead.name)
        of_right.says("minutes behind the leader's")
        site.stop_jobs("new")
        assert site.is_whole() and site.leader() == ahead.name
        assert site.running("web") == before
    finally:
        for member in (ahead, behind):
            restart(member, {})
