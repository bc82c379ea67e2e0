"""Bad luck of a cluster, on real disks, and what an operator does then."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.consensus.discards import command_of
from daemon.model.autopilot import AutopilotConfig
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError, InvalidInput, Unavailable
from tests.support.clusterkit import Host, Network, until
from tests.support.serverkit import make_job

QUICK = AutopilotConfig(server_stabilization_time_ns=NS_PER_S // 2, replaced_server_threshold_ns=NS_PER_S)


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    yield network
    await network.close()


async def run_job(host: Host, name: str) -> None:
    await host.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job(name)))


def jobs(host: Host) -> set[str]:
    return {job.id for job in host.server.context.state.jobs()}


def voters(host: Host) -> set[str]:
    config = host.log.core.config
    return set(config.voters) if config.index <= host.log.core.commit_index else set()


async def start_anew(host: Host, **changes: object) -> None:
    """The machine comes back with an empty disk."""
    await host.server.close()
    assert host.config.data_dir is not None
    shutil.rmtree(host.config.data_dir)
    host.config = replace(host.config, **changes)
    host.server = host._server()
    await host.start()


async def test_three_servers_that_reboot_together_go_on(network: Network, tmp_path: Path) -> None:
    hosts = await network.three(tmp_path)
    await run_job(await network.leader(), "one")
    cluster_id = hosts[0].log.cluster_id
    await asyncio.gather(*(host.server.close() for host in hosts))
    for host in hosts:
        host.server = host._server()
    await asyncio.gather(*(host.start() for host in hosts))
    await run_job(await network.leader(), "two")
    for host in hosts:
        await until("both jobs", lambda host=host: jobs(host) == {"one", "two"})
        assert host.log.cluster_id == cluster_id


async def test_a_server_removed_while_it_was_away_is_told_and_returns_as_a_new_one(
    network: Network, tmp_path: Path
) -> None:
    hosts = await network.three(tmp_path)
    leader = await network.leader()
    away = next(host for host in hosts if host is not leader)
    old_id = away.id
    away.is_cut = True
    await until("it to count as failed", lambda: _last_contact_s(leader, away) > 5)
    await leader.call(api.RAFT_REMOVE_PEER, api.PeerRequest(id=away.id))
    away.is_cut = False
    verdict = await until("it to be told", lambda: away.server.removal_check.verdict)
    assert "was removed from its cluster" in verdict and "move its data_dir away" in verdict
    with pytest.raises(Unavailable, match="move its data_dir away") as refusal:
        await away.call(api.JOB_LIST, api.JobListRequest())
    assert refusal.value.details["removed"]
    await leader.call(api.AUTOPILOT_SET_CONFIG, api.AutopilotConfigRequest(config=QUICK))
    await start_anew(away)
    assert away.id != old_id
    await until("its vote", lambda: away.id in voters(leader) and len(voters(leader)) == 3)


@pytest.mark.thorough
async def test_no_write_is_lost_when_leadership_is_handed_over_under_load(
    network: Network, tmp_path: Path
) -> None:
    hosts = await network.three(tmp_path)
    taken: set[str] = set()

    async def write(number: int) -> None:
        host = hosts[number % 3]
        for turn in range(12):
            name = f"job-{number}-{turn}"
            try:
                await run_job(host, name)
            except EncampError:
                continue  # nothing was promised
            taken.add(name)

    await network.leader()
    writers = [asyncio.create_task(write(number)) for number in range(6)]
    for _ in range(3):
        leader = await network.leader()
        await leader.call(api.RAFT_TRANSFER, api.PeerRequest())
    await asyncio.gather(*writers)
    assert len(taken) > 30
    for host in hosts:
        await until("all that was acknowledged", lambda host=host: taken <= jobs(host))


@pytest.mark.planted_errors
async def test_a_server_that_cannot_read_an_entry_stops_there_and_says_what_to_do(
    network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    hosts = await network.three(tmp_path)
    leader = await network.leader()
    old = next(host for host in hosts if host is not leader)
    state = old.server.context.state

    def read_as_old(entry, of_state, discarded):
        if of_state is state and b"JobRegister" in entry.data:
            raise InvalidInput("the log entry has schema 2, this version of encamp reads up to 1")
        return command_of(entry, of_state, discarded)

    monkeypatch.setattr("daemon.consensus.applying.command_of", read_as_old)
    # in virtual time, the store belongs to this thread
    in_this_thread = SimpleNamespace(submit=lambda *call: SimpleNamespace(result=partial(*call)))
    old.log.membership.engine._writer = in_this_thread
    await run_job(leader, "one")
    fault = await asyncio.wait_for(old.log.wait_fault(), 20)
    assert "reads up to 1" in str(fault) and "the version of encamp that wrote the entry" in str(fault)
    await run_job(leader, "two")
    assert jobs(old) == set()
    stale = await old.call(api.JOB_LIST, api.JobListRequest(allow_stale=True))
    assert stale.jobs == ()
    await old.restart()  # as the right version
    await until("what it missed", lambda: jobs(old) == {"one", "two"})


async def test_a_wiped_disk_is_a_new_server_and_the_old_one_makes_way(
    network: Network, tmp_path: Path
) -> None:
    hosts = await network.three(tmp_path)
    leader = await network.leader()
    await leader.call(api.AUTOPILOT_SET_CONFIG, api.AutopilotConfigRequest(config=QUICK))
    await run_job(leader, "one")
    wiped = next(host for host in hosts if host is not leader)
    old_id = wiped.id
    await start_anew(wiped)
    await until("the job", lambda: jobs(wiped) == {"one"})
    assert wiped.id != old_id
    await until("it in the old one's place", lambda: voters(leader) == {host.id for host in hosts})


async def test_one_of_three_goes_on_alone_and_the_others_are_told(network: Network, tmp_path: Path) -> None:
    hosts = await network.three(tmp_path)
    leader = await network.leader()
    await run_job(leader, "one")
    with pytest.raises(Conflict, match="needs no recovery"):
        await leader.call(api.OPERATOR_RECOVER, api.RecoverRequest(confirmed=True))
    left, *lost = (host for host in hosts if host is not leader)
    await until("the job", lambda: jobs(left) == {"one"})
    lost.append(leader)
    for host in lost:
        host.is_cut = True
    await until("the leader to be missed", lambda: left.log.last_contact_s > 3)
    found = await left.call(api.OPERATOR_RECOVER, api.RecoverRequest())
    assert not found.replaces and left.log.cluster_id == leader.log.cluster_id
    assert {server.name for server in found.servers if server.status == "alive"} == {left.name}
    done = await left.call(api.OPERATOR_RECOVER, api.RecoverRequest(confirmed=True))
    assert done.replaces == leader.log.cluster_id != done.cluster_id
    await until("it to lead", lambda: left.leads)
    await run_job(left, "two")
    # one of the others comes back: it is told, and changes nothing
    lost[0].is_cut = False
    verdict = await until("it to be told", lambda: lost[0].server.removal_check.verdict)
    assert f"was recovered as cluster {done.cluster_id}" in verdict
    await left.call(api.AUTOPILOT_SET_CONFIG, api.AutopilotConfigRequest(config=QUICK))
    await start_anew(lost[0])
    await until("it to have all", lambda: jobs(lost[0]) == {"one", "two"})
    await until("its vote", lambda: voters(left) == {left.id, lost[0].id})


async def test_recovery_is_refused_where_another_server_knows_more(network: Network, tmp_path: Path) -> None:
    names = tuple("abcde")
    hosts = [
        await network.host(name, data_dir=tmp_path / name, retry_join=names, bootstrap_expect=5)
        for name in names
    ]
    leader = await network.leader()
    behind, ahead, *_ = (host for host in hosts if host is not leader)
    # a server that has never heard where the others are cannot ask them
    known = behind.server.context.state
    await until("their addresses", lambda: all(known.server(host.id) is not None for host in hosts))
    behind.is_cut = True
    await run_job(leader, "one")
    await until("the job", lambda: jobs(ahead) == {"one"})
    # what the leader has sent must not arrive after all, so `behind` stays alone until the leader is silent
    for host in hosts:
        host.is_cut = host is not ahead
    await until("no leader", lambda: behind.log.last_contact_s > 3 and ahead.log.last_contact_s > 3)
    behind.is_cut = False
    with pytest.raises(Conflict, match=f"server {ahead.name} is alive and has a newer log"):
        await behind.call(api.OPERATOR_RECOVER, api.RecoverRequest(confirmed=True))


def _last_contact_s(leader: Host, other: Host) -> float:
    return next(each.last_contact_s or 0.0 for each in leader.log.members() if each.id == other.id)


async def test_a_request_waits_until_a_new_leader_has_its_services(network: Network) -> None:
    hosts = await network.three()
    old = await network.leader()
    await until("all to vote", lambda: all(len(voters(host)) == 3 for host in hosts))
    await old.call(api.VARIABLE_PUT, api.VariablePutRequest(path="first", items={"a": "b"}))
    others = [host for host in hosts if host is not old]
    async with others[0].server._transition, others[1].server._transition:
        old.is_cut = True
        new = await until("an election", lambda: next((host for host in others if host.log.is_leader), None))
        request = api.VariablePutRequest(path="second", items={"a": "b"})
        writing = asyncio.ensure_future(new.call(api.VARIABLE_PUT, request))
        done, _ = await asyncio.wait([writing], timeout=0.2)
        assert not done
    assert (await writing).index


@pytest.mark.parametrize("was_off", [True, False])
async def test_a_majority_that_returns_after_a_recovery_forms_no_second_cluster(network, tmp_path, was_off):
    hosts = await network.three(tmp_path)
    leader = await network.leader()
    survivor = next(host for host in hosts if host is not leader)
    lost = [host for host in hosts if host is not survivor]
    await run_job(leader, "one")
    await until("the job", lambda: jobs(survivor) == {"one"})
    survivor.is_cut = True
    await until("the leader to be missed", lambda: survivor.log.last_contact_s > 3)
    await survivor.call(api.OPERATOR_RECOVER, api.RecoverRequest(confirmed=True))
    if was_off:
        for host in lost:
            await host.log.snapshot()
        await asyncio.gather(*(host.restart() for host in lost))
    survivor.is_cut = False
    await asyncio.sleep(20)
    await run_job(survivor, "two")

    # also while the recovered server is away
    survivor.is_cut = True
    await asyncio.sleep(20)
    for host in lost:
        with pytest.raises(Unavailable, match="was recovered as cluster"):
            await run_job(host, "three")

    # the way back from a recovery that was a mistake
    for host in lost:
        await host.restart()
    await run_job(await network.leader(but=survivor), "three")
