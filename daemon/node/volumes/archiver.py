"""Empties the spool of one instance of a database, as the servers say; see daemon/model/storage/wal_archive.py.

Theory: restic reads a copy of the files, because the task could replace the spool by a link. They leave the spool only
when the servers know that they are stored.
"""

import asyncio
import logging
import math
import os
import time
from dataclasses import dataclass, field
from itertools import batched

from daemon.aio.threads import in_thread
from daemon.api.databases import NODE_REPORT_ARCHIVE, ArchiveOrder, ArchiveReport, Duty
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.storage.wal_archive import SEGMENT_S, Archive, Segment, joined
from daemon.node.volumes import spool, still
from daemon.node.volumes.log_repository import Upload, last_of_bundles, log_repository, uploads_in
from daemon.node.volumes.pause import Volumes
from daemon.node.volumes.site import Site
from daemon.restic.client import Restic, ResticError
from daemon.rpc.timeouts import NODE_REPORT_CALL_S
from plugins.folder import Folder

log = logging.getLogger("encamp.volumes")

_POLL_S = 5.0
#: a commit is in the spool after so long.
_SPOOLED_S = SEGMENT_S + 10
_BEHIND_NS = 300 * NS_PER_S
#: a storage that takes nothing for so long has failed.
_STALL_S = 60.0
#: a bundle ends at either.
_BUNDLE_BYTES, _BUNDLE_UPLOADS = 256 << 20, 100
_PRUNE_EVERY_S = 24 * 3600.0
_FORGET_AT_ONCE = 50


@dataclass
class _Bundle:
    line: str
    id: str = field(default_factory=lambda: os.urandom(8).hex())
    size_bytes: int = 0
    end: int = 0
    snapshots: list[str] = field(default_factory=list)

    @property
    def is_full(self) -> bool:
        return self.size_bytes >= _BUNDLE_BYTES or len(self.snapshots) >= _BUNDLE_UPLOADS


