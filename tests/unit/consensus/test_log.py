"""The log as its users see it: proposing, consumers, snapshots, restarts, bad disks."""

import asyncio
import threading

import pytest

from daemon.consensus.log import Log
from daemon.consensus.logstore import StoreBroken, StoreCorrupt, StoreFull
from daemon.consensus.memory_store import MemoryStore
from daemon.consensus.options import LogOptions
from daemon.consensus.port import Entry, EntryKind
from daemon.consensus.sqlite_store import SqliteStore
from daemon.model.enums import ClientStatus
from daemon.model.errors import (
    Conflict,
    DeadlineExceeded,
    InvalidInput,
    InvariantBroken,
    Unavailable,
)
from daemon.state.commands import AllocClientUpdate, ClientUpdate, JobRegister, NodeRegister, Noop
from daemon.state.state import State
from tests.support.logkit import opened, register
from tests.support.state_factory import block, job, node, plan, uid

__all__ = ["opened"]

#: members, the cluster's name, and the no-op of the first term.
BORN = 3
SMALL = LogOptions(
    snapshot_entries=20, snapshot_every_s=0.0, snapshot_rest_s=0.0, compact_entries=7, full_pause_s=0.05
)


async def until(condition, timeout_s=10.0):
    async with asyncio.timeout(timeout_s):
        while not condition():
            await asyncio.sleep(0.005)


def threads_of_logs():
    return [t.name for t in threading.enumerate() if t.name.startswith("log-")]


async def test_an_idle_log_rests(opened, monkeypatch):
    log = await opened(None, options=LogOptions(tick_s=60.0))
    steps = []
    take = log.core.take
    monkeypatch.setattr(log.core, "take", lambda: steps.append(1) or take())
    await log.propose(register())
    for _ in range(1000):
        await asyncio.sleep(0)
    assert len(steps) < 20


async def test_propose_answers_after_consumers(opened, tmp_path):
    log = await opened(tmp_path)
    heard = []
    log.attach([lambda changes: heard.append(("a", changes)), lambda changes: heard.append(("b", changes))])
    assert [(name, c.reset, c.index) for name, c in heard] == [("a", True, BORN), ("b", True, BORN)]
    changes = await log.propose(register())
    assert heard[2:] == [("a", changes), ("b", changes)]
    assert changes.index == BORN + 1 == log.state.index
    assert log.state.job("default", "job-0") is not None
    with pytest.raises(InvariantBroken):
        log.attach([])


async def test_what_a_command_meets_is_raised(opened):
    log = await opened(None)
    with pytest.raises(Conflict):
        await log.propose(register(enforce_index=7))
    changes = await log.propose_nowait(register(enforce_index=7))
    assert isinstance(changes.result, Conflict)


async def test_order_and_group_commit(opened, tmp_path):
    class Counting(SqliteStore):
        batches: list[int] = []

        def append(self, entries, *rest):
            super().append(entries, *rest)
            self.batches.append(len(entries))

    log = await opened(None, store=Counting(tmp_path))
    futures = [log.propose_nowait(register(n)) for n in range(300)]
    indexes = [changes.index for changes in await asyncio.gather(*futures)]
    assert indexes == list(range(BORN + 1, BORN + 301))
    assert max(Counting.batches) > 100


async def test_restart_gives_the_same_state(opened, tmp_path):
    log = await opened(tmp_path)
    await log.propose(NodeRegister(time_ns=2, node=node(1)))
    on = log.state.node(node(1).id)
    await log.propose(register())
    of = log.state.job("default", "job-0")
    await log.propose(plan(of, blocks=(block(list(range(50)), [on], of),)))
    before = list(log.state.snapshot().pieces())
    term = log.term
    await log.close()
    again = await opened(tmp_path)
    assert again.term == term + 1
    assert again.state.alloc_count == 50
    # the no-op of the new term is the only difference.
    copy = State.restore(before)
    copy.apply(copy.index + 1, Noop(time_ns=copy.time_ns))
    assert list(again.state.snapshot().pieces()) == list(copy.snapshot().pieces())


async def test_snapshots_cut_the_log(opened, tmp_path):
    log = await opened(tmp_path, options=SMALL)
    for number in range(100):
        await log.propose(register(number))
    await until(lambda: log.status()["first_index"] > 20)
    await log.close()
    store = SqliteStore(tmp_path)
    store.open()
    marks = store.snapshots()
    assert len(marks) == 2
    # the log still reaches back to the older of the two.
    assert store.first_index <= marks[1].index + 1
    store.close()
    again = await opened(tmp_path, options=SMALL)
    assert len(list(again.state.jobs())) == 100


