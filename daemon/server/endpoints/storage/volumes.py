"""HostVolume.*: what operators ask of dynamic host volumes, and what nodes report about them."""

import asyncio
from collections.abc import Collection
from contextlib import suppress

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.base import Empty, IdQuery, Query
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, InvalidInput, NotFound, NotLeader
from daemon.model.node import VOLUME_PROBLEM, Node
from daemon.model.scopes import Capabilities, Namespace
from daemon.model.storage.backup import RESTIC_ATTRIBUTE
from daemon.model.storage.volume import (
    DELETING,
    FOLDER_SUFFIX,
    MOUNTED_AT_MAX,
    READY,
    UNAVAILABLE,
    Adoption,
    DynamicVolume,
    VolumeKind,
    settled,
)
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.volumes.moves import NO_RESTIC, backed_up_together
from daemon.server.controllers.volumes.placement import (
    changed,
    find_volume,
    out_of_reach,
    placed,
    require_new_name,
)
from daemon.server.controllers.volumes.policies import require_valid, with_default_policy
from daemon.server.controllers.volumes.repositories import stored_repository
from daemon.server.endpoints.base import Endpoints, Parts, blocks_on
from daemon.server.nodes import evals
from daemon.server.places import limited_volume
from daemon.server.queries import blocking, check_namespace, find, listed, namespace_of, page
from daemon.state.commands import VolumeClaimRemove, VolumesForget, VolumesPut