class Archiver:
    """For one attempt of the instance's task."""

    def __init__(self, site: Site, volumes: Volumes, alloc_id: str) -> None:
        self._site = site
        self._volumes = volumes
        self._alloc_id = alloc_id
        self._place = str(site.stills / os.urandom(8).hex())
        self._outbox = f"{self._place}/log"
        self._bundle: _Bundle | None = None
        #: the files in the spool that the last report is about.
        self._stored: list[str] = []
        self._primary_since_s = math.inf
        self._pruned_s = -math.inf

    async def run(self) -> None:
        """Until it is cancelled."""
        report = Archive()
        try:
            while True:
                report = await self._follow(await self._report(report))
                if not self._stored:
                    await asyncio.sleep(_POLL_S)
        finally:
            await in_thread(still.remove, self._place)

    async def _report(self, archive: Archive) -> ArchiveOrder:
        node = self._site.identity
        request = ArchiveReport(
            node_id=node.node_id, secret_id=node.secret_id, alloc_id=self._alloc_id, archive=archive
        )
        while True:
            try:
                return await self._site.server.call(
                    NODE_REPORT_ARCHIVE, request, timeout_s=NODE_REPORT_CALL_S
                )
            except EncampError as error:
                log.debug("the archive of allocation %s waits: %s", self._alloc_id, error)
            await asyncio.sleep(_POLL_S)

    async def _follow(self, order: ArchiveOrder) -> Archive:
        """Returns the next report."""
        stored, self._stored = self._stored, []
        now_s = time.monotonic()
        self._primary_since_s = min(self._primary_since_s, now_s) if order.duty is Duty.UPLOAD else math.inf
        try:
            path = await self._volumes.path(order.storage_id)
            match order.duty:
                case Duty.DISCARD:
                    await in_thread(spool.remove_spool, path)
                case Duty.TRIM:
                    await in_thread(_trim, path, order.end)
                case Duty.UPLOAD:
                    await in_thread(_remove, path, stored)
                    return await self._upload(order, path)
        except (EncampError, OSError, ValueError) as error:
            self._bundle = None
            why = f"on node {self._site.config.name}: {error}"[:1000]
            return Archive(line=order.line, error=why.encode(errors="replace").decode())
        return Archive()

    async def _upload(self, order: ArchiveOrder, path: str) -> Archive:
        assert order.access is not None
        restic = log_repository(order.access, self._site.config.state_path)
        if self._bundle is None or self._bundle.is_full or self._bundle.line != order.line:
            await self._begin_bundle(order, restic)
        bundle = self._bundle
        assert bundle is not None
        spooled_ns = time.time_ns() - _SPOOLED_S * NS_PER_S
        names, segments = await in_thread(self._fill, bundle, path)
        if not segments:
            # a server that has just started may have older commits in its unfinished segment
            is_quiet = time.monotonic() - self._primary_since_s >= _SPOOLED_S
            return Archive(line=order.line, through_ns=spooled_ns if is_quiet else 0)
        newest = joined(segments)[-1]
        bundle.end = max(bundle.end, newest.end)
        tags = Upload(order.cluster, order.line, bundle.id, bundle.end, bundle.size_bytes).tags
        parent = bundle.snapshots[-1] if bundle.snapshots else ""
        snapshot = await restic.back_up(self._outbox, parent, tags, lambda *_: None, _STALL_S)
        bundle.snapshots.append(snapshot.id)
        self._stored = names
        is_behind = time.time_ns() - newest.written_ns > _BEHIND_NS
        error = "the uploads are more than 5 minutes behind" if is_behind else ""
        return Archive(
            line=order.line, start=newest.start, end=newest.end, through_ns=newest.written_ns, error=error
        )

    def _fill(self, bundle: _Bundle, path: str) -> tuple[list[str], list[Segment]]:
        """Add the oldest files of the spool to the bundle. Blocking."""
        names: list[str] = []
        with spool.open_spool(path) as source, Folder.at(self._outbox) as outbox:
            waiting = spool.log_files(source)
            if not spool.segments_in(source, waiting[-1:]):
                return [], []
            for name in waiting:
                bundle.size_bytes += spool.copy_file(source, outbox, name)
                names.append(name)
                if bundle.is_full and not name.endswith(".history"):
                    break
            return names, list(spool.segments_in(outbox, names).values())

    async def _begin_bundle(self, order: ArchiveOrder, restic: Restic) -> None:
        await in_thread(still.remove, self._place)
        await in_thread(os.makedirs, self._place, 0o700)
        await in_thread(os.mkdir, self._outbox, 0o700)
        await restic.prepare(expected=order.expected)
        try:
            await self._remove_needless(order, restic)
        except ResticError as error:
            log.warning("old parts of the archive of allocation %s stay: %s", self._alloc_id, error)
        self._bundle = _Bundle(order.line)

    async def _remove_needless(self, order: ArchiveOrder, restic: Restic) -> None:
        """The snapshots that a later one of their bundle contains, and the log from before the base backups."""
        own = [upload for upload in await uploads_in(restic) if upload.cluster in order.removable]
        needed = {upload.id for upload in last_of_bundles(own) if upload.time_ns >= order.kept_from_ns}
        needless = [upload.id for upload in own if upload.id not in needed]
        for some in batched(needless, _FORGET_AT_ONCE, strict=False):
            await restic.forget(some)
        # not right after a start, when a failover may have left much to upload
        is_due = self._bundle is not None and time.monotonic() >= self._pruned_s + _PRUNE_EVERY_S
        if needless and is_due:
            self._pruned_s = time.monotonic()
            await restic.free_space()


def _trim(path: str, archived: int) -> None:
    with spool.open_spool(path) as folder:
        for name, segment in spool.segments_in(folder, spool.log_files(folder)).items():
            if segment.end <= archived:
                folder.remove(name)


def _remove(path: str, names: list[str]) -> None:
    with spool.open_spool(path) as folder:
        for name in names:
            folder.remove(name)
