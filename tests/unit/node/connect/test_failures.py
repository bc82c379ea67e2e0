"""When the connections of an allocation to an upstream count as failing."""

import pytest

from daemon.model.networking.connect import Traffic
from daemon.node.connect.failures import FailingUpstreams
from daemon.proxy.table import Endpoint, Member, Outbound, Table


@pytest.mark.parametrize(
    ("counters", "served", "failing"),
    [
        pytest.param(lambda t: {"failed": t}, True, ["a:5432:unreachable"], id="a firewall"),
        pytest.param(lambda t: {"failed": 1 + t // 45}, True, ["a:5432:unreachable"], id="a rare client"),
        pytest.param(lambda t: {"failed": 50}, True, [], id="one burst"),
        pytest.param(lambda t: {"denied": t}, True, ["a:5432:unreachable"], id="an intention"),
        pytest.param(lambda t: {"failed": t}, False, ["a:5432:empty"], id="the upstream is down"),
        pytest.param(lambda t: {"failed": 500, "connections": 1}, True, [], id="old failures"),
        pytest.param(
            lambda t: {"failed": min(t, 30), "connections": int(t > 30)}, True, [], id="one success"
        ),
        pytest.param(
            lambda t: {"failed": min(t, 30), "connections": int(t >= 30)}, True, [], id="both at once"
        ),
    ],
)
def test_after_a_minute(counters, served, failing):
    listener = Outbound(host="127.0.0.1", port=5432, source="web", destination="db", proxies="db-proxy")
    instances = (Endpoint(host="10.0.0.1", port=1),) if served else ()
    table = Table(members={"a": Member(listeners=(listener,))}, instances={"db-proxy": instances})
    upstreams = FailingUpstreams({})
    for second in range(0, 61, 5):
        traffic = Traffic(
            alloc_id="a", direction="outbound", source="web", destination="db", **counters(second)
        )
        found = upstreams.update([traffic], table, second)
    assert found == failing
    assert FailingUpstreams(upstreams.streaks).update([traffic], table, 62) == failing, "a new agent"
    assert FailingUpstreams(upstreams.streaks).update([], table, 62) == failing, "a new proxy"
    assert upstreams.update([traffic], Table(members=table.members), 65) == failing, (
        "losing instances mends nothing"
    )