class VolumeEndpoints(Endpoints):
    """Handlers about volumes."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        #: two new volumes of one name would otherwise choose the same node.
        self._placing = asyncio.Lock()

    def _node_id(self, text: str) -> str:
        """The id of the node with this prefix, or else with this name. Raises: NotFound, InvalidInput."""
        state = self._context.state
        try:
            node: Node = find(state, "node", text)
        except NotFound:
            named = [node for node in state.nodes() if node.name == text and not node.lost]
            if len(named) != 1:
                raise
            (node,) = named
        return node.id

    @handles(api.VOLUME_PUT)
    async def put(self, request: api.VolumePutRequest, call: Call) -> Empty:
        """Write what is wanted; the volume is pending until its node has reported. Raises: InvalidInput, Conflict."""
        state = self._context.state
        wanted = self._requested_volume(request)
        if wanted.host_path or not wanted.plugin_id:
            call.require("host-volume-register", wanted.namespace)
        space = state.scopes.namespace(wanted.namespace)
        if space is None:
            raise InvalidInput(f"there is no namespace {wanted.namespace!r}")
        if wanted.kind is VolumeKind.FOLDER and wanted.host_path:
            _check_may_mount(space, call)
        require_valid(state, wanted, call)
        stored = None if request.is_new else find_volume(state, wanted.namespace, wanted.id)
        if stored is not None and stored.directory:
            # the volume may have moved, so ignore the node and the pool that its specification file still names
            wanted = replace(wanted, node_id="", node_pool="")
        if wanted.node_id:
            wanted = replace(wanted, node_id=self._node_id(wanted.node_id))
        if stored is not None:
            if request.keeps_backup:
                wanted = replace(wanted, backup=stored.backup)
            if why := out_of_reach(state, stored):
                raise Conflict(f'volume "{stored.name}" cannot be changed: {why}')
            return await self._write(changed(stored, wanted))
        if request.keeps_backup and wanted.backup is None:
            wanted = with_default_policy(state, wanted, self._context.clock.wall_ns())
        return await self._create(wanted, space, request)

    def _requested_volume(self, request: api.VolumePutRequest) -> DynamicVolume:
        """The request's volume, after resetting the fields that a client may not set."""
        records_first_backup = self._context.state.feature_level >= DynamicVolume.newer["awaits_first_backup"]
        return replace(
            request.volume,
            namespace=namespace_of(request.namespace),
            state_description="",
            operation=None,
            directory="",
            copy_of="",
            superseded_by="",
            moved_ns=0,
            reinstated_from="",
            beside="",
            restored_in_place="",
            identity="",
            is_standby=False,
            recorded_kind=None,
            recorded_owner="",
            mounted_at=tuple(place[:1000] for place in request.volume.mounted_at[:MOUNTED_AT_MAX]),
            adoption=Adoption.NONE,
            backup_tried_ns=self._context.clock.wall_ns() if request.volume.backup else 0,
            awaits_first_backup=records_first_backup and request.volume.backup is not None,
        )

    async def _create(self, wanted: DynamicVolume, space: Namespace, request: api.VolumePutRequest) -> Empty:
        """Choose a node for a new volume, and store it. Raises: InvalidInput, Conflict."""
        state = self._context.state
        async with self._placing:
            if state.volumes.find(wanted.id):
                return Empty(index=state.index)  # a copy of this request was here first
            if any(each.directory == wanted.id for each in state.volumes.all()):
                raise InvalidInput(f"the id {wanted.id} belongs to the directory of another volume")
            if wanted.kind is VolumeKind.FOLDER and wanted.host_path:
                place = wanted.node_id, wanted.host_path
                if any((each.node_id, each.host_path) == place for each in state.volumes.all()):
                    raise InvalidInput(
                        f"{wanted.host_path} belongs to another volume or project, perhaps in another namespace; "
                        "`x-encamp: {in_place: false}` gives this project a copy"
                    )
            if not (wanted.node_id or request.is_another):
                require_new_name(state, wanted)
            if request.job_id and not wanted.node_id:
                # use the node that has the job's host paths, if any; a binding to those names no volume
                bindings = state.volumes.bindings(wanted.namespace, request.job_id)
                host_path_nodes = (binding.node_id for binding in bindings if not binding.volume)
                wanted = replace(wanted, node_id=next(host_path_nodes, ""))
            wanted = limited_volume(state, space, wanted)
            record = placed(
                state, wanted, may_choose=not request.needs_known_node, is_private=request.is_private
            )
            return await self._write(record)

    @handles(api.VOLUME_DELETE)
    async def delete(self, request: api.VolumeDeleteRequest, call: Call) -> Empty:
        """Tell the node to remove a volume, or forget it. Raises: NotFound, Conflict."""
        state = self._context.state
        volume = find_volume(state, request.namespace, request.id)
        if why := state.volumes.in_use(volume):
            raise Conflict(f'volume "{volume.name}" {why}')
        if request.force:
            return await self._forget(volume)
        if why := out_of_reach(state, volume):
            raise Conflict(
                f'volume "{volume.name}" cannot be deleted: {why}; -force deregisters it and leaves its data'
            )
        return await self._write(
            replace(volume, state=DELETING, state_description="", revision=volume.revision + 1)
        )

    @handles(api.NODE_REPORT_VOLUME)
    async def report(self, request: api.VolumeReportRequest, call: Call) -> Empty:
        """Note what a node has done with one of its own volumes."""
        # catch up first: the node may have learned of the volume from a server with a newer state
        await self._context.read_barrier()
        state = self._context.state
        node = authenticate(state, request.node_id, request.secret_id)
        for volume in state.volumes.find(request.id):
            if volume.id != request.id or volume.node_id != node.id:
                continue
            after = settled(volume, request.outcome)
            if after is None:
                return await self._forget(volume)
            if after != volume:
                return await self._write(after)
        return Empty(index=state.index)

    async def _write(self, volume: DynamicVolume) -> Empty:
        context = self._context
        node = context.state.node(volume.node_id)
        evaluations = evals.for_system_jobs(context, node) if node and volume.state == READY else ()
        command = VolumesPut(time_ns=context.clock.now_ns(), volumes=(volume,), evaluations=evaluations)
        return await self._commit(command)

    async def _forget(self, volume: DynamicVolume) -> Empty:
        context = self._context
        # groups that waited for this volume may take another one now
        keys = sorted({(each.namespace, each.job_id) for each in context.state.volumes.claims_on(volume)})
        jobs = (context.state.job(*key) for key in keys)
        evaluations = tuple(
            context.evaluation(job, Trigger.QUEUED_ALLOCS) for job in jobs if job is not None and not job.stop
        )
        command = VolumesForget(
            time_ns=context.clock.now_ns(), volume_ids=(volume.id,), evaluations=evaluations
        )
        return await self._commit(command)

    @handles(api.VOLUME_LIST)
    async def list(self, request: Query, call: Call) -> api.VolumeListResponse:
        """The volumes of a namespace, or of all of them (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        check_namespace(state, request, call)

        def read() -> api.VolumeListResponse:
            rows = (
                each
                for each in state.volumes.all()
                if is_listed(each.namespace) and each.id.startswith(request.prefix)
            )
            found, token = page(rows, lambda each: f"{each.namespace}\0{each.name}\0{each.node_id}", request)
            index = max(state.table_index("volumes"), 1)
            return api.VolumeListResponse(
                index=index, volumes=tuple(map(self._shown, found)), next_token=token
            )

        return await blocking(self._context, request, read, "volumes")

    @handles(api.VOLUME_SUMMARIES)
    async def summaries(self, request: Query, call: Call) -> api.VolumeSummariesResponse:
        """Like `list`, with the node, the jobs and the backups of each."""
        found = await self.list(request, call)
        summaries = tuple(map(self._summary, found.volumes))
        return api.VolumeSummariesResponse(
            index=found.index, summaries=summaries, next_token=found.next_token
        )

    def _is_unheard(self, node: Node) -> bool:
        """Whether this server has no recent heartbeat that proves the node to be alive."""
        try:
            heartbeats = self._leader().nodes.heartbeats
        except NotLeader:
            return True
        # a node that is no longer watched is about to be marked as down
        return node.id in heartbeats.unconfirmed or node.id not in heartbeats

    def _has_unheard_destination(self) -> bool:
        """Whether a restore could choose a node that this leader knows only from the state."""
        try:
            unconfirmed = self._leader().nodes.heartbeats.unconfirmed
        except NotLeader:
            return False
        nodes = map(self._context.state.node, unconfirmed)
        return any(node is not None and node.ready for node in nodes)

    def _summary(self, volume: DynamicVolume) -> api.VolumeSummary:
        state = self._context.state
        node = state.node(volume.node_id)
        writers = {
            *state.volumes.bound_jobs(volume),
            *(each.job_id for each in state.volumes.writers(volume)),
        }
        jobs = writers | {alloc.job_id for alloc, _ in state.volumes.uses(volume)}
        summary = api.VolumeSummary(
            volume=volume,
            node_name=node.name if node else "",
            is_lost=node is None or node.lost,
            is_shut_down=node is not None and node.lost and node.is_drained,
            is_unheard=self._has_unheard_destination()
            if node is None or node.lost
            else self._is_unheard(node),
            jobs=tuple(sorted(jobs)),
            is_vacant=state.volumes.is_vacant(volume),
            writers=tuple(sorted(writers)),
            former_writers=tuple(job for job in sorted(writers) if state.volumes.is_left_by(volume, job)),
        )
        if (row := stored_repository(state, volume)) is None:
            return summary
        problem = self._backup_problem(volume) or row.error or row.shrinkage or row.warning
        return replace(
            summary, snapshots=len(row.snapshots), last_backup_ns=row.newest_ns, backup_problem=problem
        )

    @handles(api.VOLUME_GET)
    @blocks_on("volumes")
    def get(self, request: IdQuery, call: Call) -> api.VolumeResponse:
        """One volume. Raises: NotFound, InvalidInput."""
        state = self._context.state
        volume = find_volume(state, request.namespace, request.id)
        operation_id = volume.operation.id if volume.operation else ""
        parts = self._progress(operation_id, volume)
        copies = (each for each in state.volumes.all() if each.is_copy_of(volume) and each.superseded_by)
        # a restore supersedes a database's standbys too, and gives its own copy's id to the data that it replaces
        by_age = sorted(copies, key=lambda each: (each.modify_index, each.id == volume.storage_id))
        row = stored_repository(state, volume)
        return api.VolumeResponse(
            bound_jobs=tuple(state.volumes.bound_jobs(volume)),
            done_bytes=sum(done for done, _ in parts),
            total_bytes=sum(total for _, total in parts),
            companions=tuple(
                each.name
                for each in state.volumes.in_operation(operation_id)
                if each != volume and not each.copy_of
            ),
            superseded=tuple(each.name for each in by_age),
            repository=replace(row, secret=None) if row else None,
            backup_problem=self._backup_problem(volume),
            backed_up_with=tuple(each.name for each in backed_up_together(state, volume)[1:]),
            index=volume.modify_index,
            volume=self._shown(volume),
            allocations=tuple(state.volumes.users([volume], leaving=False)),
            claims=tuple(state.volumes.claims_on(volume)),
        )

    @handles(api.CLAIM_LIST)
    async def claims(self, request: api.ClaimListRequest, call: Call) -> api.ClaimListResponse:
        """The claims in a namespace, or in all of them (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        check_namespace(state, request, call)

        def read() -> api.ClaimListResponse:
            names = {each.id: each.name for each in state.volumes.all()}
            stubs = (
                api.ClaimStub(
                    id=each.id,
                    namespace=each.namespace,
                    job_id=each.job_id,
                    task_group_name=each.task_group,
                    alloc_id=each.alloc_id,
                    volume_id=each.volume_id,
                    volume_name=names.get(each.volume_id, ""),
                )
                for each in state.volumes.all_claims()
                if is_listed(each.namespace)
                and each.id.startswith(request.prefix)
                and request.job_id in ("", each.job_id)
                and request.task_group in ("", each.task_group)
                and request.volume_name in ("", names.get(each.volume_id))
            )
            found, token = page(sorted(stubs, key=lambda each: each.id), lambda each: each.id, request)
            index = max(state.table_index("volumes"), 1)
            return api.ClaimListResponse(index=index, claims=tuple(found), next_token=token)

        return await blocking(self._context, request, read, "volumes")

    @handles(api.CLAIM_DELETE)
    async def delete_claim(self, request: api.IdWrite, call: Call) -> Empty:
        """Remove a claim. Raises: NotFound, Conflict."""
        context = self._context
        namespace = namespace_of(request.namespace)
        in_namespace = (claim for claim in context.state.volumes.all_claims() if claim.namespace == namespace)
        claim = next((claim for claim in in_namespace if claim.id == request.id), None)
        if claim is None:
            raise NotFound(f"no claim in namespace {namespace!r} has the id {request.id[:64]!r}")
        # a group that waited for the claimed volume may take another one now
        job = context.state.job(claim.namespace, claim.job_id)
        evaluations = (context.evaluation(job, Trigger.QUEUED_ALLOCS),) if job and not job.stop else ()
        command = VolumeClaimRemove(time_ns=context.clock.now_ns(), claim=claim, evaluations=evaluations)
        return await self._commit(command)

    def _backup_problem(self, volume: DynamicVolume) -> str:
        node = self._context.state.node(volume.node_id)
        if volume.backup is None or node is None or RESTIC_ATTRIBUTE in node.attributes:
            return ""
        return f"its node cannot take backups: {NO_RESTIC}"

    def _progress(self, operation_id: str, volume: DynamicVolume) -> Collection[tuple[int, int]]:
        """(done bytes, total bytes) for each volume in the current step. Only the leader knows them."""
        with suppress(NotLeader):
            return self._leader().volumes.progress.get((operation_id, volume.step), {}).values()
        return ()

    def _shown(self, volume: DynamicVolume) -> DynamicVolume:
        """The record for users: `state` holds the more detailed `status`, or UNAVAILABLE if there is a problem."""
        volume = self._with_path_problem(volume)
        node_problem = out_of_reach(self._context.state, volume)
        if not node_problem:
            return replace(volume, state=volume.status)
        keeps_status = volume.state == DELETING or bool(volume.copy_of)
        return replace(
            volume, state=volume.status if keeps_status else UNAVAILABLE, state_description=node_problem
        )

    def _with_path_problem(self, volume: DynamicVolume) -> DynamicVolume:
        """Mark a ready volume as unavailable, if its node reports a problem with its path."""
        if volume.state != READY:
            # clients would take a description for the failure of the change that is in progress
            return volume
        node = self._context.state.node(volume.node_id)
        problem = node.attributes.get(VOLUME_PROBLEM + volume.host_path) if node is not None else None
        return replace(volume, state=UNAVAILABLE, state_description=problem) if problem else volume


def _check_may_mount(space: Namespace, call: Call) -> None:
    """Require that the caller may run Docker jobs in the namespace, to register a Compose project's folder.

    Nodes accept such a folder anywhere below Docker's `allowed_paths`, which only Docker jobs can otherwise mount.
    Raises: PermissionDenied, InvalidInput.
    """
    call.require("register-job", space.name)
    limits = space.capabilities or Capabilities()
    enabled = limits.enabled_task_drivers
    if "docker" in limits.disabled_task_drivers or (enabled and "docker" not in enabled):
        raise InvalidInput(
            f"names that end in {FOLDER_SUFFIX} are for Compose projects, and namespace {space.name!r} does not "
            "allow the docker driver; choose another name"
        )
