"""Live usage, actions with input, variables, namespaces, contexts, the cards of the topology, and logs."""

import asyncio
from contextlib import nullcontext

import pytest
from msgspec.structs import replace
from rich.text import Text
from textual.widgets import TextArea

from contrib.pictures.answers import SECRET
from daemon.cli.connection import contexts
from daemon.cli.connection.settings import Settings, contexts_path
from daemon.model.policies import ParameterizedConfig
from daemon.model.tasks import TaskEvent, TaskState
from tests.support.tuikit import seen, stage
from tests.unit.tui.test_random_keys import burst, key
from tui import blocks, usage
from tui.app import Tui
from tui.commands import Runner
from tui.logs import previous_attempt
from tui.syntax import highlighted


async def slowly(hands, *keys):
    for each in keys:
        await burst(hands.app, [key(each)])


async def test_only_visible_rows_are_measured_and_few_in_each_round():
    async with stage(first="nodes", nodes=500) as hands:
        measured, grid = hands.app.meter.runner.answers.measured, hands.app.page.grid
        assert set(measured) == {row["id"] for row in grid.visible_rows if row["status"] != "down"}
        before = measured.total()
        await asyncio.sleep(3 * usage.ROUND_S)
        assert measured.total() - before == 3 * usage.AGAIN_MAX and min(measured.values()) >= 2


async def test_rows_are_sorted_by_their_usage():
    async with stage(first="allocs", nodes=3) as hands:
        for source in ("cpu_used", "memory_used"):
            await hands.press("u")
            values = [row[source] for row in hands.app.page.grid.rows]
            assert values == sorted(values, reverse=True) and len(set(values)) > 3


@pytest.mark.parametrize(
    ("keys", "command"),
    [
        (("S", "9", "enter", "y"), ("scale", "-detach", "--", "billing", "group", "9")),
        (("S", "x", "enter"), None),
        (("B", "enter", "y"), ("revert", "-detach", "-prior-version=4", "--", "billing", "3")),
        (("B", "enter", "n"), None),
        (("I", "1", "enter", "y"), ("dispatch", "-detach", "-meta=day=1", "--", "billing")),
        (("ctrl+r", "y"), ("restart", "--", "billing")),
        (("P", "y"), ("promote", "-detach", "--", "billing")),
    ],
)
async def test_actions_on_a_job(keys, command):
    async with stage(first="jobs") as hands:
        runner = hands.app.runner
        runner.job = replace(runner.job, parameterized_job=ParameterizedConfig(meta_required=("day",)))
        await slowly(hands, *keys)
        assert runner.ran == ([("job", *command)] if command else [])


async def test_a_value_is_hidden_until_it_is_asked_for():
    async with stage((120, 40), first="variables") as hands:
        await slowly(hands, "enter")
        assert "password" in seen(hands.app) and SECRET not in seen(hands.app) + str(hands.app.page.grid.rows)
        await slowly(hands, "enter")
        assert SECRET in seen(hands.app)
        await slowly(hands, "enter")
        assert SECRET not in seen(hands.app)


