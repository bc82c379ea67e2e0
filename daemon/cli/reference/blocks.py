"""The reference of job files and of the agent's configuration, from their tables of blocks. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterator

from daemon.cli.reference.entries import Entry, Section
from daemon.jobspec.schema.blocks import BlockDef, Child
from daemon.jobspec.support import Support

_TYPES = {"int": "integer", "strings": "list of strings", "map": "map of strings"}


def sections(root: BlockDef, name: str) -> Iterator[Section]:
    """One section for each block, the outermost first. `name`: the first word of all paths."""
    paths: dict[BlockDef, list[str]] = {}
    queue = [(root, name)]
    for block, path in queue:
        paths.setdefault(block, []).append(path)
        queue += [(each.block, f"{path}.{each.name}") for each in block.children if each.block is not None]
    for block, found in paths.items():
        parents = dict.fromkeys(
            path.split(".")[-2] for path in found if path.count(".") > (name != root.name)
        )
        place = f" Allowed in: {', '.join(f'`{each}`' for each in parents)}." if parents else ""
        entries = [
            Entry(key.name, key.doc, _TYPES.get(key.kind, key.kind), key.default)
            for key in block.keys
            if not key.hidden
        ]
        yield Section(
            block.name, block.doc + place, entries + list(map(_inner, block.children)), tuple(found)
        )


def _inner(child: Child) -> Entry:
    kind = ("labelled " if child.labels else "") + ("blocks" if child.many else "block")
    if child.block is None:
        return Entry(child.name, child.doc, f"free-form {kind}")
    return Entry(child.name, f"See [{child.block.name}](#{child.block.name.replace(' ', '-')}).", kind)


def unsupported(what: str, support: Support) -> Iterator[Section]:
    """Nomad's keys that are refused or ignored. `what`: the kind of file."""
    errors = [
        Entry(
            f"{block}.{key}", f"Only {' or '.join(f'`{json.dumps(each)}`' for each in accepted)} is accepted."
        )
        if accepted
        else Entry(f"{block}.{key}", "Not supported.")
        for (block, key), accepted in support.unsupported.items()
    ]
    errors += [
        Entry(f"{block}.{key}", f"The value {', '.join(f'`{each}`' for each in values)} is not supported.")
        for (block, key), values in support.values.items()
    ]
    errors += [Entry(".".join(where), f"Refused: {why}.") for where, why in support.refused.items()]
    yield Section(f"{what}: errors", "", sorted(errors), ("unsupported",))
    ignored = [
        Entry(".".join(where), f"No effect{' if it is empty' if where in support.refused else ''}: {why}.")
        for where, why in support.ignored.items()
    ]
    yield Section(f"{what}: accepted with a warning", "", sorted(ignored), ("unsupported",))
