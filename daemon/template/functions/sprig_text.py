"""Functions about texts from the library sprig. In templates their names begin with `sprig_`."""

import base64
import binascii
import hashlib
import posixpath
import re
import textwrap
import zlib
from typing import Any

from daemon.template.budget import bounded
from daemon.template.calls import Functions
from daemon.template.constants import bytes_of, text_of
from daemon.template.functions import regex
from daemon.template.functions.text import (
    base64_encode,
    lower,
    regex_match,
    replace_all,
    sha256_hex,
    title,
    trim,
    trim_prefix,
    trim_space,
    trim_suffix,
    upper,
)
from daemon.template.show import plain, quoted
from daemon.template.values import Strings, Texts

#: matches classes of characters. Digits end the word before them, unless lower case follows: then they begin one.
_WORD = re.compile(r"(?:U+(?!L)|U?L+|O+)(?:D+(?![DL]))?|D[DL]*|.")


def quote(*values: Any) -> str:
    return " ".join(quoted(plain(value)) for value in values if value is not None)


def squote(*values: Any) -> str:
    return " ".join(f"'{plain(value)}'" for value in values if value is not None)


def cat(*values: Any) -> str:
    return " ".join(plain(value) for value in values if value is not None)


def untitle(text: str) -> str:
    return re.sub(r"\w+", lambda found: lower(found[0][0]) + found[0][1:], text)


def swapcase(text: str) -> str:
    return text.swapcase()


def trunc(count: int, text: str) -> str:
    return text[:count] if count >= 0 else text[count:]


def substr(start: int, end: int, text: str) -> str:
    return text[max(start, 0) : end if 0 <= end <= len(text) else len(text)]


def abbrev(width: int, text: str) -> str:
    return text if width < 4 or len(text) <= width else text[: width - 3] + "..."


def abbrevboth(start: int, width: int, text: str) -> str:
    """About `width` characters from `start` on, with dots where text is left out."""
    if width < (7 if start > 0 else 4) or len(text) <= width:
        return text
    start = min(start, len(text) - (width - 3))
    if start <= 4:
        return abbrev(width, text)
    return "..." + abbrev(width - 3, text[start:])


def hello() -> str:
    return "Hello!"


def repeat(count: int, text: str) -> str:
    bounded(count * len(text))
    return text * count


def nospace(text: str) -> str:
    return "".join(text.split())


def initials(text: str) -> str:
    return "".join(word[0] for word in text.split())


def _class_of(char: str) -> str:
    """Upper case, lower case, another letter, digit, separator or punctuation."""
    if char.isalpha():
        return "U" if char.isupper() else "L" if char.islower() else "O"
    return "D" if char.isdigit() else "S" if char in "-_" or char.isspace() else "P"


def _joined(text: str, separator: str) -> str:
    pieces, follows_word = [], False
    for found in _WORD.finditer("".join(map(_class_of, text))):
        is_word = found[0] not in "SP"
        piece = separator if found[0] == "S" else text[found.start() : found.end()].lower()
        pieces.append(separator + piece if is_word and follows_word else piece)
        follows_word = is_word
    return "".join(pieces)


def snakecase(text: str) -> str:
    return _joined(text, "_")


def kebabcase(text: str) -> str:
    return _joined(text, "-")


def camelcase(text: str) -> str:
    words = re.split(r"[_\s-]+", text)
    return "".join(re.sub(r"^(?:[A-Z]+|.)", lambda start: start[0].capitalize(), word) for word in words)


def wrap(width: int, text: str) -> str:
    return wrap_with(width, "\n", text)


def wrap_with(width: int, between: str, text: str) -> str:
    lines = textwrap.wrap(text, max(width, 1), break_long_words=False, break_on_hyphens=False)
    bounded(len(text) + len(between) * len(lines))
    return between.join(lines)


def contains(wanted: str, text: str) -> bool:
    return wanted in text


def has_prefix(prefix: str, text: str) -> bool:
    return text.startswith(prefix)


def has_suffix(suffix: str, text: str) -> bool:
    return text.endswith(suffix)


def indent(spaces: int, text: str) -> str:
    """Empty lines too."""
    bounded(len(text) + spaces * (text.count("\n") + 1))
    pad = " " * spaces
    return pad + text.replace("\n", "\n" + pad)


def nindent(spaces: int, text: str) -> str:
    return "\n" + indent(spaces, text)


def plural(one: str, many: str, count: int) -> str:
    return one if count == 1 else many


def split(separator: str, text: str) -> Texts:
    return Texts({f"_{at}": part for at, part in enumerate(_parts(separator, text, -1))})


