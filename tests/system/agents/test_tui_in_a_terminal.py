"""The terminal UI in a real terminal, with keys alone: a failing job is found and mended, and a node is drained."""

import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster
from tests.support.harness import Agent, wait_for
from tests.support.loopback import logs, reserve_subnet
from tests.support.tmux import Terminal

SHOP = """
job "shop" {
  group "g" {
    count = 2
    task "server" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "test -n \\"$DATABASE\\" || { echo no DATABASE is set >&2; exit 3; }; exec sleep 1000"]
      }
      resources {
        cpu    = 20
        memory = 16
      }
    }
  }
}
"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    if shutil.which("tmux") is None:
        pytest.skip("needs tmux")
    made = LocalCluster(tmp_path, servers=1, nodes=2, subnet=reserve_subnet())
    try:
        made.start()
        wait_for("two nodes", lambda: made.ready_nodes() == 2, 60, lambda: logs(made))
        yield made
    finally:
        made.stop()


def test_a_failing_job_is_found_understood_and_mended(cluster: LocalCluster, tmp_path: Path) -> None:
    file = tmp_path / "shop.hcl"
    file.write_text(SHOP.lstrip())
    assert cluster.run("job", "run", "-detach", str(file)).returncode == 0
    encamp = str(Path(sys.executable).with_name("encamp"))
    terminal = Terminal(tmp_path, [encamp, "tui"], {**cluster.environment(), "LANG": "C.UTF-8"})
    try:
        terminal.shows("Recent events", "shop", "0/2")
        terminal.press("x")
        terminal.shows("why", "no DATABASE is set")
        terminal.press("Escape")
        terminal.shows("Running  Waiting", "shop")
        terminal.press("l")
        terminal.shows("logs of shop", "no DATABASE is set")
        terminal.press("Escape")
        # the task gets what it misses
        terminal.shows("Running  Waiting", "shop")
        terminal.press("e")
        terminal.shows("edit shop", 'job "shop"')
        terminal.press("F7")
        terminal.paste(SHOP.replace("      config {", '      env { DATABASE = "db-2" }\n      config {'))
        terminal.shows("db-2")
        terminal.press("F3")
        terminal.shows("+/- Job", "DATABASE")
        terminal.press("F4")
        terminal.shows("is up: 2 running")
        terminal.press("Escape")
        # a terminal takes a key right after Escape for a part of it
        terminal.shows("Running  Waiting")
        terminal.press("2")
        terminal.shows("─ shop ─", "2/2")
        # the node with work is drained, and the other one takes it
        terminal.press("4")
        terminal.shows("node1", "node2")
        terminal.press("D", "Enter")
        terminal.shows("Migrate all allocations off node node1,")
        terminal.press("y")
        terminal.shows("Nodes › node1", "Drain")
        terminal.press("q")
        terminal.shows("ineligible")
        terminal.press("j", "Enter")
        terminal.shows("Nodes › node2")
        terminal.press("Tab")
        terminal.shows("Nodes › node2", "shop.g[0]", "shop.g[1]")
        terminal.press("q")
        terminal.press("C-c")
        wait_for("its end", lambda: not terminal.screen.strip())
    finally:
        terminal.end()


@pytest.mark.skipif(shutil.which("tmux") is None, reason="needs tmux")
def test_a_typed_command_runs_to_its_end_when_the_terminal_closes(
    make_agent: Callable[[], Agent], tmp_path: Path
) -> None:
    agent = make_agent()
    agent.start()
    job = SHOP.replace("count = 2", "count = 3").replace("config {", 'env { DATABASE = "db" }\nconfig {')
    agent.run("job", "run", "-detach", agent.job(job))
    wait_for("its tasks", lambda: [each["ClientStatus"] for each in agent.allocs("shop")] == ["running"] * 3)

    def restarts() -> list[int]:
        return [each["TaskStates"]["server"]["Restarts"] for each in agent.allocs("shop")]

    encamp = str(Path(sys.executable).with_name("encamp"))
    terminal = Terminal(
        tmp_path, [encamp, "tui"], {"ENCAMP_ADDR": f"ipc://{agent.socket}", "LANG": "C.UTF-8"}
    )
    try:
        terminal.shows("Recent events", "shop")
        terminal.press(":", "job restart -batch-wait 3s shop", "Enter")
        wait_for("the first restart", lambda: any(restarts()))
    finally:
        terminal.end()
    wait_for("one restart of each", lambda: restarts() == [1, 1, 1], 25, lambda: str(restarts()))
