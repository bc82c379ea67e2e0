"""The agent that handles a request knows who has made it, on whichever way the request has come."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.rpc.dispatch import Call, Dispatcher
from daemon.rpc.timeouts import LOST_S
from tests.support.clusterkit import Host, MemoryConnection, Network, until
from tests.support.serverkit import make_node

READER = Caller(Role.READER, key="ab" * 32, transport="tcp")


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    await network.three()
    yield network
    await network.close()


async def roles(network: Network) -> tuple[Host, Host]:
    leader = await network.leader()
    return leader, next(host for host in network.hosts.values() if host is not leader)


def record(dispatcher: Dispatcher, operation: Any, answer: Any = None) -> list[tuple[Role, str, str]]:
    """Replace a handler by one that records its callers."""
    seen = []

    async def handler(request: Any, call: Call) -> Any:
        seen.append((call.caller.role, call.caller.node_id, call.caller.key))
        return answer or operation.response()

    dispatcher._handlers[operation.name] = handler
    return seen


async def test_through_a_follower_and_through_a_third_server(network: Network) -> None:
    leader, follower = await roles(network)
    seen = record(leader.dispatcher, api.NODE_LIST)
    await follower.call(api.NODE_LIST, api.Query(), READER)
    network.cut |= {(leader.name, follower.name), (follower.name, leader.name)}
    await until("the leader to be lost", lambda: follower.log.last_contact_s > LOST_S)
    await follower.call(api.NODE_LIST, api.Query(), READER)
    assert seen == [(Role.READER, "", READER.key)] * 2


async def test_in_a_batch_of_heartbeats(network: Network) -> None:
    leader, follower = await roles(network)
    seen = record(leader.dispatcher, api.NODE_HEARTBEAT)
    request = api.NodeHeartbeatRequest(node_id="n1", secret_id="s")
    await follower.call(api.NODE_HEARTBEAT, request, Caller(Role.NODE, "n1", "cd" * 32))
    assert seen == [(Role.NODE, "n1", "cd" * 32)]


async def test_in_a_stream_to_the_leader(network: Network) -> None:
    leader, follower = await roles(network)
    seen = record(leader.dispatcher, api.SNAPSHOT_SAVE)
    await until(
        "the leader to be known", lambda: follower.log.leader and len(follower.log.state.servers()) == 3
    )
    connection = MemoryConnection(follower, follower.name, Caller(Role.OPERATOR, key=READER.key))
    async with connection.stream(api.SNAPSHOT_SAVE, api.Query()) as stream:
        assert await stream.recv() is None
    assert seen == [(Role.OPERATOR, "", READER.key)]


async def test_on_a_node_behind_the_leader(network: Network) -> None:
    leader, follower = await roles(network)
    node, agent = make_node(), Host(network, "node")
    network.hosts["node"] = agent
    seen = record(agent.dispatcher, api.NODE_STATS)
    leader.server.connections.use(lambda caller: MemoryConnection(leader, "node"))
    await leader.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    await until(
        "the node to be known",
        lambda: follower.log.state.node(node.id) and len(follower.log.state.servers()) == 3,
    )
    await follower.call(api.NODE_STATS, api.IdQuery(id=node.id[:8]), READER)
    assert seen == [(Role.READER, "", READER.key)]
