"""What the supervisor does with ordinary tasks: start, streams, limits, users, commands, lists."""

import asyncio
import os
import resource
import signal
import subprocess
import sys
import threading
import time
import weakref
from pathlib import Path

import psutil
import pytest

from plugins import openfiles
from plugins.driver import DriverError, TaskNotFound
from plugins.kit import ScriptedIO, eventually
from plugins.supervisor import keeper, launch, protocol
from plugins.supervisor.client import SupervisorClient
from plugins.supervisor.kernel import open_process, read_stat
from plugins.supervisor.loop import Loop
from plugins.supervisor.records import Records
from plugins.supervisor.streams import run_command
from plugins.supervisor.task import Task
from plugins.supervisor.types import CommandSpec, LogTarget, StartFailed
from tests.support.supervisorkit import (
    cgroups_of,
    descriptors,
    log_of,
    only_supervisor,
    processes_of,
    reconnected,
    spec_of,
    supervised,
    witness_of,
)


async def test_small_and_alone(tmp_path):
    """One process per directory, small, with an own session, a 0600 socket in a 0700 directory."""
    async with supervised(tmp_path) as client:
        with open(f"/proc/{client.pid}/status") as file:
            status = dict(line.split(":", 1) for line in file)
        assert int(status["VmRSS"].split()[0]) < 20_000, "the supervisor must stay small"
        assert read_stat(client.pid).session == client.pid
        assert oct((tmp_path / "sup/supervisor.sock").stat().st_mode & 0o777) == "0o600"
        assert oct((tmp_path / "sup").stat().st_mode & 0o777) == "0o700"
        other = await SupervisorClient.ensure(tmp_path / "sup")
        assert other.pid == client.pid
        await other.close()
        rc = await asyncio.to_thread(
            subprocess.run,
            [sys.executable, "-m", "plugins.supervisor", "--dir", str(tmp_path / "sup")],
            timeout=20,
            check=False,
            env={**os.environ, "PYTHONPATH": os.path.dirname(os.path.dirname(launch.__file__)) + "/.."},
        )
        assert rc.returncode == 75, "a second one must leave"


@pytest.mark.parametrize("cgroup", [True, False])
async def test_two_directories_never_share(tmp_path, cgroup):
    (tmp_path / "b").mkdir()
    async with supervised(tmp_path) as one, supervised(tmp_path / "b") as two:
        assert one.pid != two.pid and one.cgroup_parent != two.cgroup_parent
        await one.start(spec_of(tmp_path, "same", "sleep 1000", cgroup=cgroup))
        await two.start(spec_of(tmp_path / "b", "same", "sleep 1000", cgroup=cgroup))
        await two.destroy("same")
        assert (await one.recover("same")).state == "running"


async def test_a_long_path(tmp_path):
    """A socket's path may have 107 bytes; a data directory may have more."""
    deep = tmp_path / ("d" * 100) / ("e" * 100)
    deep.mkdir(parents=True)
    async with supervised(deep) as client:
        await client.start(spec_of(deep, "w", "exit 4"))
        assert (await client.wait("w")).exit_code == 4


@pytest.mark.parametrize(
    ("changes", "stage", "words"),
    [
        ({"argv": ["/no/such/program"]}, "exec", "No such file"),
        ({"argv": ["/etc/passwd"]}, "exec", "Permission denied"),
        ({"cwd": "/no/such/dir"}, "work_dir", "No such file"),
        ({"join": ["/no/such/group"]}, "cgroup", "No such file"),
        ({"oom_score_adj": 5000}, "oom_score_adj", "Invalid argument"),
        ({"logs": LogTarget(dir="/no/such/dir", name="x")}, "prepare", "No such file"),
    ],
)
async def test_a_start_that_fails_says_where(tmp_path, changes, stage, words):
    async with supervised(tmp_path) as client:
        before = descriptors()
        with pytest.raises(StartFailed, match=words) as caught:
            await client.start(spec_of(tmp_path, "w", "sleep 1000", **changes))
        assert caught.value.stage == stage
        assert await client.list() == [] and cgroups_of(tmp_path) == []
        assert os.listdir(tmp_path / "sup/tasks") == []
        assert not descriptors() - before
        # the id is free again
        await client.start(spec_of(tmp_path, "w", "exit 3"))
        assert (await client.wait("w")).exit_code == 3


