"""Reads YAML as Compose does, into values with their places. Pure.

Theory: the library only parses. Types follow YAML 1.2, in which `no` and `22:22` are strings. An alias counts with the
size of what it repeats, so a small text cannot expand beyond the limits.
"""

import re
from collections.abc import Iterator
from itertools import accumulate
from typing import Any, NamedTuple

import yaml

from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error, warning
from daemon.jobspec.source import Range, Source

DEPTH_MAX = 32
DOCUMENTS_MAX = 32
#: values, with long strings counted as several.
SIZE_MAX = 100_000
_WORDS = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_INT = re.compile(r"[-+]?(0x[0-9a-fA-F]{1,16}|0o?[0-7]{1,22}|0b[01]{1,64}|0|[1-9][0-9]{0,98})")
#: one outside of a comment.
_NO_BREAK_SPACE = re.compile(r"^(?:[^#\n\u00a0]|(?<=\S)#)*+(\u00a0)", re.MULTILINE)
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]{1,2})?")


class Tag(NamedTuple):
    """A key whose value has `!reset` or `!override`: what earlier files have there does not count."""

    keys: tuple[str, ...]
    place: Range
    is_reset: bool


class Document(NamedTuple):
    #: without the keys that have `!reset`.
    value: Value
    tags: list[Tag]
    #: the places of the keys whose values define anchors.
    anchoring: set[Range]


class _Reset(Value):
    pass


class _Override(Value):
    pass


def ignored_tag(place: Range, reason: str, advice: str) -> Diagnostic:
    """Compose overlooks some tags. What a file says should go must not reach production, so they count here."""
    return warning(
        f"encamp obeys this tag, but Compose ignores it, because {reason}", place, suggestion=advice
    )


def read_yaml(source: Source, found: list[Diagnostic]) -> list[Document]:
    """The documents of a text; at least one. Raises: DiagnosticError."""
    if space := _NO_BREAK_SPACE.search(source.text):
        advice = "replace all of them with spaces; where you mean one, write \\_ in double quotes"
        place = source.range(*space.span(1))
        found.append(warning("a no-break space does not separate words", place, suggestion=advice))
    reader = _Reader(source, found)
    try:
        values = reader.documents()
    except yaml.YAMLError as failure:
        mark = getattr(failure, "problem_mark", None)
        problem = getattr(failure, "problem", None) or getattr(failure, "reason", "")
        place = reader.place(mark, mark) if mark else source.whole()
        advice = "indent with spaces, not with tabs" if "\t" in source.line(place.line) else ""
        raise DiagnosticError(error(f"this is not valid YAML: {problem}", place, suggestion=advice)) from None
    documents = [
        Document(_untagged(each, (), tags := list[Tag]()), tags, reader.anchoring) for each in values
    ]
    for document in documents:
        tagged = {tag.keys for tag in document.tags}
        for tag in document.tags:
            if any(tag.keys[:length] in tagged for length in range(len(tag.keys))):
                found.append(ignored_tag(tag.place, "it is inside of an !override", "remove one of the two"))
    return documents


def _untagged(value: Value, keys: tuple[str, ...], tags: list[Tag]) -> Value:
    """Moves the tags from a value into `tags`."""
    data = value.data
    if isinstance(data, list):
        data = [_untagged(each, keys, []) for each in data if not isinstance(each, _Reset)]
    elif isinstance(data, dict):
        for key, each in data.items():
            if isinstance(each, _Reset | _Override):
                tags.append(Tag((*keys, key), each.range, isinstance(each, _Reset)))
        kept = {key: each for key, each in data.items() if not isinstance(each, _Reset)}
        data = {key: _untagged(each, (*keys, key), tags) for key, each in kept.items()}
    return Value(data, value.range, value.keys)


def _scalar(text: str) -> Any:
    if text in _WORDS:
        return _WORDS[text]
    digits = text.replace("_", "") if text[0] != "_" else text
    if _INT.fullmatch(digits):
        return int(digits, 8 if re.fullmatch(r"[-+]?0[0-7]+", digits) else 0)
    return float(digits) if len(digits) < 100 and _FLOAT.fullmatch(digits) else text


