"""When the connections of an allocation to an upstream count as failing."""

import pytest

from daemon.model.connect import Traffic
from daemon.node.connect.failures import FailingUpstreams


@pytest.mark.parametrize(
    ("counters", "served", "failing"),
    [
        pytest.param(lambda t: {"failed": t}, {"db"}, ["a"], id="a firewall"),
        pytest.param(lambda t: {"denied": t}, {"db"}, ["a"], id="an intention"),
        pytest.param(lambda t: {"failed": t}, set(), [], id="the upstream is down"),
        pytest.param(lambda t: {"failed": 500, "connections": 1}, {"db"}, [], id="old failures"),
        pytest.param(
            lambda t: {"failed": min(t, 30), "connections": int(t > 30)}, {"db"}, [], id="one success"
        ),
        pytest.param(
            lambda t: {"failed": min(t, 30), "connections": int(t >= 30)}, {"db"}, [], id="both at once"
        ),
    ],
)
def test_after_a_minute(counters, served, failing):
    upstreams = FailingUpstreams()
    for second in range(0, 61, 5):
        traffic = Traffic(
            alloc_id="a", direction="outbound", source="web", destination="db", **counters(second)
        )
        found = upstreams.update([traffic], served, second)
    assert found == failing
