"""Builds the Python environment of a workspace, once for each node and namespace.

Theory: a package may run any code while it is built. So uv runs as attempt 0 of the task that first needs the
environment: in its sandbox, as its user and with its logs. At first it sees only the files that declare the
environment, so the result depends on nothing else, and outlasts changes of the code. If that fails, the declaration
may name other files, and uv gets a copy of the whole folder.
"""

import asyncio
import dataclasses
import os
import shutil
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.folders.selection import DECLARING
from daemon.model.runs.batch import WORK_DIR
from daemon.model.tasks import EventType
from daemon.node.runner import last_lines, taskconfig
from daemon.node.runner.hooks.base import HookError, TaskContext
from daemon.node.runner.taskconfig import Start
from daemon.node.workspaces.cache import key_of
from daemon.node.workspaces.python_project import BUILD_ENV, PYTHON_DIR, UV, build_script, is_uv_workspace
from plugins.ca_bundle import ca_bundle
from plugins.driver import ExitResult, Mount, Reservation, TaskConfig, TaskNotFound
from plugins.folder import Folder
from plugins.python_command import find_program

BUILD_S = 1800
_BUILD_ATTEMPT = 0
_MEMORY_MIN_MB = 1024
_FILE_BYTES_MAX = 16 << 20
_SYSTEM_PYTHON = "/usr/bin/python3"
_FAILURES_MAX = 64
_SAY_AGAIN = "echo 'Building again, with all files of the folder' >&2"


class BuildFailed(HookError):
    def __init__(self, message: str) -> None:
        super().__init__(message, recoverable=False)


async def python_environment(context: TaskContext, start: Start, folder: Path) -> Path:
    """The directory to mount at PYTHON_DIR. `folder`: the workspace. Raises: HookError, OSError, DriverError."""
    cache = context.deps.workspaces()
    placed = context.placed()
    files, system_python = await in_thread(_declaration, folder)
    script = build_script(files)
    if not script:
        return await cache.get(key_of("python"), placed.alloc.id, lambda path: in_thread(_link_python, path))
    env = context.task.env | start.delivered.env
    settings = [f"{name}={value}" for name, value in sorted(env.items()) if name.startswith("UV_")]
    contents = [part for name, content in files.items() for part in (name, content)]
    key = key_of(placed.alloc.namespace, system_python, script, *settings, *contents)
    key_with_folder = key_of(key, str(folder))
    if (built := await cache.use(key_with_folder, placed.alloc.id)) is not None:
        return built

    def builder(key: str, script: str, copy: Callable[[Path], object]) -> Callable[[Path], Awaitable[None]]:
        return lambda staging: _Build(context, start, script, staging).run_once(key, copy)

    # without its members, uv would build an empty environment for a workspace
    if not is_uv_workspace(files):
        with suppress(BuildFailed):
            return await cache.get(
                key, placed.alloc.id, builder(key, script, lambda path: _write_files(files, path))
            )
        script = f"{_SAY_AGAIN}; {script}"
    copy_all = builder(key_with_folder, script, lambda path: shutil.copytree(folder, path, symlinks=True))
    return await cache.get(key_with_folder, placed.alloc.id, copy_all)


def _declaration(folder: Path) -> tuple[dict[str, bytes], str]:
    """The declaring files, and the node's Python, to which an environment links."""
    files = {}
    for name in DECLARING:
        path = folder / name
        if path.is_file():  # path: no link leaves an inspected folder, and no task can change it
            if path.stat().st_size > _FILE_BYTES_MAX:  # path: likewise
                raise BuildFailed(f"{name} is larger than {_FILE_BYTES_MAX >> 20} MiB")
            files[name] = path.read_bytes()  # path: likewise
    return files, os.path.realpath(_SYSTEM_PYTHON)


def _link_python(staging: Path) -> None:
    """Many systems have no `python`."""
    with Folder.at(staging) as top, top.reach(("data", "venv", "bin"), make=0o755) as programs:
        os.symlink(_SYSTEM_PYTHON, "python", dir_fd=programs.fd)


def _write_files(files: Mapping[str, bytes], path: Path) -> None:
    with Folder.at(path.parent) as parent, parent.make(path.name, 0o755) as folder:
        for name, content in files.items():
            folder.write(name, content, 0o644)


