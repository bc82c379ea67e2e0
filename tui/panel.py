"""Panel: a titled box whose lines are made for its size."""

from collections.abc import Callable, Sequence

from rich.style import Style
from rich.text import Text
from textual.strip import Strip
from textual.widget import Widget


class Panel(Widget):
    """`draw` gets the width and the height, and returns the title and the lines."""

    DEFAULT_CSS = "Panel { width: 1fr; height: 1fr; }"

    def __init__(self, draw: Callable[[int, int], tuple[str, Sequence[Text]]], id_: str) -> None:
        super().__init__(id=id_, classes="panel")
        self._draw = draw
        self._shown: tuple[str, Sequence[Text], bool] = ("", (), False)

    def on_resize(self) -> None:
        """The lines depend on the size."""
        self.redraw()

    def redraw(self) -> None:
        """Make the lines again. The terminal gets them only if they have changed."""
        if not self.size.area:
            return
        shown = (*self._draw(*self.size), bool(getattr(self.app, "lost", "")))
        if shown != self._shown:
            self._shown, self.border_title = shown, Text(shown[0], "bold")
            self.refresh()

    def render_line(self, y: int) -> Strip:
        _, lines, is_old = self._shown
        # `render` ignores the style of the text itself
        text = Text().append_text(lines[y]) if y < len(lines) else Text()
        text.truncate(self.size.width, overflow="ellipsis", pad=True)
        return Strip(text.render(self.app.console)).apply_style(self.rich_style + Style(dim=is_old or None))
