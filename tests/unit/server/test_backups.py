"""Backups of a cluster: saved by any server, restored by all of them at one index, refused whole when they are bad."""

import asyncio
import uuid
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from zlib import crc32

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.config.settings import ServerSettings, SnapshotSettings
from daemon.consensus.snapshot_file import read_file
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, InvalidInput, Unavailable
from daemon.model.monitoring.alert import Alert, Notifier, Reported
from daemon.model.storage.backup import BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import DynamicVolume
from daemon.server.backups import due_in_s, name_of, newest_index, superfluous
from daemon.server.variables.sealing import KEY_BYTES, WrappingKeys
from daemon.state.commands import AlertsReport, IngressApprove, NotifierPut, VolumesPut
from daemon.state.commands.base import SCHEMA
from daemon.state.commands.cluster import RestorePart
from daemon.state.snapshots.snapshot import FRAME
from daemon.state.state import State
from tests.support.aclkit import WITH_ACLS, add_node, ask, new_token, put_policy, token_for
from tests.support.clusterkit import Host, Network, until
from tests.support.serverkit import make_job, make_node


@pytest.fixture
async def network() -> AsyncIterator[Network]:
    network = Network()
    yield network
    await network.close()


async def save(host: Host, **fields: bool) -> list[bytes]:
    pieces = []
    request = api.Query(**fields)
    async with host.stream(api.SNAPSHOT_SAVE, request) as stream:
        while (piece := await stream.recv()) is not None:
            pieces.append(piece)
    return pieces


async def restore(host: Host, pieces: Sequence[bytes], token: str = "", **wishes) -> int:
    request = api.SnapshotRestoreRequest(token=token, **wishes)
    async with host.stream(api.SNAPSHOT_RESTORE, request) as stream:
        for piece in pieces:
            await stream.send(piece)
        stream.end()
        answer = await stream.recv()
        assert answer is not None
        return decode(answer, api.SnapshotRestored).index


async def run_job(host: Host, name: str) -> None:
    await host.call(api.JOB_REGISTER, api.JobRegisterRequest(job=make_job(name)))


def jobs(host: Host) -> set[str]:
    return {job.id for job in host.server.context.state.jobs()}


def whole(host: Host) -> list[bytes]:
    return list(host.server.context.state.snapshot().pieces())


async def same(hosts: Sequence[Host]) -> None:
    """All have applied the same, and are the same."""
    states = [host.server.context.state for host in hosts]
    await until("one index", lambda: len({state.log_index for state in states}) == 1)
    assert whole(hosts[0]) == whole(hosts[1]) == whole(hosts[-1])


async def placed(host: Host, job_id: str) -> str:
    state = host.server.context.state
    (alloc,) = await until("a placement", lambda: list(state.allocs_by_job("default", job_id)))
    return str(alloc.id)


async def test_a_backup_takes_the_place_of_the_state_on_every_server(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    node = make_node("n1")
    await leader.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=node))
    await run_job(leader, "old")
    alloc_id = await placed(leader, "old")
    follower = next(host for host in hosts if host is not leader)
    pieces = await save(follower)
    await run_job(leader, "new")
    await placed(leader, "new")
    before = leader.server.context.state.index
    # somebody waits for news of a job that the backup has in an older version than is known
    query = api.IdQuery(id="old", min_query_index=before, max_query_time_ns=20 * 10**9)
    waiting = asyncio.create_task(leader.call(api.JOB_GET, query))
    index = await restore(follower, pieces)
    assert index > before
    assert (await waiting).index >= index
    for host in hosts:
        await until("the backup", lambda host=host: jobs(host) == {"old"})
        assert host.server.context.state.cluster_id == leader.log.cluster_id
        assert len(host.server.context.state.servers()) == 3
    # the node keeps what the backup wants, and asks for it anew; work goes on from there
    state = leader.server.context.state
    assert state.node_alloc_versions(node.id) == {alloc_id: index}
    await run_job(follower, "later")
    await placed(leader, "later")
    await same(hosts)


