"""Measures the node and its tasks, writes the usage history, and serves it.

Theory: runners only say when a run begins and ends, and never wait for anything here. Each driver is asked about all
its tasks at once, and independently of the others, so that an engine that hangs leaves a gap only in its own tasks.
"""

import asyncio
import logging
import sqlite3
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.threads import in_thread
from daemon.api.usage import USAGE_READ, ReadUsageRequest, ReadUsageResponse
from daemon.model.errors import Unavailable
from daemon.model.monitoring.usage import MINUTE_S, Bucket
from daemon.model.node import NodeResources
from daemon.model.resources import AllocatedTask
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.runner.taskconfig import Placed
from daemon.node.usage.core import Key, Run, Unwritten
from daemon.node.usage.file import UsageFile
from daemon.rpc.dispatch import Call, handles
from plugins.driver import ExitResult, TaskStats

log = logging.getLogger("encamp.node")

#: buckets that wait in memory while the file cannot be written.
_UNWRITTEN_MAX = 20_000
_READ_S = 10.0
#: /proc/stat counts in hundredths of a second.
_TICK_NS = 10_000_000


class UsageRecorder:
    """Without a file, it records nothing, and reads only those tasks in which it must notice an OOM kill."""

    def __init__(self, file: UsageFile | None, resources: Callable[[], NodeResources]) -> None:
        self._file = file
        self._resources = resources
        #: by the driver's id of the task.
        self._runs: dict[str, tuple[RemoteDriver, Run]] = {}
        self._on_oom: dict[str, Callable[[TaskStats], None]] = {}
        self._unwritten: defaultdict[Key, Unwritten] = defaultdict(Unwritten)
        self._has_new_run = asyncio.Event()
        self._lock = asyncio.Lock()
        self._problem = ""
        self._lost_at = 0
        #: drivers whose failure is in the log already.
        self._failing: set[str] = set()

    def begin(
        self,
        task_id: str,
        driver: RemoteDriver,
        placed: Placed,
        name: str,
        *,
        is_new: bool,
        on_oom: Callable[[TaskStats], None],
    ) -> None:
        """A task has started, or was recovered. `on_oom` is called when it has survived the kill of a process."""
        size = _size(placed, name, driver)
        if self._file is None and not (size.memory_limit_mb or placed.task(name).fails_on_oom):
            return
        job, alloc = placed.job, placed.alloc
        # what a user runs once says nothing about the needs of the job
        ids = (job.parent_id, job.id) if job.parent_id and not job.is_one_off else (job.id, "")
        key = Key(alloc.namespace, *ids, job.create_index, alloc.id, alloc.task_group, name)
        self._runs[task_id] = driver, Run(key, size, time.monotonic(), is_new=is_new)
        self._on_oom[task_id] = on_oom
        self._has_new_run.set()

    def end(self, task_id: str, result: ExitResult, ago_s: float = 0.0) -> None:
        """A task has ended. Idempotent."""
        if task_id in self._runs:
            _, run = self._runs.pop(task_id)
            del self._on_oom[task_id]
            if self._file is not None:
                run.end(result, int(time.time() - ago_s), self._unwritten[run.key])

    def add(self, key: Key, bucket: Bucket) -> None:
        """Record what another part of the agent has just measured."""
        if self._file is not None:
            self._unwritten[key].add(int(time.time()), bucket)

    async def measure(self) -> None:
        """Read each task when it is due. Runs for ever."""
        node = Run(Key(), Bucket(), time.monotonic(), is_new=False)
        asking: dict[str, asyncio.Task[None]] = {}
        async with Scope("usage") as scope:
            while True:
                self._has_new_run.clear()
                if self._file is None and not self._runs:
                    await self._has_new_run.wait()
                    continue
                now_s = time.monotonic()
                due: dict[str, tuple[RemoteDriver, list[str]]] = {}
                for task_id, (driver, run) in self._runs.items():
                    if run.due_s <= now_s:
                        run.plan(now_s)
                        due.setdefault(driver.name, (driver, []))[1].append(task_id)
                for name, (driver, ids) in due.items():
                    if name not in asking or asking[name].done():
                        asking[name] = scope.spawn(self._read_tasks(driver, ids), name)
                if node.due_s <= now_s:
                    node.plan(now_s)
                    if self._file is not None:
                        self._read_node(node)
                next_s = min([node.due_s, *(run.due_s for _, run in self._runs.values())])
                with suppress(TimeoutError):
                    async with asyncio.timeout(next_s - time.monotonic()):
                        await self._has_new_run.wait()
                        await asyncio.sleep(1 - time.monotonic() % 1)

    async def _read_tasks(self, driver: RemoteDriver, ids: list[str]) -> None:
        try:
            found = await driver.sample(ids)
        except Exception as error:
            if driver.name not in self._failing:
                log.warning(
                    "cannot measure the tasks of driver %s for the usage history: %r", driver.name, error
                )
            self._failing.add(driver.name)
            return
        self._failing.discard(driver.name)
        now = time.monotonic(), int(time.time()), self._resources().core_mhz
        for task_id, stats in found.items():
            if task_id in self._runs:
                _, run = self._runs[task_id]
                if self._file is not None:
                    run.read(stats, *now, self._unwritten[run.key])
                # without memory, the task itself was killed, and its exit follows
                if stats.oom_kills > run.told_oom_kills and stats.memory_rss_bytes:
                    run.told_oom_kills = stats.oom_kills
                    self._on_oom[task_id](stats)

    def _read_node(self, node: Run) -> None:
        total = self._resources()
        node.size = Bucket(
            cpu_reserved=sum(run.size.cpu_reserved for _, run in self._runs.values()),
            cpu_limit=total.cpu_shares,
            memory_reserved_mb=sum(run.size.memory_reserved_mb for _, run in self._runs.values()),
            memory_limit_mb=total.memory_mb,
        )
        node.read(
            _machine_stats(), time.monotonic(), int(time.time()), total.core_mhz, self._unwritten[node.key]
        )

    async def write(self) -> None:
        """Write once a minute. Runs for ever."""
        while self._file is not None:
            await asyncio.sleep(MINUTE_S)
            await self.flush()

    async def flush(self) -> None:
        """Write what was measured, or keep it for the next time."""
        async with self._lock:
            if self._file is None or not self._unwritten:
                return
            batch, self._unwritten = self._unwritten, defaultdict(Unwritten)
            try:
                await in_thread(self._file.write, batch, int(time.time()), self._lost_at)
                self._problem, self._lost_at = "", 0
            except (OSError, sqlite3.Error) as error:
                if not self._problem:
                    log.warning("cannot write the usage history: %s; tasks are not affected", error)
                self._problem = f"it cannot write its usage history: {_reason(error)}"
                if sum(len(each.minutes) + 1 for each in batch.values()) <= _UNWRITTEN_MAX:
                    for key, each in batch.items():
                        self._unwritten[key].absorb(each)
                else:
                    self._lost_at = int(time.time())

    @handles(USAGE_READ)
    async def read(self, request: ReadUsageRequest, call: Call) -> ReadUsageResponse:
        """The history up to the latest reading. Raises: Unavailable."""
        if self._file is None:
            raise Unavailable("it keeps no usage history, because client.usage_history_mb is 0")
        try:
            async with asyncio.timeout(_READ_S):
                await self.flush()
                async with self._lock:
                    found = await in_thread(self._file.read, request, int(time.time()))
        except (OSError, sqlite3.Error) as error:
            raise Unavailable(f"it cannot read its usage history: {_reason(error)}") from error
        return replace(found, problem=self._problem or found.problem)


