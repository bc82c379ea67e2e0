"""Keys that arrive together, as over a slow connection, act as if they were typed one by one."""

import asyncio

import pytest
from textual.events import Key
from textual.keys import _character_to_key
from textual.widgets import OptionList, TextArea

from contrib.pictures.stage import StageRunner
from tests.support.tuikit import seen, stage
from tui import keyboard
from tui.dialogs import Confirm, Menu


def send(hands, *keys):
    for key in keys:
        hands.app.post_message(Key(_character_to_key(key), key) if len(key) == 1 else Key(key, None))


async def burst(hands, *keys):
    send(hands, *keys)
    await hands.settle()


def stops(hands):
    return [words[-1] for words in hands.app.runner.ran if words[:2] == ("job", "stop")]


@pytest.mark.parametrize("together", [True, False])
@pytest.mark.parametrize(("word", "stopped"), [("yes", ["billing"]), ("Y", ["billing"]), ("no", [])])
@pytest.mark.sampled
async def test_a_word_and_enter_are_one_answer(word, stopped, together, monkeypatch):
    monkeypatch.setattr(keyboard, "ANSWER_GAP_S", 3600)
    async with stage(first="jobs") as hands:
        await hands.press("K")
        await (burst(hands, *word, "enter") if together else hands.press(*word, "enter"))
        assert stops(hands) == stopped and hands.app.screen.heading == "Jobs"
        await hands.press("enter")
        assert hands.app.screen.heading == "billing"


async def test_nothing_that_comes_with_an_answer_reaches_the_page():
    async with stage(first="jobs") as hands:
        await hands.press("K")
        await burst(hands, *"nopeKy")
        assert not stops(hands) and hands.app.screen.heading == "Jobs"


@pytest.mark.parametrize(
    ("keys", "heading"),
    [
        (("m", "escape", "escape", "escape"), "Jobs"),
        (("m", "j", "enter", "enter", "enter"), "why"),
        ((":", *"nodez", "backspace", "s", "enter"), "Nodes"),
        ((":", *"help", "escape", "4"), "Nodes"),
        (("enter", "tab", "tab", "escape", "6", "7", "?", "q"), "Deployments"),
        (("ctrl+p", "escape", "escape", "4"), "Nodes"),
    ],
)
async def test_menus_prompts_and_pages_get_their_own_keys(keys, heading):
    async with stage(first="jobs") as hands:
        await burst(hands, *keys)
        assert hands.app.screen.heading == heading


async def test_an_action_is_for_the_row_that_was_selected_at_its_key():
    async with stage(first="jobs") as hands:
        await burst(hands, *"jjKjj")
        await hands.press("y")
        assert stops(hands) == ["images"]


@pytest.mark.parametrize("keys", [[*"Ky"], [*"Kyes", "enter"], [*"S9", "enter", "y"], [*"4D", "enter", "y"]])
async def test_text_that_a_terminal_pastes_as_keys_confirms_nothing(keys):
    async with stage(first="jobs") as hands:
        send(hands, *keys)
        await asyncio.sleep(
            5
        )  # sleep: virtual time; the action waits for its answer, so the UI never settles
        assert isinstance(hands.app.screen, Confirm)
        assert not [words for words in hands.app.runner.ran if words[1] in ("stop", "scale", "drain")]


async def test_a_double_click_chooses_once():
    async with stage(first="jobs") as hands:
        await hands.press("m")
        assert isinstance(hands.app.screen, Menu)
        options = hands.app.screen.query_one(OptionList)
        options.action_select()
        options.action_select()
        await hands.settle()
        assert hands.lines[1].startswith("Jobs › logs of billing ")


async def test_the_editor_keeps_the_order_of_keys_and_plans_the_text_as_it_was_at_f3(monkeypatch):
    async def follow(self, words, namespace=""):
        with open(words[-1]) as file:
            yield [f"planned: {file.readline().strip()}!"]

    async with stage(first="jobs") as hands:
        await hands.press("e", "end")
        monkeypatch.setattr(StageRunner, "follow", follow)
        await burst(hands, "backspace", "backspace", *"ABC", "left", "x", "f3", "y")
        assert hands.app.screen.query_one(TextArea).text.startswith('job "billing"ABxyC\n')
        assert 'planned: job "billing"ABxC!' in seen(hands.app)


async def test_the_answer_to_a_question_of_the_editor_is_not_written_into_the_text():
    async with stage(first="jobs") as hands:
        await hands.press("e", "x")
        before = hands.app.screen.query_one(TextArea).text
        await hands.ask("escape")
        assert isinstance(hands.app.screen, Confirm)
        await burst(hands, *"no", "enter")
        assert hands.app.screen.query_one(TextArea).text == before
