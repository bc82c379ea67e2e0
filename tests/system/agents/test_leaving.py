"""A node that leaves before its machine shuts down, by the word of its own agent, which has a node's key only."""

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil
import pytest

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.loopback import reserve_subnet


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    made = LocalCluster(tmp_path, servers=1, nodes=2, subnet=reserve_subnet())
    try:
        made.start()
        yield made
    finally:
        made.stop()


def at_node(cluster: LocalCluster, *words: str) -> subprocess.CompletedProcess[str]:
    """A command that is typed on the machine of node1."""
    socket = cluster.nodes["node1"].place / "data" / "agent.sock"
    return cluster.run(*words, environment={"ENCAMP_ADDR": f"ipc://{socket}", "ENCAMP_KEY_FILE": ""})


def nodes(cluster: LocalCluster) -> dict[str, str]:
    """Eligibility by name."""
    done = cluster.run("node", "status", "-json")
    return {node["Name"]: node["SchedulingEligibility"] for node in json.loads(done.stdout or "[]")}


def test_a_node_moves_its_work_and_comes_back(cluster: LocalCluster, tmp_path: Path) -> None:
    wait_for("both nodes", lambda: len(nodes(cluster)) == 2)
    (tmp_path / "job.hcl").write_text(
        service("calm", count=2, group="constraint {\n  distinct_hosts = true\n}")
    )
    assert cluster.run("job", "run", "-detach", str(tmp_path / "job.hcl")).returncode == 0

    def places() -> dict[str, str]:
        done = cluster.run("job", "allocs", "-json", "calm")
        return {
            row["NodeName"]: row["ClientStatus"]
            for row in json.loads(done.stdout)
            if row["DesiredStatus"] == "run"
        }

    wait_for("both to run", lambda: places() == {"node1": "running", "node2": "running"})
    done = at_node(cluster, "node", "leave", "-deadline", "2s")
    assert done.returncode == 0, done.stderr
    assert places().keys() == {"node2"} and nodes(cluster) == {"node1": "ineligible", "node2": "eligible"}
    refused = at_node(cluster, "node", "drain", "-enable", "-yes", "node2")
    assert refused.returncode == 1 and "a node's key is valid only for its node" in refused.stderr
    assert at_node(cluster, "node", "leave", "-undo").returncode == 0
    wait_for("it to run there again", lambda: places() == {"node1": "running", "node2": "running"})
    assert nodes(cluster) == {"node1": "eligible", "node2": "eligible"}


GROUP = """
  group "{name}" {{
    {more}
    task "t" {{
      driver      = "raw_exec"
      kill_signal = "SIGUSR1"
      config {{
        command = "/bin/sh"
        args    = ["-c", "trap 'sleep {s}; echo {name}-down >>{log}; exit 0' USR1; echo {name}-up >>{log}; {loop}"]
      }}
    }}
  }}
"""


@pytest.mark.timeout(300)
def test_without_a_server_a_node_stops_its_tasks_in_order_and_starts_them_again(cluster, tmp_path):
    log = tmp_path / "order"
    group = partial(GROUP.format, log=log, loop="while :; do sleep 0.1; done", more="", s=0)
    web = group(name="web", s=1, more='depends_on {\n group = "db"\n condition = "started"\n}')
    wait_for("both nodes", lambda: len(nodes(cluster)) == 2)
    assert cluster.run("node", "eligibility", "-disable", "node2").returncode == 0
    for kind, groups in (
        ("service", group(name="db") + web),
        ("system", group(name="logs")),
        ("batch", group(name="export")),
    ):
        (tmp_path / "job.hcl").write_text(f'job "{kind}" {{\n type = "{kind}"\n {groups}}}')
        assert cluster.run("job", "run", "-detach", str(tmp_path / "job.hcl")).returncode == 0
    wait_for("all tasks", lambda: log.exists() and len(log.read_text().split()) == 4, 60)
    log.write_text("")
    (server,) = cluster.servers.values()
    server.signal(signal.SIGSTOP)

    done = at_node(cluster, "node", "leave")
    assert done.returncode == 0 and "by itself" in done.stderr
    stopped = log.read_text().split()
    stopped.remove("export-down")
    assert stopped == ["web-down", "db-down", "logs-down"]

    log.write_text("")
    server.signal(signal.SIGCONT)
    assert "start again" in at_node(cluster, "node", "leave", "-undo").stdout
    wait_for(
        "all tasks", lambda: set(log.read_text().split()) == {"web-up", "db-up", "logs-up", "export-up"}, 90
    )
    statuses = {
        row["ClientStatus"] for row in json.loads(cluster.run("job", "allocs", "-json", "batch").stdout)
    }
    assert "complete" not in statuses


@pytest.mark.parametrize("kind", ["service", "system", "batch"])
def test_a_sticky_disk_outlasts_the_shutdown_of_the_only_machine(durable_agent, tmp_path, kind):
    agent, seen = durable_agent, tmp_path / "seen"
    script = f"echo start >> local/starts; cp local/starts {seen}; exec sleep 1000"
    task = f'task "t" {{\n driver = "raw_exec"\n config {{\n command = "/bin/sh"\n args = ["-c", "{script}"]\n}}\n}}'
    group = f'group "g" {{\n ephemeral_disk {{ sticky = true }}\n {task}\n}}'
    agent.run("job", "run", "-detach", agent.job(f'job "j" {{\n type = "{kind}"\n {group}\n}}'))
    wait_for("the first start", lambda: seen.exists() and agent.running("j"))
    agent.run("node", "leave")
    seen.unlink()
    agent.run("node", "leave", "-undo")
    assert wait_for("the second start", lambda: seen.exists() and seen.read_text()) == "start\nstart\n"


def test_batch_work_that_a_shutdown_ends_while_the_agent_is_away_runs_again(durable_agent, tmp_path):
    agent, log = durable_agent, tmp_path / "order"
    restart = 'restart { delay = "1s" }'
    group = GROUP.format(name="export", log=log, loop="while :; do sleep 0.1; done", more=restart, s=0)
    agent.run(
        "job",
        "run",
        "-detach",
        agent.job(f'job "export" {{\n type = "batch"\n {group.replace("USR1", "TERM")}}}'),
    )
    wait_for("the task", lambda: log.exists() and agent.running("export"))
    agent.stop()
    for process in agent.relatives():
        with suppress(psutil.NoSuchProcess):
            process.terminate()
    wait_for("the end of the supervisor", lambda: not agent.relatives())
    (agent.data_dir / "client" / "boot_id").write_text("an earlier boot\n")
    agent.start()
    wait_for("a second run", lambda: log.read_text().split() == ["export-up", "export-down", "export-up"], 60)
