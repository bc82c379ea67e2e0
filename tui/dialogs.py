"""Dialogs: a question before a dangerous action, a line of input, and a menu."""

from collections.abc import Mapping, Sequence
from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical, VerticalScroll
from textual.events import Key, Paste
from textual.screen import ModalScreen
from textual.widgets import Input, OptionList, Static
from textual.widgets.option_list import Option

from daemon.cli.terminal.text import Report
from tui.actions import Action
from tui.host import Host
from tui.layout import entries

_BOX = """
{name} {{ align: center middle; }}
{name} > Vertical {{
    width: {width}; max-width: 95%; height: auto; max-height: 90%;
    border: round $primary; padding: 0 1; background: $surface;
}}
"""


#: key -> the lines by which it scrolls the details of a question.
_SCROLLS = {"down": 1, "j": 1, "up": -1, "k": -1, "pagedown": 10, "pageup": -10}


def _answers(*pairs: tuple[str, str]) -> Text:
    return Text("    ").join(Text.assemble((key, "bold cyan"), f" {word}") for key, word in pairs)


class Dialog[T](ModalScreen[T]):
    """A modal screen with one result."""

    app: Host  # type: ignore[assignment]

    def answer(self, result: T) -> None:
        """Close the dialog. Only the first answer counts: a second one would close the page below."""
        if self.is_active:
            self.dismiss(result)


class Confirm(Dialog[bool]):
    """A question. Only `y` means yes."""

    DEFAULT_CSS = (
        _BOX.format(name="Confirm", width=68)
        + """
    Confirm > Vertical { border: round $accent; }
    Confirm.detailed > Vertical { width: 110; max-height: 100%; }
    Confirm VerticalScroll { height: auto; max-height: 60vh; scrollbar-size-vertical: 1; }
    """
    )

    def __init__(self, question: str, details: Report | None = None) -> None:
        """`details`: what would change."""
        super().__init__(classes="detailed" if details else "")
        self._question, self._details = question, details

    def compose(self) -> ComposeResult:
        """The question, and how to answer."""
        with Vertical():
            if self._details:
                with VerticalScroll(can_focus=False):
                    yield Static(Text("\n").join(entry.text for entry in entries(self._details)))
            yield Static(Text(f"\n{self._question}\n", "bold"))
            scrolling = [("↑↓", "scroll")] if self._details else []
            yield Static(_answers(("y", "yes"), *scrolling, ("any other key", "no")))

    def on_mount(self) -> None:
        """Nobody has read the question yet, and some terminals send pasted text as keys."""
        self.app.keyboard.drop_waiting()

    def on_key(self, event: Key) -> None:
        """Any key that is not a yes is a no. The page below gets neither it nor the rest of the word."""
        event.stop()
        event.prevent_default()
        if self._details and event.key in _SCROLLS:
            self.query_one(VerticalScroll).scroll_relative(y=_SCROLLS[event.key], animate=False)
            return
        self.app.keyboard.drop_rest_of_answer(event)
        self.answer(event.character in ("y", "Y"))


class Ask(Dialog[str | None]):
    """One line of input. The result is None if the user cancels."""

    DEFAULT_CSS = (
        _BOX.format(name="Ask", width=64) + "Ask Input, Ask Input:focus { border: round $secondary; }"
    )
    BINDINGS: ClassVar[list[BindingType]] = [Binding("escape", "cancel", "cancel")]

    def __init__(self, title: str, hint: str, value: str, *, select: bool = True) -> None:
        """`select`: typing replaces the value."""
        super().__init__()
        self._title, self._hint = title, hint
        self._input = Input(value, select_on_focus=select, max_length=4096)

    def compose(self) -> ComposeResult:
        """The title, the hint and the line."""
        with Vertical():
            yield Static(Text.assemble((self._title, "bold"), "\n", self._hint))
            yield self._input
            yield Static(_answers(("enter", "continue"), ("esc", "cancel")))

    def on_input_submitted(self, event: Input.Submitted) -> None:
        self.answer(event.value if event.input.password else event.value.strip())

    def action_cancel(self) -> None:
        """Close the dialog."""
        self.answer(None)


class _SecretInput(Input):
    def _on_paste(self, event: Paste) -> None:
        """Textual would keep only the first line, and nobody sees that in a hidden certificate."""
        event.stop()
        event.prevent_default()
        text = event.text.replace("\r\n", "\n").replace("\r", "\n")
        line = text.removesuffix("\n")
        self.replace(text if "\n" in line else line, *self.selection)


class AskSecret(Ask):
    """A value that stays hidden. Pasted, it may have several lines."""

    def __init__(self, title: str) -> None:
        super().__init__(title, "Type or paste the value. It stays hidden.", "")
        self._input = _SecretInput(password=True)


class Menu(Dialog[str]):
    """A list to choose from. The result is the id of the choice; "" for none."""

    DEFAULT_CSS = (
        _BOX.format(name="Menu", width=60)
        + "Menu OptionList, Menu OptionList:focus { border: none; max-height: 75vh; padding: 0; background: $surface; }"
    )
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,q", "nothing", "close"),
        Binding("j", "down", "down", show=False),
        Binding("k", "up", "up", show=False),
    ]

    def __init__(self, title: str, choices: Sequence[tuple[str, str]]) -> None:
        """`choices`: (id, label)."""
        super().__init__()
        self._title = title
        self._choices = choices

    def compose(self) -> ComposeResult:
        """The title and the list."""
        with Vertical():
            yield Static(Text(self._title, style="bold"))
            yield OptionList(*(Option(Text(label), id=id_) for id_, label in self._choices))

    def on_option_list_option_selected(self, event: OptionList.OptionSelected) -> None:
        self.answer(event.option_id or "")

    def action_nothing(self) -> None:
        """Close the menu."""
        self.answer("")

    def action_down(self) -> None:
        self.query_one(OptionList).action_cursor_down()

    def action_up(self) -> None:
        self.query_one(OptionList).action_cursor_up()


def keys_of(action: Action, keymap: Mapping[str, str]) -> str:
    """The keys as they are on a keyboard. `keymap`: the user's own ones."""
    return " ".join(_KEY_WORDS.get(key, key) for key in keymap.get(action.id, action.keys).split(","))


_KEY_WORDS = {
    "slash": "/",
    "exclamation_mark": "!",
    "colon": ":",
    "at": "@",
    "dollar_sign": "$",
    "plus": "+",
    "minus": "-",
    "question_mark": "?",
    "greater_than_sign": ">",
    "less_than_sign": "<",
    "right_square_bracket": "]",
    "left_square_bracket": "[",
    "ctrl+backslash": "ctrl+\\",
    "escape": "esc",
    "pagedown": "pgdn",
    "pageup": "pgup",
}
