"""Invariant 6: whoever of agent and supervisor is killed, no task is lost or doubled and no byte falls."""

import asyncio
import contextlib
import fcntl
import functools
import os
import signal
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from plugins.kit import eventually
from plugins.supervisor.adopt import settle_lost
from plugins.supervisor.client import SupervisorClient
from plugins.supervisor.kernel import all_stats, read_stat
from plugins.supervisor.protocol import PIPE_BYTES
from plugins.supervisor.records import Records
from plugins.supervisor.task import exit_of
from plugins.supervisor.types import SupervisorUnavailable, key_of
from tests import ROOT
from tests.support.supervisorkit import (
    assert_nothing_left,
    cgroups_of,
    is_dead,
    log_of,
    only_supervisor,
    processes_of,
    reconnected,
    spec_of,
    supervised,
    witness_of,
)

ROOT_DIR = str(ROOT)
#: writes numbered lines as fast as it can, in big and small writes.
WRITER = """
import sys
for number in range({count}):
    sys.stdout.write(f"line {{number}}\\n")
    if number % 7 == 0:
        sys.stdout.flush()
"""


def writer(count: int) -> list[str]:
    return [sys.executable, "-S", "-c", WRITER.format(count=count)]


@pytest.mark.thorough
async def test_killed_supervisor_loses_no_byte(tmp_path):
    async with supervised(tmp_path) as client:
        count = 3_000_000
        await client.start(spec_of(tmp_path, "w", "", argv=writer(count)))
        kills = 0
        waiting = asyncio.ensure_future(client.wait("w"))
        while not waiting.done() and kills < 12:
            pid = client.pid
            os.kill(pid, signal.SIGKILL)
            kills += 1
            await reconnected(client, pid)
            await asyncio.wait([waiting], timeout=0.05)
        result = await waiting
        assert (result.exit_code, result.signal, result.error) == (0, 0, "")
        expected = b"".join(b"line %d\n" % number for number in range(count))
        await eventually(lambda: len(log_of(tmp_path, "w")) >= len(expected), "all is logged")
        assert log_of(tmp_path, "w") == expected
        assert kills >= 3


@pytest.mark.parametrize("attached", ["at start", "later"])
async def test_last_output_of_a_task_that_ends_without_supervisor(tmp_path, attached):
    """It ends while no supervisor is there: its output waits in the spare pipe ends, its status in the agent."""
    gate = tmp_path / "gate"
    spec = spec_of(tmp_path, "w", f"while [ ! -e {gate} ]; do sleep 0.01; done; echo farewell; exit 5")
    if attached == "later":
        first = await SupervisorClient.ensure(tmp_path / "sup")
        await first.start(spec)
        await first.close()
    async with supervised(tmp_path) as client:
        info = await client.recover("w") if attached == "later" else await client.start(spec)
        pid = client.pid
        client._keeper._main.cancel()  # the agent is slow: it does not notice for a while
        os.kill(pid, signal.SIGKILL)
        await is_dead(pid)
        gate.touch()
        await is_dead(info.pid)
        client._keeper._main = asyncio.create_task(client._keeper._keep())
        result = await asyncio.wait_for(client.wait("w"), 20)
        assert (result.exit_code, result.error) == (5, "")
        await eventually(lambda: log_of(tmp_path, "w") == b"farewell\n", "the farewell is logged")


@pytest.mark.parametrize("cgroup", [True, False])
@pytest.mark.sampled
async def test_adopted_task_is_stopped_wholly(tmp_path, cgroup):
    async with supervised(tmp_path) as client:
        script = "(setsid sh -c 'sleep 3000 & sleep 3000' &) ; sleep 3000 & sleep 3000"
        info = await client.start(spec_of(tmp_path, "w", script, cgroup=cgroup))
        await eventually(lambda: len(processes_of(tmp_path)) >= 6, "all are there")
        family = processes_of(tmp_path)
        pid, witness = client.pid, witness_of(client)
        os.kill(pid, signal.SIGKILL)
        await reconnected(client, pid)
        assert read_stat(info.pid).ppid == witness != witness_of(client)
        await client.stop("w", signal.SIGTERM, 5)
        assert (await client.wait("w")).signal == signal.SIGTERM
        await eventually(lambda: only_supervisor(tmp_path, client), "only the supervisor is left")
        # whoever inherited the family has reaped it
        await eventually(lambda: not zombies(family), "no zombies")


