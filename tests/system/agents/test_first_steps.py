"""What a new user does first, against real agents."""

import os
import signal
import socket
import subprocess
import sys
import tempfile

import pytest

from tests.support.agent_fixtures import AgentFactory
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service


@pytest.mark.usefixtures("real_executable")
def test_sigint_ends_an_agent_cleanly_too(make_agent: AgentFactory) -> None:
    agent = make_agent().start()
    assert agent.process is not None
    agent.process.send_signal(signal.SIGINT)
    assert agent.process.wait(30) == 0


def test_two_agents_do_not_share_a_data_dir(dev_agent: Agent, make_agent: AgentFactory) -> None:
    other = make_agent()
    other.start(wait=False)
    assert other.process is not None
    assert other.process.wait(30) == 1
    assert "is in use by a running agent" in other.tail()


def test_a_taken_port_is_named_with_the_key_to_change(make_agent: AgentFactory) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        agent = make_agent()
        agent.config.write_text(f'data_dir = "{agent.data_dir}"\nports {{\n  rpc = {port}\n}}\n')
        agent.start(wait=False)
        assert agent.process is not None
        assert agent.process.wait(30) == 1
    assert f"127.0.0.1:{port}" in agent.tail()
    assert "ports.rpc" in agent.tail()


def test_several_agents_run_side_by_side(make_agent: AgentFactory) -> None:
    one, two = make_agent(name="one").start(), make_agent(name="two").start()
    one.run("job", "run", one.job(service("only-here")))
    assert "only-here" in one.run("job", "status").stdout
    assert "only-here" not in two.run("job", "status").stdout
    assert one.stop() == 0
    assert two.run("node", "status").returncode == 0
    wait_for("the first one's processes to be gone", lambda: not one.relatives(), 10)


@pytest.mark.usefixtures("real_executable")
@pytest.mark.parametrize("number", range(6))
def test_sigterm_during_start_up_ends_clean(make_agent: AgentFactory, number: int) -> None:
    agent = make_agent().start(wait=False)
    assert agent.process is not None
    marks = ("", "agent.lock", "supervisor", "client/state.db", "alloc", "agent.sock")
    wait_for(
        "the step of start-up",
        lambda: agent.process.poll() is None and (agent.data_dir / marks[number]).exists(),  # type: ignore[union-attr]
        20,
        agent.tail,
    )
    agent.process.send_signal(signal.SIGTERM)
    code = agent.process.wait(30)
    assert code in (0, -signal.SIGTERM)
    wait_for("all its processes to be gone", lambda: not agent.relatives(), 30)
    assert "Traceback" not in agent.tail()


#: runs an agent that gets a signal just when a certain function is called for the first time
SIGNALLED = """
import os, pkgutil, sys
owner, name, number = pkgutil.resolve_name(sys.argv[1]), sys.argv[2], int(sys.argv[3])
real = getattr(owner, name)
def signalled(*args, **named):
    setattr(owner, name, real)
    os.kill(os.getpid(), number)
    return real(*args, **named)
setattr(owner, name, signalled)
sys.argv[1:] = ["agent", "-dev", "-config", sys.argv[4]]
from daemon.cli.main import main
main()
"""


@pytest.mark.parametrize(
    ("owner", "function", "number"),
    [
        ("daemon.config.load", "load_config", signal.SIGTERM),
        ("tempfile", "mkdtemp", signal.SIGTERM),
        ("faulthandler", "enable", signal.SIGINT),
        ("asyncio.selector_events:BaseSelectorEventLoop", "_make_self_pipe", signal.SIGTERM),
        ("asyncio:BaseEventLoop", "run_forever", signal.SIGINT),
        ("faulthandler", "register", signal.SIGTERM),
    ],
)
def test_a_signal_before_the_loop_runs_ends_clean(tmp_path, owner, function, number) -> None:
    config = tmp_path / "agent.hcl"
    config.write_text("ports {\n  rpc = 0\n}\n")
    with tempfile.TemporaryDirectory() as temporary:
        done = subprocess.run(
            [sys.executable, "-c", SIGNALLED, owner, function, str(int(number)), str(config)],
            env={**os.environ, "TMPDIR": temporary},
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert (done.returncode, os.listdir(temporary)) == (0, []), done.stderr
    assert "Traceback" not in done.stderr
    assert "Warning" not in done.stderr


@pytest.mark.parametrize("data_dir", ["file", "file/below"])
def test_an_unusable_data_dir_is_named_without_a_traceback(tmp_path, data_dir) -> None:
    (tmp_path / "file").touch()
    command = [
        sys.executable,
        "-m",
        "daemon.cli.main",
        "agent",
        "-dev",
        "-data-dir",
        str(tmp_path / data_dir),
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert f"cannot use {tmp_path / data_dir} for the agent's data" in done.stderr
    assert "Traceback" not in done.stderr
