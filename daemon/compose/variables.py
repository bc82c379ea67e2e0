"""Variables: `${NAME:-default}` in values, and the files `.env` and `env_file`. Pure."""

import re
from collections import ChainMap
from collections.abc import Mapping, Sequence
from typing import Self

from msgspec.structs import replace

from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, DiagnosticKind, error, warning
from daemon.jobspec.source import Range, Source
from daemon.model.errors import InvalidInput
from daemon.model.releases.recipes import PASSED_ON, VARIABLES_MAX
from daemon.model.releases.substitution import TEXT_MAX, Malformed, Reference, escaped, names_in, substituted

#: the keys of a service whose variables the servers fill in.
_FOR_CONTAINER = (
    *((key,) for key in ("environment", "command", "entrypoint", "labels")),
    ("healthcheck", "test"),
    ("x-encamp", "actions"),
)
_BLANK = re.compile(r"(?:\s|#[^\n]*+)*+")
_SPACE = r"[ \t\u00a0]"
_ASSIGNMENT = re.compile(
    rf"""(?:export{_SPACE}++)?(?P<name>[\w.\[\]-]++){_SPACE}*+
    (?:[=:]{_SPACE}*+(?:'(?P<single>(?:\\.|[^'\\])*+)'|"(?P<double>(?:\\.|[^"\\])*+)"
    |(?P<plain>(?!['"])[^\n]*+))|(?=\n|\Z))""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE = re.compile(r'\\(?:0([0-3][0-7]{2})|([abfnrtv\\"$]))')
_ESCAPED = dict(zip('abfnrtv\\"', '\a\b\f\n\r\t\v\\"', strict=True)) | {"$": "$$"}


#: by name: a value in the syntax of a recipe; None: it is not set here.
Inputs = dict[str, str | None]


class Private(str):
    """A text that is not written in the Compose file, but comes from a variable or an `env_file`."""

    __slots__ = ("inputs", "recipe", "unset")

    #: as in `Task.recipes`; None: it is stored as it is.
    recipe: str | None
    #: all variables of the recipe; None: they cannot be told apart by their names.
    inputs: Inputs | None
    #: about those of them that are not set.
    unset: Sequence[Diagnostic]

    def __new__(
        cls,
        text: str,
        recipe: str | None = None,
        inputs: Inputs | None = None,
        unset: Sequence[Diagnostic] = (),
    ) -> Self:
        self = super().__new__(cls, text)
        self.recipe, self.inputs, self.unset = recipe, inputs, unset
        return self

    @classmethod
    def passed_on(cls, name: str, values: Mapping[str, str]) -> Self:
        """The value of a bare name, which is set."""
        return cls(values[name], PASSED_ON, inputs_of([name], values))

    @classmethod
    def of_line(cls, name: str, value: str) -> Self:
        """A line of an `env_file`. Its own text is private too, so with references it becomes a variable."""
        reference = f"${{{name}}}"
        if (
            isinstance(value, Private)
            and name not in (value.inputs or [name])
            and names_in(reference) == [name]
        ):
            return cls(value, reference, inputs_of([name], {name: value}))
        return cls(value)


def joined(one: Inputs, other: Inputs | None) -> Inputs | None:
    """None if they disagree about a name."""
    if other is None or any(one.get(name, value) != value for name, value in other.items()):
        return None
    return one | other


def inputs_of(names: Sequence[str], values: Mapping[str, str]) -> Inputs | None:
    """These variables, and those from which they are made."""
    found: Inputs | None = {}
    for name in names:
        value = values.get(name)
        own: Inputs = {name: None if value is None else escaped(value)}
        if isinstance(value, Private) and value.inputs is not None:
            if value.recipe == PASSED_ON:
                own = value.inputs
            elif name not in value.inputs:
                own = value.inputs | {name: value.recipe}
        found = None if found is None else joined(found, own)
    return found if found is not None and len(found) <= VARIABLES_MAX else None


class Variables:
    """Substitutes variables, and notes in `found` those that are missing."""

    def __init__(self, values: Mapping[str, str], found: list[Diagnostic]) -> None:
        self.values = values
        self._found = found

    def value(self, value: Value, keys: tuple[str, ...] = ()) -> Value:
        """A tree with the variables in all its strings substituted. Keys stay as they are."""
        data = value.data
        if isinstance(data, dict):
            data = {key: self.value(each, (*keys, key)) for key, each in data.items()}
        elif isinstance(data, list):
            data = [self.value(each, keys) for each in data]
        elif isinstance(data, str):
            data = self.text(data, value.range, shapes_job=not _is_for_container(keys, data))
        return Value(data, value.range, value.keys)

    def text(self, text: str, place: Range, *, shapes_job: bool = False) -> str:
        """One string, which is `Private` if it has a variable.

        Raises: DiagnosticError, for a text that grows beyond all use.
        """
        unset: list[Diagnostic] = []
        inherited: dict[str, Diagnostic] = {}

        def value_of(name: str) -> str | None:
            value = self.values.get(name)
            if isinstance(value, Private):
                inherited.update((each.subject, each) for each in value.unset)
            return value

        try:
            result = substituted(text, value_of, lambda reference: unset.append(_unset(reference, place)))
        except Malformed as failure:
            self._found.append(error(failure.message, place, suggestion="write $$ for a dollar sign"))
            return text
        except InvalidInput as failure:
            raise DiagnosticError(error(failure.message, place)) from None
        all_unset = [*unset, *inherited.values()]
        self._found += map(_for_shape, all_unset) if shapes_job else unset
        names = names_in(text)
        return Private(result, text, inputs_of(names, self.values), all_unset) if names else result


def _is_for_container(keys: tuple[str, ...], text: str) -> bool:
    """What stands in an extension counts where an alias repeats it. Traefik's labels are routes."""
    if keys[:1] != ("services",):
        return bool(keys) and keys[0].startswith("x-") and keys[0] != "x-encamp"
    inner = keys[2:]
    if inner[:1] == ("labels",) and (*inner[1:], text)[0].startswith("traefik."):
        return False
    is_assignment = inner in (("labels",), ("environment",))
    if is_assignment and "$" in text.partition("=")[0]:
        return False
    return any(inner[: len(known)] == known for known in _FOR_CONTAINER)


def _unset(reference: Reference, place: Range) -> Diagnostic:
    name = reference.name
    advice = f"set it in .env, in the environment, with -var {name}=VALUE, or with `encamp env set`"
    if reference.operator:
        found = error(f"the variable {name} is required", place, detail=reference.other, suggestion=advice)
    else:
        found = warning(f"the variable {name} is not set, so it is empty", place, suggestion=advice)
    return replace(found, kind=DiagnosticKind.UNSET_VARIABLE, subject=name)


def _for_shape(unset: Diagnostic) -> Diagnostic:
    advice = (
        f"set it in .env, in the environment, or with -var {unset.subject}=VALUE; here it shapes the job, so it "
        "never comes from the cluster"
    )
    return replace(unset, suggestion=advice, kind=DiagnosticKind.UNSET_IN_SHAPE)


def read_env_file(
    source: Source, outer: Mapping[str, str], found: list[Diagnostic], earlier: Mapping[str, str] = {}
) -> dict[str, str]:
    """The assignments in a file. A variable in them comes from `outer`, an earlier line, or `earlier`, in this order.

    Raises: DiagnosticError.
    """
    values: dict[str, str] = {}
    variables = Variables(ChainMap(dict(outer), values, dict(earlier)), found)
    text, at, size = source.text, 0, 0
    while (blank := _BLANK.match(text, at)) and (at := blank.end()) < len(text):
        line = _ASSIGNMENT.match(text, at)
        # finding a line's number is slow
        may_be_reported = line is None or "$" in line[0] or "\u00a0" in line[0]
        place = _line(source, source.position(at)[0]) if may_be_reported else source.whole()
        if line is None:
            raise DiagnosticError(error("expected NAME=VALUE, with all quotes closed", place))
        if size > TEXT_MAX:
            raise DiagnosticError(error("the values are too long", None))
        name, at = line["name"], line.end()
        if line["single"] is not None:
            values[name] = line["single"].replace("\\'", "'")
        elif (written := _template(line)) is not None:
            values[name] = variables.text(written, place)
            if "\u00a0" in written:
                advice = "replace it with a space; if you mean it, put the value in single quotes"
                found.append(warning(f"the value of {name} has a no-break space", place, suggestion=advice))
        elif name in outer:
            values[name] = outer[name]
        size += len(values.get(name, "")) + 100
    return values


def _template(line: re.Match[str]) -> str | None:
    """The value of a line before its variables are substituted. None: the line has only a name."""
    if line["double"] is not None:
        return _ESCAPE.sub(
            lambda each: chr(int(each[1], 8)) if each[1] else _ESCAPED[each[2]], line["double"]
        )
    return None if line["plain"] is None else line["plain"].partition(" #")[0].strip()


def read_raw_env_file(source: Source, outer: Mapping[str, str]) -> dict[str, str]:
    """A file as `docker run --env-file` reads it: without quotes and variables. Raises: DiagnosticError."""
    values = {}
    for number, line in enumerate(map(str.lstrip, source.text.split("\n")), 1):
        if not line or line.startswith("#"):
            continue
        name, sign, value = line.partition("=")
        if not re.fullmatch(r"[^ \t]+", name):
            raise DiagnosticError(
                error("expected NAME=VALUE, with no space in the name", _line(source, number))
            )
        if sign or name in outer:
            values[name] = value if sign else outer[name]
    return values


def _line(source: Source, number: int) -> Range:
    """A place that shows only the file's name and the line's number, since the line may have a password."""
    return Source(source.name, "\n" * (number - 1)).range(number, number)
