"""The terminal UI against a real server: what it shows is what the server has, and what it does takes effect."""

import asyncio
import time
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace
from textual.events import Paste
from textual.widgets import TextArea

from daemon.api import catalog as api
from daemon.api.views import KnownServer
from daemon.cli.connection.settings import Settings
from daemon.model.job import UpdateStrategy
from daemon.model.monitoring.alert import Notifier
from daemon.model.scopes import Namespace
from daemon.rpc.address import Address
from daemon.rpc.transport.listener import Listener
from daemon.server.config import ServerConfig
from daemon.server.events.buffer import ChangeBuffer
from daemon.server.views.watching import Views
from tests.support.aclkit import WITH_ACLS, add_node, populate, put_policy, token_for
from tests.support.serverkit import Kit, make_job
from tests.support.tuikit import seen
from tui import events
from tui.app import Tui

pytestmark = pytest.mark.real_time


@pytest.fixture
async def kit(tmp_path, request):
    kit = await Kit(getattr(request, "param", ServerConfig(data_dir=None, name="first"))).start()
    listener = Listener(kit.dispatcher)
    kit.address = await listener.start(Address("ipc", str(tmp_path / "agent.sock")))
    yield kit
    await listener.close()
    await kit.close()


class Live:
    """Presses keys, and waits until the screen shows something."""

    def __init__(self, app, pilot):
        self.app = app
        self._pilot = pilot

    async def press(self, *keys):
        for key in keys:
            await self._pilot.press(key)
            # the pilot takes a process that gets no CPU for one that has handled the key
            while self.app.keyboard._is_delivering:
                await asyncio.sleep(0.01)

    async def shows(self, *words, limit_s=20.0):
        until = time.monotonic() + limit_s
        while not all(word in seen(self.app) for word in words):
            assert time.monotonic() < until, f"waited for {words}:\n{seen(self.app)}"
            await asyncio.sleep(0.05)
        return seen(self.app)

    async def shows_no_more(self, words, limit_s=20.0):
        until = time.monotonic() + limit_s
        while words in seen(self.app):
            assert time.monotonic() < until, seen(self.app)
            await asyncio.sleep(0.05)


@asynccontextmanager
async def watching(kit, token=""):
    app = Tui(Settings(address=kit.address, token=token))
    async with app.run_test(size=(110, 30), notifications=True) as pilot:
        yield Live(app, pilot)


@pytest.mark.long
async def test_an_alert_is_silenced_and_leads_to_its_job(kit):
    await kit.run_and_settle(make_job("web"))
    async with watching(kit) as live:
        await live.shows("leader first", " 1 alert ")
        await live.press("colon", *"alerts", "enter")
        await live.shows("critical", "job web is blocked")
        await live.press("m")
        await live.shows("silence the alert")
        await live.press("escape", "enter")
        await live.shows("Release", "job web is blocked")


async def test_the_notifiers_have_a_page_without_their_secrets(kit):
    notifier = Notifier(name="on-call", url="http://127.0.0.1:9/hunter2", events=("node",))
    await kit.call(api.NOTIFIER_PUT, api.NotifierPutRequest(notifier=notifier))
    async with watching(kit) as live:
        await live.shows("leader first")
        await live.press("colon", *"notifiers", "enter")
        await live.shows("on-call", "Last Message", "never")
        assert "hunter2" not in live.app.export_screenshot()


async def test_a_job_is_watched_explained_and_stopped(kit):
    await kit.node("n1")
    async with watching(kit) as live:
        await live.shows("Nodes", "1 ready")
        await kit.run_and_settle(make_job("web", count=2))
        await live.shows("web", "0/2")
        await live.press("2")
        await live.shows("web", "0/2")
        await live.press("enter")
        await live.shows("version 0", "n1×2")
        await live.press("enter")
        await live.shows("web.g[0]", "web.g[1]")
        await live.press("tab")
        await live.shows('Job "web"')
        await live.press("tab")
        await live.shows("Submit Date", "Summary")
        await live.press("K")
        await live.shows("Stop job web?")
        await live.press("y")
        await kit.until("its end", lambda: kit.server.context.state.job("default", "web").stop)
        await live.press("escape")
        await live.shows("stopped")


