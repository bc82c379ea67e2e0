"""Several regions: requests reach the one that they are for, with the rights that their caller has there."""

import secrets
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.errors import Conflict, EncampError, NotFound, PermissionDenied, Unavailable
from daemon.model.levels import LEVEL
from daemon.model.server import ServerRecord
from daemon.rpc.dispatch import Call
from daemon.rpc.timeouts import LOST_S
from daemon.rpc.transport.curve import public_key
from daemon.server.cluster.bootstrap_rules import Wait, next_step
from gossip import Status
from tests.support.clusterkit import Host, Network, until
from tests.support.rehearsal import rehearse
from tests.support.serverkit import make_job


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    """One server of region global, and one of region west."""
    network = Network()
    try:
        await network.in_region("g1", "global")
        await network.in_region("w1", "west")
        await until("two leaders", lambda: all(host.leads for host in network.hosts.values()))
        yield network
    finally:
        await network.close()


def jobs(host: Host) -> set[str]:
    return {job.id for job in host.log.state.jobs()}


async def test_a_request_reaches_its_region_from_any_server(network: Network) -> None:
    here, there = network.hosts["g1"], network.hosts["w1"]
    await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("by-flag"), region="west"))
    await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("by-file", region="west")))
    await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("own")))
    await there.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("back"), region="global"))
    await until("both jobs", lambda: jobs(there) == {"by-flag", "by-file"})
    assert jobs(here) == {"own", "back"}
    listed = await here.call(api.JOB_LIST, api.JobListRequest(region="west"))
    assert {job.id for job in listed.jobs} == {"by-flag", "by-file"}
    with pytest.raises(NotFound, match="by-flag"):
        await here.call(api.JOB_GET, api.IdQuery(id="by-flag"))


async def test_a_stream_comes_from_its_region(network: Network) -> None:
    here = network.hosts["g1"]
    await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("far"), region="west"))
    async with here.stream(api.EVENT_STREAM, api.EventStreamRequest(region="west", index=1)) as stream:
        seen = b""
        while b"far" not in seen:
            frame = await stream.recv()
            assert frame is not None
            seen += frame


async def test_a_region_that_does_not_exist_is_refused_by_name(network: Network) -> None:
    here = network.hosts["g1"]
    with pytest.raises(NotFound, match="no region 'east'; this server knows: global, west"):
        await here.call(api.JOB_LIST, api.JobListRequest(region="east"))
    with pytest.raises(NotFound, match="no region 'east'"):
        async with here.stream(api.EVENT_STREAM, api.EventStreamRequest(region="east")) as stream:
            await stream.recv()


async def test_the_default_region_is_any_region() -> None:
    """A job file from elsewhere may say `global` in a cluster whose only region has another name."""
    network = Network()
    alone = await network.host("a", region="paris")
    try:
        await until("a leader", lambda: alone.leads)
        await alone.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("j"), region="global"))
        assert jobs(alone) == {"j"}
    finally:
        await network.close()


async def test_a_region_goes_on_when_another_is_gone(network: Network) -> None:
    await network.in_region("w2", "west", retry_join=("w1",), bootstrap_expect=0)
    here, *there = network.hosts.values()
    await until("the second server", lambda: there[1].log.leader)
    there[0].is_cut = True
    await until("the loss of their leader", lambda: there[1].log.last_contact_s > LOST_S)
    # the other server of that region cannot write alone, and says so
    with pytest.raises(Unavailable, match="region 'west' does not respond: w2: no leader"):
        await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("x"), region="west"))
    there[1].is_cut = True
    with pytest.raises(Unavailable, match="all of its servers have failed"):
        await here.call(api.JOB_LIST, api.JobListRequest(region="west"))
    await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("own")))
    listed = await here.call(api.REGION_LIST, api.Query())
    assert [(each.name, each.servers, each.alive) for each in listed.regions] == [
        ("global", 1, 1),
        ("west", 2, 0),
    ]
    for host in there:
        host.is_cut = False
    await until("their leader", lambda: there[1].log.last_contact_s < LOST_S)
    await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("x"), region="west"))
    assert "x" in jobs(there[0])


async def test_a_server_that_has_left_is_not_missed(network: Network) -> None:
    here = network.hosts["g1"]
    [alive] = here.server.regions.servers()
    here.server.regions._wan = SimpleNamespace(others=(alive, alive._replace(status=Status.LEFT)))
    listed = await here.call(api.REGION_LIST, api.Query())
    assert listed.regions[1] == api.Region(name="west", servers=1, alive=1)


async def test_two_clusters_of_one_name_are_not_mixed_up(network: Network) -> None:
    twin = await network.in_region("w2", "west")
    await until("the twin", lambda: twin.leads)
    with pytest.raises(
        Conflict, match=r"two clusters are named region 'west', with the servers w1 \(w1\) and w2 \(w2\)"
    ):
        await network.hosts["g1"].call(api.JOB_LIST, api.JobListRequest(region="west"))


async def test_a_new_server_at_the_address_of_an_old_cluster_is_asked(network: Network) -> None:
    here = network.hosts["g1"]
    [new] = here.server.regions.servers()
    old = new._replace(cluster_id="lost", record=replace(new.record, id="old"))
    here.server.regions._wan = SimpleNamespace(others=(old, new))
    await here.call(api.JOB_LIST, api.JobListRequest(region="west"))


async def test_a_region_that_was_not_reached_yet_is_not_said_not_to_exist(network: Network) -> None:
    here = network.hosts["g1"]
    here.server.regions._wan, here.server.regions.is_federated = SimpleNamespace(others=()), True
    with pytest.raises(Unavailable, match="has not reached region 'west'"):
        await here.call(api.JOB_LIST, api.JobListRequest(region="west"))


