"""Probes each new instance that the leader names, until it responds or the leader has heard enough."""

import asyncio
from collections.abc import Awaitable, Callable, Collection

from daemon.aio.scope import Scope
from daemon.ingress.forwarding import instance_name
from daemon.ingress.probe import Outcome
from daemon.ingress.table import Table
from daemon.model.networking.ingress import (
    FirstProbe,
    FrontPage,
    IngressConfig,
    ProbeRequest,
    ProbeResult,
    Transport,
    Upstream,
)

_RETRY_S, _RETRY_MAX_S = 0.25, 2.0
_CONCURRENT_MAX = 100

Ask = Callable[[Upstream, ProbeRequest, Transport, IngressConfig], Awaitable[Outcome]]


class FirstProbes:
    """The probes run in `scope`."""

    def __init__(self, scope: Scope, table: Callable[[], Table], ask: Ask) -> None:
        self._scope = scope
        self._table = table
        self._ask = ask
        self._tasks: dict[FirstProbe, asyncio.Task[None]] = {}
        self._slots = asyncio.Semaphore(_CONCURRENT_MAX)
        #: the latest of each, by the probe's id.
        self.results: dict[str, ProbeResult] = {}
        self.front_pages: dict[str, FrontPage] = {}

    def follow_table(self) -> None:
        """Start the probes that are new in the table, and end those that have left it."""
        wanted = set(self._table().first_probes)
        for probe in self._tasks.keys() - wanted:
            self._tasks.pop(probe).cancel()
            self.results.pop(probe.id, None)
            self.front_pages.pop(probe.id, None)
        for probe in wanted - self._tasks.keys():
            self._tasks[probe] = self._scope.spawn(self._repeat(probe), "first probe")

    def note_responses(self, instances: Collection[str]) -> None:
        """These instances have responded to clients, which is as good, unless the status matters."""
        for probe, task in self._tasks.items():
            if probe.front_page is None and instance_name(probe.instance) in instances:
                task.cancel()
                self.results[probe.id] = ProbeResult.RESPONDED

    async def _repeat(self, probe: FirstProbe) -> None:
        pause_s = _RETRY_S
        while True:
            async with self._slots:
                result, page = await self._send(probe)
            self.results[probe.id] = result
            if page is not None:
                self.front_pages[probe.id] = page
            if result is ProbeResult.RESPONDED and (page is None or _is_beyond_doubt(page.status)):
                return
            await asyncio.sleep(pause_s)
            pause_s = min(_RETRY_MAX_S, pause_s * 1.2)

    async def _send(self, probe: FirstProbe) -> tuple[ProbeResult, FrontPage | None]:
        """A program that gives no front page may still respond to the ordinary probe."""

        async def ask(instance: Upstream, request: ProbeRequest) -> Outcome:
            return await self._ask(instance, request, probe.transport, self._table().config)

        if probe.front_page is None:
            return (await ask(probe.instance, probe.request)).result, None
        result, status = await ask(probe.instance, probe.front_page)
        if result in (ProbeResult.TIMED_OUT, ProbeResult.CLOSED):
            result = (await ask(probe.instance, probe.request)).result
        if result is not ProbeResult.RESPONDED:
            return result, None
        if _is_beyond_doubt(status) or probe.reference is None:
            return result, FrontPage(status=status)
        reference = await ask(probe.reference, probe.front_page)
        return result, FrontPage(status=status, reference_status=reference.status)


def _is_beyond_doubt(status: int) -> bool:
    """The leader judges the others, because it knows what the route counts as an error."""
    return 0 < status < 400
