"""The time that silent nodes get while a crowd connects, and its limits."""

import pytest

from daemon.rpc.timeouts import BEAT_S, EXPIRY_S
from daemon.server.controllers.heartbeats.grace import CROWD_MIN, EXPECT_EVERY_S, LARGE_MIN, Arrivals


def excused(seconds, arriving=lambda second: (), silent=lambda second: 0, nodes=10_000, interval_s=20.0):
    """The sum over one check a second."""
    arrivals, total_s = Arrivals(), 0.0
    for second in range(seconds + 1):
        for number in arriving(second):
            arrivals.note(f"node-{number}")
        arrivals.note_servers(silent(second), nodes, second)
        total_s += arrivals.excused_s(second, interval_s)
    return total_s


def each_second(count, first, last):
    return lambda second: range(second * count, (second + 1) * count) if first <= second <= last else ()


@pytest.mark.parametrize("interval_s", [BEAT_S, 20.0])
def test_silence_does_not_count_while_a_crowd_connects_and_for_half_an_interval_more(interval_s):
    assert excused(100, each_second(CROWD_MIN, 11, 40), interval_s=interval_s) == 30 + interval_s / 2


def test_nodes_that_come_one_by_one_are_no_crowd():
    assert excused(100, each_second(CROWD_MIN - 1, 0, 100)) == 0


def test_the_same_nodes_cannot_prolong_a_crowd_but_count_again_in_a_later_one():
    assert excused(100, lambda second: range(1000) if 11 <= second <= 20 else ()) == 11
    assert excused(100, lambda second: range(1000) if second in (11, 51) else ()) == 22


@pytest.mark.parametrize(("nodes", "expected_s"), [(LARGE_MIN - 1, 0), (LARGE_MIN, 1 + EXPIRY_S)])
def test_a_large_cluster_expects_a_crowd_when_a_server_fails(nodes, expected_s):
    assert excused(200, silent=lambda second: int(second > 10), nodes=nodes) == expected_s


def test_a_server_that_flaps_does_not_hide_dead_nodes():
    assert excused(5 * int(EXPECT_EVERY_S), silent=lambda second: second % 2) == 5 * (1 + EXPIRY_S)
