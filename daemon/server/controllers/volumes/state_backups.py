"""The controller that stores snapshots of the cluster's state in backup targets.

Theory: the repository has a random password, like that of a volume, and one more for each cluster key in use. So the
cluster key alone opens it, and a rotation can add the new key even after the old one is gone. A snapshot is also taken
when a password or a root key is new, after the first backup of a volume, and after the first under each version of its
job, because a recovery needs those, and the version that can read the data. A volume's backup does not end
before that snapshot is stored, and fails if its password is not in the target.
"""

import logging
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, NamedTuple

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.consensus.snapshot_file import FileWriter
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError, Unavailable
from daemon.model.storage.backup import (
    DAY_NS,
    PROVES_STORAGE_SINCE,
    BackupRepository,
    BackupTarget,
    not_removed,
    taken_by_another_cluster,
)
from daemon.model.storage.snapshots import OWN_SCHEDULE, Snapshot
from daemon.server.config import ServerConfig
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Subscription, on_topic
from daemon.server.controllers.volumes.repositories import (
    Repositories,
    expected_storage,
    find_target,
    marker_of,
)
from daemon.server.controllers.volumes.target_locality import unmeant_locality
from daemon.server.controllers.volumes.upload_backups import uploads_repository
from daemon.server.uploads.on_demand import Blobs
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands import BackupRepositoryUpdate
from daemon.state.snapshots.snapshot import StateSnapshot
lazy from daemon.restic.client import STATE_FILE, Restic, WrongPassword, state_password
lazy from daemon.server.uploads.files import PARTIAL

log = logging.getLogger("encamp.backup")

_KEEP = {"last": 24, "daily": 30}
#: the backoff after a failure. It needs no jitter, because only the leader writes to the repository.
_RETRY_FIRST_S = 30.0
_RETRY_MAX_S = 300.0


class _Attempt(NamedTuple):
    """The last attempt to store the state in a target. With the defaults, the next one is due at once."""

    state_index: int = 0
    next_due_s: float = 0.0
    #: how long to wait if the next attempt fails.
    retry_s: float = _RETRY_FIRST_S
    error: str = ""


