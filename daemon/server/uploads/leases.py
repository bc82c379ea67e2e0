"""Leases: how long a server keeps a blob that no manifest lists. Pure.

Theory: a blob arrives before its manifest, and a server may learn of the manifest late. So a blob is kept for a day
after a client has sent it or asked for it, and also when the server does not know where it came from. Such a blob is
unfinished, and counts towards the limit of its namespace. A manifest that comes later ends the lease. Leases are
in memory and follow the monotonic clock, so neither a restart nor a wrong clock shortens one.
"""

from collections.abc import Container, Iterable
from dataclasses import dataclass

from daemon.model.storage.upload import GRACE_S
from daemon.server.uploads.files import BlobKey

#: how long a blob outlasts its last manifest: longer than the log may take for another that is on its way.
LINGER_S = 120.0


@dataclass(slots=True)
class _Lease:
    until_s: float
    #: of the state, when it was given.
    index: int
    size: int


class Leases:
    """Times are those of the monotonic clock."""

    def __init__(self) -> None:
        self._unfinished: dict[BlobKey, _Lease] = {}
        #: the blobs that a manifest lists, or has listed: since when none does; None: one did at the last look.
        self._unlisted_since_s: dict[BlobKey, float | None] = {}

    def renew(self, key: BlobKey, size: int, index: int, now_s: float) -> None:
        """Keep a blob for a day. `size`: what the server has of it."""
        self._unfinished[key] = _Lease(now_s + GRACE_S, index, size)

    def adopt(self, key: BlobKey, size: int, now_s: float) -> None:
        """The server has found this file on its disk."""
        if key not in self._unfinished and key not in self._unlisted_since_s:
            self.renew(key, size, 0, now_s)

    def settle(self, keys: Iterable[BlobKey], index: int) -> None:
        """A manifest lists these blobs, and was written at this index."""
        for key in keys:
            self._unlisted_since_s[key] = None
            lease = self._unfinished.get(key)
            if lease is not None and lease.index < index:
                del self._unfinished[key]

    def doubt(self) -> None:
        """The state was replaced, perhaps by mistake. The blobs of the earlier one are adopted again."""
        self._unlisted_since_s.clear()

    def forget(self, key: BlobKey) -> None:
        """The blob's file is gone."""
        self._unfinished.pop(key, None)
        self._unlisted_since_s.pop(key, None)

    def unfinished(self, space: str) -> dict[str, int]:
        """Digest -> stored bytes."""
        return {key.digest: lease.size for key, lease in self._unfinished.items() if key.space == space}

    def note_unlisted(self, listed: Container[BlobKey], now_s: float) -> None:
        """Start the time of the blobs that have lost their last manifest."""
        for key, since_s in self._unlisted_since_s.items():
            if since_s is None and key not in listed:
                self._unlisted_since_s[key] = now_s

    def keys(self) -> set[BlobKey]:
        return self._unfinished.keys() | self._unlisted_since_s.keys()

    def is_expired(self, key: BlobKey, now_s: float) -> bool:
        lease = self._unfinished.get(key)
        if lease is not None and now_s < lease.until_s:
            return False
        if key not in self._unlisted_since_s:
            return lease is not None
        since_s = self._unlisted_since_s[key]
        return since_s is not None and now_s >= since_s + LINGER_S