async def test_what_a_task_starts_with(tmp_path):
    """Exactly its environment, no stray descriptors, default signals, own session, umask 022."""
    async with supervised(tmp_path) as client:
        os.environ["LEAK"] = "secret of the agent"
        script = (
            "env; ls -l /proc/self/fd; grep -E 'Sig(Blk|Ign|Cgt)' /proc/self/status; umask;"
            "cut -d ' ' -f 6 /proc/$$/stat; echo $$"
        )
        await client.start(
            spec_of(
                tmp_path, "w", script, env={"ONLY": "this", "PATH": "/usr/bin:/bin", "ROOT": str(tmp_path)}
            )
        )
        await client.wait("w")
        text = log_of(tmp_path, "w").decode()
        names = {line.partition("=")[0] for line in text.splitlines() if "=" in line}
        # without cgroups, the supervisor finds the processes of a task by this variable
        mark = {"ENCAMP_TASK"} if os.geteuid() != 0 else set()
        assert names <= {"ONLY", "PATH", "PWD", "ROOT", "SHLVL", "_", "OLDPWD", *mark}, names
        fds = [line.split()[8] for line in text.splitlines() if "->" in line]
        assert fds == ["0", "1", "2", "3"], "3 is ls's own"
        masks = {line[:6]: int(line.split()[1], 16) for line in text.splitlines() if line.startswith("Sig")}
        # 32 and 33 belong to the C library, which lets nobody change them
        assert masks["SigBlk"] == 0 and masks["SigIgn"] & ~(3 << 31) == 0
        # the shell clears the mask by itself, so look at a program that does not
        await client.start(spec_of(tmp_path, "g", "", argv=["/bin/grep", "SigBlk", "/proc/self/status"]))
        await client.wait("g")
        assert log_of(tmp_path, "g") == b"SigBlk:\t0000000000000000\n"
        *_, umask, sid, pid = text.split()
        assert umask == "0022" and sid == pid


async def test_big_environment(tmp_path):
    """A body that is larger than a message of the socket."""
    async with supervised(tmp_path) as client:
        env = {f"VARIABLE_{number}": "x" * 1000 for number in range(500)}
        await client.start(
            spec_of(tmp_path, "w", "echo ${#VARIABLE_499}; env | wc -c", env={"PATH": "/bin:/usr/bin", **env})
        )
        assert (await client.wait("w")).successful
        assert int(log_of(tmp_path, "w").split()[1]) > 500_000


async def test_open_files_follow_the_agent(tmp_path, monkeypatch):
    """Tasks get what the agent was started with; a supervisor of an agent that had less gets as much as this one."""
    monkeypatch.setattr(openfiles, "GIVEN", (77, 99))
    async with supervised(tmp_path) as client:
        own = resource.getrlimit(resource.RLIMIT_NOFILE)
        # the soft limit only: not every root may raise the hard one again
        resource.prlimit(client.pid, resource.RLIMIT_NOFILE, (64, own[1]))
        await client.start(spec_of(tmp_path, "low", "ulimit -n; ulimit -Hn"))
        await client.wait("low")
        monkeypatch.setattr(openfiles, "GIVEN", (80, 90))
        again = await SupervisorClient.ensure(tmp_path / "sup")
        assert resource.prlimit(client.pid, resource.RLIMIT_NOFILE) == own
        await again.start(spec_of(tmp_path, "more", "ulimit -n; ulimit -Hn"))
        await again.wait("more")
        await again.close()
        await eventually(lambda: log_of(tmp_path, "more") == b"80\n90\n", "the new agent's")
        assert log_of(tmp_path, "low") == b"77\n99\n"


async def test_signals_and_statuses(tmp_path):
    async with supervised(tmp_path) as client:
        await client.start(
            spec_of(tmp_path, "w", "trap 'echo hup' HUP; echo up; while :; do sleep 0.02; done")
        )
        await eventually(lambda: log_of(tmp_path, "w") == b"up\n", "it is up")
        await client.signal("w", signal.SIGHUP)
        await eventually(lambda: log_of(tmp_path, "w") == b"up\nhup\n", "the signal arrived")
        await client.signal("w", signal.SIGKILL)
        assert (await client.wait("w")).signal == signal.SIGKILL
        with pytest.raises(TaskNotFound):
            await client.signal("w", signal.SIGHUP)
        for ask in (client.signal("x", 1), client.kill("x"), client.wait("x"), client.recover("x")):
            with pytest.raises(TaskNotFound, match="'x'"):
                await ask


