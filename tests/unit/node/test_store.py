"""Local state, collection, full disks, reboots, and starts that are broken off."""

import asyncio
import os
import sqlite3
from contextlib import closing
from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
import pytest

from daemon.config.settings import ClientSettings
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import Unavailable
from daemon.model.policies import SECOND, DisconnectStrategy, Lifecycle, RestartPolicy
from daemon.model.tasks import EventType, TaskState
from daemon.node import allocations
from daemon.node.client_stop import passed_s
from daemon.node.drivers.host import DriverHost
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.gc import DiskUse, Ended, collectable, reason
from daemon.node.runner import task_runner
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.inputs import Exited, ForTask, Prepared
from daemon.node.runner.records import After, AllocPhase, AllocRecord, Phase, Round, TaskRecord
from daemon.node.store import Contact, NodeStore
from plugins.driver import ExitResult, TaskNotFound
from tests.support.nodekit import Server, make_agent, make_job, make_task, running, until

JOB = make_job()


def alloc(alloc_id="a1", **facts):
    return Allocation(
        id=alloc_id, name="job.group[0]", job_id="job", task_group="group", node_id="n", **facts
    )


async def test_what_was_stored_is_read_back(tmp_path):
    path = tmp_path / "deep" / "state.db"
    store = NodeStore(path)
    store.open()
    await store.put_alloc(alloc("a2", create_index=2), JOB, AllocRecord())
    await store.put_alloc(alloc("a1", create_index=3), JOB, AllocRecord())
    await asyncio.gather(*(store.put_record("a1", AllocRecord(done_at_ns=n)) for n in range(100)))
    store.close()
    assert path.stat().st_mode & 0o777 == 0o600
    again = NodeStore(path)
    again.open()
    try:
        found = await again.load()
        assert [one.alloc.id for one in found] == ["a2", "a1"]
        assert found[1].record.done_at_ns == 99
        assert found[0].job == JOB
        await again.forget(["a1"])
        assert [one.alloc.id for one in await again.load()] == ["a2"]
        # the job of what is left is kept, whatever else was forgotten
        await again.forget(["a3"])
        assert [one.alloc.id for one in await again.load()] == ["a2"]
        await again.forget(["a2"])
        with sqlite3.connect(path) as connection:
            assert connection.execute("SELECT count(*) FROM jobs").fetchone() == (0,)
        connection.close()
    finally:
        again.close()


async def test_a_damaged_row_is_named_and_a_damaged_file_refused(tmp_path):
    path = tmp_path / "state.db"
    store = NodeStore(path)
    store.open()
    await store.put_alloc(alloc(), JOB, AllocRecord())
    store.close()
    connection = sqlite3.connect(path)
    [data] = connection.execute("SELECT data FROM records").fetchone()
    connection.execute("UPDATE records SET data = ?", (data[:-1] + bytes([data[-1] ^ 1]),))
    connection.commit()
    connection.close()
    store = NodeStore(path)
    store.open()
    try:
        with pytest.raises(Unavailable, match=r"row 'a1' of table records fails its checksum; move it away"):
            await store.load()
    finally:
        store.close()
    path.write_bytes(b"not a database, " * 100)
    with pytest.raises(Unavailable, match="cannot be used"):
        NodeStore(path).open()


def ended(alloc_id, at, *, failed=False, group="g"):
    return Ended(alloc_id=alloc_id, group=("default", "job", group), failed=failed, done_at_ns=at)


def test_the_oldest_go_first_and_the_last_failed_of_each_group_stay():
    found = [
        ended("f1", 1, failed=True),
        ended("ok2", 2),
        ended("f3", 3, failed=True),
        ended("f4", 4, failed=True),
        ended("other", 0, failed=True, group="h"),
        ended("ok5", 5),
    ]
    going, kept = collectable(found, ClientSettings())
    assert [one.alloc_id for one in going] == ["f1", "ok2", "ok5"]
    assert [one.alloc_id for one in kept] == ["other", "f3", "f4"]


def test_failed_ones_of_many_groups_leave_room_for_others():
    found = [ended(f"f{at}", at, failed=True, group=str(at)) for at in range(10)]
    going, kept = collectable(found, ClientSettings(gc_max_allocs=6))
    assert [one.alloc_id for one in kept] == ["f7", "f8", "f9"]
    assert len(going) == 7


