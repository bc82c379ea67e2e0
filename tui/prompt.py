"""Prompt: the line at the bottom in which one types a search or a command."""

from __future__ import annotations

from collections.abc import Sequence

from textual.events import Key
from textual.suggester import SuggestFromList
from textual.widgets import Input


class Prompt(Input):
    """Hidden until it is opened."""

    DEFAULT_CSS = """
    Prompt, Prompt:focus {
        display: none; height: 3; padding: 0 1; background: $background; background-tint: 0%;
        border: round $primary; border-title-color: $primary; border-title-style: bold;
    }
    Prompt.open, Prompt.open:focus { display: block; }
    """

    def __init__(self) -> None:
        super().__init__(select_on_focus=False)
        #: what is being typed: search or command; "" while it is closed.
        self.kind = ""

    def open(self, kind: str, hint: str, value: str = "", known: Sequence[str] = ()) -> None:
        """Show it, and take the keys. `known`: what it suggests."""
        self.kind, self.border_title, self.placeholder, self.value = kind, kind.title(), hint, value
        self.suggester = SuggestFromList(known, case_sensitive=False) if known else None
        self.cursor_position = len(value)
        self.add_class("open")
        # `focus` would do it later, after keys that have come already
        self.screen.set_focus(self)

    def close(self) -> None:
        """Hide it, and give the keys back to the page."""
        self.kind = ""
        self.remove_class("open")
        self.screen.query_one(".body").children[0].focus()

    def on_key(self, event: Key) -> None:
        """Escape closes it; the tab key takes what is suggested."""
        if event.key in ("escape", "tab"):
            event.stop()
            event.prevent_default()
            if event.key == "tab":
                self.action_cursor_right()
            else:
                self.close()