async def test_members_of_all_regions_are_listed(network: Network) -> None:
    here = network.hosts["g1"]
    own = await here.call(api.SERVER_MEMBERS, api.MembersRequest())
    assert [server.name for server in own.servers] == ["g1"]
    (await network.in_region("w2", "west", retry_join=("w1",), bootstrap_expect=0)).is_cut = True
    found = await here.call(api.SERVER_MEMBERS, api.MembersRequest(wan=True))
    assert [(each.name, each.region, each.status) for each in found.servers] == [
        ("g1", "", "alive"),
        ("w1", "west", "alive"),
        ("w2", "west", "failed"),
    ]


def operator(key: str) -> Caller:
    return Caller(transport="tcp", role=Role.OPERATOR, key=key)


async def test_each_region_judges_a_key_by_itself(network: Network) -> None:
    here, there = network.hosts["g1"], network.hosts["w1"]
    [common] = network.secrets.operators  # type: ignore[attr-defined]
    alice = public_key(secrets.token_bytes(32))
    await here.call(api.KEY_ADD, api.KeyAddRequest(key=alice, name="alice"))
    request = api.JobListRequest(region="west")
    await here.call(api.JOB_LIST, request, operator(common))
    with pytest.raises(PermissionDenied, match="region 'west' does not know the key .* 'global' accepts"):
        await here.call(api.JOB_LIST, request, operator(alice))
    await here.call(api.KEY_ADD, api.KeyAddRequest(key=alice, name="alice", region="west"))
    await until(
        "all servers to know it",
        lambda: all(host.log.state.keys.get(alice) for host in network.hosts.values()),
    )
    await here.call(api.JOB_LIST, request, operator(alice))
    await there.call(api.KEY_REVOKE, api.IdWrite(id=alice))
    await until(
        "its end", lambda: all(host.server.keyring.identify(alice) is None for host in network.hosts.values())
    )
    with pytest.raises(PermissionDenied, match="revoked in region 'west'"):
        await here.call(api.JOB_LIST, request, operator(alice))


async def test_a_key_that_one_region_revokes_is_refused_in_all(network: Network) -> None:
    here, there = network.hosts["g1"], network.hosts["w1"]
    known, unknown = (public_key(secrets.token_bytes(32)) for _ in range(2))
    for key, regions in ((known, ("", "west")), (unknown, ("west",))):
        for region in regions:
            await here.call(api.KEY_ADD, api.KeyAddRequest(key=key, name="bob", region=region))
        await there.call(api.KEY_REVOKE, api.IdWrite(id=key))
    keyring = here.server.keyring
    await until("both to be refused", lambda: keyring.identify(known) is keyring.identify(unknown) is None)
    with pytest.raises(PermissionDenied, match="was revoked"):
        await here.call(api.KEY_ADD, api.KeyAddRequest(key=unknown, name="bob"))


async def test_only_servers_pass_requests_on(network: Network) -> None:
    request = api.RegionRequest(region="west", method=api.JOB_LIST.name, body=b"")
    for role in (Role.OPERATOR, Role.NODE, Role.STRANGER):
        with pytest.raises(PermissionDenied):
            await network.hosts["w1"].call(api.REGION_ASK, request, Caller(role=role, key="ab" * 32))


def test_a_new_server_does_not_join_another_region() -> None:
    def status(id_: str, region: str, cluster: str = "") -> api.ServerStatusResponse:
        server = ServerRecord(id=id_, name=f"server-{id_}", feature_level=LEVEL)
        return api.ServerStatusResponse(server=server, region=region, cluster_id=cluster)

    step = next_step(status("1", "west"), {"10.0.0.2:4647": status("2", "global", "c")})
    assert (
        isinstance(step, Wait)
        and "server-2 is in region 'global', but this server is in 'west'" in step.reason
    )


async def test_a_region_is_renamed_one_server_after_the_other() -> None:
    network = Network()
    try:
        hosts = await network.three()
        await (await network.leader()).call(
            api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("old", region="global"))
        )
        for host in hosts:
            await host.restart(region="paris")
            leader = await network.leader()
            # by either name, from either side, and without one
            for region in ("", "global"):
                request = api.JobRegisterRequest(job=make_job(f"{host.name}{region}"), region=region)
                await leader.call(api.JOB_REGISTER, request)
                await host.call(api.JOB_REGISTER, replace(request, job=make_job(f"{host.name}{region}2")))
        found = await hosts[0].call(api.JOB_LIST, api.JobListRequest(region="paris"))
        assert len(found.jobs) == 13
        members = await hosts[0].call(api.SERVER_MEMBERS, api.MembersRequest())
        assert members.region == "paris" and len(members.servers) == 3
    finally:
        await network.close()


async def test_a_request_from_http_has_no_more_rights_in_another_region(network: Network) -> None:
    seen = []

    async def handler(request: Any, call: Call) -> api.LeaderResponse:
        seen.append(call.caller.role)
        return api.LeaderResponse()

    network.hosts["w1"].dispatcher._handlers[api.STATUS_LEADER.name] = handler
    await network.hosts["g1"].call(api.STATUS_LEADER, api.Query(region="west"), Caller(Role.HTTP))
    assert seen == [Role.HTTP]


async def test_a_rehearsal_contacts_no_other_region(network):
    here = network.hosts["g1"]
    rehearse(here.server)
    with pytest.raises(EncampError, match="rehearsal"):
        await here.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job("web"), region="west"))
    assert not jobs(network.hosts["w1"])
