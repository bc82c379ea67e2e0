"""The task hook for a `workspace`: mounts its folder, environment and output, and stores that output."""

import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from daemon.aio.threads import in_thread
from daemon.fetch.order import OUT
from daemon.model.artifact import Artifact
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.runs.batch import WORK_DIR, Workspace
from daemon.model.tasks import EventType
from daemon.node.artifacts.fetcher import DownloadFailed, downloader
from daemon.node.artifacts.staging import Inspection
from daemon.node.runner.hooks.base import HookError, TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.node.uploads.folders import fetch_folder
from daemon.node.workspaces.cache import key_of
from daemon.node.workspaces.environment import end_build, python_environment
from daemon.node.workspaces.output import Output
from daemon.node.workspaces.python_project import BIN_DIR, PYTHON_DIR
from plugins.driver import Mount
from plugins.folder import Folder
from plugins.supervisor.commands import DEFAULT_PATH


class WorkspaceHook(TaskHook):
    _is_prepared = False

    @property
    def _workspace(self) -> Workspace:
        workspace = self.context.task.workspace
        assert workspace is not None
        return workspace

    @property
    def _output(self) -> Output:
        return Output(self.context.layout, self.context.name)

    async def prestart(self, start: Start) -> None:
        context = self.context
        workspace = self._workspace
        alloc = context.placed().alloc
        if not start.capabilities.mounts:
            raise HookError(f"the driver {context.task.driver!r} cannot mount a workspace", recoverable=False)
        folder = await context.deps.workspaces().get(
            key_of(alloc.namespace, workspace.upload), alloc.id, self._fetch
        )
        mounts = [Mount(host_path=str(folder), task_path=WORK_DIR, read_only=True)]
        if workspace.virtualenv:
            await end_build(context)
            environment = await python_environment(context, start, folder)
            mounts.append(Mount(host_path=str(environment), task_path=PYTHON_DIR, read_only=True))
            start.env["PATH"] = f"{BIN_DIR}:{context.task.env.get('PATH', DEFAULT_PATH)}"
        if workspace.output:
            output = await in_thread(self._create_output, folder)
            mounts.append(Mount(host_path=str(output), task_path=f"{WORK_DIR}/{workspace.output}"))
        await in_thread(self._empty_tmp)
        start.mounts += mounts
        self._is_prepared = True

    async def _fetch(self, staging: Path) -> None:
        context = self.context
        deps = context.deps
        artifact = Artifact(source=self._workspace.source, upload=self._workspace.upload)
        context.note("Downloading the workspace", EventType.DOWNLOADING)
        uid, gid = downloader()
        with Folder.at(staging) as top, top.make("download", 0o700) as folder:
            if uid >= 0:
                os.fchown(folder.fd, uid, gid)
            try:
                alloc = context.placed().alloc
                await fetch_folder(
                    deps.uploads, deps.fetcher, alloc, artifact, folder, lambda done, total: None
                )
                inspection = Inspection(uid if uid >= 0 else os.geteuid(), (os.geteuid(), os.getegid()))
                await in_thread(inspection.settle, folder)
            except (DownloadFailed, InvalidInput) as error:
                raise HookError(f"the workspace cannot be used: {error}") from None
            os.rename(OUT, "data", src_dir_fd=folder.fd, dst_dir_fd=top.fd)

    def _empty_tmp(self) -> None:
        """A run that a power loss has cut off may start again in place, and must not find its own files."""
        with suppress(FileNotFoundError), Folder.at(self.context.layout.root) as root:
            with root.reach((self.context.name, "tmp")) as tmp:
                for name in tmp.names():
                    tmp.remove(name)

    def _create_output(self, folder: Path) -> Path:
        """A mount point cannot be made later, when the folder is read-only."""
        with Folder.at(folder) as top:
            top.reach(self._workspace.output.split("/"), make=0o755).close()
        return self._output.create()

    async def complete(self, is_wanted: Callable[[], bool]) -> str:
        if not self._workspace.output:
            return ""
        context = self.context
        note = partial(context.note, event_type=EventType.TASK_SETUP)
        try:
            await context.deps.results().send(context.placed().alloc.id, self._output, is_wanted, note)
        except (EncampError, OSError) as error:
            return f"its output was not stored: {error}"
        return ""

    async def stop(self) -> None:
        if self._workspace.virtualenv and not self._is_prepared:
            await end_build(self.context)
        await in_thread(self._output.remove)
        await self.context.deps.workspaces().release(self.context.placed().alloc.id)
