"""Services and checks on a real agent: a bad rollout is taken back, and clients follow a good one without an error."""

import http.client
import json
import re
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Any

import pytest

from tests.support.harness import LIMIT_S, Agent, wait_for
from tests.support.meanwhile import Meanwhile

#: serves its status and its version; a file named `sick` in its directory makes it fail.
PROGRAM = """
import http.server, os, signal, sys, threading
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        sick = os.path.exists(os.environ["NOMAD_TASK_DIR"] + "/sick")
        self.send_response(503 if sick else int(os.environ["STATUS"]))
        self.end_headers()
        self.wfile.write(b"no database" if sick else os.environ["VERSION"].encode())
    def log_message(self, *words): pass
server = http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["NOMAD_PORT_http"])), Page)
signal.signal(signal.SIGINT, lambda *_: threading.Thread(target=server.shutdown).start())
server.serve_forever()
"""
JOB = """
job "shop" {
  group "web" {
    count = COUNT
    network { port "http" {} }
    shutdown_delay = "1s"
    restart {
      attempts = 5
      delay = "100ms"
    }
    update {
      max_parallel     = 1
      min_healthy_time = "500ms"
      healthy_deadline = "8s"
      auto_revert      = true
      CANARY
    }
    service {
      name = "shop"
      port = "http"
      tags = ["version=VERSION"]
      check {
        type     = "http"
        path     = "/health"
        interval = "1s"
        timeout  = "1s"
        check_restart {
          limit = 2
          grace = "3s"
        }
      }
    }
    task "server" {
      driver = "raw_exec"
      config {
        command = "python3"
        args    = ["PROGRAM"]
      }
      env {
        STATUS  = "STATUS"
        VERSION = "VERSION"
      }
      resources {
        cpu    = 20
        memory = 32
      }
    }
  }
}
"""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Agent]:
    directory = tmp_path_factory.mktemp("checked")
    agent = Agent(directory / "agent")
    (directory / "program.py").write_text(PROGRAM)
    try:
        yield agent.start()
    finally:
        agent.clean_up()


def run(
    agent: Agent,
    version: str,
    *,
    status: int = 200,
    count: int = 1,
    canary: int = 0,
    but: Sequence[tuple[str, str]] = (),
) -> int:
    """Submit a version of the shop, and follow its rollout; the exit code."""
    text = JOB.replace("COUNT", str(count)).replace("PROGRAM", str(agent.directory.parent / "program.py"))
    text = text.replace("CANARY", f"canary = {canary}" if canary else "")
    text = text.replace('"STATUS"', f'"{status}"').replace("VERSION =", "VERS =").replace("VERSION", version)
    for old, new in but:
        assert old in text
        text = text.replace(old, new)
    path = agent.directory / "shop.hcl"
    path.write_text(text.replace("VERS =", "VERSION ="))
    done = agent.run("job", "run", str(path), check=False, limit_s=90)
    print(done.stdout, done.stderr)
    return done.returncode


def shops(agent: Agent) -> list[dict[str, object]]:
    done = agent.run("service", "info", "-json", "shop", check=False)
    return json.loads(done.stdout) if done.returncode == 0 else []


def test_a_rollout_whose_check_fails_is_taken_back(agent: Agent) -> None:
    assert run(agent, "1") == 0
    assert [each["Status"] for each in shops(agent)] == ["passing"]
    assert run(agent, "2", status=500, canary=1, but=[("attempts = 5", "attempts = 1")]) == 1
    wait_for("the old version alone", lambda: [each["Tags"] for each in shops(agent)] == [["version=1"]])

    def ended() -> list[dict[str, Any]]:
        found = json.loads(agent.run("job", "deployments", "-json", "shop").stdout)
        return found if len(found) > 2 and found[0]["Status"] != "running" else []

    rollouts = wait_for("the end of the revert", ended)
    assert [each["Status"] for each in rollouts[:3]] == ["successful", "failed", "successful"]
    assert "HTTP status 500" in rollouts[1]["StatusDescription"]
    assert f"reverting the job to version {rollouts[2]['JobVersion']}" in rollouts[1]["StatusDescription"]


