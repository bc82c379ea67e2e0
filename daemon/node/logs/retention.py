"""Puts the logs of terminated allocations into the archive, and removes those that are old, purged or in the way."""

import asyncio
import logging
import time
from collections.abc import Collection, Mapping

from daemon.aio.signal import Signal
from daemon.aio.threads import in_thread
from daemon.api.log_archive import NODE_LOG_OWNERS, LogOwnersRequest
from daemon.model.errors import EncampError
from daemon.model.monitoring.log_archive import ArchivedLogs
from daemon.node.identity import Identity
from daemon.node.logs.archive import LogArchive
from daemon.node.ports import ServerPort
from daemon.node.runner.alloc_runner import AllocRunner

log = logging.getLogger("encamp.node")

_INTERVAL_S, _PAUSE_S, _CALL_S = 60.0, 2.0, 10.0


class LogRetention:
    """Owned by the node agent. Nothing else changes its archive."""

    def __init__(self, archive: LogArchive, runners: Mapping[str, AllocRunner]) -> None:
        self.archive = archive
        self._runners = runners
        self._lock = asyncio.Lock()
        self._is_loaded = not archive.root.exists()
        #: the allocations that are archived, and still have a runner.
        self._archived: set[str] = set()
        #: those of them that a power loss cannot take out of the archive.
        self._synced: set[str] = set()
        #: those of them whose logs have exceeded the budget.
        self.evicted: set[str] = set()
        #: notify it when a job may have been purged.
        self.changed = Signal()

    async def archive_ended(self) -> None:
        """Call it before the archive is read."""
        async with self._lock:
            if not self._is_loaded:
                await in_thread(self.archive.load)
                await in_thread(self.archive.shrink, self.archive.budget_bytes, set(self._runners))
                self._is_loaded = True
            ended = {id_ for id_, runner in self._runners.items() if runner.done.is_set()}
            new = [self._runners[id_] for id_ in ended - self._archived]
            if new and self.archive.budget_bytes:
                self.evicted |= await in_thread(self._add, new)
            self.evicted &= ended
            self._archived = ended

    async def secure(self, alloc_ids: Collection[str]) -> None:
        """Call it before their directories are removed. Until then, a damaged archive is rebuilt from those."""
        await self.archive_ended()
        if not self._synced.issuperset(alloc_ids):
            archived = self._archived
            await in_thread(self.archive.sync)
            self._synced = archived

    def _add(self, runners: list[AllocRunner]) -> set[str]:
        """Returns the allocations that have lost all their logs to the budget."""
        for runner in sorted(runners, key=lambda runner: runner.core.record.done_at_ns):
            run = runner.placed.job.run
            # the output of an attached run went to its client
            if run is None or not run.is_attached:
                self.archive.add(_described(runner), runner.core.tasks)
        affected = self.archive.shrink(self.archive.budget_bytes)
        return {logs.alloc_id for logs in affected if self.archive.get(logs.alloc_id) is None}

    async def free_space(self) -> bool:
        """Give up a quarter of the archive, but no logs that an allocation's directory has too. False: none is left."""
        if not self.archive.all():
            return False
        async with self._lock:
            limit = self.archive.used_bytes * 3 // 4
            return bool(await in_thread(self.archive.shrink, limit, set(self._runners)))

    async def run(self, identity: Identity, server: ServerPort) -> None:
        """Runs for ever."""
        while True:
            seen = self.changed.value
            await self.archive_ended()
            if self.archive.all() or self.archive.gaps:
                await self.remove_unwanted(identity, server)
            await asyncio.sleep(_PAUSE_S)
            await self.changed.wait_past(seen, _INTERVAL_S - _PAUSE_S)

    async def remove_unwanted(self, identity: Identity, server: ServerPort) -> None:
        """Remove the logs that were purged or have expired, if a server confirms that."""
        kept = [logs for logs in self.archive.all() if logs.alloc_id not in self._runners]
        request = LogOwnersRequest(
            node_id=identity.node_id,
            secret_id=identity.secret_id,
            jobs=tuple({logs.key for logs in kept}),
            known_index=max((logs.create_index for logs in kept), default=0),
        )
        try:
            answer = await server.call(NODE_LOG_OWNERS, request, timeout_s=_CALL_S)
        except EncampError as error:
            log.debug("cannot ask which logs were purged: %s", error)
            return
        owners = {owner.key: owner for owner in answer.owners}
        purged = [logs for logs in kept if logs.key not in owners or not owners[logs.key].includes(logs)]
        async with self._lock:
            await in_thread(self.archive.remove, purged)
            await in_thread(self.archive.expire, min(time.time_ns(), answer.wall_ns))


def _described(runner: AllocRunner) -> ArchivedLogs:
    alloc = runner.placed.alloc
    return ArchivedLogs(
        alloc_id=alloc.id,
        namespace=alloc.namespace,
        job_id=alloc.job_id,
        top_job_id=runner.placed.job.parent_id or alloc.job_id,
        group=alloc.task_group,
        create_index=alloc.create_index,
        ended_ns=time.time_ns(),
    )
