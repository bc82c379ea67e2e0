"""Devices from a plugin to a task: jobs share what a node has, one after the other."""

import os
from pathlib import Path

import pytest

from tests.support.agent_fixtures import AgentFactory
from tests.support.harness import Agent, wait_for
from tests.support.jobs import service


@pytest.fixture
def gadget(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Install the plugin as pip would; the file that has the node's devices."""
    info = tmp_path / "site" / "gadgets-1.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: gadgets\nVersion: 1\n")
    (info / "entry_points.txt").write_text("[encamp.plugins]\ngadgets = gadgets\n")
    path = os.pathsep.join([str(info.parent), str(Path(__file__).parent)])
    monkeypatch.setenv("PYTHONPATH", path)
    devices = tmp_path / "devices"
    devices.write_text("g0\n")
    return devices


ASKING = """
device "acme/gadget" {
  constraint {
    attribute = "${device.attr.memory}"
    operator  = ">="
    value     = "4 GiB"
  }
}
"""


def submit(agent: Agent, name: str) -> None:
    """A job that needs one device and prints what it got."""
    text = service(name, args='["-c", "echo has $GADGETS; exec sleep 300"]')
    asking = text.replace("memory = 32\n", f"memory = 32\n{ASKING}")
    agent.run("job", "run", "-detach", agent.job(asking))


def has_device(agent: Agent, name: str) -> None:
    """Wait until the job runs and has said which device it got."""
    wait_for(f"{name} to run", lambda: agent.running(name), detail=agent.tail)
    wait_for("its output", lambda: "has g0" in agent.run("job", "logs", name, check=False).stdout)


def waits(agent: Agent, name: str, *words: str) -> None:
    """The job has no place, and `job why` says these words."""

    def told() -> bool:
        said = agent.run("job", "why", name, check=False).stdout
        return all(word in said for word in words)

    wait_for(f"{name} to wait", told, detail=lambda: agent.run("job", "why", name, check=False).stdout)
    assert not agent.running(name)


def test_jobs_take_turns_with_the_only_device(make_agent: AgentFactory, gadget: Path) -> None:
    agent = make_agent(f'plugin "gadgets" {{\n  config {{\n    file = "{gadget}"\n  }}\n}}').start()
    submit(agent, "first")
    has_device(agent, "first")
    submit(agent, "second")
    waits(agent, "second", "acme/gadget matching the constraints: 0 free of 1 healthy, 1 needed")

    status = agent.run("node", "status", "-self", "-stats").stdout
    assert "acme/gadget/m1  g0" in status and "7/100 %" in status
    [alloc] = agent.running("first")
    assert "Device g0: Load 7/100 %" in agent.run("alloc", "status", "-stats", alloc["ID"]).stdout

    agent.run("job", "stop", "first")
    has_device(agent, "second")

    # an unhealthy device stays with its task, and no other job gets it
    gadget.write_text("g0 it is on fire\n")
    wait_for("the node to say so", lambda: "it is on fire" in agent.run("node", "status", "-self").stdout)
    assert agent.running("second")
    agent.run("job", "stop", "second")
    submit(agent, "third")
    waits(agent, "third", "acme/gadget matching the constraints: 0 healthy")
    gadget.write_text("g0\n")
    has_device(agent, "third")
