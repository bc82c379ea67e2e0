"""Three server roles as one cluster: forming it, any server answers, leadership moves, servers come and go."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.consensus.membership import Membership
from daemon.evaluation.workers import WorkerProcesses
from daemon.model.base import encode
from daemon.model.errors import EncampError, Unavailable
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.state.commands.base import SCHEMA
from daemon.state.commands.keys import KeyEnrol
from tests.support.clusterkit import Host, Network, until
from tests.support.serverkit import make_job, make_node


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    yield network
    await network.close()


async def node(host: Host, name: str = "n1") -> None:
    await host.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=make_node(name)))


async def placed(host: Host, job_id: str) -> int:
    state = host.server.context.state
    return await until("placements", lambda: len(list(state.allocs_by_job("default", job_id))))


async def test_any_server_answers_any_request(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    for number, host in enumerate(hosts):
        await node(host, f"n{number}")
        await host.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job(f"job-{number}")))
        jobs = await host.call(api.JOB_LIST, api.JobListRequest())
        assert [job.id for job in jobs.jobs] == [f"job-{n}" for n in range(number + 1)]
        assert await placed(host, f"job-{number}") == 1
    addresses = {
        (await host.call(api.STATUS_LEADER, api.Query())).leader for host in hosts if host is not leader
    }
    assert addresses == {leader.name}


async def test_leadership_moves_and_work_goes_on(network: Network) -> None:
    hosts = await network.three()
    old = await network.leader()
    await node(old)
    await old.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("one")))
    old.is_cut = True
    new = await network.leader(but=old)
    other = next(host for host in hosts if host not in (old, new))
    await other.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("two")))
    assert await placed(other, "two") == 1
    # who is cut off does not answer as if nothing had happened, but tells what it knows when asked for that
    with pytest.raises(EncampError):
        await asyncio.wait_for(old.call(api.JOB_LIST, api.JobListRequest()), 20)
    stale = await old.call(api.JOB_LIST, api.JobListRequest(allow_stale=True))
    assert [job.id for job in stale.jobs] == ["one"]
    assert not stale.known_leader and stale.last_contact_ns > 0
    old.is_cut = False
    await until("the old leader to follow", lambda: old.server.context.state.job("default", "two"))
    assert old.server._leader is None


async def test_who_waits_for_a_frozen_leader_is_served_by_the_next(network: Network) -> None:
    hosts = await network.three()
    old = await network.leader()
    other = next(host for host in hosts if host is not old)
    # a write is sent again only when the cluster knows it by its identity
    state = other.server.context.state
    await until("all to know each other's version", lambda: state.feature_level == SCHEMA)
    old.is_cut = old.is_frozen = True
    request = api.JobRegisterRequest(job=make_job("one"))
    await asyncio.wait_for(other.call(api.JOB_REGISTER, request), 8)


async def test_two_of_three_gone_is_no_leader(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    left = next(host for host in hosts if host is not leader)
    for host in hosts:
        host.is_cut = host is not left
    with pytest.raises(Unavailable, match=r"no leader: .*2 of the 3 servers must be up"):
        await left.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("one")))


async def test_a_node_that_has_enrolled_gets_in_without_a_leader(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    key = EnrolledKey(id="ab" * 32, role=KeyRole.NODE, node_id="n1")
    await leader.server.context.propose(KeyEnrol(time_ns=1, key=key))
    left = next(host for host in hosts if host is not leader)
    await until("the key", lambda: left.server.context.state.keys.get(key.id))
    for host in hosts:
        host.is_cut = host is not left
    request = encode(api.KeyEnrolRequest(key=key.id, node_id="n1"))
    known = Caller(role=Role.NODE, key=key.id, node_id="n1")
    await asyncio.wait_for(left.dispatcher.call(api.KEY_ENROL.name, request, known), 5)
    with pytest.raises(Unavailable, match="no leader"):
        await left.dispatcher.call(api.KEY_ENROL.name, request, Caller(role=Role.STRANGER, key=key.id))


async def test_a_server_that_was_away_gets_what_it_missed(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    away = next(host for host in hosts if host is not leader)
    await away.server.close()
    await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("one")))
    away.server = away._server()
    await away.start()
    await until("the job", lambda: away.server.context.state.job("default", "one"))
    await leader.restart()
    await network.leader()
    await until("the job", lambda: leader.server.context.state.job("default", "one"))


async def test_a_survivor_of_an_old_cluster_is_joined_and_none_founded_beside_it(
    network: Network,
) -> None:
    old = await network.host("a", bootstrap_expect=1)
    await network.leader()
    await old.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("one")))
    names = ("a", "b", "c")
    new = [await network.host(name, retry_join=names, bootstrap_expect=3) for name in names[1:]]
    for host in new:
        await until("the old job", lambda host=host: host.server.context.state.job("default", "one"))
    assert {host.server._log.cluster_id for host in (old, *new)} == {old.server._log.cluster_id}


async def test_a_removed_server_stays_outside(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    other = next(host for host in hosts if host is not leader)
    request = api.ServerRegisterRequest(server=other.server.bootstrap._record, cluster_id="another")
    with pytest.raises(EncampError, match="belongs to cluster another"):
        await leader.call(api.SERVER_REGISTER, request)


@pytest.mark.real_time
@pytest.mark.thorough
async def test_workers_of_those_who_follow_evaluate_for_the_leader(network: Network) -> None:
    network.workers = WorkerProcesses
    hosts = await network.three()
    leader = await network.leader()
    await node(leader)
    pool = leader.server.leader.evaluation.pool
    await until("the others' workers", lambda: len(pool.workers) == 3)
    # with its own worker frozen, whatever is placed was evaluated elsewhere
    own = next(name for name in pool.workers if "/" not in name)
    os.kill(leader.server.workers.pid(own), signal.SIGSTOP)
    for number in range(8):
        await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job(f"job-{number}")))
    state = leader.server.context.state
    await until(
        "most to be placed",
        lambda: sum(any(state.allocs_by_job("default", f"job-{n}")) for n in range(8)) > 4,
    )
    assert any(pool.workers[name].memory_bytes for name in pool.workers if "/" in name)
    # who lends no more is missed, and nothing that it held is lost
    away = next(host for host in hosts if host is not leader)
    away.is_cut = True
    await away.server.close()
    os.kill(leader.server.workers.pid(own), signal.SIGCONT)
    for number in range(8):
        assert await placed(leader, f"job-{number}") == 1


@pytest.mark.parametrize("restarts", [False, True], ids=["slow disk", "restart"])
async def test_a_cluster_forms_although_its_founder_is_interrupted_after_its_first_write(
    network: Network, monkeypatch, restarts: bool
) -> None:
    write = Membership._in_writer
    stalled = []

    async def write_and_stall_once(membership, *call):
        result = await write(membership, *call)
        if membership.store.cluster_id and not stalled:
            stalled.append(membership.store)
            await asyncio.sleep(5)  # sleep: virtual; the others ask several times meanwhile
        return result

    monkeypatch.setattr(Membership, "_in_writer", write_and_stall_once)
    hosts = await network.three()
    await until("the first write", lambda: stalled)
    if restarts:
        founder = next(host for host in hosts if host.store in stalled)
        founder.is_cut = True
        await founder.restart()
        founder.is_cut = False
    leader = await network.leader()
    await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("one")))
    for host in hosts:
        await until("the job", lambda host=host: host.server.context.state.job("default", "one"))


@pytest.mark.parametrize("setting", ["rpc_address", "raft_address", "name", "datacenter"])
async def test_a_server_that_returns_to_an_earlier_setting_announces_it(network, tmp_path, setting):
    hosts = await network.three(tmp_path)
    leader = await network.leader()
    server = next(host for host in hosts if host is not leader)
    network.others["other"] = server
    first = server.config.cluster

    def stored(host):
        return getattr(host.log.state.server(server.id), setting, None)

    await until("its record", lambda: stored(server) is not None)
    # after each restart, its state is at first that of this snapshot
    await server.log.snapshot()
    await server.restart(cluster=replace(first, **{setting: "other"}))
    await until("the new setting", lambda: stored(leader) == stored(server) == "other")
    await server.restart(cluster=first)
    await until("the first setting", lambda: stored(leader) == getattr(first, setting))
