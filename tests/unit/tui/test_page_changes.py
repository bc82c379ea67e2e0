"""Timers, workers and the view stream may reach a page at any moment, also while its widgets are replaced."""

import asyncio
import queue
import sys
from contextlib import closing

import pytest
from textual import events

from contrib.pictures.stage import StageRunner
from daemon.cli.connection.settings import Settings
from daemon.cli.main import main
from tests.support.tuikit import seen, stage
from tui.app import Tui
from tui.view_stream import ViewStream

pytestmark = pytest.mark.frames


async def at_every_step(work, interrupt):
    """Call `interrupt` in each iteration of the event loop until the work is done."""
    task = asyncio.ensure_future(work)
    while not task.done():
        interrupt()
        await asyncio.sleep(0)
    await task


async def test_the_connection_is_lost_while_the_tab_changes():
    async with stage(first="jobs") as hands:
        app = hands.app
        await hands.press("enter")
        for switch in (app.page.action_previous_tab, app.page.action_next_tab, app.page.action_next_tab):
            await at_every_step(switch(), lambda: app._lose("the agent is away"))
        await hands.settle()
        assert "billing.group[0]" in seen(app)


@pytest.mark.sampled
@pytest.mark.parametrize("first", ["nodes", "jobs", "allocs", "deployments"])
async def test_data_arrives_while_the_tab_changes(first):
    async with stage(first=first) as hands:
        app = hands.app
        await hands.press("enter")
        before = hands.lines[1]
        for _ in app.page.panes:
            await at_every_step(app.page.action_next_tab(), lambda: app._show(app.frame))
        await hands.settle()
        assert hands.lines[1] == before


async def test_the_mouse_selects_text_while_the_tab_changes():
    async with stage(first="jobs") as hands:
        await hands.press("enter")
        page = hands.app.page
        before = hands.lines[1]

        def drag():
            for kind, x in ((events.MouseDown, 2), (events.MouseMove, 4), (events.MouseUp, 4)):
                page._forward_event(kind(None, x, 6, 0, 0, 1, False, False, False))

        for _ in page.panes:
            await page.action_next_tab()
            drag()
            await hands.settle()
        assert hands.lines[1] == before


async def test_an_error_in_showing_new_data_ends_the_ui(monkeypatch):
    with pytest.raises(ZeroDivisionError):
        async with stage(first="jobs") as hands:
            monkeypatch.setattr(hands.app.page, "on_frame", lambda frame: 1 / 0)
            hands.app.on_frame(hands.app.frame)
            await asyncio.sleep(1)
    assert hands.app.return_code == 1


@pytest.mark.parametrize("first", ["overview", "jobs", "topology", "events"])
async def test_data_arrives_while_a_page_closes_and_the_next_one_opens(first):
    async with stage(first=first) as hands:
        app, closing = hands.app, hands.app.page

        def interrupt():
            closing.on_frame(app.frame)
            if first == "events":
                closing.have(closing._rows, "the same events")
            app.action_details()

        app.action_page("nodes")
        await at_every_step(closing.task, interrupt)
        await hands.settle()
        assert "compute-0000" in seen(app)


@pytest.mark.parametrize(("first", "key"), [("allocs", "F"), ("jobs", "e"), ("jobs", "8"), ("jobs", "v")])
async def test_an_answer_arrives_after_a_page_has_lost_its_widgets(first, key, monkeypatch):
    """Textual removes the widgets of a page before it cancels the page's workers."""
    answered = asyncio.Event()

    def delayed(method):
        async def call(*arguments, **options):
            await answered.wait()
            return await method(*arguments, **options)

        return call

    async with stage(first=first) as hands:
        for name in ("ask", "read"):
            monkeypatch.setattr(StageRunner, name, delayed(getattr(StageRunner, name)))
        await hands._pilot.press(key)
        page = hands.app.page
        [worker] = [each for each in hands.app.workers if each.node is page]
        body = page.query_one(".body")
        hands.app.action_page("nodes")
        await body.task
        answered.set()
        await worker.wait()
        await hands.settle()
        assert "compute-0000" in seen(hands.app)


def test_an_unexpected_error_of_the_view_stream_is_shown(monkeypatch):
    reasons = queue.SimpleQueue()
    monkeypatch.setattr(ViewStream, "_stream", lambda stream, address: 1 / 0)
    with closing(ViewStream(Settings(), print, reasons.put)) as stream:
        stream.start()
        assert "ZeroDivisionError" in reasons.get(timeout=60)


@pytest.mark.parametrize(("on_mount", "code"), [(lambda app: app.exit(), 0), (lambda app: 1 / 0, 1)])
def test_the_exit_code_says_whether_the_ui_crashed(on_mount, code, monkeypatch, capsys):
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: True)
    monkeypatch.setattr("gc.freeze", lambda: None)
    # the command would end this process if a connection is still closing
    monkeypatch.setattr("os._exit", lambda code: None)
    monkeypatch.setattr(Tui, "on_mount", on_mount)
    monkeypatch.setattr(Tui, "run", lambda app: asyncio.run(app.run_async(headless=True)))
    assert main(["tui"]) == code