@pytest.mark.parametrize("cgroup", [True, False])
async def test_daemons_die_with_the_main_process(tmp_path, cgroup):
    """Double fork, own session, closed output: all of it is gone when the main process has ended."""
    async with supervised(tmp_path) as client:
        os.mkfifo(tmp_path / "go")
        script = (
            "(setsid sh -c 'sleep 5000 >/dev/null 2>&1 & exec sleep 5000' >/dev/null 2>&1 &);"
            f"sleep 5000 & read go <{tmp_path}/go; exit 8"
        )
        await client.start(spec_of(tmp_path, "w", script, cgroup=cgroup))
        await eventually(lambda: len(processes_of(tmp_path)) >= 5, "daemons are there")
        await asyncio.to_thread((tmp_path / "go").write_text, "\n")
        assert (await client.wait("w")).exit_code == 8
        assert only_supervisor(tmp_path, client)


@pytest.mark.parametrize("cgroup", [True, False])
async def test_a_forking_storm_is_stopped(tmp_path, cgroup):
    script = "trap '' TERM; while :; do (setsid sleep 0.05 &) ; echo; sleep 0.005; done"
    async with supervised(tmp_path) as client:
        await client.start(spec_of(tmp_path, "w", script, cgroup=cgroup))
        await eventually(lambda: len(log_of(tmp_path, "w")) > 20, "it forks")
        await client.stop("w", signal.SIGTERM, 0)
        assert (await client.wait("w")).signal == signal.SIGKILL
        await eventually(lambda: only_supervisor(tmp_path, client), "all are gone")


@pytest.mark.thorough
async def test_many_tasks_and_pages(tmp_path):
    async with supervised(tmp_path) as client:
        count = 230
        specs = [spec_of(tmp_path, f"job/{number:03}", f"exit {number % 5}") for number in range(count)]
        await asyncio.gather(*(client.start(spec) for spec in specs))
        results = await asyncio.gather(*(client.wait(spec.id) for spec in specs))
        assert [result.exit_code for result in results] == [number % 5 for number in range(count)]
        assert [info.id for info in await client.list()] == [spec.id for spec in specs]
        await asyncio.gather(*(client.destroy(spec.id) for spec in specs))
        assert await client.list() == []


@pytest.mark.thorough
async def test_descriptors_do_not_leak(tmp_path):
    async with supervised(tmp_path) as client:

        def open_there():
            return len(os.listdir(f"/proc/{client.pid}/fd"))

        await client.start(spec_of(tmp_path, "first", "exit 0"))
        await client.wait("first")
        await client.destroy("first")
        before, ours = open_there(), descriptors()
        for number in range(20):
            await client.start(spec_of(tmp_path, f"t{number}", "echo hello"))
            await client.wait(f"t{number}")
            await client.destroy(f"t{number}")
        await eventually(lambda: open_there() == before, "the supervisor has closed everything")
        assert not descriptors() - ours


async def test_exit_is_kept_until_destroyed(tmp_path):
    async with supervised(tmp_path) as client:
        await client.start(spec_of(tmp_path, "w", "exit 5"))
        await client.wait("w")
        pid = client.pid
        os.kill(pid, signal.SIGKILL)
        await reconnected(client, pid)
        assert (await client.wait("w")).exit_code == 5
        await client.destroy("w")
        await client.destroy("w")
        with pytest.raises(TaskNotFound):
            await client.wait("w")


async def test_wait_ends_when_somebody_destroys(tmp_path):
    async with supervised(tmp_path) as client:
        await client.start(spec_of(tmp_path, "w", "sleep 1000"))
        waiting = asyncio.ensure_future(client.wait("w"))
        await asyncio.sleep(0.05)
        await client.destroy("w")
        assert (await asyncio.wait_for(waiting, 10)).signal == signal.SIGKILL


async def test_from_another_thread(tmp_path):
    """Drivers run on loops of their own."""
    async with supervised(tmp_path) as client:
        found = []

        def other():
            async def work():
                await client.start(spec_of(tmp_path, "w", "exit 6"))
                found.append(await client.wait("w"))
                waiting = asyncio.ensure_future(client.wait("nobody"))
                try:
                    await waiting
                except TaskNotFound as error:
                    found.append(error)

            asyncio.run(work())

        thread = threading.Thread(target=other, daemon=True)
        thread.start()
        await asyncio.to_thread(thread.join, 20)
        assert found[0].exit_code == 6 and isinstance(found[1], TaskNotFound)


