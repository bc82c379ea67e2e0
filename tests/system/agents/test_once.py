"""`encamp once` with each driver: streams, terminals, exit codes, and what is left afterwards."""

import fcntl
import os
import random
import select
import signal
import struct
import subprocess
import sys
import termios
import time
from contextlib import contextmanager

import pytest

from tests.support.engine import new_engine
from tests.support.harness import LIMIT_S, environment, wait_for, with_word
from tests.support.images import BUSYBOX
from tests.support.podman import podman_engine
from tests.support.third_party_plugins.troubles import list_points

__all__ = ["podman_engine"]
pytestmark = [pytest.mark.root, pytest.mark.timeout(300)]

JOB = """
job "shop" {
  group "web" {
    count = 0
    task "app" {
      driver       = "%s"
      kill_signal  = "SIGKILL"
      env { GREETING = "hello" }
      resources {
        cpu    = 10
        memory = 64
      }
      config {
        command = "/bin/false"
        %s
      }
    }
  }
}
"""
CONTAINER = f'image = "{BUSYBOX}"\nnetwork_mode = "none"'
RAW_EXEC, DOCKER = "raw_exec", pytest.param("docker", marks=pytest.mark.docker)
DRIVERS = [
    RAW_EXEC,
    pytest.param("exec", marks=pytest.mark.runc),
    DOCKER,
    pytest.param("podman", marks=pytest.mark.podman),
]


@pytest.fixture
def agent(request, make_agent, driver):
    if driver == "docker":
        with new_engine() as engine:
            agent = make_agent(f'plugin "docker" {{\n config {{ endpoint = "{engine.endpoint}" }}\n}}')
            yield deployed(agent, driver, CONTAINER, engine.endpoint)
    elif driver == "podman":
        endpoint = request.getfixturevalue("podman_engine").endpoint
        agent = make_agent(f'plugin "podman" {{\n config {{ socket_path = "{endpoint}" }}\n}}')
        yield deployed(agent, driver, CONTAINER, endpoint)
    else:
        yield deployed(make_agent(), driver, "", "")


def deployed(agent, driver, config, endpoint):
    agent.engine = endpoint
    agent.start().run("job", "run", "-detach", agent.job(JOB % (driver, config)))
    return agent


@contextmanager
def once(agent, *words, **streams):
    command = [sys.executable, "-m", "daemon.cli.main", "once", *words]
    with subprocess.Popen(
        command, env=environment() | {"ENCAMP_ADDR": f"ipc://{agent.socket}"}, **streams
    ) as client:
        try:
            yield client
            client.wait(LIMIT_S)
        finally:
            client.kill()


def leftovers(agent, word="86399"):
    """Runs, their processes, and all containers."""
    left = agent.json("job", "status", "-json", "shop")["Runs"] + with_word(word, agent.relatives())
    if agent.engine:
        env = os.environ | {"DOCKER_HOST": agent.engine}
        left += subprocess.run(
            ["docker", "ps", "-aq"], env=env, capture_output=True, check=True
        ).stdout.split()
    return left


@contextmanager
def in_terminal(agent, *words):
    master, slave = os.openpty()
    fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("HHHH", 31, 97, 0, 0))

    def expect(text):
        screen = b""
        while text not in screen:
            assert select.select([master], [], [], LIMIT_S)[0], screen
            screen += os.read(master, 4096)

    with once(agent, *words, stdin=slave, stdout=slave, stderr=slave) as client:
        try:
            yield client, lambda keys: os.write(master, keys), expect
        finally:
            os.close(slave)
            os.close(master)


@pytest.mark.parametrize("driver", DRIVERS)
def test_pipes_are_exact_a_terminal_works_and_nothing_stays(agent):
    data = random.Random(1).randbytes(3_000_000)
    script = 'echo "$GREETING ${EXTRA}" >&2; cat; exit 7'
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with once(agent, "-e", "EXTRA=${a}", "shop/web", "sh", "-c", script, **pipes) as client:
        output, errors = client.communicate(data, LIMIT_S)
    assert (client.returncode, output == data) == (7, True), errors
    assert errors.endswith(b"hello ${a}\n")

    with in_terminal(agent, "shop", "sh") as (client, type_, expect):
        expect(b"# " if agent.engine else b" ")
        type_(b"stty size; sh -c 'echo $((6 * 7)); exec sleep 86399'\n")
        expect(b"31 97\r\n42")
        type_(b"\x03")
        expect(b"^C")
        type_(b"exit 5\n")
        assert client.wait(LIMIT_S) == 5

    with in_terminal(agent, "shop", "sh", "-c", "trap '' INT; echo up; sleep 86399") as (
        client,
        type_,
        expect,
    ):
        expect(b"up")
        type_(b"\x03\x03\x03")
        expect(b"press Enter and type `~.`")
        type_(b"\r~.")
        assert client.wait(LIMIT_S) == 1

    master, slave = os.openpty()
    with once(agent, "shop", "sh", "-c", "exec yes 86399", stdin=slave, stdout=slave, stderr=slave):
        os.close(slave)
        while b"86399" not in os.read(master, 4096):
            pass
        os.close(master)
    wait_for("the end of a run whose terminal is closed", lambda: not leftovers(agent), 40)

    refused = agent.run("exec", "-e", "DRY_RUN=1", "shop", "true", check=False)
    assert refused.returncode == 1 and "env KEY=VALUE" in refused.stderr
    missing = agent.run("once", "shop", "no-such-program", check=False)
    assert missing.returncode == 1 and "no-such-program" in missing.stderr
    wait_for("the removal of all runs", lambda: not leftovers(agent), detail=agent.tail)
    assert "no failure" in agent.run("job", "failures", "shop").stdout