class StateBackups(Controller):
    """Stores snapshots of the state. Idle without a backup target."""

    work = "state backups"
    log = log
    failure = "storing the state in a backup target failed and will be retried"

    def __init__(
        self,
        context: ServerContext,
        config: ServerConfig,
        repositories: Repositories,
        encrypter: Encrypter,
        blobs: Blobs,
    ) -> None:
        super().__init__(context)
        self._config = config
        self._repositories = repositories
        self._encrypter = encrypter
        self._blobs = blobs
        #: by target.
        self._last_attempts: dict[str, _Attempt] = {}
        #: by target, the index of the newest state that this leader has stored there.
        self._stored_index: dict[str, int] = {}
        #: the index at which the newest backup has begun to wait for the state.
        self._awaited_index = 0
        #: repository -> the index at which this leader has first seen it with snapshots.
        self._first_backup_index: dict[str, int] = {}

    def subscriptions(self) -> list[Subscription]:
        return [
            on_topic("backup_targets", self.wake),
            on_topic("variables", self._observe_secrets),
            on_topic("volumes", self._observe_secrets),
        ]

    def _observe_secrets(self) -> None:
        """Wake while a target takes snapshots, because a root key or a repository's password may be new."""
        if self._last_attempts:
            self.wake()

    def require_stored(self, row: BackupRepository, since_index: int) -> None:
        """Check that a volume's backup could be read after the loss of all servers.

        `since_index`: when the backup began to wait. An earlier failure is no reason to give up.
        Raises: Unavailable, until an attempt has ended; Conflict, if the password is not in the target.
        """
        target = find_target(self._context.state, row.target)
        stored_index = self._stored_index.get(target.name, 0)
        if stored_index >= self._needed_index(target):
            return
        password_index = max(row.create_index, target.modify_index)
        last = self._last_attempts.get(target.name, _Attempt())
        if last.state_index < max(since_index, password_index):
            self._awaited_index = max(self._awaited_index, since_index)
            self.wake()
            raise Unavailable("the cluster's state is being stored", retry_after_s=0.5)
        if stored_index < password_index:
            raise Conflict(
                "the snapshot would be unreadable after a loss of the servers, because the leader cannot store "
                f"its password in backup target {target.name!r}: {last.error}"
            )

    async def reconcile(self) -> float | None:
        """Take the snapshots that are due."""
        context = self._context
        state = self._context.state
        if state.volumes.writer.is_rehearsal:
            return None
        targets = list(state.table("backup_targets").values())
        self._last_attempts = {each.name: self._last_attempts.get(each.name, _Attempt()) for each in targets}
        for target in targets:
            row = await self._repositories.of_state(target.name)
            if self._is_due(target):
                await self._attempt(target, row)
        return min(
            (max(0.0, each.next_due_s - context.clock.mono_s()) for each in self._last_attempts.values()),
            default=None,
        )

    def _is_due(self, target: BackupTarget) -> bool:
        last = self._last_attempts[target.name]
        if self._lacks_marker(target) and not last.error:
            return True
        needed_index = self._needed_index(target)
        is_behind = self._stored_index.get(target.name, 0) < needed_index
        is_awaited = is_behind and self._awaited_index > last.state_index
        return (
            is_awaited or needed_index > last.state_index or self._context.clock.mono_s() >= last.next_due_s
        )

    def _lacks_marker(self, target: BackupTarget) -> bool:
        """True for a directory that an earlier version has stored, unless the target was changed meanwhile."""
        state = self._context.state
        is_provable = bool(target.directory) and state.feature_level >= PROVES_STORAGE_SINCE
        is_current = state.table("backup_targets").get(target.name) == target
        return is_provable and is_current and not marker_of(state, target)

    async def _attempt(self, target: BackupTarget, row: BackupRepository) -> None:
        """Try to store a snapshot, schedule the next attempt, and record the result in the repository's row."""
        context = self._context
        index = context.state.index
        try:
            update = await self._store(target, row)
        except (EncampError, OSError) as error:
            log.error("cannot store the state in backup target %s: %s", target.name, error)
            update = BackupRepositoryUpdate(time_ns=0, key=row.key, error=str(error))
        wait_s = target.state_interval_ns / NS_PER_S
        next_retry_s = _RETRY_FIRST_S
        if update.error:
            retry_s = self._last_attempts[target.name].retry_s
            wait_s = min(wait_s, retry_s)
            next_retry_s = min(2 * retry_s, _RETRY_MAX_S)
        self._last_attempts[target.name] = _Attempt(
            state_index=index,
            next_due_s=context.clock.mono_s() + wait_s,
            retry_s=next_retry_s,
            error=update.error or "",
        )
        current = context.state.table("backup_targets").get(target.name)
        if current is not None and current.repository != target.repository:
            # the listing says nothing about the new location
            return
        await context.propose(replace(update, time_ns=context.clock.now_ns()))

    def _needed_index(self, target: BackupTarget) -> int:
        """The index of the last change that a recovery from this target needs."""
        state = self._context.state
        for row in state.volumes.repositories.values():
            if row.volume_id and row.snapshots:
                self._first_backup_index.setdefault(row.key, row.modify_index)
        credentials = state.variables.get("default", target.secrets.strip("/"))
        return max(
            target.modify_index,
            credentials.modify_index if credentials else 0,
            state.variables.root_keys_index,
            *self._first_backup_index.values(),
            *(row.create_index for row in state.volumes.repositories.values()),
            *self._backed_up_versions(),
        )

    def _backed_up_versions(self) -> Iterator[int]:
        """The index of each version of a job under which the newest snapshot of a volume was taken."""
        state = self._context.state
        for row in state.volumes.repositories.values():
            for release in row.details[-1].releases if row.details else ():
                job = state.job_version(row.namespace, release.job_id, release.version)
                if job is not None and release.is_of(job):
                    yield job.job_modify_index

    async def _store(self, target: BackupTarget, row: BackupRepository) -> BackupRepositoryUpdate:
        """Upload a snapshot of the state. Returns the command that records it."""
        restic = Restic(self._repositories.access(row))
        passwords = [state_password(each) for each in self._encrypter.wrapping_keys]
        state = self._context.state
        try:
            await restic.prepare(expected=expected_storage(state, target, row))
        except WrongPassword:
            raise WrongPassword(taken_by_another_cluster(target)) from None
        if self._lacks_marker(target):
            await self._repositories.mark(target)
        tags = (*state.volumes.writer.tags(target.name), OWN_SCHEDULE)
        # frozen first, so that the blobs of all its uploads are stored before it
        frozen = state.snapshot()
        index = state.index
        uploads_error = await self._store_uploads(target, row, tags)
        # not through a pipe: if this server died, restic would store a truncated file as the newest snapshot
        with await in_thread(_as_file, frozen) as file:
            await restic.back_up_file(STATE_FILE, file, tags)
        listed = await restic.snapshots()
        # the cluster from which this one was restored may still be running, and need the password of its own key
        keeps_keys = target.append_only or not state.volumes.writer.manages_predecessors(target.name, listed)
        await restic.set_other_passwords(passwords, keeps_earlier=keeps_keys)
        self._stored_index[target.name] = index
        update = await self._maintain(restic, target, row, listed)
        warning = await unmeant_locality(target, self._config, state) or update.warning
        return replace(update, error=uploads_error, warning=warning)

    async def _store_uploads(self, target: BackupTarget, row: BackupRepository, tags: tuple[str, ...]) -> str:
        """Store the blobs of uploads. Returns why that has failed, or "": the state is worth storing in any case."""
        service = self._blobs.running
        if service is None or not await in_thread(service.store.files.directory.is_dir):
            return ""
        writer = self._context.state.volumes.writer
        folder = str(service.store.files.directory.absolute())
        restic = uploads_repository(self._context, self._repositories, target, row)
        try:
            await restic.prepare()
            parent = await restic.newest_of(folder, writer.id)
            await restic.back_up_files(folder, parent.id if parent else "", tags, exclude=f"*{PARTIAL}")
            if target.verify_data and (parts := row.due_parts(self._context.clock.wall_ns() // DAY_NS)):
                await restic.check(parts)
            listed = await restic.snapshots()
            # an old snapshot may have the only copy of what this server lacks
            if not target.append_only and len(listed) > _KEEP["last"] and not service.keeper.lacking:
                await restic.prune(_KEEP, writer.removable(target.name, listed))
        except EncampError as error:
            log.error("cannot store the uploads in backup target %s: %s", target.name, error)
            return f"the backup of the uploads has failed: {error}"
        return ""

    async def _maintain(
        self, restic: Restic, target: BackupTarget, row: BackupRepository, listed: list[Snapshot]
    ) -> BackupRepositoryUpdate:
        """Check the repository, and apply the retention."""
        writer = self._context.state.volumes.writer
        today = self._context.clock.wall_ns() // DAY_NS
        if target.verify_data and (parts := row.due_parts(today)):
            await restic.check(parts)
        warning = ""
        if not target.append_only and len(listed) > _KEEP["last"]:
            try:
                await restic.prune(_KEEP, writer.removable(target.name, listed))
            except Conflict as error:
                warning = not_removed(error.message)
            listed = await restic.snapshots()
        return BackupRepositoryUpdate(
            time_ns=0, key=row.key, details=tuple(listed), error="", warning=warning, verified_day=today
        )


def _as_file(snapshot: StateSnapshot) -> IO[bytes]:
    """Write a snapshot to a temporary file, which is returned open and already unlinked."""
    with tempfile.TemporaryDirectory() as folder, FileWriter(path := Path(folder, "state")) as writer:
        for piece in snapshot.pieces():
            writer.add(piece)
        writer.finish()
        return path.open("rb")