@pytest.mark.parametrize("kit", [WITH_ACLS], indirect=True)
@pytest.mark.thorough
async def test_a_token_is_offered_only_what_it_may_do(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    node = await add_node(kit)
    for name in ("ours", "theirs"):
        await populate(kit, node, name)
    token = await token_for(kit, "team", 'namespace "ours" { policy = "read" }')
    async with watching(kit, token.secret_id) as live:
        await live.shows("ours")
        await live.press("4", "2")
        screen = await live.shows("ours", "x why")
        assert "theirs" not in screen and "K stop" not in screen and "l logs" not in screen
        await put_policy(kit, "team", 'namespace "ours" { policy = "write" }')
        await live.shows("K stop", "l logs")
        await live.press("K", "y")
        await kit.until("its end", lambda: kit.server.context.state.job("ours", "ours").stop)
        await kit.call(api.TOKEN_DELETE, api.IdWrite(id=token.accessor_id))
        await live.shows("token not found")


@pytest.mark.parametrize("kit", [WITH_ACLS], indirect=True)
async def test_topology_and_lists_show_only_what_a_token_may_read(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    node = await add_node(kit)
    for name in ("ours", "theirs"):
        await populate(kit, node, name)
    rules = 'namespace "ours" {\npolicy = "write"\nvariables {\npath "*" { capabilities = ["list"] }\n}\n}\n'
    token = await token_for(kit, "team", rules + 'node { policy = "read" }')
    async with watching(kit, token.secret_id) as live:
        await live.shows("Capacity", "reserved")
        for page, words in (
            ("topology", "ours.ours[0]"),
            ("variables", "Variables  1"),
            ("volumes", "Volumes  1"),
        ):
            live.app.action_page(page)
            assert "theirs" not in await live.shows(words)


@pytest.mark.thorough
async def test_a_variable_is_created_changed_and_deleted_without_undoing_another_change(kit):
    async def stored():
        return (await kit.call(api.VARIABLE_GET, api.VariableGetRequest(path="smtp"))).variable

    async def answer(question, *keys):
        await live.shows(question)
        await live.press(*keys)

    async with watching(kit) as live:
        await answer("leader first", "v", "plus")
        await answer("Its path", *"smtp", "enter")
        await answer("Its key", *"key", "enter")
        await live.shows("stays hidden")
        live.app.post_message(Paste("-----\rhunter2\r"))
        await answer("•", "enter")
        await answer("The jobs that may read", *"web", "enter")
        await answer("Create variable smtp, shared with web (no such job)?", "y")
        assert "hunter2" not in await live.shows("saved smtp")
        assert ((await stored()).items, (await stored()).jobs) == ({"key": "-----\nhunter2\n"}, ("web",))
        await answer("Variables  1", "right", "enter")
        await answer("••••", "e")
        await answer("stays hidden", *"mine", "enter")
        await live.shows("Change key in variable smtp?")
        await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path="smtp", items={"key": "theirs"}))
        await live.press("y")
        await live.shows("nothing was")
        assert (await stored()).items == {"key": "theirs"}
        await live.press("K")
        await answer("Delete variable smtp", "y")
        await live.shows("no longer exists")