async def test_launches_of_one_job_are_one_group_and_a_full_disk_spares_none(data_dir, monkeypatch):
    server = Server()
    monkeypatch.setattr("daemon.node.gc.KEEP_FAILED", 1)
    limits = {"gc_max_allocs": 10, "gc_disk_usage_threshold": 100, "gc_inode_usage_threshold": 100}
    async with running(data_dir, server, **limits) as agent:
        for number in range(3):
            task = make_task(config={"exit_code": 1}, restart_policy=RestartPolicy(attempts=0))
            job = make_job(task, type=JobType.BATCH, job_id=f"backup/periodic-{number}")
            alloc_id = server.place(msgspec.structs.replace(job, parent_id="backup"))
            await server.status(alloc_id, ClientStatus.FAILED)
            await until(agent.runners[alloc_id].done.is_set)
        await until(lambda: all(agent._reporter.is_told(id_) for id_ in agent.runners))
        going, kept = collectable(agent._collector._ended(), agent.config.client)
        assert (len(going), [one.alloc_id for one in kept]) == (2, [alloc_id])
        monkeypatch.setattr(agent._collector._disk, "use", lambda: DiskUse(disk_percent=101))
        await agent._collector.collect_needed()
        assert agent.runners == {}


@pytest.mark.parametrize(
    ("use", "words"),
    [
        (DiskUse(disk_percent=81), "81% of the disk"),
        (DiskUse(inode_percent=71), "71% of the inodes"),
        (DiskUse(disk_percent=80, inode_percent=70), ""),
    ],
)
def test_reasons_to_collect(use, words):
    found = reason(use, ClientSettings())
    assert words in found and bool(words) == bool(found)


async def test_ended_allocations_are_collected_but_the_last_failed_are_kept(data_dir, monkeypatch):
    server = Server()
    monkeypatch.setattr("daemon.node.gc.KEEP_FAILED", 1)
    limits = {"gc_max_allocs": 3, "gc_disk_usage_threshold": 100, "gc_inode_usage_threshold": 100}
    async with running(data_dir, server, **limits) as agent:
        none = RestartPolicy(attempts=0)
        bad = make_job(
            make_task(config={"exit_code": 1}, restart_policy=none), type=JobType.BATCH, job_id="bad"
        )
        good = make_job(make_task(config={}), type=JobType.BATCH, job_id="good")
        failed = []
        for _ in range(2):  # one after the other, so that it is known which failed last
            failed.append(server.place(bad))
            await server.status(failed[-1], ClientStatus.FAILED)
            await until(agent.runners[failed[-1]].done.is_set)
        for _ in range(4):
            await server.status(server.place(good), ClientStatus.COMPLETE)
        agent._collector.wake()
        await until(lambda: len(agent.runners) <= 3)
        last = failed[-1]
        assert last in agent.runners
        assert set(os.listdir(data_dir / "alloc")) == {*agent.runners, ".logs"}
        await until(lambda: all(agent._reporter.is_told(id_) for id_ in agent.runners))
        await agent.collect_all()
        assert agent.runners == {} and os.listdir(data_dir / "alloc") == [".logs"]


async def test_a_start_that_a_full_disk_prevents_while_it_is_called_off_ends_the_allocation(
    data_dir, monkeypatch
):
    real_post, real_put = AllocRunner.post, NodeStore.put_record

    def post(runner, input):
        real_post(runner, input)
        if isinstance(input, Prepared):
            runner.stop("not needed")

    async def put_record(store, alloc_id, record):
        if record.phase == AllocPhase.KILLING:
            raise sqlite3.OperationalError("database or disk is full")
        await real_put(store, alloc_id, record)

    monkeypatch.setattr(AllocRunner, "post", post)
    monkeypatch.setattr(NodeStore, "put_record", put_record)
    server = Server()
    async with running(data_dir, server):
        ended = await server.status(server.place(JOB), ClientStatus.COMPLETE)
        assert not ended.task_states["web"].started_at_ns


