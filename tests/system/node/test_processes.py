"""The node agent with real processes beneath a real supervisor, and killed with SIGKILL."""

import asyncio
import os
import signal
import subprocess
import sys
import textwrap
import time
from pathlib import Path

import pytest

from daemon.api.alloc_files import ExecInput, ExecOutput, ExecRequest, LogsRequest
from daemon.api.allocs import AllocRestartRequest, AllocSignalRequest
from daemon.api.base import IdQuery
from daemon.model.base import decode, encode
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import DispatchPayload
from daemon.model.policies import LogRotation, RestartPolicy
from daemon.model.runs.payload import pack_payload
from daemon.model.tasks import EventType
from daemon.node.runner import task_runner
from plugins.mounts import unmount_below
from plugins.supervisor import launch
from tests import ROOT
from tests.support.nodekit import (
    MemoryStream,
    Server,
    call_node,
    make_agent,
    make_job,
    make_task,
    running,
    until,
)


def shell(script: str, name: str = "web", **facts):
    return make_task(name, driver="raw_exec", config={"command": "/bin/sh", "args": ["-c", script]}, **facts)


async def read_logs(agent, alloc_id, task="web", **facts):
    stream = MemoryStream()
    await call_node(agent, "FileSystem.Logs", LogsRequest(id=alloc_id, task=task, **facts), stream)
    return stream.data.decode()


async def test_a_command_runs_with_its_environment_and_its_log_is_read(data_dir):
    server = Server()
    async with running(data_dir, server, raw_exec=True, meta={"rack": "r7"}) as agent:
        script = (
            'echo "$NOMAD_ALLOC_INDEX $GREETING $NOMAD_META_OWNER"; pwd; cat "$NOMAD_TASK_DIR/in"; exit 4'
        )
        task = shell(
            script,
            env={"GREETING": "hello ${meta.rack}"},
            meta={"owner": "me"},
            dispatch_payload=DispatchPayload(file="in"),
        )
        import msgspec

        job = msgspec.structs.replace(make_job(task, type=JobType.BATCH), payload=pack_payload(b"payload\n"))
        alloc_id = server.place(job)
        await server.status(alloc_id, ClientStatus.FAILED)
        log = await read_logs(agent, alloc_id)
        task_dir = data_dir / "alloc" / alloc_id / "web"
        assert log.splitlines()[:3] == ["0 hello r7 me", str(task_dir), "payload"]
        assert log.count("payload") == 3, "the first attempt and two restarts"


async def test_signal_restart_exec_and_stats(data_dir):
    server = Server()
    async with running(data_dir, server, raw_exec=True) as agent:
        script = 'trap "echo got usr1" USR1; echo up; while true; do sleep 0.05; done'
        alloc_id = server.place(make_job(shell(script)))
        await server.status(alloc_id, ClientStatus.RUNNING)

        async def log_has(text, times=1):
            for _ in range(200):
                if (await read_logs(agent, alloc_id)).count(text) >= times:
                    return
                await asyncio.sleep(0.05)
            raise AssertionError(f"{text!r} is not in the log: {await read_logs(agent, alloc_id)}")

        await log_has("up")
        await call_node(agent, "Allocations.Signal", AllocSignalRequest(id=alloc_id[:8], signal="SIGUSR1"))
        await log_has("got usr1")
        usage = (await call_node(agent, "Allocations.Stats", IdQuery(id=alloc_id))).tasks["web"]
        assert usage.memory_rss_bytes > 0
        stream = MemoryStream(encode(ExecInput(stdin=b"typed", close=True)), close=False)
        command = ("/bin/sh", "-c", "cat; echo err >&2; exit 7")
        await call_node(
            agent, "Allocations.Exec", ExecRequest(id=alloc_id, task="web", command=command), stream
        )
        frames = [decode(frame, ExecOutput) for frame in stream.sent]
        assert b"".join(frame.stdout for frame in frames) == b"typed"
        assert b"".join(frame.stderr for frame in frames) == b"err\n"
        assert (frames[-1].exited, frames[-1].exit_code) == (True, 7)
        await call_node(agent, "Allocations.Restart", AllocRestartRequest(id=alloc_id))
        await log_has("up", times=2)
        state = (await server.status(alloc_id, ClientStatus.RUNNING)).task_states["web"]
        await until(lambda: server.allocs[alloc_id].task_states["web"].restarts == 1)
        assert EventType.SIGNALING in [event.type for event in state.events]


