"""Probes each new instance that the leader names, until it responds or the leader has heard enough."""

import asyncio
from collections.abc import Callable, Collection

from daemon.aio.scope import Scope
from daemon.ingress.forwarding import instance_name
from daemon.ingress.outliers import SendProbe
from daemon.ingress.table import Table
from daemon.model.networking.ingress import FirstProbe, ProbeResult

_RETRY_S, _RETRY_MAX_S = 0.25, 2.0
_CONCURRENT_MAX = 100


class FirstProbes:
    """The probes run in `scope`."""

    def __init__(self, scope: Scope, table: Callable[[], Table], send: SendProbe) -> None:
        self._scope = scope
        self._table = table
        self._send = send
        self._tasks: dict[FirstProbe, asyncio.Task[None]] = {}
        self._slots = asyncio.Semaphore(_CONCURRENT_MAX)
        #: the latest of each, by the probe's id.
        self.results: dict[str, ProbeResult] = {}

    def follow_table(self) -> None:
        """Start the probes that are new in the table, and end those that have left it."""
        wanted = set(self._table().first_probes)
        for probe in self._tasks.keys() - wanted:
            self._tasks.pop(probe).cancel()
            self.results.pop(probe.id, None)
        for probe in wanted - self._tasks.keys():
            self._tasks[probe] = self._scope.spawn(self._repeat(probe), "first probe")

    def note_responses(self, instances: Collection[str]) -> None:
        """These instances have responded to clients, which is as good."""
        for probe, task in self._tasks.items():
            if instance_name(probe.instance) in instances:
                task.cancel()
                self.results[probe.id] = ProbeResult.RESPONDED

    async def _repeat(self, probe: FirstProbe) -> None:
        pause_s = _RETRY_S
        while True:
            async with self._slots:
                result = await self._send(
                    probe.instance, probe.request, probe.transport, self._table().config
                )
            self.results[probe.id] = result
            if result is ProbeResult.RESPONDED:
                return
            await asyncio.sleep(pause_s)
            pause_s = min(_RETRY_MAX_S, pause_s * 1.2)
