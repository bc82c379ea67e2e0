"""How values become text: what an action prints, and the verbs of printf."""

import math
import re
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any, NamedTuple

from daemon.template.budget import ITEM, bounded, weight
from daemon.template.constants import bytes_of
from daemon.template.faults import TemplateFault
from daemon.template.values import NOTHING, Loop, Object, in_order, is_integer, type_name

#: as Go has it; more is no width, but an error in the text.
_WIDTH_MAX = 1_000_000
_VERB = re.compile(
    r"%(?P<flags>[-+# 0]*)(?:\[(?P<width_at>\d+)\](?=\*))?(?P<width>\*|\d+)?"
    r"(?:\.(?:\[(?P<precision_at>\d+)\](?=\*))?(?P<precision>\*|\d*))?(?:\[(?P<at>\d+)\])?(?P<verb>.?)",
    re.DOTALL,
)
_ESCAPES = {7: "\\a", 8: "\\b", 12: "\\f", 10: "\\n", 13: "\\r", 9: "\\t", 11: "\\v", 92: "\\\\"}


class _How(NamedTuple):
    """Flags, width and precision of a verb."""

    flags: str = ""
    width: int = 0
    precision: int | None = None
    names_fields: bool = False


_PLAIN = _How()


def shown(value: Any) -> str:
    """What an action prints."""
    if type(value) is str:
        return value
    return "<no value>" if value is None or value is NOTHING else plain(value)


def plain(value: Any) -> str:
    """As `%v`."""
    return _one(value, "v", _PLAIN)


def several(values: tuple[Any, ...]) -> str:
    """As `print`: a space stands only between two values of which neither is a string."""
    text = ""
    for at, value in enumerate(values):
        if at and not isinstance(value, str) and not isinstance(values[at - 1], str):
            text += " "
        text += plain(value)
    return text


def formatted(form: str, values: tuple[Any, ...], with_types: Callable[[Any], str] | None = None) -> str:
    """As `printf`. `with_types`: another way to write `%#v`."""
    pieces: list[str] = []
    end = taken = length = 0
    jumps = False
    for found in _VERB.finditer(form):
        pieces.append(form[end : found.start()])
        end = found.end()
        verb = found["verb"]
        if not verb:
            pieces.append("%!(NOVERB)")
            break
        if found["width"] or found["precision"]:
            taken, how = _sizes(found, values, taken)
        else:
            how = _How(found["flags"], 0, None if found["precision"] is None else 0)
        if found["at"]:
            taken, jumps = int(found["at"]) - 1, True
        if verb == "%":
            pieces.append("%")
        elif not 0 <= taken < len(values):
            pieces.append(f"%!{verb}({'BADINDEX' if found['at'] else 'MISSING'})")
        else:
            value = values[taken]
            size = weight(value)
            # each item of a list gets the width
            items = 1 if isinstance(value, str) else 1 + size // ITEM
            length += size + items * (how.width + (how.precision or 0))
            bounded(length)
            if verb == "v":
                # here + asks for the names of fields, and not for a sign
                how = how._replace(flags=how.flags.replace("+", ""), names_fields="+" in how.flags)
            is_typed = verb == "v" and "#" in how.flags
            pieces.append(with_types(value) if with_types and is_typed else _one(value, verb, how))
            taken += 1
    pieces.append(form[end:])
    if not jumps and taken < len(values):
        extra = ", ".join(
            "<nil>" if value is None else f"{type_name(value)}={plain(value)}" for value in values[taken:]
        )
        pieces.append(f"%!(EXTRA {extra})")
    return "".join(pieces)


def _sizes(found: re.Match[str], values: tuple[Any, ...], taken: int) -> tuple[int, _How]:
    """Width and precision, which may be values themselves. Returns the next value too."""
    sizes: list[int | None] = []
    for name in ("width", "precision"):
        given = found[name]
        if given == "*":
            at = int(found[f"{name}_at"]) - 1 if found[f"{name}_at"] else taken
            size = values[at] if 0 <= at < len(values) and is_integer(values[at]) else 0
            taken = at + 1
        else:
            size = None if given is None else int(given or 0)
        if size is not None and abs(size) > _WIDTH_MAX:
            raise TemplateFault("function", f"printf: a text of {size} characters is too long")
        sizes.append(size)
    width, precision = sizes[0] or 0, sizes[1]
    flags = found["flags"] + ("-" if width < 0 else "")
    return taken, _How(flags, abs(width), precision)


def _one(value: Any, verb: str, how: _How) -> str:
    if verb == "T":
        return _pad(type_name(value), how)
    if value is None or value is NOTHING:
        return _pad("<nil>", how) if verb == "v" else f"%!{verb}(<nil>)"
    if isinstance(value, Object) and value.text is not None and verb in "vsxXq" and "#" not in how.flags:
        value = value.text
    if isinstance(value, bool):
        text = ("true" if value else "false") if verb in "tv" else None
    elif isinstance(value, int):
        text = _integer(value, verb, how)
    elif isinstance(value, float):
        text = _float(value, verb, how)
    elif isinstance(value, str):
        text = _string(value, verb, how)
    elif isinstance(value, complex):
        text = f"({general(value.real)}{general(value.imag, sign='+')}i)"
    else:
        return _whole(value, verb, how)
    if text is None:
        return f"%!{verb}({type_name(value)}={_one(value, 'v', how)})"
    return _pad(text, how)


