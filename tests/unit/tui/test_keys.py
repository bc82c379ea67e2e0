"""What keys do in the terminal UI: moving, searching, sorting, asking, changing."""

import re
from collections import Counter
from contextlib import nullcontext
from importlib import import_module
from types import SimpleNamespace

import pytest
from rich.cells import cell_len
from textual.events import Key, Paste
from textual.widgets import TextArea

from contrib.pictures.stage import StageRunner
from daemon.cli.framework import load
from daemon.model.errors import Unavailable
from daemon.model.job import JobSource
from tests.support.banks import sample
from tests.support.tuikit import seen, stage
from tui.actions import ACTIONS, WITH_INPUT, by_id, possible
from tui.app import Tui
from tui.commands import _split
from tui.grid import Grid
from tui.lines import Lines
from tui.logs import LogsPage
from tui.page import Page
from tui.run_page import RunPage
from tui.topology import TopologyPage
from tui.volume_changes import _PREPARE


def test_the_registry_is_sound():
    """No key twice in one place for the same object, no action without its method, no danger without a question."""
    for where in {action.where for action in ACTIONS}:
        keys = Counter(
            (key, action.needs)
            for action in ACTIONS
            if action.where == where
            for key in action.keys.split(",")
            if key
        )
        assert not [key for key, count in keys.items() if count > 1]
    for action in ACTIONS:
        owners = {"grid": Grid, "lines": Lines, "logs": LogsPage, "map": TopologyPage, "command": RunPage}
        owner = owners.get(action.where, Page)
        if action.where:
            assert hasattr(owner, f"action_{action.id}"), action.id
        elif action.needs == "host_volume":
            assert action.id in _PREPARE
        elif action.does:
            module, _, function = action.does.partition(":")
            assert hasattr(import_module(f"tui.{module}"), function), action.id
        elif not action.command and action.id not in WITH_INPUT:
            name = f"action_{action.id.partition('(')[0]}"
            assert hasattr(Tui, name) or hasattr(Page, name), action.id
        if action.command:
            words = [
                word.format_map(Counter(deadline="force")) if "{" in word else word for word in action.command
            ]
            entry, rest = _split(words)
            load(entry).make_context(entry.path, list(rest), resilient_parsing=False)
    for action in ACTIONS:
        if {"stop", "drain", "restart", "fail"} & set(action.command) and "-disable" not in action.command:
            assert action.asks, action.id


async def test_the_cursor_follows_its_row():
    async with stage(first="jobs") as hands:
        await hands.press("j", "j")
        grid = hands.app.page.grid
        assert grid.key == "images"
        jobs = hands.app.tables["jobs"]
        jobs.insert(0, ("aaa", *jobs[0][1:]))
        hands.app.stream.send()
        await hands.settle()
        assert (grid.cursor, grid.key) == (3, "images")
        await hands.press("G")
        assert grid.key == "web"
        await hands.press("g")
        assert grid.key == "aaa"


async def test_a_long_table_is_loaded_where_one_looks():
    async with stage(nodes=5000, first="nodes") as hands:
        await hands.press("G")
        assert "compute-4999" in hands.lines[-2] or "4999" in hands.lines[-2]
        await hands.press("pageup")
        assert hands.app.page.grid.selected is not None
        assert len(hands.app.page.grid.rows) <= 300


async def test_searching_and_sorting():
    async with stage(first="jobs") as hands:
        await hands.press("slash")
        await hands.type("ch")
        assert "checkout" in hands.lines[3] and "2 of 8" not in hands.lines[1]
        await hands.press("enter", "exclamation_mark")
        assert "billing" in hands.lines[3] and "without /ch/" in hands.lines[1]
        await hands.press("escape")
        assert len([line for line in hands.lines if "default" in line or "service" in line]) >= 6
        for _ in range(2):
            await hands.press("greater_than_sign")
        await hands.press("R")
        assert hands.app.page.spec.reverse and hands.app.page.spec.sort


async def test_a_dangerous_action_asks_first():
    async with stage(first="jobs") as hands:
        await hands.press("j", "K")
        assert any("Stop job checkout?" in line for line in hands.lines)
        await hands.press("enter")
        assert not hands.app.runner.ran
        await hands.press("K", "y")
        assert hands.app.runner.ran == [("job", "stop", "-detach", "-yes", "checkout")]
        await hands.press("4", "D", "enter", "y")
        assert hands.app.runner.ran[-2][:4] == ("node", "drain", "-enable", "-detach")


async def test_read_only_hides_what_changes():
    async with stage(read_only=True, first="jobs") as hands:
        await hands.press("K")
        assert not hands.app.runner.ran and "Stop job" not in "\n".join(hands.lines)
        assert "edit" not in hands.lines[-1] and "read only" in hands.lines[0]
        await hands.press("m")
        assert "why the job is not running" in "\n".join(hands.lines) and "stop" not in "\n".join(hands.lines)
        assert not [
            action for action in possible({"job": "a", "node": "b"}, None, read_only=True) if action.changes
        ]


