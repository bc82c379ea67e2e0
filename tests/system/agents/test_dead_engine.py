"""A node's container engine stops: what has ended with it runs again, and what still runs is left alone."""

import json
import os
import signal
import tempfile
import time
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from tests.support.engine import Dockerd, api, end_private, new_engine
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX, ensure_busybox

pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(600)]

PLUGIN = 'plugin "docker" {\n config { endpoint = "%s" }\n}\n'
JOB = """
job "%(name)s" {
  group "g" {
    %(group)s
    update { min_healthy_time = "1s" }
    restart {
      mode  = "delay"
      delay = "1s"
    }
    reschedule { delay = "5s" }
    task "t" {
      driver       = "docker"
      kill_timeout = "1s"
      config {
        image        = "%(image)s"
        network_mode = "none"
        init         = true
        args         = ["sleep", "%(seconds)s"]
      }
      resources { memory = 32 }
    }
  }
}"""
#: by how long its container sleeps, which tells its processes from all others, also of tests that run beside it.
SECONDS = {
    name: f"71{number}{os.getpid()}" for number, name in enumerate(("worker", "bound", "drained", "project"))
}
PROJECT = f"""
name: project
services:
  first: &service
    image: {BUSYBOX}
    network_mode: none
    init: true
    restart: always
    command: [sleep, "{SECONDS["project"]}"]
  second: *service
"""
BOUND = "ephemeral_disk { sticky = true }"


@pytest.fixture
def engines():
    """The first has `live-restore`, until a test starts it without."""
    first = Dockerd(
        Path(tempfile.mkdtemp(prefix="encamp-eng-")), own_network=True, options=("--live-restore",)
    )
    try:
        first.start()
        with closing(api(first.endpoint)) as client:
            ensure_busybox(client)
        with new_engine(own_network=True) as second:
            yield first, second
    finally:
        first.signal(signal.SIGCONT)
        end_private(first)


def form(machines, engines):
    """Returns the server, whose node takes no work yet, and the node with the first engine."""
    server, node, *_ = machines
    node.add_settings(PLUGIN % engines[0].endpoint)
    server.add_settings(PLUGIN % engines[1].endpoint)
    server.set_up("init", "-advertise", server.ip, "-no-ingress")
    node.set_up("join", server.token())
    server.as_root("node", "eligibility", "-disable", "m1")
    return server, node


def without_live_restore(engine):
    engine.stop_engine()
    engine.options = ()
    engine.start()


def run(server, name, group=""):
    text = JOB % {"name": name, "group": group, "image": BUSYBOX, "seconds": SECONDS[name]}
    server.as_root("job", "run", "-", stdin=text)


def pids(name):
    processes = psutil.process_iter(["cmdline"])
    return {process.pid for process in processes if process.info["cmdline"] == ["sleep", SECONDS[name]]}


def allocations(server, name):
    """The node and status of each, oldest first."""
    allocs = json.loads(server.as_root("job", "status", "-json", name))["Allocations"]
    return [(alloc["NodeName"], alloc["ClientStatus"]) for alloc in reversed(allocs)]


def containers(engine):
    with closing(api(engine.endpoint)) as client:
        return [container["Id"] for container in client.containers(all=True)]


def test_what_has_ended_with_its_engine_moves_unless_its_data_is_there(engines, machines):
    engine = engines[0]
    without_live_restore(engine)
    server, node = form(machines, engines)
    run(server, "worker")
    run(server, "bound", BOUND)
    (server.home / "compose.yaml").write_text(PROJECT)
    server.as_root("job", "run", "compose.yaml")
    server.as_root("node", "eligibility", "-enable", "m1")

    engine.stop_engine()
    engine.start()
    wait_for("all to heal", lambda: pids("worker") and pids("bound") and len(pids("project")) == 2, 60)
    assert allocations(server, "worker") == allocations(server, "bound") == [("m2", "running")]

    ended = containers(engine)
    with closing(api(engine.endpoint)) as client:
        for container in ended:
            client.update_container(container, restart_policy={"Name": "always"})
    engine.stop_engine()
    wait_for("the replacements", lambda: pids("worker") and len(pids("project")) == 2, 150)
    assert allocations(server, "worker")[0] == ("m2", "failed")
    assert allocations(server, "bound") == [("m2", "running")]
    assert "1 allocation missing" in server.as_root("job", "why", "bound", code=None)

    node.restart_agent(lambda: None)
    wait_for("the agent", lambda: "secrets" in server.as_root("alloc", "fs", "-job", "bound", "t", code=None))
    engine.start()
    wait_for("the removal of the old containers", lambda: set(ended).isdisjoint(containers(engine)), 60)
    wait_for("the instance with data", lambda: pids("bound"), 45)
    assert allocations(server, "bound") == [("m2", "running")]
    assert [len(pids(name)) for name in ("worker", "bound", "project")] == [1, 1, 2]


def test_a_drain_does_not_wait_for_an_instance_that_is_dead(engines, machines):
    without_live_restore(engines[0])
    server, _ = form(machines, engines)
    run(server, "drained", BOUND)
    server.as_root("node", "eligibility", "-enable", "m1")
    engines[0].stop_engine()
    server.as_root("node", "drain", "-enable", "-yes", "-detach", "m2")
    moved = [("m2", "complete"), ("m1", "running")]
    wait_for("the replacement", lambda: allocations(server, "drained") == moved, 45)
    assert len(pids("drained")) == 1


@pytest.mark.parametrize("outage", ["stopped", pytest.param("hung", marks=pytest.mark.long)])
def test_a_container_that_outlives_its_engine_is_left_alone_until_it_ends(engines, machines, outage):
    server, _ = form(machines, engines)
    run(server, "worker")
    server.as_root("node", "eligibility", "-enable", "m1")
    (pid,) = pids("worker")
    if outage == "hung":
        engines[0].signal(signal.SIGSTOP)
    else:
        engines[0].stop_engine()
    time.sleep(60)  # sleep: a dead instance would have been replaced by now
    assert pids("worker") == {pid}
    assert allocations(server, "worker") == [("m2", "running")]

    psutil.Process(pid).kill()
    replaced = [("m2", "failed"), ("m1", "running")]
    wait_for("the replacement", lambda: allocations(server, "worker") == replaced, 120)
