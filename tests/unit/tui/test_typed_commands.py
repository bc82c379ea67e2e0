"""A typed command runs once and to its end, and shows its result."""

import asyncio

import pytest

from tests.support.tuikit import seen, stage
from tests.unit.tui.test_random_keys import burst, key
from tui.commands import Failed


class Slow:
    """In place of the process of a command."""

    def __init__(self, app, exit_code=0):
        self.started, self.finished = [], []
        self.namespaces = []
        self.may_end = asyncio.Event()
        self._exit_code = exit_code
        app.runner.follow = self._follow

    async def _follow(self, words, namespace="", check=False, secret=""):
        self.started.append(" ".join(words))
        self.namespaces.append(namespace)
        yield ["first half"]
        await self.may_end.wait()
        yield ["second half"]
        self.finished.append(" ".join(words))
        if self._exit_code:
            raise Failed("it went wrong", exit_code=self._exit_code)


async def press(app, *keys):
    await burst(app, [key(each) for each in keys])


@pytest.mark.parametrize(
    ("line", "code", "result"),
    [("volume restore pg", 0, "done"), ("alerts silence x", 3, "failed with exit code 3")],
)
async def test_neither_reloading_nor_leaving_affects_it(line, code, result):
    async with stage() as hands:
        app, command = hands.app, Slow(hands.app, code)
        await press(app, ":", *line, "enter", "r")
        assert f"running: {line}" in seen(app)
        await press(app, "3")
        command.may_end.set()
        await press(app)
        assert f"{result}:" in seen(app)
        await press(app, "H", "enter", "r")
        assert all(text in seen(app) for text in (f"{result}: {line}", "first half", "second half"))
        assert command.started == command.finished == [line]


async def test_it_is_interrupted_only_after_a_question():
    async with stage() as hands:
        app, command = hands.app, Slow(hands.app)
        await press(app, ":", *"apply", "enter", "ctrl+x")
        await press(app, "n")
        assert "running: apply" in seen(app)
        await press(app, "ctrl+x")
        await press(app, "y")
        assert "interrupted: apply" in seen(app)
        assert not command.finished


async def test_the_status_of_the_cluster_is_a_page_even_when_read_only():
    async with stage(read_only=True) as hands:
        await press(hands.app, ":", *"cluster status", "enter")
        assert "$ encamp cluster status" in seen(hands.app)


async def test_it_runs_in_the_namespace_of_its_page():
    async with stage() as hands:
        app, command = hands.app, Slow(hands.app)
        app.open({"namespace": "team", "job": "web", "kind": "job"})
        await press(app)
        for line in ("job stop web", "job start web", "job stop -namespace=other web"):
            await press(app, ":", *line, "enter")
        assert command.namespaces == ["team", "team", ""]
