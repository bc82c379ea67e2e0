"""Node.BeginVolumeStep and Node.ReportVolumeStep: confirms the steps of volume operations, and stores their results."""

import asyncio

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.base import Empty
from daemon.dependencies.restores import running_workers
from daemon.model.errors import Conflict, NotFound, Unavailable
from daemon.model.storage.backup import DAY_NS
from daemon.model.storage.volume import READY, RESTORE, DynamicVolume, Step, VolumeOperation
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.volumes.meetings import Meetings
from daemon.server.controllers.volumes.migrations import awaits_migration
from daemon.server.controllers.volumes.orders import Members
from daemon.server.controllers.volumes.replacements import arriving_tasks
from daemon.server.endpoints.base import Endpoints
from daemon.state.commands import BackupRepositoryUpdate

#: these run a `before` action, take a snapshot, or lead to a stop.
_NOT_IN_MIGRATIONS = (Step.CHECK, Step.BACKUP, Step.WAIT, Step.PAUSED_BACKUP)
#: how long one call waits for the other nodes of a freeze, and how often it looks.
_MEETING_S = 2.0
_MEETING_POLL_S = 0.01


class VolumeStepEndpoints(Endpoints):
    """The handlers."""

    async def _performing(self, request: api.StepReport | api.FreezeVote, step: Step) -> DynamicVolume:
        """The record whose current step the node speaks of. Raises: NotFound."""
        await self._context.read_barrier()
        node = authenticate(self._context.state, request.node_id, request.secret_id)
        for each in self._context.state.volumes.in_operation(request.operation_id):
            is_reported_volume = each.id == request.volume_id and each.node_id == node.id
            if is_reported_volume and each.step_to_perform == step:
                return each
        raise NotFound(f"the step {step} of operation {request.operation_id} is over")

    def _day_of_step(self, record: DynamicVolume) -> int:
        """The day on which the current step began, which is the same in its grant and at its end."""
        assert record.operation is not None
        return self._context.state.calendar.day_ns(record.operation.modify_time_ns) // DAY_NS

    @handles(api.NODE_BEGIN_STEP)
    async def begin_step(self, request: api.StepReport, call: Call) -> api.StepGrant:
        """Confirm a step, and give the node what it needs for it.

        A node asks before it touches any data, because it may know the step from a server that lags behind.
        Raises: NotFound, Conflict, Unavailable.
        """
        record = await self._performing(request, request.step)
        assert record.operation is not None
        _require_performable(record.operation)
        state = self._context.state
        if request.step in _NOT_IN_MIGRATIONS and self._awaits_migration(record.operation):
            raise Unavailable("a migration is running", retry_after_s=0.5)
        if request.step is Step.WAIT and any(
            running_workers(state, state.volumes.in_operation(request.operation_id))
        ):
            raise Unavailable("a worker is finishing its job", retry_after_s=0.5)
        access = self._repositories.access
        tasks: tuple[api.ArrivingTask, ...] = ()
        if request.step in (Step.COPY, Step.RESTORE):
            tasks = arriving_tasks(state, state.volumes.in_operation(request.operation_id), self._logins)
        written = self._to_swap(record.operation, record.node_id)
        if not request.step.uses_restic:
            return api.StepGrant(index=state.index, tasks=tasks, written=written)
        members = Members(state, record)
        if any(each.copy_of and each.state != READY for each in members.records):
            raise Unavailable("not all new directories have been created yet", retry_after_s=0.5)
        if request.step is Step.PRUNE:
            for each in members.records:
                self._leader().state_backups.require_stored(members.repository(each), record.modify_index)
        today = self._day_of_step(record)
        orders = tuple(
            members.order(each, access(members.repository(each)), today) for each in members.records
        )
        return api.StepGrant(index=state.index, orders=orders, tasks=tasks, written=written)

    def _awaits_migration(self, operation: VolumeOperation) -> bool:
        """Raises: Conflict."""
        state = self._context.state
        return awaits_migration(state, state.volumes.in_operation(operation.id), self._context.clock.now_ns())

    def _to_swap(self, operation: VolumeOperation, node_id: str) -> dict[str, tuple[str, ...]]:
        volumes = self._context.state.volumes
        records = volumes.in_operation(operation.id) if Step.SWAP in operation.steps else ()
        reverted = self._leader().volumes.reverted_job(operation.id) if records else None
        return {
            record.storage_id: tuple(sorted(volumes.written_subpaths(record, reverted)))
            for record in records
            if record.node_id == node_id
            and record.operation
            and record.operation.in_place
            and not record.copy_of
        }

    @handles(api.NODE_MEET_FOR_FREEZE)
    async def meet_for_freeze(self, request: api.FreezeVote, call: Call) -> api.FreezeVerdict:
        """Respond when all nodes of a backup have come equally far. Raises: NotFound, Conflict, Unavailable."""
        record = await self._performing(request, Step.BACKUP)
        assert record.operation is not None
        state = self._context.state
        node_ids = {each.node_id for each in state.volumes.in_operation(request.operation_id)}
        is_alone = len(node_ids) == 1
        if self._awaits_migration(record.operation):
            if request.meeting is api.Meeting.READY:
                raise Unavailable("a migration is running", retry_after_s=0.5)
            request = replace(request, problem="a migration has begun")
        members = Members(state, record)
        tags = {each.storage_id: members.tags(each) for each in members.records}
        meetings = self._leader().volumes.meetings.setdefault(request.operation_id, Meetings())
        meetings.add(request, is_alone=is_alone)
        for _ in range(round(_MEETING_S / _MEETING_POLL_S)):
            if (problem := meetings.problem(request, node_ids)) is not None:
                return api.FreezeVerdict(index=state.index, problem=problem, is_alone=is_alone, tags=tags)
            await asyncio.sleep(_MEETING_POLL_S)
        # its vote was lost with an earlier leader
        if any(
            each.operation and each.operation.is_step_done
            for each in state.volumes.in_operation(request.operation_id)
        ):
            raise Conflict("the leader has changed during the freeze; try again", interrupted=True)
        raise Unavailable("another node of the backup is not ready yet", retry_after_s=0.1)

    @handles(api.NODE_REPORT_STEP)
    async def report_step(self, request: api.StepReport, call: Call) -> Empty:
        """Keep a step's progress in the leader's memory, and write its end to the log."""
        record = await self._performing(request, request.step)
        context = self._context
        volumes = self._leader().volumes
        progress = volumes.progress.setdefault((request.operation_id, request.step), {})
        progress[record.id] = request.done_bytes, request.total_bytes
        if not request.has_ended:
            return Empty(index=context.state.index)
        if request.is_unfrozen and request.step is Step.BACKUP:
            return Empty(index=await volumes.end_unfrozen(record, request.error))
        if request.step.uses_restic:
            return Empty(index=await self._end_for_all(record, request))
        index = await volumes.end_step(
            record,
            request.step,
            request.error,
            is_interrupted=request.is_interrupted,
            warning=request.warning,
        )
        return Empty(index=index)

    async def _end_for_all(self, record: DynamicVolume, report: api.StepReport) -> int:
        """Store the results of a step that has run restic for all volumes of an operation.

        Returns the index of the last log entry.
        """
        assert record.operation is not None
        members = Members(self._context.state, record)
        if report.step is Step.LIST and (why := members.vanished(report.listings)):
            # the listing is not stored, so a second attempt is refused too
            return await self._leader().volumes.end_step(record, report.step, why)
        for row in members.damaged(report.error):
            now_ns = self._context.clock.now_ns()
            await self._context.propose(
                BackupRepositoryUpdate(time_ns=now_ns, key=row.key, error=report.error, is_damaged=True)
            )
        for each in members.records:
            if each.storage_id in report.listings:
                await self._store_listing(each, members.repository(each).key, report)
        error = report.error
        warning = report.warning
        snapshots: dict[str, str] = {}
        try:
            if not error and report.step in (Step.BACKUP, Step.PAUSED_BACKUP):
                snapshots = members.stored()
            elif (
                not error
                and report.step is Step.LIST
                and record.operation.kind == RESTORE
                and members.is_first
            ):
                snapshots, warning = members.to_restore()
                warning = "; ".join(filter(None, (warning, *members.readers_left_behind())))
        except (Conflict, NotFound) as refusal:
            error = refusal.message
        return await self._leader().volumes.end_step(
            record,
            report.step,
            error,
            is_interrupted=report.is_interrupted,
            snapshots=snapshots,
            warning=warning,
        )

    async def _store_listing(self, record: DynamicVolume, key: str, report: api.StepReport) -> None:
        listing = report.listings[record.storage_id]
        command = BackupRepositoryUpdate(time_ns=self._context.clock.now_ns(), key=key, details=listing)
        if report.step is Step.PRUNE and not report.error:
            command = replace(
                command,
                error="",
                warning=report.warning,
                verified_day=self._day_of_step(record),
                is_damaged=False,
            )
        await self._context.propose(command)


def _require_performable(operation: VolumeOperation) -> None:
    """Nodes run restic only through a performer, and stop users only by a pause. Raises: Conflict."""
    lacks_performer = not operation.performer and any(step.uses_restic for step in operation.steps)
    lacks_pause = not operation.pauses and Step.STOP in operation.steps
    if lacks_performer or lacks_pause:
        raise Conflict(f"the {operation.kind} was begun before an upgrade, and cannot continue; try again")
