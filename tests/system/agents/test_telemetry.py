"""Metrics and the debug bundle of a real agent: readable for Prometheus, and without secrets."""

import json
import re
import shutil
import subprocess
import tarfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.agent.metrics.names import METRICS
from tests.support.harness import Agent, wait_for

SECRET = "hunter2hunter2"
JOB = f"""
job "teller" {{
  group "g" {{
    task "t" {{
      driver = "raw_exec"
      env {{
        PASSWORD = "{SECRET}"
      }}
      config {{
        command = "/bin/sleep"
        args    = ["3600"]
      }}
    }}
  }}
}}
"""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Agent]:
    directory = tmp_path_factory.mktemp("telemetry")
    agent = Agent(directory / "agent", "telemetry {\n  prometheus_metrics = true\n}")
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("AGENT_TOKEN", SECRET)
            agent.start()
        (directory / "job.hcl").write_text(JOB)
        agent.run("job", "run", "-detach", str(directory / "job.hcl"))
        wait_for("the task", lambda: "encamp_task_memory_bytes" in metrics(agent))
        yield agent
    finally:
        agent.clean_up()


def metrics(agent: Agent) -> set[str]:
    found = agent.json("operator", "metrics")
    return {each["Name"] for each in found["Gauges"] + found["Counters"]}


def test_all_metrics_of_the_table_are_there(agent: Agent) -> None:
    # this agent has no sidecar (see test_mesh.py), no loop that has failed, no TLS, and no failures or launches
    absent = ("encamp_connect_", "encamp_node_loop_failures_total", "encamp_certificate_", "encamp_job_la")
    absent += ("encamp_route_",)  # see test_ingress.py
    assert metrics(agent) == {name for name in METRICS if not name.startswith(absent)}


def test_prometheus_reads_them(agent: Agent) -> None:
    port = re.findall(r"metrics are served at http://127.0.0.1:(\d+)/v1/metrics", agent.log.read_text())[-1]
    with urllib.request.urlopen(
        f"http://127.0.0.1:{port}/v1/metrics?format=prometheus", timeout=20
    ) as answer:
        served = answer.read().decode()
    printed = agent.run("operator", "metrics", "-format", "prometheus").stdout
    labels = r'encamp_task_restarts_total\{alloc_id="[\w-]+",group="g",job="teller",namespace="default",task="t"\} 0.0'
    for text in (served, printed):
        assert re.search(labels, text), text
        assert 'encamp_allocations{status="running"} 1.0' in text
        if promtool := shutil.which("promtool"):
            # Nomad's names do not follow the conventions that promtool checks
            ours = re.sub(r"(?m)^(# \w+ )?nomad_.*\n", "", text)
            judged = subprocess.run(
                [promtool, "check", "metrics"], input=ours, capture_output=True, text=True
            )
            assert judged.returncode == 0, judged.stdout + judged.stderr


def test_the_bundle_has_everything_but_secrets(agent: Agent, tmp_path: Path) -> None:
    path = tmp_path / "bundle.tar.gz"
    agent.run("operator", "debug", "-duration", "1s", "-output", str(path))
    assert path.stat().st_mode & 0o777 == 0o600
    with tarfile.open(path) as archive:
        found = {Path(each.name).name: archive.extractfile(each).read() for each in archive}  # type: ignore[union-attr]
    assert set(found) == {
        *("agent.json", "autopilot.json", "health.json", "log.txt", "members.json"),
        *("metrics.json", "metrics-later.json", "scheduler.json", "stacks.txt"),
    }
    assert b"is up: server and node" in found["log.txt"]
    assert b"== task server/leadership" in found["stacks.txt"]
    assert json.loads(found["agent.json"])["Stats"]["log"]["role"] == "leader"
    secrets = [SECRET, json.loads((agent.data_dir / "client" / "identity.json").read_text())["secret_id"]]
    for name, data in found.items():
        assert not [each for each in secrets if each.encode() in data], name
    assert agent.run("operator", "debug", "-output", str(path), check=False).returncode == 1
