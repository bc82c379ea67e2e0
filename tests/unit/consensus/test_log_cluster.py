"""Several logs in one process, joined by a transport in memory: what a cluster promises to its users."""

import asyncio
import threading

import pytest

from daemon.consensus.log import Log
from daemon.consensus.logstore import StoreFull
from daemon.consensus.memory_store import MemoryStore
from daemon.consensus.options import LogOptions
from daemon.consensus.port import Entry, EntryKind, HardState, Ready, SnapshotMark
from daemon.consensus.raft.members import ChangeKind, MemberChange
from daemon.consensus.raft.messages import decode_message, encode_message
from daemon.consensus.sqlite_store import SqliteStore
from daemon.consensus.writing import merged
from daemon.model.errors import EncampError, NotLeader, Unavailable
from daemon.model.server import ServerRecord
from daemon.state.commands import JobRegister
from tests.support.state_factory import job

QUICK = LogOptions(tick_s=0.01, snapshot_every_s=0.0, snapshot_rest_s=0.0)
KEEPS_LITTLE = LogOptions(
    tick_s=0.01,
    snapshot_rest_s=0.0,
    trailing_entries=5,
    trim_entries=1,
    pin_s=0.2,
    snapshot_entries=50,
    snapshot_every_s=0.0,
)


class Wire:
    """One server's end of a network in memory; `cut` servers hear and say nothing."""

    def __init__(self, network, store):
        self.network, self.store = network, store
        self.log = None
        self.is_cut = False

    @property
    def server_id(self):
        return self.store.server_id

    def listen(self, on_message, on_unreachable):
        self.on_message, self.on_unreachable = on_message, on_unreachable
        self.network[self.server_id] = self

    def follow(self, members):
        self.members = members

    def _peer(self, receiver):
        peer = self.network.get(receiver)
        return None if peer is None or peer.is_cut or self.is_cut or not hasattr(peer, "on_message") else peer

    def send(self, receiver, message):
        peer = self._peer(receiver)
        if peer is None:
            asyncio.get_running_loop().call_soon(self.on_unreachable, receiver)
            return
        data = encode_message(message)
        asyncio.get_running_loop().call_soon(peer.on_message, self.server_id, decode_message(data))

    async def send_snapshot(self, receiver, head, pieces):
        peer = self._peer(receiver)
        if peer is None:
            raise Unavailable("cut off")

        async def given():
            for piece in pieces:
                yield piece

        await peer.log.membership.receive_snapshot(head, given())


class FillingStore(SqliteStore):
    """A real one whose disk can be full."""

    is_full = False

    def append(self, entries, *rest, **more):
        if self.is_full and entries:
            raise StoreFull("no space left")
        super().append(entries, *rest, **more)


class Cluster:
    def __init__(self):
        self.network = {}
        self.logs = []
        #: where new servers have their disks; None: in memory.
        self.directory = None

    async def add(self, options=QUICK, store=None):
        if store is None and self.directory is not None:
            store = FillingStore(self.directory / str(len(self.logs)))
        store = store or MemoryStore()
        wire = Wire(self.network, store)
        wire.log = await Log.open(None, store=store, options=options, transport=wire)
        self.logs.append(wire.log)
        return wire.log

    async def found(self, count=3, options=QUICK):
        logs = [await self.add(options) for _ in range(count)]
        records = [ServerRecord(id=log.server_id) for log in logs]
        beginning = await logs[0].membership.bootstrap(records)
        for log in logs[1:]:
            await log.membership.start_with(beginning)
        return logs

    async def leader(self, but=None):
        return await until(lambda: next((log for log in self.logs if log.is_leader and log is not but), None))

    def cut(self, log, is_cut=True):
        self.network[log.server_id].is_cut = is_cut


async def until(condition, timeout_s=20.0):
    async with asyncio.timeout(timeout_s):
        while not (found := condition()):
            await asyncio.sleep(0.005)
    return found


@pytest.fixture
async def cluster():
    cluster = Cluster()
    yield cluster
    for log in cluster.logs:
        await log.close()


def register(number):
    return JobRegister(time_ns=1, job=job(f"job-{number}"))


def jobs(log):
    return len(list(log.state.jobs()))


