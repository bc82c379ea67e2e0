"""Real tasks, real agents: what was used can still be read after the work, and the leader, are gone."""

import json
import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC, AgentFactory
from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.loopback import loopback_cluster

MIB = 2**20
#: holds 80 MiB for a moment only.
SPIKE = f"exec {sys.executable} -c 'import time; b\"x\" * {80 * MIB}; time.sleep(600)'"


def peak(found: dict | None) -> int:
    return max(
        (each["MemoryPeak"] for one in (found or {}).get("Series", ()) for each in one["Points"]), default=0
    )


def test_a_spike_is_recorded_and_a_damaged_file_harms_no_task(make_agent: AgentFactory) -> None:
    agent = make_agent(BOTH_ROLES + WITH_RAW_EXEC, dev=False).start()
    agent.run("job", "run", "-detach", agent.job(service("web", args=json.dumps(["-c", SPIKE]), memory=500)))
    wait_for(
        "the spike", lambda: peak(agent.json("job", "usage", "-json", "web")) > 75 * MIB, detail=agent.tail
    )
    [task] = agent.json("job", "recommend", "-json", "web")["Tasks"]
    assert 80 < task["Proposed"]["Memory"] < 200
    assert "-   memory = 500" in agent.run("job", "recommend", "web").stdout
    assert "500 -> " in agent.run("job", "recommend").stdout
    assert "reserved 500 MiB" in agent.run("job", "usage", "-since", "1h", "web").stdout
    assert "total" in agent.run("node", "usage").stdout

    (agent.data_dir / "client" / "usage.db").write_bytes(b"damaged" * 1000)
    wait_for("a new history", lambda: peak(agent.json("job", "usage", "-json", "web")), detail=agent.tail)
    assert "damaged file" in agent.run("job", "usage", "web").stdout
    assert agent.json("job", "recommend", "-json", "web")["Tasks"][0]["Proposed"]["Memory"] == 500
    [alloc] = agent.running("web")
    assert not any(each["Restarts"] for each in alloc["TaskStates"].values())


@pytest.mark.runc
@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("runc") is None, reason="needs root and runc")
@pytest.mark.parametrize("script", ["exec tail /dev/zero", "tail /dev/zero; sleep 300"])
def test_a_task_or_its_child_is_killed_at_once_and_is_proposed_more(
    make_agent: AgentFactory, script: str
) -> None:
    agent = make_agent(BOTH_ROLES + WITH_RAW_EXEC, dev=False).start()
    job = service("leak", driver="exec", args=json.dumps(["-c", script]), memory=64)
    agent.run("job", "run", "-detach", agent.job(job))
    wait_for(
        "the kill", lambda: "OOM-killed" in agent.run("job", "recommend", "leak").stdout, detail=agent.tail
    )
    assert agent.json("job", "recommend", "-json", "leak")["Tasks"][0]["Proposed"]["Memory"] >= 96
    assert "limit 64 MiB" in agent.run("job", "usage", "leak").stdout


@pytest.mark.long
def test_a_launch_counts_after_garbage_collection_and_a_failover(tmp_path: Path) -> None:
    text = service("night", type_="batch", args=json.dumps(["-c", SPIKE]), memory=200)
    (tmp_path / "job.hcl").write_text(text.replace("{\n", "{\nparameterized {}\n", 1))
    with loopback_cluster(tmp_path, nodes=1) as cluster:

        def usage(server: str = "server1") -> dict:
            return cluster.read("job", "usage", "-json", "night", server=server) or {}

        def is_collected(launch: str) -> bool:
            cluster.run("system", "gc")
            return cluster.run("job", "inspect", launch).returncode == 1

        cluster.run("job", "run", "-detach", str(tmp_path / "job.hcl")).check_returncode()
        launch = re.findall(r"night/[\w-]+", cluster.run("job", "dispatch", "-detach", "night").stdout)[0]
        wait_for("the spike", lambda: peak(usage()) > 75 * MIB)
        cluster.run("job", "stop", "-yes", launch).check_returncode()
        wait_for("the collection", lambda: is_collected(launch))
        # one of them leads
        for dead, asked in (("server1", "server2"), ("server2", "server3"), ("server3", "server1")):
            cluster.members[dead].kill()
            wait_for("the history", lambda asked=asked: peak(usage(asked)) > 75 * MIB, 90)
            cluster.members[dead].start()
        cluster.members["node1"].kill()
        assert wait_for("the warning", lambda: usage().get("Missing"), 60)[0]["Name"] == "node1"
        cluster.members["node1"].start()
        wait_for("the history", lambda: peak(usage()) > 75 * MIB, 90)
