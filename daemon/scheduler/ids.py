"""Generates the ids and numbers of one attempt from its seed. Pure.

Theory: they come from SHAKE-128 of (seed, evaluation, attempt, counter). The same input gives the same ids everywhere.
Another evaluation or attempt gives other ids, even with the same seed.
"""

from hashlib import shake_128

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.columns import Ints

#: translation tables for bytes 6 and 8 of a version 4 UUID.
_VERSION = bytes(byte & 0x0F | 0x40 for byte in range(256))
_VARIANT = bytes(byte & 0x3F | 0x80 for byte in range(256))


def uuid_text(raw: bytes) -> str:
    """The usual text of 16 bytes."""
    text = raw.hex()
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


class Ids:
    """A stream of version 4 UUIDs and small numbers."""

    def __init__(self, seed: int, eval_id: str, attempt: int) -> None:
        self._prefix = f"{seed}/{eval_id}/{attempt}/".encode()
        self._drawn = 0

    def _bytes(self, count: int) -> bytes:
        self._drawn += 1
        return shake_128(self._prefix + str(self._drawn).encode()).digest(count)

    def uuids(self, count: int) -> bytes:
        """16 bytes for each of `count` ids."""
        raw = bytearray(self._bytes(16 * count))
        raw[6::16] = raw[6::16].translate(_VERSION)
        raw[8::16] = raw[8::16].translate(_VARIANT)
        return bytes(raw)

    def uuid(self) -> str:
        """One id as text."""
        return uuid_text(self.uuids(1))

    def number(self, below: int) -> int:
        """A number from 0 up to, not including, `below`."""
        return int.from_bytes(self._bytes(8), "little") % below


def order_numbers(order: int, length: int) -> Ints:
    """One well-mixed 20-bit number per row. Each value of `order` puts equal rows into another order."""
    x: NDArray[np.uint64] = np.arange(length, dtype=np.uint64) * np.uint64(0x9E3779B97F4A7C15)
    x ^= x >> np.uint64(30)
    x *= np.uint64(0xBF58476D1CE4E5B9)
    x ^= x >> np.uint64(27)
    x ^= np.uint64(int.from_bytes(shake_128(str(order).encode()).digest(8), "little"))
    x *= np.uint64(0x94D049BB133111EB)
    x >>= np.uint64(44)
    return x.view(np.int64)
