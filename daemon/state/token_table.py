"""The table of ACL tokens, with an index by the hash of their secrets. Pure."""

import hashlib

from daemon.model.security.acl import SealedToken
from daemon.state.table import ID_SHARDS, Table, id_shard


def hash_of(secret: str) -> bytes:
    """What a token is found by. Secrets are random, so a fast hash is enough."""
    return hashlib.sha256(secret.encode(errors="replace")).digest()


class TokenTable(Table[str, SealedToken]):
    """Rows by accessor."""

    __slots__ = ("_by_hash",)

    def __init__(self) -> None:
        super().__init__(ID_SHARDS, id_shard)
        self.key_of = lambda row: row.accessor_id
        self._by_hash: dict[bytes, SealedToken] = {}

    def with_hash(self, hash_: bytes) -> SealedToken | None:
        """The token whose secret has this hash."""
        return self._by_hash.get(hash_)

    def put(self, key: str, value: SealedToken) -> None:
        """Insert or replace."""
        self.pop(key)
        super().put(key, value)
        self._by_hash[value.hash] = value

    def pop(self, key: str) -> SealedToken | None:
        """Remove and return the row, or None."""
        row = super().pop(key)
        if row is not None:
            del self._by_hash[row.hash]
        return row