@pytest.mark.long
@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize("megabytes", [0.3, 3, 6])
def test_a_slow_reader_gets_the_output_of_a_program_that_has_ended(agent, megabytes):
    size = int(megabytes * 1e6)
    with once(agent, "-no-i", "shop", "head", "-c", str(size), "/dev/zero", stdout=subprocess.PIPE) as client:
        count = 0
        while chunk := client.stdout.read(1_000_000):
            count += len(chunk)
            # sleep: Docker drops what nobody has read two seconds after the exit
            time.sleep(3.5)
    assert (client.returncode, count) == (0, size)


@pytest.mark.parametrize("driver", [RAW_EXEC])
def test_a_run_ends_with_its_client_its_timeout_or_its_job(agent):
    waiting = ("shop", "sh", "-c", "echo up; exec sleep 86399")
    with once(agent, "-no-i", *waiting, stdout=subprocess.PIPE) as client:
        assert client.stdout.readline() == b"up\n"
        client.send_signal(signal.SIGINT)
    wait_for("the end of the interrupted run", lambda: not leftovers(agent))

    late = agent.run("once", "-timeout", "1s", *waiting, check=False)
    assert late.returncode == 137 and "timeout" in late.stderr

    huge = agent.run("once", "-memory", "99999999", *waiting, check=False)
    assert huge.returncode == 2 and "memory" in huge.stderr and not leftovers(agent)

    run_id = agent.run("once", "-detach", "shop", "sh", "-c", "echo report; exit 3").stdout.strip()
    wait_for("its result", lambda: "exit code 3" in agent.run("job", "status", run_id).stdout)
    assert "report" in agent.run("job", "logs", "-f", run_id).stdout

    with once(agent, "-no-i", *waiting, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as client:
        assert client.stdout.readline() == b"up\n"
        agent.run("job", "stop", "-purge", "shop")
        assert client.wait(LIMIT_S) == 137 and b"the job is stopped" in client.stderr.read()
    assert agent.json("job", "status", "-json") == [] and not with_word("86399", agent.relatives())
    assert agent.run("job", "status", run_id, check=False).returncode == 1


PLUGIN = """
import msgspec
from encamp import Command, ProcessDriver, hookimpl

class Config(msgspec.Struct):
    command: str

class Plain(ProcessDriver):
    name, task_config = "plain", Config
    def command(self, task, config):
        return Command(argv=[config.command])

class Own(Plain):
    name = "own"
    async def start(self, task):
        return await super().start(task)

@hookimpl
def encamp_drivers():
    return [Plain, Own]
"""


@pytest.mark.long
def test_drivers_of_third_parties_run_commands_or_refuse_them(make_agent, tmp_path, monkeypatch):
    (tmp_path / "trouble_others.py").write_text(PLUGIN)
    list_points(tmp_path, ["others"])
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    agent = deployed(make_agent(), "plain", "", "")
    assert agent.run("once", "shop", "sh", "-c", "echo $GREETING; cat", stdin="in").stdout == "hello\nin"
    agent.run("job", "run", "-detach", agent.job(JOB % ("own", "")))
    refused = agent.run("once", "shop", "true", check=False)
    assert refused.returncode == 1 and "can only run a task's own command" in refused.stderr
    run_id = agent.run("once", "-detach", "shop").stdout.strip()
    wait_for("its result", lambda: "exit code 1" in agent.run("job", "status", run_id).stdout)


@pytest.mark.long
def test_a_node_without_remote_exec_refuses_runs(make_agent):
    agent = deployed(make_agent("client { disable_remote_exec = true }"), "raw_exec", "", "")
    refused = agent.run("once", "shop", "true", check=False)
    assert refused.returncode == 1 and "disable_remote_exec" in refused.stderr


@pytest.mark.long
def test_a_run_whose_agent_was_killed_is_ended_and_not_repeated(durable_agent, tmp_path):
    agent = durable_agent
    agent.engine = ""
    agent.run("job", "run", "-detach", agent.job(JOB % ("raw_exec", "")))
    script = f"echo started >>{tmp_path}/starts; echo up; exec sleep 86399"
    with once(
        agent, "-no-i", "shop", "sh", "-c", script, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as client:
        assert client.stdout.readline() == b"up\n"
        agent.kill()
        assert client.wait(LIMIT_S) == 1 and b"result is unknown" in client.stderr.read()
    agent.start()
    wait_for("its end", lambda: not leftovers(agent), 90, agent.tail)
    assert (tmp_path / "starts").read_text() == "started\n"


@pytest.mark.long
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("driver", [RAW_EXEC, DOCKER])
def test_nothing_is_left_of_100_runs_half_of_whose_clients_are_killed(agent):
    dice = random.Random(2)
    words = ("-memory", "10", "shop", "sh", "-c", "echo up; read line || exit 9; exit $line")
    for _ in range(50):
        assert agent.run("once", *words, stdin="4\n", check=False).returncode == 4
        with once(agent, *words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
            # some die before their request, some before their task has started, and the others later
            select.select([client.stdout], [], [], dice.choice((dice.uniform(0.1, 1), LIMIT_S)))
            client.kill()
    assert leftovers(agent), "a run goes on for a minute without its client"
    wait_for("the end of all runs", lambda: not leftovers(agent, words[-1]), 120, agent.tail)
    assert [job["ID"] for job in agent.json("job", "status", "-json")] == ["shop"]
    assert "shop" not in agent.run("alerts").stdout
    wait_for("the removal of all files", lambda: not list((agent.data_dir / "alloc").glob("*/*")))
