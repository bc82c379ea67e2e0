"""The agent's side of the supervisor: `SupervisorClient`.

Theory: `ensure` finds or starts the supervisor of a directory, and stays connected (see `keeper`). All requests can be
repeated safely, so after a lost connection they are repeated until their deadline. Only commands (`run`) end with the
connection. Every request has a deadline except `wait`, which lasts as long as its task. The client belongs to the event
loop on which it was created. Its methods may be awaited on any loop, because drivers have loops of their own.

Not here: the choice of what runs and when (drivers, node).
"""

import asyncio
import logging
import os
from collections.abc import Sequence
from pathlib import Path

import msgspec

from plugins.cgroups import shared as shared_cgroup
from plugins.cgroups.delegation import claim_scope
from plugins.cgroups.detect import SLICE, Machine, find_machine, find_parent, why_unusable
from plugins.common import DriverError, ExitResult, TaskNotFound
from plugins.private import private_directory
from plugins.supervisor import launch, protocol
from plugins.supervisor.keeper import REQUEST_S, Keeper, list_tasks
from plugins.supervisor.link import Failure, LinkLost, error_of
from plugins.supervisor.types import (
    CommandSpec,
    ProcessSpec,
    StartFailed,
    SupervisorUnavailable,
    TaskInfo,
    cgroup_parent_of,
    key_of,
)

#: seconds to wait for the answer to a shutdown request, which comes at once.
_SHUTDOWN_S = 5.0
#: seconds to wait after SIGKILL; only a process that hangs in the kernel takes longer.
KILL_S = 30.0


