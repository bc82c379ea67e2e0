"""The topology of a small cluster: a card for each node, with allocations as blocks sized by resources. Pure."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from rich.text import Text

from daemon.cli.terminal.text import clean, many
from tui.formatting import fit, hertz, megabytes, status
from tui.tables import Row
from tui.targets import qualified

#: the smallest card: its border, and a line each for CPU and memory.
WIDTH_MIN, HEIGHT_MIN = 38, 4
#: a list of allocations with their usage, and the gap between two lists.
_COLUMN_MIN, _GAP = 78, 6
_COLOURS = ("cyan", "magenta", "green", "blue", "yellow", "bright_cyan", "bright_magenta", "bright_green")


class Layout(NamedTuple):
    """Cards in a line, and the size of each."""

    across: int
    width: int
    height: int


def layout_of(nodes: int, width: int, height: int) -> Layout | None:
    """The widest cards that all fit, preferably with room for a list; None if even the smallest do not."""
    for wanted, narrowest in ((9, 56), (HEIGHT_MIN, WIDTH_MIN)):
        for across in range(1, width // narrowest + 1):
            lines = -(-nodes // across)
            if nodes and lines * wanted <= height:
                return Layout(across, width // across, height // lines)
    return None


def colours_of(allocs: Sequence[Row]) -> dict[tuple[str, str], str]:
    """A colour for each job."""
    jobs = sorted({(each["namespace"], each["job"]) for each in allocs})
    return {job: _COLOURS[at % len(_COLOURS)] for at, job in enumerate(jobs)}


def widths_of(amounts: Sequence[int], total: int, room: int) -> list[int]:
    """Cells for each amount, in proportion to the total. A small one gets one cell while there is room."""
    widths, done, edge = [], 0, 0
    for amount in amounts:
        done += amount
        end = min(room, max(edge + 1, round(room * done / max(1, total, sum(amounts)))))
        widths.append(end - edge)
        edge = end
    return widths


def card(
    node: Row,
    allocs: Sequence[Row],
    colours: Mapping[tuple[str, str], str],
    layout: Layout,
    cursor: int | None,
) -> list[Text]:
    """The lines of one card. `cursor`: 0 on the node, n on its nth allocation, None elsewhere."""
    inner, room = layout.width - 4, layout.height - 2
    thick = 3 if room >= 15 else 2 if room >= 9 else 1
    chosen = allocs[cursor - 1] if cursor else None
    styles = [
        colours[each["namespace"], each["job"]] if each["status"] != "restarting" else "red"
        for each in allocs
    ]
    body: list[Text] = []
    for name, source in (("CPU", "cpu"), ("Mem", "memory")):
        bar = inner - 9
        widths = widths_of([each[source] for each in allocs], node[f"{source}_total"], bar)
        for line in range(thick):
            text = Text().append(f"{name} " if line == 0 else "    ", "bold")
            for alloc, size, style in zip(allocs, widths, styles, strict=True):
                words = (
                    qualified(alloc["job"], alloc["namespace"]),
                    (hertz if source == "cpu" else megabytes)(alloc[source]),
                    "",
                )[line]
                # a part of a number says nothing
                words = words if line == 0 or len(words) < size else ""
                _block(text, words, size, "bold" if alloc is chosen else style)
            text.append("·" * (bar - sum(widths)), "bright_black")
            body.append(text.append(f" {node[source]:>3}%" if line == 0 else ""))
        body += (
            [Text()]
            if room >= (9 if source == "cpu" else 12) or (source == "memory" and 6 <= room < 9)
            else []
        )
    body += _list(allocs, styles, cursor or 0, inner, room - len(body))
    border = "bright_black" if cursor is None else "cyan"
    title = Text.assemble(
        (clean(node["name"]), "bold reverse cyan" if cursor == 0 else "bold"), " ", status(node["status"])
    )
    title.append(f"  {clean(node['datacenter'])} {clean(node['class'])}".rstrip(), "dim")
    foot = Text(many(node["allocs"], "alloc"), "dim")
    if node.get("cpu_used", -1) >= 0:
        foot.append(f"  in use: CPU {node['cpu_used']:.0f}% mem {node['memory_used']:.0f}%")
    lines = [_edge("╭", title, "╮", layout.width, border)]
    for text in (body + [Text() for _ in range(room)])[:room]:
        text.truncate(inner, overflow="ellipsis", pad=True)
        lines.append(Text.assemble(("│ ", border), text, (" │", border)))
    return [*lines, _edge("╰", foot, "╯", layout.width, border)]


def _block(text: Text, words: str, size: int, style: str) -> None:
    """The last cell is narrower, which separates neighbours of one colour."""
    if size:
        text.append(fit(words if size > 4 else "", size - 1), f"reverse {style}").append("▊", style)


def _list(allocs: Sequence[Row], styles: Sequence[str], cursor: int, width: int, height: int) -> list[Text]:
    """As many allocations as fit, with the one under the cursor; in two columns if that shows more."""
    columns = 2 if width >= 2 * _COLUMN_MIN and len(allocs) > height else 1
    room, size = columns * height, (width + _GAP) // columns - _GAP
    first = max(0, cursor - room)
    found = [
        _listed(allocs[at], styles[at], size, is_chosen=at + 1 == cursor)
        for at in range(first, min(first + room, len(allocs)))
    ]
    if 1 < room < len(allocs) - first and cursor != first + room:
        found[-1] = Text().append(f"  and {len(allocs) - first - room + 1} more", "dim")
    return [Text(" " * _GAP).join(found[at::height]) for at in range(height)]


def _listed(alloc: Row, style: str, width: int, *, is_chosen: bool) -> Text:
    amounts = ""
    for source, unit in (("cpu", hertz), ("memory", megabytes)):
        used = alloc.get(f"{source}_used", -1)
        both = f"{unit(used)} of {unit(alloc[source])}" if used >= 0 else unit(alloc[source])
        amounts += f"{both:>22}" if width >= 72 else f"{unit(alloc[source]):>10}"
    state = status(alloc["status"])
    name = fit(
        qualified(alloc["name"], alloc["namespace"]), min(40, width - len(amounts) - 4 - 13 * (width >= 100))
    )
    shown = state.text if width >= 100 else state.text[0]
    return Text.assemble(
        ("■ ", style), (name, "reverse cyan" if is_chosen else ""), " ",
        (fit(shown, 14 if width >= 100 else 1), state.style), (amounts, "dim"),
    )  # fmt: skip


def _edge(left: str, words: Text, right: str, width: int, style: str) -> Text:
    words.truncate(width - 6, overflow="ellipsis")
    return Text.assemble(
        (f"{left}─ ", style), words, (f" {'─' * (width - 5 - words.cell_len)}{right}", style)
    )