async def test_namespaces_and_contexts_are_switched(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with contexts.editing(contexts_path({"XDG_CONFIG_HOME": str(tmp_path)})) as saved:
        saved.contexts["prod"] = contexts.Context(address="prod:4647", token="t", namespace="pay")
    async with stage(first="allocs") as hands:
        app, settings = hands.app, hands.app.runner.settings
        await slowly(hands, "n", "up", "enter")
        assert (app.stream.spec.table, app.stream.spec.namespace) == ("allocs", "shop")
        await slowly(hands, "C", "enter")
        assert (settings.address, settings.key_file, settings.token) == ("prod:4647", "", "t")
        assert app.stream.spec.namespace == "pay" and " prod " in hands.lines[0]
        app.execute("connect other:4647")
        assert settings.token == ""
        await hands.settle()


def test_commands_get_no_settings_of_the_cluster_that_the_user_has_left(monkeypatch):
    monkeypatch.setenv("NOMAD_TOKEN", "old")
    monkeypatch.setenv("ENCAMP_ADDR", "old")
    settings = Settings()
    settings.merge_environment(Runner(Settings()).environment())
    assert (settings.address, settings.token) == ("", "")


async def test_the_users_editor_changes_the_text_and_the_plan_is_shown(monkeypatch):
    monkeypatch.setenv("VISUAL", "sed -i s/billing:4/billing:5/")
    monkeypatch.setattr(Tui, "suspend", lambda self: nullcontext())
    async with stage(first="jobs") as hands:
        await slowly(hands, "ctrl+e")
        assert "billing:5" in hands.app.screen.query_one(TextArea).text
        assert {words[1] for words in hands.app.runner.ran} == {"plan"}
        monkeypatch.setenv("VISUAL", "no-such-editor")
        await slowly(hands, "f6")
        assert "cannot edit with" in seen(hands.app)


async def test_a_block_of_the_topology_leads_to_its_allocation():
    async with stage(first="topology", nodes=2) as hands:
        await slowly(hands, "j", "right", "enter")
        assert (
            hands.app.page.subject["kind"] == "alloc"
            and hands.app.page.subject["node_name"] == "compute-0001"
        )


def test_blocks_are_sized_by_their_resources():
    assert blocks.widths_of([500, 250, 1], 1000, 40) == [20, 10, 1]
    assert sum(blocks.widths_of(50 * [1], 10, 20)) == 20


def test_a_comment_sign_in_a_string_is_no_comment():
    line = highlighted(Text('url = "a#b" # c'))
    assert [(line.plain[each.start : each.end], each.style) for each in line.spans] == [
        ("url", "cyan"),
        ('"a#b"', "green"),
        ("# c", "dim"),
    ]


@pytest.mark.parametrize(
    ("events", "times"),
    [("S", None), ("SR", (0, 0)), ("SRS", (0, 15)), ("SRSR", (15, 0)), ("SRSRS", (15, 35))],
)
def test_the_previous_attempt(events, times):
    names = {"S": "Started", "R": "Restarting"}
    state = TaskState(
        events=tuple(TaskEvent(type=names[each], time_ns=10 * at) for at, each in enumerate(events))
    )
    assert previous_attempt(state) == times


async def test_logs_are_filtered_and_limited_in_age():
    async with stage(first="jobs") as hands:
        await slowly(hands, "l", "slash", *" 500", "enter")
        log = hands.app.page.content
        assert len(log.plain.splitlines()) == 7
        assert log.plain.startswith("08:03:00.000 a6eaf461/server GET /cart/51 500")
        await slowly(hands, "t", "exclamation_mark")
        assert len(log.plain.splitlines()) == 43 and log.plain.startswith("a6eaf461/server GET /cart/0 200")
        await slowly(hands, "a", *7 * "j", "enter")
        assert "-since 2027-01-14T00:00:00+00:00 -until 2027-01-15T00:00:00+00:00" in " ".join(
            hands.app.runner.ran[-1]
        )


async def test_logs_go_on_after_their_server_was_lost_and_take_times_of_today():
    async with stage(first="jobs") as hands:
        real, losses = hands.app.runner.follow, ["Error: the connection was lost"]

        async def follow(*given, **options):
            async for lines in real(*given, **options):
                yield lines
            if losses:
                yield [losses.pop()]

        hands.app.runner.follow = follow
        await slowly(hands, "l")
        assert "will be repeated" in seen(hands.app)
        # sleep: virtual time
        await asyncio.sleep(4)
        assert "lost" not in seen(hands.app) and "GET /cart/" in seen(hands.app)
        await slowly(hands, "a", *8 * "j", "enter", "ctrl+u", *"7:30 to 08:05", "enter")
        assert "-since 2027-01-15T07:30:00+00:00 -until 2027-01-15T08:05" in " ".join(
            hands.app.runner.ran[-1]
        )


async def test_logs_are_saved_without_overwriting_a_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with stage(first="jobs") as hands:
        await slowly(hands, "l", "ctrl+s", "enter")
        assert len((tmp_path / "billing.log").read_text().splitlines()) == 50
        (tmp_path / "billing.log").write_text("mine")
        await slowly(hands, "ctrl+s", "enter")
        assert (tmp_path / "billing.log").read_text() == "mine"


async def test_lines_of_stderr_have_another_colour():
    async with stage(first="jobs") as hands:
        await slowly(hands, "l", "t")
        colours = {each.plain[-3:]: len(each.spans) for each in hands.app.page.content._texts}
        assert colours == {"200": 1, "500": 2}


@pytest.mark.parametrize("first", ["jobs", "allocs", "nodes"])
@pytest.mark.sampled
async def test_the_page_of_an_object_measures_only_while_it_shows_the_usage(first):
    async with stage(first=first, nodes=3) as hands:
        measured = hands.app.meter.runner.answers.measured
        await hands.press("enter")
        for size, is_shown in (((120, 40), True), ((80, 24), False)):
            await hands.resize(*size)
            before = measured.total()
            await asyncio.sleep(2 * usage.ROUND_S)
            assert ("─ Usage" in seen(hands.app), measured.total() > before) == (is_shown, is_shown)


async def test_both_panels_of_the_details_are_about_the_same_row():
    async with stage(first="nodes", nodes=3) as hands:
        await hands.resize(120, 40)
        page, panel = hands.app.page, hands.app.page.query_one("#facts")
        before = panel.border_title
        page.grid.move_to(1)
        for _ in range(2):
            page.fit_panels()
        assert panel.border_title == before
        await hands.settle()
        assert page.grid.selected["name"] in panel.border_title


def test_a_wide_card_lists_its_allocations_in_two_columns():
    node = {"name": "n", "status": "ready", "datacenter": "", "class": "", "allocs": 9, "cpu": 9, "memory": 9}
    node |= {"cpu_total": 100, "memory_total": 100}
    alloc = {"namespace": "", "job": "j", "status": "running", "cpu": 1, "memory": 1}
    allocs = [alloc | {"name": f"j.g[{number}]"} for number in range(9)]
    for cursor in range(10):
        lines = blocks.card(node, allocs, {("", "j"): "red"}, blocks.Layout(1, 196, 7), cursor)
        text = "\n".join(line.plain for line in lines)
        assert {line.cell_len for line in lines} == {196}
        assert text.count("j.g[") >= 5 and f"j.g[{max(0, cursor - 1)}]" in text


async def test_a_drain_asks_for_its_deadline_and_shows_its_progress():
    async with stage(first="nodes") as hands:
        await slowly(hands, "D", "j", "enter")
        assert "10 minutes?" in seen(hands.app) and not hands.app.runner.ran
        await slowly(hands, "y")
        drain, monitor = hands.app.runner.ran
        assert "-deadline=10m" in drain and monitor == ("node", "drain", "-monitor", drain[-1])


async def test_quitting_during_a_restart_asks_first(monkeypatch):
    is_over, exits = asyncio.Event(), []

    async def follow(words, namespace, check, secret):
        await is_over.wait()
        yield ["done"]

    async with stage(first="jobs") as hands:
        monkeypatch.setattr(hands.app.runner, "follow", follow)
        monkeypatch.setattr(hands.app, "exit", lambda: exits.append(True))
        await slowly(hands, "ctrl+r", "y")
        for quitting in ("q", "ctrl+c"):
            await slowly(hands, quitting)
            assert "Still running: job restart -- billing" in seen(hands.app)
            await slowly(hands, "n")
        assert not exits
        await slowly(hands, "q", "y")
        is_over.set()
        await slowly(hands, "j", "q")
        assert len(exits) == 2


async def test_the_topology_can_be_drawn_while_its_widgets_are_removed():
    async with stage(first="topology", nodes=2) as hands:
        page = hands.app.page
        removal = page.query("Cards").remove()
        page.draw()
        assert page.selected[1]["name"] == "compute-0000"
        await removal