class LostTask:
    """What `settle_lost` asks of a task whose main process is gone."""

    state = "lost"
    key = "key"
    report_timer: object = None

    def __init__(self, root: Path, parent: int, gone: int) -> None:
        self.records = Records(str(root))
        self.main = (gone, 1)
        self.record = {"parent": parent}
        self.loop = self
        self.ended: list[object] = []

    def later(self, _delay_s: float, callback: Callable[[], None]) -> object:
        return callback

    def finish(self, result: object) -> None:
        self.ended.append(result)


@pytest.mark.parametrize(
    ("parent", "clients", "waits_long"),
    [
        ("client", {"client"}, True),
        # the old supervisor, which was still dying when its task was adopted: a client may have inherited it
        ("dead", {"client"}, True),
        ("dead", set(), False),
        # somebody else's child, or one that was gone already when it was adopted
        ("alive", {"client"}, False),
        ("nobody", {"client"}, False),
    ],
)
def test_a_task_that_was_reaped_before_we_looked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, parent: str, clients: set[str], waits_long: bool
) -> None:
    now_s = 100.0
    monkeypatch.setattr("plugins.supervisor.adopt.time.monotonic", lambda: now_s)
    done = subprocess.Popen(["/bin/true"])
    done.wait()
    pids = {"client": os.getpid(), "dead": done.pid, "alive": 1, "nobody": 0}
    task: Any = LostTask(tmp_path, pids[parent], done.pid)
    reaper = settle_lost(task, {pids[client] for client in clients})
    assert reaper == (os.getpid() if parent == "client" else 0)
    assert not task.ended, "a witness may be about to say it"
    now_s += 2
    task.report_timer()
    assert bool(task.ended) == (not waits_long)
    (tmp_path / "tasks/key").mkdir()
    task.records.save_end("key", done.pid, 1, os.CLD_EXITED, 7)
    task.report_timer()
    assert waits_long == (task.ended == [exit_of(os.CLD_EXITED, 7)])


AGENT = """
import asyncio, sys, msgspec
from pathlib import Path
from plugins.supervisor.client import SupervisorClient
from plugins.supervisor.types import ProcessSpec

async def main():
    root = Path(sys.argv[1])
    client = await SupervisorClient.ensure(root / "sup")
    await client.start(msgspec.json.decode(Path(sys.argv[2]).read_bytes(), type=ProcessSpec))
    print(client.pid, flush=True)
    await asyncio.Event().wait()

asyncio.run(main())
"""


def zombies(family: list[int]) -> list[int]:
    """Those of a family that are dead and not reaped; what other tests left to this process is not its affair."""
    return [stat.pid for stat in all_stats() if stat.pid in family and stat.state == "Z"]


#: what init is on a real machine: the last subreaper, which reaps and tells nobody.
INIT = """
import os, subprocess, sys, signal
from plugins.syscalls import become_subreaper
become_subreaper()
agent = subprocess.Popen([sys.executable, "-c", *sys.argv[1:]])
print(agent.pid, flush=True)
while True:
    try:
        os.waitpid(-1, 0)
    except ChildProcessError:
        signal.pause()
"""


@contextlib.asynccontextmanager
async def agent_below_init(root, script):
    """Yields (agent's pid, supervisor's pid) of an agent that this process is not the reaper of."""
    init = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        INIT,
        AGENT,
        str(root),
        spec_file(root, script),
        cwd=ROOT_DIR,
        stdout=asyncio.subprocess.PIPE,
        env={**os.environ, "PYTHONPATH": ROOT_DIR + ":" + os.environ.get("PYTHONPATH", "")},
        start_new_session=True,
    )
    try:
        pids = [int(await asyncio.wait_for(init.stdout.readline(), 120)) for _ in range(2)]
        yield tuple(pids)
    finally:
        # the agent too: `wait` would not return while it has the pipe open
        os.killpg(init.pid, signal.SIGKILL)
        await init.wait()


def spec_file(root, script):
    """The task of an AGENT, which would otherwise have to import pytest and the tests' helpers."""
    path = root / "task.json"
    path.write_bytes(msgspec.json.encode(spec_of(root, "w", script)))
    return path


async def start_agent(root, script):
    agent = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        AGENT,
        str(root),
        spec_file(root, script),
        cwd=ROOT_DIR,
        stdout=asyncio.subprocess.PIPE,
        env={**os.environ, "PYTHONPATH": ROOT_DIR + ":" + os.environ.get("PYTHONPATH", "")},
    )
    return agent, int(await asyncio.wait_for(agent.stdout.readline(), 120))


async def kill_agent(agent):
    agent.kill()
    await agent.wait()


