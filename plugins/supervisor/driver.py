"""The common part of all drivers whose tasks are processes under the supervisor.

Theory: the supervisor has the authoritative data. For each task, a driver stores only what is also in its handle, so
`recover` is just a request to the supervisor. Subclasses decide what is started.
"""

import asyncio
from collections.abc import Sequence
from typing import Any

from plugins.cgroups.freezer import with_freezer
from plugins.cgroups.sample import Sampler
from plugins.common import DriverError, ExitResult, TaskNotFound
from plugins.driver import Driver, DriverContext, TaskHandle, TaskStats
from plugins.supervisor.client import SupervisorClient
from plugins.supervisor.commands import signal_number
from plugins.supervisor.statistics import Meter, sample_processes
from plugins.supervisor.types import TaskInfo


class Known:
    """A task that this driver object has started or recovered."""

    __slots__ = ("info", "meter", "sampler", "state")

    def __init__(self, info: TaskInfo, state: dict[str, Any]) -> None:
        self.info = info
        self.state = state
        self.meter = Meter()
        cgroup = state.get("cgroup")
        self.sampler = Sampler(cgroup["version"], cgroup["dirs"]) if cgroup else None


class SupervisedDriver(Driver):
    """Base class of raw_exec and exec."""

    def __init__(self, context: DriverContext) -> None:
        super().__init__(context)
        self.tasks: dict[str, Known] = {}

    @property
    def supervisor(self) -> SupervisorClient:
        """The node's supervisor. Raises: DriverError where there is none."""
        if self.context.supervisor is None:
            raise DriverError(f"driver {self.name!r} needs the supervisor, and this agent runs none")
        return self.context.supervisor

    def known(self, task_id: str) -> Known:
        """Return a task. Raises: TaskNotFound."""
        try:
            return self.tasks[task_id]
        except KeyError:
            raise TaskNotFound(f"driver {self.name!r} knows no task {task_id!r}") from None

    def remember(self, info: TaskInfo, state: dict[str, Any]) -> TaskHandle:
        """Store a started task, and return its handle."""
        self.tasks[info.id] = Known(info, state)
        return TaskHandle(driver=self.name, task_id=info.id, state=state)

    async def recover(self, handle: TaskHandle) -> None:
        """Check that the supervisor has the task, and store it."""
        info = await self.supervisor.recover(handle.task_id)
        self.tasks[handle.task_id] = Known(info, handle.state)

    async def held(self) -> Sequence[str]:
        """All tasks of the supervisor, including those of the other driver: both drivers can end them."""
        return [info.id for info in await self.supervisor.list()]

    async def wait(self, task_id: str) -> ExitResult:
        """Wait for the end of the task."""
        self.known(task_id)
        return await self.supervisor.wait(task_id)

    async def stop(self, task_id: str, signal: str, timeout_s: float) -> None:
        """Send the signal, wait, then kill all processes."""
        number = signal_number(signal or "SIGTERM")
        await self.supervisor.stop(task_id, number, timeout_s)

    async def destroy(self, task_id: str) -> None:
        """Kill the task and delete it."""
        await self.supervisor.destroy(task_id)
        self.tasks.pop(task_id, None)

    async def signal(self, task_id: str, signal: str) -> None:
        """Send a signal to the main process."""
        number = signal_number(signal)
        self.known(task_id)
        await self.supervisor.signal(task_id, number)

    async def cgroups_to_freeze(self, task_id: str) -> list[str]:
        """The task's own cgroup. One that its job names may have other processes."""
        layout = self.known(task_id).state.get("cgroup")
        if not layout or not (cgroup := with_freezer(layout["dirs"])):
            raise DriverError("it has no cgroup of its own with a freezer")
        return [cgroup]

    async def stats(self, task_id: str) -> TaskStats:
        """The current resource usage."""
        known = self.known(task_id)
        info = known.info
        stats = await asyncio.to_thread(
            known.meter.look,
            known.state.get("cgroup"),
            info.pid,
            self.supervisor.marker_of(task_id),
            info.start,
        )
        if stats is None:
            raise TaskNotFound(f"task {task_id!r} does not run any more")
        return stats

    async def sample(self, task_ids: Sequence[str]) -> dict[str, TaskStats]:
        """The usage of tasks: from their cgroups, and from one pass over /proc for those that have none."""
        tasks = {id_: self.tasks[id_] for id_ in task_ids if id_ in self.tasks}

        def read() -> dict[str, TaskStats]:
            samples = {}
            others = {}
            for id_, task in tasks.items():
                stats = task.sampler.read() if task.sampler else None
                if stats:
                    samples[id_] = stats
                else:
                    others[self.supervisor.marker_of(id_)] = task.info
            if others:
                samples |= sample_processes(others)
            return samples

        return await asyncio.to_thread(read)

    async def close(self) -> None:
        """Forget all tasks in this object; the supervisor and the tasks continue."""
        self.tasks.clear()
