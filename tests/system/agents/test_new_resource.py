"""A kind of stored object that is added in four files works everywhere."""

import json
import re
import shutil
import subprocess
import sys
import urllib.request

import pytest

from tests.support import harness
from tests.support.tmux import Terminal
from tests.support.widgets import source_with_widgets

KNOB = 'name = "knob"\ncolour = "red"\ntags = ["round", "small"]\nlifetime = "90s"\n'


@pytest.fixture
def agent(make_agent, real_executable, tmp_path, monkeypatch):
    monkeypatch.setattr(harness, "ROOT", source_with_widgets(tmp_path / "source"))
    agent = make_agent('server {\n  enabled = true\n}\nhttp {\n  access = "open"\n}\n', dev=False).start(
        wait=False
    )
    harness.wait_for(
        "an empty list",
        lambda: agent.run("widget", "list", check=False).stdout == "No widgets\n",
        detail=agent.tail,
    )
    assert agent.run("widget", "apply", "-", stdin=KNOB).stdout == 'Applied widget "knob".\n'
    return agent


def names(agent):
    return [each["Name"] for each in agent.json("widget", "list", "-json")]


def environment(agent):
    return {"PYTHONPATH": str(harness.ROOT), "ENCAMP_ADDR": f"ipc://{agent.socket}", "LANG": "C.UTF-8"}


def test_commands_completion_apply_and_backups(agent):
    assert re.search(
        r"Name +Colour +Tags +Lifetime\nknob +red +round, small +1m", agent.run("widget", "list").stdout
    )
    assert re.search(r"Colour += red", agent.run("widget", "status", "knob").stdout)
    for text, error in (
        ('name = "a"\ncolour = "plaid"', "not a colour"),
        ('name = "a"\ncolor = "x"', "colour"),
    ):
        assert error in agent.run("widget", "apply", "-", stdin=text, check=False).stderr
    agent.run("widget", "apply", "-", stdin=agent.run("widget", "status", "-json", "knob").stdout)

    words = {"_ENCAMP_COMPLETE": "bash_complete", "COMP_WORDS": "encamp widget delete k", "COMP_CWORD": "3"}
    completed = subprocess.run(
        [sys.executable, "-P", "-m", "daemon.cli.main"],
        env=environment(agent) | words, capture_output=True, text=True, timeout=harness.LIMIT_S, check=True,
    )  # fmt: skip
    assert completed.stdout.split() == ["plain,knob"]

    agent.run("operator", "snapshot", "save", "backup")
    agent.run("widget", "delete", "knob")
    assert "`encamp widget list` lists them" in agent.run("widget", "delete", "knob", check=False).stderr
    agent.run("operator", "snapshot", "restore", "-yes", "backup")
    assert names(agent) == ["knob"]

    folder = agent.directory / "declared"
    folder.mkdir()
    for name in ("dial", "lever"):
        (folder / f"{name}.widget.hcl").write_text(f'name = "{name}"\n')
    agent.run("apply", "-yes", str(folder))
    agent.run("apply", "-check", str(folder))
    (folder / "dial.widget.hcl").unlink()
    agent.run("apply", "-yes", "-prune", str(folder))
    assert names(agent) == ["knob", "lever"]


def test_routes_and_the_table_of_the_web_ui(agent):
    base = re.findall(r"http://127\.0\.0\.1:\d+", agent.run("ui", "-show-url").stdout)[0]

    def ask(method, path, body=None):
        request = urllib.request.Request(base + path, body and json.dumps(body).encode(), method=method)
        with urllib.request.urlopen(request, timeout=harness.LIMIT_S) as answer:
            return answer.read()

    ask("PUT", "/v1/widget/dial", {"Name": "dial", "Colour": "blue"})
    assert json.loads(ask("GET", "/v1/widget/dial"))["Colour"] == "blue"
    ask("DELETE", "/v1/widget/knob")
    assert [each["Name"] for each in json.loads(ask("GET", "/v1/widgets"))] == ["dial"]
    assert b'"path":"widgets","route":"widgets"' in ask("GET", "/ui/assets/resources.js")


@pytest.mark.skipif(shutil.which("tmux") is None, reason="needs tmux")
def test_the_table_of_the_terminal_ui(agent, tmp_path):
    terminal = Terminal(tmp_path, [sys.executable, "-P", "-m", "daemon.cli.main", "tui"], environment(agent))
    try:
        terminal.shows("Recent events")
        terminal.press(":", "widgets", "Enter")
        terminal.shows("Widgets", "knob", "round, small")
        terminal.press("Enter")
        terminal.shows("Modify Index")
    finally:
        terminal.end()
