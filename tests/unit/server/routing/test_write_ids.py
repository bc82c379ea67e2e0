"""The identity of a write belongs to the entry of that write, and to no other."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from daemon.api import catalog as api
from daemon.rpc.cluster_key import derive
from daemon.rpc.write_ids import WriteIds
from daemon.server.context import _take_served, serve_write
from tests.support.clusterkit import Host, Network, until
from tests.support.serverkit import make_node


@pytest.fixture
async def leader() -> AsyncIterator[Host]:
    network = Network()
    await network.three()
    found = await network.leader()
    await until("the level", lambda: found.server.context.state.feature_level >= 2)
    yield found
    await network.close()


async def test_requests_that_follow_a_heartbeat_are_no_copies_of_it(leader: Host) -> None:
    """As on a connection: what reads the next request runs in the context of the one before."""
    leader.server.keyring.use(derive((bytes(32),)), lambda keys: None)
    node, writer = make_node(), WriteIds("agent")
    await leader.call(api.NODE_REGISTER, writer.sign(api.NodeRegisterRequest(node=node)))
    beat = writer.sign(api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id))
    await leader.call(api.NODE_HEARTBEAT, beat)
    names = [f"operator-{number}" for number in range(3)]
    for number, name in enumerate(names):
        request = api.KeyAddRequest(key=f"{number:064x}", name=name)
        await asyncio.create_task(leader.call(api.KEY_ADD, request))
    assert [key.name for key in leader.server.context.state.keys.all()] == names


async def test_only_the_first_entry_of_the_task_itself_gets_the_identity() -> None:
    write = WriteIds("agent").sign(api.NodeRegisterRequest(node=make_node())).write_id
    serve_write(write)

    async def child() -> object:
        return _take_served()

    assert await asyncio.create_task(child()) is None
    assert _take_served() == write
    assert _take_served() is None
    serve_write(write)
    serve_write(None)
    assert _take_served() is None
