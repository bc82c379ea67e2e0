"""The dark and the light theme, and the look of panels."""

from rich.terminal_theme import TerminalTheme
from textual.theme import Theme


def _palette(*colours: str) -> TerminalTheme:
    """Background, text, the 8 basic colours, and the 8 bright ones."""
    back, front, *rest = (
        (each[0], each[1], each[2]) for each in map(bytes.fromhex, " ".join(colours).split())
    )
    return TerminalTheme(back, front, rest[:8], rest[8:])


ON_DARK = _palette(
    "11151c d5dbe5",
    "11151c f2707a 86d07c e8c26a 6ea8fe c397f0 5cc8d7 d5dbe5",
    "434d5e ff9099 b5d66b f5a362 9cc2ff f08fc0 62d6b4 ffffff",
)
#: the usual yellow and green are too pale on a light background.
ON_LIGHT = _palette(
    "f6f7f9 1c2129",
    "000000 b02020 186e18 8f5a00 2050b0 8030a0 006888 606060",
    "a9b0bc c83232 567a00 a84f00 3868c8 b0307a 00785e 000000",
)
DARK = Theme(
    "encamp-dark", primary="#5cc8d7", secondary="#434d5e", accent="#e8c26a", foreground="#d5dbe5",
    background="#11151c", surface="#1a202b", panel="#232b39",
    variables={"scrollbar": "#434d5e", "scrollbar-background": "#11151c"},
)  # fmt: skip
LIGHT = Theme(
    "encamp-light", primary="#006888", secondary="#a9b0bc", accent="#8f5a00", foreground="#1c2129",
    background="#f6f7f9", surface="#e9ecf1", panel="#dde1e8", dark=False,
    variables={"scrollbar": "#a9b0bc", "scrollbar-background": "#f6f7f9"},
)  # fmt: skip
