"""The base class for drivers that start a process for each task.

Theory: such a driver only says which command runs. The node's supervisor starts it, as the task's user and in cgroups
with the task's limits, writes its output to the task's logs, keeps it running while the agent is restarted, and knows
how it ended.
"""

import asyncio
import errno
import inspect
import os
import shutil
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import Any, ClassVar, cast

import msgspec

from plugins import configblock, packages
from plugins.cgroups.layout import Limits, plan
from plugins.driver import (
    PROGRESS,
    Attachment,
    Capabilities,
    DriverError,
    DriverEvent,
    ExecIO,
    ExitResult,
    Fingerprint,
    TaskConfig,
    TaskHandle,
)
from plugins.preparation import Preparation, contained
from plugins.supervisor.commands import DEFAULT_PATH, find_program
from plugins.supervisor.driver import SupervisedDriver
from plugins.supervisor.streams import run_command
from plugins.supervisor.types import CommandSpec, LogTarget, ProcessSpec, StartFailed
from plugins.supervisor.users import Account, find_account
lazy from plugins.supervisor.attached import start_attached

#: temporary errors of a start.
_PASSING = (errno.EAGAIN, errno.ENOMEM, errno.EMFILE, errno.ENFILE, errno.ENOSPC, errno.EDQUOT)
#: calls of `command` never overlap.
_COMMANDS = ThreadPoolExecutor(1, "command")


class Command(msgspec.Struct, frozen=True, kw_only=True):
    """What runs for a task.

    argv: the program and its arguments. A program without a slash is searched in the task's directory and on the PATH.
    env: the whole environment; None: the task's.
    work_dir: "": the task's directory.
    limit_memory: the kernel kills the task when it exceeds the `memory` or `memory_max` of its `resources`.
    """

    argv: Sequence[str]
    env: Mapping[str, str] | None = None
    work_dir: str = ""
    limit_memory: bool = False