async def test_read_only_runs_no_typed_commands():
    async with stage(read_only=True) as hands:
        await hands.press("colon")
        await hands.type("job stop web")
        await hands.press("enter")
        assert not hands.app.runner.ran and "runs no commands" in "\n".join(hands.lines)


async def test_the_palette_finds_an_action():
    async with stage() as hands:
        await hands.press("ctrl+p")
        await hands.type("topology")
        await hands.press("enter")
        assert hands.lines[1].startswith("Topology")


async def test_typed_pages_and_commands():
    async with stage() as hands:
        await hands.press("colon")
        await hands.type("nodes")
        await hands.press("enter")
        assert hands.lines[1].startswith("Nodes")
        await hands.press("colon")
        await hands.type("job why web")
        await hands.press("enter")
        assert hands.app.runner.ran[-1] == ("job", "why", "web")
        await hands.press("escape")
        assert hands.lines[1].startswith("Nodes")


async def test_old_data_stays_while_the_connection_is_lost():
    async with stage(first="jobs") as hands:
        hands.app.stream.is_lost = True
        hands.app.on_lost("no agent responds at 10.0.0.1:4647")
        await hands.settle()
        assert "no agent responds" in hands.lines[0] and "billing" in hands.lines[3]
        assert hands.app.page.grid.is_old
        hands.app.stream.is_lost = False
        hands.app.stream.send()
        await hands.settle()
        assert "no agent responds" not in hands.lines[0] and not hands.app.page.grid.is_old


@pytest.mark.parametrize(("columns", "lines"), sample([(20, 6)], [(1, 1), (300, 80)]))
async def test_any_size_will_do(columns, lines):
    async with stage((columns, lines)) as hands:
        for page in "1234567890":
            await hands.press(page, "j")
        assert len(hands.lines) <= lines


async def test_names_are_only_text():
    async with stage() as hands:
        jobs = hands.app.tables["jobs"]
        jobs.insert(0, ("[bold]x[/] \x1b[31m\x07", *jobs[0][1:]))
        await hands.press("2", "K")
        assert "[bold]x[/]" in "\n".join(hands.lines)
        assert "\x07" not in "\n".join(hands.lines)
        await hands.press("n", "m")
        assert "[bold]x[/]" in "\n".join(hands.lines)


async def test_text_is_searched_and_wrapped():
    async with stage() as hands:
        hands.app.execute("monitor")
        await hands.settle()
        await hands.press("f")
        lines = hands.app.page.content
        assert lines.follows and "833" in hands.lines[-2]
        await hands.press("slash")
        await hands.type("cart/51 ")
        await hands.press("enter")
        assert not lines.follows and "/cart/51 " in hands.lines[2]
        await hands.press("w", "f")
        assert lines.wraps and lines.follows


