"""How a list of objects is shown. A command's table and a page of the terminal UI are both derived from it. Pure."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from daemon.api.operation import Operation
from daemon.api.resource import PlainResource, label_of
from daemon.cli.terminal.text import Cell, Report, field_text, table


@dataclass(frozen=True)
class Field[R]:
    """One column of a listing. Only the terminal UI uses what follows `cell`."""

    title: str
    #: gets the object, and the present time in nanoseconds.
    cell: Callable[[R, int], Cell]
    width: int
    #: a narrow screen leaves out high ranks first, and never rank 0.
    rank: int = 0
    grows: bool = False
    #: for a column that is not sorted by its text.
    sort_key: Callable[[R], float] | None = None


@dataclass(frozen=True, kw_only=True)
class Listing[R]:
    """The objects are the first field of the answer to `operation`."""

    #: of its page in the terminal UI.
    name: str
    plural: str
    operation: Operation[Any, Any]
    fields: tuple[Field[R], ...]
    #: the object's `id`, followed by whatever else the actions of the terminal UI need (tui/targets.py).
    identify: Callable[[R], Mapping[str, str]]
    #: shown in place of an empty table. Default: "No PLURAL".
    empty: str = ""

    def report(self, objects: Sequence[R], now_ns: int) -> Report:
        if not objects:
            return [self.empty or f"No {self.plural}"]
        rows = [[field.cell(item, now_ns) for field in self.fields] for item in objects]
        return table([field.title for field in self.fields], rows)


def listing_of[R](resource: PlainResource[R]) -> Listing[R]:
    def field(name: str, **layout: Any) -> Field[R]:
        return Field(label_of(name), lambda row, now_ns: field_text(row, name), **layout)

    others = (field(name, width=16, rank=rank) for rank, name in enumerate(resource.columns))
    return Listing(
        name=resource.table,
        plural=resource.plural,
        operation=resource.list,
        fields=(field(resource.key, width=20, grows=True), *others),
        identify=lambda row: {"id": resource.key_of(row)},
    )
