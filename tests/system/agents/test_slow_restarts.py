"""Agents that take their time: no task is killed for it."""

import socket
import time

import psutil
import pytest

from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC, AgentFactory
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service
from tests.system.agents.test_disconnect import node_config, nodes

pytestmark = pytest.mark.timeout(300)

ON_LATE = 'constraint {\n attribute = "${meta.late}"\n value = "1"\n}'


def tasks(agent: Agent) -> set[int]:
    return {
        each.pid
        for each in agent.relatives()
        if each.name() == "sleep" and each.status() != psutil.STATUS_ZOMBIE
    }


def with_a_node(make_agent: AgentFactory, config: str = "") -> tuple[Agent, Agent, set[int]]:
    server = make_agent(config, name="server").start()
    late = node_config(server).replace("enabled = true", 'enabled = true\n meta {\n late = "1"\n}', 1)
    node = make_agent(late, dev=False, name="late").start()
    wait_for("two ready nodes", lambda: len(nodes(server)) == 2)
    server.run(
        "job",
        "run",
        server.job(service("pinned", group=ON_LATE + '\nservice {\n name = "db"\n port = "80"\n}')),
    )
    return server, node, wait_for("the task", lambda: tasks(node))


def is_back(server: Agent) -> bool:
    statuses = [server.run("node", "status", each["ID"]).stdout for each in nodes(server)]
    return all(each["Status"] == "ready" for each in nodes(server)) and "restarting;" not in "".join(statuses)


@pytest.mark.parametrize("pause_s", [15, pytest.param(60, marks=pytest.mark.long)])
def test_an_agent_is_stopped_for_a_while(make_agent: AgentFactory, pause_s: int) -> None:
    server, node, before = with_a_node(make_agent)
    assert node.stop() == 0
    until_s = time.monotonic() + pause_s

    def has_passed() -> bool:
        assert server.running("pinned") and server.json("service", "info", "-json", "db")
        return time.monotonic() > until_s

    wait_for("the pause", has_passed, pause_s + 30)
    node.start()
    wait_for("the return", lambda: is_back(server))
    assert tasks(node) == before and len(server.allocs("pinned")) == 1


def test_a_killed_agent_returns_after_its_node_was_given_up(make_agent: AgentFactory) -> None:
    server, node, before = with_a_node(make_agent)
    node.kill()
    wait_for("the loss", lambda: server.allocs("pinned")[0]["ClientStatus"] == "lost", 60)
    node.start()
    wait_for(
        "the service",
        lambda: server.run("service", "info", "-json", "db", check=False).stdout.count("AllocID"),
    )
    assert len(server.running("pinned")) == len(server.allocs("pinned")) == 1 and tasks(node) == before


def test_the_only_agent_is_killed_and_starts_while_its_engine_hangs(
    make_agent: AgentFactory, tmp_path
) -> None:
    path = tmp_path / "engine.sock"
    engine = f'plugin "docker" {{\n config {{\n endpoint = "unix://{path}"\n }}\n}}\n'
    # the start takes several times as long as a node may be silent
    hasty = BOTH_ROLES.replace(
        "enabled = true", 'enabled = true\n min_heartbeat_ttl = "1s"\n heartbeat_grace = "3s"', 1
    )
    agent = make_agent(BOTH_ROLES + WITH_RAW_EXEC + engine, dev=False).start()
    agent.run("job", "run", agent.job(service()))
    before = wait_for("the task", lambda: tasks(agent))
    agent.kill()
    agent.config.write_text(agent.config.read_text().replace(BOTH_ROLES, hasty))
    with socket.socket(socket.AF_UNIX) as hanging:
        hanging.bind(str(path))
        hanging.listen(100)
        agent.start(wait=False)
        wait_for("the agent", lambda: agent.node_ready() and is_back(agent), 120, agent.tail)
    assert "Node agent is restarting" in agent.run("node", "status", "-self").stdout
    assert tasks(agent) == before and len(agent.allocs("web")) == 1
