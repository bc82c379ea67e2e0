"""The servers end up knowing a node as it is, whatever became of an earlier word of it."""

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.api.nodes import NODE_REGISTER, NodeHeartbeatResponse
from daemon.model.errors import Conflict, DeadlineExceeded, Unavailable
from daemon.model.node import DriverInfo, Node, NodeResources
from daemon.node.heartbeat import Heartbeat
from plugins.kit import eventually
from tests.support.nodekit import Server, make_agent, make_job

WELL = {"exec": DriverInfo(detected=True, healthy=True)}
ILL = {"exec": DriverInfo(detected=True, healthy=False)}


class Servers:
    """Take every word of a node; some answers are lost on their way back."""

    def __init__(self) -> None:
        self.known: Node | None = None
        self.lose_answers = False
        self.interval_ns = 10_000_000

    async def call(self, method: Any, request: Any, *, timeout_s: float) -> Any:
        if method is NODE_REGISTER:
            self.known = request.node
        if self.lose_answers:
            raise DeadlineExceeded(f"no response within {timeout_s:g} s")
        return NodeHeartbeatResponse(heartbeat_ttl_ns=self.interval_ns)


async def test_a_registration_whose_answer_is_lost_may_have_been_heard() -> None:
    node = Node(
        id="n1", secret_id="s", name="n1", datacenter="dc1", node_resources=NodeResources(), drivers=WELL
    )
    servers = Servers()

    def changes(drivers: dict[str, DriverInfo]) -> None:
        nonlocal node
        node = replace(node, drivers=drivers)
        heartbeats.changed()

    heartbeats = Heartbeat(servers, lambda: node, on_answer=lambda _: None, ready=asyncio.Event())
    async with Scope("test") as scope:
        scope.spawn(heartbeats.run(), "heartbeats")
        await eventually(lambda: servers.known == node, "it is registered")
        servers.lose_answers = True
        changes(ILL)
        await eventually(lambda: servers.known == node, "its illness was heard")
        changes(WELL)
        servers.lose_answers = False
        await eventually(lambda: servers.known == node, "its recovery was heard")


async def test_who_is_refused_for_long_ends_its_tasks_says_nothing_and_stays_away(
    data_dir, monkeypatch
) -> None:
    monkeypatch.setattr("daemon.node.heartbeat.DUPLICATE_AFTER_S", 0.5)
    server = Server()
    agent = make_agent(data_dir, server)
    await agent.start()
    await agent.ready.wait()
    alloc_id = server.place(make_job())
    await server.status(alloc_id, "running")

    async def refuse(_: Any) -> Any:
        raise Conflict("another agent is registered as node n")

    monkeypatch.setattr(server, "on_Node_UpdateStatus", refuse)
    with pytest.raises(Unavailable, match="Move it away"):
        await asyncio.wait_for(agent.run(), 20)
    assert agent.runners[alloc_id].done.is_set()
    assert server.allocs[alloc_id].client_status == "running", "the other agent has the word"
    await agent.stop(kill_tasks=False)
    with pytest.raises(Unavailable, match="Move it away"):
        await make_agent(data_dir, server).start()


async def test_a_node_that_reports_less_often_is_not_silent_in_between() -> None:
    """Otherwise it would end its tasks by stop_on_client_after between two heartbeats."""
    node = Node(id="n1", secret_id="s", name="n1", datacenter="dc1", node_resources=NodeResources())
    servers = Servers()
    heartbeats = Heartbeat(servers, lambda: node, on_answer=lambda _: None, ready=(ready := asyncio.Event()))
    async with Scope("test") as scope:
        servers.interval_ns = 60 * 10**9
        scope.spawn(heartbeats.run(), "heartbeats")
        await ready.wait()
        assert heartbeats.silent_s < -50


@pytest.mark.parametrize(("interval_s", "least_s"), [(3, 4), (20, 13)])
async def test_busy_servers_are_asked_hardly_more_often_than_they_want(interval_s: int, least_s: int) -> None:
    spans: list[float] = []

    class Busy(Servers):
        async def call(self, method: Any, request: Any, *, timeout_s: float) -> Any:
            spans.append(timeout_s)
            return await super().call(method, request, timeout_s=timeout_s)

    class Impatient(Heartbeat):
        async def _wait(self, wait_s: float) -> None:
            spans[-1] += wait_s
            servers.lose_answers = True
            if len(spans) == 20:
                raise EOFError

    servers = Busy()
    servers.interval_ns = interval_s * 10**9
    with pytest.raises(EOFError):
        await Impatient(
            servers, lambda: Node(id="n", name="n"), on_answer=lambda _: None, ready=asyncio.Event()
        ).run()
    assert all(least_s <= each <= max(interval_s, 5.5) for each in spans[10:])