async def test_after_a_reboot_what_ran_starts_again_without_a_server(data_dir):
    server = Server()
    agent = make_agent(data_dir, server)
    await agent.start()
    await agent.ready.wait()
    job = make_job(restart_policy=RestartPolicy(attempts=0))
    alloc_id = server.place(job)
    await server.status(alloc_id, ClientStatus.RUNNING)
    await agent.stop(kill_tasks=False)
    (data_dir / "client" / "boot_id").write_text("another boot\n")
    server.away = True
    agent = make_agent(data_dir, server, raw_exec=False)
    forgetful(agent)
    await agent.start()
    try:
        task = agent.runners[alloc_id].core.tasks["web"]
        await until(lambda: task.record.phase == "running" and task.record.attempt == 2)
        assert task.record.window.count == 0
        texts = [event.display_message for event in task.record.state.events]
        assert any("machine was restarted" in text for text in texts)
    finally:
        await agent.stop(kill_tasks=True)


def forgetful(agent):
    """The agent's mock driver has lost all tasks, as a machine that was restarted has."""
    from plugins.driver import TaskNotFound

    kind = agent._driver_kinds["mock_driver"]

    class Forgetful(kind):
        async def recover(self, handle):
            raise TaskNotFound("gone")

    agent._driver_kinds = {"mock_driver": Forgetful}


async def test_without_a_reboot_a_lost_task_counts_as_failed(data_dir):
    server = Server()
    agent = make_agent(data_dir, server)
    await agent.start()
    await agent.ready.wait()
    alloc_id = server.place(make_job(restart_policy=RestartPolicy(attempts=0)))
    await server.status(alloc_id, ClientStatus.RUNNING)
    await agent.stop(kill_tasks=False)
    agent = make_agent(data_dir, server)
    forgetful(agent)
    await agent.start()
    try:
        found = await server.status(alloc_id, ClientStatus.FAILED)
        [end] = [e for e in found.task_states["web"].events if e.type == EventType.TERMINATED]
        assert "exit status unknown" in end.display_message
    finally:
        await agent.stop(kill_tasks=True)


@pytest.mark.parametrize("after_steps", [0, 1, 2, 3, 5, 8, 13, 30, 60])
async def test_a_start_that_is_broken_off_leaves_nothing(data_dir, after_steps):
    import threading

    server = Server()
    agent = make_agent(data_dir, server)
    starting = asyncio.create_task(agent.start())
    for _ in range(after_steps):
        await asyncio.sleep(0.001)
    starting.cancel()
    await asyncio.wait([starting])
    await agent.stop(kill_tasks=True)
    assert not [thread.name for thread in threading.enumerate() if thread.name.startswith("encamp")]
    async with running(data_dir, server):
        pass


async def test_a_done_allocation_is_kept_over_a_restart(data_dir):
    server = Server()
    agent = make_agent(data_dir, server)
    await agent.start()
    await agent.ready.wait()
    alloc_id = server.place(make_job(make_task(config={}), type=JobType.BATCH))
    await server.status(alloc_id, ClientStatus.COMPLETE)
    await agent.stop(kill_tasks=False)
    server.reports.clear()
    async with running(data_dir, server) as agent:
        assert agent.runners[alloc_id].core.record.phase == AllocPhase.DONE
        await until(lambda: server.reports)
        assert server.reports[-1].client_status == ClientStatus.COMPLETE
        assert (Path(data_dir) / "alloc" / alloc_id / "alloc" / "logs").is_dir()


async def test_the_servers_are_known_again_after_a_restart_without_any_of_them(data_dir):
    server, heard = Server(), []
    server.servers = ("10.0.0.1:4647", "10.0.0.2:4647")
    agent = make_agent(data_dir, server, on_servers=heard.append)
    await agent.start()
    await until(lambda: heard and heard[-1] == server.servers, "the node to hear of them")
    await until(lambda: in_state(data_dir, "SELECT * FROM servers"), "them to be stored")
    await agent.stop(kill_tasks=False)
    server.away = True
    heard.clear()
    again = make_agent(data_dir, server, on_servers=heard.append)
    await again.start()
    assert heard == [("10.0.0.1:4647", "10.0.0.2:4647")]
    await again.stop(kill_tasks=False)


def in_state(data_dir, statement):
    with closing(sqlite3.connect(data_dir / "client" / "state.db")) as connection, connection:
        return connection.execute(statement).fetchall()


async def test_a_node_can_do_without_the_addresses_of_an_older_or_damaged_file(tmp_path):
    path = tmp_path / "state.db"
    for damage in ("DROP TABLE servers", "UPDATE servers SET crc = 0"):
        store = NodeStore(path)
        store.open()
        await store.put_servers(("10.0.0.1:4647",))
        assert await store.load_servers() == ("10.0.0.1:4647",)
        store.close()
        with closing(sqlite3.connect(path)) as connection:
            connection.execute(damage)
            connection.commit()
        again = NodeStore(path)
        again.open()
        assert await again.load_servers() == () and await again.load() == []
        again.close()