@pytest.mark.parametrize("kit", [WITH_ACLS], indirect=True)
async def test_a_member_is_offered_only_the_pages_of_the_token(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    await populate(kit, await add_node(kit), "ours")
    rules = 'namespace "ours" {\npolicy = "read"\nvariables {\npath "*" { capabilities = ["read"] }\n}\n}\n'
    async with watching(kit, (await token_for(kit, "team", rules)).secret_id) as live:
        screen = await live.shows("Jobs  1 ", "x why", "v variables")
        assert "nodes" not in screen.splitlines()[1]
        await live.press("s")
        await live.shows("s needs alloc-exec")
        await live.press("p")
        screen = await live.shows("Pages")
        assert not [page for page in ("tokens", "notifiers", "network", "forward") if page in screen]
        await live.press("escape", "v")
        assert "+ new" not in await live.shows("Variables  1")


async def test_a_suggested_command_has_the_namespace_of_its_page(kit):
    await kit.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="shop")))
    await kit.run_and_settle(replace(make_job("web"), namespace="shop"))
    async with watching(kit) as live:
        await live.shows("web@shop", "enter open")
        await live.press("enter", "tab", "tab", "tab")
        await live.shows("Submit Date")
        assert "`encamp job why -namespace shop web`" in live.app.page.content.plain


@pytest.mark.thorough
async def test_a_failed_deployment_is_tried_again_with_one_key(kit):
    def deployments():
        return list(kit.server.context.state.deployments())

    await kit.node("n1")
    await kit.run_and_settle(with_updates(make_job("web")))
    await kit.call(api.DEPLOYMENT_FAIL, api.DEPLOYMENT_FAIL.request(deployment_id=deployments()[0].id))
    async with watching(kit) as live:
        await live.shows("web", "enter open")
        await live.press("enter")
        await live.shows("version 0", "Y retry")
        await live.press("Y")
        await live.shows("Retry what has failed in job web?")
        await live.press("y")
        await kit.until("another try", lambda: any(deployment.retried for deployment in deployments()))
        await live.shows_no_more("Y retry")


async def test_what_is_shown_before_a_question_changes_nothing_and_binds_the_rollback(kit):
    async def release(priority):
        await kit.run_and_settle(replace(make_job("web"), priority=priority))
        version = kit.server.context.state.job("default", "web").version
        await kit.call(api.JOB_STABLE, api.JobStableRequest(job_id="web", job_version=version, stable=True))

    for priority in (40, 50):
        await release(priority)
    async with watching(kit) as live:
        await live.shows("web")
        await live.app.runner.report(("job", "stop", "-purge", "-volumes", "-dry-run", "web"), "default")
        await live.press("B")
        await live.shows("Revert web to")
        await live.press("enter")
        await live.shows('"50" => "40"', "Revert job web")
        await live.press("escape", "b")
        await live.shows('"50" => "40"', "Roll back job web to version 0?")
        await release(60)
        await live.press("y")
        await live.shows("nothing was changed")
        job = kit.server.context.state.job("default", "web")
        assert (job.priority, job.stop) == (60, False)


def with_updates(job):
    return replace(
        job, task_groups=tuple(replace(group, update=UpdateStrategy()) for group in job.task_groups)
    )


def job_file(count):
    return f"""job "web" {{
  type = "batch"
  parameterized {{}}
  group "g" {{
    count = {count}
    task "t" {{
      driver = "raw_exec"
      config {{ command = "/bin/true" }}
    }}
  }}
}}
"""


@pytest.mark.thorough
async def test_the_editor_never_undoes_a_change_of_somebody_else_without_asking(kit, tmp_path):
    def stored():
        return kit.server.context.state.job("default", "web")

    async def submit(count):
        (tmp_path / "web.hcl").write_text(job_file(count))
        return [lines async for lines in live.app.runner.follow(("job", "run", str(tmp_path / "web.hcl")))]

    async def run(count):
        live.app.page.query_one(TextArea).text = job_file(count)
        await live.press("f4")

    async with watching(kit) as live:
        await submit(1)
        await live.press("2")
        await live.shows("web", "e edit")
        await live.press("e")
        await live.shows("count = 1")
        # the editor's own runs are no conflict
        for count in (2, 3):
            await run(count)
            await kit.until("the run", lambda count=count: stored().task_groups[0].count == count, 20)
        await submit(7)
        await run(4)
        await live.shows("The job was changed", "version 3")
        # a change while the question is open is refused by the servers
        await submit(8)
        await live.press("y")
        await live.shows("conflicting job modify index")
        assert stored().task_groups[0].count == 8
        await run(4)
        await live.shows("version 4")
        await live.press("y")
        await kit.until("the run", lambda: stored().task_groups[0].count == 4, 20)


