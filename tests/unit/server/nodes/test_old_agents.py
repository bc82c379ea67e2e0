"""Nodes whose agents are older than 0.6 are refused, and their records wait for an upgraded agent."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.nodes import STARTING
from daemon.model.enums import NodeStatus
from daemon.model.errors import PermissionDenied, Unavailable
from daemon.model.job import JobType
from daemon.model.levels import ATTRIBUTE
from daemon.model.node import Node
from daemon.state.commands import NodeRegister
from tests.support.serverkit import Kit, make_job, make_node

REFUSAL = (
    "node n1 has version 0.5.0 of encamp, which is too old: upgrade through version 0.6, or stop all agents"
)


def as_of_old_agent(node: Node) -> Node:
    return replace(node, attributes=node.attributes | {ATTRIBUTE: "5", "nomad.version": "0.5.0"})


async def store_as_old(kit: Kit, node: Node) -> None:
    """Give the node the record that servers of 0.5 have left."""
    context = kit.server.context
    stored = replace(as_of_old_agent(node), status=NodeStatus.READY)
    await context.propose(NodeRegister(time_ns=context.clock.now_ns(), node=stored))


async def test_an_old_agent_cannot_register_and_both_sides_learn_why(kit: Kit, caplog) -> None:
    for _ in range(2):
        with pytest.raises(PermissionDenied, match=REFUSAL):
            await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=as_of_old_agent(make_node())))
    assert not kit.server.context.state.node_count
    assert caplog.text.count(REFUSAL) == 1


async def test_an_old_agent_that_has_stayed_learns_of_no_work_and_must_register(kit: Kit) -> None:
    node = make_node()
    await store_as_old(kit, node)
    watch = api.NodeAllocsRequest(node_id=node.id, secret_id=node.secret_id)
    assert (await kit.beat(node)).register_again
    with pytest.raises(Unavailable, match=REFUSAL):
        await kit.call(api.NODE_ALLOCS, watch)


@pytest.mark.parametrize("kind", [JobType.SERVICE, JobType.SYSTEM])
async def test_an_old_record_keeps_its_work_and_gets_more_when_the_upgraded_agent_is_back(
    kit: Kit, kind
) -> None:
    node = await kit.node()
    await kit.run_and_settle(make_job("earlier", type=kind))
    await store_as_old(kit, node)

    def jobs() -> set[str]:
        return {
            alloc.job_id for alloc in kit.server.context.state.allocs_by_node(node.id) if not alloc.terminal
        }

    await kit.run_and_settle(make_job("earlier", type=kind))
    await kit.run_and_settle(make_job("later", type=kind))
    assert jobs() == {"earlier"}

    starting = api.NodeHeartbeatRequest(node_id=node.id, secret_id=node.secret_id, status=STARTING)
    await kit.call(api.NODE_HEARTBEAT, starting)
    await kit.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    await kit.until("both jobs", lambda: jobs() == {"earlier", "later"})