async def test_a_followed_log_ends_with_its_allocation(data_dir):
    server = Server()
    async with running(data_dir, server, raw_exec=True) as agent:
        job = make_job(shell("for i in 1 2 3; do echo $i; sleep 0.1; done"), type=JobType.BATCH)
        alloc_id = server.place(job)
        await until(lambda: alloc_id in agent.runners)
        log = await asyncio.wait_for(read_logs(agent, alloc_id, follow=True), 15)
        assert log == "1\n2\n3\n"


async def test_an_unknown_command_fails_in_words(data_dir):
    server = Server()
    async with running(data_dir, server, raw_exec=True):
        task = make_task(driver="raw_exec", config={"command": "/no/such/program"})
        alloc_id = server.place(make_job(task, type=JobType.BATCH))
        alloc = await server.status(alloc_id, ClientStatus.FAILED)
        texts = " ".join(event.display_message for event in alloc.task_states["web"].events)
        assert "/no/such/program" in texts


CHILD = """
import asyncio, sys
from pathlib import Path
from tests.support.nodekit import Server, make_agent, make_job
from tests.system.node.test_processes import shell

async def main(data_dir, alloc_ids, script):
    server = Server()
    agent = make_agent(data_dir, server, raw_exec=True)
    await agent.start()
    await agent.ready.wait()
    for alloc_id in alloc_ids:
        server.place(make_job(shell(script)), alloc_id)
    if "wait" in sys.argv[1]:
        for alloc_id in alloc_ids:
            await server.status(alloc_id, "running")
    print("go", flush=True)
    await asyncio.sleep(3600)

asyncio.run(main(Path(sys.argv[2]), sys.argv[4:], sys.argv[3]))
"""
ALLOC_IDS = [f"{n}0000000-0000-4000-8000-000000000000" for n in (1, 2, 3)]


def server_of_the_child(script):
    """Knows the allocations before the next agent starts: that one reports them at once, and only once."""
    server = Server()
    for alloc_id in ALLOC_IDS:
        server.place(make_job(shell(script)), alloc_id)
    return server


PF_FORKNOEXEC = 0x40


def processes_with(marker: str) -> list[int]:
    """The shells with this marker, without their children, which have the same command line until their `exec`."""
    found = []
    for entry in Path("/proc").iterdir():
        if not entry.name.isdecimal():
            continue
        try:
            # the flags first: `exec` clears this one after it has replaced the command line
            flags = int((entry / "stat").read_bytes().rpartition(b")")[2].split()[6])
            line = (entry / "cmdline").read_bytes()
        except OSError:
            continue
        if not flags & PF_FORKNOEXEC and line.startswith(b"/bin/sh\0-c\0") and marker.encode() in line:
            found.append(int(entry.name))
    return found


