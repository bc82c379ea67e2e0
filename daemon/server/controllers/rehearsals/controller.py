"""The controller of rehearsals: begins the scheduled ones, takes each through its stages, and deletes its copy.

Theory: one log entry stores a rehearsal together with its copy, and the rehearsal stays active until that copy is
gone. So neither a dead command nor a new leader can leave anything behind.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from msgspec.structs import replace

from daemon.api.rehearsals import ActionProgress
from daemon.api.volume_data import VolumeRestoreRequest
from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, DeadlineExceeded, InvalidInput, NotFound, Unavailable
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.encrypted_env import EncryptedValue
from daemon.model.releases.recipes import value_ids
from daemon.model.releases.rehearsal import JobRehearsals, Rehearsal, Result, Stage
from daemon.model.storage.volume import DELETING, PENDING, READY
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.rehearsals import progress
from daemon.server.controllers.rehearsals.plan import Wish, plan_rehearsal, tasks_with_action, uses_of
from daemon.server.controllers.rehearsals.schedules import due_ns, wanted_schedules
from daemon.server.controllers.subscriptions import Subscription, on_topic
from daemon.server.controllers.volumes.controller import VolumeController
from daemon.server.controllers.volumes.placement import out_of_reach
from daemon.server.variables.encrypted_values import EncryptedValues
from daemon.server.variables.encrypter import Encrypter
from daemon.state.commands import (
    JobDeregister,
    RehearsalBegin,
    RehearsalsSchedule,
    RehearsalUpdate,
    VolumesForget,
    VolumesPut,
)

log = logging.getLogger("encamp.rehearsals")

#: the id of an allocation -> how far the action is there. The first call starts it.
AskAction = Callable[[str], Awaitable[ActionProgress]]

#: the time between two passes while a rehearsal is active, and the longest one while others are scheduled.
_BUSY_S = 0.5
_IDLE_S = 60.0
_ASK_S = 5.0


class RehearsalController(Controller):
    """Idle unless a job has a rehearsal or a schedule."""

    work = "rehearsals"
    log = log
    failure = "processing rehearsals failed and will be retried"
    pause_s = 0.05

    def __init__(
        self,
        context: ServerContext,
        volumes: VolumeController,
        encrypter: Encrypter,
        ask_action: AskAction,
    ) -> None:
        super().__init__(context)
        self._volumes = volumes
        self._values = EncryptedValues(context.state, encrypter)
        self._ask_action = ask_action

    def subscriptions(self) -> list[Subscription]:
        return [on_topic("volumes", self.wake), on_topic("rehearsals", self.wake)]

    async def reconcile(self) -> float | None:
        """Advance the active rehearsals, follow the schedules, and begin one that is due."""
        state = self._context.state
        table = state.table("rehearsals")
        for key, rehearsal in [(row.key, row.active) for row in table.values() if row.active]:
            await self._attempt_for(Subject.job(*key), self._advance, rehearsal)
        await self._follow_schedules()
        rows = list(table.values())
        # scheduled ones take turns, so that a cluster needs room for only one copy
        if any(row.active and not self._isolate.is_failing(Subject.job(*row.key)) for row in rows):
            return _BUSY_S
        wall_ns = self._context.clock.wall_ns()
        times = ((self._isolate(Subject.job(*row.key), due_ns, row), row) for row in rows if not row.active)
        planned = sorted(((at_ns, row) for at_ns, row in times if at_ns), key=lambda pair: pair[0])
        for at_ns, row in planned:
            if at_ns > wall_ns:
                return min(_IDLE_S, (at_ns - wall_ns) / NS_PER_S)
            if await self._isolate.run(Subject.job(*row.key), self._begin_scheduled, row):
                return _BUSY_S
        # no change of a volume says that a job was stopped, started or purged
        volumes = state.table("volumes").values()
        return (
            _IDLE_S if rows or any(volume.backup and volume.backup.rehearse for volume in volumes) else None
        )

    # ---- beginning ----

    async def begin(self, job: Job, wish: Wish, enclosure: Enclosure | None = None) -> int:
        """Returns the index of the entry. `enclosure`: the values that came with an upgrade. Raises: EncampError."""
        context = self._context
        now_ns = context.clock.now_ns()
        plan = plan_rehearsal(
            context.state, job, wish, new_id=context.ids.new, now_ns=now_ns, day_ns=context.clock.wall_ns()
        )
        command = RehearsalBegin(
            time_ns=now_ns,
            rehearsal=plan.rehearsal,
            copy=plan.copy,
            volumes=plan.volumes,
            values=self._own_values(job, plan.copy, enclosure or Enclosure()),
        )
        return (await context.propose(command)).index

    def _own_values(self, job: Job, copy: Job, enclosure: Enclosure) -> tuple[EncryptedValue, ...]:
        """The copy's encrypted values, which come and go with it, whatever happens to the job's."""
        read = self._values.reader(replace(copy, id=job.id, namespace=job.namespace), enclosure)
        ids = dict.fromkeys(value_id for task in copy.tasks for value_id in value_ids(task))
        sealed = {value_id: self._values.seal(*copy.key, value_id, read(value_id)) for value_id in ids}
        return (*sealed.values(), *self._values.files_for_copy(job, copy, enclosure))

    async def _follow_schedules(self) -> None:
        """A new schedule counts from now on, and so does one whose last time lies ahead, because a clock was wrong."""
        state = self._context.state
        wall_ns = self._context.clock.wall_ns()
        wanted = wanted_schedules(state)
        for key in sorted(wanted.keys() | {row.key for row in state.table("rehearsals").values()}):
            row = state.table("rehearsals").get(key) or JobRehearsals(namespace=key[0], job_id=key[1])
            is_orphan = state.job(*key) is None and row.active is None
            if is_orphan or row.schedules != wanted.get(key, ()) or row.counted_from_ns > wall_ns:
                await self._count_from_now(replace(row, schedules=wanted.get(key, ())))

    async def _count_from_now(self, row: JobRehearsals) -> None:
        clock = self._context.clock
        command = RehearsalsSchedule(
            time_ns=clock.now_ns(),
            namespace=row.namespace,
            job_id=row.job_id,
            schedules=row.schedules,
            day_ns=clock.wall_ns(),
            refusal=row.refusal,
        )
        await self._context.propose(command)

    async def _begin_scheduled(self, row: JobRehearsals) -> bool:
        """Returns False if it stays due, because a backup of the job is in progress."""
        state = self._context.state
        job = state.job(*row.key)
        if job is None or any(use.volume and use.volume.step for use in uses_of(state, job)):
            return False
        try:
            await self.begin(job, Wish(is_scheduled=True))
        except (InvalidInput, Conflict, NotFound) as error:
            log.warning("a scheduled rehearsal was refused: %s", error.message)
            await self._count_from_now(replace(row, refusal=error.message))
        return True

    # ---- stages ----

    async def _advance(self, rehearsal: Rehearsal) -> None:
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        copy = state.job(rehearsal.namespace, rehearsal.copy_id)
        if rehearsal.stage is Stage.CLEANING:
            after = await self._clean(rehearsal, copy)
        elif (end := progress.interrupted(state, rehearsal, now_ns)) is not None:
            after = end
        elif rehearsal.stage is Stage.RESTORING:
            after = await self._restore(rehearsal, now_ns)
        else:
            assert copy is not None
            if rehearsal.stage is Stage.ACTING:
                after = await self._act(rehearsal, copy)
            else:
                after = progress.after_start(state, rehearsal, copy, now_ns)
        if after != rehearsal:
            await self.update(rehearsal, after)

    async def update(self, before: Rehearsal, after: Rehearsal) -> int:
        """Returns the index of the entry. Raises: Conflict."""
        context = self._context
        copy = context.state.job(before.namespace, before.copy_id)
        evaluation = None
        if copy is not None and (before.stage, after.stage) == (Stage.RESTORING, Stage.STARTING):
            evaluation = context.evaluation(copy, Trigger.JOB_REGISTER)
        if after.result is not before.result:
            log.info(
                "the rehearsal of job %s/%s: %s %s", after.namespace, after.job_id, after.result, after.reason
            )
        command = RehearsalUpdate(
            time_ns=context.clock.now_ns(), rehearsal=after, before=before.stage, evaluation=evaluation
        )
        return (await context.propose(command)).index

    async def _restore(self, rehearsal: Rehearsal, now_ns: int) -> Rehearsal:
        """Wait for the empty volumes, fill them from the repositories of the originals, and wait for that."""
        state = self._context.state
        records = []
        for volume in rehearsal.volumes:
            record = state.volumes.get(rehearsal.namespace, volume.copy_name, rehearsal.node_id)
            if record is not None and (record.state == PENDING or record.step):
                return rehearsal
            if record is None or record.state != READY:
                why = record.state_description if record is not None else ""
                error = f'the copy of volume "{volume.name}" is unusable: {why or "it was deleted"}'
                return progress.failed_restore(rehearsal, error, now_ns)
            if volume.repository:
                records.append(record)
        if any(record.operation for record in records):
            return progress.after_restore(state, rehearsal, now_ns)
        repositories = {volume.copy_name: volume.repository for volume in rehearsal.volumes}
        request = VolumeRestoreRequest(id=records[0].id, snapshot=rehearsal.common_snapshot)
        try:
            plan = self._volumes.planner().restore(records, None, repositories, request)
        except Conflict as refusal:
            return progress.failed_restore(rehearsal, refusal.message, now_ns)
        await self._volumes.begin(tuple(record.operating(is_rehearsal=True) for record in plan))
        return rehearsal

    async def _act(self, rehearsal: Rehearsal, copy: Job) -> Rehearsal:
        """Run the action in one allocation after the other."""
        clock = self._context.clock
        names = {group.name for group, _ in tasks_with_action(copy, rehearsal.action)}
        allocs = (
            alloc for alloc in self._context.state.allocs_by_job(*copy.key) if alloc.task_group in names
        )
        output = ""
        for alloc in sorted(allocs, key=lambda alloc: alloc.name):
            action = ActionProgress()
            # the rehearsal's deadline ends the wait for a node that does not respond
            with suppress(TimeoutError, DeadlineExceeded, Unavailable, NotFound):
                action = await asyncio.wait_for(self._ask_action(alloc.id), _ASK_S)
            if not action.has_ended:
                return rehearsal
            output = action.output
            if action.failure:
                reason = f'the action "{rehearsal.action}" failed in {alloc.task_group}: {action.failure}'
                return progress.ended(rehearsal, Result.FAILED, clock.now_ns(), reason, output)
        return progress.ended(rehearsal, Result.PASSED, clock.now_ns(), output=output)

    async def _clean(self, rehearsal: Rehearsal, copy: Job | None) -> Rehearsal:
        """Purge the job, and then delete its volumes. A node that is away deletes them when it returns."""
        context = self._context
        state = context.state
        if copy is not None:
            if copy.key not in state.table("purges"):
                await self._purge(copy)
            return rehearsal
        is_waiting = False
        for volume in progress.own_volumes(state, rehearsal):
            if volume.step:
                await self._volumes.end_step(volume, None, "the rehearsal has ended")
                return rehearsal
            if state.node(volume.node_id) is None:
                await context.propose(VolumesForget(time_ns=context.clock.now_ns(), volume_ids=(volume.id,)))
            elif volume.state != DELETING:
                deleted = replace(volume, state=DELETING, state_description="", revision=volume.revision + 1)
                await context.propose(VolumesPut(time_ns=context.clock.now_ns(), volumes=(deleted,)))
                is_waiting = True
            elif not (volume.state_description or out_of_reach(state, volume)):
                is_waiting = True
        return rehearsal if is_waiting else replace(rehearsal, stage=Stage.DONE)

    async def _purge(self, copy: Job) -> None:
        context = self._context
        command = JobDeregister(
            time_ns=context.clock.now_ns(),
            namespace=copy.namespace,
            job_id=copy.id,
            purge=True,
            evaluation=context.evaluation(copy, Trigger.JOB_DEREGISTER),
        )
        await context.propose(command)
