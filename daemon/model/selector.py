"""Selectors: Boolean expressions over nested data, such as `value.team == "web" and admins in list.groups`. Pure.

Theory: the text is parsed once into a function. A comparison is `FIELD == VALUE`, `FIELD != VALUE`, `VALUE [not] in
FIELD`, `FIELD [not] contains VALUE`, `FIELD [not] matches VALUE` or `FIELD is [not] empty|nil`. `any|all FIELD as NAME
{ ... }` tests the items of a list or the keys of a map; `as KEY, VALUE` names both. `not` binds tightest, then `and`,
then `or`. A field is `a.b`, `a["b"]` or the JSON pointer `"/a/b"`. A value is a word, a number, a string as in JSON, or
a raw string in backquotes. Patterns are RE2's, so matching takes linear time. Binding rules and the `filter` of lists
use this language, which Nomad's users know as go-bexpr.
"""

import json
import re
from collections.abc import Callable, Mapping, Sized
from typing import Any, NamedTuple, NoReturn

from daemon.model.errors import InvalidInput
from daemon.model.patterns import compile_re2

CHARS_MAX = 4096
DEPTH_MAX = 32
PATTERNS_MAX = 32
#: comparisons and items for one object: nested `any` and `all` multiply them.
STEPS_MAX = 20_000
_PATTERN_BYTES_MAX = 1 << 20
_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|`[^`]*`|==|!=|[\w./-]+|\S')
_WORD = re.compile(r"[\w/-]+(\.[\w/-]+)*")
_KEYWORDS = frozenset(("and", "or", "not", "in", "is", "contains", "matches"))
_NAME = re.compile(r"\w+")
_NUMBER = re.compile(r"-?[0-9]{1,20}(\.[0-9]{1,20})?")
#: as Go reads them.
BOOLEANS = dict.fromkeys(("1", "t", "T", "TRUE", "true", "True"), True) | dict.fromkeys(
    ("0", "f", "F", "FALSE", "false", "False"), False
)

Path = tuple[str, ...]
_Test = Callable[[Any], bool]


class _Run:
    """The evaluation of an expression for one object."""

    __slots__ = ("data", "named", "steps")

    def __init__(self, data: Any) -> None:
        self.data = data
        #: the current values of the names of `any` and `all`, by their numbers.
        self.named: dict[int, Any] = {}
        self.steps = 0

    def step(self) -> None:
        self.steps += 1
        if self.steps > STEPS_MAX:
            raise InvalidInput(
                f"the expression needs more than {STEPS_MAX} steps for one object; nest fewer `any` and `all`"
            )


_Part = Callable[[_Run], bool]


class Selector(NamedTuple):
    """A parsed expression."""

    #: whether the data, made of mappings and lists, satisfies it. A missing field is empty, and equals nothing.
    #: Raises: InvalidInput, after STEPS_MAX steps.
    matches: _Test
    #: the fields of the data that it reads.
    fields: tuple[Path, ...]


def parse(text: str) -> Selector:
    """An empty text matches everything. Raises: InvalidInput, with the column of the mistake."""
    if len(text) > CHARS_MAX:
        raise InvalidInput(f"the expression has {len(text)} characters; at most {CHARS_MAX} are allowed")
    if not text.strip():
        return Selector(lambda data: True, ())
    parser = _Parser(text)
    test = parser.either(0)
    if parser.next:
        parser.fail("`and`, `or` or the end")
    return Selector(lambda data: test(_Run(data)), tuple(parser.fields))


def pointer(text: str) -> Path:
    """The steps of a JSON pointer (RFC 6901)."""
    return tuple(step.replace("~1", "/").replace("~0", "~") for step in text.split("/")[1:])


def lookup(data: Any, path: Path) -> Any:
    """The value at a path; None if there is none."""
    for step in path:
        if isinstance(data, list | tuple) and step.isdecimal() and len(step) < 10:
            data = data[int(step)] if int(step) < len(data) else None
        else:
            data = data.get(step) if isinstance(data, Mapping) else None
    return data


def as_text(value: Any) -> str | None:
    """A string, number or Boolean as expressions compare it; None for any other value."""
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return json.dumps(value) if isinstance(value, int | float) else value if isinstance(value, str) else None


def _equals(found: Any, value: str) -> bool:
    """The value is read as the type of the field."""
    if isinstance(found, str):
        return found == value
    if isinstance(found, bool):
        return BOOLEANS.get(value) is found
    if isinstance(found, int | float) and (number := _NUMBER.fullmatch(value)):
        return found == (float(value) if number[1] else int(value))
    return False


def _contains(found: Any, value: str) -> bool:
    if isinstance(found, list | tuple):
        return any(_equals(each, value) for each in found)
    return isinstance(found, str | Mapping) and value in found


def _is_empty(found: Any) -> bool:
    return found is None or (isinstance(found, Sized) and not len(found))


class _Parser:
    def __init__(self, text: str) -> None:
        self._tokens = [(each.group(), each.start()) for each in _TOKEN.finditer(text)] + [("", len(text))]
        self._at = 0
        self.fields: list[Path] = []
        #: two for each `any` and `all` around the current place: the names of its key and of its value.
        self._names: list[str] = []
        self._patterns = 0

    @property
    def next(self) -> str:
        return self._tokens[self._at][0]

    def fail(self, expected: str) -> NoReturn:
        found, column = self._tokens[self._at]
        said = repr(found[:40]) if found else "the end"
        raise InvalidInput(f"the expression has {said} at column {column + 1}; expected {expected}")

    def _take(self, word: str) -> bool:
        is_there = self.next == word
        self._at += is_there
        return is_there

    def _need(self, word: str) -> None:
        if not self._take(word):
            self.fail(f"`{word}`")

    def either(self, depth: int) -> _Part:
        options = [self._both(depth)]
        while self._take("or"):
            options.append(self._both(depth))
        return options[0] if len(options) == 1 else lambda run: any(each(run) for each in options)

    def _both(self, depth: int) -> _Part:
        parts = [self._one(depth)]
        while self._take("and"):
            parts.append(self._one(depth))
        return parts[0] if len(parts) == 1 else lambda run: all(each(run) for each in parts)

    def _one(self, depth: int) -> _Part:
        if depth > DEPTH_MAX:
            self.fail(f"at most {DEPTH_MAX} levels of `not`, parentheses and braces")
        if self._take("not"):
            inner = self._one(depth + 1)
            return lambda run: not inner(run)
        if self._take("("):
            inner = self.either(depth + 1)
            self._need(")")
            return inner
        if self.next in ("any", "all") and self._begins_field(self._tokens[self._at + 1][0]):
            return self._quantified(depth)
        path, test, is_negated = self._comparison()
        read = self._reader(path)
        return lambda run: test(read(run)) != is_negated

    @staticmethod
    def _begins_field(word: str) -> bool:
        return word.startswith('"/') or (bool(_WORD.fullmatch(word)) and word not in _KEYWORDS)

    def _reader(self, path: Path) -> Callable[[_Run], Any]:
        number = max((at for at, name in enumerate(self._names) if name == path[0]), default=None)
        if number is None:
            self.fields.append(path)

        def read(run: _Run) -> Any:
            run.step()
            return lookup(run.data, path) if number is None else lookup(run.named[number], path[1:])

        return read

    def _quantified(self, depth: int) -> _Part:
        combine = any if self._value() == "any" else all
        read, number = self._reader(self._field()), len(self._names)
        self._need("as")
        first = self._name()
        is_pair = self._take(",")
        self._names += [first, self._name() if is_pair else "_"]
        self._need("{")
        inner = self.either(depth + 1)
        self._need("}")
        del self._names[number:]

        def holds(run: _Run, key: Any, value: Any) -> bool:
            run.step()
            run.named[number], run.named[number + 1] = key, value
            return inner(run)

        def test(run: _Run) -> bool:
            found = read(run)
            if isinstance(found, Mapping):
                return combine(holds(run, *pair) for pair in found.items())
            items = enumerate(found if isinstance(found, list | tuple) else ())
            return combine(holds(run, at if is_pair else each, each) for at, each in items)

        return test

    def _name(self) -> str:
        if not _NAME.fullmatch(self.next) or self.next in _KEYWORDS:
            self.fail("a name for the items")
        return self._value()

    def _comparison(self) -> tuple[Path, _Test, bool]:
        after = [word for word, _ in self._tokens[self._at + 1 : self._at + 3]]
        if after[:1] == ["in"] or after == ["not", "in"]:
            value, is_negated = self._value(), self._take("not")
            self._need("in")
            return self._field(), lambda found: _contains(found, value), is_negated
        path = self._field()
        if (is_negated := self._take("!=")) or self._take("=="):
            value = self._value()
            return path, lambda found: _equals(found, value), is_negated
        if self._take("is"):
            is_negated = self._take("not")
            if self._take("nil"):
                return path, lambda found: found is None, is_negated
            if not self._take("empty"):
                self.fail("`empty` or `nil`")
            return path, _is_empty, is_negated
        is_negated = self._take("not")
        if self._take("contains"):
            value = self._value()
            return path, lambda found: _contains(found, value), is_negated
        if not self._take("matches"):
            self.fail("==, !=, `in`, `contains`, `matches` or `is empty`")
        return path, self._pattern(), is_negated

    def _field(self) -> Path:
        if self.next.startswith('"/'):
            return pointer(self._value())
        if not self._begins_field(self.next):
            self.fail("the name of a field")
        steps = self._value().split(".")
        while True:
            if self._take("["):
                steps.append(self._value())
                self._need("]")
            elif self.next.startswith(".") and _WORD.fullmatch(self.next[1:]):
                steps += self.next[1:].split(".")
                self._at += 1
            else:
                return tuple(steps)

    def _value(self) -> str:
        text = self.next
        if len(text) > 1 and text[0] == '"':
            try:
                text = json.loads(text)
            except ValueError:
                self.fail("a string with JSON's escapes; in `backquotes`, a backslash needs none")
        elif len(text) > 1 and text[0] == "`":
            text = text[1:-1]
        elif not _WORD.fullmatch(text) or text in _KEYWORDS:
            self.fail('a value, such as "web"')
        self._at += 1
        return text

    def _pattern(self) -> _Test:
        self._patterns += 1
        if self._patterns > PATTERNS_MAX:
            self.fail(f"at most {PATTERNS_MAX} regular expressions")
        source = self._value().encode(errors="replace")
        try:
            pattern = compile_re2(source, max_mem=_PATTERN_BYTES_MAX)
        except ValueError:
            self._at -= 1
            self.fail("a regular expression in RE2's syntax")
        return lambda found: isinstance(found, str) and bool(pattern.search(found.encode(errors="replace")))
