"""The heartbeat table, without a server: who is called down, when, and who is not. Also over a change of leader."""

import random

import pytest

from daemon.rpc.timeouts import BEAT_S, BEATS_PER_S, EXPIRY_S
from daemon.server.controllers.heartbeats.heartbeat import Heartbeats
from tests.support.banks import sample

#: seconds between two looks of the server at its table.
TICK_S = 1.0


def run(
    table: Heartbeats, beats: dict[str, float], dead_at: dict[str, float], start_s: float, until_s: float
) -> dict[str, float]:
    """Let the living beat every BEAT_S from their phase on; who was called down, and when."""
    down: dict[str, float] = {}
    tick = start_s
    while tick <= until_s:
        for node, due in beats.items():
            while beats[node] <= tick:
                if beats[node] < dead_at.get(node, float("inf")):
                    table.beat(node, beats[node])
                beats[node] = due = due + BEAT_S
        for node in table.expired(tick):
            down[node] = tick
        tick += TICK_S
    return down


@pytest.mark.parametrize("count", sample([1_000], [10_000]))
def test_the_dead_are_down_in_time_and_no_living_one_ever(count: int) -> None:
    source = random.Random(count)
    beats = {f"node-{n:05d}": source.uniform(0, BEAT_S) for n in range(count)}
    table = Heartbeats()
    for node in beats:
        table.beat(node, 0.0)
    down = run(table, beats, {"node-00007": 31.5}, 0.0, 60.0)
    assert list(down) == ["node-00007"] and down["node-00007"] - 31.5 < table.silence_s + 2 * TICK_S


@pytest.mark.parametrize("count", sample([1_000], [10_000]))
@pytest.mark.parametrize("silence_s", [0.5, 5.0, 30.0])
def test_a_new_leader_gives_all_of_them_one_whole_expiry(count: int, silence_s: float) -> None:
    source = random.Random(count)
    beats = {f"node-{n:05d}": source.uniform(0, BEAT_S) for n in range(count)}
    died_s = 20.0
    old = Heartbeats()
    for node in beats:
        old.beat(node, 0.0)
    assert not run(old, beats, {"node-00007": died_s}, 0.0, 21.0)
    # nobody leads for a while: what is sent meanwhile reaches nobody.
    begins_s = 21.0 + silence_s
    for node, due in beats.items():
        while due <= begins_s:
            due += BEAT_S
        beats[node] = due
    new = Heartbeats()
    for node in beats:
        new.beat(node, begins_s)
    down = run(new, beats, {"node-00007": died_s}, begins_s, begins_s + 60)
    assert list(down) == ["node-00007"] and down["node-00007"] - begins_s < 15


def test_lateness_of_the_server_buries_nobody() -> None:
    table = Heartbeats()
    table.beat("a", 0.0)
    table.credit(100.0)
    assert table.expired(100.0 + EXPIRY_S - 1) == []
    assert table.expired(100.0 + EXPIRY_S + 1) == ["a"] and len(table) == 0


def test_the_heartbeats_of_very_many_nodes_come_less_often_and_the_dead_are_still_found_in_time() -> None:
    table = Heartbeats()
    names = [f"node-{n:05d}" for n in range(10_000)]
    table.start(names, 0.0)
    assert len(names) / table.interval_s <= BEATS_PER_S
    told_s = table.interval_s
    assert table.expired(told_s + EXPIRY_S - BEAT_S) == [], "the last leader had told them so, too"
    # whoever was told a long interval has the time for it, even if the cluster has become small meanwhile
    table.beat("node-00007", 100.0)
    for name in names[1000:]:
        table.forget(name)
    assert table.interval_s == BEAT_S
    assert "node-00007" not in table.expired(100.0 + told_s + EXPIRY_S - BEAT_S - 0.1)
    assert table.expired(100.0 + told_s + EXPIRY_S - BEAT_S + 0.1) == ["node-00007"]


def test_a_node_that_has_lost_its_connection_has_one_expiry_to_return() -> None:
    table = Heartbeats()
    names = [f"node-{n:05d}" for n in range(10_000)]
    table.start(names, 0.0)
    table.leave("node-00007", 1.0)
    table.leave("node-00008", 2.0)
    table.leave("nobody", 2.0)
    assert len(table) == len(names) and "node-00007" in table
    table.beat("node-00008", 5.0)
    assert table.not_back(1.0 + EXPIRY_S) == []
    assert table.not_back(1.1 + EXPIRY_S) == ["node-00007"]
    assert table.not_back(100.0) == [] and "node-00008" in table
    table.credit(5.0)
    table.leave("node-00009", 100.0)
    assert table.not_back(100.0 + EXPIRY_S) == []


def test_in_a_small_cluster_a_lost_connection_changes_nothing() -> None:
    table = Heartbeats()
    table.beat("a", 0.0)
    table.leave("a", 2.0)
    assert table.not_back(100.0) == [] and table.expired(EXPIRY_S + 0.1) == ["a"]
