"""BackupTarget.*: stores, tests and takes over the storage locations of backups."""

from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.base import Empty
from daemon.api.resource import payload
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.storage.backup import (
    PROVES_STORAGE_SINCE,
    BackupTarget,
    ExpectedStorage,
    RepositoryAccess,
    location_of,
    state_folder,
    taken_by_another_cluster,
)
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.repositories import find_target, marker_of
from daemon.server.controllers.volumes.target_locality import unmeant_locality
from daemon.server.endpoints.base import Parts
from daemon.server.endpoints.resource import PlainEndpoints
from daemon.state.commands import BackupRepositoryUpdate, BackupTargetTakeOver
lazy from daemon.restic.client import MissingRepository, Restic, WrongPassword

#: the folder and the password of a repository that stays empty. It has no dot, unlike all others.
_TEST = "encamp-test"
_TEST_S = 10.0


class BackupTargetEndpoints(PlainEndpoints):
    """The handlers."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts, api.BACKUP_TARGETS)

    async def put(self, request: Any, call: Call) -> Empty:
        """Create or replace a target that passes its test. Raises: InvalidInput.

        If its location changes, its repositories are marked as having no backup yet.
        """
        context = self._context
        target = request.target
        self.resource.validate(target)
        if not context.state.volumes.writer.is_rehearsal:
            try:
                await self._accept_storage(target)
            except (Conflict, InvalidInput) as error:
                raise InvalidInput(
                    f'backup target "{target.name}" was not stored, because it has failed its test on the server '
                    f"{self._config.name}: {error.message}"
                ) from None
        before = self._table.get(target.name)
        if target.verify_data is None:
            # some storage providers charge for reads, so a target that has it off keeps that
            was_off = before is not None and before.verify_data is False
            target = replace(target, verify_data=not was_off)
        answer = await super().put(replace(request, target=target), call)
        if before is None or before.repository == target.repository:
            return answer
        why = "the target has a new location, and there has been no backup since; the listed snapshots were not copied"
        for row in list(context.state.volumes.repositories.values()):
            if row.target == target.name and row.volume_id:
                await context.propose(
                    BackupRepositoryUpdate(time_ns=context.clock.now_ns(), key=row.key, error=why)
                )
        return answer

    async def _accept_storage(self, target: BackupTarget) -> None:
        """Test the storage, and make it the one that backups expect. Raises: InvalidInput, Conflict."""
        state = self._context.state
        if state.feature_level < PROVES_STORAGE_SINCE:
            await self._test(target)
            return
        if why := await unmeant_locality(target, self._config, state):
            raise InvalidInput(why)
        await self._test(target)
        if target.directory:
            await self._repositories.mark(target)
        before = self._table.get(target.name)
        is_new_location = before is None or before.repository != target.repository
        for row in list(state.volumes.repositories.values()):
            if row.target == target.name and row.snapshots and (is_new_location or row.error):
                await self._repositories.allow_missing(row)

    async def delete(self, request: api.Write, call: Call) -> Empty:
        """Raises: Conflict, while a volume names the target."""
        for each in self._context.state.volumes.all():
            if each.backup is not None and each.backup.target == payload(request):
                raise Conflict(
                    f'volume "{each.name}" in namespace "{each.namespace}" uses this target; change its backup '
                    f"block first"
                )
        return await super().delete(request, call)

    @handles(api.TARGET_TEST)
    async def test(self, request: api.NameWrite, call: Call) -> Empty:
        """Write to the storage from this server. Raises: InvalidInput, Conflict."""
        state = self._context.state
        state.volumes.writer.require_real("writes to no backup target")
        target = find_target(state, request.name)
        await self._test(target, marker_of(state, target))
        return Empty(index=state.index)

    async def _test(self, target: BackupTarget, marker: str = "") -> None:
        """Check that the storage takes data, and would take this cluster's state. Raises: InvalidInput, Conflict."""
        environment = self._repositories.credentials(target)

        def repository(folder: str, password: str) -> Restic:
            location = location_of(target.repository, folder)
            return Restic(RepositoryAccess(location=location, password=password, environment=environment))

        await repository(_TEST, _TEST).prepare(_TEST_S, ExpectedStorage(marker=marker))
        password = self._repositories.state_password(target.name) or _TEST
        try:
            with suppress(MissingRepository):
                await repository(state_folder(self._context.region), password).open(_TEST_S)
        except WrongPassword:
            raise Conflict(taken_by_another_cluster(target)) from None

    @handles(api.TARGET_TAKE_OVER)
    async def take_over(self, request: api.NameWrite, call: Call) -> Empty:
        """Declare that the other writers of a target are gone. Raises: InvalidInput, Conflict."""
        state = self._context.state
        clock = self._context.clock
        state.volumes.writer.require_real("cannot take over a backup target")
        find_target(state, request.name)
        command = BackupTargetTakeOver(time_ns=clock.now_ns(), name=request.name, day_ns=clock.wall_ns())
        return await self._commit(command)
