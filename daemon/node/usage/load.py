"""Reports the load of the allocations whose groups have a scaling target.

Theory: an allocation is measured from one interval after its tasks ran and its checks passed for the first time. So the
work of starting does not count, and neither does a request that its older siblings have reported too. Checks that
fail later do not exclude it, because overload may be their cause.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from contextlib import suppress

from daemon.api.usage import NODE_REPORT_LOAD, ReportLoadRequest
from daemon.model.errors import EncampError
from daemon.model.scaling import LOAD_INTERVAL_S, AllocLoad
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.records import Phase
from daemon.node.runner.specs import Role
from daemon.node.usage.core import cores_used
from plugins.driver import DriverError, TaskStats

log = logging.getLogger("encamp.node")

#: the id of an allocation, and its running tasks with their attempts.
_Instance = tuple[str, tuple[tuple[str, int], ...]]
#: the time, and the statistics of all those tasks, or of none.
_Reading = tuple[float, dict[str, TaskStats]]


class LoadReporter:
    """One loop, `run`, owned by the node agent."""

    def __init__(
        self,
        node: Identity,
        server: ServerPort,
        runners: Callable[[], Iterable[AllocRunner]],
        core_mhz: Callable[[], int],
    ) -> None:
        self._node = node
        self._server = server
        self._runners = runners
        self._core_mhz = core_mhz
        #: None: it has only just become ready.
        self._last: dict[_Instance, _Reading | None] = {}

    async def run(self) -> None:
        """Runs for ever."""
        interval_s = LOAD_INTERVAL_S
        while True:
            await asyncio.sleep(interval_s)
            if loads := await self._measure():
                request = ReportLoadRequest(
                    node_id=self._node.node_id, secret_id=self._node.secret_id, loads=loads
                )
                try:
                    response = await self._server.call(NODE_REPORT_LOAD, request, timeout_s=LOAD_INTERVAL_S)
                    interval_s = response.interval_s
                except EncampError as error:
                    log.debug("cannot report the load for autoscaling: %s", error)

    async def _measure(self) -> dict[str, AllocLoad]:
        ready = {key: each for each in self._runners() if (key := self._ready(each))}
        due = [key for key in ready if key in self._last]
        readings = dict(zip(due, await asyncio.gather(*(_read(ready[key], key) for key in due)), strict=True))
        last, self._last = self._last, {key: readings.get(key) for key in ready}
        return {key[0]: self._load(ready[key], before, readings[key]) for key in due if (before := last[key])}

    def _ready(self, runner: AllocRunner) -> _Instance | None:
        if runner.core.ending or runner.placed.group.target is None:
            return None
        tasks = runner.core.tasks.values()
        if any(each.spec.role == Role.MAIN and each.record.phase != Phase.RUNNING for each in tasks):
            return None
        key = (
            runner.alloc_id,
            tuple(
                (each.spec.name, each.record.attempt) for each in tasks if each.record.phase == Phase.RUNNING
            ),
        )
        return key if key in self._last or not runner.checks.why_not() else None

    def _load(self, runner: AllocRunner, before: _Reading, after: _Reading) -> AllocLoad:
        span_ns = (after[0] - before[0]) * 1e9
        old = before[1]
        new = after[1]
        if not (old and new):
            return AllocLoad()
        reserved = [
            each for name, each in runner.placed.alloc.allocated_resources.tasks.items() if name in new
        ]
        mhz = self._core_mhz() * sum(cores_used(old[name], each, span_ns) for name, each in new.items())
        memory_mb = sum(each.memory_rss_bytes for each in new.values()) / 2**20
        return AllocLoad(
            round(1000 * mhz / max(1, sum(each.cpu_shares for each in reserved))),
            round(1000 * memory_mb / max(1, sum(each.memory_mb for each in reserved))),
        )


async def _read(runner: AllocRunner, key: _Instance) -> _Reading:
    loop = asyncio.get_running_loop()
    target = runner.placed.group.target
    if not target or not (target.cpu or target.memory):
        return loop.time(), {}
    tasks = key[1]
    usage = {}
    # `job why` reports what is missing
    with suppress(DriverError, EncampError, OSError):
        async with asyncio.timeout(LOAD_INTERVAL_S):
            for name, _ in tasks:
                task, id_ = runner.running(name)
                samples = await task.driver().sample([id_])
                if stats := samples.get(id_):
                    usage[name] = stats
    is_complete = len(usage) == len(tasks)
    return loop.time(), usage if is_complete else {}