async def test_killed_agent_leaves_its_tasks_and_finds_them_again(tmp_path):
    agent, supervisor = await start_agent(
        tmp_path, "trap 'exit 42' TERM; echo up; while :; do sleep 0.02; done"
    )
    await kill_agent(agent)
    assert read_stat(supervisor).state != "Z"
    async with supervised(tmp_path) as client:
        assert client.pid == supervisor
        assert (await client.recover("w")).state == "running"
        await eventually(lambda: log_of(tmp_path, "w") == b"up\n", "its output is pumped")
        await client.stop("w", signal.SIGTERM, 10)
        assert (await client.wait("w")).exit_code == 42


async def test_task_that_ended_while_the_agent_was_dead(tmp_path):
    agent, _ = await start_agent(
        tmp_path, f"while [ ! -e {tmp_path}/gate ]; do sleep 0.01; done; echo bye; exit 9"
    )
    await kill_agent(agent)
    (tmp_path / "gate").touch()
    await eventually(lambda: log_of(tmp_path, "w") == b"bye\n", "it ends")
    async with supervised(tmp_path) as client:
        assert (await client.wait("w")).exit_code == 9


async def kill_both(agent, supervisor, *, witness):
    """Kill agent and supervisor at once, and the witness too where that is wanted."""
    os.kill(supervisor, signal.SIGSTOP)  # so that the dying agent cannot replace it
    if witness:
        os.kill(read_stat(supervisor).ppid, signal.SIGKILL)
    os.kill(agent, signal.SIGKILL)
    await is_dead(agent)
    os.kill(supervisor, signal.SIGKILL)
    await is_dead(supervisor)


async def test_an_end_is_known_though_first_the_supervisor_and_then_the_agent_was_restarted(tmp_path):
    gate = tmp_path / "gate"
    script = f"while [ ! -e {gate} ]; do sleep 0.01; done; exit 4"
    async with agent_below_init(tmp_path, script) as (agent, supervisor):
        # or it would start a supervisor, too, which could come up after the end of this test
        os.kill(agent, signal.SIGSTOP)
        os.kill(supervisor, signal.SIGKILL)
        await is_dead(supervisor)
        other = await SupervisorClient.ensure(tmp_path / "sup")
        assert other.pid != supervisor and (await other.recover("w")).state == "running"
        await other.close()
        os.kill(agent, signal.SIGKILL)
        await is_dead(agent)
        gate.touch()
        async with supervised(tmp_path) as client:
            assert (await asyncio.wait_for(client.wait("w"), 15)).exit_code == 4


@pytest.mark.parametrize("witness", [True, False])
async def test_both_killed_is_said(tmp_path, witness):
    """A running task is taken back; its end is known from the witness, unless that was killed too."""
    wait = "while [ ! -e {0}/{1} ]; do sleep 0.01; done;"
    script = (
        wait.format(tmp_path, "alone")
        + f"echo alone; touch {tmp_path}/wrote;"
        + wait.format(tmp_path, "gate")
    )
    async with agent_below_init(tmp_path, script + "echo on") as pids:
        await kill_both(*pids, witness=not witness)
        (tmp_path / "alone").touch()
        await eventually((tmp_path / "wrote").exists, "the task writes while nobody reads, and lives")
        async with supervised(tmp_path) as client:
            assert (await client.recover("w")).state == "running"
            (tmp_path / "gate").touch()
            result = await asyncio.wait_for(client.wait("w"), 15)
            assert result.successful if witness else "unknown" in result.error
            await eventually(
                lambda: log_of(tmp_path, "w") == b"alone\non\n", "the task held its own pipe open"
            )


@pytest.mark.thorough
async def test_ended_while_both_were_dead(tmp_path):
    # without `exec`, the shell could fork after the processes were listed
    async with agent_below_init(tmp_path, "exec sleep 1000") as pids:
        await kill_both(*pids, witness=True)
        for pid in processes_of(tmp_path):
            os.kill(pid, signal.SIGKILL)
        await eventually(lambda: not processes_of(tmp_path), "everything is dead")
        async with supervised(tmp_path) as client:
            assert "unknown" in (await asyncio.wait_for(client.wait("w"), 15)).error


