"""The heat map of a cluster: one cell for one node, or for several where there are too many. Pure.

Theory: each datacenter and class has its label on the left, and its cells beside it. The cells are as large as the
screen allows: with the node's name, as a square, as one sign, or one sign for several nodes.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from daemon.cli.terminal.text import clean, many
from tui.formatting import Styled, bar, fit, status
from tui.tables import Row

#: load in percent -> sign and colour, from low to high. The signs alone tell the steps apart.
STEPS = ((10, "▁", "blue"), (40, "▂", "cyan"), (70, "▄", "green"), (90, "▅", "yellow"), (101, "▇", "red"))
BAD = Styled("✖", "red")
CLOSED = Styled("◐", "cyan")
#: the most characters of the name of a place, and of a node.
_NAME_MAX = 20
#: widths of cells: a square with a gap, and what a cell with a name needs besides the name.
_SQUARE, _BESIDE_NAME = 3, 10


class Cell(NamedTuple):
    """One cell, and the nodes for which it stands."""

    styled: Styled
    nodes: Sequence[Row]


class Line(NamedTuple):
    """One line of the map. Only the first line of a place has words in its label."""

    label: Styled
    cells: Sequence[Cell] = ()


def is_away(node: Row) -> bool:
    """Whether the servers do not hear of it."""
    return node["status"] in ("down", "disconnected")


def places(rows: Iterable[Row]) -> dict[str, list[Row]]:
    """The nodes by datacenter and class, in the order of their names."""
    found: dict[str, list[Row]] = {}
    for row in rows:
        found.setdefault(f"{row['datacenter']} {row['class']}".strip(), []).append(row)
    return dict(sorted(found.items()))


def sign_of(nodes: Sequence[Row], source: str) -> Styled:
    """The worst news first, else the average load."""
    if any(map(is_away, nodes)):
        return BAD
    if all(node["status"] != "ready" for node in nodes):
        return CLOSED
    load = _load(nodes, source)
    return next(Styled(sign, style) for limit, sign, style in STEPS if load < limit)


def _load(nodes: Sequence[Row], source: str) -> float:
    return float(sum(node[source] for node in nodes)) / len(nodes)


def _cell(nodes: Sequence[Row], source: str, width: int) -> Cell:
    sign, style = sign_of(nodes, source)
    if width > _SQUARE:
        name = fit(clean(nodes[0]["name"]), width - _BESIDE_NAME)
        return Cell(Styled(f"{sign} {name} {nodes[0][source]:>3}%   ", style), nodes)
    return Cell(Styled(f"{sign}{sign} " if width == _SQUARE else sign, style), nodes)


def _size(counts: Sequence[int], name_width: int, room: int, height: int) -> tuple[int, int]:
    """The width of a cell and the nodes in it, so that all places fit. If they never do, each gets one line."""

    def lines(width: int, each: int) -> int:
        return sum(-(-count // (each * max(1, room // width))) for count in counts)

    for width in (name_width + _BESIDE_NAME, _SQUARE):
        if width <= room and lines(width, 1) + len(counts) - 1 <= height:
            return width, 1
    each = max(1, sum(counts) // (room * height))
    gaps = len(counts) - 1 if height >= 4 * len(counts) else 0
    while lines(1, each) > max(height - gaps, len(counts)):
        each += 1
    return 1, each


def heat_map(rows: Sequence[Row], source: str, width: int, height: int) -> list[Line]:
    """The map for so many columns and lines. `source`: cpu or memory."""
    found = places(rows)
    if not found:
        return []
    place_width = min(_NAME_MAX, max(map(len, found)))
    labels = [
        f"{fit(clean(name), place_width)} {len(nodes):>6,} {_load(nodes, source):>3.0f}%  "
        for name, nodes in found.items()
    ]
    indent = " " * (place_width + len(" 10,000 100%  "))
    room, height = max(1, width - len(indent)), max(1, height)
    name_width = min(_NAME_MAX, max(len(row["name"]) for row in rows))
    cell_width, each = _size([len(nodes) for nodes in found.values()], name_width, room, height)
    in_a_line = max(1, room // cell_width)
    blocks = []
    for label, nodes in zip(labels, found.values(), strict=True):
        cells = [_cell(nodes[at : at + each], source, cell_width) for at in range(0, len(nodes), each)]
        blocks.append(
            [
                Line(Styled(indent if at else label, "bold"), cells[at : at + in_a_line])
                for at in range(0, len(cells), in_a_line)
            ]
        )
    gap = [Line(Styled(""))] if sum(map(len, blocks)) + len(blocks) - 1 <= height else []
    return [line for block in blocks for line in (*gap, *block)][len(gap) :]


def worst(cell: Cell, source: str) -> Row:
    """The node of a cell that is most worth a look."""
    return max(cell.nodes, key=lambda node: (is_away(node), node[source]))


def about(cell: Cell, source: str) -> list[Styled]:
    """The line about the cell under the cursor."""
    node = worst(cell, source)
    others = f"  worst of {len(cell.nodes)}" if len(cell.nodes) > 1 else ""
    return [
        Styled(f"{clean(node['name'])}  ", "bold"),
        status(node["status"]),
        Styled("  CPU "),
        bar(node["cpu"], 5),
        Styled("  mem "),
        bar(node["memory"], 5),
        Styled(f"  {many(node['allocs'], 'alloc')}"),
        Styled(others, "dim"),
    ]


def legend(source: str) -> list[Styled]:
    """What the signs mean."""
    found = [Styled(f"{'CPU' if source == 'cpu' else 'Memory'} reserved  ", "bold")]
    for limit, sign, style in STEPS:
        found += [Styled(f"{sign} ", style), Styled(f"<{limit}% " if limit < 100 else "full ")]
    return [*found, CLOSED, Styled(" ineligible "), BAD, Styled(" down")]
