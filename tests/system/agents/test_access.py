"""`encamp forward` and `encamp cp` with real tasks."""

import glob
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.engine import private_engine
from tests.support.harness import Agent, wait_for
from tests.support.images import BUSYBOX
from tests.support.macos import mac_environment
from tests.support.members import ENCAMP, members
from tests.support.podman import podman_engine
from tests.support.shipping import Engine

__all__ = ["private_engine", "podman_engine"]
pytestmark = [pytest.mark.root, pytest.mark.timeout(600)]

JOB = """
job "%(name)s" {
  group "app" {
    count = %(count)d
    update { min_healthy_time = "0s" }
    network {
      %(network)s
    }
    task "app" {
      driver      = "%(driver)s"
      user        = "%(user)s"
      kill_signal = "SIGKILL"
      config {
        command = "/bin/sh"
        args    = ["-c", <<SCRIPT
%(script)s
SCRIPT
        ]
        %(config)s
      }
    }
  }
}
"""
MOCK = """
job "mock" {
  update { min_healthy_time = "0s" }
  task "app" {
    driver = "mock_driver"
    config { run_for = "1h" }
  }
}
"""
ECHO = "busybox nc -ll -p $NOMAD_PORT_echo -e cat"
ON_LOOPBACK = "echo hello >/tmp/index.html; exec busybox httpd -f -p 127.0.0.1:8000 -h /tmp"
IMAGE = f'image = "{BUSYBOX}"\n'
POSTGRES = max(glob.glob("/usr/lib/postgresql/*/bin"), default="")


def job(name, script, driver="raw_exec", network="", config="", user="", count=1):
    return JOB % locals()


def run(agent, *words, **more):
    agent.run("job", "run", agent.job(job(*words, **more)), limit_s=60)


def refusal(agent, *words):
    done = agent.run(*words, check=False)
    assert done.returncode == 1 and len(done.stderr.splitlines()) == 1, done.stdout + done.stderr
    return done.stderr


