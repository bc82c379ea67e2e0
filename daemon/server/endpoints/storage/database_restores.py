"""Database.Restore and Database.Copy: restores of a database's volume that go on with an archived log."""

from datetime import UTC
from typing import Any

from daemon.api import catalog as api
from daemon.health import wal_archives
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.storage.database import Database
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import DynamicVolume
from daemon.model.storage.wal_archive import LATEST_NS
from daemon.model.wording import iso
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.repositories import stored_repository
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.storage.databases import only_database
from daemon.server.queries import namespace_of


class DatabaseRestoreEndpoints(Endpoints):
    """The handlers."""

    @handles(api.DATABASE_RESTORE)
    async def restore(self, request: api.DatabaseRestoreRequest, call: Call) -> api.DatabaseRestorePlan:
        """Raises: NotFound, InvalidInput, Conflict."""
        state, wall_ns = self._context.state, self._context.clock.wall_ns()
        row = only_database(state, call.target, request.group)
        volume = self._volume(row)
        if not 0 < request.time_ns <= wall_ns:
            raise InvalidInput(f"that time is not in the past: for the servers, it is {iso(wall_ns, UTC)}")
        base = wal_archives.base_for(state, volume, request.time_ns, wall_ns)
        through_ns = self._leader().databases.archived_ns(row)
        is_current = base.line == row.archive.line
        is_awaited = is_current and through_ns < request.time_ns
        is_archiving = row.store.is_writable and wal_archives.archived_volume(state, row) is not None
        if is_awaited and (row.archive.error or not (is_archiving and request.dry_run)):
            raise Conflict(
                f"the archive reaches only until {iso(max(through_ns, base.time_ns), UTC)}; choose an earlier time, "
                f"or see `encamp db status {row.job_id}/{row.group}`"
            )
        if not request.dry_run:
            await self._begin(
                volume, volume, base, replay_until_ns=request.time_ns, needs_later_write=not is_current
            )
        return api.DatabaseRestorePlan(
            group=row.group, volume_id=volume.id, time_ns=request.time_ns, is_awaited=is_awaited
        )

    @handles(api.DATABASE_COPY)
    async def copy(self, request: api.DatabaseCopyRequest, call: Call) -> api.DatabaseRestorePlan:
        """Raises: PermissionDenied, NotFound, InvalidInput, Conflict."""
        state, namespace = self._context.state, namespace_of(request.source_namespace)
        call.require("host-volume-export", namespace)
        if (job := state.job(namespace, request.source_job_id)) is None:
            raise NotFound(
                f"there is no job {request.source_job_id[:80]!r} in the namespace {namespace[:80]!r}"
            )
        source, row = (
            only_database(state, job, request.source_group),
            only_database(state, call.target, request.group),
        )
        _require_copyable(source, row)
        original, volume = self._volume(source), self._volume(row)
        bases = [
            each for each in wal_archives.base_backups(state, original) if each.line == source.archive.line
        ]
        if not bases:
            raise Conflict(
                f"a copy is made from a backup, and {source.job_id}/{source.group} has none of its present data; "
                f"`encamp volume backup -namespace {namespace} {original.name}` takes one"
            )
        if not request.dry_run:
            await self._begin(volume, original, bases[-1], replay_until_ns=LATEST_NS, is_copy=True)
        is_continued = bases[-1].log_end >= source.archive.start
        through_ns = self._leader().databases.archived_ns(source) if is_continued else 0
        return api.DatabaseRestorePlan(
            group=row.group, volume_id=volume.id, time_ns=max(through_ns, bases[-1].time_ns)
        )

    def _volume(self, row: Database) -> DynamicVolume:
        """The primary's. Raises: Conflict."""
        volume = self._context.state.databases.volumes(row).get(row.store.primary)
        if volume is None:
            raise Conflict(f"the primary's volume is gone; see `encamp db status {row.job_id}/{row.group}`")
        return volume

    async def _begin(
        self, volume: DynamicVolume, original: DynamicVolume, base: Snapshot, **fields: Any
    ) -> None:
        """Begin a restore from the original's repository. Raises: Conflict."""
        repository = stored_repository(self._context.state, original)
        assert repository is not None
        request = api.VolumeRestoreRequest(id=volume.id, snapshot=base.id)
        planned = (
            self._leader().volumes.planner().restore([volume], None, {volume.name: repository.key}, request)
        )
        await self._leader().volumes.begin(tuple(record.operating(**fields) for record in planned))


def _require_copyable(source: Database, row: Database) -> None:
    """Raises: InvalidInput."""
    if source.key == row.key:
        raise InvalidInput(
            "a database cannot replace itself; `encamp db restore` returns it to an earlier time"
        )
    if len({source.store.major, row.store.major} - {""}) > 1:
        raise InvalidInput(
            f"{source.job_id}/{source.group} is of PostgreSQL {source.store.major}, and {row.job_id}/{row.group} of "
            f"{row.store.major}; copy between major versions with pg_dump"
        )
