"""Functions about texts and lists of texts."""

import base64
import hashlib
import hmac
import re
from collections.abc import Iterator
from typing import Any

from daemon.template.budget import Budget, bounded
from daemon.template.calls import Functions
from daemon.template.constants import bytes_of, text_of
from daemon.template.functions import regex
from daemon.template.values import Strings, Texts, identity


def _each(text: str, change: Any) -> str:
    """Change single characters, but not into several: the sharp s stays."""
    return "".join(new if len(new := change(char)) == 1 else char for char in text)


def lower(text: str) -> str:
    return _each(text, str.lower)


def upper(text: str) -> str:
    return _each(text, str.upper)


def title(text: str) -> str:
    return re.sub(r"\w[\w']*", lambda found: upper(found[0][0]) + found[0][1:], text)


def trim_space(text: str) -> str:
    return text.strip()


def trim(characters: str, text: str) -> str:
    return text.strip("".join(set(characters))) if characters else text


def trim_prefix(prefix: str, text: str) -> str:
    return text.removeprefix(prefix)


def trim_suffix(suffix: str, text: str) -> str:
    return text.removesuffix(suffix)


def replace_all(old: str, new: str, text: str) -> str:
    bounded((text.count(old) if len(new) > len(old) else 0) * len(new) + len(text))
    return text.replace(old, new)


def split(separator: str, text: str) -> Strings:
    text = text.strip()
    return Strings((text.split(separator) if separator else list(text)) if text else ())


def split_to_map(separator: str, between: str, text: str) -> Texts:
    parts = (part.partition(between) for part in split(separator, text) if between in part)
    return Texts({key: value for key, _, value in parts})


def join(separator: str, parts: Strings) -> str:
    bounded(sum(map(len, parts)) + len(separator) * len(parts))
    return separator.join(parts)


def regex_match(pattern: str, text: str) -> bool:
    return regex.compiled(pattern).search(text) is not None


def regex_replace_all(pattern: str, new: str, text: str) -> str:
    bounded((len(text) + 1) * len(new) if len(new) > 100 else 0)
    return regex.replace(pattern, new, text)


def indent(spaces: int, text: str) -> str:
    if spaces < 0:
        raise ValueError("the number of spaces cannot be negative")
    bounded(len(text) + spaces * (text.count("\n") + 1))
    return "".join(" " * spaces + line if line != "\n" else line for line in text.splitlines(keepends=True))


def in_(whole: Any, wanted: Any) -> bool:
    """Whether a text or a list holds something. An int is never equal to a float."""
    if isinstance(whole, str):
        return isinstance(wanted, str) and wanted in whole
    return isinstance(whole, list) and any(type(each) is type(wanted) and each == wanted for each in whole)


def contains(wanted: Any, whole: Any) -> bool:
    return in_(whole, wanted)


def _each_in(whole: Any, wanted: list[Any]) -> Iterator[bool]:
    if isinstance(whole, list):
        present = set(map(identity, whole))
        return (identity(each) in present for each in wanted)
    if isinstance(whole, str):
        Budget().spend(len(whole) * len(wanted))  # the text is searched once for each item
    return (in_(whole, each) for each in wanted)


def contains_all(wanted: list[Any], whole: Any) -> bool:
    return all(_each_in(whole, wanted))


def contains_any(wanted: list[Any], whole: Any) -> bool:
    return any(_each_in(whole, wanted))


def contains_none(wanted: list[Any], whole: Any) -> bool:
    return not contains_any(wanted, whole)


def contains_not_all(wanted: list[Any], whole: Any) -> bool:
    return not contains_all(wanted, whole)


def base64_encode(text: str) -> str:
    return base64.b64encode(bytes_of(text)).decode()


def base64_decode(text: str) -> str:
    return _decoded(text, b"+/")


def base64_url_encode(text: str) -> str:
    return base64.urlsafe_b64encode(bytes_of(text)).decode()


def base64_url_decode(text: str) -> str:
    return _decoded(text, b"-_")


def _decoded(text: str, signs: bytes) -> str:
    return text_of(base64.b64decode(bytes_of(text), altchars=signs, ignorechars=b"\r\n"))


def md5sum(text: str) -> str:
    return hashlib.md5(bytes_of(text), usedforsecurity=False).hexdigest()


def sha256_hex(text: str) -> str:
    return hashlib.sha256(bytes_of(text)).hexdigest()


def hmac_sha256_hex(message: str, key: str) -> str:
    return hmac.new(bytes_of(key), bytes_of(message), "sha256").hexdigest()


def parse_bool(text: str) -> bool:
    if text in ("", "0", "f", "F", "false", "False", "FALSE"):
        return False
    if text in ("1", "t", "T", "true", "True", "TRUE"):
        return True
    raise ValueError(f"{text!r} is neither true nor false")


FUNCTIONS: Functions = {
    "toLower": lower, "toUpper": upper, "toTitle": title, "trimSpace": trim_space, "trim": trim,
    "trimPrefix": trim_prefix, "trimSuffix": trim_suffix, "replaceAll": replace_all, "split": split,
    "splitToMap": split_to_map, "join": join, "regexMatch": regex_match, "regexReplaceAll": regex_replace_all,
    "indent": indent, "in": in_, "contains": contains, "containsAll": contains_all,
    "containsAny": contains_any, "containsNone": contains_none, "containsNotAll": contains_not_all,
    "base64Encode": base64_encode, "base64Decode": base64_decode, "base64URLEncode": base64_url_encode,
    "base64URLDecode": base64_url_decode, "md5sum": md5sum, "sha256Hex": sha256_hex,
    "hmacSHA256Hex": hmac_sha256_hex, "parseBool": parse_bool,
}  # fmt: skip
