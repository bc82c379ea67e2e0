"""Join keys that are bound to a node pool, and pools that require them."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.errors import Conflict, PermissionDenied
from daemon.model.scopes import NodePool
from daemon.rpc.cluster_key import derive, pool_joins
from daemon.rpc.keys import join_proof
from daemon.state.commands import NodeRegister
from tests.support.aclkit import ask
from tests.support.serverkit import make_job, make_node

CLUSTER = derive((b"1" * 32, b"2" * 32))
GPU = pool_joins(CLUSTER, "gpu")


@pytest.fixture(autouse=True)
async def pools(kit):
    kit.server.keyring.use(CLUSTER, lambda keys: None)
    await kit.call(api.NODE_POOL_PUT, api.NodePoolPutRequest(pool=NodePool(name="gpu")))


async def require(kit, force=False):
    pool = NodePool(name="gpu", require_join_key=True)
    await kit.call(api.NODE_POOL_PUT, api.NodePoolPutRequest(pool=pool, force=force))


async def enrol(kit, node, joins):
    """As nodes of every version do: the request does not name a pool."""
    key = node.id[:8] * 8
    proofs = tuple(join_proof(join, key, node.id) for join in joins)
    await ask(
        kit, api.KEY_ENROL, caller=Caller(Role.STRANGER, key=key), key=key, node_id=node.id, proofs=proofs
    )


async def join(kit, joins, pool="gpu", name="n1"):
    node = make_node(name, node_pool=pool)
    await enrol(kit, node, joins)
    await ask(kit, api.NODE_REGISTER, caller=Caller(Role.NODE, node.id), node=node)
    return node


async def test_a_bound_key_is_valid_in_its_pool_only(kit):
    await join(kit, GPU[1:])
    for joins in (GPU, (b"x" * 32,), (*CLUSTER.joins, *GPU)):
        with pytest.raises(PermissionDenied, match="has the join key of node pool 'gpu'"):
            await join(kit, joins, "default")
    await join(kit, CLUSTER.joins, "default")
    with pytest.raises(PermissionDenied, match="does not exist yet"):
        await join(kit, pool_joins(CLUSTER, "later"), "later", "n2")


async def test_a_pool_can_require_its_key(kit):
    await require(kit)
    node = await join(kit, CLUSTER.joins, "default")
    with pytest.raises(PermissionDenied, match="requires its own join key"):
        await join(kit, CLUSTER.joins)
    late = NodeRegister(time_ns=kit.server.context.clock.now_ns(), node=replace(node, node_pool="gpu"))
    with pytest.raises(PermissionDenied, match="requires its own join key"):
        await kit.server.propose(late)
    await kit.beat(await join(kit, GPU))


async def test_a_node_that_is_in_the_pool_without_its_key_gets_no_work(kit):
    node, state = await join(kit, CLUSTER.joins), kit.server.context.state
    await kit.run_and_settle(make_job("before", node_pool="gpu"))
    with pytest.raises(Conflict, match="1 lack it"):
        await require(kit)
    await require(kit, force=True)
    await kit.run_and_settle(make_job("after", node_pool="gpu"))
    assert kit.allocs("after") == []
    fetch = api.FetchAllocsRequest(
        node_id=node.id, secret_id=node.secret_id, alloc_ids=(kit.allocs("before")[0].id,)
    )
    for call in (kit.beat(node), kit.call(api.NODE_FETCH, fetch)):
        with pytest.raises(PermissionDenied, match="requires its own join key"):
            await call
    with pytest.raises(PermissionDenied, match="still has allocations"):
        await join(kit, CLUSTER.joins, "default")

    await join(kit, GPU)
    assert state.node(node.id).status == NodeStatus.READY
    await kit.until("the waiting job", lambda: kit.allocs("after"))


async def test_a_node_that_is_locked_out_goes_down_and_cannot_take_its_secrets_to_another_pool(kit):
    node = await join(kit, CLUSTER.joins)
    await kit.run_and_settle(make_job(node_pool="gpu"))
    await kit.report(node, kit.allocs("web")[0], ClientStatus.RUNNING)
    await join(kit, CLUSTER.joins, name="n2")
    await require(kit, force=True)
    await kit.until("the allocation to be lost", lambda: not kit.live("web"), 120)
    assert kit.server.context.state.node(node.id).status == NodeStatus.DOWN
    with pytest.raises(PermissionDenied, match="still has allocations"):
        await join(kit, CLUSTER.joins, "default")
    await kit.beat(await join(kit, CLUSTER.joins, "default", "n2"))


async def test_the_node_of_a_server_needs_no_key_and_cannot_be_given_a_wrong_one(kit):
    await require(kit)
    node = await kit.node(node_pool="gpu")
    with pytest.raises(PermissionDenied):
        await enrol(kit, node, CLUSTER.joins)
    await kit.beat(node)
