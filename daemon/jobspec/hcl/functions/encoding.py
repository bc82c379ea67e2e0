"""Encodings, hashes and identifiers. Only `bcrypt` and `uuidv4` return another result with each call."""

import base64
import binascii
import csv
import hashlib
import io
import json
import re
import urllib.parse
import uuid
from functools import cache
from typing import Any

lazy import bcrypt as library
lazy import yaml
lazy from yaml import SafeLoader

from daemon.jobspec.hcl.convert import to_text
from daemon.jobspec.hcl.functions.registry import function

#: the most values in a decoded document; each use of an alias counts.
_NODES_MAX = 100_000
_DEPTH_MAX = 60


@function("base64encode", "string")
def base64encode(text: str) -> str:
    """The string as base64 of its UTF-8 bytes."""
    return base64.b64encode(text.encode()).decode()


@function("base64decode", "string")
def base64decode(text: str) -> str:
    """The string decoded from base64."""
    try:
        return base64.b64decode(text, validate=True).decode()
    except binascii.Error, UnicodeDecodeError:
        raise ValueError("this is not base64 of UTF-8 text") from None


@function("csvdecode", "string")
def csvdecode(text: str) -> list[dict[str, str]]:
    """A list of objects. The first line has their keys."""
    rows = [row for row in csv.reader(io.StringIO(text), strict=True) if row]
    if not rows:
        raise ValueError("the first line with the column names is missing")
    head, *rest = rows
    if len(set(head)) != len(head):
        raise ValueError("two columns have the same name")
    for number, row in enumerate(rest, 2):
        if len(row) != len(head):
            raise ValueError(f"row {number} has {len(row)} values for {len(head)} columns")
    return [dict(zip(head, row, strict=True)) for row in rest]


@function("jsonencode", "any")
def jsonencode(value: Any) -> str:
    """Compact JSON with sorted keys."""
    return json.dumps(value, separators=(",", ":"), sort_keys=True, ensure_ascii=False)


@function("jsondecode", "string")
def jsondecode(text: str) -> Any:
    """The value of a JSON text."""
    try:
        return _plain(json.loads(text))
    except json.JSONDecodeError as failure:
        raise ValueError(f"not JSON: {failure}") from None


@function("yamlencode", "any")
def yamlencode(value: Any) -> str:
    """YAML in block style with sorted keys."""
    return str(yaml.safe_dump(value, sort_keys=True, allow_unicode=True, default_flow_style=False))


@function("yamldecode", "string")
def yamldecode(text: str) -> Any:
    """The value of a YAML document."""
    try:
        return _plain(yaml.load(text, _loader()))  # noqa: S506 - made from the safe one
    except yaml.YAMLError as failure:
        raise ValueError(f"not YAML: {' '.join(str(failure).split())}") from None


@cache
def _loader() -> type[SafeLoader]:
    """A loader that reads plain words as in YAML 1.2. In YAML 1.1, `22:22` is a number, `no` is false, and dates are
    not strings."""

    class Loader(yaml.SafeLoader):
        yaml_implicit_resolvers = {}

    for tag, pattern, first in (
        ("bool", r"true|True|TRUE|false|False|FALSE", "tTfF"),
        ("int", r"[-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]+", "-+0123456789"),
        ("float", r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?", "-+.0123456789"),
        ("null", r"~|null|Null|NULL|", ["~", "n", "N", ""]),
        ("merge", r"<<", "<"),
    ):
        Loader.add_implicit_resolver(f"tag:yaml.org,2002:{tag}", re.compile(f"(?:{pattern})\\Z"), list(first))
    return Loader


def _plain(value: Any) -> Any:
    budget = [_NODES_MAX]

    def walk(each: Any, depth: int) -> Any:
        budget[0] -= 1
        if budget[0] < 0 or depth > _DEPTH_MAX:
            raise ValueError("the document is too large")
        if isinstance(each, dict):
            return {str(_scalar(key)): walk(inner, depth + 1) for key, inner in each.items()}
        if isinstance(each, list | tuple | set):
            return [walk(inner, depth + 1) for inner in each]
        return _scalar(each)

    return walk(value, 0)


def _scalar(value: Any) -> Any:
    if value is None or isinstance(value, bool | int | float | str):
        return value
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    return str(value)


@function("urlencode", "string")
def urlencode(text: str) -> str:
    """The string encoded for a query string."""
    return urllib.parse.quote_plus(text)


@function("md5", "string")
def md5(text: str) -> str:
    """MD5 hash in hex; not secure."""
    return hashlib.md5(text.encode(), usedforsecurity=False).hexdigest()


@function("sha1", "string")
def sha1(text: str) -> str:
    """SHA-1 hash in hex; not secure."""
    return hashlib.sha1(text.encode(), usedforsecurity=False).hexdigest()


@function("sha256", "string")
def sha256(text: str) -> str:
    """SHA-256 hash in hex."""
    return hashlib.sha256(text.encode()).hexdigest()


@function("sha512", "string")
def sha512(text: str) -> str:
    """SHA-512 hash in hex."""
    return hashlib.sha512(text.encode()).hexdigest()


@function("bcrypt", "string", "int", least=1)
def bcrypt(text: str, cost: int = 10) -> str:
    """Bcrypt hash of a password."""
    if not 4 <= cost <= 14:
        raise ValueError("the cost must be between 4 and 14")
    return library.hashpw(text.encode()[:72], library.gensalt(cost)).decode()


@function("uuidv4")
def uuidv4() -> str:
    """A random UUID."""
    return str(uuid.uuid4())


_NAMESPACES = {
    "dns": uuid.NAMESPACE_DNS,
    "url": uuid.NAMESPACE_URL,
    "oid": uuid.NAMESPACE_OID,
    "x500": uuid.NAMESPACE_X500,
}


@function("uuidv5", "string", "string")
def uuidv5(namespace: str, name: str) -> str:
    """The UUID of a name in a namespace: dns, url, oid, x500 or a UUID."""
    try:
        space = _NAMESPACES.get(namespace) or uuid.UUID(namespace)
    except ValueError:
        raise ValueError(f"{to_text(namespace)!r} is not a namespace: dns, url, oid, x500 or an id") from None
    return str(uuid.uuid5(space, name))