async def test_servers_and_events(kit):
    async with watching(kit) as live:
        await live.press("8")
        await live.shows("1 server in global", "leader", "Term")
        await live.press("9")
        await live.shows("Events")
        await kit.node("n7")
        await live.shows("Node", "n7", "ready")
        await kit.node("n8")
        assert "n8" in (await live.shows("n8")).splitlines()[4] and live.app.page.grid.cursor == 0


@pytest.mark.parametrize("is_kept", [True, False])
@pytest.mark.thorough
async def test_events_begin_with_the_recent_ones_or_else_with_all_that_are_kept(kit, monkeypatch, is_kept):
    for name in ("early", "late"):
        await kit.node(name)
    monkeypatch.setattr(events, "RECENT", 1)
    refusals = [] if is_kept else [True]
    monkeypatch.setattr(ChangeBuffer, "lost", lambda self, index: bool(index and refusals and refusals.pop()))
    async with watching(kit) as live:
        await live.shows("2 ready")
        await live.press("9")
        await kit.node("next")
        assert ("early" in await live.shows("Events", "next")) != is_kept


async def test_an_error_of_the_server_is_shown(kit):
    async with watching(kit) as live:
        await kit.run(make_job("web"))
        await live.press("2")
        await live.shows("web")
        # the servers refuse this: the job has no canaries
        await live.press("P", "y")
        await kit.until(
            "the error", lambda: [each for each in live.app._notifications if each.severity == "error"]
        )
        await live.shows(next(iter(live.app._notifications)).message[:20])


async def test_another_agent_is_found_when_this_one_comes_back(kit):
    async with watching(kit) as live:
        await live.shows("leader first")
        real = kit.address
        live.app.connect(f"{real}.gone", "")
        await live.shows("no agent responds")
        live.app.runner.settings.address = real
        await live.shows_no_more("no agent responds")


@pytest.mark.thorough
async def test_another_server_takes_over_as_soon_as_the_first_one_has_ended(kit, tmp_path, monkeypatch):
    known = (KnownServer(name="other", address=kit.address, status="alive"),)
    monkeypatch.setattr(Views, "_known_servers", lambda self: known)
    # it must not take the silence to find out
    monkeypatch.setattr("tui.view_stream.IDLE_TIMEOUT_S", 3600)
    first = Listener(kit.dispatcher)
    app = Tui(Settings(await first.start(Address("ipc", str(tmp_path / "first.sock"))), "operator.key"))
    async with app.run_test(size=(110, 30)) as pilot:
        live = Live(app, pilot)
        await live.shows("leader first")
        await first.close()
        await kit.node("n1")
        await live.shows("1 ready")
        assert app.runner.settings.address == kit.address


@pytest.mark.thorough
async def test_a_region_whose_servers_have_died_can_be_left(kit, tmp_path):
    west = Listener(kit.dispatcher)
    app = Tui(Settings(await west.start(Address("ipc", str(tmp_path / "west.sock"))), "operator.key"))
    async with app.run_test(size=(110, 30)) as pilot:
        live = Live(app, pilot)
        await live.shows("leader first")
        # the user came here from the region `global`, and the server that the UI was started with is gone too
        await west.close()
        # until the UI has noticed, a frame that is still on its way would overwrite the servers set below
        await live.shows(" old: ")
        app.runner.settings.region = "west"
        app.stream.known = {
            "west": (),
            "global": (KnownServer(name="first", address=kit.address, status="alive"),),
        }
        await live.press("at")
        await live.shows("Regions")
        await live.press("enter")
        await live.shows("leader first")
        assert (app.runner.settings.address, app.runner.settings.region) == (kit.address, "global")