class _Reader:
    def __init__(self, source: Source, found: list[Diagnostic]) -> None:
        self._source, self._found = source, found
        self._events: Iterator[Any] = yaml.parse(source.text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
        self._starts = [0, *accumulate(len(line) + 1 for line in source.text.split("\n"))]
        #: name -> the value, its size and its height.
        self._anchors: dict[str, tuple[Value, int, int]] = {}
        self._size = self._deepest = self._definitions = 0
        self.anchoring: set[Range] = set()

    def place(self, start: Any, end: Any) -> Range:
        first, last = (
            self._starts[min(each.line, len(self._starts) - 1)] + each.column for each in (start, end)
        )
        return self._source.range(first, last)

    def documents(self) -> list[Value]:
        found = [
            self._value(next(self._events), 0)
            for each in self._events
            if isinstance(each, yaml.DocumentStartEvent)
        ]
        found = [each for each in found if each.data is not None]
        if len(found) > DOCUMENTS_MAX:
            raise DiagnosticError(
                error(f"the file has more than {DOCUMENTS_MAX} YAML documents", found[-1].range)
            )
        return found or [Value(None, self._source.whole())]

    def _count(self, size: int, depth: int, place: Range) -> None:
        self._size, self._deepest = self._size + size, max(self._deepest, depth)
        if depth > DEPTH_MAX:
            raise DiagnosticError(error(f"this is nested deeper than {DEPTH_MAX} levels", place))
        if self._size > SIZE_MAX:
            raise DiagnosticError(
                error(f"with its aliases expanded, the file has more than {SIZE_MAX} values", place)
            )

    def _value(self, event: Any, depth: int) -> Value:
        place = self.place(event.start_mark, event.end_mark)
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise DiagnosticError(
                    error(f"no complete value before this one has the anchor &{event.anchor}", place)
                )
            value, size, height = self._anchors[event.anchor or ""]
            self._count(size, depth + height, place)
            return value
        before, deepest, self._deepest = self._size, self._deepest, depth
        self._count(1 + len(getattr(event, "value", "")) // 100, depth, place)
        if isinstance(event, yaml.ScalarEvent):
            is_plain = not event.style and not (event.tag or "").endswith(":str")
            value = Value(_scalar(event.value) if is_plain else event.value, place)
        elif isinstance(event, yaml.SequenceStartEvent):
            value = Value([self._value(each, depth + 1) for each in self._until_end()], place)
        else:
            value = self._mapping(place, depth + 1)
        if event.tag == "!reset":
            value = _Reset(None, place)
        elif event.tag == "!override":
            value = _Override(value.data, place, value.keys)
        if event.anchor:
            self._definitions += 1
            self._anchors[event.anchor] = value, self._size - before, self._deepest - depth
        self._deepest = max(self._deepest, deepest)
        return value

    def _until_end(self) -> Iterator[Any]:
        while not isinstance(event := next(self._events), yaml.CollectionEndEvent):
            yield event

    def _mapping(self, place: Range, depth: int) -> Value:
        own, merged = Value({}, place, {}), list[Value]()
        for event in self._until_end():
            definitions = self._definitions
            key, value = self._value(event, depth), self._value(next(self._events), depth)
            if self._definitions > definitions:
                self.anchoring.add(key.range)
            name = event.value if isinstance(event, yaml.ScalarEvent) else key.data
            if not isinstance(name, str):
                raise DiagnosticError(error("a key must be a string", key.range))
            if name in own.data:
                raise DiagnosticError(error(f'the key "{name}" is given twice', key.range))
            if name == "<<":
                merged += value.data if isinstance(value.data, list) else [value]
            else:
                own.data[name], own.keys[name] = value, key.range
        for other in merged:
            if not isinstance(other.data, dict):
                raise DiagnosticError(error("<< merges only mappings", other.range))
            self._found += [
                ignored_tag(each.range, "<< brings the key back", "use !override with an empty value")
                for name, each in own.data.items()
                if isinstance(each, _Reset) and other.data.get(name, each).data is not None
            ]
            own.data, own.keys = other.data | own.data, other.keys | own.keys
        return own
