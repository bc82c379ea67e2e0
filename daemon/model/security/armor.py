"""A struct as one word that people copy between terminals: a prefix, then MessagePack and its CRC in Base64. Pure."""

import base64
import zlib
from contextlib import suppress

import msgspec

from daemon.model.errors import InvalidInput

CHARS_MAX = 32 * 1024


def armor(prefix: str, value: object) -> str:
    data = msgspec.msgpack.encode(value)
    return prefix + base64.urlsafe_b64encode(_checksum(data) + data, padded=False).decode()


def unarmor[T](prefix: str, text: str, kind: type[T], noun: str) -> T:
    """Ignores the command before the prefix, and white space. Raises: InvalidInput, which never quotes the text."""
    _, found, word = "".join(text.split()).partition(prefix)
    if not found or len(word) > CHARS_MAX:
        raise InvalidInput(f"this is no {noun}: expected one word that begins with {prefix}")
    with suppress(ValueError, RecursionError, msgspec.DecodeError):
        data = base64.b64decode(word, altchars=b"-_", validate=False, padded=False, ignorechars=b"")
        if data[:4] == _checksum(data[4:]):
            return msgspec.msgpack.decode(data[4:], type=kind)
    raise InvalidInput(f"the {noun} is incomplete or mistyped; copy it again")


def _checksum(data: bytes) -> bytes:
    return zlib.crc32(data).to_bytes(4, "big")
