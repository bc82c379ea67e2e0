"""Variables: `${NAME:-default}` in values, and the files `.env` and `env_file`. Pure."""

import re
from collections import ChainMap
from collections.abc import Mapping

from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, DiagnosticKind, error, warning
from daemon.jobspec.source import Range, Source

#: of a value after substitution, since variables can double each other.
TEXT_MAX = 1024 * 1024
_DEPTH_MAX = 16
_NEXT = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{)", re.ASCII)
_BRACED = re.compile(r"([A-Za-z_]\w*)(?:(:?[-+?])(.*))?", re.ASCII | re.DOTALL)
_BRACE = re.compile(r"[{}]")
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


class Private(str):
    """A text that is not written in the Compose file, but comes from a variable or an `env_file`."""

    __slots__ = ()


class Variables:
    """Substitutes variables, and notes in `found` those that are missing."""

    def __init__(self, values: Mapping[str, str], found: list[Diagnostic]) -> None:
        self.values = values
        self._found = found

    def value(self, value: Value) -> Value:
        """A tree with the variables in all its strings substituted. Keys stay as they are."""
        data = value.data
        if isinstance(data, dict):
            data = {key: self.value(each) for key, each in data.items()}
        elif isinstance(data, list):
            data = [self.value(each) for each in data]
        elif isinstance(data, str):
            has_variable = any(not sign[1] for sign in _NEXT.finditer(data))
            data = self.text(data, value.range)
            data = Private(data) if has_variable else data
        return Value(data, value.range, value.keys)

    def text(self, text: str, place: Range, depth: int = 0) -> str:
        """One string. Raises: DiagnosticError, for a text that grows beyond all use."""
        result, at = "", 0
        while found := _NEXT.search(text, at):
            result, at = result + text[at : found.start()], found.end()
            if found[1]:
                result += "$"
            elif found[2]:
                result += self._of(found[2], "", "", place, depth)
            else:
                end = _closing(text, at)
                braced = _BRACED.fullmatch(text, at, end) if end >= 0 else None
                if braced is None:
                    self._found.append(
                        error("this ${...} is not a variable", place, suggestion="write $$ for a dollar sign")
                    )
                    return text
                result, at = result + self._of(braced[1], braced[2] or "", braced[3], place, depth), end + 1
            if len(result) > TEXT_MAX or depth > _DEPTH_MAX:
                raise DiagnosticError(
                    error("the variables of this value are too long, or nested too deep", place)
                )
        return result + text[at:]

    def _of(self, name: str, operator: str, other: str, place: Range, depth: int) -> str:
        value = self.values.get(name)
        is_set = bool(value) if operator.startswith(":") else value is not None
        if operator.endswith("+"):
            return self.text(other, place, depth + 1) if is_set else ""
        if is_set:
            return value or ""
        if operator.endswith("-"):
            return self.text(other, place, depth + 1)
        advice = f"set it in .env, in the environment, or with -var {name}=VALUE"
        if operator:
            self._found.append(
                error(f"the variable {name} is required", place, detail=other, suggestion=advice)
            )
        else:
            summary = f"the variable {name} is not set, so it is empty"
            self._found.append(warning(summary, place, suggestion=advice, kind=DiagnosticKind.UNSET_VARIABLE))
        return ""


def _closing(text: str, at: int) -> int:
    depth = 1
    for brace in _BRACE.finditer(text, at):
        depth += 1 if brace[0] == "{" else -1
        if not depth:
            return brace.start()
    return -1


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
