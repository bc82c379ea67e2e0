"""The controller of volume operations: begins scheduled backups and the moves of drains, and ends what is stuck."""

import logging
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from daemon.dependencies.restores import running_workers
from daemon.fleet.fleet import Fleet
from daemon.health import wal_archives
from daemon.model.alloc import STOP_NOW
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobStatus, Trigger
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.node import Node
from daemon.model.scheduling.disruption import Disruption
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.volume import (
    BACKUP,
    LISTING,
    MOVE,
    READY,
    RESTORE,
    Adoption,
    DynamicVolume,
    Step,
    VolumeOperation,
)
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.disruptions.grants import Grants
from daemon.server.controllers.launches.pauses import awaits_run
from daemon.server.controllers.subscriptions import Changed, Subscription, on_nodes, on_topic
from daemon.server.controllers.volumes import databases, first_backups, freezes, rules
from daemon.server.controllers.volumes.found import successor
from daemon.server.controllers.volumes.meetings import Meetings
from daemon.server.controllers.volumes.migrations import awaits_migration
from daemon.server.controllers.volumes.moves import Planner, backed_up_together, require_idle
from daemon.server.controllers.volumes.placement import lacks_identity, out_of_reach
from daemon.server.controllers.volumes.replacements import unmet_dependency
from daemon.server.controllers.volumes.repositories import Repositories, repository_of, stored_repository
from daemon.state.commands import (
    AllocTransition,
    BackupRepositoryUpdate,
    JobRegister,
    RoomRelease,
    VolumeOperationBegin,
    VolumesPut,
    VolumeStepEnd,
    VolumeSwitch,
)

log = logging.getLogger("encamp.volumes")

#: the longest time between two passes: while something is in progress, and while only backups are scheduled.
_BUSY_S = 1.0
_IDLE_S = 60.0
#: how long after a switch its room stays reserved for jobs that something else keeps from starting.
_RESERVED_S = 300.0
#: how long a move waits for what its jobs depend on, which the same drain may just have moved.
_DEPENDENCY_WAIT_NS = 60 * NS_PER_S


def _is_moving_volumes(node: Node | None) -> bool:
    """Whether the node has a drain that also moves its volumes."""
    return node is not None and node.drain_strategy is not None and node.drain_strategy.move_volumes


def _subject(volume: DynamicVolume) -> Subject:
    return Subject("volume", volume.namespace, volume.id)