async def test_what_one_acknowledges_all_have(cluster):
    logs = await cluster.found()
    leader = await cluster.leader()
    changes = await leader.propose(register(1))
    await until(lambda: all(log.state.index >= changes.index for log in logs))
    assert [list(log.state.snapshot().pieces()) for log in logs[1:]] == [
        list(logs[0].state.snapshot().pieces())
    ] * 2
    assert len({log.cluster_id for log in logs}) == 1 and logs[0].state.cluster_id == logs[0].cluster_id
    follower = next(log for log in logs if log is not leader)
    with pytest.raises(NotLeader) as caught:
        await follower.propose(register(2))
    assert caught.value.details["leader"] == leader.server_id
    await leader.read_barrier()
    with pytest.raises(NotLeader):
        await follower.read_barrier()


async def test_a_leader_that_is_cut_off_acknowledges_nothing(cluster):
    logs = await cluster.found()
    old = await cluster.leader()
    await old.propose(register(1))
    cluster.cut(old)
    lost = old.propose_nowait(register(2))
    new = await cluster.leader(but=old)
    assert jobs(new) == 1
    await new.propose(register(3))
    with pytest.raises(EncampError):
        await old.read_barrier()
    cluster.cut(old, False)
    with pytest.raises(Unavailable, match="took no effect"):
        await asyncio.wait_for(lost, 10)
    await until(lambda: all(jobs(log) == 2 for log in logs))
    assert old.state.job("default", "job-2") is None


@pytest.mark.parametrize("on_disk", [False, True])
async def test_a_server_that_lags_too_far_gets_a_snapshot(cluster, tmp_path, on_disk):
    cluster.directory = tmp_path if on_disk else None
    logs = await cluster.found(options=KEEPS_LITTLE)
    leader = await cluster.leader()
    behind = next(log for log in logs if log is not leader)
    heard = []
    behind.attach([lambda changes: heard.append((changes.reset, changes.index))])
    cluster.cut(behind)
    for number in range(100):
        await leader.propose(register(number))
    cluster.cut(behind, False)
    await until(lambda: jobs(behind) == 100)
    assert any(is_reset and index > 50 for is_reset, index in heard)
    await (await cluster.leader()).propose(register(200))
    await until(lambda: jobs(behind) == 101)
    # and it comes back from its own disk
    store = behind.membership.store if not on_disk else FillingStore(behind.membership.store.directory)
    await behind.close()
    cluster.logs.remove(behind)
    again = await cluster.add(KEEPS_LITTLE, store)
    await until(lambda: jobs(again) == 101)


async def test_a_leader_whose_disk_is_full_transfers_leadership(cluster, tmp_path):
    cluster.directory = tmp_path
    logs = await cluster.found()
    old = await cluster.leader()
    await old.propose(register(1))
    old.membership.store.is_full = True
    try:
        # the two others are a quorum: they may have it on disk before this one finds that it has no space
        await old.propose(register(2))
    except Unavailable as error:
        assert "no space left" in str(error) and error.details["outcome"] == "unknown"
    new = await cluster.leader(but=old)
    await new.propose(register(3))
    old.membership.store.is_full = False
    await until(lambda: old.state.job("default", "job-3"))
    await until(lambda: len({jobs(log) for log in logs}) == 1)
    assert old.state.job("default", "job-1") and old.fault is None


async def test_a_cluster_grows_from_one_server(cluster):
    (first,) = await cluster.found(1)
    assert first.is_leader
    await first.propose(register(1))
    for _ in range(2):
        new = await cluster.add()
        await new.membership.join(first.cluster_id)
        await first.change_members(MemberChange(kind=ChangeKind.ADD_NON_VOTER, id=new.server_id))
        await until(lambda new=new: jobs(new) == 1)
        await until(lambda: {member.last_index for member in first.members()} == {first.core.last_index})
        await first.change_members(MemberChange(kind=ChangeKind.PROMOTE, id=new.server_id))
        await until(lambda new=new: new.server_id in new.core.config.voters)
    cluster.cut(first)
    leader = await cluster.leader(but=first)
    await leader.propose(register(2))


