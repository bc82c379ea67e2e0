"""The blobs that the results in the state list. It follows single changes, because thousands may arrive. Pure."""

from collections import Counter
from collections.abc import Iterable

from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import Blob
from daemon.server.uploads.files import BlobKey
from daemon.server.uploads.limits import charged
from daemon.state.state import State
from plugins.sizes import size


class ListedResults:
    def __init__(self) -> None:
        self.blobs: dict[BlobKey, Blob] = {}
        self._keys: dict[str, BlobKey] = {}
        self._bytes_by_space: Counter[str] = Counter()

    def update(self, state: State, alloc_ids: Iterable[str]) -> list[BlobKey]:
        """Read the results of these allocations again. Returns the blobs of those that exist."""
        listed = []
        for alloc_id in alloc_ids:
            old_key = self._keys.pop(alloc_id, None)
            if old_key is not None and (old := self.blobs.pop(old_key, None)) is not None:
                self._bytes_by_space[old_key.space] -= charged(old.size)
            if (result := state.result(alloc_id)) is not None:
                key = BlobKey(state.uploads.results_space(result.namespace), result.blob.digest)
                self._keys[alloc_id] = key
                self.blobs[key] = result.blob
                self._bytes_by_space[key.space] += charged(result.blob.size)
                listed.append(key)
        return listed

    def require_room(self, key: BlobKey, blob: Blob, unfinished: dict[str, int], limit_bytes: int) -> None:
        """Raises InvalidInput, unless the blob fits. `unfinished`: see `Leases.unfinished`."""
        arriving = (
            size_bytes
            for digest, size_bytes in unfinished.items()
            if digest != key.digest and BlobKey(key.space, digest) not in self.blobs
        )
        used_bytes = self._bytes_by_space[key.space] + sum(map(charged, arriving))
        if used_bytes + charged(blob.size) > limit_bytes:
            raise InvalidInput(
                f"it has {size(blob.size)}, and the results of its namespace already take {size(used_bytes)} of "
                f"{size(limit_bytes)}. Delete earlier runs with `encamp job stop -purge`, or raise `result_limit_mb` "
                "on the servers",
                reason="result_limit",
            )