async def test_commands_beside_a_task(tmp_path):
    async with supervised(tmp_path) as client:
        await client.start(spec_of(tmp_path, "w", "sleep 1000"))
        io = ScriptedIO(b"to upper")
        result = await run_command(client, "w", CommandSpec(argv=["/usr/bin/tr", "a-z", "A-Z"]), io)
        assert result.successful and io.stdout == b"TO UPPER"
        with pytest.raises(StartFailed):
            await run_command(client, "w", CommandSpec(argv=["/no/such"]), ScriptedIO())
        io = ScriptedIO(sizes=((40, 120),))
        argv = ["/bin/sh", "-c", "until stty size | grep 120; do sleep 0.05; done; tty; ps -o tty= -p $$"]
        await run_command(client, "w", CommandSpec(argv=argv, tty=True), io)
        assert b"40 120" in io.stdout and b"/dev/pts/" in io.stdout
        before = processes_of(tmp_path)
        with pytest.raises(TimeoutError):
            command = run_command(client, "w", CommandSpec(argv=["/bin/sleep", "999"]), ScriptedIO(hold=True))
            await asyncio.wait_for(command, 0.5)
        await eventually(
            lambda: sorted(processes_of(tmp_path)) == sorted(before), "the cancelled command is gone"
        )
        # a command does not outlive its task, and its end is told
        running = asyncio.ensure_future(
            run_command(client, "w", CommandSpec(argv=["/bin/sleep", "999"]), ScriptedIO(hold=True))
        )
        # a launcher that has not joined the task's cgroup yet would be refused rather than killed
        await eventually(
            lambda: any(_runs(pid, b"999") for pid in processes_of(tmp_path)), "the command runs"
        )
        await client.kill("w")
        if (await client.wait("w")) and spec_of(tmp_path, "w", "").cgroup:
            assert (await asyncio.wait_for(running, 10)).signal == signal.SIGKILL
        running.cancel()
        with pytest.raises(TaskNotFound):
            await run_command(client, "w", CommandSpec(argv=["/bin/true"]), ScriptedIO())


async def test_a_slow_reader_slows_the_command(tmp_path):
    class SlowIO(ScriptedIO):
        async def output(self, stream, data):
            await super().output(stream, data)
            await asyncio.sleep(0.01)

    async with supervised(tmp_path) as client:
        await client.start(spec_of(tmp_path, "w", "sleep 1000"))
        io = SlowIO()
        spec = CommandSpec(argv=["/bin/sh", "-c", "head -c 2000000 /dev/zero"])
        assert (await run_command(client, "w", spec, io)).successful
        assert len(io.stdout) == 2_000_000


async def test_garbage_on_the_socket_harms_nobody(tmp_path):
    async with supervised(tmp_path) as client:
        for junk in (
            b"\x00\xff",
            b"[]",
            b'{"body": 99}',
            b'{"op": "nonsense"}',
            b'{"op":"start","n":1}',
            b"{}" * 20000,
        ):
            sock = launch.connect(tmp_path / "sup")
            sock.setblocking(True)
            sock.settimeout(5)
            sock.send(junk)
            try:
                sock.recv(100_000)
            except OSError:
                pass
            sock.close()
        assert await client.list() == []


async def test_a_client_that_does_not_read_is_cut_off(tmp_path):
    async with supervised(tmp_path) as client:
        sock = launch.connect(tmp_path / "sup")
        data, _, _ = protocol.encode({"n": 1, "op": "list"})
        deadline_s = time.monotonic() + 10
        cut = False
        while not cut and time.monotonic() < deadline_s:
            try:
                for _ in range(100):
                    sock.send(data)
            except BlockingIOError:
                await asyncio.sleep(0.01)
            except BrokenPipeError, ConnectionResetError:
                cut = True
        sock.close()
        assert cut
        assert await client.list() == []


async def test_rate_limit_slows_and_drops_nothing(tmp_path):
    async with supervised(tmp_path) as client:
        logs = LogTarget(
            dir=str(tmp_path / "logs"),
            name="w",
            files_max=100,
            file_max_bytes=2**20,
            rate_limit_bytes=200_000,
        )
        spec = spec_of(tmp_path, "w", "head -c 400000 /dev/zero | tr '\\0' x; echo end", logs=logs)
        began_s = time.monotonic()
        await client.start(spec)

        def is_complete():
            log = log_of(tmp_path, "w")
            assert len(log) < 300_000 + 200_000 * max(0, time.monotonic() - began_s - 0.3)
            return log.endswith(b"end\n")

        await eventually(is_complete, "all is there")
        assert len(log_of(tmp_path, "w")) == 400_004 and time.monotonic() - began_s > 0.7
        # what waits at the end is not lost either
        await client.start(
            spec_of(
                tmp_path,
                "v",
                "head -c 900000 /dev/zero",
                logs=LogTarget(dir=str(tmp_path / "logs"), name="v", rate_limit_bytes=10_000),
            )
        )
        await client.wait("v")
        await client.destroy("v")
        assert len(log_of(tmp_path, "v")) == 900_000


