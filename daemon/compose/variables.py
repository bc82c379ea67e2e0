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
_ASSIGNMENT = re.compile(
    r"""(?:export[ \t]++)?(?P<name>[\w.\[\]-]++)[ \t]*+
    (?:[=:][ \t]*+(?:'(?P<single>(?:\\.|[^'\\])*+)'|"(?P<double>(?:\\.|[^"\\])*+)"
    |(?P<plain>(?!['"])[^\n]*+))|(?=\n|\Z))""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", "\\": "\\", '"': '"', "$": "$$"}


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
        return type(value)(data, value.range, value.keys)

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


def read_env_file(source: Source, outer: Mapping[str, str], found: list[Diagnostic]) -> dict[str, str]:
    """The assignments in a file. In their values, `outer` wins over earlier lines. Raises: DiagnosticError."""
    values: dict[str, str] = {}
    variables, text, at, size = Variables(ChainMap(dict(outer), values), found), source.text, 0, 0
    while (blank := _BLANK.match(text, at)) and (at := blank.end()) < len(text):
        line = _ASSIGNMENT.match(text, at)
        # the place has only the file's name and the line's number, since the line may have a password
        place = (
            Source(source.name, "\n" * (source.position(at)[0] - 1)).range(len(text), len(text))
            if line is None or "$" in line[0]
            else source.whole()
        )
        if line is None or size > TEXT_MAX:
            problem = (
                "expected NAME=VALUE, with all quotes closed" if line is None else "the values are too long"
            )
            raise DiagnosticError(error(problem, place if line is None else None))
        name, at = line["name"], line.end()
        if line["single"] is not None:
            values[name] = line["single"].replace("\\'", "'")
        elif line["double"] is not None:
            plain = re.sub(
                r"\\(.)", lambda each: _ESCAPES.get(each[1], each[0]), line["double"], flags=re.DOTALL
            )
            values[name] = variables.text(plain, place)
        elif line["plain"] is not None:
            values[name] = variables.text(line["plain"].partition(" #")[0].strip(), place)
        elif name in outer:
            values[name] = outer[name]
        size += len(values.get(name, "")) + 100
    return values
