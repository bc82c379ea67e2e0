"""Table: a mapping in shards that are copied on the first write after a snapshot. Pure.

Theory: a snapshot marks every shard as shared, which costs microseconds. A later write copies only its own shard. A
key's shard depends on the key alone, never on Python's hash, which differs between processes. The first two hex digits
of an id give its shard, so that a prefix search reads one shard.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from zlib import crc32

ID_SHARDS = 256
_HEX = {f"{value:02x}": value for value in range(256)}


class _Shards(dict[str, int]):
    """First two characters of an id -> its shard."""

    def __missing__(self, head: str) -> int:
        """A name that is not an id: a checksum gives the shard."""
        return crc32(head.encode()) & 255


_SHARDS = _Shards(_HEX)


def id_shard(key: str) -> int:
    """Shard of an id: its first two hex digits."""
    return _SHARDS[key[:2]]


def prefix_shard(prefix: str) -> int | None:
    """The only shard that ids with this prefix can be in; None when it may be any."""
    return _HEX.get(prefix[:2])


@lru_cache(maxsize=4096)
def name_shard(key: tuple[str, ...]) -> int:
    """Shard of a key made of names."""
    return crc32("\0".join(key).encode()) & 63


def one_shard(key: str) -> int:
    """The only shard of tables with few rows."""
    return 0


def number_shard(key: int) -> int:
    """Shard of a running number."""
    return key & 63


class Table[K, V]:
    """A dict in shards with cheap frozen copies."""

    __slots__ = ("_shared", "_size", "key_of", "name", "shard_of", "shards", "topic")
    #: these three are set where the table is declared (tables.py).
    name: str
    topic: str
    key_of: Callable[[V], K]

    def __init__(self, shard_count: int, shard_of: Callable[[K], int]) -> None:
        self.shards: list[dict[K, V]] = [{} for _ in range(shard_count)]
        self._shared = bytearray(shard_count)
        self.shard_of = shard_of
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def __contains__(self, key: K) -> bool:
        return key in self.shards[self.shard_of(key)]

    def get(self, key: K) -> V | None:
        """The row, or None."""
        return self.shards[self.shard_of(key)].get(key)

    def put(self, key: K, value: V) -> None:
        """Insert or replace."""
        number = self.shard_of(key)
        shard = self._own(number) if self._shared[number] else self.shards[number]
        if key not in shard:
            self._size += 1
        shard[key] = value

    def fill(self, keys: Iterable[K], rows: Iterable[V]) -> None:
        """Insert many rows into a new table, in half the time of `put`."""
        shards, shard_of = self.shards, self.shard_of
        for key, row in zip(keys, rows, strict=True):
            shards[shard_of(key)][key] = row
        self._size = sum(map(len, shards))

    def pop(self, key: K) -> V | None:
        """Remove and return the row, or None."""
        number = self.shard_of(key)
        if key not in self.shards[number]:
            return None
        self._size -= 1
        shard = self._own(number) if self._shared[number] else self.shards[number]
        return shard.pop(key)

    def values(self) -> Iterator[V]:
        """All rows. The table must not change meanwhile."""
        for shard in self.shards:
            yield from shard.values()

    def freeze(self) -> tuple[dict[K, V], ...]:
        """The shards as they are now; later writes copy theirs first."""
        self._shared = bytearray(b"\1" * len(self.shards))
        return tuple(self.shards)

    def _own(self, number: int) -> dict[K, V]:
        """Copy a shard that a snapshot uses, so that it can be written."""
        shard = self.shards[number] = dict(self.shards[number])
        self._shared[number] = 0
        return shard
