"""Time limits are nested: whoever passes a call on hears of its failure before its own caller gives up."""

from __future__ import annotations

import pytest

from daemon.rpc import limits


@pytest.mark.parametrize("outer_s", [0.1, limits.NODE_BEAT_CALL_S, 15.0, limits.ANSWER_S])
def test_each_call_of_a_chain_has_less_time_than_the_one_before(outer_s):
    first = limits.inner_s(outer_s)
    assert 0 < limits.inner_s(first) < first < outer_s


def test_a_node_finds_another_server_before_it_counts_as_down():
    """The last good beat, the wait for the next one, two servers that do not answer it, and a third that does."""
    assert limits.BEAT_S + 2 * limits.NODE_BEAT_CALL_S < limits.EXPIRY_S


def test_questions_have_time_for_the_waits_of_their_answers():
    assert limits.NODE_WATCH_S + limits.CATCH_UP_S < limits.inner_s(limits.NODE_WATCH_CALL_S)
    assert limits.CATCH_UP_S < limits.inner_s(limits.NODE_FETCH_CALL_S)
    assert limits.TO_NODE_CALL_S < limits.inner_s(limits.ANSWER_S)


@pytest.mark.parametrize(("nodes", "seconds"), [(1, 0.2), (1500, 0.2), (3000, 0.4), (7500, 1), (100_000, 1)])
def test_the_nodes_of_a_large_cluster_report_less_often(nodes, seconds):
    assert limits.report_interval_s(limits.beat_interval_s(nodes)) == pytest.approx(seconds)
