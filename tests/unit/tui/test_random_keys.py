"""Bursts of random keys and pastes on every page: no crash, no change of order, no danger without a yes."""

import asyncio
import random

import pytest
from textual.app import App
from textual.events import Key, Paste
from textual.keys import _character_to_key, key_to_character

from contrib.pictures.application import BATCH_RUN, PROJECT
from contrib.pictures.stage import StageRunner
from daemon.api.operation import Operation
from daemon.api.variables import VARIABLE_DELETE, VARIABLE_PUT
from daemon.model.errors import DeadlineExceeded, NotLeader, Unavailable
from tests.support.banks import bank, sample
from tests.support.tuikit import stage
from tui.actions import ACTIONS
from tui.app import PAGES, Tui
from tui.dialogs import Confirm

pytestmark = pytest.mark.frames

#: name -> the first page, and the keys that lead from there.
STARTS = {name: (name, ()) for name in PAGES} | {
    "job": ("jobs", ("enter",)),
    "allocation": ("allocs", ("enter",)),
    "node": ("nodes", ("enter", "tab")),
    "deployment": ("deployments", ("enter",)),
    "logs": ("allocs", ("l",)),
    "tasks": ("allocs", ("t",)),
    "files": ("allocs", ("F",)),
    "editor": ("jobs", ("e",)),
    "variable": ("variables", ("enter",)),
    "help": ("jobs", ("question_mark",)),
    "batch": ("jobs", ("enter",)),
    "environment": ("jobs", ("$",)),
    "rollback": ("jobs", ("b",)),
    "one-off run": ("jobs", ("enter", "o")),
    "forward": ("jobs", ("enter", "O", "5", "enter")),
    "secret": ("jobs", ("$", "e", "enter")),
    "item": ("variables", ("enter", "e")),
    "new variable": ("variables", ("+", "enter", "a", "enter", "b", "enter")),
    "menu": ("jobs", ("enter", "m", "end", *6 * ["up"])),
}
#: where random keys would seldom get by themselves.
_DEEP = [name for name in STARTS if name not in PAGES]
KEYS = [
    key for action in ACTIONS for key in action.keys.split(",") if key and not action.id.startswith("page(")
]
KEYS += [*"KKDDPSSBBIyyyn0123456789v", "ctrl+r", "ctrl+p", "backspace", "f2", "f3", "f4", "f6", "f7"]
KEYS += 6 * ["enter", "escape", "down"]
PASTES = ("y", "yes\n", "Ky", "Dy\r", "[/bold] [red", "\x1b[2J\x07", "(((", "'", "界" * 300, "", "3")
#: a word of a command that changes something -> a part of its question.
CHANGES = {
    **{
        verb: verb
        for verb in "stop restart scale revert dispatch promote fail start pause resume silence".split()
    },
    "eval": "evaluate",
    "eligibility": "eligible",
    "unsilence": "silence",
    "periodic": "launch",
    "drain": "node",
    "rollback": "roll back",
    "backup": "back up",
    **{verb: verb for verb in ("retry", "rehearse", "set", "unset", "once")},
    **dict.fromkeys((VARIABLE_PUT.name, VARIABLE_DELETE.name), "variable"),
}


def key(name):
    return Key(_character_to_key(name), name) if len(name) == 1 else Key(name, key_to_character(name))


class Witness:
    """Notes the input that the application handles, the questions answered with a typed y, and the commands."""

    def __init__(self, monkeypatch):
        self.handled, self.confirmed, self.unconfirmed, self.dangerous = [], [], [], 0
        on_event, answer = App.on_event, Confirm.answer

        async def handle(app, event):
            if isinstance(event, Key | Paste) and not event.is_forwarded:
                self.handled.append(event)
            await on_event(app, event)

        def answered(dialog, yes):
            if yes and getattr(self.handled[-1], "character", "") in ("y", "Y"):
                self.confirmed.append(dialog._question.lower())
            answer(dialog, yes)

        monkeypatch.setattr(App, "on_event", handle)
        monkeypatch.setattr(Confirm, "answer", answered)
        # `command` makes the arguments of what gets the terminal
        for name in ("read", "follow", "ask", "command"):
            monkeypatch.setattr(StageRunner, name, self._watching(getattr(StageRunner, name)))

    def _watching(self, method):
        def run(runner, what, *more, **options):
            words = (what.name,) if isinstance(what, Operation) else what
            verb = next((CHANGES[word] for word in words[:2] if word in CHANGES), None)
            if verb and "-monitor" not in words:
                self.dangerous += 1
                # one question may stand for several marked rows
                asked = [each for each in self.confirmed if verb in each or "for each of" in each]
                if not asked:
                    self.unconfirmed.append(words)
                elif "for each of" not in asked[0]:
                    self.confirmed.remove(asked[0])
            return method(runner, what, *more, **options)

        return run


async def burst(app, events):
    for event in events:
        app.post_message(event)
    await asyncio.sleep(0.01)
    while app.keyboard._is_delivering:
        await asyncio.sleep(0.1)
    await asyncio.sleep(0.3)