@pytest.mark.parametrize("cgroup", [True, False])
@pytest.mark.thorough
async def test_a_moved_directory_leaves_nothing_running(tmp_path, cgroup):
    """Whoever begins anew at the same place ends what nobody can reach any more, and nothing else."""
    near = tmp_path / "near"
    near.mkdir()
    neighbour = await SupervisorClient.ensure(near / "sup")
    await neighbour.start(spec_of(near, "n", "sleep 3000", cgroup=False))
    agent, supervisor = await start_agent(tmp_path, "(setsid sh -c 'sleep 3000 & sleep 3000' &) ; sleep 3000")
    await eventually(
        lambda: len(processes_of(tmp_path)) >= 5, "supervisor, witness, and all that the task starts"
    )
    await kill_agent(agent)
    witness = read_stat(supervisor).ppid
    family = processes_of(tmp_path)
    assert {supervisor, witness} <= set(family)
    (tmp_path / "sup").rename(tmp_path / "away")
    async with supervised(tmp_path) as client:
        assert await client.list() == []
        for pid in family:
            await is_dead(pid)
        await client.start(spec_of(tmp_path, "w", "sleep 3000", cgroup=cgroup))
        os.kill(client.pid, signal.SIGKILL)
        await reconnected(client, client.pid)
        assert (await client.recover("w")).state == "running", "a crash is no move"
    assert (await neighbour.recover("n")).state == "running"
    await neighbour.shutdown(force=True)


@pytest.mark.thorough
async def test_upgrade_in_place_keeps_everything(tmp_path):
    async with supervised(tmp_path) as client:
        count = 300_000
        info = await client.start(spec_of(tmp_path, "w", "", argv=writer(count)))
        waiting = asyncio.ensure_future(client.wait("w"))
        pid = client.pid
        for _ in range(3):
            await client.upgrade()
            assert (await client.list())[0].pid == info.pid
        assert client.pid == pid
        assert (await waiting).exit_code == 0
        expected = b"".join(b"line %d\n" % number for number in range(count))
        await eventually(lambda: len(log_of(tmp_path, "w")) >= len(expected), "all is logged")
        assert log_of(tmp_path, "w") == expected


def unread(root, task_id):
    """Bytes that wait in a task's stdout FIFO."""
    fd = os.open(root / "sup/tasks" / key_of(task_id) / "stdout", os.O_RDONLY | os.O_NONBLOCK)
    try:
        return struct.unpack("i", fcntl.ioctl(fd, termios.FIONREAD, b"\0" * 4))[0]
    finally:
        os.close(fd)


@pytest.mark.thorough
async def test_frozen_supervisor_is_bounded(tmp_path, monkeypatch):
    """Writers block after a known amount, requests fail at their deadline in words, late requests are not done."""
    async with supervised(tmp_path) as client:
        await client.start(spec_of(tmp_path, "w", "", argv=writer(1_000_000)))
        # only while it is frozen: on a busy machine, other requests take longer too
        monkeypatch.setattr("plugins.supervisor.keeper.REQUEST_S", 0.5)
        os.kill(client.pid, signal.SIGSTOP)
        try:
            began = time.monotonic()
            with pytest.raises(SupervisorUnavailable, match="kill -CONT") as caught:
                late = msgspec.to_builtins(spec_of(tmp_path, "late", "sleep 1000"))
                await client._keeper.call("start", 0.5, key=key_of("late"), spec=late)
            assert caught.value.recoverable and time.monotonic() - began < 5
            assert read_stat(int((tmp_path / "sup/supervisor.lock").read_text())).state == "T"
            await eventually(lambda: unread(tmp_path, "w"), "the task has written")
            assert 0 < unread(tmp_path, "w") <= PIPE_BYTES, "the documented bound"
        finally:
            monkeypatch.undo()
            os.kill(client.pid, signal.SIGCONT)
        assert (await asyncio.wait_for(client.wait("w"), 60)).exit_code == 0
        assert [info.id for info in await client.list()] == ["w"], (
            "a request past its deadline was carried out"
        )


@pytest.mark.thorough
async def test_a_hung_supervisor_is_replaced_and_its_tasks_continue(tmp_path, monkeypatch):
    monkeypatch.setattr("plugins.helpers.watchdog.SAMPLE_S", 0.1)
    async with supervised(tmp_path) as client:
        task = await client.start(spec_of(tmp_path, "t", "sleep 1000"))
        hung = client.pid
        os.kill(hung, signal.SIGSTOP)
        found = await client.recover("t")
        assert client.pid != hung and (found.pid, found.exit) == (task.pid, None)


async def test_a_frozen_supervisor_at_start_is_named(tmp_path, monkeypatch):
    async with supervised(tmp_path) as client:
        monkeypatch.setattr("plugins.supervisor.keeper.CONNECT_S", 0.5)
        os.kill(client.pid, signal.SIGSTOP)
        try:
            with pytest.raises(SupervisorUnavailable, match=f"pid {client.pid}.*stopped"):
                await SupervisorClient.ensure(tmp_path / "sup")
        finally:
            monkeypatch.undo()
            os.kill(client.pid, signal.SIGCONT)