async def test_variables_open_where_the_cluster_key_is_the_same_and_else_nothing_is_replaced(
    network: Network,
) -> None:
    hosts = await network.three()
    await network.leader()
    await until("the level", lambda: hosts[0].server.context.state.feature_level == SCHEMA)
    await hosts[0].call(api.VARIABLE_PUT, api.VariablePutRequest(path="db", items={"password": "s3cret"}))
    pieces = await save(hosts[1])
    for key in (network.wrapping_keys, WrappingKeys((b"x" * KEY_BYTES,))):
        other = Network()
        other.wrapping_keys = key
        try:
            (bare, *_) = await other.three()
            await other.leader()
            await run_job(bare, "own")
            # this server may be behind the leader, which has answered
            await until("its own job", lambda bare=bare: jobs(bare) == {"own"})
            if key != network.wrapping_keys:
                with pytest.raises(InvalidInput, match="the variables in this backup"):
                    await restore(bare, pieces)
                assert jobs(bare) == {"own"}
                continue
            await restore(bare, pieces)
            found = await bare.call(api.VARIABLE_GET, api.VariableGetRequest(path="db"))
            assert found.variable.items == {"password": "s3cret"}
            await until("the restored state", lambda bare=bare: jobs(bare) == set())
        finally:
            await other.close()


async def test_bare_new_machines_take_over_a_state_that_is_further_than_they_are(
    network: Network, tmp_path: Path
) -> None:
    old = await network.host("old", bootstrap_expect=1)
    await network.leader()
    for number in range(40):
        await run_job(old, f"job-{number}")
    pieces = await save(old)
    was = old.server.context.state
    old.is_cut = True
    hosts = await network.three(tmp_path)
    leader = await network.leader(but=old)
    assert leader.server.context.state.index < was.index
    index = await restore(leader, pieces)
    assert index > was.index
    assert all(job.modify_index < index for job in leader.server.context.state.jobs())
    await run_job(leader, "next")
    assert leader.server.context.state.job("default", "next").modify_index > index
    for host in hosts:
        await until("all jobs", lambda host=host: len(jobs(host)) == 41)
        assert host.server.context.state.cluster_id == host.log.cluster_id
    # and it is all there after a restart, from the log or from a snapshot
    await hosts[0].log.snapshot()
    for host in hosts:
        await host.restart()
    leader = await network.leader(but=old)
    assert leader.server.context.state.index >= index and len(jobs(leader)) == 41
    await run_job(leader, "last")
    await same(hosts)


def framed(piece: bytes, **changes: object) -> bytes:
    """A piece with other content and a right checksum."""
    number, kind, rows = msgspec.msgpack.decode(piece[FRAME.size :])
    body = encode([number, kind, {**rows, **changes}])
    return FRAME.pack(crc32(body), len(body)) + body