async def go_to(app, name):
    first, keys = STARTS[name]
    app.runner.job = BATCH_RUN if name == "batch" else PROJECT
    while len(app.screen_stack) > 2:
        await app.pop_screen()
    app.action_page(first)
    await burst(app, [])
    for step in keys:
        await burst(app, [key(step)])


_LONG = [(name, seed) for name in STARTS for seed in range(1, 4)]


@pytest.mark.parametrize(("name", "seed"), bank(sample([("jobs", 0)], [("topology", 0), ("logs", 0)]), _LONG))
async def test_random_input(name, seed, monkeypatch, tmp_path):
    chance, witness, sent = random.Random(f"{name} {seed}"), Witness(monkeypatch), []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(Tui, "exit", lambda self, *more, **options: None)
    first, _ = STARTS[name]
    size = chance.choice([(80, 24), (120, 40)])
    async with stage(size, first=first, nodes=chance.choice([2, 300])) as hands:
        app = hands.app
        for _ in range(2 if seed else 1):
            await go_to(app, name)
            for _ in range(3):
                events = [
                    Paste(chance.choice(PASTES)) if chance.random() < 0.12 else key(chance.choice(KEYS))
                    for _ in range(chance.randint(2, 10))
                ]
                sent += events
                await burst(app, events)
        # keys are dropped after an answer, but never swapped
        places = {id(event): at for at, event in enumerate(sent)}
        order = [places[id(event)] for event in witness.handled if id(event) in places]
        assert order and order == sorted(set(order))
        assert not witness.unconfirmed
        if name != "editor":
            await go_to(app, name)
            if app.screen is app.page:
                await _types_in_order(app, chance)


class Outages:
    """Lets the agent come and go. While it is away, calls fail at once or after their timeout."""

    def __init__(self, monkeypatch, chance):
        self._chance = chance
        self._is_away = False
        for name in ("report", "ask"):
            monkeypatch.setattr(StageRunner, name, self._unreliable(getattr(StageRunner, name)))

    def _unreliable(self, method):
        async def call(*arguments, **fields):
            await asyncio.sleep(self._chance.choice([0, 0, 0.2, 3]))
            if self._is_away:
                raise self._chance.choice([Unavailable, DeadlineExceeded, NotLeader])("the agent is away")
            return await method(*arguments, **fields)

        return call

    def toggle(self, app):
        self._is_away = app.stream.is_lost = not self._is_away
        if self._is_away:
            app.on_lost("the agent is away")
        else:
            app.stream.send()


@pytest.mark.parametrize("seed", bank([0], range(1, 41)))
async def test_random_keys_while_the_agent_comes_and_goes(seed, monkeypatch, tmp_path):
    """The long run has 20,000 keys."""
    chance, witness = random.Random(seed), Witness(monkeypatch)
    outages = Outages(monkeypatch, chance)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(Tui, "exit", lambda self, *more, **options: None)
    async with stage(first=PAGES[seed % len(PAGES)], nodes=2) as hands:
        while len(witness.handled) < (500 if seed else 30):
            if chance.random() < 0.3:
                await go_to(hands.app, chance.choice(_DEEP))
            if chance.random() < 0.2:
                outages.toggle(hands.app)
            await burst(hands.app, [key(each) for each in chance.choices([*KEYS, *"Wimmmy"], k=8)])
            # keys that come with a question do not answer it
            if isinstance(hands.app.screen, Confirm) and chance.random() < 0.5:
                await burst(hands.app, [key("y")])
            assert hands.app._exception is None
    assert not witness.unconfirmed


async def _types_in_order(app, chance):
    """Letters, pastes and backspaces take different ways through Textual."""
    events, text = [key("colon")], ""
    for choice in chance.choices(["backspace", "Ky ", *"KDyq"], k=10):
        events.append(Paste(choice) if choice == "Ky " else key(choice))
        text = text[:-1] if choice == "backspace" else text + choice
    await burst(app, events)
    assert app.page.prompt.value == text


async def test_a_paste_confirms_nothing_and_a_typed_y_does(monkeypatch):
    witness = Witness(monkeypatch)
    async with stage(first="jobs") as hands:
        await burst(hands.app, [Paste("Ky"), key("K"), Paste("y"), Paste("yes\n")])
        assert isinstance(hands.app.screen, Confirm) and not witness.dangerous
        await burst(hands.app, [key("y")])
        assert witness.dangerous == 1 and not witness.unconfirmed
        await hands.app.runner.read(("job", "stop", "web"))
        assert witness.unconfirmed == [("job", "stop", "web")]


@pytest.mark.parametrize("opener", ["ctrl+p", "m"])
@pytest.mark.parametrize("size", [(80, 24), (4, 2)])
async def test_a_list_of_choices_that_has_no_size_is_paged(opener, size):
    async with stage(size, first="jobs") as hands:
        for keys in ((opener, "pageup", "pagedown"), ("down", "pagedown", "pageup")):
            await burst(hands.app, [*map(key, keys)])
        assert hands.app.screen.query("OptionList") and hands.app._exception is None
