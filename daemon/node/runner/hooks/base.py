"""The interface of a task hook, and the context through which a hook reaches its task and the node."""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from daemon.model.errors import EncampError
from daemon.model.job import Task
from daemon.model.resources import AllocatedTask
from daemon.model.task_paths import CHROOT_DRIVERS
from daemon.model.tasks import EventType, TaskEvent
from daemon.model.template import Template
from daemon.node.disk.layout import AllocLayout
from daemon.node.drivers.remote import RemoteDriver
from daemon.node.env.interpolate import Interpolator
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.delivered import Delivered, redact, save
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.taskconfig import Placed, Start, environment_of, task_user
from plugins.driver import Capabilities, DriverError
lazy from daemon.node.templates.files import Owner, write_file

_SPACE_POLL_S = 1.0


class HookError(Exception):
    """A hook failed. If the error is `recoverable`, the restart policy decides whether the start is retried."""

    #: the type of the task event that reports it.
    event_type = EventType.SETUP_FAILURE

    def __init__(self, message: str, *, recoverable: bool = True) -> None:
        super().__init__(message)
        self.recoverable = recoverable


class Running(NamedTuple):
    """A running attempt of a task. `recovered`: an earlier agent started it."""

    driver: RemoteDriver
    task_id: str
    recovered: bool


class TaskHook:
    """Base of all task hooks. One instance serves all attempts of a task, and overrides the methods that it needs."""

    def __init__(self, context: TaskContext) -> None:
        self.context = context

    async def prestart(self, start: Start) -> None:
        """Prepare an attempt, and add to `start` what its configuration needs. Cancelled if the task is killed.

        Raises: HookError, OSError, DriverError or EncampError. Later hooks are then skipped, and the start fails.
        """

    async def poststart(self, running: Running) -> None:
        """Run in the background after a start or recovery. Cancelled when the attempt is destroyed."""

    async def complete(self, is_wanted: Callable[[], bool]) -> str:
        """Finish the work of an attempt that has exited with 0. Returns why it has failed after all, or "".

        It must be idempotent, and return soon when the work is no longer wanted.
        """
        return ""

    async def obstacle(self, capabilities: Capabilities) -> str:
        """Why `prestart` would fail in a new allocation, although it has succeeded in this one; or ""."""
        return ""

    async def stop(self) -> None:
        """Release what the task held, after all tasks of the allocation have ended. Not called when the agent exits.

        It must be idempotent, and `prestart` may never have run, or only in an earlier agent.
        """


@dataclass(eq=False)
class TaskContext:
    """What the hooks of one task share. `placed` returns the current version of the allocation."""

    name: str
    placed: Callable[[], Placed]
    layout: AllocLayout
    deps: RunnerDeps
    #: queues an input for the allocation's core.
    post: Callable[[i.AllocInput], None]
    #: the environment, tokens and secrets of the last start.
    delivered: Delivered = field(default_factory=Delivered)
    #: whether `delivered` is from a real start. False before the first one, and after a reboot.
    knows_last_start: bool = False
    #: return further values to redact, which a hook has read but not delivered yet.
    secret_sources: list[Callable[[], Iterable[str]]] = field(default_factory=list)
    #: why the allocation's record is not on disk; "": it is.
    unstored: str = ""
    _shared: dict[object, Any] = field(default_factory=dict)

    @property
    def task(self) -> Task:
        """The task, as the current version of the job defines it."""
        return self.placed().task(self.name)

    @property
    def resources(self) -> AllocatedTask:
        """The resources that the scheduler has allocated to the task."""
        return self.placed().alloc.allocated_resources.tasks.get(self.name, AllocatedTask())

    def shared[T](self, factory: Callable[[TaskContext], T]) -> T:
        """The task's only instance of a class, created on first use."""
        if factory not in self._shared:
            self._shared[factory] = factory(self)
        instance: T = self._shared[factory]
        return instance

    def interpolator(self, capabilities: Capabilities, delivered: Delivered) -> Interpolator:
        """Expands `${...}` in the task's paths and URLs, secrets included."""
        _, interpolator = environment_of(
            self.placed(),
            self.task,
            layout=self.layout,
            node=self.deps.view(),
            capabilities=capabilities,
            secrets=delivered.secrets,
        )
        return interpolator

    def user(self, capabilities: Capabilities) -> str:
        """The user that the job sets for the task; "" when it sets none."""
        return task_user(
            self.placed(), self.task, layout=self.layout, node=self.deps.view(), capabilities=capabilities
        )

    async def owner(self, capabilities: Capabilities) -> tuple[int, int] | None:
        """The uid and gid that own the task's files; None if its image chooses the user. Raises: HookError."""
        on_host = capabilities.fs_isolation == "none"
        if not on_host and self.task.driver not in CHROOT_DRIVERS:
            return None
        user = self.user(capabilities)
        try:
            return await asyncio.to_thread(self.deps.disk.owner, self.layout, user, is_isolated=not on_host)
        except (OSError, LookupError, DriverError) as error:
            raise HookError(f"the owner of the task's files cannot be determined: {error}") from None

    async def write_token(self, path: str, token: str, mode: Template, owner: Owner | None) -> None:
        """Put a token into a file of the task. Raises: HookError."""
        try:
            await asyncio.to_thread(write_file, self.layout, self.name, path, token, mode, owner)
        except (OSError, EncampError) as error:
            raise HookError(f"{path} cannot be written: {error}") from None

    def redact(self, text: str) -> str:
        """The text without the task's tokens and the values of variables that it reads or has read."""
        pending = (value for source in self.secret_sources for value in source())
        return redact(text, (*self.delivered.first, *self.delivered.later, *pending))

    def save(self) -> None:
        """Save `delivered` for the next agent."""
        save(self.layout, self.name, self.delivered)

    def emit(self, event: TaskEvent) -> None:
        self.post(i.ForTask(task=self.name, input=i.Note(event=event)))

    def note(self, text: str, event_type: str = EventType.TEMPLATE) -> None:
        """Add an event with this text, redacted, to the task."""
        self.emit(task_events.note(event_type, self.deps.now_ns(), self.redact(text)))

    def note_missing_input(self, text: str) -> None:
        """Say what the task's launch is waiting for."""
        event = task_events.note(EventType.TEMPLATE, self.deps.now_ns(), self.redact(text))
        self.post(i.ForTask(task=self.name, input=i.Note(event=event, lacks_input=True)))

    async def lack_of_space(self) -> str:
        """Why a start would fail now for lack of disk space; "" if it would not."""
        has_space = await asyncio.to_thread(self.deps.disk.has_space)
        if self.unstored:
            return self.unstored
        return "" if has_space else "The disk of the node's data directory is full"

    async def wait_for_space(self, what: str) -> None:
        """Wait until the task could be started. An event says that `what` waits."""
        if why := await self.lack_of_space():
            self.note(f"{why}; {what} waits for free space", EventType.TASK_SETUP)
            while await self.lack_of_space():  # noqa: ASYNC110 - free space gives no event
                await asyncio.sleep(_SPACE_POLL_S)

    async def restart(self, reason: str, *, is_staggered: bool = False) -> None:
        """Restart the task, as soon as it could start again. The restart policy does not count it."""
        await self.wait_for_space("the restart")
        self.post(i.RestartTasks(task=self.name, reason=reason, is_staggered=is_staggered))
