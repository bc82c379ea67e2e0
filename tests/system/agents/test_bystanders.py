"""On machines of their own, only the servers suffer: no node is given up, and every task keeps its process."""

import itertools
import os
import statistics
import time

import pytest

from daemon.rpc.timeouts import BEAT_S, EXPIRY_S, FAILOVER_MAX_S
from tests.support.harness import wait_for
from tests.support.hosts import hosts
from tests.support.jobs import service

pytestmark = [
    pytest.mark.long,
    pytest.mark.root,
    pytest.mark.timeout(600),
    pytest.mark.skipif(os.geteuid() != 0, reason="namespaces and disks need root"),
    pytest.mark.xdist_group("hosts"),
]


@pytest.fixture
def site(tmp_path):
    with hosts(tmp_path) as made:
        made.run_job(service("calm", count=3, group="constraint {\n  distinct_hosts = true\n}"))
        wait_for("all to run", lambda: len(made.running("calm")) == 3, 40, made.told)
        yield made


def all_stay_up(site, seconds):
    """Watch the servers' logs, and the tasks, for so long."""
    until, before = time.monotonic() + seconds, site.running("calm")
    logs = [server.place / "agent.log" for server in site.cluster.servers.values()]

    def is_over():
        assert not [line for log in logs for line in log.read_text().splitlines() if ") is down: " in line]
        return time.monotonic() > until

    wait_for("the end of the watch", is_over, seconds + 10)
    assert site.running("calm") == before


def part(site, lost):
    site.net.cut(site.address(lost), *(site.address(name) for name in site.cluster.servers if name != lost))


def test_a_node_leaves_one_lost_server_after_the_other(site):
    for _ in range(8):
        part(site, site.server_of("node1"))
        all_stay_up(site, EXPIRY_S + BEAT_S)
        site.heal()


def test_nodes_find_a_bare_majority_after_a_long_outage(site):
    for one, other in itertools.combinations(site.cluster.servers, 2):
        site.net.cut(site.address(one), site.address(other))
    all_stay_up(site, 1.5 * FAILOVER_MAX_S)
    lost = statistics.mode(map(site.server_of, site.cluster.nodes))
    site.net.heal()
    part(site, lost)
    wait_for("a leader", lambda: site.leader(lost), 60, site.told)
    all_stay_up(site, 2 * FAILOVER_MAX_S + EXPIRY_S + BEAT_S)
    assert lost not in map(site.server_of, site.cluster.nodes)


def test_a_server_returns_soon_after_a_long_partition(site):
    lost = site.followers()[0]
    part(site, lost)
    # by then, the kernel would try to connect only once in a minute
    all_stay_up(site, 75)
    site.net.heal()
    wait_for("the server to follow the leader", site.is_whole, 20, site.told)
