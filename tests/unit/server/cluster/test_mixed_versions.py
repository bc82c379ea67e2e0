"""Servers of two versions in one cluster: nothing is written, or half understood, that one of them cannot read."""

from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import PermissionDenied, Unavailable
from daemon.model.job import Job, Task
from daemon.model.server import ServerRecord
from tests.support.clusterkit import Network, until
from tests.support.newer import newer
from tests.support.serverkit import make_job

NAMES = ("a", "b", "c")
TOO_OLD = (
    "of encamp, which is too old: upgrade through version 0.6, or stop all agents and upgrade them together"
)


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


async def test_a_server_that_is_too_old_cannot_join(network: Network) -> None:
    await network.host("a", retry_join=("a",), bootstrap_expect=1)
    leader = await network.leader()
    old = ServerRecord(id="old", name="b", version="0.5.0", feature_level=5)
    request = api.ServerRegisterRequest(
        server=old, cluster_id=leader.server.bootstrap.status().cluster_id, is_new=True
    )
    with pytest.raises(PermissionDenied, match=f"server b has version 0.5.0 {TOO_OLD}"):
        await leader.call(api.SERVER_REGISTER, request)
    assert [each.name for each in (await leader.call(api.SERVER_MEMBERS, api.Query())).servers] == ["a"]


async def test_no_cluster_is_founded_with_a_server_that_is_too_old(network: Network) -> None:
    hosts = [
        await network.host(name, level=5 if name == "c" else 7, retry_join=NAMES, bootstrap_expect=3)
        for name in NAMES
    ]
    await until("the refusal", lambda: "server c has version" in hosts[0].server.bootstrap.waits_for)
    assert TOO_OLD in hosts[0].server.bootstrap.waits_for
    assert not hosts[0].server.bootstrap.status().cluster_id
