"""Heartbeats that a follower passes on travel together, and each node gets its own answer."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.errors import DeadlineExceeded, PermissionDenied, Unavailable
from daemon.server.routing import heartbeat_batch
from tests.support.clusterkit import Host, Network
from tests.support.serverkit import make_node

TOGETHER, ALONE = api.NODE_HEARTBEATS.name, api.NODE_HEARTBEAT.name


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    yield network
    await network.close()


async def servers(network: Network) -> tuple[Host, Host]:
    """The leader, and a follower that knows the same."""
    await network.three()
    leader = await network.leader()
    follower = next(host for host in network.hosts.values() if host is not leader)
    return leader, follower


async def beat(host: Host, name: str, secret: str = "", timeout_s: float = 10.0) -> Any:
    node = make_node(name)
    caller = Caller(transport="tcp", role=Role.NODE, node_id=node.id)
    request = api.NodeHeartbeatRequest(node_id=node.id, secret_id=secret or node.secret_id)
    return await host.call(api.NODE_HEARTBEAT, request, caller, timeout_s)


async def register(host: Host, *names: str) -> None:
    for name in names:
        await host.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=make_node(name)))


def received(leader: Host) -> list[str]:
    """Names of the calls that the leader gets from other servers, from now on."""
    names: list[str] = []
    real = leader.dispatcher.call

    async def call(name: str, body: bytes, caller: Caller, timeout_s: float = 10.0) -> bytes:
        names.append(name)
        return await real(name, body, caller, timeout_s)

    leader.dispatcher.call = call  # type: ignore[method-assign]
    return names


async def test_many_go_in_one_call_and_each_node_gets_its_own_answer_or_error(network: Network) -> None:
    leader, follower = await servers(network)
    await register(leader, "n1", "n2", "n3")
    calls = received(leader)
    known, _, stranger, thief = await asyncio.gather(
        beat(follower, "n1"),
        beat(follower, "n2"),
        beat(follower, "n9"),
        beat(follower, "n3", secret="guessed"),
        return_exceptions=True,
    )
    assert not known.register_again and stranger.register_again
    assert isinstance(thief, PermissionDenied) and make_node("n3").id in thief.message
    assert calls.count(TOGETHER) == 1
    # the leader can call the nodes back over the follower's connection, as after a heartbeat that came alone
    assert make_node("n1").id in leader.server.connections._connections


async def test_one_that_takes_long_does_not_keep_the_answers_of_the_others(network: Network) -> None:
    leader, follower = await servers(network)
    await register(leader, "n1", "n2")
    real, slow = leader.dispatcher._handlers[ALONE], make_node("n1").id

    async def heartbeat(request: Any, caller: Caller) -> Any:
        if request.node_id == slow:
            await asyncio.Event().wait()
        return await real(request, caller)

    leader.dispatcher._handlers[ALONE] = heartbeat
    late, answered = await asyncio.gather(
        beat(follower, "n1", timeout_s=1.0), beat(follower, "n2", timeout_s=1.0), return_exceptions=True
    )
    assert isinstance(late, DeadlineExceeded) and not answered.register_again


async def test_when_the_leader_dies_with_them_they_reach_the_next_one(network: Network) -> None:
    leader, follower = await servers(network)
    await register(leader, "n1", "n2")
    leader.is_cut = leader.is_frozen = True
    answers = await asyncio.gather(beat(follower, "n1"), beat(follower, "n2"))
    assert not any(answer.register_again for answer in answers)
    assert (await network.leader(but=leader)).leads


async def test_only_so_many_wait(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    leader, follower = await servers(network)
    await register(leader, "n1", "n2", "n3")
    monkeypatch.setattr(heartbeat_batch, "WAITING_MAX", 2)
    answers = await asyncio.gather(*(beat(follower, f"n{n}") for n in (1, 2, 3)), return_exceptions=True)
    refused = [answer for answer in answers if isinstance(answer, Unavailable)]
    assert len(refused) == 1 and "too many heartbeats" in refused[0].message
    assert not (await beat(follower, "n3")).register_again
