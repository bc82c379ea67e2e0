"""The tree of a template. `at` is a position in its text."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple


class Dot(NamedTuple):
    """`.`"""

    at: int


class Nil(NamedTuple):
    """`nil`"""

    at: int


class Bool(NamedTuple):
    """`true`, `false`"""

    at: int
    value: bool


class Text(NamedTuple):
    """A string in an action."""

    at: int
    value: str


class Constant(NamedTuple):
    """A number. It takes the type that is wanted, if its value fits."""

    at: int
    value: int | float | complex


class Field(NamedTuple):
    """`.a.b`"""

    at: int
    names: tuple[str, ...]


class Variable(NamedTuple):
    """`$x.a.b`; the name of `$` is ""."""

    at: int
    name: str
    names: tuple[str, ...]


class Function(NamedTuple):
    """The name of a function."""

    at: int
    name: str


class Chain(NamedTuple):
    """`(...).a.b`"""

    at: int
    start: Node
    names: tuple[str, ...]


class Pipe(NamedTuple):
    """Commands, each of which gives its result to the next. `sets`: these variables hold the last one's. `declares`:
    they are new."""

    at: int
    commands: tuple[tuple[Node, ...], ...]
    sets: tuple[str, ...] = ()
    declares: bool = False


Node = Dot | Nil | Bool | Text | Constant | Field | Variable | Function | Chain | Pipe


class Literal(NamedTuple):
    """Text outside of actions."""

    text: str


class Show(NamedTuple):
    """An action that prints its result."""

    pipe: Pipe


class If(NamedTuple):
    """`if`, and with `changes_dot` `with`."""

    pipe: Pipe
    then: Body
    other: Body
    changes_dot: bool


class Range(NamedTuple):
    """`range`"""

    pipe: Pipe
    each: Body
    other: Body


class Call(NamedTuple):
    """`template "name" value`"""

    at: int
    name: str
    pipe: Pipe | None


class Jump(NamedTuple):
    """`break`, `continue`"""

    ends: bool


Part = Literal | Show | If | Range | Call | Jump
Body = tuple[Part, ...]


class Tree(NamedTuple):
    """A parsed template: its own body, and what it defines."""

    text: str
    body: Body
    defined: Mapping[str, Body]


def functions_of(tree: Tree) -> set[str]:
    """The names of the functions that a template calls."""
    return {each.name for each in _walk(tree) if isinstance(each, Function)}


class Called(NamedTuple):
    """A call of a function. Each argument is a string as written, or None if it is anything else."""

    at: int
    function: str
    arguments: tuple[str | None, ...]


def calls(tree: Tree) -> Iterator[Called]:
    """The calls of a template. What a pipe passes to a function is its last argument."""
    for pipe in (each for each in _walk(tree) if isinstance(each, Pipe)):
        for before, (first, *rest) in zip(((), *pipe.commands), pipe.commands, strict=False):
            if isinstance(first, Function):
                given: list[Node | None] = [*rest, *(before if len(before) <= 1 else [None])]
                texts = tuple(each.value if isinstance(each, Text) else None for each in given)
                yield Called(first.at, first.name, texts)


def _walk(tree: Tree) -> Iterator[object]:
    left: list[object] = [tree.body, *tree.defined.values()]
    while left:
        yield (each := left.pop())
        if isinstance(each, tuple):
            left += each
