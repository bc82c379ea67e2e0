"""The search in logs, in Chromium and in a terminal, against a real agent."""

import json
import os
import sys
import time
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from plugins.logs.times import RECORD, index_name
from tests.interop.test_web_page import press, shows
from tests.support.harness import environment, wait_for
from tests.support.jobs import service
from tests.support.tmux import Terminal

pytestmark = pytest.mark.long

SCRIPT = r"""
printf '\033[31mERROR\033[0m order 4711 failed\033]0;title\007\033[2J\n'; seq 3000; printf '10%%\r99%%\n'
until [ -e GO ]; do sleep 0.1; done; echo ERROR again; exec sleep 600
"""


def run(agent, script):
    agent.run("job", "run", agent.job(service("access", command="/bin/sh", args=json.dumps(["-c", script]))))


@pytest.fixture
def terminal(agent, tmp_path):
    command = [str(Path(sys.executable).with_name("encamp")), "tui", "-address", f"ipc://{agent.socket}"]
    terminal = Terminal(tmp_path, command, {**environment(), "LANG": "C.UTF-8"})
    yield terminal
    terminal.end()


def open_both(agent, page, terminal):
    page.goto(f"http://{agent.http}/ui/jobs/access@default/logs")
    terminal.shows("Recent events", "access")
    terminal.press("2")
    terminal.shows("─ access ─")
    terminal.press("l")


def search_in(terminal, text):
    terminal.press("/")
    terminal.shows("a regular expression")
    terminal.press(text, "Enter")


def test_a_line_beyond_the_newest_is_found_followed_and_saved(agent, page, terminal, tmp_path):
    run(agent, SCRIPT.replace("GO", f"{tmp_path}/go"))
    open_both(agent, page, terminal)
    shows(page, "Partial: the newest 2,000 lines, from", ".log-state")
    terminal.shows("Partial: the newest 2,000 lines, since", "/t 10%", "/t 99%")

    with page.expect_download() as download:
        press(page, "Download")
    terminal.press("C-s")
    terminal.shows("A new file")
    terminal.press(str(tmp_path / "saved.log"), "Enter")
    terminal.shows("saved ")
    for path in (download.value.path(), tmp_path / "saved.log"):
        texts = [line.split(" ", 2)[2] for line in path.read_text().splitlines()]
        assert texts == ["ERROR order 4711 failed", *map(str, range(1, 3001)), "10%", "99%"]

    page.get_by_label("Search the logs").fill("error")
    search_in(terminal, "error")
    shows(page, "ERROR", ".log .sgr-colour-1")
    assert page.locator(".log").inner_text().strip().endswith("ERROR order 4711 failed")
    assert "Partial" not in terminal.shows("ERROR order 4711 failed")
    (tmp_path / "go").touch()
    shows(page, "2 lines, from the oldest kept log until now", ".log-state")
    terminal.shows("ERROR again")

    page.get_by_label("Search the logs").fill("absent")
    shows(page, "No line matches", ".log")


def write_yesterday(folder, noon_s):
    """A million lines in ten files, as if the task had run since yesterday."""
    for number in range(10):
        with (
            (folder / f"t.stdout.{number}").open("wb") as log,
            (folder / index_name("t.stdout", number)).open("wb") as index,
        ):
            for request in range(number * 100_000, (number + 1) * 100_000):
                time_ns = int(noon_s * 10**9) + request * 10**7
                index.write(RECORD.pack(log.tell(), time_ns))
                said = (
                    b"ERROR order 4711 failed" if request == 1234 else b"path:/api/v1/orders/list,status:200"
                )
                log.write(
                    b"{level:info,req:%d,trace:0af7651916cd43dd8448eb211c80319c,%s}\n" % (request, said)
                )
        os.utime(log.name, ns=(time_ns, time_ns))
    (folder / "t.stdout.10").write_bytes(b"ERROR of today\n")


def test_one_line_among_a_million_of_yesterday(agent, page, terminal):
    run(agent, "exec sleep 600")
    (folder,) = agent.directory.glob("**/alloc/logs")
    write_yesterday(folder, (datetime.now().replace(hour=12) - timedelta(days=1)).timestamp())
    open_both(agent, page, terminal)

    page.get_by_label("Period").select_option("yesterday")
    shows(page, "req:999999", ".log")
    began_s = time.monotonic()
    page.get_by_label("Search the logs").fill("error")
    shows(page, "order 4711", ".log")
    print(f"web UI: {time.monotonic() - began_s:.1f} s")
    page.expect(page.locator(".log > div")).to_have_count(1)

    terminal.shows("ERROR of today")
    terminal.press("a")
    terminal.shows("another period")
    terminal.press(*7 * "j", "Enter")
    wait_for("yesterday", lambda: "of today" not in terminal.shows("yesterday", "req:999999"))
    began_s = time.monotonic()
    search_in(terminal, "error")
    screen = terminal.shows("req:1234,")
    print(f"terminal UI: {time.monotonic() - began_s:.1f} s")
    assert "Partial" not in screen and "of today" not in screen

    page.get_by_label("Search the logs").fill("")
    began_s = time.monotonic()
    with page.expect_download(timeout=120_000) as download:
        press(page, "Download")
    assert download.value.path().read_bytes().count(b"\n") == 1_000_000
    print(f"download: {time.monotonic() - began_s:.1f} s")
