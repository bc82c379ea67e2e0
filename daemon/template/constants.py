"""The values of strings, characters and numbers as they are written in actions."""

import re

from daemon.template.faults import TemplateFault
from daemon.template.lexer import Token

_PLAIN = {"a": 7, "b": 8, "f": 12, "n": 10, "r": 13, "t": 9, "v": 11, "\\": 92, "'": 39, '"': 34}
_ESCAPE = re.compile(
    r"\\(?:(?P<plain>[abfnrtv\\'\"])|(?P<octal>[0-3][0-7]{2})|x(?P<byte>[0-9a-fA-F]{2})"
    r"|u(?P<short>[0-9a-fA-F]{4})|U(?P<long>[0-9a-fA-F]{8})|(?P<wrong>.?))",
    re.DOTALL,
)
_HALVES = re.compile("[\ud800-\udc7f\udd00-\udfff]")
_INT_MAX = 2**63 - 1


def text_of(data: bytes) -> str:
    """Bytes as text. Bytes that are no UTF-8 stay what they are."""
    return data.decode("utf-8", "surrogateescape")


def bytes_of(text: str) -> bytes:
    """The reverse of `text_of`. Halves of characters, which JSON may hold, become the sign for a wrong character."""
    return _HALVES.sub("\ufffd", text).encode("utf-8", "surrogateescape")


def string(token: Token) -> str:
    """The value of a string."""
    inside = token.text[1:-1]
    if token.sort == "raw" or "\\" not in inside:
        return inside

    def replace(found: re.Match[str]) -> str:
        sort, value = found.lastgroup, found.group(found.lastgroup or 0)
        if sort == "plain" and value != "'":
            return chr(_PLAIN[value])
        if sort in ("octal", "byte"):
            # a byte, which may be a part of a character
            return chr(0xDC00 + int(value, 8 if sort == "octal" else 16))
        number = int(value, 16) if sort in ("short", "long") else -1
        if not 0 <= number <= 0x10FFFF or 0xD800 <= number < 0xE000:
            raise TemplateFault(
                "syntax", f"a string cannot contain {found.group()}", token.at + 1 + found.start()
            )
        return chr(number)

    text = _ESCAPE.sub(replace, inside)
    # bytes below 128 are characters; the others may form characters together
    return text_of(b"".join(_bytes(char) for char in text))


def _bytes(char: str) -> bytes:
    return bytes([ord(char) - 0xDC00]) if "\udc00" <= char <= "\udcff" else char.encode()


def character(token: Token) -> int:
    """The number of the character in '...'."""
    inside = token.text[1:-1]
    found = _ESCAPE.fullmatch(inside)
    if len(inside) == 1 and found is None:
        return ord(inside)
    if found is not None and found.lastgroup == "plain" and inside != '\\"':
        return _PLAIN[found.group("plain")]
    if found is not None and found.lastgroup not in ("wrong", "plain"):
        return int(inside.lstrip("\\xuU"), 8 if found.lastgroup == "octal" else 16)
    raise TemplateFault(
        "syntax", f"{token.text} is not one character: put strings in double quotes", token.at
    )


def number(token: Token) -> int | float | complex:
    """The value of a number: whole, unless it has a point, an exponent or an `i`."""
    text = token.text.lower()
    try:
        if text.endswith("i") and not text.startswith(("0x", "-0x", "+0x")):
            return complex(0, float(text[:-1]))
        digits = text.lstrip("+-")
        if digits.startswith("0x") and set(digits) & set(".p"):
            return float.fromhex(text.replace("_", ""))
        if digits.startswith(("0x", "0b", "0o")):
            value = int(text, 0)
        elif set(digits) & set(".e"):
            return float(text)
        else:
            value = int(text, 8 if digits.startswith("0") and len(digits) > 1 else 10)
    except ValueError, OverflowError:
        raise TemplateFault("syntax", f"{token.text} is not a number", token.at) from None
    if not -_INT_MAX - 1 <= value <= _INT_MAX:
        raise TemplateFault("syntax", f"{token.text} is too large", token.at)
    return value
