"""Text that a job's author has chosen cannot control a terminal, forge a line, or become a command."""

import logging
import re
import sys

import pytest

from daemon.agent.logs import TextFormatter
from daemon.api.jobs import JobPlanResponse
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import paint, render
from daemon.cli.views.plan import plan
from daemon.jobspec.diff import diff_jobs
from daemon.model.job import VolumeRequest
from tests.support.harness import ROOT
from tests.support.serverkit import make_job

EVIL = "a\x1b[2K\x1b[8m\x9b\r\nforged"


@pytest.mark.parametrize("color", [True, False])
def test_names_in_a_diff(color):
    job = make_job(
        meta={EVIL: EVIL},
        task={"name": EVIL, "env": {EVIL: "a"}, "config": {EVIL: {EVIL: 1}}},
        group={"volumes": {EVIL: VolumeRequest(name=EVIL)}},
    )
    lines = render(plan(JobPlanResponse(diff=diff_jobs(make_job(), job)), "-", verbose=True), color=color)
    assert sum("forged" in each for each in lines) >= 4
    assert all(re.sub(r"\x1b\[[0-3]\d?m", "", each).isprintable() for each in lines)
    assert not any(each.startswith("forged") for each in lines)


def test_the_log_of_the_agent():
    error = (ValueError, ValueError(EVIL), None)
    text = TextFormatter().format(
        logging.LogRecord("encamp", logging.WARNING, "", 0, "job %s", (EVIL,), error)
    )
    first, *more = text.split("\n")
    assert first.isprintable() and all(each.isprintable() and each.startswith("  | ") for each in more)


@pytest.mark.parametrize("way", ["line", "note", "warn", "error"])
def test_whatever_a_command_writes_to_a_terminal(capsys, monkeypatch, way):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    getattr(Console(color=True), way)(paint("ok", "green", True) + EVIL)
    assert "\x1b[32mok\x1b[0ma [2K [8m  \nforged\n" in "".join(capsys.readouterr())


def test_a_result_in_a_pipe_is_exact(capsys):
    Console().line(EVIL)
    assert capsys.readouterr().out == f"{EVIL}\n"


def test_hints_quote_the_ids_of_jobs():
    unquoted = re.compile(r"`encamp job [^`]*\{(clean\()?[\w.]*(job_id|job\.id|stub\.id)\)?\}[^`]*`")
    assert [path for path in ROOT.glob("daemon/**/*.py") if unquoted.search(path.read_text())] == []