@pytest.mark.parametrize("away_s", [30, 300, -30])
async def test_what_had_to_stop_while_the_machine_was_down_does_not_start_again(data_dir, away_s):
    """The servers run it elsewhere by then. -30: the wall clock has gone back, so nobody knows how long it was."""
    server = Server()
    agent = make_agent(data_dir, server)
    await agent.start()
    await agent.ready.wait()
    alloc_id = server.place(make_job(disconnect=DisconnectStrategy(stop_on_client_after_ns=100 * SECOND)))
    await server.status(alloc_id, ClientStatus.RUNNING)
    await until(lambda: in_state(data_dir, "SELECT * FROM servers WHERE id = 'contact'"), "it to be stored")
    await agent.stop(kill_tasks=False)
    store = NodeStore(data_dir / "client" / "state.db")
    store.open()
    heard = await store.load_contact()
    await store.put_contact(msgspec.structs.replace(heard, wall_ns=heard.wall_ns - away_s * SECOND))
    store.close()
    (data_dir / "client" / "boot_id").write_text("another boot\n")
    server.away = True
    agent = make_agent(data_dir, server)
    forgetful(agent)
    await agent.start()
    try:
        runner = agent.runners[alloc_id]
        task = runner.core.tasks["web"]
        if away_s == 30:
            await until(lambda: task.record.phase == "running" and task.record.attempt == 2)
        else:
            await until(runner.done.is_set)
            assert task.record.attempt == 1, "it was not started again"
    finally:
        await agent.stop(kill_tasks=True)


def test_the_agents_own_restart_is_measured_by_the_nodes_clock():
    before, now = Contact(node_ns=5 * SECOND, wall_ns=900 * SECOND), Contact(node_ns=8 * SECOND, wall_ns=0)
    assert passed_s(before, now, rebooted=False) == 3


async def test_a_row_that_a_full_disk_refused_is_written_later(data_dir, monkeypatch):
    monkeypatch.setattr("daemon.node.store._RETRY_S", 0.01)
    async with running(data_dir, Server()) as agent:
        store, refused = agent._store, []

        async def refuse(statements):
            refused.append(statements)
            raise sqlite3.OperationalError("database or disk is full")

        with monkeypatch.context() as full:
            full.setattr(store, "_write", refuse)
            for version in ("1", "2"):
                with pytest.raises(sqlite3.Error):
                    await store.put_vault_versions({"default": version})
            await until(lambda: len(refused) > 3)
        await until(lambda: not store._unwritten)
        assert await store.load_vault_versions() == {"default": "2"}


async def test_a_start_waits_for_the_record_and_then_fails(data_dir, monkeypatch):
    async def put_record(*_):
        raise sqlite3.OperationalError("database or disk is full")

    monkeypatch.setattr(task_runner, "SPACE_WAIT_S", 0.05)
    monkeypatch.setattr(NodeStore, "put_record", put_record)
    server = Server()
    async with running(data_dir, server):
        failed = await server.status(
            server.place(make_job(restart_policy=RestartPolicy(attempts=0))), "failed"
        )
        assert not failed.task_states["web"].started_at_ns and "cannot be written" in str(failed.task_states)
        monkeypatch.undo()


@pytest.mark.planted_errors
@pytest.mark.parametrize(("owner", "method"), [(AllocRunner, "_store"), (task_runner.TaskRunner, "_stop")])
async def test_a_runner_goes_on_after_an_internal_error(data_dir, monkeypatch, owner, method):
    real = getattr(owner, method)

    async def fail_once(*_):
        monkeypatch.setattr(owner, method, real)
        raise KeyError("unforeseen")

    server = Server()
    async with running(data_dir, server):
        alloc_id = server.place(JOB)
        await server.status(alloc_id, ClientStatus.RUNNING)
        monkeypatch.setattr(owner, method, fail_once)
        server.stop(alloc_id)
        ended = await server.status(alloc_id, ClientStatus.COMPLETE)
        assert "Internal error (KeyError)" in str(ended.task_states["web"].events)