def _reason(error: Exception) -> str:
    """Without the paths of the node."""
    return getattr(error, "strerror", "") or str(error) or "timeout"


def _size(placed: Placed, name: str, driver: RemoteDriver) -> Bucket:
    """The reservations, and the limits that the driver enforces."""
    config = placed.task(name).config
    got = placed.alloc.allocated_resources.tasks.get(name, AllocatedTask())
    hard_mb = str(config.get("memory_hard_limit", ""))
    limit_mb = (int(hard_mb) if hard_mb.isdecimal() else 0) or got.memory_max_mb or got.memory_mb
    return Bucket(
        cpu_reserved=got.cpu_shares,
        cpu_limit=got.cpu_shares if got.reserved_cores or config.get("cpu_hard_limit") else 0,
        memory_reserved_mb=got.memory_mb,
        memory_limit_mb=0 if driver.capabilities.fs_isolation == "none" else max(0, limit_mb),
    )


def _machine_stats() -> TaskStats:
    """A machine is throttled while its hypervisor runs others. psutil would add its import to every idle node."""
    lines = [line for line in Path("/proc/stat").read_text().splitlines() if line.startswith("cpu")]
    user, nice, system, _, _, irq, softirq, steal = map(int, lines[0].split()[1:9])
    kib = dict(line.split()[:2] for line in Path("/proc/meminfo").read_text().splitlines())
    return TaskStats(
        timestamp_ns=0,
        cpu_total_ns=(user + nice + system + irq + softirq) * _TICK_NS,
        cpu_throttled_ns=steal * _TICK_NS // max(1, len(lines) - 1),
        memory_rss_bytes=(int(kib["MemTotal:"]) - int(kib["MemAvailable:"])) << 10,
    )
