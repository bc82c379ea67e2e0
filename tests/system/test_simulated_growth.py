"""In a simulated cluster of four times the size, nothing costs the servers much more than four times as much."""

import pytest

from tests.sim.growth import Story

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize(("size", "servers"), [(8, 1), pytest.param(24, 3, marks=pytest.mark.long)])
def test_nothing_grows_faster_than_the_cluster(size, servers):
    small, large = Story(size, servers).live(), Story(4 * size, servers).live()
    lines = [name for name in large if name.startswith("lines")]
    assert len(lines) > 500 and large["messages of calls"] > 3 * small["messages of calls"]
    assert sum(large[name] for name in lines) < 4 * sum(small[name] for name in lines)
    traffic = large.keys() - lines
    assert not {name: (small[name], large[name]) for name in traffic if large[name] > 5 * small[name]}
    # what is quadratic grows 16 times, and runs at least one line for each pair of nodes
    suspects = [name for name in lines if large[name] > max(10 * small[name], (4 * size) ** 2)]
    assert not {name: (small[name], large[name]) for name in suspects}
