"""Encrypts the items of variables, and the root keys themselves, with AES-256-GCM. Pure.

Theory: each ciphertext is bound to its place: that of a variable to its namespace and path, that of a root key to its
id. So nobody who can write to the log's files can put one value in the place of another.
"""

import hashlib
from collections.abc import Mapping

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from daemon.model.base import decode, encode

KEY_BYTES = 32
NONCE_BYTES = 12


class WrappingKeys(msgspec.Struct, frozen=True):
    """The keys that encrypt root keys. All servers have the same `in_use`; `former` ones can only open."""

    in_use: tuple[bytes, ...]
    former: tuple[bytes, ...] = ()

    def __repr__(self) -> str:
        """Without the keys."""
        return f"WrappingKeys({len(self.in_use)}, {len(self.former)})"


def seal(key: bytes, nonce: bytes, place: str, items: Mapping[str, str]) -> bytes:
    """The ciphertext of a variable's items. A nonce must never be used twice with the same key."""
    return nonce + AESGCM(key).encrypt(nonce, encode(dict(items)), place.encode())


def unseal(key: bytes, place: str, data: bytes) -> dict[str, str] | None:
    """The items; None: the key or the place is wrong, or the data is damaged."""
    plain = _decrypt(key, place, data)
    return decode(plain, dict[str, str]) if plain is not None else None


def wrap(wrapping_key: bytes, nonce: bytes, key_id: str, key: bytes) -> bytes:
    """A root key, encrypted."""
    return nonce + AESGCM(wrapping_key).encrypt(nonce, key, key_id.encode())


def unwrap(wrapping_key: bytes, key_id: str, data: bytes) -> bytes | None:
    """A root key; None: the wrapping key is wrong, or the data is damaged."""
    return _decrypt(wrapping_key, key_id, data)


def wrapping_id(wrapping_key: bytes) -> str:
    """Names a wrapping key without revealing it."""
    return hashlib.sha256(b"encamp 1 wrapping key" + wrapping_key).hexdigest()[:16]


def place(namespace: str, path: str) -> str:
    """What the ciphertext of a variable is bound to."""
    return f"{namespace}\0{path}"


def _decrypt(key: bytes, place: str, data: bytes) -> bytes | None:
    try:
        return AESGCM(key).decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], place.encode())
    except InvalidTag, ValueError:
        return None