@pytest.mark.parametrize(("mode", "after_s"), [("wait", 0.0), ("now", 0.0), ("now", 0.05), ("now", 0.15)])
async def test_an_agent_killed_at_any_moment_ends_with_the_right_tasks(data_dir, mode, after_s):
    marker = f"marker-{data_dir.name}-{os.getpid()}"
    script = f": {marker}; echo begin; while true; do sleep 0.1; done"
    child = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(CHILD), mode, str(data_dir), script, *ALLOC_IDS],
        stdout=subprocess.PIPE,
        cwd=ROOT,
    )
    try:
        await asyncio.to_thread(child.stdout.readline)
        # sleep: chooses the moment of the kill
        await asyncio.sleep(after_s)
    finally:
        os.kill(child.pid, signal.SIGKILL)
        child.wait()
        child.stdout.close()
    if mode == "wait":
        before = sorted(processes_with(marker))
        assert len(before) == 3
    server = server_of_the_child(script)
    async with running(data_dir, server, raw_exec=True) as agent:
        for alloc_id in ALLOC_IDS:
            await server.status(alloc_id, ClientStatus.RUNNING)
        await until(lambda: len(processes_with(marker)) == 3)
        if mode == "wait":
            assert sorted(processes_with(marker)) == before, "the same processes go on"
        attempts = [runner.core.tasks["web"].record.attempt for runner in agent.runners.values()]
        assert attempts == [1, 1, 1]
        for alloc_id in ALLOC_IDS:
            server.stop(alloc_id)
        for alloc_id in ALLOC_IDS:
            await server.status(alloc_id, ClientStatus.COMPLETE)
        assert processes_with(marker) == []


async def test_a_killed_supervisor_costs_no_task(data_dir):
    marker = f"marker-{data_dir.name}-{os.getpid()}"
    server = Server()
    async with running(data_dir, server, raw_exec=True) as agent:
        alloc_id = server.place(make_job(shell(f": {marker}; while true; do echo x; sleep 0.05; done")))
        await server.status(alloc_id, ClientStatus.RUNNING)
        before = await until(lambda: processes_with(marker))
        os.kill(agent._drivers._supervisor.pid, signal.SIGKILL)
        size = len(await read_logs(agent, alloc_id))
        for _ in range(200):
            if len(await read_logs(agent, alloc_id)) > size + 20:
                break
            await asyncio.sleep(0.05)
        else:
            raise AssertionError("nothing is logged any more")
        assert processes_with(marker) == before
        assert server.allocs[alloc_id].task_states["web"].restarts == 0
        server.stop(alloc_id)
        await server.status(alloc_id, ClientStatus.COMPLETE)
        assert processes_with(marker) == []


async def test_agent_and_supervisor_killed_together_leave_no_second_process(data_dir):
    marker = f"marker-{data_dir.name}-{os.getpid()}"
    script = f": {marker}; while true; do sleep 0.1; done"
    child = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(CHILD), "wait", str(data_dir), script, *ALLOC_IDS],
        stdout=subprocess.PIPE,
        cwd=ROOT,
    )
    try:
        await asyncio.to_thread(child.stdout.readline)
        await until(lambda: len(processes_with(marker)) == 3)
        supervisor = launch.pid_of(data_dir / "supervisor")
    finally:
        os.kill(child.pid, signal.SIGKILL)
        child.wait()
        child.stdout.close()
    os.kill(supervisor, signal.SIGKILL)
    server = server_of_the_child(script)
    async with running(data_dir, server, raw_exec=True):
        for alloc_id in ALLOC_IDS:
            await server.status(alloc_id, ClientStatus.RUNNING)
        await until(lambda: len(processes_with(marker)) == 3)
        for alloc_id in ALLOC_IDS:
            server.stop(alloc_id)
        for alloc_id in ALLOC_IDS:
            await server.status(alloc_id, ClientStatus.COMPLETE)
        assert processes_with(marker) == []


async def test_a_task_that_ended_while_the_agent_was_away_ended_then(data_dir, monkeypatch):
    monkeypatch.setattr(task_runner, "_MISSED_NS", 0)
    marker = f"marker-{data_dir.name}-{os.getpid()}"
    server = Server()
    once = RestartPolicy(attempts=0)
    async with running(data_dir, server, raw_exec=True) as agent:
        alloc_id = server.place(make_job(shell(f"sleep 3000; : {marker}"), restart_policy=once))
        await server.status(alloc_id, ClientStatus.RUNNING)
        await agent.stop(kill_tasks=False)
        [pid] = processes_with(marker)
        os.kill(pid, signal.SIGKILL)
        await until(lambda: not processes_with(marker))
    back_ns = time.time_ns()
    async with running(data_dir, server, raw_exec=True):
        alloc = await server.status(alloc_id, ClientStatus.FAILED)
        state = alloc.task_states["web"]
        assert state.started_at_ns <= state.finished_at_ns < back_ns


