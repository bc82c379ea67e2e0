"""Keeper: the loop that makes this server's files match the manifests in its state.

Theory: each pass compares the disk with the state. It fetches what is missing, removes what has expired, and checks a
file that was not read for a week. It removes nothing while the state may be out of date.
"""

import asyncio
import logging
from collections import ChainMap
from collections.abc import Iterable, Mapping

from daemon.aio.signal import Signal
from daemon.api.uploads import ServerBacklogResponse
from daemon.consensus.log import Log
from daemon.model.errors import EncampError, NotFound
from daemon.model.storage.upload import Blob, Upload
from daemon.rpc.timeouts import LOST_S
from daemon.server.context import ServerContext
from daemon.server.uploads.copies import Copies
from daemon.server.uploads.files import BlobKey, Stored
from daemon.server.uploads.results import ListedResults
from daemon.server.uploads.store import BlobStore
from daemon.state.changes import Changes

log = logging.getLogger("encamp.uploads")

#: between two passes: while something is missing, and otherwise.
RETRY_S = 10.0
PASS_S = 60.0
VERIFY_S = 7 * 24 * 3600.0
#: a pass checks files until it has read this much.
_VERIFY_BYTES = 256 << 20
_NAMED_MAX = 100


class Keeper:
    """One loop, `run`."""

    def __init__(self, context: ServerContext, log_: Log, store: BlobStore, copies: Copies) -> None:
        self._context = context
        self._log = log_
        self._store = store
        self._copies = copies
        self._wakeup = Signal()
        self._listed: dict[BlobKey, Blob] = {}
        self._listed_at: tuple[int, int] | None = None
        self._list_all_results()
        #: blobs that this server lacks, and has failed to fetch.
        self.failures: dict[BlobKey, EncampError] = {}
        #: blobs that it lacked at the start of the last pass, and has not fetched since.
        self.lacking: set[BlobKey] = set()
        store.on_damage = self.wake

    def wake(self) -> None:
        self._wakeup.notify()

    def observe(self, changes: Changes) -> None:
        """Consumer of the changes of uploads and results."""
        if changes.reset:
            self._store.leases.doubt()
            self._listed_at = None
            self._list_all_results()
        self._list_results(changes.keys_of("results"))
        for key in changes.rows.get("uploads", ()):
            upload = self._context.state.uploads.get(*key)
            if upload is not None:
                self._store.leases.settle(self.blobs_of(upload), upload.modify_index)
        # a pass reads the whole directory, so results wait for the next regular one
        if changes.reset or "uploads" in changes.tables:
            self.wake()

    def _list_all_results(self) -> None:
        self.results = ListedResults()
        self._list_results(result.alloc_id for result in self._context.state.table("results").values())

    def _list_results(self, alloc_ids: Iterable[str]) -> None:
        state = self._context.state
        self._store.leases.settle(self.results.update(state, alloc_ids), state.index)

    def blobs_of(self, upload: Upload) -> dict[BlobKey, Blob]:
        space = self._context.state.uploads.space(upload.namespace)
        return {BlobKey(space, blob.digest): blob for blob in upload.blobs}

    def listed(self) -> Mapping[BlobKey, Blob]:
        """The blobs of all manifests and results."""
        return ChainMap(self.of_manifests(), self.results.blobs)

    def of_manifests(self) -> dict[BlobKey, Blob]:
        """Do not change it."""
        state = self._context.state
        version = state.restored_index, state.table_index("uploads")
        if version != self._listed_at:
            self._listed_at = version
            self._listed = {}
            for upload in state.uploads.all():
                blobs = self.blobs_of(upload)
                self._listed |= blobs
                self._store.leases.settle(blobs, upload.modify_index)
        return self._listed

    def lost(self) -> set[BlobKey]:
        """The blobs that no server has which this one can reach."""
        listed = self.listed()
        return {
            key
            for key, error in self.failures.items()
            if key in listed and error.details.get("reason") == "missing_blobs"
        }

    def lost_uploads(self) -> tuple[str, ...]:
        """For people: the first uploads that have such a blob."""
        lost = self.lost()
        uploads = self._context.state.uploads.all() if lost else []
        incomplete = [upload for upload in uploads if not lost.isdisjoint(self.blobs_of(upload))]
        return tuple(f"{upload.namespace}/{upload.label}" for upload in incomplete[:_NAMED_MAX])

    def problem(self) -> str:
        """Why this server lacks a blob that is not lost, or ""."""
        lost = self.lost()
        listed = self.listed()
        errors = (error for key, error in self.failures.items() if key in listed and key not in lost)
        return str(next(errors, ""))

    async def backlog(self) -> ServerBacklogResponse:
        """Without the blobs that all servers have said they lack."""
        missing = self._missing(await self._store.scan())
        sizes = [
            blob.size for key, blob in missing.items() if not isinstance(self.failures.get(key), NotFound)
        ]
        room_bytes = await self._store.room_bytes()
        return ServerBacklogResponse(blobs=len(sizes), size_bytes=sum(sizes), room_bytes=room_bytes)

    def _missing(self, files: dict[BlobKey, Stored]) -> dict[BlobKey, Blob]:
        listed = self.listed()
        return {
            key: blob for key, blob in listed.items() if files.get(key) != Stored(blob.size, is_complete=True)
        }

    def _is_current(self) -> bool:
        return self._log.is_current and self._log.last_contact_s < LOST_S and not self._log.lag_s

    async def run(self) -> None:
        while True:
            seen = self._wakeup.value
            is_done = False
            try:
                is_done = self._log.has_replayed and await self._pass()
            except EncampError as error:
                log.warning("the blobs of uploads were not checked: %s", error)
            await self._wakeup.wait_past(seen, PASS_S if is_done else RETRY_S)

    async def _pass(self) -> bool:
        """Whether this server has all blobs."""
        self.listed()
        files = await self._store.scan()
        await self._remove_expired()
        await self._fetch_missing(files)
        await self._verify_some(files)
        return not self.lacking

    async def _remove_expired(self) -> None:
        if not self._is_current():
            return
        leases = self._store.leases
        mono_s = self._context.clock.mono_s
        leases.note_unlisted(self.listed(), mono_s())

        def is_garbage(key: BlobKey) -> bool:
            return self._is_current() and key not in self.listed() and leases.is_expired(key, mono_s())

        for key in sorted(leases.keys() - self.listed().keys()):
            await self._store.remove_if(key, is_garbage)

    async def _fetch_missing(self, files: dict[BlobKey, Stored]) -> None:
        missing = self._missing(files)
        self.lacking = set(missing)
        self.failures = {key: error for key, error in self.failures.items() if key in missing}
        is_news = not self.failures
        for key, blob in missing.items():
            error = None
            if key in self.listed():
                error = await asyncio.shield(self._copies.fetch(key.space, blob, leases=False))
            if error is None:
                self.failures.pop(key, None)
                self.lacking.discard(key)
            else:
                self.failures[key] = error
        if self.failures and is_news:
            example = next(iter(self.failures.values()))
            log.warning("this server lacks %d blobs of uploads: %s", len(self.failures), example)

    async def _verify_some(self, files: dict[BlobKey, Stored]) -> None:
        now_s = self._context.clock.mono_s()
        left_bytes = _VERIFY_BYTES
        for key, stored in files.items():
            verified_at_s = self._store.verified_at_s.get(key)
            is_due = verified_at_s is None or now_s >= verified_at_s + VERIFY_S
            if stored.is_complete and is_due and left_bytes > 0:
                await self._store.verify(key)
                left_bytes -= stored.size