async def test_who_closes_transfers_leadership_first(cluster):
    await cluster.found()
    leader = await cluster.leader()
    await leader.propose(register(1))
    term = leader.term
    await leader.close()
    cluster.logs.remove(leader)
    new = await cluster.leader()
    assert new.term == term + 1  # asked to stand: no election timeout, no split vote


async def test_one_server_goes_on_alone_and_the_others_stay_away(cluster):
    logs = await cluster.found()
    leader = await cluster.leader()
    await leader.propose(register(1))
    await until(lambda: all(jobs(log) == 1 for log in logs))
    survivor, *lost = logs
    for log in lost:
        cluster.cut(log)
    before = survivor.cluster_id
    await survivor.membership.recover_alone(ServerRecord(id=survivor.server_id))
    assert survivor.is_leader and survivor.cluster_id not in ("", before)
    await survivor.propose(register(2))
    assert jobs(survivor) == 2 and survivor.state.cluster_id == survivor.cluster_id
    for log in lost:
        cluster.cut(log, False)
    await cluster.leader(but=survivor)  # the old ones agree among themselves, and are another cluster
    assert survivor.is_leader and jobs(survivor) == 2 and all(jobs(log) == 1 for log in lost)


@pytest.fixture
async def stalled_survivor(cluster, monkeypatch, request):
    """A server that has applied three jobs which its disk has not written, and the event that frees the disk."""
    logs = await cluster.found(options=LogOptions(tick_s=0.05, flush_timeout_s=request.param))
    leader = await cluster.leader()
    await until(lambda: all(log.core.persisted_index == leader.core.last_index for log in logs))
    survivor = next(log for log in logs if log is not leader)
    disk_works = threading.Event()
    append = survivor.membership.store.append

    def stalled_append(*arguments):
        disk_works.wait(60)
        append(*arguments)

    monkeypatch.setattr(survivor.membership.store, "append", stalled_append)
    for count in (1, 2, 3):
        await leader.propose(register(count))
        # otherwise all three could share the write that is already under way
        await until(lambda count=count: jobs(survivor) == count)
    cluster.cut(survivor)
    yield survivor, disk_works
    disk_works.set()


@pytest.mark.parametrize("stalled_survivor", [60], indirect=True, ids=["long timeout"])
async def test_recovery_keeps_the_entries_that_a_slow_disk_has_yet_to_write(stalled_survivor):
    survivor, disk_works = stalled_survivor
    asyncio.get_running_loop().call_later(0.1, disk_works.set)
    await survivor.membership.recover_alone(ServerRecord(id=survivor.server_id))
    assert survivor.is_leader and jobs(survivor) == 3


@pytest.mark.parametrize("stalled_survivor", [0.01], indirect=True, ids=["short timeout"])
async def test_recovery_is_refused_until_a_hanging_disk_works_again(stalled_survivor):
    survivor, disk_works = stalled_survivor
    record = ServerRecord(id=survivor.server_id)
    before = survivor.cluster_id
    with pytest.raises(Unavailable, match="nothing was changed"):
        await asyncio.wait_for(survivor.membership.recover_alone(record), 5)
    assert survivor.cluster_id == before and jobs(survivor) == 3
    disk_works.set()
    await until(lambda: survivor.core.persisted_index == survivor.core.last_index)
    await survivor.membership.recover_alone(record)
    assert survivor.is_leader and jobs(survivor) == 3


def entry(index, term):
    return Entry(index=index, term=term, kind=EntryKind.NOOP)


def test_readys_become_one_write():
    first = Ready(hard_state=HardState(term=1), entries=(entry(5, 1), entry(6, 1), entry(7, 1)))
    second = Ready(hard_state=HardState(term=2, vote="b"), truncate_from=6, entries=(entry(6, 2),))
    assert merged([first, second]) == (HardState(term=2, vote="b"), 6, [entry(5, 1), entry(6, 2)])
    assert merged([second, Ready(truncate_from=3, entries=(entry(3, 3),))]) == (
        HardState(term=2, vote="b"), 3, [entry(3, 3)],
    )  # fmt: skip
    assert merged([Ready(snapshot=SnapshotMark(index=1, term=1))]) == (None, 0, [])
