"""Translates the HTTP API's JSON form of a job into the body that the schema reads. Pure.

Theory: one schema serves every form. So the field names of the API become those of job files, and every value keeps its
place in the text. Null, an empty string and an empty list count as missing, because Nomad prints missing fields that
way. The default values of unsupported fields are also dropped. Any other unsupported field reaches the schema under its
job-file name and is refused there. Field names are not case-sensitive, as in Go.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from daemon.jobspec.apinames import BLOCKS, DROPPED, NEUTRAL, ApiBlock
from daemon.jobspec.body import Attribute, Block, Body, Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error, nearest, warning
from daemon.jobspec.implied import is_implied, is_proxy
from daemon.jobspec.source import Range


def is_api_job(value: Value) -> bool:
    """Whether a JSON object has the API's form: `{"Job": {...}}`, or a plain job with Go's field names."""
    return isinstance(value.data, dict) and any(key in value.data for key in ("Job", "ID", "TaskGroups"))


def body_of_api_job(value: Value, unknown: list[Diagnostic] | None = None) -> Body:
    """A top-level body with one block `job`. With `unknown`, an unknown field is added to it, and is no error.

    Raises: DiagnosticError with all fields that have no translation.
    """
    place = value.range.source.range(value.range.start, value.range.start + 1)
    held = value.data.get("Job", value)
    if not isinstance(held.data, dict):
        raise DiagnosticError(error(f'"Job" must be an object, not {held.kind}', held.range))
    translator = _Translator(unknown)
    body = translator.body("job", held)
    name = next((each for each in body.attributes if each.name == "id"), None)
    label = (str(name.value.data), name.value.range) if name else ("", place)
    if translator.found:
        raise DiagnosticError(*translator.found)
    return Body(value.range, blocks=[Block("job", place, [label], body)])


def _said(plain: Any) -> Any:
    """The value without empty and zero members: Go writes every field of a struct."""
    if isinstance(plain, dict):
        return {key: said for key, each in plain.items() if (said := _said(each))}
    if isinstance(plain, list):
        return [_said(each) for each in plain]
    return plain


def _is_zero(plain: Any) -> bool:
    """Whether a block is Go's zero value. An `update` block that says only `max_parallel = 0` is not."""
    is_off = isinstance(plain, dict) and plain.get("MaxParallel") == 0 and plain.get("HealthCheck") is None
    return not _said(plain) and not is_off


@cache
def _by_lower_case(kind: str) -> dict[str, str]:
    return {key.lower(): key for key in BLOCKS[kind].all_keys()}


class _Translator:
    def __init__(self, unknown: list[Diagnostic] | None) -> None:
        self.found: list[Diagnostic] = []
        self._unknown = unknown

    def body(self, kind: str, value: Value, skip: tuple[str, ...] = ()) -> Body:
        """A JSON object as the body of a block. `kind`: the kind of the block."""
        names, lower = BLOCKS[kind], _by_lower_case(kind)
        body = Body(value.range)
        for written, inner in value.data.items():
            key = lower.get(written.lower(), written)
            if inner.data is None or key in skip or key in DROPPED.get(kind, ()):
                continue
            if inner.data in ("", []) or (key in names.may_be_zero and _is_zero(inner.plain())):
                continue
            if key in names.unused:
                said = _said(inner.plain())
                if said and said != NEUTRAL.get((kind, key)):
                    self.unused(names, key, value.keys[written], inner, body)
            elif key in names.attributes:
                name = names.attributes[key]
                body.attributes.append(Attribute(name, value.keys[written], inner))
            elif key in names.blocks:
                self.inner(names, key, value.keys[written], inner, body)
            else:
                self.unknown(kind, written, value.keys[written], inner)
        return body

    def unknown(self, kind: str, written: str, place: Range, value: Value) -> None:
        """Report a field that neither encamp nor a known version of Nomad has."""
        summary = f'a {kind.replace("_", " ")} has no field "{written}"'
        if self._unknown is None:
            self.found.append(
                error(summary, place, suggestion=nearest(written, _by_lower_case(kind).values()))
            )
        elif _said(value.plain()):
            self._unknown.append(warning(f"{summary}; it was ignored", place))

    @staticmethod
    def unused(names: ApiBlock, key: str, place: Range, value: Value, body: Body) -> None:
        """Pass an unsupported field to the schema, under its job-file name."""
        name = names.unused[key]
        if isinstance(value.data, dict | list):
            body.blocks.append(Block(name, place, [], Body(value.range)))
        else:
            body.attributes.append(Attribute(name, place, value))

    def inner(self, names: ApiBlock, key: str, place: Range, value: Value, body: Body) -> None:
        """Create blocks from an object, from a list of objects, or from an object whose keys are labels."""
        name, kind, label = names.blocks[key]
        if kind == "free":
            body.attributes.append(Attribute(name, place, value))
            return
        if label == "{}":
            self.named(name, kind, place, value, body)
            return
        items = value.data if isinstance(value.data, list) else [value]
        for item in items:
            if not isinstance(item.data, dict):
                self.found.append(error(f'"{key}" must contain objects, not {item.kind}', item.range))
                continue
            if (kind == "constraint" and is_implied(item.plain())) or (
                kind == "task" and is_proxy(item.data)
            ):
                continue
            labels: list[tuple[str, Range]] = []
            if label:
                given = next((v for k, v in item.data.items() if k.lower() == label.lower()), None)
                if given is None or not isinstance(given.data, str):
                    self.found.append(error(f'"{label}" is missing in this {name}', item.range))
                    continue
                labels.append((given.data, given.range))
            inner = self.body(kind, item, (label,))
            body.blocks.append(Block(name, place, labels, inner))

    def named(self, name: str, kind: str, place: Range, value: Value, body: Body) -> None:
        """Create blocks from an object whose keys are the labels."""
        if not isinstance(value.data, dict):
            self.found.append(
                error(f'"{name}" must be an object keyed by name, not {value.kind}', value.range)
            )
            return
        for label, item in value.data.items():
            if isinstance(item.data, dict):
                made = self.body(kind, item, ("Name",))
                body.blocks.append(Block(name, place, [(label, value.keys[label])], made))
