"""Operating a cluster: votes for new servers, replacing dead ones, mixed versions, handing over."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.autopilot import AutopilotConfig
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError, NotFound, Unavailable
from daemon.state.commands import NamespaceUpsert
from tests.support.clusterkit import Host, Network, until
from tests.support.serverkit import make_job

QUICK = AutopilotConfig(
    server_stabilization_time_ns=NS_PER_S // 2, replaced_server_threshold_ns=NS_PER_S, max_trailing_logs=250
)


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    yield network
    await network.close()


async def settle(host: Host, **changes: Any) -> None:
    """Set the autopilot to be quick."""
    await host.call(api.AUTOPILOT_SET_CONFIG, api.AutopilotConfigRequest(config=replace(QUICK, **changes)))


def voters(host: Host) -> set[str]:
    config = host.log.core.config
    return set(config.voters) if config.index <= host.log.core.commit_index else set()


async def test_a_cluster_grows_and_replaces_a_dead_server(network: Network) -> None:
    first = await network.host("a", bootstrap_expect=1)
    await settle(first)
    hosts = [first] + [await network.host(name, retry_join=("a",), bootstrap_expect=0) for name in "bc"]
    await until("three voters", lambda: voters(first) == {host.id for host in hosts})
    hosts[1].is_cut = True
    new = await network.host("d", retry_join=("a",), bootstrap_expect=0)
    expected = {first.id, hosts[2].id, new.id}
    await until("the new one in place of the dead one", lambda: voters(first) == expected)
    await until("its record to go", lambda: first.server.context.state.server(hosts[1].id) is None)
    health = await new.call(api.SERVER_HEALTH, api.Query())
    assert health.healthy and health.failure_tolerance == 1 and len(health.servers) == 3
    assert [server.name for server in health.servers if server.leader] == ["a"]


async def test_health_says_which_server_is_not_well(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    await until(
        "all healthy", lambda: all(server.healthy for server in leader.server.leader.autopilot.health())
    )
    lost = next(host for host in hosts if host is not leader)
    await until("it to know itself", lambda: lost.server.context.state.server(lost.id))
    lost.is_cut = True
    await until("it to be missed", lambda: leader.server.leader.autopilot.failure_tolerance == 0)
    health = await leader.call(api.SERVER_HEALTH, api.Query())
    assert not health.healthy
    assert [server.name for server in health.servers if not server.healthy] == [lost.name]
    members = await lost.call(api.SERVER_MEMBERS, api.MembersRequest(allow_stale=True))
    assert {server.name: server.status for server in members.servers}[lost.name] == "alive"


async def test_the_members_are_as_healthy_as_the_autopilot_finds_them(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    await until(
        "all healthy", lambda: all(server.healthy for server in leader.server.leader.autopilot.health())
    )
    follower = next(host for host in hosts if host is not leader)
    for host, is_stale in ((leader, False), (follower, False), (follower, True)):
        members = await host.call(api.SERVER_MEMBERS, api.MembersRequest(allow_stale=is_stale))
        healthy = {server.name for server in members.servers if server.healthy}
        assert healthy >= {leader.name, host.name}
        assert is_stale or len(healthy) == 3


async def test_an_entry_that_one_server_cannot_read_is_not_written(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = ("a", "b", "c")
    levels = {"a": 7, "b": 7, "c": 6}
    hosts = [
        await network.host(name, level=levels[name], retry_join=names, bootstrap_expect=3) for name in names
    ]
    leader = await network.leader()
    monkeypatch.setattr(NamespaceUpsert, "since", 7)
    state = leader.server.context.state
    assert state.feature_level == 6
    command = NamespaceUpsert(time_ns=1, namespace=state.scopes.namespace("default"))
    with pytest.raises(Unavailable, match=r"finish the upgrade of server c \(version"):
        await leader.log.propose(command)
    await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("one")))
    # what all know is written on; then the upgrade is finished
    await hosts[2].restart(feature_level=7)
    await until("the level", lambda: hosts[0].server.context.state.feature_level == 7)
    old = await network.host("d", level=6, retry_join=names, bootstrap_expect=0)
    request = api.ServerRegisterRequest(
        server=old.server.bootstrap._record, cluster_id=leader.log.cluster_id, is_new=True
    )
    with pytest.raises(EncampError, match="cannot read the log any more"):
        await (await network.leader()).call(api.SERVER_REGISTER, request)


async def test_leadership_is_handed_over(network: Network) -> None:
    hosts = await network.three()
    old = await network.leader()
    to = next(host for host in hosts if host is not old)
    answer = await to.call(api.RAFT_TRANSFER, api.PeerRequest(id=to.name))
    assert answer.server.id == to.id
    await until("it to lead", lambda: to.leads)
    again = await old.call(api.RAFT_TRANSFER, api.PeerRequest(id=to.id))
    assert again.server.id == to.id and to.leads
    with pytest.raises(NotFound, match="no server of the cluster is named 'nobody'"):
        await old.call(api.RAFT_TRANSFER, api.PeerRequest(id="nobody"))


async def test_removing_never_takes_the_majority(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    alive, dead = (host for host in hosts if host is not leader)
    dead.is_cut = True
    with pytest.raises(Conflict, match="remove the dead ones first"):
        await leader.call(api.RAFT_REMOVE_PEER, api.PeerRequest(id=alive.id))
    await until("it to count as failed", lambda: _status(leader, dead) == "failed")
    with pytest.raises(Conflict, match="remove the dead ones first"):
        await leader.call(api.RAFT_REMOVE_PEER, api.PeerRequest(id=alive.id))
    await leader.call(api.RAFT_REMOVE_PEER, api.PeerRequest(id=dead.name))
    assert voters(leader) == {leader.id, alive.id}
    assert leader.server.context.state.server(dead.id) is None


async def test_a_leader_that_is_removed_leaves_the_others_in_order(network: Network) -> None:
    hosts = await network.three()
    old = await network.leader()
    await old.call(api.RAFT_REMOVE_PEER, api.PeerRequest(id=old.id))
    new = await network.leader(but=old)
    assert voters(new) == {host.id for host in hosts if host is not old}
    await new.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("one")))


def _status(leader: Host, other: Host) -> str:
    from daemon.server.cluster.health import server_health

    return {each.id: server_health(each, None).status for each in leader.log.members()}[other.id]