@pytest.mark.parametrize("rate", [10_000, 1_000_000, 5_000_000])
async def test_a_task_at_its_rate_limit_leaves_the_supervisor_idle(tmp_path, rate):
    async with supervised(tmp_path) as client:
        logs = LogTarget(dir=str(tmp_path / "logs"), name="w", rate_limit_bytes=rate)
        await client.start(spec_of(tmp_path, "w", "yes", logs=logs))
        supervisor = psutil.Process(client.pid)
        before_s = sum(supervisor.cpu_times()[:2])
        await eventually(lambda: len(log_of(tmp_path, "w")) > 2 * rate, "a second at the limit")
        assert sum(supervisor.cpu_times()[:2]) - before_s < 0.3


async def test_logs_may_vanish_or_be_disabled(tmp_path):
    async with supervised(tmp_path) as client:
        spec = spec_of(
            tmp_path,
            "w",
            "while [ ! -e gone ]; do sleep 0.01; done; seq 100000; exit 2",
            cwd=str(tmp_path),
            logs=LogTarget(dir=str(tmp_path / "logs"), name="w", file_max_bytes=1000),
        )
        await client.start(spec)
        for name in os.listdir(tmp_path / "logs"):
            os.unlink(tmp_path / "logs" / name)
        os.rmdir(tmp_path / "logs")
        (tmp_path / "gone").touch()
        assert (await asyncio.wait_for(client.wait("w"), 20)).exit_code == 2
        (tmp_path / "logs").mkdir()
        quiet = LogTarget(dir=str(tmp_path / "logs"), name="q", disabled=True)
        await client.start(spec_of(tmp_path, "q", "seq 1000000", logs=quiet))
        assert (await asyncio.wait_for(client.wait("q"), 20)).successful
        assert os.listdir(tmp_path / "logs") == []


async def test_wrong_identity_is_never_signalled(tmp_path):
    assert open_process(os.getpid(), read_stat(os.getpid()).start + 1) is None
    fd = open_process(os.getpid(), read_stat(os.getpid()).start)
    assert fd is not None
    os.close(fd)


async def test_errors_reach_the_caller(tmp_path):
    async with supervised(tmp_path) as client:
        with pytest.raises(DriverError, match="no operation"):
            await client._keeper.call("dance")
        with pytest.raises(DriverError, match="bad-request"):
            await client._keeper.call("start", spec={})


async def test_destroy_while_it_starts(tmp_path):
    """A start that nobody waits for any more can be taken back at any moment."""
    async with supervised(tmp_path) as client:
        for turn in range(10):
            starting = asyncio.ensure_future(client.start(spec_of(tmp_path, "w", "sleep 1000")))
            for _ in range(turn):
                await asyncio.sleep(0)
            starting.cancel()
            await asyncio.gather(starting, return_exceptions=True)
            await asyncio.wait_for(client.destroy("w"), 10)
            assert await client.list() == []
        assert only_supervisor(tmp_path, client)


async def test_leaves_when_it_is_not_needed(tmp_path):
    """Without tasks and clients the process ends; SIGTERM ends it only while no task runs."""
    code = (
        "import sys; from plugins.supervisor import server, __main__ as m; server.IDLE_S = 0.3;"
        "sys.exit(m.main(['supervisor', '--dir', sys.argv[1]]))"
    )
    env = {**os.environ, "PYTHONPATH": os.path.dirname(os.path.dirname(os.path.dirname(launch.__file__)))}
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", code, str(tmp_path / "sup"), env=env)
    await eventually(lambda: (tmp_path / "sup/supervisor.sock").exists(), "it listens")
    client = await SupervisorClient.ensure(tmp_path / "sup")
    supervisor = client.pid
    assert witness_of(client) == process.pid
    await client.start(spec_of(tmp_path, "w", "sleep 1000"))
    await client.close()
    os.kill(supervisor, signal.SIGTERM)
    # sleep: time in which the supervisor must not end
    await asyncio.sleep(0.8)
    assert process.returncode is None, "a task runs"
    client = await SupervisorClient.ensure(tmp_path / "sup")
    assert client.pid == supervisor
    await client.destroy("w")
    await client.close()
    assert await asyncio.wait_for(process.wait(), 10) == 0


