"""Checks the values of a service, and rewrites each short form as the long one. Pure.

Theory: after this step a key has one form, that of `docker compose config`, so that files can be merged.
"""

import os
import re
from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn

from daemon.compose.variables import Private
from daemon.jobspec.body import Value, wrap
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error, nearest
from daemon.model.errors import InvalidInput
from daemon.model.releases.substitution import split_words
from plugins.durations import parse_duration
from plugins.sizes import bytes_of


class Origin(NamedTuple):
    """What the paths of a file are relative to."""

    folder: str
    #: what `~` stands for; "": it is not known.
    home: str


class Listed(Value):
    """A mapping that Compose holds as a list of strings, and treats differently in a few cases."""


#: Raises: DiagnosticError.
Form = Callable[[Value, Origin], Any]
#: of one range. Each port is a block of the job.
PORTS_MAX = 2048

_RANGE = r"[0-9]{1,5}(?:-[0-9]{1,5})?"
_PORT = re.compile(rf"(?:(?:(\[.*\]|[0-9a-fA-F.:]*):)?({_RANGE})?:)?({_RANGE})(?:/(\w+))?")
_LISTED_KEYS_MAX = 12
_TRUTH = dict.fromkeys(("true", "yes", "y", "on"), True) | dict.fromkeys(("false", "no", "n", "off"), False)


def refuse(value: Value, message: str, advice: str = "") -> NoReturn:
    """Raises: DiagnosticError."""
    raise DiagnosticError(error(message, value.range, suggestion=advice))


def apply(form: Form, value: Value, origin: Origin) -> Value:
    """The long form of a value. It keeps its place."""
    if value.data is None:
        return value
    result = form(value, origin)
    result = result if isinstance(result, Value) else wrap(result, value.range)
    return type(result)(result.data, value.range, result.keys)


def text(value: Value, _: Origin | None = None) -> str:
    """A string; numbers and booleans as Compose prints them."""
    data = value.data
    if isinstance(data, dict | list) or data is None:
        refuse(value, f"expected a string, found {value.kind}")
    if isinstance(data, float) and data.is_integer() and abs(data) < 1e21:
        return str(int(data))
    return str(data).lower() if isinstance(data, bool) else str(data)


def flag(value: Value, _: Origin | None = None) -> bool:
    """A boolean, which a variable may have provided."""
    found = _TRUTH.get(text(value).lower())
    return refuse(value, "expected true or false") if found is None else found


def number(value: Value, _: Origin | None = None) -> float:
    """A number that is not negative."""
    word = text(value)
    return (
        float(word)
        if re.fullmatch(r"[0-9]{1,9}(\.[0-9]*)?|\.[0-9]+", word)
        else refuse(value, "expected a number")
    )


def integer(value: Value, _: Origin | None = None) -> int:
    """A whole number."""
    word = text(value)
    return int(word) if re.fullmatch(r"-?[0-9]{1,18}", word) else refuse(value, "expected a whole number")


def mode(value: Value, _: Origin | None = None) -> int:
    """Permissions; in a string they are octal."""
    is_octal = isinstance(value.data, str) and re.fullmatch(r"[0-7]{1,5}", value.data)
    return int(value.data, 8) if is_octal else integer(value)


def size(value: Value, _: Origin | None = None) -> int:
    """Bytes."""
    count = bytes_of(text(value))
    return refuse(value, "expected a size such as 512m") if count is None else count


def duration(value: Value, _: Origin | None = None) -> int:
    """Nanoseconds."""
    try:
        return parse_duration(text(value))
    except ValueError:
        refuse(value, "expected a duration such as 1m30s")


def path(value: Value, origin: Origin) -> str:
    """A path on the machine of the command."""
    written = text(value)
    if written.startswith("~"):
        home = origin.home or refuse(value, "the variable HOME is not set, so ~ has no meaning")
        return os.path.normpath(f"{home}/{written[1:]}")
    return os.path.normpath(os.path.join(origin.folder, written))


def is_remote(context: str) -> bool:
    """Whether the context of a build is a URL, an image or a service, and not a path."""
    return bool(re.match(r"[a-z-]+://|git@|github\.com/|service:", context))


def context(value: Value, origin: Origin) -> str:
    """The context of a build."""
    return text(value) if is_remote(text(value)) else path(value, origin)


def anything(value: Value, _: Origin | None = None) -> Value:
    """A value that is not used."""
    return value


def private_text(value: Value, _: Origin | None = None) -> str:
    """Like `text`, but a `Private` one stays that."""
    return value.data if isinstance(value.data, Private) else text(value)


def words(value: Value, _: Origin | None = None) -> list[str] | Private:
    """A command line. One with variables stays whole, because the cluster may have other values for them."""
    if isinstance(value.data, list):
        return [private_text(each) for each in value.data]
    try:
        found = split_words(text(value))
    except InvalidInput as failure:
        refuse(value, failure.message)
    return value.data if isinstance(value.data, Private) else found


def each_of(form: Form, *, or_one: bool = False) -> Form:
    """A list. An entry may stand for several, which its form returns as a tuple."""

    def read(value: Value, origin: Origin) -> Value:
        if not isinstance(value.data, list) and not or_one:
            refuse(value, f"expected a list, found {value.kind}")
        entries = []
        for entry in value.data if isinstance(value.data, list) else [value]:
            result = form(entry, origin)
            for each in result if isinstance(result, tuple) else (result,):
                entries.append(each if isinstance(each, Value) else wrap(each, entry.range))
        return Value(entries, value.range)

    return read


