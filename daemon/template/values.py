"""The values of templates.

Theory: templates see the types of Go, and functions insist on them: an int64 is no int, a list of strings no list of
anything. Python's own types stand for the most frequent ones: int, float (float64), str, bool, list ([]any) and dict
(map[string]any). The classes here stand for the others, and behave like those that they derive from.
"""

from collections.abc import Callable, Hashable, Mapping
from typing import Any


class _Nothing:
    """No value at all: the dot of a template without data. Unlike `None`, a field of it is nothing again."""

    def __repr__(self) -> str:
        return "NOTHING"


NOTHING: Any = _Nothing()


class Int64(int):
    """Results of arithmetic and of parseInt."""


class Uint64(int):
    """A result of parseUint."""


class Number(str):
    """A number as a secret has it: it prints as it was written."""

    @property
    def value(self) -> int | float:
        """An int if it fits into 64 bits, otherwise a float."""
        is_whole = self.removeprefix("-").isdecimal() and len(self) <= 20
        return int(self) if is_whole and -(2**63) <= int(self) < 2**63 else float(self)

    def method(self, name: str) -> Callable[..., Any] | None:
        """One of its methods; None: it has no such method."""

        def int64() -> Int64:
            if not isinstance(self.value, int):
                raise ValueError("the number is not an integer of 64 bits")
            return Int64(self)

        methods = {"Int64": int64, "Float64": lambda: float(self), "String": lambda: str(self)}
        return methods.get(name)


class Strings(list[str]):
    """A list that holds strings only."""


class Ints(list[int]):
    """A list that holds ints only."""


class Texts(dict[str, str]):
    """A map from strings to strings. A missing key is ""."""


class SecretData(dict[str, Any]):
    """The items of a variable that stands for a secret. `hidden`: further keys, which only a lookup finds."""

    def __init__(self, items: Mapping[str, str], hidden: Mapping[str, Any]) -> None:
        super().__init__(items)
        self.hidden = hidden


def searched(table: dict[Any, Any], key: Any) -> Mapping[Any, Any]:
    """The map in which a key is looked up."""
    return table.hidden if isinstance(table, SecretData) and key in table.hidden else table


class AnyMap(dict[Any, Any]):
    """A map whose keys may be anything, as YAML has them."""


class Groups(dict[Any, list[Any]]):
    """A map of lists. A missing key is an empty list."""


class Loop:
    """The numbers of `loop`: they can only be ranged over."""

    def __init__(self, numbers: range) -> None:
        self.numbers = numbers


class Object:
    """An object: its fields in order, its methods, and how it prints, if it has a text of its own."""

    __slots__ = ("fields", "methods", "text", "type")

    def __init__(
        self,
        type: str,
        fields: Mapping[str, Any],
        methods: Mapping[str, Callable[..., Any]] | None = None,
        text: str | None = None,
    ) -> None:
        self.type = type
        self.fields = dict(fields)
        self.methods = dict(methods or {})
        self.text = text

    def method(self, name: str) -> Callable[..., Any] | None:
        """One of its methods; None: it has no such method."""
        return self.methods.get(name)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Object) and (self.type, self.fields) == (other.type, other.fields)

    __hash__ = None  # type: ignore[assignment]


def always(value: Any) -> Callable[[], Any]:
    """A method that returns a value."""
    return lambda: value


def item(key: str, value: str) -> Object:
    """One item of a variable. It prints as its value, and counts as that where only a string fits."""
    return Object("NomadVarItem", {"Key": key, "Value": value}, {"String": always(value)}, value)


def as_text(value: Any) -> Any:
    """The value of an item of a variable; anything else as it is."""
    return value.text if isinstance(value, Object) and value.type == "NomadVarItem" else value


class Items(dict[str, Object]):
    """A variable: its items by their keys. `path` and `facts` are those of the variable."""

    def __init__(self, values: Mapping[str, str], path: str, facts: Mapping[str, Any]) -> None:
        super().__init__({key: item(key, value) for key, value in values.items()})
        self._values = values
        self.path = path
        self._facts = facts

    def method(self, name: str) -> Callable[..., Any] | None:
        """One of its methods; None: it has no such method."""
        texts, about = self._values, {"Path": self.path, **self._facts}
        match name:
            case "Keys":
                return lambda: Strings(sorted(texts))
            case "Values":
                return lambda: Strings(texts[key] for key in sorted(texts))
            case "Tuples":
                return lambda: [Object("Tuple", {"K": key, "V": texts[key]}) for key in sorted(texts)]
            case "ItemsMap":
                return lambda: {key: texts[key] for key in sorted(texts)}
            case "Metadata":
                return always(Object("NomadVarMeta", about, text=self.path))
            case "Parent":
                return lambda: Object("NomadVar", {**about, "Items": self})
        return None


_NAMES: dict[type, str] = {
    bool: "bool",
    int: "int",
    Int64: "int64",
    Uint64: "uint64",
    float: "float64",
    complex: "complex128",
    str: "string",
    Number: "json.Number",
    list: "[]interface {}",
    Strings: "[]string",
    Ints: "[]int",
    dict: "map[string]interface {}",
    SecretData: "map[string]interface {}",
    Texts: "map[string]string",
    AnyMap: "map[interface {}]interface {}",
    Groups: "map[string][]interface {}",
    Items: "map[string]NomadVarItem",
    Loop: "chan int64",
    type(None): "<nil>",
    _Nothing: "<nil>",
}
_KINDS: dict[type, str] = {Number: "string", Loop: "chan", type(None): "invalid", _Nothing: "invalid"}


def type_name(value: Any) -> str:
    """The type's name in Go."""
    return value.type if isinstance(value, Object) else _NAMES.get(type(value), type(value).__name__)


def kind_name(value: Any) -> str:
    """What sort of type it is: `map` for all maps, `slice` for all lists."""
    if isinstance(value, Object):
        return "struct"
    if isinstance(value, dict):
        return "map"
    return "slice" if isinstance(value, list) else _KINDS.get(type(value)) or type_name(value)


def is_integer(value: Any) -> bool:
    """Any of the types of whole numbers."""
    return isinstance(value, int) and not isinstance(value, bool)


def identity(value: Any) -> Hashable:
    """A key for sets. Two values have the same one if they are equal and of the same type."""
    content = value.fields if isinstance(value, Object) else value
    if isinstance(content, dict):
        content = frozenset((key, identity(each)) for key, each in content.items())
    elif isinstance(content, list):
        content = tuple(map(identity, content))
    return type_name(value), content, value.text if isinstance(value, Object) else None


def missing(table: dict[Any, Any]) -> Any:
    """What a map has for a key that is not in it."""
    if isinstance(table, Texts):
        return ""
    if isinstance(table, Groups):
        return []
    return item("", "") if isinstance(table, Items) else None


def in_order(keys: Any) -> list[Any]:
    """The keys of a map as Go orders them: numbers before texts."""
    return sorted(
        keys, key=lambda key: (isinstance(key, str), key if not isinstance(key, tuple) else str(key))
    )


def truth(value: Any) -> bool:
    """Whether `if` takes it as true: what is empty or zero is false, and an object is always true."""
    if value is NOTHING or value is None:
        return False
    return isinstance(value, Object | Loop) or bool(value)
