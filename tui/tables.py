"""The columns of each table, and how they share the width of the screen. Pure."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from daemon.cli.terminal.text import clean, size, span
from daemon.cli.views.listing import Field, Listing
from daemon.cli.views.listings import LISTINGS
from tui import formatting
from tui.formatting import Styled

Row = Mapping[str, Any]
#: the key under which the row of a listing has its formatted cells.
_CELLS = "cells"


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
    #: among the rows of several namespaces, it gets the row's own, as in `web@shop`.
    is_name: bool = False


def _text(source: str, title: str, width: int, rank: int = 0, *, grows: bool = False) -> Column:
    return Column(source, title, width, lambda row, now: Styled(clean(str(row[source]))), rank, grows)


def _name(source: str, title: str, width: int, *, grows: bool = False) -> Column:
    return _text(source, title, width, grows=grows)._replace(is_name=True)


def _optional(source: str, title: str, width: int, unset: str, rank: int = 0) -> Column:
    def styled(row: Row, now: int) -> Styled:
        return Styled(clean(row[source])) if row[source] else Styled(unset, "dim")

    return Column(source, title, width, styled, rank)


def _status(title: str = "Status") -> Column:
    return Column("status", title, 12, lambda row, now: formatting.status(row["status"]))


def _age(source: str, title: str, rank: int = 0) -> Column:
    return Column(
        source, title, max(5, len(title)), lambda row, now: formatting.age(row[source], now), rank, right=True
    )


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


def _percent(source: str, title: str, rank: int) -> Column:
    return Column(source, title, 10, lambda row, now: formatting.bar(row.get(source, -1), 5), rank)


def _amount(source: str, title: str, rank: int) -> Column:
    """What an allocation or a task reserves, or what it uses, coloured by the share of its reservation."""
    reserved = source.removesuffix("_used")
    unit = formatting.hertz if reserved == "cpu" else formatting.megabytes

    def styled(row: Row, now: int) -> Styled:
        if source == reserved:
            return Styled(unit(row[source]) if row.get(source) else "", "dim")
        used = row.get(source, -1)
        return (
            Styled(unit(used), formatting.level_style(100 * used / max(1, row[reserved])))
            if used >= 0
            else Styled("")
        )

    return Column(source, title, 8, styled, rank, right=True)


def _trend(rank: int) -> Column:
    def styled(row: Row, now: int) -> Styled:
        return Styled(
            formatting.trend(row.get("cpu_trend", ()), 10, 100 if "pool" in row else row.get("cpu", 0)),
            "cyan",
        )

    return Column("cpu_trend", "CPU trend", 10, styled, rank)


def _quota(source: str, title: str, unit: Callable[[float], str]) -> Column:
    def styled(row: Row, now: int) -> Styled:
        used, limit = row[source], row[f"{source}_limit"]
        if limit <= 0:
            return Styled("forbidden" if limit else f"{unit(used)}, no limit", "dim")
        text, style = formatting.bar(100 * used / limit, 6)
        return Styled(f"{text} of {unit(limit)}", style)

    return Column(source, title, 23, styled)


def _column_of(field: Field[Any]) -> Column:
    return Column(
        field.title,
        field.title,
        field.width,
        lambda row, now: row[_CELLS][field.title],
        field.rank,
        field.grows,
    )


def row_of(listing: Listing[Any], item: Any, now_ns: int) -> Row:
    """The row of an object. Under the title of each column, it has the value that is sorted and searched."""
    row: dict[str, Any] = dict(listing.identify(item))
    cells = {}
    for field in listing.fields:
        cell = field.cell(item, now_ns)
        text, style = (cell, "") if isinstance(cell, str) else cell
        cells[field.title] = Styled(clean(text), style)
        row[field.title] = field.sort_key(item) if field.sort_key else text
    row[_CELLS] = cells
    return row


def line_of(row: Row) -> str:
    """The values of a row, separated by tabs."""
    return "\t".join(str(value) for key, value in row.items() if key != _CELLS)


def _expires(row: Row, now: int) -> Styled:
    if not row["expires"]:
        return Styled("never", "dim")
    return (
        Styled(f"in {span((row['expires'] - now) / 1e9)}")
        if row["expires"] > now
        else Styled("expired", "red")
    )


def _volume_status(row: Row, now: int) -> Styled:
    if not row["operation"]:
        return formatting.status(row["status"])
    sign, style = formatting.WAIT
    return Styled(f"{sign} {row['operation']}", style)


def _last_backup(row: Row, now: int) -> Styled:
    age = formatting.age(row["backup"], now).text
    if row["problem"]:
        sign, style = formatting.BAD
        return Styled(f"{age} {sign} problem".strip(), style)
    return Styled("never", "yellow") if row["snapshots"] == 0 else Styled(age)


def _size(least: int, rank: int = 0) -> Column:
    """A size below `least` stands for none."""

    def styled(row: Row, now: int) -> Styled:
        return Styled(size(row["size"]) if row["size"] >= least else "")

    return Column("size", "Size", 9, styled, rank, right=True)


_USAGE = (
    _amount("cpu_used", "CPU", 1),
    _amount("cpu", "CPU res", 3),
    _trend(4),
    _amount("memory_used", "Memory", 1),
    _amount("memory", "Mem res", 3),
)


#: table -> its columns. Rows have the cells that daemon/server/views/tables.py names.
TABLES: dict[str, tuple[Column, ...]] = {
    "jobs": (
        _name("id", "Job", 14, grows=True),
        _text("namespace", "Namespace", 10, 4),
        _text("type", "Type", 8, 2),
        _status("Health"),
        Column("running", "Running", 9, _running, right=True),
        _count("queued", "Waiting", 7, "yellow", 1),
        _count("failed", "Failed", 6, "red", 1),
        _count("version", "Version", 7, rank=3),
        _age("submitted", "Updated"),
    ),
    "allocs": (
        _short(5),
        _name("name", "Allocation", 17, grows=True),
        _text("namespace", "Namespace", 10, 7),
        _text("node", "Node", 12, 1),
        _status(),
        *_USAGE,
        _text("desired", "Desired", 7, 6),
        _text("health", "Health", 9, 6),
        _count("restarts", "Restarts", 8, "yellow", 3),
        _count("version", "Version", 7, rank=6),
        _age("created", "Age"),
    ),
    "nodes": (
        _short(4),
        _text("name", "Node", 12, grows=True),
        _text("datacenter", "DC", 6, 3),
        _text("pool", "Pool", 8, 5),
        _text("class", "Class", 8, 4),
        _status(),
        _percent("cpu", "CPU res", 0),
        _percent("cpu_used", "CPU in use", 0),
        _trend(3),
        _percent("memory", "Mem res", 0),
        _percent("memory_used", "Mem in use", 0),
        _count("allocs", "Allocs", 6, rank=2),
        _text("version", "Version", 8, 6),
    ),
    "evals": (
        _short(),
        _name("job", "Job", 10, grows=True),
        _text("trigger", "Because of", 18, 1),
        _status(),
        _text("not_placed", "Not placed", 10),
        _count("priority", "Priority", 8, rank=3),
        _age("created", "Age"),
    ),
    "deployments": (
        _short(),
        _name("job", "Job", 15),
        _count("version", "Version", 7, rank=2),
        _status(),
        Column("healthy", "Healthy", 18, lambda row, now: formatting.progress(row["healthy"], row["wanted"])),
        _count("unhealthy", "Unhealthy", 9, "red", 1),
        _age("created", "Age"),
        _text("description", "Description", 24, 3, grows=True),
    ),
    "services": (
        _name("name", "Service", 16, grows=True),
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
    "groups": (
        _text("id", "Service", 10),
        _status(),
        _text("count", "Running", 7),
        _text("machines", "Machines", 14),
        _text("image", "Image", 20, grows=True),
    ),
    "inputs": (
        _text("input", "Failed input", 22),
        _text("node", "Node", 9),
        _text("cause", "Cause", 30, grows=True),
    ),
    "environment": (
        _text("name", "Name", 22),
        _text("group", "Service", 10),
        _text("origin", "From", 7),
        _text("value", "Value (enter reveals it)", 20, grows=True),
    ),
    "forwards": (
        _text("id", "Local address", 15),
        _text("to", "To", 24),
        _text("port", "Port", 6),
        _text("details", "State", 20, grows=True),
    ),
    "tasks": (
        _text("name", "Task", 12, grows=True),
        _status(),
        *_USAGE,
        _count("restarts", "Restarts", 8, "yellow", 4),
    ),
    "variables": (
        _text("id", "Path", 30, grows=True),
        _text("namespace", "Namespace", 12),
        _text("jobs", "Shared with", 24, 2),
        _text("lock", "Lock", 4, 1),
        _age("modified", "Age"),
    ),
    "items": (_text("id", "Key", 26), _text("value", "Value (enter reveals it)", 20, grows=True)),
    "volumes": (
        _name("name", "Volume", 12, grows=True),
        _text("namespace", "Namespace", 10, 2),
        _text("type", "Type", 4),
        Column("status", "Status", 12, _volume_status),
        _text("node", "Node", 9, 1),
        _text("jobs", "Job", 8, 1),
        Column("backup", "Last backup", 13, _last_backup),
        _count("snapshots", "Snaps", 5, rank=1),
        _text("plugin", "Plugin", 10, 3),
        _size(least=1, rank=2),
        _text("path", "Location", 36, 4),
    ),
    "snapshots": (
        _text("id", "Snapshot", 8),
        _text("time", "Time", 25, grows=True),
        _age("taken", "Age", 1),
        _size(least=0),
        _count("files", "Files", 8),
        _text("cluster", "Cluster", 8),
        _text("source", "Source", 15, 2),
        _text("target", "Target", 10, 3),
    ),
    "namespaces": (
        _text("id", "Namespace", 16),
        _optional("quota", "Quota", 12, "none"),
        _optional("default_pool", "Node pool", 12, "default", 1),
        _text("description", "Description", 20, grows=True),
    ),
    "pools": (
        _text("id", "Node pool", 20),
        _optional("algorithm", "Algorithm", 10, "default"),
        _text("join_key", "Join key", 8, 1),
        _text("description", "Description", 20, grows=True),
    ),
    "quotas": (
        _text("id", "Quota", 16),
        _quota("mhz", "CPU", formatting.hertz),
        _quota("mb", "Memory", formatting.megabytes),
        _text("description", "Description", 20, 1, grows=True),
    ),
    "tokens": (
        _text("name", "Token", 16, grows=True),
        _text("id", "Accessor ID", 36, 3),
        _text("type", "Type", 10),
        _text("scope", "Scope", 6, 2),
        _text("policies", "Policies", 20),
        _text("roles", "Roles", 14, 2),
        Column("expires", "Expires", 9, _expires),
        _age("created", "Age"),
    ),
    **{listing.name: tuple(map(_column_of, listing.fields)) for listing in LISTINGS},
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
        _text("topic", "Topic", 10, 1),
        _name("name", "About", 18),
        _status(),
        _text("details", "Details", 30, grows=True),
    ),
}
#: an alert's id, which has the namespace, is the first to go on a narrow screen.
TABLES["alerts"] = (_name("job", "Job", 14), *TABLES["alerts"])

_LONG = ("value", "description", "details", "cause")


def lay_out(columns: Sequence[Column], width: int) -> list[tuple[Column, int]]:
    """The columns that fit, each with its width. The one that grows gets the rest."""
    chosen = list(columns)
    while len(chosen) > 1 and sum(column.width + 2 for column in chosen) - 2 > width:
        least = max(column.rank for column in chosen)
        if not least:
            break
        chosen.remove(next(column for column in reversed(chosen) if column.rank == least))
    rest = width - sum(column.width + 2 for column in chosen) + 2
    # on a wide screen the other columns get a share, so that a name stays near its values
    extra = max(0, rest - 24) // len(chosen) if chosen[-1].source not in _LONG else 0
    extra = extra if any(column.grows for column in chosen) else max(0, rest) // len(chosen)
    rest -= extra * len(chosen)
    return [(column, max(1, column.width + extra + (rest if column.grows else 0))) for column in chosen]