@pytest.mark.thorough
async def test_kill_right_after_start_is_never_two(tmp_path):
    """SIGKILL around a start: the repeated request finds the first process, or none ran."""
    async with supervised(tmp_path) as client:
        for turn in range(8):
            starting = asyncio.ensure_future(
                client.start(spec_of(tmp_path, f"t{turn}", "echo once; sleep 1000"))
            )
            # sleep: chooses the moment of the kill
            await asyncio.sleep(0.001 * turn)
            pid = client.pid
            os.kill(pid, signal.SIGKILL)
            await starting
            await reconnected(client, pid)
            info = await client.recover(f"t{turn}")
            if info.state == "running":
                await eventually(functools.partial(log_of, tmp_path, f"t{turn}"), "it wrote")
                assert log_of(tmp_path, f"t{turn}") == b"once\n"
            else:
                # the first process was never released; that is told as a failed task, not run twice
                assert not (await client.wait(f"t{turn}")).successful
            await client.destroy(f"t{turn}")


async def test_shutdown_leaves_nothing(tmp_path):
    client = await SupervisorClient.ensure(tmp_path / "sup")
    await client.start(spec_of(tmp_path, "w", "sleep 1000 & setsid sleep 1000"))
    with pytest.raises(Exception, match="1 tasks run"):
        await client.shutdown()
    await client.destroy("w")
    await client.shutdown()
    await assert_nothing_left(tmp_path)


async def test_forced_shutdown_leaves_nothing_but_the_statuses(tmp_path):
    client = await SupervisorClient.ensure(tmp_path / "sup")
    await client.start(spec_of(tmp_path, "w", "sleep 1000 & setsid sleep 1000"))
    await client.shutdown(force=True)
    assert processes_of(tmp_path) == [] and cgroups_of(tmp_path) == []
    async with supervised(tmp_path) as client:
        assert (await client.wait("w")).signal == signal.SIGKILL


@pytest.mark.parametrize("forked", [False, True])
async def test_a_stale_record_harms_nobody(tmp_path, forked):
    """A record of an earlier boot, or of a start that never forked; its number is now somebody else's."""
    (tmp_path / "logs").mkdir()
    bystander = await asyncio.create_subprocess_exec("/bin/sleep", "1000", start_new_session=True)
    key = key_of("w")
    directory = tmp_path / "sup/tasks" / key
    directory.mkdir(parents=True)
    spec = msgspec.to_builtins(spec_of(tmp_path, "w", "true", cgroup=False))
    identity = {"pid": bystander.pid, "start": 1, "boot": "an-earlier-boot"} if forked else {}
    record = {"id": "w", "key": key, "spec": spec, "state": "running" if forked else "starting", **identity}
    (directory / "task.json").write_bytes(msgspec.json.encode(record))
    try:
        async with supervised(tmp_path) as client:
            if forked:
                assert "unknown" in (await asyncio.wait_for(client.wait("w"), 10)).error
                await client.stop("w", signal.SIGTERM, 0)
            else:
                assert await client.list() == []
            await client.destroy("w")
            assert bystander.returncode is None
            assert read_stat(bystander.pid).state != "Z"
    finally:
        bystander.kill()
        await bystander.wait()


async def test_damaged_records_are_passed_over(tmp_path):
    for number, text in enumerate((b"", b"{", b"[]", b'{"id": 1}', b"\xff\xfe")):
        directory = tmp_path / "sup/tasks" / f"{number:024x}"
        directory.mkdir(parents=True)
        (directory / "task.json").write_bytes(text)
    (tmp_path / "sup/tasks/stray").touch()
    async with supervised(tmp_path) as client:
        assert await client.list() == []
        await client.start(spec_of(tmp_path, "w", "exit 3"))
        assert (await client.wait("w")).exit_code == 3


async def test_stopping_or_recovering_a_task_does_not_list_the_others(tmp_path, monkeypatch):
    async with supervised(tmp_path) as client:
        for name in "abc":
            await client.start(spec_of(tmp_path, name, "exec sleep 60"))
        call, listed = client._keeper.call, set()

        async def noting(*args, **fields):
            answer = await call(*args, **fields)
            listed.update(each["id"] for each in answer.get("tasks", ()))
            return answer

        monkeypatch.setattr(client._keeper, "call", noting)
        await client.stop("b", signal.SIGTERM, 10)
        assert (await client.recover("b")).state == "exited" and listed == {"b"}
        assert len(await client.list()) == 3
