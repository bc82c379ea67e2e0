"""Full disks under a real agent: a server refuses writes and serves reads, and a node keeps its tasks running."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC, AgentFactory
from tests.support.disks import Disk, disk
from tests.support.harness import Agent, wait_for
from tests.support.jobs import pid_of, service, with_pid

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="mounting a small disk needs root"),
]


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Disk]:
    """A disk of 32 MB where the server keeps its state."""
    with disk(tmp_path / "agent" / "data" / "server", 32) as made:
        yield made


def test_a_full_disk_refuses_writes_and_serves_reads(make_agent: AgentFactory, small_disk: Disk) -> None:
    agent: Agent = make_agent(BOTH_ROLES + WITH_RAW_EXEC, dev=False).start()
    agent.run("job", "run", agent.job(service("before", count=2)))
    kept = {alloc["ID"] for alloc in agent.running("before")}
    small_disk.fill()

    def refused() -> str:
        text = service("refused", task='meta {\n  filler = "' + "x" * 200_000 + '"\n}')
        done = agent.run("job", "run", "-detach", agent.job(text), check=False)
        return done.stderr if done.returncode == 1 else ""

    said = wait_for("a write to be refused", refused, 60)
    assert "disk" in said or "space" in said, said
    assert "before" in agent.run("job", "status").stdout
    assert {alloc["ID"] for alloc in agent.running("before")} == kept

    small_disk.free()
    wait_for(
        "writes to be taken again",
        lambda: agent.run("job", "eval", "before", check=False).returncode == 0,
        60,
    )
    agent.kill()
    agent.start()
    wait_for(
        "the same allocations", lambda: {a["ID"] for a in agent.running("before")} == kept, detail=agent.tail
    )
    agent.run("job", "stop", "-yes", "before")


@pytest.fixture
def node_disk(tmp_path: Path) -> Iterator[Disk]:
    """A disk of 128 MB for the node's state and its allocations, but not for the server."""
    data = tmp_path / "agent" / "data"
    with disk(data, 128) as made:
        (tmp_path / "server").mkdir(mode=0o700)
        (data / "server").symlink_to(tmp_path / "server")
        yield made


@pytest.mark.timeout(300)
def test_tasks_end_start_and_change_on_a_full_disk(node_disk: Disk, make_agent: AgentFactory) -> None:
    agent: Agent = make_agent(BOTH_ROLES + WITH_RAW_EXEC, dev=False).start()
    sleeps = with_pid("exec sleep 300")
    small = "ephemeral_disk { size = 12 }\n"
    once = 'restart {\n attempts = 1\n delay = "100ms"\n}'
    # the file is in memory, so that only the restart depends on the disk
    template = """template {
      data = "{{ with nomadVar \\"nomad/jobs/changes\\" }}{{ .word }}{{ end }}"
      destination = "secrets/word"
      splay = "0s"
    }"""
    agent.run("var", "put", "nomad/jobs/changes", "word=old")
    jobs = {"stays": "", "ends": once, "changes": template, "stops": ""}
    for name, task in jobs.items():
        agent.run("job", "run", agent.job(service(name, args=sleeps, group=small, task=task)))
    pids = {name: pid_of(agent, name) for name in jobs}
    ids = {name: agent.running(name)[0]["ID"] for name in jobs}

    def told(name: str) -> str:
        return str(agent.json("alloc", "status", "-json", ids[name])["TaskStates"])

    node_disk.fill()
    os.kill(pids["ends"], signal.SIGKILL)
    agent.run("var", "put", "-force", "nomad/jobs/changes", "word=new")
    wait_for("the end to be noticed", lambda: not psutil.pid_exists(pids["ends"]), detail=agent.tail)
    for name in ("ends", "changes"):
        wait_for(
            f"{name} to wait",
            lambda name=name: "waits for free space" in told(name),
            60,
            detail=lambda name=name: told(name),
        )
    wait_for("the node to say so", lambda: "disk-full" in agent.run("node", "status").stdout, 60)
    agent.run("job", "run", "-detach", agent.job(service("starts", args=sleeps, group=small)))
    wait_for("the reason", lambda: "is full" in agent.run("job", "why", "starts", check=False).stdout, 60)
    agent.run("job", "stop", "-yes", "stops")
    wait_for("the stop", lambda: not psutil.pid_exists(pids["stops"]), detail=agent.tail)
    assert psutil.pid_exists(pids["stays"]) and psutil.pid_exists(pids["changes"])

    node_disk.free()
    for name in ("ends", "changes"):
        wait_for(
            f"{name} to restart", lambda name=name: told(name).count("'Started'") == 2, 60, detail=agent.tail
        )
    wait_for("the new job", lambda: agent.running("starts"), 90, detail=agent.tail)
    agent.kill()
    agent.start()
    for name in ("stays", "ends", "changes"):
        assert [each["ID"] for each in agent.running(name)] == [ids[name]]
    assert pid_of(agent, "stays") == pids["stays"] and psutil.pid_exists(pids["stays"])
    assert "internal error" not in agent.tail()

    agent.stop()
    node_disk.fill()
    agent.start()
    node_id = agent.running("stays")[0]["NodeID"]

    def capacity_mb() -> int:
        node = agent.json("node", "status", "-json", node_id)["Node"]
        return node["NodeResources"]["DiskMB"] if "unique.storage.problem" in node["Attributes"] else 0

    assert wait_for("the registration", capacity_mb, 60) >= 4 * 12, "what the allocations have reserved"
    os.kill(pids["stays"], signal.SIGKILL)
    wait_for("the new agent to report the end", lambda: "Signal: 9" in told("stays"), 60, detail=agent.tail)


@pytest.mark.runc
def test_commands_run_in_an_isolated_task_and_no_restart_stops_it(
    node_disk: Disk, make_agent: AgentFactory
) -> None:
    agent: Agent = make_agent(BOTH_ROLES, dev=False).start()
    text = service("db", group="ephemeral_disk { size = 12 }\n").replace("raw_exec", "exec")
    agent.run("job", "run", agent.job(text))
    alloc_id = wait_for("the task", lambda: agent.running("db"), 60)[0]["ID"]
    node_disk.fill()
    assert "could not start again" in agent.run("alloc", "restart", alloc_id, check=False).stderr
    assert agent.run("alloc", "exec", alloc_id, "/bin/echo", "inside").stdout == "inside\n"
    node_disk.free()
    agent.run("job", "stop", "-yes", "db")
