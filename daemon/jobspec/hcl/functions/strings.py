"""Functions for strings. Pure."""

import re
from typing import Any

from daemon.jobspec.hcl.convert import to_text
from daemon.jobspec.hcl.functions.registry import function
from daemon.model.patterns import compile_re2
lazy from daemon.template.functions.regex import expand


@function("chomp", "string")
def chomp(text: str) -> str:
    """The string without line ends at its end."""
    return text.rstrip("\r\n")


@function("indent", "int", "string")
def indent(count: int, text: str) -> str:
    """The string with spaces before every line except the first."""
    if not 0 <= count <= 1000:
        raise ValueError("the indentation must be between 0 and 1000")
    return text.replace("\n", "\n" + " " * count)


@function("join", "string", rest="list", least=2)
def join(separator: str, *lists: list[Any]) -> str:
    """The elements of the lists, joined into one string."""
    return separator.join(to_text(each) for items in lists for each in items)


@function("lower", "string")
def lower(text: str) -> str:
    """The string in lower case."""
    return text.lower()


@function("upper", "string")
def upper(text: str) -> str:
    """The string in upper case."""
    return text.upper()


@function("title", "string")
def title(text: str) -> str:
    """The string with the first letter of each word in upper case."""
    return re.sub(r"(^|\s)(\S)", lambda found: found.group(1) + found.group(2).upper(), text)


@function("replace", "string", "string", "string")
def replace(text: str, old: str, new: str) -> str:
    """The string with every `old` replaced."""
    result = text.replace(old, new)
    if len(result) > 4_000_000:
        raise ValueError("the result is too long")
    return result


@function("regex_replace", "string", "string", "string")
def regex_replace(text: str, pattern: str, new: str) -> str:
    """The string with every match of an RE2 pattern replaced. `$1` and `${name}` refer to groups."""
    try:
        compiled = compile_re2(pattern)
    except ValueError as failure:
        raise ValueError(f"bad pattern: {failure}") from None
    return str(compiled.sub(lambda found: expand(new, found), text))


@function("split", "string", "string")
def split(separator: str, text: str) -> list[str]:
    """The parts of the string between separators."""
    return text.split(separator) if separator else list(text)


@function("strlen", "string")
def strlen(text: str) -> int:
    """The number of characters."""
    return len(text)


@function("strrev", "any")
def strrev(value: Any) -> Any:
    """The string in reverse order. Lists also work, as in Nomad."""
    return value[::-1] if isinstance(value, list) else to_text(value)[::-1]


@function("substr", "string", "int", "int")
def substr(text: str, offset: int, length: int) -> str:
    """A part of the string. A negative offset counts from the end. Length -1 means up to the end."""
    start = offset if offset >= 0 else max(0, len(text) + offset)
    return text[start:] if length < 0 else text[start : start + length]


@function("trim", "string", "string")
def trim(text: str, cut: str) -> str:
    """The string without these characters at both ends."""
    return text.strip(cut) if cut else text


@function("trimprefix", "string", "string")
def trimprefix(text: str, prefix: str) -> str:
    """The string without this prefix."""
    return text.removeprefix(prefix)


@function("trimsuffix", "string", "string")
def trimsuffix(text: str, suffix: str) -> str:
    """The string without this suffix."""
    return text.removesuffix(suffix)


@function("trimspace", "string")
def trimspace(text: str) -> str:
    """The string without white space at both ends."""
    return text.strip()
