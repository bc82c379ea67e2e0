"""How long a new leader waits for nodes after a time without any leader."""

import pytest

from daemon.rpc.timeouts import EXPIRY_S
from daemon.server.controllers.heartbeats.grace import GracePeriod
from daemon.server.controllers.heartbeats.heartbeat import Heartbeats


def after(*leaderless):
    outages = GracePeriod(has_restarted=False)
    outages.note(0, has_leader=True)
    for began, ended in leaderless:
        outages.note(began, has_leader=False)
        outages.note(ended - 1, has_leader=False)
        outages.note(ended, has_leader=True)
    return outages


@pytest.mark.parametrize(
    ("lasted", "servers", "grace"), [(2, 3, 0), (10, 3, 20), (900, 3, 60), (900, 5, 120), (900, 1, 30)]
)
def test_the_grace_grows_with_the_outage_and_the_number_of_servers(lasted, servers, grace):
    assert after((1000 - lasted, 1000)).grace_s(1000, servers) == grace


def test_the_next_leader_grants_what_is_left():
    outages = after((100, 1000), (1010, 1015))
    assert (outages.grace_s(1015, 3), outages.grace_s(1100, 3)) == (45, 0)


@pytest.mark.parametrize(("has_restarted", "grace"), [(True, 60), (False, 0)])
def test_a_restart_counts_as_a_long_outage_and_a_new_cluster_as_none(has_restarted, grace):
    outages = GracePeriod(has_restarted=has_restarted)
    outages.note(0, has_leader=False)
    outages.note(10, has_leader=True)
    assert outages.grace_s(10, 3) == grace


def test_the_grace_ends_for_a_node_as_soon_as_it_is_heard():
    table = Heartbeats()
    table.start(["away", "back"], 0, grace_s=60)
    table.beat("back", 1)
    assert len(table) == 2
    assert table.expired(2 + EXPIRY_S) == ["back"]
    assert table.expired(60 + EXPIRY_S) == []
    assert table.expired(61 + EXPIRY_S) == ["away"]
