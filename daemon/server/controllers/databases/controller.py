"""The controller of replicated databases."""

import logging
from collections import defaultdict
from contextlib import suppress

from msgspec.structs import replace

from daemon.model.enums import Trigger
from daemon.model.errors import Conflict
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.fault import Subject
from daemon.model.storage.database import Database, Handover, Store
from daemon.server.auth.tokens import TokenStore
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.databases import rules
from daemon.server.controllers.databases.leases import Leases
from daemon.server.controllers.subscriptions import Changed, Subscription, on_jobs, on_topic
from daemon.state.commands import (
    DatabaseChange,
    DatabaseCreate,
    DatabaseHandover,
    DatabaseRemove,
    StandbyRetire,
)
from daemon.state.databases import member_name

log = logging.getLogger("encamp.databases")

TABLE = "databases"
_INTERVAL_S = 0.5


def _has_database(job: Job | None) -> bool:
    return job is not None and any(group.postgres is not None for group in job.task_groups)


class DatabaseController(Controller):
    """Ends leases, keeps records as the jobs want them, and retires standbys. Idle unless a job has a database."""

    work = "databases"
    log = log
    failure = "the work on a database failed and will be retried"

    def __init__(self, context: ServerContext, tokens: TokenStore) -> None:
        super().__init__(context)
        self._tokens = tokens
        self._job_keys: set[tuple[str, str]] = set()
        #: by the key of a database.
        self.leases: defaultdict[str, Leases] = defaultdict(Leases)

    def archived_ns(self, row: Database) -> int:
        """The time of day until which its archive has every commit."""
        return max(row.archive.through_ns, self.leases[row.key].archived_ns) if row.archive.end else 0

    def reset(self) -> None:
        self._job_keys = {job.key for job in self._context.state.jobs() if _has_database(job)}

    def subscriptions(self) -> list[Subscription]:
        return [on_jobs(self._observe_jobs), on_topic(TABLE, self.wake)]

    def _observe_jobs(self, jobs: Changed[Job]) -> None:
        for _, job in jobs:
            if job is not None and _has_database(job):
                self._job_keys.add(job.key)
                self.wake()

    async def reconcile(self) -> float | None:
        state = self._context.state
        self._job_keys = {key for key in self._job_keys if _has_database(state.job(*key))}
        for key in sorted(self._job_keys):
            await self._attempt_for(Subject.job(*key), self._create, key)
        rows = state.databases.all()
        for row in rows:
            await self._attempt_for(Subject.job(row.namespace, row.job_id), self._keep, row.key)
        return _INTERVAL_S if rows or self._job_keys else None

    async def _create(self, job_key: tuple[str, str]) -> None:
        context = self._context
        job = context.state.job(*job_key)
        if job is None:
            return
        for group in job.task_groups:
            if group.postgres is None or context.state.databases.get(job, group) is not None:
                continue
            volume = rules.original_volume(context.state, job, group)
            store = Store(primary=member_name(volume))
            row = Database(
                namespace=job.namespace, job_id=job.id, group=group.name, volume=volume.name, store=store
            )
            await self._tokens.need_key()
            secret = self._tokens.encrypter.seal_secret(TABLE, row.key, context.ids.secret(24).hex())
            await context.propose(
                DatabaseCreate(time_ns=context.clock.now_ns(), database=replace(row, secret=secret))
            )

    async def _keep(self, key: str) -> None:
        """One step, because the next one needs the record as this has left it."""
        context = self._context
        state, now_ns = context.state, context.clock.now_ns()
        if (row := state.databases.by_key(key)) is None:
            return
        job, group = state.job(row.namespace, row.job_id), state.databases.group(row)
        for member, change in self.leases[key].expired(row.store, context.clock.mono_s())[:1]:
            log.warning("database %s/%s: a lease of %s has expired", row.job_id, row.group, member)
            with suppress(Conflict):
                await context.propose(DatabaseChange(time_ns=now_ns, key=key, member=member, change=change))
            return
        if job is not None and group is not None:
            await self._keep_standbys(row, job, group)
        elif not state.databases.instances(row):
            await context.propose(DatabaseRemove(time_ns=now_ns, key=key))
            self.leases.pop(key, None)

    async def _keep_standbys(self, row: Database, job: Job, group: TaskGroup) -> None:
        context, leases = self._context, self.leases[row.key]
        state, now_ns = context.state, context.clock.now_ns()
        volumes = state.databases.volumes(row)
        idle_s = {member: leases.idle_s(row.store, member, context.clock.mono_s()) for member in volumes}
        if candidate := rules.successor_for_drain(state, row):
            handover = Handover(leader=row.store.leader, candidate=candidate)
            await context.propose(
                DatabaseHandover(
                    time_ns=now_ns, key=row.key, handover=handover, leader_index=row.store.leader_index
                )
            )
        elif member := rules.to_retire(state, row, job, group, idle_s.__getitem__):
            log.warning("database %s/%s: the volume of %s is superseded", row.job_id, row.group, member)
            evaluations = (context.evaluation(job, Trigger.ALLOC_STOP),)
            await context.propose(
                StandbyRetire(time_ns=now_ns, key=row.key, member=member, evaluations=evaluations)
            )