async def test_the_users_own_keys(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    file = tmp_path / "encamp" / "keys.toml"
    file.parent.mkdir()
    file.write_text('stop_job = "W"\ndance = "x"\n')
    async with stage() as hands:
        # single words, because the message is wrapped where the file's path makes it long
        assert "'dance'" in "\n".join(hands.lines)
        await hands.press("2", "W")
        assert "Stop job billing?" in "\n".join(hands.lines)
    file.write_text("what = is this")
    async with stage() as hands:
        assert "cannot" in "\n".join(hands.lines)


async def test_pausing_saving_and_leaving(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with stage(first="jobs") as hands:
        await hands.press("z")
        assert "paused" in hands.lines[0]
        hands.app.tables["jobs"].clear()
        hands.app.stream.send()
        await hands.settle()
        assert "billing" in hands.lines[3]
        await hands.press("ctrl+o")
        (saved,) = tmp_path.glob("encamp-*.txt")
        assert saved.read_text().startswith("billing\tdefault\tservice")
        await hands.press("z", "enter", "q")
        assert hands.lines[1].startswith("Jobs") and hands.app.is_running


def test_actions_are_found_by_their_id():
    assert by_id("drain").command[0] == "node"


async def test_an_action_on_several_marked_rows():
    async with stage(first="jobs") as hands:
        await hands.press("space", "j", "space", "K")
        assert "For each of these 2: stop the job?" in seen(hands.app) and "billing, images" in seen(
            hands.app
        )
        await hands.press("y")
        stopped = [words[-1] for words in hands.app.runner.ran if words[:2] == ("job", "stop")]
        assert stopped == ["billing", "images"] and not hands.app.page.grid.marked
        await hands.press("g", "space", "space", "k", "space", "escape")
        assert not hands.app.page.grid.marked and hands.app.page.heading == "Jobs"


async def test_one_output_or_both_and_the_load_of_nodes():
    async with stage(first="allocs") as hands:
        await hands.press("l")
        for kind in ({"-stdout"}, {"-stderr"}, set()):
            await hands.press("o")
            assert {"-stdout", "-stderr"}.intersection(hands.app.runner.ran[-1]) == kind
        await hands.press("escape", "5", "M")
        assert hands.app.page._map.source == "memory"


async def test_a_shell_gets_the_terminal(monkeypatch):
    def run(words, *, env, check):
        assert not check
        ran.append(words)
        return SimpleNamespace(returncode=3)

    ran = []
    monkeypatch.setattr("tui.object_actions.subprocess.run", run)
    monkeypatch.setattr(Tui, "suspend", lambda self: nullcontext())
    monkeypatch.setattr(
        StageRunner, "command", lambda self, words, namespace: ["encamp", *words], raising=False
    )
    async with stage(first="allocs") as hands:
        await hands.press("s")
        alloc = hands.app.page.target["alloc"]
        assert ran == [["encamp", "alloc", "exec", "-task", "server", alloc, "/bin/sh"]]
        assert "exited with code 3" in seen(hands.app)


async def test_what_is_pasted_right_after_select_all_replaces_the_text():
    async with stage(first="jobs") as hands:
        await hands.press("e")
        area = hands.app.screen.query_one(TextArea)
        assert area.text
        # as a terminal sends them when the program is slower than the hand
        hands.app.post_message(Key("f7", None))
        hands.app.post_message(Paste("job {}"))
        await hands.settle()
        assert area.text == "job {}"


async def test_footer_menu_and_help_name_the_users_own_keys(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "encamp").mkdir()
    # as an editor of Windows saves it
    (tmp_path / "encamp" / "keys.toml").write_text('logs = "L"\r\npurge_job = "W"\r\n', encoding="utf-16")
    async with stage((80, 50), first="jobs") as hands:
        assert "L logs" in hands.lines[-1]
        await hands.press("W")
        assert "delete it with its history" in seen(hands.app)
        await hands.press("n", "m")
        assert re.search(r"logs +L", seen(hands.app))
        await hands.press("escape", "question_mark")
        assert re.search(r"L +logs", seen(hands.app))
        await hands.press("tab")
        assert re.search(r"W +stop and delete the job +purge_job", seen(hands.app))


@pytest.mark.parametrize(
    ("page", "word"), [("2", "K stop"), ("4", "D drain"), ("7", "P promote"), ("3", "l logs")]
)
@pytest.mark.sampled
async def test_the_footer_offers_what_belongs_to_the_row_and_always_the_menu_and_help(page, word):
    async with stage() as hands:
        await hands.press(page)
        assert word in hands.lines[-1] and hands.lines[-1].endswith("m menu  ? help")
        assert page != "3" or "drain" not in hands.lines[-1]


async def test_wide_characters_keep_the_columns_in_line():
    async with stage() as hands:
        jobs = hands.app.tables["jobs"]
        jobs[:0] = [("請求", *jobs[0][1:]), (30 * "請", *jobs[0][1:])]
        await hands.press("2")
        assert len({cell_len(line.partition("service")[0]) for line in hands.lines[3:6]}) == 1


async def test_jobs_of_one_name_in_two_namespaces_are_told_apart():
    async with stage() as hands:
        jobs = hands.app.tables["jobs"]
        jobs.insert(1, ("billing", "test", *jobs[0][2:]))
        await hands.press("2", "j")
        hands.app.stream.send()
        await hands.settle()
        assert hands.app.page.target["namespace"] == "test"
        assert "billing@default" in seen(hands.app) and "billing@test" in seen(hands.app)
        await hands.press("enter", "tab")
        assert (hands.app.stream.spec.job, hands.app.stream.spec.namespace) == ("billing", "test")


async def test_the_search_stays_while_one_looks_at_a_row():
    async with stage() as hands:
        await hands.press("colon")
        await hands.type("jobs sess")
        await hands.press("enter", "enter")
        assert hands.lines[1] == "Jobs › sessions"
        await hands.press("escape")
        assert "with /sess/" in hands.lines[1] and "billing" not in seen(hands.app)


async def test_events_are_searched_and_lead_to_their_objects():
    async with stage(first="events") as hands:
        await hands.press("slash")
        await hands.type("down")
        await hands.press("enter")
        assert "compute-0013" in hands.lines[3] and "checkout" not in seen(hands.app)
        await hands.press("enter")
        assert hands.lines[1] == "Events › compute-0013"
        assert hands.app.runner.ran[-1][-1] == hands.app.tables["nodes"][13][0]


async def test_events_that_come_again_after_a_new_connection_are_shown_once():
    async with stage(first="events") as hands:
        hands.app.listen(hands.app.page.listen)
        hands.app.page._show()
        assert hands.app.page.grid.count == 4


async def test_files_and_servers_are_sorted():
    async with stage(first="allocs") as hands:
        await hands.press("F", "greater_than_sign", "greater_than_sign", "R")
        assert "Size▼" in hands.lines[2] and hands.lines[3].startswith("core.dump")
        await hands.press("8", "R")
        assert hands.lines[4].startswith("server-3")


async def test_logs_ask_which_task_when_there_are_several():
    async with stage(first="allocs") as hands:
        hands.app.runner.tasks = ["proxy", "server"]
        await hands.press("l")
        assert "Which task?" in seen(hands.app)
        await hands.press("j", "enter")
        assert "-task server" in " ".join(hands.app.runner.ran[-1])


async def test_the_map_has_a_cursor_that_stays_on_its_node():
    async with stage(nodes=10_000, first="topology") as hands:
        await hands.press("j", "right", "right")
        name = hands.app.page.target["name"]
        assert hands.lines[3].startswith(name) and "worst of" in hands.lines[3]
        hands.app.stream.send()
        await hands.press("enter")
        assert hands.lines[1] == f"Topology › {name}"


async def test_what_is_measured_is_read_again_and_stays_when_the_agent_fails(monkeypatch):
    async def fails(words, namespace):
        raise Unavailable("the node does not respond")

    async with stage(first="jobs") as hands:
        await hands.press("x")
        hands.app.page.content.refresh_if_stale()
        await hands.settle()
        assert len(hands.app.runner.ran) == 1, "nothing has changed"
        await hands.press("3", "enter")
        monkeypatch.setattr(hands.app.runner, "report", fails)
        hands.app.page.content.refresh_if_stale()
        await hands.settle()
        assert hands.lines[3] == "the node does not respond" and "alloc status -stats" in hands.lines[4]


async def test_another_server_and_another_region_are_chosen():
    async with stage() as hands:
        settings = hands.app.runner.settings
        await hands.press("at", "enter")
        assert settings.region == "asia"
        await hands.press("C", "enter")
        assert (settings.address, settings.key_file, settings.region) == ("10.0.0.1:4647", "operator.key", "")
        await hands.press("C", "up", "enter")
        await hands.type("lab lab.key")
        await hands.press("enter")
        assert (settings.address, settings.key_file) == ("lab", "lab.key")
        await hands.press("C", "up", "up", "enter")
        assert (settings.address, settings.key_file) == ("10.0.0.2:4647", "operator.key")


async def test_the_editor_runs_a_job_with_the_values_that_it_was_given():
    async with stage(first="jobs") as hands:
        hands.app.runner.source = JobSource(source="job {}", variables={"image": "web:2"})
        await hands.press("e", "f4")
        assert hands.app.runner.ran[-1][:4] == ("job", "run", "-check-index=4700", "-var=image=web:2")


@pytest.mark.parametrize("answer", "yn")
async def test_the_editor_asks_before_it_undoes_what_the_text_does_not_say(answer):
    async with stage(first="jobs") as hands:
        hands.app.runner.source_warning = "The job differs from its source in Count."
        await hands.press("e")
        assert "differs from its source" in seen(hands.app)
        await hands.answer("f4", answer)
        assert (("job", "run") in [words[:2] for words in hands.app.runner.ran]) == (answer == "y")


async def test_the_editor_keeps_a_text_that_the_servers_have_not_taken():
    async with stage(first="jobs") as hands:
        await hands.press("e", "x", "f4")
        await hands.answer("escape", "n")
        hands.app.runner.source = JobSource(source=hands.app.screen.query_one(TextArea).text)
        await hands.press("escape")
        assert hands.app.page.heading == "Jobs"


@pytest.mark.parametrize("keys", sample(["1"], ["2", "5", "3l"]))
async def test_the_light_theme_reaches_all_of_the_screen(keys):
    async with stage() as hands:
        await hands.press("T", *keys)
        strips = hands.app.screen._compositor.render_strips()
        # the last column may be a scroll bar
        behind = [segment.style.bgcolor for strip in strips for segment in strip.crop(0, 79)]
        assert all(colour is not None and min(colour.get_truecolor()) > 128 for colour in behind)


async def test_what_is_typed_right_after_the_colon_is_text_and_no_action():
    async with stage(first="jobs") as hands:
        for character in ":nodes K:/":
            name = {":": "colon", " ": "space", "/": "slash"}.get(character, character)
            hands.app.post_message(Key(name, character))
        await hands.settle()
        assert hands.app.page.prompt.value == "nodes K:/"
        await hands.press("escape", "e", "colon", "slash")
        assert hands.app.screen.query_one(TextArea).text.startswith(":/job")