async def test_a_bad_backup_changes_nothing(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    await run_job(leader, "old")
    good = await save(leader)
    await run_job(leader, "new")
    broken = bytearray(good[3])
    broken[-1] ^= 1
    bad = {
        "ends after": good[:-1],
        "cut off within": [*good[:-1], good[-1][:-1]],
        "its checksum does not match": [*good[:3], bytes(broken), *good[4:]],
        "out of place": [good[0], *good[2:]],
        "schema 99": [framed(good[0], Schema=99), *good[1:]],
        "no snapshot was sent": [],
    }
    for words, pieces in bad.items():
        with pytest.raises(InvalidInput, match=words):
            await restore(leader, pieces)
        assert jobs(leader) == {"old", "new"}
    await until("what came in to be forgotten", lambda: leader.server.context.state._tables.incoming is None)
    await run_job(leader, "next")
    await same(hosts)


async def test_a_restore_that_is_half_done_survives_restarts_and_another_begins_anew(
    network: Network,
) -> None:
    host = await network.host("a", bootstrap_expect=1)
    await network.leader()
    await run_job(host, "old")
    pieces = await save(host)
    await run_job(host, "new")
    half = RestorePart(time_ns=1, restore_id="x", offset=0, data=b"".join(pieces)[:700])
    await host.log.propose(half)
    await host.log.snapshot()
    before = whole(host)
    await host.restart()
    await until("a leader", lambda: host.leads)
    assert host.server.context.state._tables.incoming.parts == [b"".join(pieces)[:700]]
    assert [piece for piece in before if piece in whole(host)]
    await restore(host, pieces)
    assert jobs(host) == {"old"}
    rest = RestorePart(time_ns=1, restore_id="x", offset=700, data=b"".join(pieces)[700:])
    with pytest.raises(EncampError, match="a newer restore"):
        await host.log.propose(rest)


async def test_a_server_that_lags_gives_a_stale_backup_when_asked(network: Network) -> None:
    hosts = await network.three()
    leader = await network.leader()
    await run_job(leader, "old")
    behind = next(host for host in hosts if host is not leader)
    await until("it to know", lambda: jobs(behind) == {"old"})
    behind.is_cut = True
    await run_job(leader, "new")
    assert await save(behind, allow_stale=True) == whole(behind)


def test_which_backups_are_due_and_which_may_go() -> None:
    names = [name_of(hour * 3600 * 10**9, hour) for hour in range(1, 6)]
    assert names[0] == "encamp-19700101T010000Z-1.snap"
    assert superfluous([*names, "mine.snap", "encamp-x.snap.tmp"], 2) == names[:3]
    assert superfluous(names[:2], 2) == []
    assert newest_index(names) == 5 and newest_index([]) == -1
    assert due_in_s(names, 3600, 5 * 3600 * 10**9 + 600 * 10**9) == 3000
    assert due_in_s(names, 3600, 7 * 3600 * 10**9) == 0
    assert due_in_s([], 3600, 1) == 0
    assert due_in_s(names, 3600, 3 * 3600 * 10**9) == 3600  # the later ones are of a clock that was wrong


async def test_backups_come_by_themselves(network: Network, tmp_path: Path) -> None:
    host = await network.host("a", bootstrap_expect=1)
    config = SnapshotSettings(directory=tmp_path / "backups", interval_s=1.0, retain=2)
    await host.restart(server=ServerSettings(snapshot=config))
    await network.leader()
    await run_job(host, "one")

    def written() -> set[str]:
        return {path.name for path in config.directory.glob("*.snap")}

    first = await until("a backup", written)
    for name in ("two", "three"):
        before = written()
        await run_job(host, name)
        await until("another", lambda before=before: written() - before)
    await until("the first one to go", lambda: not first & written() and len(written()) == 2)
    newest = config.directory / max(written())
    assert State.restore(read_file(newest)).job("default", "two")


async def test_a_server_that_has_not_read_its_log_writes_no_backup(network: Network, tmp_path: Path) -> None:
    """It would be empty, and the newest."""
    hosts = await network.three()
    await run_job(await network.leader(), "one")
    alone, *others = hosts
    for host in others:
        host.is_cut = True
    config = SnapshotSettings(directory=tmp_path / "backups", interval_s=0.1, retain=2)
    await alone.restart(server=ServerSettings(snapshot=config))
    with pytest.raises(Unavailable, match="has no state yet"):
        await save(alone, allow_stale=True)
    assert not config.directory.exists()
    for host in others:
        host.is_cut = False
    await until("a backup", lambda: config.directory.exists() and list(config.directory.glob("*.snap")))
    assert State.restore(read_file(min(config.directory.glob("*.snap")))).job("default", "one")


async def test_a_backup_brings_tokens_and_policies_back() -> None:
    network = Network()
    old, new = [await network.host(name, acl=WITH_ACLS.acl) for name in ("old", "new")]
    try:
        await until("two clusters", lambda: all(host.leads for host in (old, new)))
        token = await token_for(old, "team", 'node { policy = "read" }')
        await put_policy(new, "team", 'node { policy = "deny" }')
        later = await new_token(new, "team")
        await ask(new, api.STATUS_LEADER, later)
        await restore(new, await save(old), (await new_token(new, type="management")).secret_id)
        await ask(new, api.NODE_LIST, token)
        assert (await ask(new, api.TOKEN_SELF, token)).token == token
        with pytest.raises(EncampError, match="token not found"):
            await ask(new, api.STATUS_LEADER, later)
    finally:
        await network.close()


async def test_new_keys_get_a_backup_before_the_next_is_due(network: Network, tmp_path: Path) -> None:
    host = await network.host("a", bootstrap_expect=1)
    await host.restart(server=ServerSettings(snapshot=SnapshotSettings(directory=tmp_path / "b")))
    await network.leader()
    await until("a backup", lambda: list(tmp_path.glob("b/*.snap")))
    await host.server.leader.key_rotation.ensure_key()
    await asyncio.sleep(200)
    assert len(list(tmp_path.glob("b/*.snap"))) == 2


async def test_a_restore_keeps_what_was_notified_and_revives_no_ingress_node(network: Network) -> None:
    await network.three()
    leader = await network.leader()
    context = leader.server.context

    async def report(id_: str, *forgotten: str) -> None:
        row = Reported(notifier="ops", alert=Alert(id=id_, summary=""), time_ns=context.clock.now_ns())
        await context.propose(
            AlertsReport(time_ns=row.time_ns, name="ops", reported=(row,), forgotten=forgotten)
        )

    await until("level 4", lambda: context.state.feature_level >= 4)
    await context.propose(
        NotifierPut(time_ns=context.clock.now_ns(), spec=Notifier(name="ops", url_from="none"))
    )
    await report("job/default/before")
    await context.propose(IngressApprove(time_ns=context.clock.now_ns(), node_id="n", proof="p"))
    pieces = await save(leader)
    await context.propose(IngressApprove(time_ns=context.clock.now_ns(), node_id="n"))
    await report("job/default/after", "job/default/before")
    await restore(leader, pieces)
    assert [each.alert.id for each in context.state.table("reported").values()] == ["job/default/after"]
    assert not context.state.routes.settings.approved


@pytest.mark.parametrize("revives", [False, True])
async def test_a_deleted_token_returns_only_on_request(network, revives):
    host = await network.host("a", acl=WITH_ACLS.acl)
    await network.leader()
    manager = await new_token(host, type="management")
    token = await token_for(host, "team", 'node { policy = "read" }')
    pieces = await save(host)
    await ask(host, api.TOKEN_DELETE, manager, id=token.accessor_id)
    await restore(host, pieces, manager.secret_id, revives_tokens=revives)
    if revives:
        await ask(host, api.NODE_LIST, token)
    else:
        with pytest.raises(EncampError, match="token not found"):
            await ask(host, api.NODE_LIST, token)


async def test_a_later_volume_and_the_password_of_its_backups_survive_a_restore(network):
    host = await network.host("a")
    await network.leader()
    pieces = await save(host)
    await host.call(
        api.TARGET_PUT, api.TARGET_PUT.request(target=BackupTarget(name="nas", repository="/nas"))
    )
    node = await add_node(host)
    volume = DynamicVolume(
        id=str(uuid.uuid4()), name="pg", node_id=node.id, backup=BackupPolicy(target="nas")
    )
    await host.server.propose(VolumesPut(time_ns=host.server.context.clock.now_ns(), volumes=(volume,)))
    await asyncio.sleep(5)
    before = await host.call(api.BACKUP_PASSWORD, api.NameWrite(name="pg"))
    await restore(host, pieces)
    assert (await host.call(api.VOLUME_GET, api.IdQuery(id="pg"))).volume.id == volume.id
    assert (
        await host.call(api.BACKUP_PASSWORD, api.NameWrite(name="pg"))
    ).repositories == before.repositories
