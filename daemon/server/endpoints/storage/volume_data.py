"""Moves, backups, restores, exports and imports of dynamic host volumes, and what nodes ask for them."""

import asyncio
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.base import Empty, Query
from daemon.api.operation import Operation
from daemon.jobspec.rules.volumes import VOLUME_ID
from daemon.model.enums import JobStatus, Trigger
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.node import Node
from daemon.model.runs.job_kinds import is_parent
from daemon.model.storage.local_data import has_one_anonymous_volume
from daemon.model.storage.seeds import DATA
from daemon.model.storage.volume import (
    MKDIR,
    MOVE,
    READY,
    RESTORE,
    USUAL_CAPABILITIES,
    Adoption,
    DynamicVolume,
    Role,
    VolumeKind,
    anonymous_name,
)
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.volumes.found import accepted_with, record_for
from daemon.server.controllers.volumes.freezes import restored_together
from daemon.server.controllers.volumes.left_copies import switch_to_copies
from daemon.server.controllers.volumes.moves import backed_up_together, require_idle
from daemon.server.controllers.volumes.placement import find_volume, out_of_reach
from daemon.server.controllers.volumes.policies import with_default_policy
from daemon.server.controllers.volumes.repositories import (
    choose_snapshot,
    repositories_of,
    same_backup,
    stored_repository,
    visible_repositories,
)
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.queries import blocking, check_namespace, find, listed, namespace_of, page
from daemon.state.commands import BackupRepositoryUpdate, BindingsRelease, VolumesPut


