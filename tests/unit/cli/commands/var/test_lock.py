"""`var lock` as a real process: whatever ends it, no process of its command outlives the lock."""

import os
import pty
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import psutil
import pytest

from daemon.api import catalog as api
from daemon.cli import lock_guard
from daemon.model.errors import Conflict
from tests.support.harness import wait_for

#: a step in the foreground, and one that has left its session and its parent. Each writes its pid.
SCRIPT = """
(setsid sh -c 'echo $$ > detached; exec sleep 300' &)
until [ -s detached ]; do sleep 0.01; done
sh -c 'echo $$ > step; exec sleep 300' | cat
echo finished
"""


def is_running(process):
    with suppress(psutil.NoSuchProcess):
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    return False


class Holder:
    """A `var lock`, its command's processes, and those that still ran when it released the lock."""

    def __init__(self, agent, folder, script, caller=(), **options):
        self.folder, self.steps, self.at_release = folder, [], None
        agent.on(api.VARIABLE_ACQUIRE, api.Empty(index=1))
        agent.on(api.VARIABLE_RENEW, api.Empty(index=1))
        agent.on(api.VARIABLE_RELEASE, self._release)
        words = ["var", "lock", "-address", agent.address, "-ttl", options.pop("ttl", "1h"), "a", script]
        encamp = [sys.executable, "-c", "from daemon.cli.main import main; raise SystemExit(main())"]
        self.process = subprocess.Popen(
            [*caller, *encamp, *words],
            cwd=folder,
            env={**os.environ, "SHELL": "/bin/sh"},
            text=True,
            **{"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "start_new_session": True, **options},
        )

    def _release(self, _):
        self.at_release = self.running()
        return api.Empty(index=2)

    def find(self, *names):
        for path in (self.folder / name for name in names):
            wait_for(path.name, lambda path=path: path.exists() and path.read_text().endswith("\n"))
            self.steps.append(psutil.Process(int(path.read_text())))

    def running(self):
        return list(filter(is_running, self.steps))

    def ended(self):
        """The exit code and the output, once all processes have closed it."""
        output = self.process.communicate(timeout=60)[0]
        return self.process.returncode, output


@contextmanager
def holding(agent, folder, script=SCRIPT, steps=("detached", "step"), **options):
    holder = Holder(agent, folder, script, **options)
    with holder.process:
        try:
            holder.find(*steps)
            yield holder
        finally:
            for each in (*holder.running(), holder.process):
                each.kill()


@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP", "SIGINT", "SIGQUIT"])
@pytest.mark.sampled
def test_a_signal_ends_all_processes_before_the_lock_is_released(agent, tmp_path, name):
    with holding(agent, tmp_path, f"ulimit -c 0; {SCRIPT}") as holder:
        holder.process.send_signal(signal.Signals[name])
        assert holder.ended()[0] == 1 and holder.at_release == []


@pytest.mark.parametrize("whom", ["var lock", "its process group", "the guard"])
@pytest.mark.sampled
def test_kill_9_ends_all_processes(agent, tmp_path, whom):
    with holding(agent, tmp_path) as holder:
        pid = holder.process.pid
        (guard,) = psutil.Process(pid).children()
        wait_for("the guard to leave the group", lambda: os.getpgid(guard.pid) != pid)
        os.kill({"var lock": pid, "its process group": -pid, "the guard": guard.pid}[whom], signal.SIGKILL)
        assert "finished" not in holder.ended()[1]
        assert not holder.running() and not holder.at_release


@pytest.mark.thorough
def test_a_lost_lock_ends_all_processes(agent, tmp_path):
    def taken(_):
        raise Conflict("locked by somebody else now")

    with holding(agent, tmp_path, ttl="6s") as holder:
        agent.on(api.VARIABLE_RENEW, taken)
        code, output = holder.ended()
        assert code == 1 and "the command was stopped" in output and not holder.running()


@pytest.mark.thorough
def test_the_guard_ends_the_command_at_the_deadline_also_if_it_ignores_sigterm(tmp_path):
    """`var lock` may be stopped, or wait for an answer."""
    ready = tmp_path / "ready"
    guard = lock_guard.Guard(
        ["sh", "-c", f"trap '' TERM; touch {ready}; sleep 300"], lock_guard.now_s() + 300
    )
    wait_for("the start", ready.exists)
    guard.send(lock_guard.now_s())
    wait_for("the end", lambda: not guard.is_running)
    assert "not renewed within its ttl" in guard.close().problem


def test_what_a_command_leaves_behind_ends_before_the_release(agent, tmp_path):
    script = "sleep 300 & echo $! > step; read line"
    with holding(agent, tmp_path, script, ("step",), stdin=subprocess.PIPE) as holder:
        holder.process.stdin.write("go\n")
        code, output = holder.ended()
        assert (code, holder.at_release) == (0, []) and "left processes behind" in output


def test_the_end_of_the_command_sends_no_sighup_to_the_callers_process_group(agent, tmp_path):
    """The kernel sends SIGHUP and SIGCONT to a process group that is orphaned while it has a stopped member."""
    caller = ("sh", "-c", 'sleep 300 >&- 2>&- & echo $! > neighbour; exec "$@"', "sh")
    script = "echo $$ > step; read line"
    steps = ("neighbour", "step")
    with holding(agent, tmp_path, script, steps, caller=caller, stdin=subprocess.PIPE) as holder:
        neighbour, step = holder.steps
        wait_for("the guard to leave the group", lambda: os.getpgid(step.ppid()) != holder.process.pid)
        neighbour.suspend()
        wait_for("the neighbour to stop", lambda: neighbour.status() == psutil.STATUS_STOPPED)
        holder.process.stdin.write("go\n")
        assert holder.ended() == (0, "")
        assert is_running(neighbour) and neighbour.status() == psutil.STATUS_STOPPED


def test_the_command_reads_from_the_terminal_and_gets_ctrl_c_once(agent, tmp_path):
    ours, theirs = pty.openpty()
    script = (
        "trap 'echo interrupted' INT; read word; echo $$ > step; read line; read line; echo got $word $line"
    )

    def take_terminal():
        os.close(os.open(os.ttyname(0), os.O_RDWR))

    try:
        os.write(ours, b"hello\n")
        with holding(agent, tmp_path, script, ("step",), stdin=theirs, preexec_fn=take_terminal) as holder:
            os.write(ours, b"\x03")
            assert holder.process.stdout.readline() == "interrupted\n"
            os.write(ours, b"end\nend\n")
            assert holder.ended() == (0, "got hello end\n")
    finally:
        os.close(ours)
        os.close(theirs)