class ProcessDriver(SupervisedDriver):
    """Derive from this class, set `name`, `task_config` and perhaps `programs`, and write `command`.

    programs: programs of the machine that the driver cannot do without.
    """

    capabilities: ClassVar[Capabilities] = Capabilities(network_modes=("host", "bridge"))
    programs: ClassVar[tuple[str, ...]] = ()

    def prepare(self, task: TaskConfig, config: Any, progress: Callable[[str], None]) -> None:
        """Do slow work before each start, in a thread, for example with `self.context.cache`. Raises: DriverError.

        `progress` shows a line in the task's events, in place of the last one. It raises once the task is stopped.
        """

    @abstractmethod
    def command(self, task: TaskConfig, config: Any) -> Command:
        """The command for a task; called in a thread. `config` is its block, as `task_config`. Raises: DriverError."""

    async def fingerprint(self) -> Fingerprint:
        """Check for the programs and the supervisor."""
        missing = [program for program in self.programs if shutil.which(program) is None]
        attribute = f"driver.{self.name}"
        if missing:
            return Fingerprint(
                health="undetected",
                attributes={attribute: ""},
                description=f"not on the PATH: {', '.join(missing)}",
            )
        if self.supervisor.problem:
            return Fingerprint(
                health="unhealthy", attributes={attribute: ""}, description=self.supervisor.problem
            )
        return Fingerprint(attributes={attribute: "1"})

    async def start(self, task: TaskConfig) -> TaskHandle:
        config = configblock.decode_task(self.task_config, task.config)
        account = find_account(task.user or str(os.geteuid()))
        await self.__prepare(task, config)
        command = _COMMANDS.submit(contained, partial(self.command, task, config))
        return await self.launch(task, await asyncio.wrap_future(command), account)

    @classmethod
    def takes_one_off_runs(cls) -> bool:
        """Unless the driver has its own way to start tasks or commands, which a run's command would bypass."""
        methods = ("start", "launch", "exec")
        return cls.capabilities.exec and all(
            getattr(cls, name) is getattr(ProcessDriver, name) for name in methods
        )

    async def start_attached(self, task: TaskConfig) -> tuple[TaskHandle, Attachment]:
        return await start_attached(self.start, task, self.context.data_dir)

    async def __prepare(self, task: TaskConfig, config: Any) -> None:
        def show(message: str) -> None:
            self.context.emit(DriverEvent(task_id=task.id, message=message, details={PROGRESS: "true"}))

        with closing(Preparation(show)) as preparation:
            if inspect.iscoroutinefunction(self.prepare):
                await self.prepare(task, config, preparation.progress)
            else:
                await preparation.run(partial(self.prepare, task, config, preparation.progress))

    async def launch(
        self,
        task: TaskConfig,
        command: Command,
        account: Account,
        *,
        oom_score_adj: int | None = None,
        join: Sequence[str] = (),
    ) -> TaskHandle:
        """Start a command for a task. `join`: cgroups in place of the task's own. Raises: DriverError."""
        is_root = os.geteuid() == 0
        if not is_root and (account.uid, account.gid) != (os.geteuid(), os.getegid()) and task.user:
            raise DriverError(
                f"user = {task.user!r} needs an agent that runs as root, and this one runs as uid {os.geteuid()}; "
                "leave `user` out, or run the job on another node"
            )
        changes_user = is_root and bool(task.user)
        env = dict(task.env if command.env is None else command.env)
        usual_path = env.get("PATH") or DEFAULT_PATH
        path = packages.with_own_programs(usual_path)
        if path != usual_path:
            env["PATH"] = path
        argv = task.run_command or command.argv
        program = find_program(argv[0], task.task_dir, path)
        machine = self.supervisor.machine
        if command.limit_memory and (machine is None or "memory" not in machine.controllers):
            message = "The memory limit is not enforced, because this agent cannot use the memory cgroup"
            self.context.emit(DriverEvent(task_id=task.id, message=message))
        cgroup: dict[str, Any] | None = None
        if not join and machine is not None:
            limits = _limits(task, with_memory=command.limit_memory)
            layout = plan(machine, self.supervisor.cgroup_parent, self.supervisor.cgroup_of(task.id), limits)
            cgroup, join = cast(dict[str, Any], layout), layout["dirs"]
        spec = ProcessSpec(
            id=task.id,
            argv=[program, *argv[1:]],
            env=env,
            cwd=command.work_dir or task.task_dir,
            # without a user, the task runs as the agent's user; only root can change that
            uid=account.uid if changes_user else -1,
            gid=account.gid if changes_user else -1,
            groups=account.groups if changes_user else [],
            oom_score_adj=oom_score_adj,
            cgroup=cgroup,
            network=task.network_namespace,
            join=list(join),
            logs=LogTarget.of(task.logs, task.task),
            stdio=list(task.run.stdio) if task.run else [],
            tty=task.run is not None and task.run.terminal is not None,
        )
        try:
            info = await self.supervisor.start(spec)
        except StartFailed as error:
            raise _explain(error, spec) from error
        return self.remember(info, {"cgroup": cgroup, "task_dir": task.task_dir, "path": env.get("PATH", "")})

    async def exec(
        self, task_id: str, argv: list[str], *, tty: bool, io: ExecIO, env: dict[str, str] | None = None
    ) -> ExitResult:
        """Run a command as the task's user, in the task's directory, environment and cgroup."""
        state = self.known(task_id).state
        program = find_program(argv[0], state["task_dir"], state["path"] or DEFAULT_PATH)
        spec = CommandSpec(argv=[program, *argv[1:]], env=env or {}, tty=tty)
        try:
            return await run_command(self.supervisor, task_id, spec, io)
        except StartFailed as error:
            raise DriverError(f"cannot run {program!r}: {error}") from error


def _limits(task: TaskConfig, *, with_memory: bool) -> Limits:
    wanted = task.limits
    limits = Limits(cpu_shares=wanted.cpu_mhz, cores=",".join(map(str, wanted.cores)))
    if with_memory and wanted.memory_max_mb >= 0:
        limits.memory_bytes = max(wanted.memory_mb, wanted.memory_max_mb) << 20
    if with_memory and wanted.memory_max_mb:
        limits.memory_low_bytes = wanted.memory_mb << 20
    return limits


def _explain(error: StartFailed, spec: ProcessSpec) -> DriverError:
    """Return the error of a failed start, with a message in the terms of the job file."""
    passing = error.errno in _PASSING
    if error.stage == "exec":
        hint = (
            " (is its first line a `#!` that names an interpreter?)" if error.errno == errno.ENOEXEC else ""
        )
        return DriverError(f"cannot run {spec.argv[0]!r}: {error}{hint}", recoverable=passing)
    if error.stage == "work_dir":
        return DriverError(
            f"cannot enter work_dir {spec.cwd!r} as uid {spec.uid}: {error}", recoverable=passing
        )
    if error.stage == "network":
        return DriverError(f"cannot join the network {spec.network}: {error}", recoverable=passing)
    if error.stage == "user":
        return DriverError(f"cannot become uid {spec.uid}, gid {spec.gid}: {error}", recoverable=passing)
    return DriverError(f"cannot start {spec.argv[0]!r}: {error}", recoverable=passing)
