"""Node.ReportArchive: what the node of an instance does with its spool, and what has come of that."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.health import wal_archives
from daemon.model.errors import InvalidInput
from daemon.model.storage.database import Activity, Database
from daemon.model.storage.volume import DynamicVolume
from daemon.model.storage.wal_archive import Archive
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.repositories import expected_storage, find_target, stored_repository
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.storage.database_store import find_instance
from daemon.state.commands import DatabaseArchive

_RUNNING = (Activity.WAITING, Activity.STREAMING, Activity.WRITING)


class WalArchiveEndpoints(Endpoints):
    """The handler."""

    @handles(api.NODE_REPORT_ARCHIVE)
    async def report(self, request: api.ArchiveReport, call: Call) -> api.ArchiveOrder:
        """Raises: NotFound, Unavailable."""
        state = self._context.state
        await self._context.read_barrier()
        _, row, member = find_instance(state, request)
        if member == row.store.primary and row.archive.line and request.archive.line == row.archive.line:
            await self._note(row, request.archive)
        alloc, row, member = find_instance(state, request)
        own = state.databases.volume_of(row, alloc)
        assert own is not None
        order = api.ArchiveOrder(storage_id=own.storage_id, line=row.archive.line, end=row.archive.end)
        volume = wal_archives.archived_volume(state, row)
        if row.store.activity(member) not in _RUNNING:
            return order  # its volume may have to be empty, or have a log to replay
        if volume is None:
            return replace(order, duty=api.Duty.DISCARD)
        if member != row.store.primary:
            return replace(order, duty=api.Duty.TRIM)
        try:
            return self._to_upload(order, volume) if row.store.is_writable else order
        except InvalidInput as error:
            await self._note(row, Archive(error=error.message))
            return order

    async def _note(self, row: Database, report: Archive) -> None:
        """That nothing was left to upload costs no log entry."""
        leases = self._leader().databases.leases[row.key]
        leases.archived_ns = max(leases.archived_ns, report.through_ns)
        archive = row.archive.after(report)
        if archive != row.archive:
            now_ns = self._context.clock.now_ns()
            await self._context.propose(DatabaseArchive(time_ns=now_ns, key=row.key, archive=archive))

    def _to_upload(self, order: api.ArchiveOrder, volume: DynamicVolume) -> api.ArchiveOrder:
        """Raises: InvalidInput, if the target or its credentials are gone."""
        state = self._context.state
        repository, writer = stored_repository(state, volume), state.volumes.writer
        if repository is None:
            return order
        target = find_target(state, repository.target)
        has_taken_over = writer.manages_predecessors(target.name, repository.listed)
        clusters = (writer.id, *(writer.predecessors if has_taken_over else ()))
        return replace(
            order,
            duty=api.Duty.UPLOAD,
            access=self._repositories.access(repository),
            expected=replace(expected_storage(state, target, repository), has_repository=False),
            cluster=writer.id,
            removable=() if target.append_only else clusters,
            kept_from_ns=wal_archives.kept_from_ns(state, volume, self._context.clock.wall_ns()),
        )
