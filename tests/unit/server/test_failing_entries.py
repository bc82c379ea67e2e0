"""An exception in the rule of a log entry, or in a consumer of its changes, on three servers."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.health.facts import Examined, Facts
from daemon.health.findings import findings
from daemon.model.errors import EncampError, InvariantBroken
from daemon.state.apply.rules import APPLY
from daemon.state.commands import JobRegister
from daemon.state.state import State
from tests.support.clusterkit import Network, until
from tests.support.serverkit import make_job

pytestmark = pytest.mark.planted_errors


class Bug:
    """The rule for the job "poison" raises after it has stored the job. `hosts`: where; None: everywhere."""

    def __init__(self, monkeypatch):
        self.hosts = None
        rule, apply = APPLY[JobRegister], State.apply

        def noting(state, index, command):
            self._state = state
            return apply(state, index, command)

        def faulty(draft, command):
            rule(draft, command)
            is_here = self.hosts is None or any(host.log.state is self._state for host in self.hosts)
            if command.job.id == "poison" and is_here:
                raise KeyError("a secret")

        monkeypatch.setattr(State, "apply", noting)
        monkeypatch.setitem(APPLY, JobRegister, faulty)


@pytest.fixture
def bug(monkeypatch):
    return Bug(monkeypatch)


@pytest.fixture
async def network():
    network = Network()
    await network.three()
    await network.leader()
    await until("the newest level", lambda: all(h.log.state.feature_level >= 7 for h in hosts(network)))
    yield network
    await network.close()


def hosts(network):
    return list(network.hosts.values())


async def run(host, job_id):
    await host.call(api.JOB_REGISTER, api.JobRegisterRequest(job=replace(make_job(), id=job_id, name=job_id)))


def job_ids(host):
    return sorted(job.id for job in host.log.state.jobs())


async def agree(network, *ids):
    def are_equal():
        states = {tuple(host.log.state.snapshot().pieces()) for host in hosts(network)}
        return len(states) == 1 and job_ids(hosts(network)[0]) == sorted(ids)

    await until("equal states", are_equal)


def status(network):
    agents = [Examined(host.name, True, host.server.diagnosed(api.Diagnosis())) for host in hosts(network)]
    facts = Facts(0, agents=agents, has_leader=any(host.leads for host in hosts(network)))
    return "\n".join(f"{each.text} {each.advice}" for each in findings(facts))


@pytest.mark.thorough
async def test_an_entry_that_fails_everywhere_is_refused_and_the_cluster_goes_on(network, bug):
    leader = await network.leader()
    await run(leader, "before")
    others = [asyncio.create_task(run(leader, name)) for name in ("poison", "beside")]
    with pytest.raises(
        InvariantBroken, match=r"entry \d+ \(JobRegister\).*KeyError in .*nothing has changed"
    ):
        await others[0]
    await others[1]
    await run(leader, "after")
    await agree(network, "before", "beside", "after")
    assert leader.leads
    assert "has discarded a write" in status(network)
    assert "a secret" not in status(network)
    await asyncio.sleep(900)
    assert "discarded" not in status(network)


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_a_restart_gives_the_state_that_clients_were_told(network, bug, is_fixed):
    leader = await network.leader()
    for _ in range(2):
        with pytest.raises(InvariantBroken):
            await run(leader, "poison")
    await run(leader, "after")
    await agree(network, "after")
    for host in hosts(network):
        await host.server.close()
    bug.hosts = [] if is_fixed else None
    for host in hosts(network):
        await host.restart()
    await run(await network.leader(), "later")
    await agree(network, "after", "later")


async def test_followers_take_back_an_entry_that_only_the_leader_cannot_apply(network, bug):
    leader = await network.leader()
    bug.hosts = [leader]
    with pytest.raises(InvariantBroken):
        await run(leader, "poison")
    await run(leader, "after")
    await agree(network, "after")


async def test_a_follower_stops_before_an_entry_that_only_it_cannot_apply(network, bug):
    leader = await network.leader()
    follower = next(host for host in hosts(network) if host is not leader)
    bug.hosts = [follower]
    await run(leader, "poison")
    await until("its fault", lambda: follower.log.fault)
    await run(leader, "after")
    assert job_ids(follower) == []
    assert f"on {follower.name}, entry" in status(network)
    bug.hosts = []
    await follower.restart()
    await agree(network, "poison", "after")


async def test_only_an_operator_discards_an_entry_that_was_acknowledged(network, bug):
    bug.hosts = []
    await run(await network.leader(), "poison")
    await agree(network, "poison")
    index = hosts(network)[0].log.state.job("default", "poison").create_index
    for host in hosts(network):
        await host.server.close()
    bug.hosts = None
    for host in hosts(network):
        await host.restart()
    await asyncio.sleep(30)
    with pytest.raises(EncampError):
        await run(hosts(network)[0], "refused")
    assert f"discard_entry = {index}" in status(network)
    assert "recover" not in status(network)
    for host in hosts(network):
        await host.restart(server=replace(host.config.server, discard_entry=index))
        await asyncio.sleep(30)
    await run(await network.leader(), "after")
    await agree(network, "after")


async def test_a_server_that_cannot_rebuild_its_state_ends_without_a_snapshot(network, bug, monkeypatch):
    leader = await network.leader()
    follower = next(host for host in hosts(network) if host is not leader)
    reasons = []
    follower.server._on_fatal = reasons.append
    bug.hosts = [follower]

    def out_of_memory():
        raise MemoryError

    monkeypatch.setattr(follower.store, "snapshots", out_of_memory)
    follower.log.membership.snapshotter.hurry()
    await run(leader, "poison")
    await until("its end", lambda: reasons)
    assert "cannot rebuild its state" in str(reasons)
    await asyncio.sleep(1)
    monkeypatch.undo()
    poisoned = leader.log.state.job("default", "poison").create_index
    assert all(mark.index < poisoned for mark in follower.store.snapshots())


async def test_a_consumer_that_raises_reads_the_state_again_and_is_reported_until_that_works(network):
    leader = await network.leader()
    stream = next(each for each in leader.server._consumers if each.name == "the event stream")
    right, seen = stream._consumer, []

    def faulty(changes):
        if leader.log.state.job("default", "poison") and not leader.log.state.job("default", "cure"):
            raise KeyError("a secret")
        seen.append(changes.reset)
        right(changes)

    stream._consumer = faulty
    await run(leader, "poison")
    await run(leader, "after")
    assert "the event stream keeps failing: KeyError" in status(network)
    await asyncio.sleep(60)
    seen.clear()
    await run(leader, "cure")
    await asyncio.sleep(60)
    await run(leader, "later")
    assert seen[0] is True
    assert "keeps failing" not in status(network)


async def test_a_server_that_cannot_follow_the_changes_of_keys_accepts_no_writes(network):
    leader = await network.leader()
    keys = next(each for each in leader.server._consumers if each.name == "the check of keys")
    keys._consumer = lambda changes: 1 / 0
    with pytest.raises(EncampError):
        await run(leader, "web")
    await network.leader(but=leader)
    assert "ZeroDivisionError" in status(network)
