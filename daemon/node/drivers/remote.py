"""The interface through which runners call a driver: every method runs on the drivers' thread."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Any, Literal

from daemon.node.drivers.host import DriverHost
from daemon.node.drivers.images import RemoteImageStore
from daemon.node.drivers.starts import Starts
from plugins.common import TaskView
from plugins.driver import (
    Attachment,
    Capabilities,
    Driver,
    DriverError,
    ExecIO,
    ExitResult,
    TaskConfig,
    TaskHandle,
    TaskStats,
)

#: timeout of calls that should be short. A driver may wait for an engine that is away.
_SHORT_S = 60.0
#: a start may pull an image. The driver has its own, smaller timeouts.
START_S = 3600.0


class RemoteDriver:
    """One driver behind its host. The methods are those of plugins.driver.Driver, and raise the same errors."""

    def __init__(self, host: DriverHost, driver: Driver, starts: Starts) -> None:
        self._host = host
        self._driver = driver
        self._starts = starts

    @property
    def name(self) -> str:
        """The driver's name in job files."""
        return self._driver.name

    @property
    def capabilities(self) -> Capabilities:
        return self._driver.capabilities

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop on which the driver runs."""
        return self._host.loop

    @property
    def has_images(self) -> bool:
        return self._driver.image_store is not None

    @property
    def image_store(self) -> RemoteImageStore:
        """Raises: DriverError."""
        if self._driver.image_store is None:
            raise DriverError(f"the driver {self.name!r} cannot pin images")
        return RemoteImageStore(self._host, self._driver.image_store)

    async def start(self, task: TaskConfig) -> TaskHandle:
        """Start a task. Raises EndedAgent when starting this task has crashed the agent before."""
        return await self._starts.run(
            task.id, lambda: self._host.call(self._driver.start(task), timeout_s=START_S)
        )

    @property
    def takes_one_off_runs(self) -> bool:
        return self._driver.takes_one_off_runs()

    async def start_attached(self, task: TaskConfig) -> tuple[TaskHandle, Attachment]:
        """Like `start`, for a task that has a client."""
        return await self._starts.run(
            task.id, lambda: self._host.call(self._driver.start_attached(task), timeout_s=START_S)
        )

    async def relay(self, attachment: Attachment, io: ExecIO) -> None:
        """`io` is called on the drivers' loop."""
        await self._host.call(attachment.relay(io))

    async def detach(self, attachment: Attachment) -> None:
        await self._host.call(attachment.close(), timeout_s=_SHORT_S)

    async def recover(self, handle: TaskHandle) -> None:
        """Take over a running task again, after a restart of the agent."""
        await self._host.call(self._driver.recover(handle), timeout_s=_SHORT_S)

    async def held(self) -> Sequence[str]:
        """Ids of all tasks that exist in the driver."""
        return await self._host.call(self._driver.held(), timeout_s=10.0)

    async def wait(self, task_id: str) -> ExitResult:
        """Wait for the end of a task, without a timeout."""
        return await self._host.call(self._driver.wait(task_id))

    async def stop(self, task_id: str, signal: str, timeout_s: float) -> None:
        if not signal and self.capabilities.fs_isolation != "image":
            signal = "SIGINT"  # an image names its own signal; for commands, Nomad's users expect SIGINT
        await self._host.call(self._driver.stop(task_id, signal, timeout_s), timeout_s=timeout_s + _SHORT_S)

    async def destroy(self, task_id: str) -> None:
        """Remove everything that is left of a task."""
        await self._host.call(self._driver.destroy(task_id), timeout_s=_SHORT_S)

    async def signal(self, task_id: str, signal: str) -> None:
        await self._host.call(self._driver.signal(task_id, signal), timeout_s=_SHORT_S)

    async def stats(self, task_id: str) -> TaskStats:
        """Resource usage of a task."""
        return await self._host.call(self._driver.stats(task_id), timeout_s=10.0)

    async def sample(self, task_ids: Sequence[str]) -> dict[str, TaskStats]:
        """Resource usage of many tasks."""
        return await self._host.call(self._driver.sample(task_ids), timeout_s=_SHORT_S)

    async def preflight(self, config: dict[str, Any], namespace: str, digests: Sequence[str]) -> None:
        """Check that a task could start here."""
        await self._host.call(self._driver.preflight(config, namespace, digests), timeout_s=START_S)

    async def confirm_running(self, task_id: str) -> bool:
        return await self._host.call(self._driver.confirm_running(task_id), timeout_s=_SHORT_S)

    async def view(self, task_id: str, user: str) -> TaskView:
        return await self._host.call(self._driver.task_view(task_id, user), timeout_s=10.0)

    async def cgroups_to_freeze(self, task_id: str) -> list[str]:
        return await self._host.call(self._driver.cgroups_to_freeze(task_id), timeout_s=10.0)

    async def image_digests(self, task_id: str) -> tuple[str, ...]:
        return await self._host.call(self._driver.image_digests(task_id), timeout_s=_SHORT_S)

    async def image_health(self, task_id: str) -> str:
        """Why the health check of a task's image does not pass."""
        return await self._host.call(self._driver.image_health(task_id))

    async def is_image_unhealthy(self, task_id: str) -> bool:
        """Whether the health check of a task's image has used up its chances."""
        return await self._host.call(self._driver.is_image_unhealthy(task_id))

    async def exec(
        self, task_id: str, argv: list[str], *, tty: bool, io: ExecIO, env: dict[str, str] | None = None
    ) -> ExitResult:
        """Run a command in a task, for as long as the caller waits. `io` is called on the drivers' loop."""
        return await self._host.call(self._driver.exec(task_id, argv, tty=tty, io=io, env=env))


class NoInput(ExecIO):
    """For a command that the agent runs itself: has no input, and discards the output."""

    async def stdin(self) -> AsyncIterator[bytes]:
        """Yield nothing."""
        for each in list[bytes]():
            yield each

    async def output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        """Discard the data."""

    async def resizes(self) -> AsyncIterator[tuple[int, int]]:
        """Yield nothing."""
        for each in list[tuple[int, int]]():
            yield each