async def test_a_damaged_newest_snapshot_is_passed_over(opened, tmp_path, caplog):
    log = await opened(tmp_path, options=SMALL)
    for number in range(90):
        await log.propose(register(number))
    await log.snapshot()
    await log.close()
    newest, oldest = SqliteStore(tmp_path)._snapshots.marks()
    for mark, usable in ((newest, True), (oldest, False)):
        path = SqliteStore(tmp_path)._snapshots.path(mark)
        data = bytearray(path.read_bytes())
        data[len(data) // 2] ^= 1
        path.write_bytes(data)
        if usable:
            again = await opened(tmp_path)
            assert len(list(again.state.jobs())) == 90
            assert "cannot be used" in caplog.text
            await again.close()
        else:
            with pytest.raises(StoreCorrupt, match=r"no snapshot can be used.*backup"):
                await opened(tmp_path)


@pytest.mark.planted_errors
async def test_a_poisoned_entry_is_refused_with_its_place(opened, tmp_path):
    log = await opened(tmp_path)
    await log.propose(register())
    await log.close()
    store = SqliteStore(tmp_path)
    store.open()
    poison = Entry(
        index=store.last_index + 1, term=store.hard_state.term, kind=EntryKind.COMMAND, data=b"\xc1"
    )
    store.append([poison])
    store.close()
    with pytest.raises(StoreCorrupt, match=r"entry 5 of the log cannot be applied.*discard_entry = 5"):
        await opened(tmp_path)
    assert threads_of_logs() == []


async def test_what_cannot_be_encoded_or_read_never_reaches_the_log(opened):
    log = await opened(None)
    group = job().task_groups[0]
    for bad in (
        job(meta={"a": object()}),
        job(priority="high"),
        job(task_groups=(group.tasks[0],)),
        job(priority=1 << 80),
    ):
        with pytest.raises(InvalidInput):
            await log.propose(JobRegister(time_ns=1, job=bad))
    assert log.state.index == BORN
    await log.propose(register())


async def test_too_large_an_entry(opened):
    log = await opened(None, options=LogOptions(entry_bytes_max=2000))
    with pytest.raises(InvalidInput, match="split it"):
        await log.propose(JobRegister(time_ns=1, job=job(meta={"a": "x" * 3000})))


class Gate(MemoryStore):
    """A store whose disk answers when the test says so."""

    def __init__(self):
        super().__init__()
        self.free = threading.Event()
        self.free.set()
        self.errors = []

    def append(self, entries, *rest):
        assert self.free.wait(20)
        if self.errors:
            raise self.errors.pop(0)
        super().append(entries, *rest)


async def test_a_full_queue_is_busy(opened):
    store = Gate()
    log = await opened(None, store=store, options=LogOptions(queue_entries_max=5, in_flight_max=1))
    store.free.clear()
    futures = [log.propose_nowait(register(0))]
    await until(lambda: log.status()["last_index"] == BORN + 1)  # the first is with the disk
    futures += [log.propose_nowait(register(n)) for n in range(1, 6)]
    with pytest.raises(Unavailable, match="busy") as caught:
        log.propose_nowait(register(9))
    assert caught.value.details["retry_after_s"] > 0
    store.free.set()
    assert [c.index for c in await asyncio.gather(*futures)] == list(range(BORN + 1, BORN + 7))


async def test_a_slow_disk_meets_the_deadline(opened):
    store = Gate()
    log = await opened(None, store=store)
    store.free.clear()
    with pytest.raises(DeadlineExceeded, match="may still take effect"):
        await log.propose(register(), timeout_s=0.02)
    store.free.set()
    await until(lambda: log.state.job("default", "job-0") is not None)


async def test_a_full_disk_refuses_writes_and_comes_back(opened, caplog):
    store = Gate()
    log = await opened(None, store=store, options=SMALL)
    await log.propose(register(0))
    store.errors = [StoreFull("no space left for the log: free some space")]
    with pytest.raises(Unavailable, match="no space left") as caught:
        await log.propose(register(1))
    assert caught.value.details["retry_after_s"] == 0.05
    with pytest.raises(Unavailable, match="no space left"):
        log.propose_nowait(register(2))  # refused at once, without asking the disk
    log.membership.member.kick()
    for _ in range(5):
        await asyncio.sleep(0)  # a step without anything to write says nothing of the disk
    assert log.status()["is_full"] and "accepts writes again" not in caplog.text
    assert log.state.job("default", "job-0") is not None
    assert log.state.job("default", "job-1") is None

    async def accepted():
        try:
            return await log.propose(register(3))
        except Unavailable:
            await asyncio.sleep(0.01)
            return None

    async with asyncio.timeout(10):
        while (changes := await accepted()) is None:
            pass
    assert changes.index == BORN + 2
    assert not log.status()["is_full"]
    assert "accepts writes again" in caplog.text


async def test_a_server_without_space_for_an_election_starts_rests_and_leads_later(
    opened, monkeypatch, caplog
):
    store = Gate()
    first = await opened(None, store=store)
    await first.propose(register(0))
    await first.close()
    store.errors = [StoreFull("no space left for the log")] * 1000
    async with asyncio.timeout(10):
        log = await opened(None, store=store, options=LogOptions(tick_s=0.01))
    assert not log.is_leader and "no space left" in str(log.full) and "cannot lead" in caplog.text
    steps = []
    take = log.core.take
    monkeypatch.setattr(log.core, "take", lambda: steps.append(1) or take())
    for _ in range(1000):
        await asyncio.sleep(0)
    assert len(steps) < 100
    store.errors = []
    await until(lambda: log.is_leader)
    assert log.full is None and log.state.job("default", "job-0") is not None


async def test_a_failed_disk_closes_the_log_for_good(opened):
    store = Gate()
    log = await opened(None, store=store)
    await log.propose(register(0))
    store.errors = [StoreBroken("writing failed (fsync); restart this server")]
    store.free.clear()
    first = log.propose_nowait(register(1))
    await until(lambda: log.status()["last_index"] == BORN + 2)
    second = log.propose_nowait(register(2))
    store.free.set()
    for future in (first, second):
        with pytest.raises(Unavailable, match="known after a restart") as caught:
            await future
        assert caught.value.details["outcome"] == "unknown"
    assert isinstance(await asyncio.wait_for(log.wait_fault(), 5), StoreBroken)
    assert not log.is_leader
    with pytest.raises(Unavailable, match="accepts no writes"):
        await log.propose(register(3))
    assert log.state.job("default", "job-0") is not None


async def test_a_consumer_that_raises_stops_the_log(opened):
    log = await opened(None)

    def consumer(changes):
        if changes.jobs:
            raise ZeroDivisionError("bug")

    log.attach([consumer])
    with pytest.raises(Unavailable, match="ZeroDivisionError"):
        await log.propose(register(13), timeout_s=10)
    assert isinstance(log.fault, InvariantBroken)


async def test_a_snapshot_that_fails_does_not_stop_the_log(opened, caplog):
    class NoRoom(MemoryStore):
        tries = 0

        def write_snapshot(self, mark, pieces):
            self.tries += 1
            if self.tries == 1:
                raise StoreFull("no space for a snapshot")
            super().write_snapshot(mark, pieces)

    store = NoRoom()
    options = LogOptions(snapshot_entries=10, snapshot_every_s=0.0, snapshot_retry_s=0.0, snapshot_rest_s=0.0)
    log = await opened(None, store=store, options=options)
    for number in range(40):
        await log.propose(register(number))
    await until(lambda: store.tries >= 2 and store.snapshots())
    assert "no space for a snapshot; next try" in caplog.text
    assert log.fault is None


async def test_snapshots_keep_their_distance(opened):
    store = MemoryStore()
    log = await opened(None, store=store, options=LogOptions(snapshot_entries=10, snapshot_rest_s=0.0))
    for number in range(20):
        await log.propose(register(number))
    await until(store.snapshots)
    first = store.snapshots()
    for number in range(20, 60):
        await log.propose(register(number))
    assert not [task for task in asyncio.all_tasks() if task.get_name() == "log-snapshot" and not task.done()]
    assert store.snapshots() == first


async def report_on_eight(log):
    """Place eight allocations, and report on four of them at a time. Yields after each report."""
    there, web = node(1), job(count=8)
    await log.propose(NodeRegister(time_ns=1, node=there))
    await log.propose(JobRegister(time_ns=1, job=web))
    there, web = log.state.node(there.id), log.state.job("default", web.id)
    await log.propose(plan(web, blocks=(block(list(range(8)), [there], web),)))
    updates = tuple(ClientUpdate(alloc_id=uid(n, 3), client_status=ClientStatus.RUNNING) for n in range(4))
    while True:
        await log.propose(AllocClientUpdate(time_ns=1, node_id=there.id, updates=updates))
        yield log.state.log_index


@pytest.mark.parametrize(("changes", "share"), [(8, 0.1), (1, 1.0)])
async def test_many_changes_of_allocations_get_their_snapshot_at_once(opened, changes, share):
    store = MemoryStore()
    options = LogOptions(snapshot_changes=changes, snapshot_changed_share=share, snapshot_rest_s=0.0)
    reports = report_on_eight(await opened(None, store=store, options=options))
    for count in (1, 2):
        await anext(reports)
        index = await anext(reports)
        await until(lambda count=count: len(store.snapshots()) == count)
        assert store.snapshots()[0].index == index


@pytest.mark.parametrize(("changes", "is_saved"), [(4, True), (5, False)])
async def test_an_orderly_end_saves_many_changes_of_allocations(opened, changes, is_saved):
    store = MemoryStore()
    log = await opened(
        None, store=store, options=LogOptions(snapshot_changes=changes, snapshot_changed_share=1.0)
    )
    index = await anext(report_on_eight(log))
    await log.close()
    assert [mark.index for mark in store.snapshots()] == ([index] if is_saved else [])


async def test_a_start_takes_no_snapshot_before_the_end_of_its_log(opened, tmp_path):
    log = await opened(tmp_path)
    for number in range(30):
        await log.propose(register(number))
    last = log.state.log_index
    await log.close()
    log = await opened(tmp_path, options=LogOptions(snapshot_entries=5, apply_slice_s=1e-4))
    await until(log.membership.store.snapshots)
    assert log.membership.store.snapshots()[-1].index >= last


async def test_a_burst_gets_its_snapshot_also_when_nothing_follows(opened):
    store = MemoryStore()
    options = LogOptions(snapshot_entries=10, snapshot_every_s=0.3, snapshot_rest_s=0.0, tick_s=0.01)
    log = await opened(None, store=store, options=options)
    for number in range(60):
        await log.propose(register(number))
    last = log.state.log_index
    await until(lambda: store.snapshots()[:1] and last - store.snapshots()[0].index < 10)


async def test_reads_go_on_while_a_snapshot_is_written(opened):
    """The handle is frozen: what is applied meanwhile is not in it."""
    started, release = threading.Event(), threading.Event()

    class Slow(MemoryStore):
        def write_snapshot(self, mark, pieces):
            started.set()
            assert release.wait(20)
            super().write_snapshot(mark, pieces)

    store = Slow()
    log = await opened(None, store=store)
    await log.propose(register(0))
    taking = asyncio.create_task(log.snapshot())
    await until(started.is_set)
    await log.propose(register(1))
    release.set()
    await taking
    mark = store.snapshots()[0]
    found = State.restore(store.read_snapshot(mark))
    assert [j.id for j in found.jobs()] == ["job-0"]
    assert len(list(log.state.jobs())) == 2


async def test_close_writes_what_is_queued(tmp_path):
    log = await Log.open(tmp_path)
    futures = [log.propose_nowait(register(n)) for n in range(20)]
    await log.close()
    await log.close()
    assert [f.result().index for f in futures] == list(range(BORN + 1, BORN + 21))
    with pytest.raises(Unavailable, match="closing"):
        log.propose_nowait(register(1))
    assert threads_of_logs() == []


async def test_close_does_not_wait_for_ever():
    store = Gate()
    log = await Log.open(None, store=store, options=LogOptions(close_timeout_s=0.05))
    store.free.clear()
    future = log.propose_nowait(register(1))
    await until(lambda: log.status()["last_index"] == BORN + 1)
    closing = asyncio.create_task(log.close())
    with pytest.raises(Unavailable, match="closed before"):
        await future
    store.free.set()
    await closing
    assert threads_of_logs() == []


async def test_a_disk_that_hangs_is_left_behind(caplog):
    store = Gate()
    log = await Log.open(None, store=store, options=LogOptions(close_timeout_s=0.02, release_timeout_s=0.02))
    store.free.clear()
    future = log.propose_nowait(register(1))
    await until(lambda: log.status()["last_index"] == BORN + 1)
    await log.close()
    assert "has not responded" in caplog.text
    with pytest.raises(Unavailable):
        await future
    store.free.set()
    await until(lambda: threads_of_logs() == [])


async def test_the_loop_is_not_blocked_by_the_disk(opened):
    store = Gate()
    log = await opened(None, store=store)
    store.free.clear()
    future = log.propose_nowait(register(1))
    await until(lambda: log.status()["last_index"] == BORN + 1)
    for _ in range(100):
        await asyncio.sleep(0)
    assert not future.done()
    store.free.set()
    await future
