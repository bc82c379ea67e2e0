"""The encrypted environment of a job. Pure."""

import json
import shlex
from collections.abc import Sequence

from daemon.api.env import EnvEntry
from daemon.cli.terminal.text import Report, table


def entries(rows: Sequence[EnvEntry], job_id: str) -> Report:
    """Groups with the same entry share a line."""
    if not rows:
        return [f"No encrypted values; `encamp env set {shlex.quote(job_id)} KEY=VALUE` stores one."]
    groups: dict[tuple[str, str, str | None], list[str]] = {}
    for row in rows:
        groups.setdefault((row.name, _origin(row), row.value), []).append(row.group or "-")
    cells = []
    for (name, origin, value), names in groups.items():
        shown = () if value is None else (_one_line(value),)
        cells.append((name, ", ".join(dict.fromkeys(names)), origin, *shown))
    return table(("Name", "Groups", "From", "Value")[: len(cells[0])], cells)


def _origin(row: EnvEntry) -> str:
    if row.hides_file:
        return "env set, over the file"
    return "env set" if row.is_override else "file"


def _one_line(value: str) -> str:
    is_plain = bool(value) and value.isprintable() and value == value.strip() and not value.startswith('"')
    if is_plain:
        return value
    quoted = json.dumps(value, ensure_ascii=False)
    return "".join(letter if letter.isprintable() else json.dumps(letter)[1:-1] for letter in quoted)