class SupervisorClient:
    """Connection to the supervisor of one data directory; see `ensure`."""

    def __init__(
        self, directory: Path, logger: logging.Logger, *, may_start: bool = True, may_idle: bool = False
    ) -> None:
        self.directory = directory
        #: the parent cgroup of all tasks of this node, relative to the roots of the hierarchies.
        self.cgroup_parent = find_parent(find_machine(), cgroup_parent_of(directory))
        self._keeper = Keeper(directory, logger, may_start=may_start, may_idle=may_idle)
        self._machine: Machine | None = None
        self._waits: dict[str, asyncio.Task[TaskInfo]] = {}

    @classmethod
    async def ensure(
        cls,
        directory: Path,
        *,
        logger: logging.Logger | None = None,
        may_start: bool = True,
        may_idle: bool = False,
    ) -> SupervisorClient:
        """Connect to the supervisor of a directory, and start one if none is running. With `may_start=False` that is
        left to another process. With `may_idle`, no other process uses it, so it runs only while it is needed.

        Raises: SupervisorUnavailable when it cannot be started or does not answer in time.
        """
        private_directory(directory)
        if may_start and (machine := find_machine()) is not None:
            claim_scope(machine.v2_root, launch.pid_of(directory))
        client = cls(
            directory,
            logger or logging.getLogger("encamp.supervisor"),
            may_start=may_start,
            may_idle=may_idle,
        )
        await client._keeper.open()
        return client

    @property
    def problem(self) -> str:
        """The current problem with the supervisor, in words; empty when it answers."""
        return self._keeper.problem

    @property
    def pid(self) -> int:
        """The supervisor's process id, for messages; 0 while it is unknown."""
        return self._keeper.pid

    def marker_of(self, task_id: str) -> str:
        """Return the value of the environment variable that marks a task's processes when there is no cgroup."""
        return str(self.directory.absolute() / "tasks" / key_of(task_id))

    def cgroup_of(self, task_id: str) -> str:
        """Return the name of a task's cgroup in `cgroup_parent`."""
        key = key_of(task_id)
        # the slice is shared by all agents of the machine, and each must recognize its own processes
        return f"{cgroup_parent_of(self.directory)}-{key}" if self.cgroup_parent == SLICE else key

    async def protect_reservations(self, *, grown: bool) -> None:
        """Update the memory protection of `cgroup_parent`: after a task with a reservation has started (`grown`), or
        after any task was removed. A failure is logged; the tasks run all the same."""
        machine = self.machine
        if machine is None or machine.version != 2:
            return
        parent = Path(machine.roots[""], self.cgroup_parent)
        try:
            await asyncio.to_thread(shared_cgroup.protect_reservations, parent, grown=grown)
        except OSError as error:
            self._keeper.logger.warning("cannot set the memory protection of %s: %s", parent, error)

    @property
    def machine(self) -> Machine | None:
        """The usable cgroup hierarchies. Once found, they are kept: the list of mounts grows with each task."""
        if self._machine is None:
            self._machine, _ = self.cgroups()
        return self._machine

    @staticmethod
    def cgroups() -> tuple[Machine | None, str]:
        """Return (the usable cgroup hierarchies of this machine or None, why there are none)."""
        machine = find_machine()
        why = why_unusable(machine)
        return (None, why) if why else (machine, "")

    async def start(self, spec: ProcessSpec) -> TaskInfo:
        """Start a process. If the id already has one, return that one instead (`existing`).

        Raises: StartFailed, with nothing left behind; SupervisorUnavailable.
        """
        return await self._keeper.here(self._start(spec))

    async def _start(self, spec: ProcessSpec) -> TaskInfo:
        if spec.network and self._keeper.version < protocol.NETWORKS:
            raise SupervisorUnavailable(
                f"the supervisor of {self.directory} (pid {self.pid}) is of an older version and cannot let tasks join "
                "a network. The agent replaces it when it starts while no task of raw_exec, exec or java runs here: "
                "drain the node, then restart the agent"
            )
        if spec.stdio and self._keeper.version < protocol.STDIO:
            raise SupervisorUnavailable(
                f"the supervisor of {self.directory} (pid {self.pid}) is of an older version and cannot attach to "
                "tasks; use -detach, or drain the node and restart its agent"
            )
        key = key_of(spec.id)
        try:
            self._keeper.spares.open(key, make=True)
        except OSError as error:
            self._keeper.spares.discard(key)
            details = {"errno": error.errno, "stage": "prepare"}
            raise StartFailed("spawn", f"cannot prepare the process: {error}", details) from error
        try:
            answer = await self._keeper.call("start", key=key, spec=msgspec.to_builtins(spec))
        except DriverError:
            self._keeper.spares.discard(key)
            raise
        return msgspec.convert(answer, TaskInfo)

    async def recover(self, task_id: str) -> TaskInfo:
        """Return the supervisor's data about a task. Raises: TaskNotFound."""
        # an older supervisor ignores `only`, and lists all tasks
        for task in await self._keeper.here(self._list(only=task_id)):
            if task.id == task_id:
                return task
        raise TaskNotFound(f"the supervisor of {self.directory} knows no task {task_id!r}")

    async def list(self) -> Sequence[TaskInfo]:
        """Return all tasks, including ended ones that were not destroyed yet."""
        return await self._keeper.here(self._list())

    async def _list(self, only: str = "") -> Sequence[TaskInfo]:
        if not self._keeper.wanted.is_set():
            return []
        return await list_tasks(lambda after: self._keeper.call("list", after=after, only=only))

    async def signal(self, task_id: str, number: int) -> None:
        """Send a signal to the main process. Raises: TaskNotFound when it is not running."""
        await self._keeper.here(self._keeper.call("signal", id=task_id, number=number))

    async def kill(self, task_id: str) -> None:
        """Kill all processes of the task; returns at once. Raises: TaskNotFound."""
        await self._keeper.here(self._keeper.call("kill", id=task_id))

    async def wait(self, task_id: str) -> ExitResult:
        """Wait for the end of a task. Raises: TaskNotFound."""
        info = await self._keeper.here(self._wait(task_id))
        if info.exit is None:
            raise TaskNotFound(f"task {task_id!r} was destroyed while the agent waited for it to exit")
        return info.exit

    async def _wait(self, task_id: str) -> TaskInfo:
        """Wait for the end of a task. All callers share one request, which a cancelled caller does not end."""
        shared = self._waits.get(task_id)
        if shared is None:
            shared = asyncio.create_task(self._wait_on_wire(task_id), name=f"supervisor-wait {task_id}")
            self._waits[task_id] = shared
            shared.add_done_callback(lambda done: self._waited(task_id, done))
        return await asyncio.shield(shared)

    def _waited(self, task_id: str, done: asyncio.Task[TaskInfo]) -> None:
        if self._waits.get(task_id) is done:
            del self._waits[task_id]
        if not done.cancelled():
            done.exception()  # marks the error as retrieved; all callers that still wait get it

    async def _wait_on_wire(self, task_id: str) -> TaskInfo:
        while True:
            link = await self._keeper.current()
            try:
                _, future = link.request("wait", id=task_id)
                return msgspec.convert(await future, TaskInfo)
            except LinkLost:
                continue
            except Failure as failure:
                raise error_of(failure) from None

    async def stop(self, task_id: str, number: int, timeout_s: float) -> None:
        """Send a signal, wait, then kill all processes. Returns when no process is left. Idempotent."""
        try:
            info = await self.recover(task_id)
        except TaskNotFound:
            return
        if info.state == "exited":
            return
        try:
            if timeout_s > 0:
                await self.signal(task_id, number)
                async with asyncio.timeout(timeout_s):
                    await self.wait(task_id)
                return
        except TimeoutError:
            self._keeper.logger.info(
                "task %s did not finish within %g s of signal %d", task_id, timeout_s, number
            )
        except TaskNotFound:
            pass  # the task ended between the two calls; its remaining processes are being killed
        try:
            await self.kill(task_id)
            async with asyncio.timeout(KILL_S):
                await self.wait(task_id)
        except TaskNotFound:
            return
        except TimeoutError:
            raise DriverError(
                f"task {task_id!r} has not exited {KILL_S:g} s after SIGKILL", recoverable=True
            ) from None

    async def destroy(self, task_id: str) -> None:
        """Kill a task if it is running, and delete it. Idempotent."""
        await self._keeper.here(self._destroy(task_id))

    async def _destroy(self, task_id: str) -> None:
        if self._keeper.wanted.is_set():
            await self._keeper.call("destroy", id=task_id)
        self._keeper.spares.discard(key_of(task_id))

    async def run(self, task_id: str, spec: CommandSpec, fds: tuple[int, int, int]) -> ExitResult:
        """Run a command next to a task, with these file descriptors, and wait for its end. Cancelling kills it.

        This call takes over the file descriptors and closes them.

        Raises: TaskNotFound, StartFailed, SupervisorUnavailable.
        """
        return await self._keeper.here(self._run(task_id, spec, fds))

    async def _run(self, task_id: str, spec: CommandSpec, fds: tuple[int, int, int]) -> ExitResult:
        try:
            async with asyncio.timeout(REQUEST_S):
                link = await self._keeper.current()
            number, future = link.request("run", list(fds), id=task_id, spec=msgspec.to_builtins(spec))
        except TimeoutError:
            raise SupervisorUnavailable(f"no command can run in task {task_id!r}: {self.problem}") from None
        except LinkLost:
            raise SupervisorUnavailable(
                f"the supervisor has just exited; task {task_id!r} keeps running"
            ) from None
        finally:
            for fd in fds:
                os.close(fd)
        try:
            answer = await future
        except asyncio.CancelledError:
            if not link.closed.is_set():
                _, cancelled = link.request("cancel", run=number)
                # marks an error as retrieved, because nobody waits for this answer
                cancelled.add_done_callback(lambda done: done.cancelled() or done.exception())
            raise
        except LinkLost:
            raise SupervisorUnavailable(
                f"the supervisor exited while a command ran in task {task_id!r}"
            ) from None
        except Failure as failure:
            raise error_of(failure) from None
        return msgspec.convert(answer["exit"], ExitResult)

    async def upgrade(self) -> None:
        """Let the supervisor replace its program in place; tasks and file descriptors stay.

        Raises: DriverError.
        """
        await self._keeper.here(self._keeper.call("upgrade"))

    async def shutdown(self, *, force: bool = False) -> None:
        """End the supervisor and this client. Raises: DriverError when tasks are running and `force` is not set."""
        await self._keeper.here(self._shutdown(force))

    async def _shutdown(self, force: bool) -> None:
        keeper = self._keeper
        if not keeper.wanted.is_set():
            await self._close()
            return
        async with asyncio.timeout(REQUEST_S):
            await keeper.current()
        # the supervisor closes the connection after its answer; this must not look like a crash, or a new one would
        # start
        await keeper.suspend()
        try:
            await keeper.call("shutdown", _SHUTDOWN_S, force=force)
        except BaseException:
            keeper.resume()
            raise
        await keeper.end()
        await self._close()

    async def close(self) -> None:
        """Close this client; the supervisor and its tasks continue. Idempotent."""
        if not self._keeper.is_closed:
            await self._keeper.here(self._close())

    async def _close(self) -> None:
        waits = list(self._waits.values())
        for shared in waits:
            shared.cancel()
        await asyncio.gather(*waits, return_exceptions=True)
        await self._keeper.close()
