"""The controller that gives each database a volume for every standby that it lacks.

Theory: it waits for nodes, so it is apart from the controller that ends leases.
"""

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.monitoring.fault import Subject
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.databases.controller import TABLE, log
from daemon.server.controllers.databases.disks import Disks
from daemon.server.controllers.subscriptions import Subscription, on_topic
from daemon.state.commands import VolumesPut

_INTERVAL_S = 0.5
#: after no node could take one.
_RETRY_S = 15.0


class StandbyVolumeController(Controller):
    """Idle unless there is a database."""

    work = "the volumes of standbys"
    log = log
    failure = "a standby did not get its volume, which will be retried"

    def __init__(self, context: ServerContext, disks: Disks) -> None:
        super().__init__(context)
        self._disks = disks
        #: by the key of a database.
        self._retry_at_s: dict[str, float] = {}

    def subscriptions(self) -> list[Subscription]:
        return [on_topic(TABLE, self.wake)]

    async def reconcile(self) -> float | None:
        now_s = self._context.clock.mono_s()
        self._retry_at_s = {key: at_s for key, at_s in self._retry_at_s.items() if at_s > now_s}
        rows = self._context.state.databases.all()
        for row in rows:
            if row.key not in self._retry_at_s:
                await self._attempt_for(Subject.job(row.namespace, row.job_id), self._add, row.key)
        return _INTERVAL_S if rows else None

    async def _add(self, key: str) -> None:
        context, databases = self._context, self._context.state.databases
        row = databases.by_key(key)
        job = context.state.job(row.namespace, row.job_id) if row is not None else None
        group = databases.group(row) if row is not None else None
        if row is None or job is None or job.stop or group is None or group.postgres is None:
            return
        if len(databases.volumes(row)) >= group.postgres.instances:
            return
        try:
            volume = await self._disks.standby_volume(job, group)
            # the job may have lost its standby while the nodes were asked
            if databases.group(row) == group:
                volume = replace(volume, id=context.ids.new())
                await context.propose(VolumesPut(time_ns=context.clock.now_ns(), volumes=(volume,)))
        except Conflict:
            # the database's status and its alert say that no node can take one
            self._retry_at_s[key] = context.clock.mono_s() + _RETRY_S
