"""Quotas with several servers: races across a change of leader, and copies in other regions."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings
from daemon.model.enums import ClientStatus, EvalStatus
from daemon.model.resources import Resources
from daemon.state.state import State
from tests.support.clusterkit import Gossip, Network, until
from tests.support.quotakit import attach, counted_usage, put_quota, quota, stored_usage
from tests.support.serverkit import make_job, make_node


@pytest.fixture
async def network():
    network = Network()
    yield network
    await network.close()


async def run(host, id_, count):
    job = make_job(id_, count=count, task={"resources": Resources(cpu=100, memory_mb=100)})
    await host.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job))


async def pause(host, is_paused):
    config = replace(host.server.context.state.scheduler_config, pause_eval_broker=is_paused)
    await host.call(api.SCHEDULER_SET_CONFIG, api.SchedulerConfigRequest(scheduler_config=config))


def live(host, id_):
    return sum(not each.terminal for each in host.server.context.state.allocs_by_job("default", id_))


def cut_off_after(host, is_last):
    """The leader is lost when it has applied such an entry, before it can act on it."""
    leader = host.server._leader
    observe = leader.observe

    def observing(changes):
        host.is_cut |= bool(is_last(changes))
        observe(changes)

    leader.observe = observing


async def test_two_jobs_race_for_the_last_of_a_quota_while_the_leader_changes(network, monkeypatch):
    usages, refusals, apply = [], [], State.apply

    def checked(state, index, command):
        changes = apply(state, index, command)
        if "team" in state.table("quotas"):
            usages.append((counted_usage(state).get("memory", 0), stored_usage(state).get("memory", 0)))
            refusals.extend(changes.dropped.values())
        return changes

    monkeypatch.setattr(State, "apply", checked)
    await network.three()
    first, node = await network.leader(), make_node()
    await until("the feature level", lambda: first.server.context.state.feature_level >= 3)
    await first.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    await put_quota(first, memory_mb=500)
    await attach(first)
    await run(first, "base", 3)
    await until("the first job", lambda: live(first, "base") == 3)
    # both are planned with the same usage, and the leader is lost with the entry that decides
    await pause(first, True)
    for id_ in ("one", "two"):
        await run(first, id_, 2)
    cut_off_after(first, lambda changes: changes.dropped)
    await pause(first, False)
    await until("the loss of the leader", lambda: first.is_cut)
    second = await network.leader()
    state = second.server.context.state
    waiting = await until(
        "a reason", lambda: next((e for e in state.evals() if e.status == EvalStatus.BLOCKED), None)
    )
    lack = 'quota "team": memory exhausted (500 of 500 MB in use, 100 MB more needed)'
    assert lack in refusals and sorted([live(second, "one"), live(second, "two")]) == [0, 2]
    assert lack in (await second.call(api.JOB_WHY, api.IdQuery(id=waiting.job_id))).groups[0].lines
    # the next leader is lost with the entry that makes room
    first.is_cut = False
    await until("the first server", lambda: first.server.context.state.index == state.index)
    cut_off_after(second, lambda changes: changes.quota_room)
    await second.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="base"))
    await until("the stop", lambda: not live(second, "base"))
    ended = tuple(
        replace(each, client_status=ClientStatus.COMPLETE) for each in state.allocs_by_job("default", "base")
    )
    await second.call(
        api.NODE_UPDATE_ALLOC,
        api.NodeUpdateAllocRequest(node_id=node.id, secret_id=node.secret_id, updates=ended),
    )
    await until("the loss of the leader", lambda: second.is_cut)
    third = await network.leader()
    await until("the waiting job", lambda: live(third, waiting.job_id) == 2)
    assert max(usages) == (500, 500) and usages[-1] == (400, 400)
    assert all(counted == stored for counted, stored in usages)


async def test_each_region_enforces_its_own_limit_of_a_shared_quota(network):
    home, west = [await network.host(name, region=name) for name in ("global", "west")]
    await west.restart(server=ServerSettings(authoritative_region="global"))
    for host in (home, west):
        host.server.regions._wan = Gossip(network, host)
    await until("two leaders", lambda: home.leads and west.leads)
    limits = (*quota(cpu=100).limits, *quota(region="west", cpu=200).limits)
    await west.call(api.QUOTA_PUT, api.QuotaPutRequest(quota=replace(quota(), limits=limits)))
    await attach(home)
    state = west.server.context.state
    assert (await until("the copies", lambda: state.scopes.quota_of("default"))).limits == {"cpu": 200}
    assert home.server.context.state.scopes.quota_of("default").limits == {"cpu": 100}
    await attach(home, "")
    await home.call(api.QUOTA_DELETE, api.NameWrite(name="team"))
    await until("the deletion", lambda: not len(state.table("quotas")))
