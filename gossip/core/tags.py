"""Encodes tags for `alive` messages, and decodes them. Pure.

Theory: a marker byte, then a msgpack map from text to text, at most 512 bytes together. Any other data decodes to no
tags, so that metadata of another application cannot break the membership.
"""

from collections.abc import Mapping
from functools import lru_cache
from types import MappingProxyType

import msgspec

from gossip import limits
from gossip.errors import Refused, TooLarge

_MARK = b"\xff"
_decode = msgspec.msgpack.Decoder(dict[str, str]).decode
_FAILURES = (msgspec.MsgspecError, UnicodeError, RecursionError, ValueError, TypeError)
_NONE: Mapping[str, str] = MappingProxyType({})


def encode_tags(tags: Mapping[str, str]) -> bytes:
    """Encode the tags, sorted by key. Raises: TooLarge, or Refused when a key or value is no text."""
    if not tags:
        return b""
    try:
        body = msgspec.msgpack.encode(dict(sorted(tags.items())))
        _decode(body)
    except _FAILURES as error:
        raise Refused("the keys and values of tags must be text; convert them with str()") from error
    data = _MARK + body
    if len(data) > limits.META_BYTES_MAX:
        raise TooLarge(f"tags take {len(data)} bytes encoded; at most {limits.META_BYTES_MAX} fit")
    return data


@lru_cache(maxsize=4096)
def decode_tags(meta: bytes) -> Mapping[str, str]:
    """Decode the tags as a read-only mapping."""
    if not meta.startswith(_MARK):
        return _NONE
    try:
        return MappingProxyType(_decode(meta[1:]))
    except _FAILURES:
        return _NONE
