"""Time limits are nested: whoever passes a call on hears of its failure before its own caller gives up."""

import pytest

from daemon.rpc import timeouts


@pytest.mark.parametrize("outer_s", [0.1, timeouts.NODE_BEAT_CALL_S, 15.0, timeouts.ANSWER_S])
def test_each_call_of_a_chain_has_less_time_than_the_one_before(outer_s):
    first = timeouts.inner_s(outer_s)
    assert 0 < timeouts.inner_s(first) < first < outer_s


def test_a_node_finds_another_server_before_it_counts_as_down():
    """The last good beat, the wait for the next one, two servers that do not answer it, and a third that does."""
    assert timeouts.BEAT_S + 2 * timeouts.NODE_BEAT_CALL_S < timeouts.EXPIRY_S


def test_questions_have_time_for_the_waits_of_their_answers():
    assert timeouts.NODE_WATCH_S + timeouts.CATCH_UP_S < timeouts.inner_s(timeouts.NODE_WATCH_CALL_S)
    assert timeouts.CATCH_UP_S < timeouts.inner_s(timeouts.NODE_FETCH_CALL_S)
    assert timeouts.TO_NODE_CALL_S < timeouts.inner_s(timeouts.ANSWER_S)


@pytest.mark.parametrize(("nodes", "seconds"), [(1, 0.2), (1500, 0.2), (3000, 0.4), (7500, 1), (100_000, 1)])
def test_the_nodes_of_a_large_cluster_report_less_often(nodes, seconds):
    assert timeouts.report_interval_s(timeouts.beat_interval_s(nodes)) == pytest.approx(seconds)