@pytest.mark.parametrize("lost", ["client/state.db", "client", "all"])
async def test_what_runs_is_ended_when_the_nodes_state_was_lost(data_dir, lost):
    """Else the same work would run twice, and a stop would end one of the two."""
    place, notes = data_dir / "place", data_dir / "notes"
    marker = f"marker-{data_dir.name}-{os.getpid()}"
    trap = f"sleep 0.2; echo $$ ends >> {notes}; exit 0"
    script = f"trap '{trap}' INT; echo $$ runs >> {notes}; sleep 3000 & wait; : {marker}"
    server = Server()
    agent = make_agent(place, server, raw_exec=True)
    await agent.start()
    await agent.ready.wait()
    alloc_id = server.place(make_job(shell(script)))
    await server.status(alloc_id, ClientStatus.RUNNING)
    agent.runners[alloc_id].restart("", all_tasks=False, reason="so that its number is not the first")
    await until(lambda: server.allocs[alloc_id].task_states["web"].restarts == 1)
    before = await until(lambda: len(found := processes_with(marker)) == 1 and found)
    pid = before[0]
    await until(lambda: notes.exists() and f"{pid} runs" in notes.read_text())
    await agent.stop(kill_tasks=False)
    if lost == "all":
        place.rename(data_dir / "away")
    else:
        for path in place.glob(f"{lost}*"):
            path.rename(data_dir / path.name)
    async with running(place, server, raw_exec=True) as agent:
        await until(
            lambda: agent.runners and agent.runners[alloc_id].core.tasks["web"].record.phase == "running"
        )
        await until(lambda: len(found := processes_with(marker)) == 1 and found != before)
        assert notes.read_text().count(f"{pid} ends") == 1, "the old task got one signal, and time to end"
        server.stop(alloc_id)
        await until(lambda: agent.runners[alloc_id].done.is_set())
        assert processes_with(marker) == []
    unmount_below(data_dir / "away")


@pytest.mark.root
async def test_a_tasks_user_reaches_its_directories_and_nobody_elses(tmp_path):
    import shutil
    import tempfile

    # not below pytest's directory, which other users cannot pass through
    root = Path(tempfile.mkdtemp())
    try:
        root.chmod(0o711)
        data_dir = root / "data"
        data_dir.mkdir(mode=0o700)
        server = Server()
        async with running(data_dir, server, raw_exec=True) as agent:
            script = (
                'id -un; pwd; echo x > "$NOMAD_TASK_DIR/mine"; echo x > "$NOMAD_ALLOC_DIR/data/shared";'
                'echo x > "$NOMAD_SECRETS_DIR/token"; cat "$NOMAD_ALLOC_DIR/../root""/secrets/key" 2>&1; ls ../..'
            )
            owner = shell('echo key > "$NOMAD_SECRETS_DIR/key"; sleep 100', "root")
            other = shell(script, "other", user="nobody", restart_policy=None)
            alloc_id = server.place(make_job(owner, other, type=JobType.BATCH))
            key = data_dir / "alloc" / alloc_id / "root" / "secrets" / "key"
            await until(lambda: key.exists() and server.allocs[alloc_id].task_states["other"].finished_at_ns)
            log = await read_logs(agent, alloc_id, "other")
            assert log.splitlines()[:2] == ["nobody", str(data_dir / "alloc" / alloc_id / "other")]
            assert "Permission denied" in log
            layout = data_dir / "alloc" / alloc_id
            assert (layout / "other/local/mine").exists() and (layout / "alloc/data/shared").exists()
            server.stop(alloc_id)
            await server.status(alloc_id, ClientStatus.FAILED)
    finally:
        shutil.rmtree(root)