@dataclasses.dataclass
class _Build:
    context: TaskContext
    start: Start
    script: str
    staging: Path

    async def run_once(self, key: str, copy: Callable[[Path], object]) -> None:
        """The tasks that have waited for a build which has failed do not repeat it. A retry is a new version."""
        failures = self.context.deps.workspaces().failures
        job = self.context.placed().job
        version = job.key, job.job_modify_index
        if key in failures and failures[key][0] == version:
            raise BuildFailed(failures[key][1])
        try:
            await self._run(copy)
        except BuildFailed as error:
            if len(failures) >= _FAILURES_MAX:
                del failures[next(iter(failures))]
            failures[key] = version, str(error)
            raise

    async def _run(self, copy: Callable[[Path], object]) -> None:
        context = self.context
        uv = find_program("uv")
        if uv is None:
            raise BuildFailed(
                "this node lacks uv, which builds Python environments; encamp's installer has it"
            )
        owner = await context.owner(self.start.capabilities)
        assert owner is not None
        await in_thread(self._prepare, copy, owner)
        config = await in_thread(self._task_config, uv)
        log_start = await in_thread(last_lines.end, context.layout.root, context.name)
        context.note("Building the Python environment", EventType.TASK_SETUP)
        result = await self._in_driver(config)
        if result.successful:
            return
        lines = await in_thread(last_lines.read, context.layout.root, context.name, log_start, context.redact)
        why = result.error or (
            f"it needs more than {config.limits.memory_mb} MB" if result.oom_killed else ""
        )
        headline = f"the Python environment could not be built{f': {why}' if why else ''}"
        raise BuildFailed("\n".join([headline, lines]) if context.task.log_config.quote else headline)

    def _prepare(self, copy: Callable[[Path], object], owner: tuple[int, int]) -> None:
        copy(self.staging / "project")
        with Folder.at(self.staging) as top:
            top.make("data", 0o755).close()
            for _, folders, files, parent in os.fwalk(dir_fd=top.fd):
                for name in (*folders, *files):
                    os.chown(name, *owner, dir_fd=parent, follow_symlinks=False)

    def _task_config(self, uv: str) -> TaskConfig:
        context = self.context
        mounts = [
            Mount(host_path=str(self.staging / "project"), task_path=WORK_DIR),
            Mount(host_path=str(self.staging / "data"), task_path=PYTHON_DIR),
            Mount(host_path=os.path.realpath(uv), task_path=UV, read_only=True),
        ]
        start = dataclasses.replace(self.start, mounts=mounts, devices=Reservation())
        config = taskconfig.build(
            context.placed(),
            context.name,
            _BUILD_ATTEMPT,
            start,
            layout=context.layout,
            node=context.deps.view(),
        )
        memory_mb = max(_MEMORY_MIN_MB, config.limits.memory_mb)
        # uv's own list lacks the authority of a company's proxy or index
        trust = {"SSL_CERT_FILE": bundle} if (bundle := ca_bundle()) else {}
        return replace(
            config,
            config={"command": "/bin/sh", "args": ["-c", self.script], "work_dir": WORK_DIR},
            env={**trust, **config.env, **BUILD_ENV, "PYTHONPATH": ""},
            limits=replace(config.limits, memory_mb=memory_mb, memory_max_mb=0),
            # the environment is shared, so it must not depend on a volume
            mounts=tuple(
                mount for mount in config.mounts if mount in mounts or mount.task_path.startswith("/etc")
            ),
        )

    async def _in_driver(self, config: TaskConfig) -> ExitResult:
        driver = self.context.deps.drivers.get(self.context.task.driver)
        try:
            await driver.start(config)
            async with asyncio.timeout(BUILD_S):
                return await driver.wait(config.id)
        except TimeoutError:
            return ExitResult(error=f"it took longer than {BUILD_S // 60} minutes")
        finally:
            await asyncio.shield(end_build(self.context))


async def end_build(context: TaskContext) -> None:
    """Remove a task's build, also one that an earlier agent has started. Raises: DriverError."""
    driver = context.deps.drivers.held(context.task.driver)
    if driver is not None:
        with suppress(TaskNotFound):
            await driver.destroy(taskconfig.task_id(context.placed().alloc.id, context.name, _BUILD_ATTEMPT))
