"""Remembers the parts of a large folder, so that it is not read again while it stays the same.

Theory: as for git, a file has not changed while its inode, size and times are the same. A clock has steps, so a file
that had only just changed might change again without a new time; a folder with such a file is not remembered.
"""

import hashlib
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from daemon.cli.user_cache import cache_folder
from daemon.folders.parts import File
from daemon.model.base import NS_PER_S
from daemon.model.storage.upload import Blob

#: a folder below both limits is read too quickly to need a cache.
_FILES_MIN, _BYTES_MIN = 1000, 100 << 20
#: FAT has the largest steps.
_SETTLED_NS = 2 * NS_PER_S


class KnownParts:
    """`files`: as they were just listed. Without a cache, nothing is known."""

    def __init__(self, files: Sequence[File]) -> None:
        is_large = len(files) >= _FILES_MIN or sum(file.facts.st_size for file in files) >= _BYTES_MIN
        self._files = files if is_large else ()
        self._listed_ns = time.time_ns()
        states = [
            (names, mode, facts.st_mode, facts.st_ino, facts.st_size, facts.st_mtime_ns, facts.st_ctime_ns)
            for names, _, facts, mode in self._files
        ]
        self._fingerprint = hashlib.sha256(repr(states).encode()).hexdigest()

    @property
    def _record(self) -> Path:
        folder = os.path.dirname(self._files[0].path)
        return cache_folder("folders") / hashlib.sha256(os.fsencode(folder)).hexdigest()

    def recall(self) -> tuple[Blob, ...]:
        """None of them if the folder has changed."""
        if self._files:
            with suppress(OSError, msgspec.DecodeError):
                known = msgspec.json.decode(self._record.read_bytes(), type=dict[str, tuple[Blob, ...]])
                return known.get(self._fingerprint, ())
        return ()

    def remember(self, blobs: Sequence[Blob]) -> None:
        times_ns = (max(file.facts.st_mtime_ns, file.facts.st_ctime_ns) for file in self._files)
        if self._files and max(times_ns) < self._listed_ns - _SETTLED_NS:
            with suppress(OSError):
                self._record.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                self._record.write_bytes(msgspec.json.encode({self._fingerprint: blobs}))