class VolumeController(Controller):
    """Begins and advances volume operations. Idle unless a volume has an operation or a schedule."""

    work = "volumes"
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
        #: by operation id, for the backups that freeze.
        self.meetings: dict[str, Meetings] = {}
        #: operation id -> the revert that its switch applies. It was admitted with the rights of its caller.
        self._reverts: dict[str, JobRegister] = {}
        #: operation id -> when its reservation ends.
        self._reserved_until_s: dict[str, float] = {}
        #: the nodes with volumes that will get an identity when their agent is back.
        self._unidentified: set[str] = set()

    def subscriptions(self) -> list[Subscription]:
        return [
            on_topic("volumes", self.wake),
            on_topic("databases", self.wake),
            on_nodes(self._observe_nodes),
        ]

    def _observe_nodes(self, nodes: Changed[Node]) -> None:
        """Wake for drains that move volumes, and for nodes whose volumes lack an identity."""
        for _, node in nodes:
            if node is not None and (node.id in self._unidentified or _is_moving_volumes(node)):
                self.wake()

    async def reconcile(self) -> float | None:
        """Release reserved room, take the next step for each volume, and begin the next move of a drain."""
        state = self._context.state
        volumes = state.volumes.all()
        current = {(each.operation.id, each.step) for each in volumes if each.operation and each.step}
        self.progress = {key: value for key, value in self.progress.items() if key in current}
        self.meetings = {key: value for key, value in self.meetings.items() if (key, Step.BACKUP) in current}
        self._unidentified = {each.node_id for each in volumes if not (each.identity or each.copy_of)}
        waits = [await self._release_room()]
        # a freeze or a stop includes the application's other volumes, so it must begin before their own backups
        pausing_first = sorted(
            volumes, key=lambda volume: not (volume.backup and volume.backup.is_of_one_moment)
        )
        for listed in pausing_first:
            await self._attempt_for(_subject(listed), self._take_step, listed, waits)
        node_ids = sorted({volume.node_id for volume in volumes})
        draining = [node_id for node_id in node_ids if _is_moving_volumes(state.node(node_id))]
        if draining:
            waits.append(_BUSY_S)
            await self._drain(draining)
        return min((wait_s for wait_s in waits if wait_s), default=None)

    async def _take_step(self, listed: DynamicVolume, waits: list[float | None]) -> None:
        """Advance a volume as it is now, and add the seconds until its next pass."""
        if listed.backup is not None:
            # create the repository's record early, so that state snapshots have its password before it has data
            await self._repositories.ensure(repository_of(listed, listed.backup.target))
        if (volume := self._context.state.volumes.get(*listed.key)) is not None:
            waits.append(await self._advance(volume))

    async def _advance(self, volume: DynamicVolume) -> float | None:
        """Advance a volume's operation, update its record, or back it up. Returns the seconds until its next pass."""
        state = self._context.state
        wall_ns = self._context.clock.wall_ns()
        if volume.step:
            if obstacle := rules.obstacle(state, volume):
                await self.end_step(
                    volume, step=None, error=obstacle.why, is_interrupted=obstacle.is_node_lost
                )
            elif volume.step is Step.WAIT and not volume.copy_of:
                await self._stop_workers(volume)
                await self._stop_users(volume)
            return _BUSY_S
        try:
            if await self._follow_data(volume) or await self._identify(volume):
                return _BUSY_S
        except Conflict as error:
            log.debug("volume %s is updated later: %s", volume.name, error)
            return _IDLE_S
        if state.volumes.writer.is_rehearsal:
            return None
        due_ns = rules.backup_due_ns(volume, wall_ns)
        if not due_ns:
            return None
        if due_ns > wall_ns and not self._is_first_backup_due(volume):
            await self._begin_base_for_archive(volume)
            return min(_IDLE_S, (due_ns - wall_ns) / NS_PER_S)
        await self._begin_scheduled_backup(volume)
        return _IDLE_S

    def _is_first_backup_due(self, volume: DynamicVolume) -> bool:
        if not volume.awaits_first_backup:
            return False
        try:
            volumes = self.backup_set(volume)
        except Conflict:
            return False
        clock = self._context.clock
        return first_backups.is_due(self._context.state, volumes, clock.now_ns(), clock.wall_ns())

    async def _release_room(self) -> float | None:
        """Release the room of ended operations once it is taken or expired. Returns the seconds until the next pass."""
        volumes = self._context.state.volumes
        clock = self._context.clock
        for room in volumes.room_of_others():
            if volumes.in_operation(room.operation_id):
                continue
            until_s = self._reserved_until_s.setdefault(room.operation_id, clock.mono_s() + _RESERVED_S)
            if clock.mono_s() > until_s or not any(volumes.awaiting(room)):
                await self._context.propose(RoomRelease(time_ns=clock.now_ns(), key=room.key))
                del self._reserved_until_s[room.operation_id]
        return _BUSY_S if volumes.room_of_others() else None

    async def _follow_data(self, volume: DynamicVolume) -> bool:
        """Switch a volume to the copy to which its data went, if there is one. Returns whether it has switched."""
        state = self._context.state
        if (copy := successor(state, volume)) is None:
            return False
        log.warning("volume %s follows its data to %s", volume.name, copy.place)
        await self.switch((volume, copy))
        return True

    async def switch(self, records: tuple[DynamicVolume, ...]) -> int:
        """Replace volumes by copies that exist already. `records` has both. Raises: Conflict."""
        command = VolumeSwitch(
            time_ns=self._context.clock.now_ns(), records=records, evaluations=self._evaluations(records)
        )
        return (await self._context.propose(command)).index

    async def _identify(self, volume: DynamicVolume) -> bool:
        """Ask the node to adopt the directory of a volume that has no identity yet. Returns whether it has acted.

        If the latest backups contain data, an empty directory is not adopted, because it may be a bare mount point.
        """
        context = self._context
        state = self._context.state
        if volume.status != READY or not lacks_identity(volume) or out_of_reach(state, volume):
            return False
        adoption = Adoption.ANY
        if (row := stored_repository(state, volume)) is not None and row.snapshots:
            sizes = [each.size_bytes for each in row.listed[-2:]]
            if None in sizes:
                return await self._list_once(volume, row.key)
            if any(sizes):
                adoption = Adoption.UNLESS_EMPTY
        await context.propose(
            VolumesPut(time_ns=context.clock.now_ns(), volumes=(replace(volume, adoption=adoption),))
        )
        return True

    async def _list_once(self, volume: DynamicVolume, repository: str) -> bool:
        """List a volume's snapshots for their sizes, unless that was tried before. Returns whether it has begun.

        After a failure, the next backup brings the sizes.
        """
        last = volume.operation
        if last is not None and (last.error or last.performer):
            return False
        operation = replace(self._new_local_operation(volume, LISTING, (Step.LIST,)), repository=repository)
        await self.begin((replace(volume, operation=operation),))
        return True

    async def _stop_workers(self, volume: DynamicVolume) -> None:
        """For a move or a restore, whose step `wait` begins when they have ended."""
        context = self._context
        assert volume.operation is not None
        records = context.state.volumes.in_operation(volume.operation.id)
        workers = [
            (job, alloc)
            for job, alloc in running_workers(context.state, records)
            if not (alloc.terminal or alloc.desired_transition.stops_now)
        ]
        if not workers:
            return
        jobs = {job.key: job for job, _ in workers}
        command = AllocTransition(
            time_ns=context.clock.now_ns(),
            transitions={alloc.id: STOP_NOW for _, alloc in workers},
            evaluations=tuple(context.evaluation(job, Trigger.ALLOC_STOP) for job in jobs.values()),
        )
        await context.propose(command)

    async def _stop_users(self, volume: DynamicVolume) -> None:
        """Begin the step that stops the users, if the nodes are ready and the disruption budget allows it."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        operation = volume.operation
        assert operation is not None
        records = state.volumes.in_operation(operation.id)
        if not records or any(record.step is not Step.WAIT or record.step_to_perform for record in records):
            return
        try:
            if awaits_migration(state, records, now_ns):
                return
        except Conflict as error:
            await self.end_step(volume, step=None, error=error.message)
            return
        users = state.volumes.users(records, leaving=operation.kind == MOVE)
        if operation.kind == BACKUP:
            users = [user for user in users if not state.databases.is_instance(user)]
        is_overdue = operation.is_scheduled and now_ns - operation.modify_time_ns >= rules.BACKUP_WAIT_NS
        if operation.is_scheduled and not is_overdue and first_backups.awaits_release(state, records, now_ns):
            return
        blocking = rules.blocking_groups(state, users, now_ns, is_overdue=is_overdue)
        disruption = Disruption.MOVE if operation.kind == MOVE else Disruption.BACKUP
        for key, group in blocking:
            self._grants.waits.note(key, group, disruption, now_ns)
        if blocking or (operation.kind != RESTORE and awaits_run(state, operation, users, now_ns)):
            return
        if why := self.planner().why_not_now(records):
            await self.end_step(volume, step=None, error=why)
        elif why := unmet_dependency(state, records, now_ns):
            if now_ns - operation.modify_time_ns >= _DEPENDENCY_WAIT_NS:
                await self.end_step(volume, step=None, error=why)
        elif await self._grants.grant(users):
            await self.end_step(volume, Step.WAIT, is_granted=True)

    async def _begin_scheduled_backup(self, volume: DynamicVolume) -> None:
        """Begin a scheduled backup. One that cannot begin stays due, and its repository says why."""
        assert volume.backup is not None
        try:
            volumes = self.backup_set(volume)
            if not any(each.step for each in volumes):
                await self.back_up(volumes, is_scheduled=True)
        except Conflict as error:
            row = await self._repositories.ensure(repository_of(volume, volume.backup.target))
            if row.error != error.message:
                log.warning("a backup is overdue: %s", error.message)
                now_ns = self._context.clock.now_ns()
                await self._context.propose(
                    BackupRepositoryUpdate(time_ns=now_ns, key=row.key, error=error.message)
                )

    async def _begin_base_for_archive(self, volume: DynamicVolume) -> None:
        """Nobody expects it, so it stops no task. And it is no scheduled one, which would remove today's others."""
        if not wal_archives.needs_base(self._context.state, volume, self._context.clock.now_ns()):
            return
        try:
            volumes = self.backup_set(volume)
            await self.back_up([volume] if freezes.may_stop(volumes) else volumes)
        except Conflict as error:
            log.debug("the archive of volume %s gets its base backup later: %s", volume.name, error)

    async def _drain(self, node_ids: list[str]) -> None:
        """Begin the next move off these draining nodes, or record in the volume why it cannot move."""
        context = self._context
        failing = {subject.id for subject in self._isolate.failing()}
        volume = rules.next_for_drains(context.state, node_ids, context.clock.now_ns(), failing)
        if volume is not None:
            await self._attempt_for(_subject(volume), self._move_for_drain, volume)

    async def _move_for_drain(self, volume: DynamicVolume) -> None:
        planner = self.planner()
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
        """Begin the operation that these records carry. Returns the index of the entry. Raises: Conflict."""
        command = VolumeOperationBegin(
            time_ns=self._context.clock.now_ns(), volumes=records, room=self.planner().room(records)
        )
        return (await self._context.propose(command)).index

    def reverted_job(self, operation_id: str) -> Job | None:
        """The version that the switch of an operation registers."""
        revert = self._reverts.get(operation_id)
        return revert.job if revert is not None else None

    async def begin_with_revert(self, records: tuple[DynamicVolume, ...], revert: JobRegister) -> int:
        """Like `begin`, for a restore whose switch also registers an earlier version of a job."""
        operation = records[0].operation
        assert operation is not None
        index = await self.begin(tuple(record.operating(reverted_job=revert.job.id) for record in records))
        volumes = self._context.state.volumes
        self._reverts = {key: entry for key, entry in self._reverts.items() if volumes.in_operation(key)}
        self._reverts[operation.id] = revert
        return index

    def backup_set(self, volume: DynamicVolume, *, with_companions: bool = False) -> list[DynamicVolume]:
        """The volumes that a backup of this one reads. Raises: InvalidInput, Conflict."""
        state = self._context.state
        require_idle(state, volume)
        if volume.backup is None:
            raise InvalidInput(
                f'volume "{volume.name}" has no backup block; `encamp help backups` shows how to add one'
            )
        if why := databases.why_no_backup(state, volume):
            raise Conflict(why)
        if not (with_companions or volume.backup.is_of_one_moment):
            return [volume]
        together = freezes.with_other_nodes(state, backed_up_together(state, volume))
        return [each for each in together if not databases.why_no_backup(state, each)]

    def _new_local_operation(
        self, volume: DynamicVolume, kind: str, steps: tuple[Step, ...]
    ) -> VolumeOperation:
        context = self._context
        return VolumeOperation(
            id=context.ids.new(),
            kind=kind,
            steps=steps,
            source_node_id=volume.node_id,
            target_node_id=volume.node_id,
            performer=volume.id,
            modify_time_ns=context.clock.now_ns(),
        )

    async def back_up(self, volumes: Sequence[DynamicVolume], *, is_scheduled: bool = False) -> int:
        """Begin the backup of a `backup_set`. Raises: Conflict."""
        state = self._context.state
        first = volumes[0]
        state.volumes.writer.require_real("takes no backups")
        operation = self._new_local_operation(first, BACKUP, rules.backup_steps(state, volumes))
        operation = freezes.with_method(state, volumes, replace(operation, is_scheduled=is_scheduled))
        performers: dict[str, str] = {}
        records = []
        for volume in volumes:
            assert volume.backup is not None and first.backup is not None
            require_idle(state, volume)
            row = await self._repositories.ensure(repository_of(volume, volume.backup.target))
            own = replace(
                operation,
                repository=row.key,
                performer=performers.setdefault(volume.node_id, volume.id),
                source_node_id=volume.node_id,
                target_node_id=volume.node_id,
                is_base_backup=databases.needs_base_backup(state, volume),
            )
            record = replace(volume, operation=own, awaits_first_backup=False)
            if volume.backup.schedule == first.backup.schedule:
                record = replace(record, backup_tried_ns=self._context.clock.wall_ns())
            records.append(record)
        return await self.begin(tuple(records))

    async def end_unfrozen(self, record: DynamicVolume, why: str) -> int:
        """No freeze has succeeded: fail the backup, or begin it anew with a stop. Returns the index of the entry."""
        assert record.operation is not None
        records = self._context.state.volumes.in_operation(record.operation.id)
        if not freezes.may_stop(records):
            return await self.end_step(record, Step.BACKUP, f"{why}. {freezes.ADVICE}")
        log.warning("the backup of volume %s stops its tasks: %s", record.name, why)
        now_ns = self._context.clock.now_ns()
        return await self.begin(tuple(freezes.with_stop(each, why, now_ns) for each in records))

    async def end_step(
        self,
        record: DynamicVolume,
        step: Step | None,
        error: str = "",
        *,
        is_granted: bool = False,
        is_interrupted: bool = False,
        snapshots: dict[str, str] | None = None,
        warning: str = "",
    ) -> int:
        """End a record's step or, with `error`, fail its operation. Returns the index of the entry.

        `step`: None for whichever is current. `is_granted`: the disruption budget lets its users stop.
        """
        context = self._context
        operation = record.operation
        assert operation is not None
        records = context.state.volumes.in_operation(operation.id)
        if records and not error and step in (Step.RESTORE, Step.STOP, Step.SYNC):
            # check the destination again: until the switch to the copy, the jobs can still stay on their old node
            error = self.planner().why_not_now(records)
        revert = self._reverts.get(operation.id)
        if operation.reverted_job and revert is None and not error:
            error = "the leader has changed meanwhile; try again"
        if error:
            log.warning(
                "the %s of volume %s has failed: %s", operation.kind, record.copy_of or record.name, error
            )
        is_voluntary = operation.kind != RESTORE
        command = VolumeStepEnd(
            time_ns=context.clock.now_ns(),
            operation_id=operation.id,
            volume_id=record.id,
            step=step,
            awaits_budget=step is Step.WAIT and is_voluntary and not is_granted,
            error=error,
            is_interrupted=is_interrupted,
            warning=warning,
            snapshots=snapshots or {},
            evaluations=self._evaluations(records or [record], operation.jobs),
            revert=revert if len(operation.steps) == 1 else None,
        )
        return (await context.propose(command)).index

    def _evaluations(
        self, records: Sequence[DynamicVolume], stopped: Sequence[str] = ()
    ) -> tuple[Evaluation, ...]:
        """Evaluations of the `stopped` jobs, and of all that may use these volumes.

        The current users are not enough: the scheduler may place another one before this log entry is applied.
        """
        state = self._context.state
        ids = {each.id for each in records}
        by_path = {job_id for record in records for job_id in state.volumes.path_writers(record)}
        evaluations = []
        for job in state.jobs():
            if job.namespace != records[0].namespace or job.stop or job.periodic or job.parameterized_job:
                continue
            is_user = job.status != JobStatus.DEAD and any(
                each.id in ids for each in state.volumes.of_job(*state.job_versions(*job.key))
            )
            if is_user or job.id in stopped or job.id in by_path:
                evaluations.append(self._context.evaluation(job, Trigger.QUEUED_ALLOCS))
        return tuple(evaluations)
