"""Base classes of all structs that are sent or stored, and the translation of field names between Python and the wire.

Theory: Python fields are snake_case, with units last. On the wire (RPC, log, JSON) they have Nomad's names: `memory_mb`
is `MemoryMB`, `kill_timeout_ns` is `KillTimeout` (durations are integer nanoseconds there), `create_time_ns` is
`CreateTime`. Rows are frozen and replaced, never mutated: `msgspec.structs.replace`.

A field that has its default value is not sent and not stored. Most fields have it, and field names are most of the
bytes written. So a default must never change: if you need another default, add a new field. Output for people has every
field (`to_plain`).
Pure.
"""

from functools import cache
from typing import Any

import msgspec

from daemon.model.errors import InvalidInput

NS_PER_S = 1_000_000_000

#: words that are not just capitalised on the wire.
_ACRONYMS = {
    "acl": "ACL",
    "id": "ID",
    "ids": "IDs",
    "mb": "MB",
    "cpu": "CPU",
    "ttl": "TTL",
    "ip": "IP",
    "ipv6": "IPv6",
    "dns": "DNS",
    "mtu": "MTU",
    "nat": "NAT",
    "mbits": "MBits",
    "cidr": "CIDR",
    "iops": "IOPS",
    "tg": "TG",
    "http": "HTTP",
    "grpc": "GRPC",
    "fs": "FS",
    "tls": "TLS",
    "numa": "NUMA",
    "cni": "CNI",
    "csi": "CSI",
    "selinux": "SELinux",
    "ui": "UI",
    "os": "OS",
    "uid": "UID",
    "gid": "GID",
    "url": "URL",
    "dc": "DC",
    "oom": "OOM",
    "rss": "RSS",
    "jwt": "JWT",
    "jwks": "JWKS",
    "oidc": "OIDC",
    "pkce": "PKCE",
    "uri": "URI",
    "uris": "URIs",
}


# cached: most structs inherit fields or have fields of the same name, and each struct asks for all its names
@cache
def wire_name(field: str) -> str:
    """The name of a Python field on the wire: PascalCase with Nomad's acronyms. A trailing `_ns` is dropped."""
    field = field.rstrip("_")
    words = field.removesuffix("_ns").split("_")
    return "".join(_ACRONYMS.get(word, word.capitalize()) for word in words)


class Wire(msgspec.Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True, rename=wire_name):
    """A struct of the wire and the state: frozen. Decoding ignores unknown fields."""


class Strict(Wire, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A struct of the log and of snapshots. An unknown field comes from a newer version, and decoding refuses it."""


_encoder = msgspec.msgpack.Encoder()
_decoders: dict[Any, msgspec.msgpack.Decoder[Any]] = {}


def encode(value: Any) -> bytes:
    """Msgpack bytes of a struct."""
    return _encoder.encode(value)


def decode[T](data: bytes | memoryview, type_: type[T]) -> T:
    """Read msgpack bytes as `type_`.

    Raises: InvalidInput, naming the type and what is wrong.
    """
    decoder = _decoders.get(type_)
    if decoder is None:
        decoder = _decoders[type_] = msgspec.msgpack.Decoder(type_)
    try:
        return decoder.decode(data)  # type: ignore[no-any-return]
    except (msgspec.DecodeError, ValueError, TypeError, RecursionError) as error:
        # msgspec has no errors of its own for invalid UTF-8, for maps with lists as keys, and for endless nesting
        name = getattr(type_, "__name__", str(type_))
        raise InvalidInput(f"cannot read a {name}: {error}") from error


_SCALARS = frozenset({str, int, bool, float, type(None)})


def to_plain(value: Any) -> Any:
    """Dicts, lists and scalars with the names of the wire and with every field, for people and their programs."""
    if isinstance(value, msgspec.Struct):
        kind = value.__struct_config__
        found: dict[str, Any] = {str(kind.tag_field): kind.tag} if kind.tag is not None else {}
        for name, field in zip(value.__struct_encode_fields__, value.__struct_fields__, strict=True):
            inner = getattr(value, field)
            # most values are strings and numbers: a call for each would take half of the time
            found[name] = inner if type(inner) in _SCALARS else to_plain(inner)
        return found
    if isinstance(value, dict):
        return {key: to_plain(each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [to_plain(each) for each in value]
    return value


def to_json(value: Any, *, indent: int = 0) -> bytes:
    """JSON with the names of the wire and with every field, for people and their programs."""
    data = msgspec.json.encode(to_plain(value))
    return msgspec.json.format(data, indent=indent) if indent else data
