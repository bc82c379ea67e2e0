"""Servers of two versions in one cluster: nothing is written, or half understood, that one of them cannot read."""

from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.condition import Condition, Phase
from daemon.model.enums import ClientStatus
from daemon.model.errors import Unavailable
from daemon.model.job import Job, Task
from tests.support.clusterkit import Network, until
from tests.support.newer import newer
from tests.support.serverkit import make_job, make_node

NAMES = ("a", "b", "c")


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    with newer(Task, "kill_signal", 2):
        yield network
        await network.close()


def asking() -> Job:
    return make_job("web", task={"kill_signal": "SIGINT"})


async def test_a_block_that_one_server_does_not_know_is_refused_by_all(network: Network) -> None:
    for name in NAMES:
        await network.host(name, level=1 if name == "c" else 2, retry_join=NAMES, bootstrap_expect=3)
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
        await network.host(name, level=1, retry_join=NAMES, bootstrap_expect=3)
    for name in NAMES:
        await network.leader()
        await network.hosts[name].restart(feature_level=2)
    # whoever leads by then must know it
    for name in NAMES:
        state = network.hosts[name].server.context.state
        await until("the level", lambda state=state: state.feature_level == 2)
    leader = await network.leader()
    request = api.JobRegisterRequest(job=asking())
    await network.hosts["a"].call(api.JOB_REGISTER, request)
    stored = await until("the job", lambda: leader.server.context.state.job("default", "web"))
    assert stored is not None and replace(stored.task_groups[0].tasks[0]).kill_signal == "SIGINT"


async def test_a_follower_passes_on_the_report_of_a_node_that_is_newer_than_the_cluster(
    network: Network,
) -> None:
    hosts = [await network.host(name, level=5, retry_join=NAMES, bootstrap_expect=3) for name in NAMES]
    leader = await network.leader()
    follower = next(host for host in hosts if host is not leader)
    state = follower.server.context.state
    await until("the level", lambda: state.feature_level == 5)
    node = make_node()
    await follower.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    await follower.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("web")))
    placed = await until("an allocation", lambda: next(state.allocs_by_node(node.id), None))

    ready = Condition(phase=Phase.READY, since_ns=placed.create_time_ns)
    update = replace(placed, client_status=ClientStatus.RUNNING, condition=ready)
    report = api.NodeUpdateAllocRequest(node_id=node.id, secret_id=node.secret_id, updates=(update,))
    await follower.call(api.NODE_UPDATE_ALLOC, report)

    stored = (await follower.call(api.ALLOC_GET, api.IdQuery(id=placed.id))).allocation
    assert stored.client_status is ClientStatus.RUNNING
    assert stored.condition is None
