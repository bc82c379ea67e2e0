"""Servers of two versions in one cluster: nothing is written, or half understood, that one of them cannot read."""

from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.consensus.bootstrap import first_entries
from daemon.model.errors import Unavailable
from daemon.model.job import Job, Task
from daemon.model.server import ServerRecord
from tests.support.clusterkit import Host, Network, until
from tests.support.newer import newer
from tests.support.serverkit import make_job

NAMES = ("a", "b", "c")


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    with newer(Task, "kill_signal", 7):
        yield network
        await network.close()


def asking() -> Job:
    return make_job("web", task={"kill_signal": "SIGINT"})


async def test_a_block_that_one_server_does_not_know_is_refused_by_all(network: Network) -> None:
    for name in NAMES:
        await network.host(name, level=6 if name == "c" else 7, retry_join=NAMES, bootstrap_expect=3)
    await network.leader()
    for name in ("a", "b"):
        state = network.hosts[name].server.context.state
        await until("the servers", lambda state=state: len(state.servers()) == 3)
        with pytest.raises(Unavailable, match=r"kill_signal was not written.*finish the upgrade of server c"):
            await network.hosts[name].call(api.JOB_REGISTER, api.JobRegisterRequest(job=asking()))
        assert network.hosts[name].server.context.state.job("default", "web") is None
        # what everybody knows is taken meanwhile
        await network.hosts[name].call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job(name)))


async def test_it_is_taken_once_the_last_server_is_upgraded(network: Network) -> None:
    for name in NAMES:
        await network.host(name, level=6, retry_join=NAMES, bootstrap_expect=3)
    for name in NAMES:
        await network.leader()
        await network.hosts[name].restart(feature_level=7)
    # whoever leads by then must know it
    for name in NAMES:
        state = network.hosts[name].server.context.state
        await until("the level", lambda state=state: state.feature_level == 7)
    leader = await network.leader()
    request = api.JobRegisterRequest(job=asking())
    await network.hosts["a"].call(api.JOB_REGISTER, request)
    stored = await until("the job", lambda: leader.server.context.state.job("default", "web"))
    assert stored is not None and replace(stored.task_groups[0].tasks[0]).kill_signal == "SIGINT"


@pytest.mark.parametrize("old_level", [1, 5])
async def test_a_dead_server_does_not_hold_the_level_of_old_data(network: Network, old_level: int) -> None:
    hosts = [Host(network, name, retry_join=NAMES, bootstrap_expect=3) for name in NAMES]
    records = [
        ServerRecord(
            id=host.store.server_id, rpc_address=host.name, raft_address=host.name, feature_level=old_level
        )
        for host in hosts
    ]
    initial = first_entries("old", records, 1)
    for host in hosts:
        host.store.append(initial.entries, hard_state=initial.hard_state, cluster_id=initial.cluster_id)
    for host in hosts[:2]:
        network.hosts[host.name] = await host.start()

    leader = await network.leader()
    state = leader.log.state
    assert state.feature_level == 6
    await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("web")))
    with pytest.raises(Unavailable, match="finish the upgrade"):
        await leader.call(api.JOB_REGISTER, api.JobRegisterRequest(job=asking()))

    network.hosts["c"] = await hosts[2].start()
    await until("the level", lambda: state.feature_level == 7)
