"""`encamp node leave`, against a scripted agent."""

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.model.errors import NotFound, PermissionDenied
from daemon.model.node import DrainMetadata, DrainStrategy, Node, NodeEvent
from tests.support.cli.scripted_agent import Encamp, ScriptedAgent
from tests.support.serverkit import make_node

SEC = 10**9


@pytest.fixture
def node(agent: ScriptedAgent) -> Iterator[Node]:
    node = msgspec.structs.replace(make_node(), status="ready")
    agent.on(api.AGENT_SELF, api.AgentSelfResponse(node_id=node.id))
    agent.on(api.NODE_GET, api.NodeResponse(node=node))
    agent.on(api.NODE_DRAIN, api.NodeDrainResponse(index=9))
    yield node


def stub(name: str, **changes: Any) -> api.NodeStub:
    fields = {"status": "ready", "scheduling_eligibility": "eligible", **changes}
    return api.NodeStub(id=name, name=name, datacenter="dc1", node_class="", node_pool="default", **fields)


@pytest.mark.parametrize(
    ("others", "deadline_ns"),
    [
        ([stub("other")], 90 * SEC),
        ([stub("other", status="down")], -1 * SEC),
        ([stub("other", scheduling_eligibility="ineligible")], -1 * SEC),
        ([], -1 * SEC),
        (None, 90 * SEC),
    ],
)
def test_work_moves_if_there_is_another_node(
    encamp: Encamp, agent: ScriptedAgent, node: Node, others: list[api.NodeStub] | None, deadline_ns: int
) -> None:
    def nodes(request: Any) -> api.NodeListResponse:
        if others is None:
            raise PermissionDenied("a node's key is valid only for its node")
        return api.NodeListResponse(nodes=(stub(node.id), *others))

    agent.on(api.NODE_LIST, nodes)
    left = [2, 0, 0]
    agent.on(api.NODE_GET, lambda _: api.NodeResponse(node=node, allocations=left.pop(0)))
    done = encamp("node", "leave", "-deadline", "90s")
    assert (done.code, done.out) == (0, "Nothing runs on this node any more\n")
    (asked,) = agent.called(api.NODE_DRAIN)
    assert (asked.node_id, asked.drain_spec.deadline_ns) == (node.id, deadline_ns)
    assert asked.meta["leave"] == "true"


@pytest.mark.parametrize(
    ("meta", "returns"),
    [({"leave": "true"}, True), ({"leave": "false"}, False), ({"message": "disk"}, False)],
)
def test_a_node_returns_if_it_took_work_before_it_left(
    encamp: Encamp, agent: ScriptedAgent, node: Node, meta: dict[str, str], returns: bool
) -> None:
    last = DrainMetadata(started_at_ns=1, updated_at_ns=2, status="complete", meta=meta)
    drained = msgspec.structs.replace(node, last_drain=last, scheduling_eligibility="ineligible")
    tries = iter([NotFound("the node has not registered yet"), None])

    def get(request: Any) -> api.NodeResponse:
        if error := next(tries):
            raise error
        return api.NodeResponse(node=drained)

    agent.on(api.NODE_GET, get)
    assert encamp("node", "leave", "-undo").code == 0
    asked = agent.called(api.NODE_DRAIN)
    assert [each.mark_eligible for each in asked] == ([True] if returns else [])


def test_a_server_that_is_no_node_has_nothing_to_move(encamp: Encamp, agent: ScriptedAgent) -> None:
    agent.on(api.AGENT_SELF, api.AgentSelfResponse(node_id=""))
    assert "nothing to drain" in encamp("node", "leave").out
    assert not agent.called(api.NODE_DRAIN)


def test_the_machine_stays_until_the_drain_is_over_although_nothing_runs(encamp, agent, node):
    draining = msgspec.structs.replace(node, drain_strategy=DrainStrategy())
    answers = [node, draining, node]
    agent.on(api.NODE_LIST, api.NodeListResponse(nodes=(stub("other"),)))
    agent.on(api.NODE_GET, lambda _: api.NodeResponse(node=answers.pop(0)))
    assert encamp("node", "leave").code == 0
    assert not answers


def test_a_boot_does_not_undo_what_an_operator_did_after_the_departure(encamp, agent, node):
    last = DrainMetadata(started_at_ns=1, updated_at_ns=2, status="complete", meta={"leave": "true"})
    event = NodeEvent(message="Node marked as ineligible for scheduling", subsystem="Cluster", timestamp_ns=3)
    disabled = msgspec.structs.replace(
        node, last_drain=last, scheduling_eligibility="ineligible", events=(event,)
    )
    agent.on(api.NODE_GET, api.NodeResponse(node=disabled))
    assert encamp("node", "leave", "-undo").code == 0
    assert not agent.called(api.NODE_DRAIN)
