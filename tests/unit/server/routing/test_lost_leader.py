"""The node in the process of a server that has lost the leader goes on learning of its work."""

import asyncio

import pytest

from daemon.api import catalog as api
from daemon.model.errors import Unavailable
from tests.support.clusterkit import Network, until
from tests.support.serverkit import make_job, make_node


@pytest.fixture
async def network():
    network = Network()
    await network.three()
    yield network
    await network.close()


async def first_allocations(host, node):
    """Waits as a node does: with blocking queries, and another try after each error."""
    index = 0
    while True:
        request = api.NodeAllocsRequest(node_id=node.id, secret_id=node.secret_id, min_query_index=index)
        try:
            answer = await host.call(api.NODE_ALLOCS, request, timeout_s=300)
        except Unavailable:
            await asyncio.sleep(0.5)
            continue
        if answer.allocs:
            return answer.allocs
        index = answer.index


async def test_a_query_that_waits_at_such_a_server_does_not_wait_to_its_end(network):
    leader = await network.leader()
    follower = next(host for host in network.hosts.values() if host is not leader)
    node = make_node()
    await leader.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    await until(
        "the node to be known",
        lambda: follower.log.state.node(node.id) and len(follower.log.state.servers()) == 3,
    )
    waiting = asyncio.create_task(first_allocations(follower, node))
    await asyncio.sleep(1)

    network.cut |= {(leader.name, follower.name), (follower.name, leader.name)}
    await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job()))

    assert len(await asyncio.wait_for(waiting, 10)) == 1
