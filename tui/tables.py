"""The columns of each table, and how they share the width of the screen. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from daemon.cli.text import clean, size
from tui import formatting
from tui.formatting import Styled

Row = Mapping[str, Any]


class Column(NamedTuple):
    """One column. `source`: the cell by which it is sorted. `rank`: a narrow screen leaves out high ones first."""

    source: str
    title: str
    width: int
    styled: Callable[[Row, int], Styled]
    rank: int = 0
    #: takes what is left of the width.
    grows: bool = False
    right: bool = False


def _text(source: str, title: str, width: int, rank: int = 0, *, grows: bool = False) -> Column:
    return Column(source, title, width, lambda row, now: Styled(clean(str(row[source]))), rank, grows)


def _status(title: str = "Status") -> Column:
    return Column("status", title, 14, lambda row, now: formatting.status(row["status"]))


def _age(source: str, title: str, rank: int = 0) -> Column:
    return Column(source, title, 5, lambda row, now: formatting.age(row[source], now), rank, right=True)


def _count(source: str, title: str, width: int, style: str = "", rank: int = 0) -> Column:
    return Column(
        source, title, width, lambda row, now: formatting.count(row[source], style), rank, right=True
    )


def _short(rank: int = 0) -> Column:
    return Column("id", "ID", 8, lambda row, now: Styled(str(row["id"])[:8]), rank)


def _running(row: Row, now: int) -> Styled:
    if not row["wanted"]:
        return formatting.count(row["running"])
    return formatting.share(row["running"], row["wanted"])


def _drivers_bar(source: str, title: str) -> Column:
    return Column(source, title, 15, lambda row, now: formatting.bar(row[source]), 1)


#: table -> its columns. Rows have the cells that daemon/server/views/tables.py names.
TABLES: dict[str, tuple[Column, ...]] = {
    "jobs": (
        _text("id", "Job", 16, grows=True),
        _text("namespace", "Namespace", 10, 4),
        _text("type", "Type", 8, 2),
        _status("Health"),
        Column("running", "Running", 9, _running, right=True),
        _count("queued", "Waiting", 7, "yellow", 1),
        _count("failed", "Failed", 6, "red", 1),
        _count("version", "Version", 7, rank=3),
        _age("submitted", "Age"),
    ),
    "allocs": (
        _short(),
        _text("name", "Allocation", 18, grows=True),
        _text("node", "Node", 12, 1),
        _status(),
        _text("desired", "Wanted", 6, 3),
        _text("health", "Health", 9, 2),
        _count("restarts", "Restarts", 8, "yellow", 2),
        _count("version", "Version", 7, rank=4),
        _age("created", "Age"),
    ),
    "nodes": (
        _short(2),
        _text("name", "Node", 14, grows=True),
        _text("datacenter", "DC", 8, 2),
        _text("pool", "Pool", 8, 4),
        _text("class", "Class", 8, 3),
        _status(),
        _drivers_bar("cpu", "CPU"),
        _drivers_bar("memory", "Memory"),
        _count("allocs", "Allocs", 6),
    ),
    "evals": (
        _short(),
        _text("job", "Job", 14, grows=True),
        _text("trigger", "Because of", 18, 1),
        _status(),
        _text("not_placed", "Not placed", 12),
        _count("priority", "Priority", 8, rank=3),
        _age("created", "Age"),
    ),
    "deployments": (
        _short(),
        _text("job", "Job", 14, grows=True),
        _count("version", "Version", 7, rank=2),
        _status(),
        Column("healthy", "Healthy", 18, lambda row, now: formatting.progress(row["healthy"], row["wanted"])),
        _count("unhealthy", "Unhealthy", 9, "red", 1),
        _text("description", "Description", 28, 3),
        _age("created", "Age"),
    ),
    "services": (
        _text("name", "Service", 16, grows=True),
        _text("namespace", "Namespace", 10, 4),
        _text("job", "Job", 14, 1),
        _status("Checks"),
        Column(
            "working",
            "Working",
            9,
            lambda row, now: formatting.share(row["working"], row["instances"]),
            right=True,
        ),
        _text("tags", "Tags", 24, 2),
    ),
    "files": (
        _text("name", "Name", 30, grows=True),
        Column(
            "size",
            "Size",
            10,
            lambda row, now: Styled("" if row["is_dir"] else size(row["size"])),
            right=True,
        ),
        _text("mode", "Mode", 11, 1),
        _age("modified", "Age"),
    ),
    "servers": (
        _text("name", "Server", 12, grows=True),
        _text("address", "Address", 21, 2),
        _status(),
        _text("role", "Role", 7),
        _count("term", "Term", 6),
        _count("index", "Index", 10, rank=1),
        _count("lag", "Behind", 8, "yellow"),
        _text("silent", "Silent", 7, 1),
        _text("version", "Version", 8, 3),
    ),
    "members": (
        _text("name", "Server", 12, grows=True),
        _text("region", "Region", 10),
        _text("datacenter", "DC", 8, 2),
        _text("address", "Address", 21),
        Column("gossip", "Gossip", 10, lambda row, now: formatting.status(row["gossip"])),
        _text("role", "Role", 7, 1),
        _text("version", "Version", 8, 3),
    ),
    "events": (
        _age("time", "Age"),
        _text("topic", "Topic", 10),
        _text("name", "About", 18),
        _status(),
        _text("details", "Details", 20, grows=True),
    ),
}


def lay_out(columns: Sequence[Column], width: int) -> list[tuple[Column, int]]:
    """The columns that fit, each with its width. The one that grows gets the rest."""
    chosen = list(columns)
    while len(chosen) > 1 and sum(column.width + 2 for column in chosen) - 2 > width:
        least = max(column.rank for column in chosen)
        if not least:
            break
        chosen.remove(next(column for column in reversed(chosen) if column.rank == least))
    rest = width - sum(column.width + 2 for column in chosen) + 2
    return [(column, max(1, column.width + (rest if column.grows else 0))) for column in chosen]