def splitn(separator: str, count: int, text: str) -> Texts:
    return Texts({f"_{at}": part for at, part in enumerate(_parts(separator, text, count - 1))})


def split_list(separator: str, text: str) -> Strings:
    return Strings(_parts(separator, text, -1))


def _parts(separator: str, text: str, most: int) -> list[str]:
    return text.split(separator, most) if separator else list(text)


def sha1sum(text: str) -> str:
    return hashlib.sha1(bytes_of(text), usedforsecurity=False).hexdigest()


def sha512sum(text: str) -> str:
    return hashlib.sha512(bytes_of(text)).hexdigest()


def adler32sum(text: str) -> str:
    return str(zlib.adler32(bytes_of(text)))


def b64dec(text: str) -> str:
    """What is wrong becomes the text."""
    data = bytes_of(text)
    good = re.match(rb"[A-Za-z0-9+/\r\n]*", data)
    try:
        return text_of(base64.b64decode(data.replace(b"\n", b"").replace(b"\r", b""), validate=True))
    except binascii.Error:
        return f"illegal base64 data at input byte {good.end() if good is not None else 0}"


def b32enc(text: str) -> str:
    return base64.b32encode(bytes_of(text)).decode()


def b32dec(text: str) -> str:
    return text_of(base64.b32decode(bytes_of(text)))


def clean(path: str) -> str:
    found = posixpath.normpath(path) if path else "."
    return found[1:] if found.startswith("//") else found


def base(path: str) -> str:
    return posixpath.basename(clean(path)) or "/"


def dir_(path: str) -> str:
    return clean(posixpath.dirname(path))


def ext(path: str) -> str:
    name = path.rpartition("/")[2]
    return name[name.rfind(".") :] if "." in name else ""


def is_abs(path: str) -> bool:
    return path.startswith("/")


def regex_find(pattern: str, text: str) -> str:
    found = regex.compiled(pattern).search(text)
    return found.group() if found is not None else ""


def regex_find_all(pattern: str, text: str, count: int) -> Strings:
    found = Strings(each.group() for each in regex.matches(pattern, text))
    return found if count < 0 else Strings(found[:count])


def regex_replace_all(pattern: str, text: str, new: str) -> str:
    return regex.replace(pattern, new, text)


def regex_replace_all_literal(pattern: str, text: str, new: str) -> str:
    return regex.replace(pattern, new, text, literal=True)


def regex_split(pattern: str, text: str, count: int) -> Strings:
    found, end = Strings(), 0
    for each in regex.matches(pattern, text) if count else ():
        if len(found) == count - 1:
            break
        found.append(text[end : each.start()])
        end = each.end()
    return Strings([*found, text[end:]]) if count else found


def regex_quote_meta(text: str) -> str:
    return re.sub(r"([\\.+*?()|\[\]{}^$])", r"\\\1", text)


FUNCTIONS: Functions = {
    "quote": quote, "squote": squote, "cat": cat, "upper": upper, "lower": lower, "title": title,
    "untitle": untitle, "swapcase": swapcase, "trunc": trunc, "substr": substr, "abbrev": abbrev,
    "repeat": repeat, "trim": trim_space, "trimAll": trim, "trimall": trim, "trimPrefix": trim_prefix,
    "trimSuffix": trim_suffix, "nospace": nospace, "initials": initials, "snakecase": snakecase,
    "kebabcase": kebabcase, "camelcase": camelcase, "wrap": wrap, "wrapWith": wrap_with, "contains": contains,
    "hasPrefix": has_prefix, "hasSuffix": has_suffix, "replace": replace_all, "indent": indent,
    "nindent": nindent, "plural": plural, "split": split, "splitn": splitn, "splitList": split_list,
    "sha1sum": sha1sum, "sha256sum": sha256_hex, "sha512sum": sha512sum, "adler32sum": adler32sum,
    "b64enc": base64_encode, "b64dec": b64dec, "b32enc": b32enc, "b32dec": b32dec, "base": base, "dir": dir_,
    "ext": ext, "clean": clean, "isAbs": is_abs, "osBase": base, "osDir": dir_, "osExt": ext, "osClean": clean,
    "osIsAbs": is_abs, "regexMatch": regex_match, "regexFind": regex_find, "regexFindAll": regex_find_all,
    "regexReplaceAll": regex_replace_all, "regexReplaceAllLiteral": regex_replace_all_literal,
    "regexSplit": regex_split, "regexQuoteMeta": regex_quote_meta, "abbrevboth": abbrevboth, "hello": hello,
}  # fmt: skip
