"""Dynamic metadata of a node."""

import pytest

from daemon.api.node_meta import NodeMetaRequest
from daemon.model.errors import InvalidInput
from daemon.node.meta import CHARS_MAX
from tests.support.nodekit import Server, call_node, running


async def apply(agent, **meta):
    return await call_node(agent, "NodeMeta.Apply", NodeMetaRequest(id=agent.node_id, meta=meta))


async def test_changes_are_stored_whole_and_outlive_the_agent(tmp_path):
    async with running(tmp_path, Server(), meta={"rack": "r1", "row": "a", "room": "1"}) as agent:
        await apply(agent, rack="r2", row=None, brief="x")
        answer = await apply(agent, brief=None)
        assert answer.dynamic == {"rack": "r2", "row": None}
        for bad in ({"a b": "x"}, {"big": "x" * CHARS_MAX}):
            with pytest.raises(InvalidInput):
                await apply(agent, rack="r3", **bad)
        assert agent.node.meta == answer.meta == {"rack": "r2", "room": "1"}
    async with running(tmp_path, Server(), meta={"rack": "r1", "row": "a", "room": "2"}) as agent:
        assert agent.node.meta == {"rack": "r2", "room": "2"}