async def test_tasks_are_taken_back_when_the_supervisor_comes_late(data_dir, monkeypatch):
    from daemon.node.drivers import manager
    from plugins.supervisor.client import SupervisorClient
    from plugins.supervisor.types import SupervisorUnavailable

    monkeypatch.setattr(manager, "_UNHEALTHY_PERIOD_S", 0.2)
    marker = f"marker-{data_dir.name}-{os.getpid()}"
    server = Server()
    agent = make_agent(data_dir, server, raw_exec=True)
    await agent.start()
    await agent.ready.wait()
    job = make_job(shell(f": {marker}; while true; do sleep 0.1; done"))
    alloc_id = server.place(job)
    await server.status(alloc_id, ClientStatus.RUNNING)
    before = await until(lambda: processes_with(marker))
    await agent.stop(kill_tasks=False)
    tries = 0

    async def late(directory):
        nonlocal tries
        tries += 1
        if tries < 4:
            raise SupervisorUnavailable("not yet")
        return await SupervisorClient.ensure(directory)

    agent = make_agent(data_dir, server, raw_exec=True)
    agent._supervisor = late
    await agent.start()
    try:
        assert not agent._drivers.infos["raw_exec"].detected
        task = agent.runners[alloc_id].core.tasks["web"]
        await until(lambda: tries == 4 and agent._drivers.infos["raw_exec"].healthy)
        await until(lambda: any("cannot reattach" in e.display_message for e in task.record.state.events))
        assert (task.record.phase, task.record.attempt) == ("running", 1)
        server.stop(alloc_id)
        await server.status(alloc_id, ClientStatus.COMPLETE)
        assert before and processes_with(marker) == []
        kinds = [event.type for event in server.allocs[alloc_id].task_states["web"].events]
        assert EventType.RESTARTING not in kinds
    finally:
        await agent.stop(kill_tasks=True)


async def test_a_new_agent_does_not_quote_the_output_of_an_earlier_attempt(data_dir):
    server, go = Server(), data_dir / "go"
    first = "touch seen; echo of the first attempt >&2; exit 3"
    second = f"until test -e {go}; do sleep 0.1; done; echo of the second attempt >&2; exit 4"
    task = shell(f"if test -e seen; then {second}; else {first}; fi")
    agent = make_agent(data_dir, server, raw_exec=True)
    await agent.start()
    try:
        await agent.ready.wait()
        once = RestartPolicy(attempts=1, delay_ns=0)
        alloc_id = server.place(make_job(task, type=JobType.BATCH, restart_policy=once))
        await until(lambda: alloc_id in agent.runners)
        core = agent.runners[alloc_id].core.tasks["web"]
        await until(lambda: (core.record.phase, core.record.attempt) == ("running", 2))
    finally:
        await agent.stop(kill_tasks=False)
        go.touch()
    async with running(data_dir, server, raw_exec=True):
        ended = await server.status(alloc_id, ClientStatus.FAILED)
    assert ended.task_states["web"].last_stderr == ("of the second attempt",)


async def test_a_failure_tells_what_its_last_attempt_wrote_last(data_dir):
    server = Server()
    async with running(data_dir, server, raw_exec=True):
        loud = 'seq 20 >&2; printf "\\033[31mno such table\\033[0m\\007\\n" >&2; exit 3'
        # only its first attempt writes
        silent = "test -e seen && exit 4; touch seen; echo of the first attempt >&2; exit 3"
        tasks = {
            "loud": shell(loud),
            "silent": shell(silent),
            "secret": shell(loud, log_config=LogRotation(quote=False)),
        }
        placed = {
            name: server.place(make_job(task, type=JobType.BATCH, job_id=name))
            for name, task in tasks.items()
        }
        ended = {name: await server.status(id_, ClientStatus.FAILED) for name, id_ in placed.items()}
        said = {name: alloc.task_states["web"].last_stderr for name, alloc in ended.items()}
        assert said == {
            "loud": (*map(str, range(1, 11)), "[1 line left out]", *map(str, range(12, 21)), "no such table"),
            "silent": (),
            "secret": (),
        }