def named(form: Form, short: Callable[[str], tuple[str, Any]] | None = None) -> Form:
    """A mapping of names. `short`: the name and the value of a string, if a list of strings may replace the mapping."""

    def read(value: Value, origin: Origin) -> Value:
        if isinstance(value.data, list) and short is not None:
            pairs = [(*short(text(each)), each.range) for each in value.data]
            data = {name: wrap(inner, place) for name, inner, place in pairs}
            value = Listed(data, value.range, {name: place for name, _, place in pairs})
        if not isinstance(value.data, dict):
            refuse(value, f"expected a mapping, found {value.kind}")
        return type(value)(_all(value, dict.fromkeys(value.data, form), origin), value.range, value.keys)

    return read


def keyed(forms: dict[str, Form], short: Form | None = None) -> Form:
    """A mapping with known keys. `short`: the form of anything else."""

    def read(value: Value, origin: Origin) -> Any:
        if not isinstance(value.data, dict):
            return short(value, origin) if short else refuse(value, f"expected a mapping, found {value.kind}")
        return Value(_all(value, forms, origin), value.range, value.keys)

    return read


def _all(value: Value, forms: dict[str, Form], origin: Origin) -> dict[str, Value]:
    """Reports all errors together."""
    result, found = {}, list[Diagnostic]()
    for key, inner in value.data.items():
        if key in forms:
            try:
                result[key] = apply(forms[key], inner, origin)
            except DiagnosticError as failure:
                found += failure.diagnostics
        elif not key.startswith("x-"):
            place = value.keys.get(key, inner.range)
            listed = f"the keys are {', '.join(sorted(forms))}" if len(forms) <= _LISTED_KEYS_MAX else ""
            found.append(
                error(f'there is no key "{key}" here', place, suggestion=nearest(key, forms) or listed)
            )
    if found:
        raise DiagnosticError(*found)
    return result


def forms(form: Form, names: str) -> dict[str, Form]:
    """The same form for several keys."""
    return dict.fromkeys(names.split(), form)


def assignment(word: str) -> tuple[str, str | None]:
    """`NAME=VALUE`; without the sign, the value is None."""
    name, sign, value = word.partition("=")
    return name, value if sign else None


def private_pairs(value: Value, origin: Origin) -> Value:
    """A mapping, or a list of assignments, in which a `Private` text stays one."""
    pairs: Value = named(private_text, assignment)(value, origin)
    written = (
        {assignment(text(entry))[0]: entry.data for entry in value.data}
        if isinstance(value.data, list)
        else {}
    )
    for name, whole in written.items():
        pair = pairs.data[name]
        if pair.data is not None and isinstance(whole, Private):
            recipe_name, recipe = assignment(whole.recipe or "")
            pair.data = Private(pair.data, recipe if recipe_name == name else None, whole.inputs)
    return pairs


def numbers(value: Value, span: str) -> range:
    """The ports of `80` or `8000-8010`."""
    low, _, high = span.partition("-")
    found = range(int(low), int(high or low) + 1) if re.fullmatch(_RANGE, span) else range(0)
    if not found or found[-1] > 65535:
        refuse(value, "expected a port up to 65535, or a range of such ports")
    if len(found) > PORTS_MAX:
        refuse(value, f"a range can have at most {PORTS_MAX} ports", "narrow it, or use `network_mode: host`")
    return found


def ports(value: Value, _: Origin) -> tuple[dict[str, Any], ...]:
    """`[[IP:]PUBLISHED:]TARGET[/PROTOCOL]`."""
    found = _PORT.fullmatch(text(value)) or refuse(
        value, 'expected ports such as "8080:80" or "127.0.0.1:53:53/udp"'
    )
    address, outer, inner, protocol = found.groups("")
    targets = numbers(value, inner)
    published = (
        [str(each) for each in numbers(value, outer)]
        if outer and len(targets) > 1
        else [outer] * len(targets)
    )
    if len(published) != len(targets):
        refuse(value, "the two ranges of ports have different lengths")
    rest = {"protocol": protocol.lower() or "tcp", "host_ip": address.strip("[]")}
    return tuple({"target": to, "published": at, **rest} for at, to in zip(published, targets, strict=True))


def mount(value: Value, _: Origin) -> dict[str, Any]:
    """`[SOURCE:]TARGET[:OPTIONS]`."""
    parts = text(value).split(":")
    if len(parts) > 3 or not all(parts):
        refuse(value, "expected SOURCE:TARGET, or SOURCE:TARGET:OPTIONS")
    source, target, options = ["", *parts, ""] if len(parts) == 1 else [*parts, ""][:3]
    result: dict[str, Any] = {"type": "bind" if source[:1] in (".", "/", "~") else "volume", "source": source}
    flags = options.split(",")
    result |= {"target": target, "read_only": "ro" in flags, "volume": {"nocopy": "nocopy" in flags}}
    propagation = next((each for each in flags if each.endswith(("shared", "slave", "private"))), "")
    selinux = next((each for each in flags if each in ("z", "Z")), "")
    return result | {"bind": {"propagation": propagation, "selinux": selinux}}


def hosts(value: Value, origin: Origin) -> list[str]:
    """`NAME=ADDRESS` for each entry of `extra_hosts`."""
    if isinstance(value.data, dict):
        listed = each_of(text, or_one=True)
        return [
            f"{name}={each}" for name, inner in value.data.items() for each in listed(inner, origin).plain()
        ]
    return [
        each if "=" in each else each.replace(":", "=", 1) for each in each_of(text)(value, origin).plain()
    ]
