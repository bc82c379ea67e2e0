"""The controller of volume operations: begins scheduled backups and the moves of drains, and ends what is stuck."""

from __future__ import annotations

import logging
from collections.abc import Callable

from msgspec.structs import replace

from daemon.fleet.fleet import Fleet
from daemon.model.base import NS_PER_S
from daemon.model.disruption import BUDGET_SINCE, Disruption
from daemon.model.enums import JobStatus, Trigger
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.volume import BACKUP, MOVE, RESTORE, DynamicVolume, Step, VolumeOperation
from daemon.server.context import ServerContext
from daemon.server.controller import Controller
from daemon.server.disruptions.grants import Grants
from daemon.server.volumes import rules
from daemon.server.volumes.moves import Planner, require_idle
from daemon.server.volumes.repositories import Repositories, repository_of
from daemon.state.changes import Changes
from daemon.state.commands import BackupRepositoryUpdate, VolumeOperationBegin, VolumeStepEnd

log = logging.getLogger("encamp.volumes")

#: the longest time between two passes: while something is in progress, and while only backups are scheduled.
_BUSY_S = 1.0
_IDLE_S = 60.0


class VolumeController(Controller):
    """Idle unless a volume has an operation or a schedule."""

    topics = ("nodes", "volumes")
    log = log
    failure = "processing volume operations failed and will be retried"
    pause_s = 0.05

    def __init__(
        self, context: ServerContext, repositories: Repositories, fleet: Callable[[], Fleet], grants: Grants
    ) -> None:
        super().__init__(context)
        self._repositories = repositories
        self._fleet = fleet
        self._grants = grants
        #: operation id and step -> volume id -> bytes done and in all. Only this leader knows them.
        self.progress: dict[tuple[str, Step | None], dict[str, tuple[int, int]]] = {}

    def observe(self, changes: Changes) -> None:
        """Wake for changes of volumes, and for drains that move them."""
        drains = (node.drain_strategy for _, node in changes.nodes if node is not None)
        if "volumes" in changes.tables or (
            changes.nodes and any(each and each.move_volumes for each in drains)
        ):
            self.wake()

    async def reconcile(self) -> float | None:
        """Fail, schedule and drain."""
        state, waits = self._context.state, []
        volumes = state.volumes.all()
        current = {(each.operation.id, each.step) for each in volumes if each.operation and each.step}
        self.progress = {key: value for key, value in self.progress.items() if key in current}
        for volume in volumes:
            wall_ns = self._context.clock.wall_ns()
            if volume.backup is not None:
                # so that it is listed, and its password is in a saved state, before its first backup
                await self._repositories.ensure(repository_of(volume, volume.backup.target))
            if volume.step:
                waits.append(_BUSY_S)
                if why := rules.obstacle(state, volume):
                    await self.end_step(volume, None, why)
                elif volume.step is Step.WAIT and not volume.copy_of:
                    await self._stop_users(volume)
            elif due_ns := rules.backup_due_ns(volume, wall_ns):
                waits.append(min(_IDLE_S, (due_ns - wall_ns) / NS_PER_S) if due_ns > wall_ns else _IDLE_S)
                if due_ns <= wall_ns:
                    await self._scheduled(volume)
        nodes = filter(None, map(state.node, sorted({each.node_id for each in volumes})))
        if draining := [
            each.id for each in nodes if each.drain_strategy and each.drain_strategy.move_volumes
        ]:
            waits.append(_BUSY_S)
            await self._drain(draining)
        return min(waits, default=None)

    async def _stop_users(self, volume: DynamicVolume) -> None:
        """Begin the step that stops the users, if the nodes are ready and the disruption budget allows it."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        operation = volume.operation
        assert operation is not None
        records = state.volumes.in_operation(operation.id)
        if not records or any(record.step is not Step.WAIT or record.step_to_perform for record in records):
            return
        users = state.volumes.users(records, leaving=operation.kind == MOVE)
        is_overdue = operation.is_scheduled and now_ns - operation.modify_time_ns >= rules.BACKUP_WAIT_NS
        blocking = rules.blocking_groups(state, users, now_ns, is_overdue=is_overdue)
        disruption = Disruption.MOVE if operation.kind == MOVE else Disruption.BACKUP
        for key, group in blocking:
            self._grants.waits.note(key, group, disruption, now_ns)
        if not blocking and await self._grants.grant(users):
            await self.end_step(volume, Step.WAIT, is_granted=True)

    async def _scheduled(self, volume: DynamicVolume) -> None:
        """A backup that cannot begin stays due, and its repository says why."""
        assert volume.backup is not None
        try:
            await self.back_up(volume, is_scheduled=True)
        except Conflict as error:
            row = await self._repositories.ensure(repository_of(volume, volume.backup.target))
            if row.error != error.message:
                log.warning("a backup is overdue: %s", error.message)
                now_ns = self._context.clock.now_ns()
                await self._context.propose(
                    BackupRepositoryUpdate(time_ns=now_ns, key=row.key, error=error.message)
                )

    async def _drain(self, node_ids: list[str]) -> None:
        planner = self.planner()
        if (volume := rules.next_for_drains(planner.state, node_ids, planner.now_ns)) is None:
            return
        try:
            records = planner.move(volume)
        except Conflict as error:
            log.warning("a drain is waiting: %s", error.message)
            failed = VolumeOperation(
                id=planner.new_id(), kind=MOVE, error=error.message, modify_time_ns=planner.now_ns
            )
            records = (replace(volume, operation=failed),)
        await self.begin(records)

    def planner(self) -> Planner:
        context = self._context
        return Planner(context.state, self._fleet(), context.ids.new, context.clock.now_ns())

    async def begin(self, records: tuple[DynamicVolume, ...]) -> int:
        """Returns the index of the entry. Raises: Conflict."""
        command = VolumeOperationBegin(time_ns=self._context.clock.now_ns(), volumes=records)
        return (await self._context.propose(command)).index

    async def back_up(self, volume: DynamicVolume, *, is_scheduled: bool = False) -> int:
        """Begin a backup. Raises: InvalidInput, Conflict."""
        context = self._context
        require_idle(context.state, volume)
        if volume.backup is None:
            raise InvalidInput(
                f'volume "{volume.name}" has no backup block; `encamp help backups` shows how to add one'
            )
        row = await self._repositories.ensure(repository_of(volume, volume.backup.target))
        operation = VolumeOperation(
            id=context.ids.new(),
            kind=BACKUP,
            steps=rules.backup_steps(context.state, volume),
            source_node_id=volume.node_id,
            target_node_id=volume.node_id,
            repository=row.key,
            is_scheduled=is_scheduled and context.state.feature_level >= BUDGET_SINCE,
            modify_time_ns=context.clock.now_ns(),
        )
        return await self.begin(
            (replace(volume, operation=operation, backup_tried_ns=context.clock.wall_ns()),)
        )

    async def end_step(
        self, record: DynamicVolume, step: Step | None, error: str = "", *, is_granted: bool = False
    ) -> int:
        """The record has performed a step, or its operation fails. `is_granted`: its users may stop."""
        context, operation = self._context, record.operation
        assert operation is not None
        if error:
            log.warning(
                "the %s of volume %s has failed: %s", operation.kind, record.copy_of or record.name, error
            )
        volumes = context.state.volumes
        records = volumes.in_operation(operation.id)
        # not only today's users: a plan that is on its way may add one before this entry stops them
        ids = {each.id for each in records}
        jobs = (
            job
            for job in context.state.jobs()
            if job.namespace == record.namespace
            and not (job.stop or job.periodic or job.parameterized_job)
            and (
                job.id in operation.jobs
                or (
                    job.status != JobStatus.DEAD
                    and any(each.id in ids for each in volumes.of_job(*context.state.job_versions(*job.key)))
                )
            )
        )
        is_voluntary = operation.kind != RESTORE and context.state.feature_level >= BUDGET_SINCE
        command = VolumeStepEnd(
            time_ns=context.clock.now_ns(),
            operation_id=operation.id,
            volume_id=record.id,
            step=step,
            awaits_budget=step is Step.WAIT and is_voluntary and not is_granted,
            error=error,
            evaluations=tuple(context.evaluation(job, Trigger.QUEUED_ALLOCS) for job in jobs),
        )
        return (await context.propose(command)).index
