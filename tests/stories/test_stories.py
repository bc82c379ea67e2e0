"""The main uses of encamp, with real agents and the real executable. They need no root and no system package."""

import re
import socket
import sys
import urllib.request

import psutil
import pytest

from tests.support.agent_fixtures import AgentFactory
from tests.support.harness import Agent, port_of, wait_for
from tests.support.jobs import pid_of, service, with_pid

PORT = """
network {
  port "http" {}
}
"""


def test_a_service_answers_is_logged_and_goes(dev_agent: Agent) -> None:
    args = '["-u", "-m", "http.server", "--bind", "127.0.0.1", "${NOMAD_PORT_http}"]'
    job = dev_agent.job(service("hello", command=sys.executable, args=args, group=PORT))
    done = dev_agent.run("job", "run", job)
    assert "is up" in done.stdout
    [alloc] = dev_agent.running("hello")
    port = port_of(alloc, "http")
    assert 20000 <= port <= 32000

    def answers() -> bool:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=5) as answer:
                return answer.status == 200
        except OSError:
            return False

    wait_for("the service to answer", answers)
    wait_for("its log", lambda: "GET /" in dev_agent.run("job", "logs", "-stderr", "hello").stdout)
    dev_agent.run("job", "stop", "-yes", "hello")
    wait_for("the port to be closed", lambda: not listening(port))
    assert dev_agent.running("hello") == []


def listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.thorough
def test_a_dev_agent_leaves_nothing_behind(make_agent: AgentFactory) -> None:
    agent = make_agent().start()
    agent.run("job", "run", agent.job(service("sleeper", count=2)))
    assert len(agent.running("sleeper")) == 2
    assert agent.stop() == 0
    wait_for("all its processes to be gone", lambda: not agent.relatives(), 10)
    assert not agent.socket.exists()


@pytest.mark.thorough
def test_a_rolling_update_replaces_one_after_the_other_by_health(dev_agent: Agent) -> None:
    dev_agent.run("job", "run", dev_agent.job(service("roll", count=3)))
    changed = service("roll", count=3, args='["-c", "exec sleep 301"]')
    dev_agent.run("job", "run", "-detach", dev_agent.job(changed))
    most = 0

    def newest() -> bool:
        nonlocal most
        live = [a for a in dev_agent.allocs("roll") if a["DesiredStatus"] == "run"]
        assert len(live) == 3
        fresh = [a for a in live if a["JobVersion"] == 1]
        most = max(most, sum((a["DeploymentStatus"] or {}).get("Healthy") is None for a in fresh))
        return len(fresh) == 3 and all((a["DeploymentStatus"] or {}).get("Healthy") for a in fresh)

    wait_for("all of them to be of the newest version", newest, detail=dev_agent.tail)
    assert most <= 1
    assert len({a["DeploymentID"] for a in dev_agent.running("roll")}) == 1
    wait_for("a stable version", lambda: dev_agent.json("job", "inspect", "roll")["Job"]["Stable"])


def test_tasks_outlive_the_agent_and_are_taken_back(durable_agent: Agent) -> None:
    agent = durable_agent
    agent.run("job", "run", agent.job(service("survivor", args=with_pid("exec sleep 600"))))
    pid = pid_of(agent, "survivor")
    [before] = agent.running("survivor")
    agent.kill()
    assert psutil.pid_exists(pid)
    agent.start()
    [after] = wait_for("the allocation to be reported", lambda: agent.running("survivor"))
    assert after["ID"] == before["ID"]
    assert pid_of(agent, "survivor") == pid
    assert psutil.pid_exists(pid)
    assert after["TaskStates"]["t"]["Restarts"] == 0
    agent.run("job", "stop", "-yes", "survivor", limit_s=15)
    wait_for("the task to be gone", lambda: not psutil.pid_exists(pid), 15)


@pytest.mark.thorough
def test_a_system_job_lands_on_a_node_that_joins_later(make_agent: AgentFactory) -> None:
    server = make_agent(name="server").start()
    server.run("job", "run", server.job(service("everywhere", type_="system")))
    assert len(server.running("everywhere")) == 1
    address = re.search(r"tcp://127\.0\.0\.1:\d+", server.log.read_text())
    assert address is not None
    config = f"""
client {{
  enabled = true
  servers = ["{address.group().removeprefix("tcp://")}"]
  node_class = "late"
}}
plugin "raw_exec" {{
  config {{
    enabled = true
  }}
}}
"""
    late = make_agent(config, dev=False, name="late").start()
    both = wait_for(
        "an allocation on each node",
        lambda: len(server.running("everywhere")) == 2 and server.running("everywhere"),
        detail=late.tail,
    )
    assert len({alloc["NodeID"] for alloc in both}) == 2
    # commands to the node-only agent are answered through its server, logs of its task through the node
    assert "everywhere" in late.run("job", "status").stdout
    for alloc in both:
        done = server.run("alloc", "exec", alloc["ID"], "/bin/echo", "hello")
        assert done.stdout.strip() == "hello"
    server.run("job", "stop", "-yes", "everywhere")