def _pad(text: str, how: _How) -> str:
    missing = how.width - len(text)
    if missing <= 0:
        return text
    if "-" in how.flags:
        return text + " " * missing
    if "0" not in how.flags:
        return " " * missing + text
    sign = text[0] if text[:1] in ("-", "+") and text[1:2].isdigit() else ""
    return sign + "0" * missing + text[len(sign) :]


def _integer(value: int, verb: str, how: _How) -> str | None:
    if verb in "cqU":
        char = chr(value) if 0 <= value <= 0x10FFFF else "\ufffd"
        return {"c": char, "q": "'" + _escaped(char, "'", how.flags) + "'", "U": f"U+{value:04X}"}[verb]
    base = {"v": "d", "d": "d", "b": "b", "o": "o", "O": "o", "x": "x", "X": "X"}.get(verb)
    if base is None:
        return None
    digits = format(abs(value), base)
    if how.precision is not None:
        digits = digits.rjust(how.precision, "0")
    prefix = {"O": "0o", "x": "0x", "X": "0X", "o": "0", "b": "0b"}.get(verb, "")
    sign = "-" if value < 0 else "+" if "+" in how.flags else " " if " " in how.flags else ""
    return sign + (prefix if "#" in how.flags or verb == "O" else "") + digits


def general(value: float, *, sign: str = "", plain_from: int = -4, plain_to: int = 6) -> str:
    """The fewest digits that are this number; with an exponent if that is not in the range."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"
    minus, digits, shift = Decimal(repr(value)).as_tuple()
    text = "".join(map(str, digits))
    assert isinstance(shift, int)
    point = len(text) + shift
    text = text.rstrip("0") or "0"
    mark = "-" if minus else sign
    if text == "0":
        return mark + "0"
    if not plain_from <= point - 1 < plain_to:
        rest = "." + text[1:] if len(text) > 1 else ""
        return f"{mark}{text[0]}{rest}e{point - 1:+03d}"
    if point <= 0:
        return f"{mark}0.{'0' * -point}{text}"
    return mark + text.ljust(point, "0")[:point] + ("." + text[point:] if len(text) > point else "")


def _float(value: float, verb: str, how: _How) -> str | None:
    if verb not in "veEfFgG":
        return None
    if (verb in "vgG" and how.precision is None) or not math.isfinite(value):
        text = general(value)
    else:
        text = f"%.{6 if how.precision is None else how.precision}{'g' if verb == 'v' else verb}" % value
    if verb in "EG":
        text = text.upper()
    if value >= 0 and not text.startswith("+"):
        text = ("+" if "+" in how.flags else " " if " " in how.flags else "") + text
    return text


def _string(value: str, verb: str, how: _How) -> str | None:
    if verb == "v" and "#" in how.flags:
        return quoted(value)
    if verb in "vsq" and how.precision is not None:
        value = value[: how.precision]
    if verb in "vs":
        return str(value)
    if verb == "q":
        raw = "#" in how.flags and "`" not in value and value.isprintable()
        return f"`{value}`" if raw else quoted(value, how.flags)
    if verb in "xX":
        text = bytes_of(value)[: how.precision].hex(*(" ",) if " " in how.flags and value else ())
        return text.upper() if verb == "X" else text
    return None


def quoted(text: str, flags: str = "") -> str:
    """In double quotes, as Go writes it. With the flag `+` in ASCII only."""
    return '"' + _escaped(text, '"', flags) + '"'


def _escaped(text: str, quote: str, flags: str) -> str:
    return "".join(_escape(char, quote, "+" in flags) for char in text)


def _escape(char: str, quote: str, is_ascii: bool) -> str:
    code = ord(char)
    if char == quote:
        return "\\" + char
    if code in _ESCAPES:
        return _ESCAPES[code]
    if char.isprintable() and (code < 128 or not is_ascii):
        return char
    if code < 128 or 0xDC80 <= code <= 0xDCFF:
        return f"\\x{code & 0xFF:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def _whole(value: Any, verb: str, how: _How) -> str:
    """A list, a map or an object."""
    is_source = verb == "v" and "#" in how.flags
    open_, close, between = (f"{type_name(value)}{{", "}", ", ") if is_source else ("[", "]", " ")
    if isinstance(value, list):
        return open_ + between.join(_one(each, verb, how) for each in value) + close
    if isinstance(value, Loop):
        return _pad("chan", how)
    if not is_source:
        open_, close = ("{", "}") if isinstance(value, Object) else ("map[", "]")
    return open_ + between.join(_pairs(value, verb, how, is_source)) + close


def _pairs(value: Any, verb: str, how: _How, is_source: bool) -> Iterator[str]:
    if isinstance(value, Object):
        for name, each in value.fields.items():
            yield (f"{name}:" if is_source or how.names_fields else "") + _one(each, verb, how)
        return
    for key in in_order(value):
        yield f"{_one(key, verb, how)}:{_one(value[key], verb, how)}"
