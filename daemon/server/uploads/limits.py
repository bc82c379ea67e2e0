"""The limits of a namespace's uploads. Pure."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import Blob, Upload
from plugins.sizes import size

#: a smaller file takes this much of the disk.
_BLOCK_BYTES = 4096
#: these bound the memory that one namespace can take: blobs without a manifest, and entries in all manifests.
UNFINISHED_MAX = 10_000
ENTRIES_MAX = 200_000
#: what a manifest takes besides its blobs, counted in entries.
_MANIFEST_ENTRIES = 20


class Usage(NamedTuple):
    """Both map digests to the bytes that are stored. No digest is in both."""

    namespace: str
    limit_bytes: int
    listed: Mapping[str, int]
    unfinished: Mapping[str, int]

    @property
    def unfinished_bytes(self) -> int:
        return sum(map(charged, self.unfinished.values()))

    @property
    def used_bytes(self) -> int:
        return sum(map(charged, self.listed.values())) + self.unfinished_bytes

    def require_room(self, blobs: Sequence[Blob]) -> None:
        """Raises InvalidInput, unless the namespace may have all of these blobs."""
        new = {blob.digest: blob.size for blob in blobs if blob.size > self.listed.get(blob.digest, -1)}
        if not new:
            return
        begun_bytes = sum(charged(self.unfinished[digest]) for digest in new if digest in self.unfinished)
        needed_bytes = sum(map(charged, new.values())) - begun_bytes
        if needed_bytes > 0 and self.used_bytes + needed_bytes > self.limit_bytes:
            unfinished = f" Unfinished uploads take {size(self.unfinished_bytes)}, until they are a day old."
            raise InvalidInput(
                f"the upload needs {size(needed_bytes)} more, but namespace {self.namespace!r} already uses "
                f"{size(self.used_bytes)} of its {size(self.limit_bytes)}.{unfinished if self.unfinished else ''} "
                "Remove uploads with `encamp image delete`, or raise `upload_limit_mb` on the servers",
                reason="upload_limit",
            )
        if len(self.unfinished.keys() | new.keys()) > UNFINISHED_MAX:
            raise InvalidInput(
                f"namespace {self.namespace!r} may have at most {UNFINISHED_MAX} blobs of unfinished uploads; they "
                "expire after a day",
                reason="upload_limit",
            )


def require_entries(existing: Sequence[Upload], new: Upload) -> None:
    """Raises InvalidInput, if the namespace's manifests would take too much of the servers' memory."""
    others = [upload for upload in existing if upload.id != new.id]
    if sum(_entries(upload) for upload in (*others, new)) > ENTRIES_MAX:
        raise InvalidInput(
            f"namespace {new.namespace!r} has too many uploads ({len(others)}); remove some with "
            "`encamp image delete`",
            reason="upload_limit",
        )


def _entries(upload: Upload) -> int:
    return _MANIFEST_ENTRIES + len(upload.parts) + sum(len(variant.layers) for variant in upload.variants)


def charged(size_bytes: int) -> int:
    return max(size_bytes, _BLOCK_BYTES)
