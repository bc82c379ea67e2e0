"""A hook that is added to `TASK_HOOKS`, and nowhere else, is called in order through the whole life of a task."""

import asyncio
import subprocess
import sys

import pytest

from daemon.model.tasks import EventType
from daemon.node.runner.hooks import TASK_HOOKS, HookEntry
from daemon.node.runner.hooks.base import HookError, TaskHook
from plugins.loops import FAILURES
from tests import ROOT
from tests.support.nodekit import Server, make_job, make_task, running, until
from tests.unit.node.runner.hooks.test_templates import Sources, events, template

CALLS = []
PRESTART = ["First.prestart", "Second.prestart"]
POSTSTART = ["First.poststart", "Second.poststart"]
CANCELLED = ["Second.cancelled", "First.cancelled"]
STOP = ["Second.stop", "First.stop"]


class First(TaskHook):
    """Records its calls. The task's meta, under the hook's name, makes it misbehave."""

    def record(self, call):
        CALLS.append(f"{type(self).__name__}.{call}")
        return self.context.task.meta.get(type(self).__name__)

    async def block(self):
        try:
            await asyncio.Event().wait()
        finally:
            self.record("cancelled")

    async def prestart(self, start):
        mode = self.record("prestart")
        if mode in ("fail", "fatal"):
            raise HookError("no lease", recoverable=mode == "fail")
        if mode == "block":
            await self.block()
        start.delivered.env["LEASE"] = "lease-1234"
        start.delivered.first.append("lease-1234")

    async def poststart(self, running):
        self.record(f"recovered {self.context.delivered.env}" if running.recovered else "poststart")
        await self.block()

    async def stop(self):
        if self.record("stop") == "bad stop":
            raise OSError("busy")


class Second(First):
    pass


@pytest.fixture(autouse=True)
def plugged_in():
    before = TASK_HOOKS.copy()
    CALLS.clear()
    TASK_HOOKS.extend(
        [
            HookEntry(f"{__name__}:First", lambda c: True, provides_secrets=True),
            HookEntry("no_such_module:Unused", lambda c: c.task.name == "other"),
            HookEntry(f"{__name__}:Second", lambda c: True),
        ]
    )
    yield
    TASK_HOOKS[:] = before


async def stop(agent, server, alloc):
    server.stop(alloc)
    await until(agent.runners[alloc].done.is_set)


@pytest.mark.parametrize("meta", [{}, {"Second": "bad stop"}], ids=str)
async def test_hooks_run_in_order_for_each_attempt_and_stop_once_in_reverse(tmp_path, meta):
    server = Server()
    async with running(tmp_path, server) as agent:
        alloc = server.place(make_job(make_task(meta=meta)))
        await server.status(alloc, "running")
        assert CALLS == PRESTART + POSTSTART
        agent.runners[alloc].restart("web", all_tasks=False, reason="a test")
        await until(lambda: len(events(server, alloc, EventType.STARTED)) == 2)
        await stop(agent, server, alloc)
        assert CALLS == 2 * (PRESTART + POSTSTART + CANCELLED) + STOP


@pytest.mark.parametrize(("mode", "tries"), [("fail", 3), ("fatal", 1)])
async def test_a_failing_prestart_skips_later_hooks_and_the_driver(tmp_path, mode, tries):
    server = Server()
    async with running(tmp_path, server) as agent:
        alloc = server.place(make_job(make_task(meta={"First": mode})))
        await server.status(alloc, "failed")
        await until(agent.runners[alloc].done.is_set)
        assert CALLS == tries * ["First.prestart"] + STOP
        assert events(server, alloc, EventType.SETUP_FAILURE) == tries * ["no lease"]
        assert not events(server, alloc, EventType.STARTED)


async def test_a_kill_cancels_the_prestart_in_progress(tmp_path):
    server = Server()
    async with running(tmp_path, server) as agent:
        alloc = server.place(make_job(make_task(meta={"First": "block"})))
        await until(lambda: CALLS)
        await stop(agent, server, alloc)
        assert CALLS == ["First.prestart", "First.cancelled", *STOP]


async def test_a_recovered_task_gets_poststart_with_its_values_and_no_prestart(tmp_path):
    server = Server()
    async with running(tmp_path, server) as agent:
        alloc = server.place(make_job())
        await server.status(alloc, "running")
        await agent.stop(kill_tasks=False)
    assert CALLS == PRESTART + POSTSTART + CANCELLED
    CALLS.clear()
    async with running(tmp_path, server) as agent:
        await until(lambda: len(CALLS) == 2)
        await stop(agent, server, alloc)
        recovered = [f"{name}.recovered {{'LEASE': 'lease-1234'}}" for name in ("First", "Second")]
        assert CALLS == recovered + CANCELLED + STOP


async def test_what_a_hook_delivers_reaches_the_driver_and_is_redacted(tmp_path):
    server = Sources()
    async with running(tmp_path, server):
        task = make_task(config={"start_error": "bad ${LEASE}"}, templates=(template("x"),))
        alloc = server.place(make_job(task))
        assert await until(lambda: events(server, alloc, EventType.DRIVER_FAILURE)) == ["bad [secret]"]


@pytest.mark.thorough
def test_the_node_imports_no_task_hook_and_no_template_engine_in_advance():
    code = "import sys, daemon.node.agent; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True, cwd=ROOT).split()
    hooks = {f"daemon.node.runner.hooks{entry.path.partition(':')[0]}" for entry in TASK_HOOKS}
    assert "daemon.node.runner.hooks.templates" in hooks and "daemon.node.runner.hooks.chain" in loaded
    assert not {*hooks, "daemon.template.render"}.intersection(loaded)


async def test_a_poststart_that_raises_is_restarted_and_reported(tmp_path, monkeypatch):
    poststart, before = Second.poststart, FAILURES["task hook"]

    async def fail_once(hook, running):
        monkeypatch.setattr(Second, "poststart", poststart)
        raise AttributeError("unforeseen")

    monkeypatch.setattr(Second, "poststart", fail_once)
    server = Server()
    async with running(tmp_path, server):
        alloc = server.place(make_job(make_task()))
        await until(lambda: any(each.startswith("Second.recovered") for each in CALLS))
        await until(lambda: "unforeseen" in str(events(server, alloc, EventType.TASK_SETUP)))
        assert FAILURES["task hook"] == before + 1
