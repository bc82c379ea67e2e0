"""`python stored.py` prints the fields of all that the encamp on its PYTHONPATH writes to its log and snapshots."""

import json
from collections.abc import Iterator
from typing import Any, get_args

import msgspec

from daemon.state.commands import Envelope
from daemon.state.snapshots.snapshot import Header
from daemon.state.tables import Tables


def _structs_in(annotation: Any) -> Iterator[type[msgspec.Struct]]:
    if isinstance(annotation, type) and issubclass(annotation, msgspec.Struct):
        yield annotation
    for argument in get_args(annotation):
        yield from _structs_in(argument)


def stored_fields() -> dict[str, list[str]]:
    """By the name of each struct, the names of its fields as they are written. Namesakes share one list."""
    pending = [Envelope, Header, *(table.row_type for table in Tables().stored.values())]
    names: dict[str, list[str]] = {}
    seen: set[type[msgspec.Struct]] = set()
    while pending:
        for struct in _structs_in(pending.pop()):
            if struct not in seen:
                seen.add(struct)
                fields = msgspec.structs.fields(struct)
                names.setdefault(struct.__name__, []).extend(field.encode_name for field in fields)
                # admission takes the enclosure out of every job
                pending += [field.type for field in fields if field.name != "enclosure"]
    return names


if __name__ == "__main__":
    print(json.dumps(stored_fields()))
