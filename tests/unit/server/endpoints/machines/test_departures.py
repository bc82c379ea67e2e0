"""A server that sees a node's connection end tells the leader, who then waits no longer than in a small cluster."""

from collections.abc import AsyncIterator
from itertools import count
from typing import Any

import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.enums import NodeStatus
from daemon.model.write import WriteId
from daemon.rpc import timeouts
from tests.support.clusterkit import Host, Network, until
from tests.support.serverkit import make_node

NODE = make_node("n1")


@pytest.fixture
async def network(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Network]:
    """Three servers which think that their nodes are very many: a heartbeat is due every 1000 s."""
    monkeypatch.setattr(timeouts, "BEATS_PER_S", 0.001)
    network = Network()
    await network.three()
    for host in network.hosts.values():
        host.config = host.server.config
    yield network
    await network.close()


def caller(connection: int) -> Caller:
    return Caller(peer=connection, transport="tcp", role=Role.NODE, node_id=NODE.id)


async def beat(host: Host, number: int, connection: int) -> Any:
    last = WriteId(writer="agent", number=number)
    request = api.NodeHeartbeatRequest(node_id=NODE.id, secret_id=NODE.secret_id, write_id=last)
    return await host.call(api.NODE_HEARTBEAT, request, caller(connection))


async def test_a_node_that_leaves_is_down_after_the_expiry_of_a_small_cluster(network: Network) -> None:
    leader = await network.leader()
    follower = next(host for host in network.hosts.values() if host is not leader)
    numbers = count(1)
    for host in (follower, leader):
        await host.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=NODE))
        beats = leader.server.leader.nodes.heartbeats
        beats.expiry_s = 0.5
        answer = await beat(host, next(numbers), connection=7)
        assert answer.heartbeat_ttl_ns == 1000e9
        assert answer.report_interval_ns == 1e9
        host.server.departures.note(caller(7))
        node = await until(
            "it to be down",
            lambda: (node := leader.log.state.node(NODE.id)) and node.status == NodeStatus.DOWN and node,
        )
        assert "lost its connection" in node.status_description
        await beat(host, next(numbers), connection=8)
        assert leader.log.state.node(NODE.id).status == NodeStatus.READY


async def test_a_node_that_has_moved_to_another_server_has_not_left(network: Network) -> None:
    leader = await network.leader()
    former, present = (host for host in network.hosts.values() if host is not leader)
    await former.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=NODE))
    await beat(former, 1, connection=7)
    await beat(present, 2, connection=3)
    told: list[str] = []
    real = leader.server.leader.nodes.expect_back
    leader.server.leader.nodes.expect_back = lambda left: (  # type: ignore[method-assign]
        real(left),
        told.extend(each.node_id for each in left),
    )
    former.server.departures.note(caller(7))
    await until("the leader to hear of it", lambda: told == [NODE.id])
    beats = leader.server.leader.nodes.heartbeats
    assert NODE.id in beats and not beats._left
    # a connection that the node has replaced at the same server tells nobody anything
    await beat(former, 3, connection=9)
    assert former.server.connections.detach(caller(7)) is None