async def test_a_supervisor_runs_only_while_it_has_tasks(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(keeper, "_SWEEP_S", 0.01)
    client = await SupervisorClient.ensure(tmp_path / "sup", may_idle=True)
    try:
        first = client.pid
        monkeypatch.setattr(keeper, "IDLE_S", 0.0)
        # the process may be gone before the keeper's thread has forgotten its pid
        await eventually(lambda: not (psutil.pid_exists(first) or client.pid), "the idle supervisor ends")
        await client.destroy("none")
        assert (await client.list(), client.pid, client.problem) == ([], 0, "")
        monkeypatch.setattr(keeper, "IDLE_S", 3600.0)
        await client.start(spec_of(tmp_path, "w", "exit 3"))
        second = client.pid
        assert (await client.wait("w")).exit_code == 3
        monkeypatch.setattr(keeper, "IDLE_S", 0.0)
        used_s = client._keeper._used_s
        await eventually(lambda: client._keeper._used_s > used_s + 0.05, "it is checked several times")
        assert client.pid == second, "it has the exit code of a task"
        await client.destroy("w")
        await eventually(lambda: not (psutil.pid_exists(second) or client.pid), "it ends again")
    finally:
        await client.shutdown(force=True)
    assert client.pid == 0, "none is started only to be ended"
    assert not [each for each in caplog.records if each.levelname in ("WARNING", "ERROR")]


async def test_an_older_supervisor_is_upgraded(tmp_path, monkeypatch):
    """The next agent speaks a newer protocol: the supervisor replaces itself, and its tasks do not notice."""
    older = await SupervisorClient.ensure(tmp_path / "sup")
    info = await older.start(spec_of(tmp_path, "w", "sleep 1000"))
    await older.close()
    monkeypatch.setattr(protocol, "VERSION", protocol.VERSION + 1)
    async with supervised(tmp_path) as client:
        # the code on disk is still the old one, as after an upgrade into another directory, so a new process takes over
        assert client.pid != older.pid and (await client.recover("w")).pid == info.pid
        assert "replacing the program" in (tmp_path / "sup/supervisor.log").read_text()
        await client.stop("w", signal.SIGUSR1, 30)
        assert (await client.wait("w")).signal == signal.SIGUSR1
        # what it cannot do is refused, and not left out
        monkeypatch.setattr(protocol, "NETWORKS", protocol.VERSION)
        with pytest.raises(DriverError, match="older version"):
            await client.start(spec_of(tmp_path, "n", "sleep 1000", network="/proc/self/ns/net"))


async def test_an_older_supervisor_without_tasks_is_replaced(tmp_path, monkeypatch):
    """Its files may still be those of the older agent, so that upgrading it in place changes nothing."""
    older = await SupervisorClient.ensure(tmp_path / "sup")
    await older.close()
    spawn, current = launch.spawn, protocol.VERSION

    def spawn_current(directory):
        monkeypatch.setattr(protocol, "VERSION", current)
        return spawn(directory)

    monkeypatch.setattr(launch, "spawn", spawn_current)
    monkeypatch.setattr(protocol, "VERSION", current + 1)
    async with supervised(tmp_path) as client:
        assert client.pid != older.pid


def test_an_ended_task_is_freed_without_a_collection(tmp_path):
    loop, records = Loop(), Records(str(tmp_path))
    task = Task(loop, records, {"id": "w", "key": "k", "spec": {}, "state": "exited"}, lambda *_: None)
    records.make_fifos("k")
    task.open_pumps()
    task.dispose()
    alive = weakref.ref(task)
    del task
    assert alive() is None


def test_a_callback_that_raises_is_tried_again_and_logged_once(monkeypatch, capsys):
    monkeypatch.setattr("plugins.supervisor.loop._DEFECT_RETRY_S", 0.001)
    loop, calls = Loop(), []

    def step():
        calls.append(None)
        if len(calls) < 4:
            raise KeyError("unforeseen")
        loop.stop()

    loop.later(0, step)
    loop.later(30, loop.stop)
    loop.run()
    assert len(calls) == 4 and capsys.readouterr().err.count("defect in") == 1


def _runs(pid: int, word: bytes) -> bool:
    """True once the process has become the command with that argument."""
    try:
        return word in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False
