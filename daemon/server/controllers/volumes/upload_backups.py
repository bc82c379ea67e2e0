"""The blobs of uploads in backup targets: their repository, and the controller that restores lost ones.

Theory: the blobs have a repository beside that of the state, with its password and its retention. Each snapshot of the
state follows one of the blobs, so a kept state finds what its manifests list. A recovery needs no command of its own:
the restored state lists blobs that no server has, and it has the password with which the leader fetches them.
"""

import logging
import shutil
from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.model.errors import EncampError
from daemon.model.storage.backup import (
    BackupRepository,
    BackupTarget,
    location_of,
    state_folder,
    uploads_folder,
)
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Subscription, on_topic
from daemon.server.controllers.volumes.repositories import Repositories
from daemon.server.uploads.on_demand import Blobs
lazy from daemon.restic.client import Restic
lazy from daemon.server.uploads.files import BlobKey
lazy from daemon.server.uploads.service import BlobService

log = logging.getLogger("encamp.backup")

_POLL_S = 2.0
#: before the backups are searched again for the same blobs: at first, and at most.
_RETRY_FIRST_S = 30.0
_RETRY_MAX_S = 3600.0
#: blobs that one run of restic restores.
_BATCH = 500


def uploads_repository(
    context: ServerContext, repositories: Repositories, target: BackupTarget, of_state: BackupRepository
) -> Restic:
    """Raises: InvalidInput."""
    location = location_of(target.repository, uploads_folder(context.region))
    return Restic(replace(repositories.access(of_state), location=location))


class UploadRecovery(Controller):
    """Restores lost blobs. It writes to no target, so it also works in a rehearsal. Idle without uploads."""

    work = "lost uploads"
    log = log
    failure = "restoring uploads from a backup target failed and will be retried"

    def __init__(self, context: ServerContext, repositories: Repositories, blobs: Blobs) -> None:
        super().__init__(context)
        self._repositories = repositories
        self._blobs = blobs
        self._searched: set[BlobKey] = set()
        self._next_search_s = 0.0
        self._search_pause_s = _RETRY_FIRST_S

    def subscriptions(self) -> list[Subscription]:
        return [on_topic("uploads", self.wake), on_topic("backup_targets", self._observe_targets)]

    def _observe_targets(self) -> None:
        self._searched.clear()
        self.wake()

    async def reconcile(self) -> float | None:
        state = self._context.state
        targets = sorted(state.table("backup_targets").values(), key=lambda target: target.name)
        if not len(state.uploads) or not targets:
            return None
        service = self._blobs.service()
        mono_s = self._context.clock.mono_s
        lost = service.keeper.lost()
        if not lost <= self._searched:
            self._search_pause_s = _RETRY_FIRST_S
        elif not lost or mono_s() < self._next_search_s:
            self._searched = lost
            return _POLL_S
        self._searched = set(lost)
        for target in targets:
            row = state.volumes.repositories.get(f"{target.name}/{state_folder(self._context.region)}")
            if row is None or not lost:
                continue
            try:
                await self._restore(
                    service, uploads_repository(self._context, self._repositories, target, row), lost
                )
            except (EncampError, OSError) as error:
                log.error("cannot restore uploads from backup target %s: %s", target.name, error)
        self._next_search_s = mono_s() + self._search_pause_s
        self._search_pause_s = min(2 * self._search_pause_s, _RETRY_MAX_S)
        return _POLL_S

    async def _restore(self, service: BlobService, restic: Restic, lost: set[BlobKey]) -> None:
        """Search the snapshots from the newest on, and remove from `lost` what was found."""
        log.warning("no server has %d blobs of uploads; searching the backups", len(lost))
        for snapshot in reversed(await restic.snapshots()):
            # a server may have returned meanwhile, or an upload may have been deleted
            lost &= service.keeper.lost()
            wanted = sorted(lost)
            for start in range(0, len(wanted), _BATCH):
                lost -= await self._restore_batch(
                    service, restic, snapshot.id, wanted[start : start + _BATCH]
                )
                service.keeper.wake()
            if not lost:
                log.warning("the servers have all blobs of uploads again")
                return

    async def _restore_batch(
        self, service: BlobService, restic: Restic, snapshot: str, keys: Sequence[BlobKey]
    ) -> set[BlobKey]:
        store = service.store
        listed = service.keeper.listed()
        await store.require_room(sum(listed[key].size for key in keys if key in listed))
        staging = store.files.directory.with_suffix(".restoring")
        by_name = {_name_of(store.files.path(key)): key for key in keys}
        restored = set()
        try:
            await in_thread(_make_empty, staging)
            await restic.restore_files(snapshot, str(staging), by_name)
            for path in await in_thread(_files_below, staging):
                key = by_name.get(_name_of(path))
                if key is not None and await store.adopt(key, path):
                    restored.add(key)
        finally:
            await in_thread(shutil.rmtree, staging, ignore_errors=True)
        return restored


def _name_of(path: Path) -> str:
    """The data_dir of the server that has stored it may have been another."""
    return "/".join(path.parts[-2:])


def _make_empty(directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(0o700)


def _files_below(directory: Path) -> list[Path]:
    return [path for path in directory.rglob("*") if path.is_file() and not path.is_symlink()]
