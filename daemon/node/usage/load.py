"""Reports the load of the allocations whose groups have a scaling target.

Theory: an allocation is measured from one interval after its tasks ran and its checks passed for the first time. So the
work of starting does not count, and neither does a request that its older siblings have reported too. Checks that
fail later do not exclude it, because overload may be their cause.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple

from daemon.api.usage import NODE_REPORT_LOAD, ReportLoadRequest
from daemon.model.errors import EncampError
from daemon.model.scheduling.scaling import LOAD_INTERVAL_S, AllocLoad
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.records import Phase
from daemon.node.runner.specs import Role
from daemon.node.usage.core import cores_used
from plugins.driver import DriverError, TaskStats

log = logging.getLogger("encamp.node")


class _Instance(NamedTuple):
    """An allocation between two restarts of its tasks."""

    alloc_id: str
    #: the name and the attempt of each running task.
    tasks: tuple[tuple[str, int], ...]


class _Reading(NamedTuple):
    time_s: float
    #: by task; empty unless all running tasks could be sampled.
    stats: dict[str, TaskStats]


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
        """Measure and report, at the interval that the leader asks for, until cancelled."""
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
        """Take a reading of the ready allocations. Returns the load, by id, of those that have an earlier one."""
        ready: dict[_Instance, AllocRunner] = {}
        for runner in self._runners():
            instance = self._ready(runner)
            if instance is not None:
                ready[instance] = runner
        # an instance that has only just become ready gets its first reading in the next round
        due = [instance for instance in ready if instance in self._last]
        results = await asyncio.gather(*(_read(ready[instance], instance) for instance in due))
        readings = dict(zip(due, results, strict=True))
        previous = self._last
        self._last = {instance: readings.get(instance) for instance in ready}
        loads = {}
        for instance, reading in readings.items():
            before = previous[instance]
            if before is not None:
                loads[instance.alloc_id] = self._load(ready[instance], before, reading)
        return loads

    def _ready(self, runner: AllocRunner) -> _Instance | None:
        """The instance to measure; None unless it has a target, its main tasks run, and its checks have passed once."""
        if runner.core.ending or runner.placed.group.target is None:
            return None
        tasks = runner.core.tasks.values()
        if any(each.spec.role == Role.MAIN and each.record.phase != Phase.RUNNING for each in tasks):
            return None
        running = (task for task in tasks if task.record.phase == Phase.RUNNING)
        instance = _Instance(
            runner.alloc_id, tuple((task.spec.name, task.record.attempt) for task in running)
        )
        has_passed_checks = instance in self._last or not runner.checks.why_not()
        return instance if has_passed_checks else None

    def _load(self, runner: AllocRunner, before: _Reading, after: _Reading) -> AllocLoad:
        """The use of CPU and memory, in thousandths of what the running tasks have reserved."""
        span_ns = (after.time_s - before.time_s) * 1e9
        old = before.stats
        new = after.stats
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


async def _read(runner: AllocRunner, instance: _Instance) -> _Reading:
    """Sample the running tasks, if the group scales by CPU or memory."""
    loop = asyncio.get_running_loop()
    target = runner.placed.group.target
    if not target or not (target.cpu or target.memory):
        return _Reading(loop.time(), {})
    tasks = instance.tasks
    usage = {}
    # errors are not logged, because `encamp job why` reports missing samples
    with suppress(DriverError, EncampError, OSError):
        async with asyncio.timeout(LOAD_INTERVAL_S):
            for name, _ in tasks:
                task, id_ = runner.running(name)
                samples = await task.driver().sample([id_])
                if stats := samples.get(id_):
                    usage[name] = stats
    is_complete = len(usage) == len(tasks)
    return _Reading(loop.time(), usage if is_complete else {})
