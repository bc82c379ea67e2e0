"""Views of variables and of the keys that encrypt them. Pure."""

from collections.abc import Mapping, Sequence

from daemon.cli.terminal.text import Cell, Report, Section, clean, iso, pairs, table, title
from daemon.model.security.variable import RootKey, Variable, VariableStub


def table_of(rows: Sequence[VariableStub]) -> Report:
    """The table of `var list`."""
    cells: list[list[Cell]] = [
        [clean(row.namespace), row.path, iso(row.modify_time_ns), "held" if row.lock is not None else "free"]
        for row in rows
    ]
    return table(["Namespace", "Path", "Last Updated", "Lock"], cells) if rows else ["No variables"]


def one(variable: Variable) -> Report:
    """The output of `var get`."""
    facts: list[tuple[str, Cell]] = [
        ("Namespace", clean(variable.namespace)),
        ("Path", variable.path),
        ("Create Time", iso(variable.create_time_ns)),
    ]
    if variable.modify_index != variable.create_index:
        facts.append(("Modify Time", iso(variable.modify_time_ns)))
    facts.append(("Check Index", str(variable.modify_index)))
    if variable.jobs:
        facts.append(("Jobs", clean(", ".join(variable.jobs))))
    if variable.lock is not None:
        facts.append(("Lock", "held"))
    items: list[tuple[str, Cell]] = [
        (clean(key), clean(value)) for key, value in sorted(variable.items.items())
    ]
    return [*pairs(facts), Section(title("Items"), pairs(items))]


def root_keys(keys: Sequence[RootKey], used: Mapping[str, int]) -> Report:
    """The table of `operator root keyring list`."""
    cells: list[list[Cell]] = [
        [
            key.id,
            "active" if key is keys[0] else "inactive",
            iso(key.create_time_ns),
            str(used.get(key.id, 0)),
        ]
        for key in keys
    ]
    header = ["Key", "State", "Create Time", "Variables"]
    return table(header, cells) if keys else ["No keys: the first key is created with the first variable"]
