"""The reference of job files and of the agent's configuration, from their tables of blocks. Pure."""

import json
import re
from collections.abc import Iterator

from msgspec import NODEFAULT

from daemon.cli.reference.entries import Entry, Section
from daemon.jobspec.schema.blocks import BlockDef, Child, Key
from daemon.jobspec.support import Support
from daemon.model.base import NS_PER_S
from plugins.durations import format_duration

_TYPES = {"int": "integer", "strings": "list of strings", "map": "map of strings"}


def sections(root: BlockDef, name: str) -> Iterator[Section]:
    """One section for each block, the outermost first. `name`: the first word of all paths."""
    # two declarations that differ only in their structs are one block for users
    paths: dict[tuple[str, str], tuple[BlockDef, list[str]]] = {}
    queue = [(root, name)]
    for block, path in queue:
        paths.setdefault((block.name, block.doc), (block, []))[1].append(path)
        queue += [
            (each.block, f"{path}.{each.name}") for each in block.children if each.block and not each.hidden
        ]
    for block, found in paths.values():
        parents = dict.fromkeys(
            path.split(".")[-2] for path in found if path.count(".") > (name != root.name)
        )
        place = f" Allowed in: {', '.join(f'`{each}`' for each in parents)}." if parents else ""
        entries = [
            Entry(key.name, key.doc, _TYPES.get(key.kind, key.kind), default_of(key))
            for key in block.keys
            if not key.hidden
        ]
        entries += [_inner(child) for child in block.children if not child.hidden]
        yield Section(block.name, block.doc + place, entries, tuple(found))


def default_of(key: Key) -> str:
    """What the declaration says about the default, or else the default of its field as a file would write it."""
    value = key.initial
    if key.default:
        return key.default
    if value is NODEFAULT:
        return "required"
    if value in (None, "", (), {}):
        return "none"
    if key.kind == "duration":
        text = format_duration(value if isinstance(value, int) else round(value * NS_PER_S))
        value = re.sub(r"(?<=[hm])(0m)?0s$", "", text)
    return f"`{json.dumps(value)}`"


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
    errors += [Entry(".".join(where), f"Refused: {why}.") for where, why in support.refused.items()]
    yield Section(f"{what}: errors", "", sorted(errors), ("unsupported",))
    ignored = [
        Entry(".".join(where), f"No effect{' if it is empty' if where in support.refused else ''}: {why}.")
        for where, why in support.ignored.items()
    ]
    yield Section(f"{what}: accepted with a warning", "", sorted(ignored), ("unsupported",))
