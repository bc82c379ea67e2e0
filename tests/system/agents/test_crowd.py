"""Thousands of nodes that lose their server at the same moment, and all come to the leader."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from daemon.api import catalog as api
from daemon.model.errors import EncampError
from tests.support.harness import ROOT, environment, wait_for
from tests.support.hosts import DESK, Hosts, hosts
from tests.support.meanwhile import Meanwhile

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="namespaces and disks need root"),
    pytest.mark.timeout(900),
    # the ten processes of the large crowd would starve the small one
    pytest.mark.xdist_group("crowd"),
]
#: each of them needs five descriptors, and as many again while it leaves one server for another.
NODES_PER_PROCESS = 1000
#: more of them would beat more often than two processors can take, with the crowd itself on the same machine.
BEATING = 2000


class Asking(Meanwhile):
    """Asks a server who it is, all the time; the longest that it took is how long its loop was busy with others."""

    pause_s = 0.05

    def __init__(self, site: Hosts, server: str) -> None:
        super().__init__()
        self.longest_s = 0.0
        self._site = site
        self._server = server

    def step(self) -> None:
        began = time.monotonic()
        try:
            self._site.call(self._server, api.AGENT_SELF, api.Query())
        except EncampError as error:
            print(f"the leader does not answer: {error}")
        self.longest_s = max(self.longest_s, time.monotonic() - began)


@contextmanager
def crowd(site: Hosts, count: int, *servers: str) -> Iterator[list[subprocess.Popen[str]]]:
    """Processes with so many nodes, which go to these servers, the first one first.

    Each has its own session, because Linux divides the CPU among sessions first. In that of the test workers, a
    process can get so little of it that its nodes really are silent for longer than the servers allow.
    """
    addresses = [f"{site.address(server)}:4647" for server in servers]
    key_file = site.cluster.keys / "node.key"
    processes = [
        subprocess.Popen(
            [
                *site.net.at(DESK), sys.executable, "-m", "tests.system.agents.crowd",
                str(first), str(min(NODES_PER_PROCESS, count - first)), str(BEATING), str(key_file), *addresses,
            ],
            cwd=ROOT, env=environment(), stdout=subprocess.PIPE, text=True, start_new_session=True,
        )
        for first in range(0, count, NODES_PER_PROCESS)
    ]  # fmt: skip
    try:
        yield processes
    finally:
        for process in processes:
            process.kill()
            process.communicate()


def all_there(processes: list[subprocess.Popen[str]]) -> float:
    """Wait until all nodes of all processes are there; the longest that one of the processes took, in seconds."""
    lines = [process.stdout.readline() for process in processes if process.stdout is not None]
    assert all(lines), "a part of the crowd has ended"
    return max(map(float, lines))


@pytest.mark.long
@pytest.mark.parametrize("count", [1000, 10_000])
def test_all_nodes_of_a_server_that_dies_come_to_the_leader_which_goes_on(tmp_path: Path, count: int) -> None:
    with hosts(tmp_path / "hosts", nodes=0, disk_mb=256) as site:
        leader = wait_for("a leader", site.leader, 30, site.told)
        dead = site.followers()[0]
        with crowd(site, count, dead, leader) as processes:
            took_s = all_there(processes)
            print(f"{count} new nodes were there within {took_s:.1f} s")
            before = site.log_of(leader)
            with Asking(site, leader) as asking:
                site.cluster.servers[dead].kill()
                took_s = all_there(processes)
            after = site.log_of(leader)
            down = site.cluster.servers[leader].place.joinpath("agent.log").read_text().count(") is down: ")
            print(
                f"all came to the leader within {took_s:.1f} s; a question waited {asking.longest_s:.2f} s at most"
            )
        assert (after["role"], after["term"]) == ("leader", before["term"])
        assert down == 0, "nodes were taken for down"