@pytest.mark.parametrize("is_end_reported", [True, False])
async def test_a_job_whose_end_was_not_stored_runs_again_only_if_no_server_knows_it(
    data_dir, monkeypatch, is_end_reported
):
    put_record, start, attempts = NodeStore.put_record, task_runner.TaskRunner._try_start, []

    async def full_after_the_start(store, alloc_id, record):
        if "Terminated" in str(record):
            raise sqlite3.OperationalError("database or disk is full")
        await put_record(store, alloc_id, record)

    async def counted(runner, attempt, resumes):
        attempts.append(attempt)
        return await start(runner, attempt, resumes)

    monkeypatch.setattr(task_runner.TaskRunner, "_try_start", counted)
    monkeypatch.setattr(NodeStore, "put_record", full_after_the_start)
    server = Server()
    async with running(data_dir, server) as agent:
        alloc_id = server.place(make_job(make_task(config={"run_for": "1h"}), type=JobType.BATCH))
        before = await server.status(alloc_id, "running")
        agent.runners[alloc_id].post(ForTask(task="web", input=Exited(attempt=1, result=ExitResult())))
        await server.status(alloc_id, "complete")
        await agent.stop(kill_tasks=False)
    monkeypatch.setattr(NodeStore, "put_record", put_record)
    # the mock driver would restore the destroyed task from its handle
    monkeypatch.setattr(RemoteDriver, "recover", AsyncMock(side_effect=TaskNotFound("no such task")))
    if not is_end_reported:
        server.allocs[alloc_id] = before
    # real servers ignore reports about an allocation that has ended
    server.away = server.refuse_reports = True
    async with running(data_dir, server) as agent:
        runner = agent.runners[alloc_id]
        await until(lambda: runner.core.tasks["web"].record.attempt == 2)
        server.away = False
        await until(lambda: runner.done.is_set() or len(attempts) > 1)
        server.refuse_reports = False
    assert attempts == ([1] if is_end_reported else [1, 2])


@pytest.mark.parametrize("cleanup", ["0s", "1h"])
async def test_a_purge_that_the_node_has_missed_runs_the_cleanup_for_a_limited_time(
    data_dir, monkeypatch, cleanup
):
    if cleanup == "1h":
        monkeypatch.setattr(allocations, "FORGOTTEN_GRACE_S", 0.05)
    after = make_task("after", config={"run_for": cleanup}, lifecycle=Lifecycle(hook="poststop"))
    server = Server()
    async with running(data_dir, server) as agent:
        alloc_id = server.place(make_job(make_task(), after))
        await server.status(alloc_id, "running")
        core = agent.runners[alloc_id].core
        server.forget(alloc_id)
        await until(lambda: alloc_id not in agent.runners)
    assert core.record.forced if cleanup == "1h" else core.tasks["after"].has_started


async def test_a_node_that_runs_more_than_its_limit_keeps_the_latest_ended_allocations(data_dir):
    server = Server()
    limits = {"gc_max_allocs": 4, "gc_disk_usage_threshold": 100, "gc_inode_usage_threshold": 100}
    async with running(data_dir, server, **limits) as agent:
        live, ended = [server.place(make_job(make_task())) for _ in range(5)], []
        for _ in range(3):
            ended.append(server.place(make_job(make_task(config={}), type=JobType.BATCH, job_id="short")))
            await server.status(ended[-1], ClientStatus.COMPLETE)
            await until(lambda: agent.runners[ended[-1]].done.is_set() and agent._reporter.is_told(ended[-1]))
        await agent._collector.collect_needed()
        assert set(agent.runners) == {*live, *ended[1:]}


async def test_a_driver_host_that_was_never_started_closes_its_loop():
    host = DriverHost()
    await host.stop()
    assert host.loop.is_closed()


async def test_the_record_of_an_old_agent_is_read_in_todays_form(tmp_path):
    paused = Round(tasks=("a",), reason="It is paused for a backup, move or restore of its volume")
    tasks = {
        "a": TaskRecord(phase=Phase.ENDING, after=After.LAUNCH, state=TaskState(started_at_ns=7)),
        "b": TaskRecord(),
    }
    store = NodeStore(tmp_path / "state.db")
    store.open()
    await store.put_alloc(alloc(), JOB, AllocRecord(tasks=tasks, restart=paused))
    [stored] = await store.load()
    store.close()
    assert (stored.record.begun_ns, stored.record.restart.stop_reason) == (7, "volume")
    assert [task.after for task in stored.record.tasks.values()] == ["backoff", ""]
