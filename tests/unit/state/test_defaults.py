"""Defaults do not travel and are not stored, so that none of them may ever change.

`defaults.txt` has them all. `python -m tests.unit.state.test_defaults` writes it anew, after a field was added or
removed; a line that changes means that what is stored somewhere would mean something else: make a new field instead.
"""

import importlib
import pkgutil
from collections.abc import Iterator
from pathlib import Path

import msgspec

import daemon
from daemon.model.base import Wire, encode, to_json, to_plain

FILE = Path(__file__).with_name("defaults.txt")
#: settings of a process: their defaults may be tuned.
_NEVER_WRITTEN = ("consensus.options",)


def structs(base: type[Wire]) -> Iterator[type[Wire]]:
    """All that is made of it, in any module of the daemon."""
    for each in base.__subclasses__():
        yield each
        yield from structs(each)


def defaults() -> dict[str, str]:
    """`Struct.Field` -> its default as JSON. No two structs share a name, which may move to another module."""
    for module in pkgutil.walk_packages(daemon.__path__, "daemon."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
    found = {}
    for each in structs(Wire):
        package, _, place = each.__module__.partition(".")
        if package != "daemon" or place in _NEVER_WRITTEN:
            continue
        for field in msgspec.structs.fields(each):
            if not field.required:
                made = (
                    field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
                )
                key = f"{each.__qualname__}.{field.encode_name}"
                assert key not in found, f"two structs are called {each.__qualname__}"
                found[key] = to_json(made).decode()
    return dict(sorted(found.items()))


def written() -> dict[str, str]:
    """What the file has."""
    lines = FILE.read_text().splitlines()
    return dict(line.split(" = ", 1) for line in lines)  # type: ignore[misc]


def test_no_default_has_changed() -> None:
    """New fields are to be added to the file, those of removed ones taken out."""
    assert defaults() == written()


def test_people_get_every_field_and_the_wire_only_what_is_set() -> None:
    class Row(Wire, frozen=True, kw_only=True):
        name: str
        memory_mb: int = 300
        meta: dict[str, str] = {}
        inner: tuple[NodeRow, ...] = ()

    class NodeRow(Wire, frozen=True, kw_only=True):
        id: str = ""

    row = Row(name="x", inner=(NodeRow(),))
    assert to_plain(row) == {"Name": "x", "MemoryMB": 300, "Meta": {}, "Inner": [{"ID": ""}]}
    assert msgspec.msgpack.decode(encode(row)) == {"Name": "x", "Inner": [{}]}


if __name__ == "__main__":
    FILE.write_text("".join(f"{name} = {value}\n" for name, value in defaults().items()))
