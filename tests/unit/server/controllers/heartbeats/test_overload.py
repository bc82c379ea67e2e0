"""When an occupied accept queue keeps the leader from marking silent nodes."""

import pytest

from daemon.server.controllers.heartbeats.overload import Overload


@pytest.mark.parametrize(
    ("occupied", "spared", "warned"),
    [
        pytest.param([], [], [], id="an empty queue"),
        pytest.param([5, 7, 9], [5, 7, 9], [], id="connections seen by chance"),
        pytest.param(range(5, 21), range(5, 50), [6], id="an overload and 30 s more"),
        pytest.param([5, 6, 20, 21], range(5, 51), [6], id="a relapse"),
        pytest.param([5, 6, 30], range(5, 36), [6], id="chance does not prolong it"),
        pytest.param(range(1000), range(601), [1], id="an endless flood"),
        pytest.param([t for t in range(1000) if t % 20 < 2], range(601), [1], id="a flood with pauses"),
        pytest.param([*range(700), 800, 801], [*range(601), *range(800, 831)], [1, 801], id="a later one"),
    ],
)
def test_the_seconds_in_which_nodes_are_spared(occupied, spared, warned):
    overload = Overload()
    spared_at, warned_at = [], []
    for second in range(1000):
        if overload.note(int(second in occupied), second):
            warned_at.append(second)
        if overload.spares_nodes(second):
            spared_at.append(second)
    assert spared_at == list(spared)
    assert warned_at == warned