class VolumeDataEndpoints(Endpoints):
    """The handlers."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        #: a repeated report must not give a directory two records.
        self._adding = asyncio.Lock()

    def _volume(self, request: api.VolumeWrite) -> DynamicVolume:
        return find_volume(self._context.state, request.namespace, request.id)

    def _node(self, text: str) -> Node | None:
        """The node with this name or id, if one is given. The owner of a volume may not be allowed to list ids."""
        if not text:
            return None
        named = [node for node in self._context.state.nodes() if node.name == text and not node.lost]
        if len(named) == 1:
            return named[0]
        by_id: Node = find(self._context.state, "node", text)
        return by_id

    @handles(api.VOLUME_MOVE)
    async def move(self, request: api.VolumeMoveRequest, call: Call) -> Empty:
        """Begin a move. Raises: NotFound, Conflict."""
        controller = self._leader().volumes
        plan = controller.planner().move(self._volume(request), self._node(request.node_id))
        return Empty(index=await controller.begin(plan))

    @handles(api.VOLUME_BACKUP)
    async def back_up(self, request: api.VolumeBackupRequest, call: Call) -> Empty:
        """Begin a backup. Raises: NotFound, InvalidInput, Conflict."""
        controller = self._leader().volumes
        volumes = controller.backup_set(self._volume(request), with_companions=request.with_companions)
        for volume in volumes:
            assert volume.backup is not None
            for capability in volume.backup.capabilities:
                call.require(capability, volume.namespace)
        return Empty(index=await controller.back_up(volumes))

    @handles(api.VOLUME_RESTORE)
    async def restore(self, request: api.VolumeRestoreRequest, call: Call) -> Empty:
        """Begin a restore. Raises: NotFound, InvalidInput, Conflict."""
        volume = self._volume(request)
        if request.from_copies:
            return await self._take_copies(volume, request)
        controller = self._leader().volumes
        volumes = backed_up_together(self._context.state, volume) if request.with_companions else [volume]
        if request.with_companions and not (request.force or request.node_id):
            volumes = restored_together(self._context.state, volumes)
        volumes = [each for each in volumes if each.id == volume.id or each.name not in request.excluded]
        candidates = {
            each.name: repositories_of(self._context.state, each.namespace, each.name, call)
            for each in volumes
        }
        companion_snapshots = same_backup(candidates, request.snapshot)
        if request.snapshot:
            # the backup may be from a time when another node was away, or was not frozen with this one
            volumes = [
                each for each in volumes if each.node_id == volume.node_id or each.name in companion_snapshots
            ]
        repositories = {}
        for each in volumes:
            snapshot = companion_snapshots.get(each.name, request.snapshot)
            repositories[each.name] = choose_snapshot(candidates[each.name], each, snapshot).key
        plan = controller.planner().restore(volumes, self._node(request.node_id), repositories, request)
        return Empty(index=await controller.begin(plan))

    async def _take_copies(self, volume: DynamicVolume, request: api.VolumeRestoreRequest) -> Empty:
        """A move follows, unless their jobs are to run where the copies are. Raises: InvalidInput, Conflict."""
        if not request.force or request.snapshot:
            raise InvalidInput("copies replace a volume only with force, and without a snapshot")
        state, controller = self._context.state, self._leader().volumes
        records = switch_to_copies(state, volume, request.excluded)
        home, wanted = state.node(records[1].node_id), self._node(request.node_id)
        assert home is not None
        stays = wanted.id == home.id if wanted else controller.planner().can_run_on(volume, home)
        # a separate task keeps this log entry from using up the write id of the client's request
        index = await asyncio.ensure_future(controller.switch(records))
        if stays:
            return Empty(index=index)
        returned = find_volume(state, volume.namespace, records[0].id)
        try:
            return Empty(index=await controller.begin(controller.planner().move(returned, wanted)))
        except Conflict as error:
            raise Conflict(
                f'volume "{returned.name}" has the data of its copy on node {home.name} now, and later writes are '
                f"lost. But its job has no place to run: {error.message}"
            ) from None

    @handles(api.VOLUME_ACCEPT)
    async def accept(self, request: api.VolumeWrite, call: Call) -> Empty:
        """Let jobs use a directory as it is. Raises: NotFound, InvalidInput, Conflict."""
        state = self._context.state
        volume = self._volume(request)
        if volume.role is Role.FOUND and volume.state == READY:
            return Empty(index=await self._leader().volumes.switch(accepted_with(state, volume)))
        require_idle(state, volume, needs_data=False)
        if why := out_of_reach(state, volume):
            raise Conflict(f'volume "{volume.name}" cannot be accepted: {why}')
        for alloc in state.volumes.users([volume], leaving=False):
            if any(task.state == "running" for task in alloc.task_states.values()):
                raise Conflict(
                    f'job "{alloc.job_id}" still writes to the directory that volume "{volume.name}" had when it '
                    "started; stop the job, copy the data again, and then accept the copy"
                )
        return await self._put(
            replace(volume, adoption=Adoption.ACCEPTED, is_unfilled=False, state_description="")
        )

    async def _put(self, volume: DynamicVolume) -> Empty:
        command = VolumesPut(time_ns=self._context.clock.now_ns(), volumes=(volume,))
        return await self._commit(command)

    @handles(api.VOLUME_CONFIRM)
    async def confirm(self, request: api.VolumeWrite, call: Call) -> Empty:
        """Confirm that a much smaller snapshot is right, so that old ones expire again. Raises: NotFound, Conflict."""
        volume = self._volume(request)
        row = stored_repository(self._context.state, volume)
        if row is None or not row.shrunk:
            raise Conflict(f'no snapshot of volume "{volume.name}" waits for a confirmation')
        command = BackupRepositoryUpdate(time_ns=self._context.clock.now_ns(), key=row.key, shrunk="")
        return await self._commit(command)

    @handles(api.VOLUME_CANCEL)
    async def cancel(self, request: api.VolumeWrite, call: Call) -> Empty:
        """Cancel the move, restore or backup that is in progress. Raises: NotFound, Conflict."""
        volume = self._volume(request)
        if volume.operation is None or not volume.step:
            raise Conflict(f'volume "{volume.name}" has no move, restore or backup in progress')
        if volume.operation.kind in (MOVE, RESTORE):
            call.require(f"host-volume-{volume.operation.kind}", volume.namespace)
        return Empty(index=await self._leader().volumes.end_step(volume, None, "it was cancelled"))

    @handles(api.VOLUME_RELEASE)
    async def release(self, request: api.ReleaseRequest, call: Call) -> Empty:
        """Remove a job's bindings to a volume; the name "" stands for its host paths. Raises: NotFound."""
        context = self._context
        namespace = namespace_of(request.namespace)
        bound_id = context.state.volumes.bound_id
        named = context.state.job(namespace, request.job_id)
        job_id = bound_id(named) if named is not None else request.job_id
        names = sorted({binding.volume for binding in context.state.volumes.bindings(namespace, job_id)})
        if request.volume not in names:
            known = ", ".join(each or "host paths" for each in names) or "nothing"
            raise NotFound(
                f"job {job_id!r} is not bound to {request.volume or 'host paths'}; it is bound to {known}"
            )
        jobs = (
            job
            for job in context.state.jobs()
            if job.namespace == namespace and bound_id(job) == job_id and not is_parent(job)
        )
        command = BindingsRelease(
            time_ns=context.clock.now_ns(),
            namespace=namespace,
            job_id=job_id,
            volume=request.volume,
            evaluations=tuple(
                context.evaluation(job, Trigger.QUEUED_ALLOCS) for job in jobs if job.status != JobStatus.DEAD
            ),
        )
        return await self._commit(command)

    # ---- repositories ----

    @handles(api.REPOSITORY_LIST)
    async def repositories(self, request: Query, call: Call) -> api.RepositoryListResponse:
        """The repositories of a namespace, or of all of them (`*`), and those of the servers."""
        state = self._context.state
        is_listed = listed(request, call)
        check_namespace(state, request, call)

        def read() -> api.RepositoryListResponse:
            rows = (
                replace(each, secret=None)
                for each in visible_repositories(state, call)
                if (not each.namespace or is_listed(each.namespace))
                and each.volume_name.startswith(request.prefix)
            )
            found, token = page(rows, lambda each: each.key, request)
            index = max(state.table_index("volumes"), 1)
            return api.RepositoryListResponse(
                index=index, repositories=tuple(found), next_token=token, writer=state.volumes.writer
            )

        return await blocking(self._context, request, read, "volumes")

    @handles(api.BACKUP_PASSWORD)
    async def password(self, request: api.NameWrite, call: Call) -> api.PasswordResponse:
        """The passwords of a volume's repositories, even if the volume was deleted. Raises: NotFound."""
        rows = repositories_of(self._context.state, namespace_of(request.namespace), request.name, call)
        if not rows:
            raise NotFound(
                f"no volume with the name {request.name!r} has backups; `encamp volume backups` lists all"
            )
        rows.sort(key=lambda row: row.newest_ns)
        return api.PasswordResponse(repositories=tuple(map(self._repositories.password, rows)))

    # ---- archives ----

    @handles(api.VOLUME_EXPORT)
    async def export(self, request: api.VolumeExportRequest, call: Call) -> None:
        """Pass on the node's archive."""
        await self._ask_node(api.READ_ARCHIVE, self._volume(request), call, path=request.path)

    @handles(api.VOLUME_IMPORT)
    async def import_(self, request: api.VolumeWrite, call: Call) -> None:
        """Pass an archive on to the node."""
        state = self._context.state
        volume = self._volume(request)
        require_idle(state, replace(volume, is_unfilled=False))
        if why := state.volumes.in_use(volume):
            raise Conflict(f'volume "{volume.name}" {why}')
        if not volume.is_unfilled:
            # Mark the volume as unfilled until its node reports that it has files. A separate task keeps this log
            # entry from using up the write id of the client's request.
            await asyncio.ensure_future(self._put(replace(volume, is_unfilled=True)))
        space = state.scopes.namespace(volume.namespace)
        await self._ask_node(api.WRITE_ARCHIVE, volume, call, is_restricted=space is None or space.restricted)

    @handles(api.VOLUME_CHECK_SEED)
    async def check_seed(self, request: api.SeedRequest, call: Call) -> api.SeedResponse:
        """Pass on the node's comparison. Raises: InvalidInput."""
        volume = self._volume(request)
        if request.digests and (volume.kind is not VolumeKind.SEEDED or volume.copy_of):
            raise InvalidInput(f'volume "{volume.name}" has no such mount of a Compose project')
        if not all(path.split("/")[0] == DATA and ".." not in path.split("/") for path in request.digests):
            raise InvalidInput(f"the paths of a seed must be below {DATA}")
        if any(".." in path.split("/") for path in request.hidden):
            raise InvalidInput("a folder must be inside the volume")
        found: api.SeedResponse = await self._ask_node(
            api.CHECK_SEED, volume, call, digests=request.digests, wins=request.wins, hidden=request.hidden
        )
        return found

    async def _ask_node(
        self, operation: Operation[Any, Any], volume: DynamicVolume, call: Call, **fields: Any
    ) -> Any:
        node = self._context.state.node(volume.node_id)
        if why := out_of_reach(self._context.state, volume):
            raise Conflict(f'volume "{volume.name}" cannot be reached: {why}')
        assert node is not None
        request = api.NodeVolumeRequest(id=volume.node_id, storage_id=volume.storage_id, **fields)
        return await self._to_node.ask(operation, request, node, call)

    # ---- for nodes ----

    @handles(api.NODE_FETCH_FILES)
    async def fetch(self, request: api.FetchFilesRequest, call: Call) -> api.FilePage:
        """Pass a page of a volume's files to the destination of its move in progress. Raises: PermissionDenied."""
        await self._context.catch_up(request.state_index)
        state = self._context.state
        node = authenticate(state, request.node_id, request.secret_id)
        volume = state.volumes.get(request.namespace, request.name, request.source_node_id)
        move = volume.operation if volume is not None and volume.step else None
        is_moving_there = (
            move is not None
            and move.id == request.operation_id
            and move.kind == MOVE
            and move.target_node_id == node.id
        )
        if volume is None or not is_moving_there:
            raise PermissionDenied(f'volume "{request.name}" is not moving to node {node.name}')
        found: api.FilePage = await self._ask_node(api.READ_FILES, volume, call, query=request.query)
        return found

    @handles(api.NODE_REPORT_UNLISTED)
    async def report_unlisted(self, request: api.UnlistedVolumeRequest, call: Call) -> Empty:
        """Recreate the record of a node's volume that a restore of the state has lost.

        Raises: InvalidInput, Unavailable.
        """
        context = self._context
        state = self._context.state
        await context.read_barrier()
        node = authenticate(state, request.node_id, request.secret_id)
        if request.listed_index >= state.restored_index:
            return Empty(index=state.index)
        async with self._adding:
            record = record_for(state, node, request.volume, context.ids.new())
            return Empty(index=state.index) if record is None else await self._put(record)

    @handles(api.NODE_ADD_VOLUME)
    async def add_anonymous(self, request: api.AnonymousVolumeRequest, call: Call) -> Empty:
        """Store the volume in which a node keeps the anonymous volumes of a group. Raises: PermissionDenied."""
        context = self._context
        state = self._context.state
        await context.read_barrier()
        node = authenticate(state, request.node_id, request.secret_id)
        alloc = state.alloc(request.alloc_id)
        job = None
        group = None
        if alloc is not None and alloc.node_id == node.id:
            job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
            group = job.group(alloc.task_group) if job is not None else None
        is_valid_directory = VOLUME_ID.fullmatch(request.directory)
        if job is None or group is None or not group.keep_anonymous_volumes or not is_valid_directory:
            raise PermissionDenied(
                f"allocation {request.alloc_id} keeps no anonymous volumes on node {node.name}"
            )
        volume = DynamicVolume(
            id=context.ids.new(),
            directory=request.directory,
            name=anonymous_name(job.id, group.name),
            namespace=job.namespace,
            node_id=node.id,
            node_pool=node.node_pool,
            plugin_id=MKDIR,
            capabilities=USUAL_CAPABILITIES,
            revision=1,
        )
        if has_one_anonymous_volume(job, group):
            volume = with_default_policy(state, volume, context.clock.wall_ns())
        is_new = state.volumes.get(*volume.key) is None
        if is_new and all(other.storage_id != request.directory for other in state.volumes.all()):
            await context.propose(VolumesPut(time_ns=context.clock.now_ns(), volumes=(volume,)))
        return Empty(index=state.index)