@contextmanager
def background(env, *words, prefix=()):
    with subprocess.Popen(
        [*prefix, *ENCAMP, *words], env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def env_of(agent):
    """That of a Mac, as far as it can be imitated."""
    return mac_environment(agent.directory) | {"ENCAMP_ADDR": f"ipc://{agent.socket}"}


def local_port(process):
    line = process.stdout.readline()
    assert line, process.stderr.read()
    return int(re.search(r"127\.0\.0\.1:(\d+)", line)[1])


def exchange(port, data):
    """Sends while it receives, and ends its sending first."""
    with socket.create_connection(("localhost", port), 60) as connection, ThreadPoolExecutor() as pool:
        response = pool.submit(connection.makefile("rb").read)
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return response.result()


def fetched(agent, target, port):
    script = "busybox wget -qO- http://127.0.0.1:$ENCAMP_FORWARD_PORT/"
    return agent.run(
        "forward", target, f"0:{port}", "--", "env", "-u", "http_proxy", "sh", "-c", script
    ).stdout


def test_a_forward_in_the_nodes_network(dev_agent):
    agent = dev_agent
    run(agent, "shop", ECHO, network='port "echo" {}\nport "shut" {}')
    with background(env_of(agent), "forward", "shop/app", "echo", "0:shut") as forward:
        echo, shut = local_port(forward), local_port(forward)
        data = os.urandom(20_000_000)
        assert exchange(echo, data) == data

        assert "Address already in use" in refusal(agent, "forward", "shop", f"{echo}:echo")
        assert "echo (" in refusal(agent, "forward", "shop", "http")
        assert "not one of the allocation's own" in refusal(agent, "forward", "shop", f"0:{echo}")
        assert agent.run("forward", "shop", "echo", "--", "sh", "-c", "exit 7", check=False).returncode == 7

        with (
            pytest.raises(ConnectionResetError),
            socket.create_connection(("localhost", shut), 60) as refused,
        ):
            refused.recv(1)
        assert "at port shut: Connection refused" in forward.stderr.readline()

        [alloc] = agent.running("shop")
        agent.run("alloc", "stop", "-detach", alloc["ID"])
        assert exchange(echo, b"in the gap") == b"in the gap"
        assert "has ended" in refusal(agent, "forward", alloc["ID"][:8], "echo")
        agent.run("job", "stop", "-detach", "shop")
        assert forward.wait(60) == 1 and "is stopped" in forward.stderr.read()


def check_copies(agent, name, folder):
    """`folder` is one in which the task's user, nobody, may write."""
    here = agent.directory / name
    (here / "tree/sub").mkdir(parents=True)
    data = os.urandom(3_000_000)
    (here / "tree/sub/data").write_bytes(data)
    (here / "tree/etc").symlink_to("/etc")
    assert "Copied 1 file" in agent.run("cp", f"{here}/tree", f"{name}:{folder}").stdout
    inside = agent.run("alloc", "exec", "-job", name, "stat", "-c", "%u %s", f"{folder}/tree/sub/data")
    assert inside.stdout == "65534 3000000\n"
    with background(env_of(agent), "cp", f"{name}/app:{folder}/tree", f"{here}/back") as download:
        assert download.wait(60) == 0, download.stderr.read()
    assert (here / "back/sub/data").read_bytes() == data and os.readlink(here / "back/etc") == "/etc"

    assert "cannot write" in refusal(agent, "cp", f"{here}/tree/sub/data", f"{name}:{folder}/tree/etc/")
    assert "No such file" in refusal(agent, "cp", f"{name}:/none", str(here))
    assert "kernel" in refusal(agent, "cp", f"{name}:/proc/version", str(here))
    assert sorted(os.listdir(here)) == ["back", "tree"]


@pytest.fixture
def open_folder():
    """Other users cannot enter pytest's own folders."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        Path(folder, "shared").mkdir()
        shutil.chown(f"{folder}/shared", "nobody")
        yield Path(folder)


def test_copies_of_tasks_without_an_image(open_folder):
    agent = Agent(open_folder / "agent")
    try:
        run(agent.start(), "jail", "sleep 999", "exec", user="nobody")
        check_copies(agent, "jail", "/local")
        run(agent, "raw", "sleep 999", user="nobody", count=2)
        check_copies_of_replicas(agent, open_folder / "shared")
        agent.run("job", "run", agent.job(MOCK))
        assert "'mock_driver' does not support it" in refusal(agent, "cp", "mock:/x", ".")
    finally:
        agent.clean_up()


def check_copies_of_replicas(agent, folder):
    (folder / "private").touch(0o600)
    (folder / "public").write_text("text")
    done = agent.run("cp", f"raw:{folder}", "copy", check=False)
    assert "one of 2 instances" in done.stderr and "private is not copied: Permission denied" in done.stderr
    assert done.returncode == 1 and os.listdir(agent.directory / "copy") == ["public"]
    assert "Permission denied" in agent.run("cp", "copy/public", f"raw:{folder}/private", check=False).stderr

    with open(agent.directory / "large", "wb") as large:
        large.truncate(4 * 2**30)
    with background(env_of(agent), "cp", large.name, f"raw:{folder}"):
        wait_for("the copy to begin", lambda: len(os.listdir(folder)) == 3)
    wait_for("its file to be removed", lambda: sorted(os.listdir(folder)) == ["private", "public"])

    alloc_id = agent.running("raw")[0]["ID"]
    with background(env_of(agent), "cp", large.name, f"{alloc_id[:8]}:{folder}") as copy:
        wait_for("the copy to begin", lambda: len(os.listdir(folder)) == 3)
        agent.run("alloc", "signal", "-s", "KILL", alloc_id)
        assert copy.wait(60) == 1 and "has ended during the copy" in copy.stderr.read()
    assert sorted(os.listdir(folder)) == ["private", "public"]


def check_containers(agent, driver):
    run(agent, "own", ON_LOOPBACK, driver, 'port "web" { to = 8000 }', IMAGE + 'ports = ["web"]', "nobody")
    assert fetched(agent, "own", "web") == "hello\n"
    check_copies(agent, "own", "/tmp")
    assert "Permission denied" in refusal(agent, "cp", "own:/root", ".")

    run(agent, "fixed", "sleep 999", driver, config=IMAGE + 'readonly_rootfs = true\nnetwork_mode = "host"')
    assert "Read-only file system" in refusal(agent, "cp", "agent.hcl", "fixed:/root/")
    assert "not one of the allocation's own" in refusal(agent, "forward", "fixed", "0:8000")


def test_docker(make_agent, private_engine):
    agent = make_agent(f'plugin "docker" {{\n config {{ endpoint = "{private_engine.endpoint}" }}\n}}')
    # a network has room for one agent's bridge
    agent.prefix = Engine(private_engine).inside
    check_containers(agent.start(), "docker")
    service = (
        f'{{image: "{BUSYBOX}", command: [sh, -c, "{ON_LOOPBACK}"], stop_signal: SIGKILL, restart: always}}'
    )
    compose = agent.job(f"name: shop\nservices:\n  db: {service}\n  web: {service}\n", "compose.yaml")
    agent.run("job", "run", compose, limit_s=60)
    assert fetched(agent, "shop/db", 8000) == "hello\n"
    assert "shop/db, shop/web" in refusal(agent, "forward", "shop", "8000")
    # the task's root may write where only the image's other users can
    agent.run(
        "alloc", "exec", "-job", "shop", "-group", "db", "sh", "-c", "mkdir -m 700 /db; chown redis /db"
    )
    agent.run("cp", "compose.yaml", "shop/db:/db/")


@pytest.mark.long
def test_podman(make_agent, podman_engine):
    config = f'plugin "podman" {{\n config {{ socket_path = "{podman_engine.endpoint}" }}\n}}'
    check_containers(make_agent(config).start(), "podman")


@pytest.mark.long
def test_a_node_can_refuse_both(make_agent):
    agent = make_agent("client { disable_remote_exec = true }").start()
    run(agent, "shop", ECHO, network='port "echo" {}')
    assert "disable_remote_exec" in refusal(agent, "forward", "shop", "echo")
    assert "disable_remote_exec" in refusal(agent, "cp", "shop:local", ".")


def invite(server, user, rules):
    server.as_root("acl", "policy", "apply", "user", "-", stdin=f'namespace "default" {{ {rules} }}')
    user.run(*server.as_root("cluster", "invite", "alice", "-policy", "user").split()[1:])


HOLDER = """
import socket, sys
connection = socket.create_connection(("localhost", 7000))
connection.sendall(b"ping")
print(connection.recv(4).decode(), flush=True)
connection.recv(1)
"""


def test_a_token_that_may_only_forward_until_it_loses_that_right(machines):
    server, user, *_ = machines
    server.set_up("init")
    server.as_root("job", "run", "-", stdin=job("shop", ECHO, network='port "echo" {}'))
    invite(server, user, 'capabilities = ["alloc-forward"]')
    assert "read-job" in user.run("job", "status", "shop", code=1)
    assert "is refused" in user.run("cp", "shop:local", ".", code=1)
    assert "it has shop/app" in user.run("forward", "shop/db", "echo", code=1)
    inside = user.net.at(user.ip)
    with background(user.env, "forward", "shop/app@default", "7000:echo", prefix=inside) as forward:
        assert local_port(forward) == 7000
        with subprocess.Popen(
            [*inside, sys.executable, "-c", HOLDER], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as holder:
            assert holder.stdout.readline() == "ping\n"
            server.as_root(
                "acl", "policy", "apply", "user", "-", stdin='namespace "default" { policy = "read" }'
            )
            assert holder.wait(60) == 1 and "ConnectionResetError" in holder.stderr.read()
        assert forward.wait(60) == 1 and "alloc-forward" in forward.stderr.read()
    assert re.search(r"alice.*Allocations\.Forward", server.as_root("operator", "audit"))


@pytest.mark.long
@pytest.mark.skipif(not POSTGRES, reason="needs PostgreSQL")
def test_psql_outlasts_ten_deployments_and_the_loss_of_a_server(open_folder):
    with members(open_folder, 4) as machines:
        check_psql(*machines, open_folder / "shared")


def check_psql(first, second, third, user, folder):
    first.set_up("init")
    first.as_root("node", "eligibility", "-disable", "-self")
    invite(first, user, 'capabilities = ["alloc-forward"]')
    for machine in (second, third):
        machine.set_up("join", first.token("-role", "server"))
    wait_for("three voters", lambda: "survives 1 more failure" in first.status(), 120, first.status)
    inside = user.net.at(user.ip)

    def deploy(revision):
        script = (
            f"cd {folder}; test -d data || {POSTGRES}/initdb -N -U app data; exec {POSTGRES}/postgres -D data -k . "
            f"-h 127.0.0.1 -p $NOMAD_PORT_db -c cluster_name=r{revision}"
        )
        text = job("db", script, network='port "db" {}', user="nobody").replace("SIGKILL", "SIGINT")
        text = text.replace("update {", 'update {\norder = "stop-first"\n').replace('"0s" }', '"0s"\n}')
        second.as_root("job", "run", "-detach", "-", stdin=text)

    def revision_served():
        words = (
            f"{POSTGRES}/psql",
            "-tA",
            "-h",
            "localhost",
            "-U",
            "app",
            "postgres",
            "-c",
            "show cluster_name",
        )
        said = user.shell(*words, code=None).strip()
        # PostgreSQL itself refuses or ends sessions while it starts and stops
        assert re.fullmatch(r"r\d+", said) or re.search("FATAL|closed the connection", said), said
        return said

    try:
        deploy(0)
        with background(user.env, "forward", "db/app", "5432:db", prefix=inside) as forward:
            local_port(forward)
            for revision in range(11):
                deploy(revision)
                wait_for(
                    f"revision {revision}", lambda wanted=f"r{revision}": revision_served() == wanted, 120
                )
            first.net.cut(first.ip)
            assert revision_served() == "r10"
            forward.kill()
            assert not forward.stderr.read()
    finally:
        second.as_root("job", "stop", "db", code=None)