def test_a_service_whose_check_begins_to_fail_is_restarted(agent: Agent) -> None:
    # without restarts at first: a restart ends the checks, and with them their results
    assert run(agent, "3", but=[("limit = 2", "limit = 0")]) == 0
    (found,) = shops(agent)
    alloc = str(found["AllocID"])
    sick = next(agent.data_dir.rglob(f"{alloc}/server/local")) / "sick"
    sick.touch()
    wait_for("the check to fail", lambda: shops(agent)[:1] and shops(agent)[0]["Status"] == "failing")
    listed = agent.run("alloc", "checks", alloc).stdout
    assert "503" in listed and "no database" in listed
    assert run(agent, "3", but=[("limit = 2", "limit = 0")]) == 1, "the unchanged job is not healthy"
    sick.unlink()
    assert run(agent, "3", but=[("limit = 2", "limit = 0")]) == 0
    assert run(agent, "3") == 0
    sick.touch()

    def restarts() -> int:
        return int(
            json.loads(agent.run("alloc", "status", "-json", alloc).stdout)["TaskStates"]["server"][
                "Restarts"
            ]
        )

    wait_for("a restart", restarts)
    sick.unlink()
    wait_for("the check to pass", lambda: [each.get("Status") for each in shops(agent)] == ["passing"])


def test_a_service_that_stays_bad_uses_up_its_restarts_and_is_placed_again(agent: Agent) -> None:
    restart = 'attempts = 5\n      delay = "100ms"\n    }'
    policies = """attempts = 1
      delay = "100ms"
      mode = "fail"
    }
    reschedule {
      delay = "5s"
      delay_function = "constant"
      unlimited = true
    }"""
    bad = [(restart, policies), ('grace = "3s"', 'grace = "1s"')]
    bad += [("auto_revert      = true", 'health_check = "task_states"'), ('"shop"', '"sick"')]
    assert run(agent, "1", status=503, but=bad) == 0

    def allocs() -> list[dict[str, object]]:
        return json.loads(agent.run("job", "allocs", "-json", "sick").stdout)

    wait_for("the next allocation", lambda: len(allocs()) > 1, limit_s=60)
    first = next(each for each in allocs() if each["ClientStatus"] == "failed")
    state = json.loads(agent.run("alloc", "status", "-json", str(first["ID"])).stdout)["TaskStates"]["server"]
    assert state["Restarts"] == 1 and "check" in json.dumps(state["Events"])
    agent.run("job", "stop", "sick")


class Proxy(Meanwhile):
    """Sends requests to one instance after the other, and knows them by the HTTP API alone."""

    pause_s = 0.01

    def __init__(self, port: int) -> None:
        super().__init__()
        self._port = port
        self.failures: list[str] = []
        self.versions: set[str] = set()
        self.count = 0
        self._known: list[tuple[str, int]] = []
        self._read_at = 0.0

    def step(self) -> None:
        if time.monotonic() - self._read_at > 0.25:
            self._read_at = time.monotonic()
            self._known = [
                (each["Address"], each["Port"])
                for each in json.loads(ask("127.0.0.1", self._port, "/v1/service/shop"))
            ]
        for address, port in self._known:
            self.count += 1
            try:
                self.versions.add(ask(address, port, "/"))
            except OSError as error:
                self.failures.append(f"{address}:{port}: {error!r}")


def ask(host: str, port: int, path: str) -> str:
    with closing(http.client.HTTPConnection(host, port, timeout=LIMIT_S)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


def test_a_proxy_follows_a_rolling_update_without_a_failed_request(agent: Agent) -> None:
    # on a busy machine, programs take seconds to start and news of an end as long to arrive
    patient = [('shutdown_delay = "1s"', 'shutdown_delay = "3s"'), ('"8s"', '"40s"')]
    patient += [('grace = "3s"', 'grace = "30s"'), ('timeout  = "1s"', 'timeout  = "5s"')]
    assert run(agent, "4", count=3, but=patient) == 0
    port = int(re.findall(r"HTTP API listening on http://127.0.0.1:(\d+)", agent.log.read_text())[-1])
    with Proxy(port) as proxy:
        # the first request starts the process that answers HTTP
        wait_for("the old version", lambda: "4" in proxy.versions)
        assert run(agent, "5", count=3, but=patient) == 0
        wait_for("the new version", lambda: "5" in proxy.versions)
    assert proxy.failures == [] and proxy.versions == {"4", "5"} and proxy.count > 100
