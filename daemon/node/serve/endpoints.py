"""The methods that a node serves: `target="node"` in daemon.api.catalog.

A request names an allocation by its id or a unique prefix of the id. Errors are those of daemon.model.errors.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from daemon.api import catalog as api
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.node.devices.manager import DeviceManager
from daemon.node.disk.contain import list_directory, stat_path
from daemon.node.ports import ServerStream, StreamHandler, UnaryHandler
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.serve.checks import results
from daemon.node.serve.command import run_command
from daemon.node.serve.files import stream_file
from daemon.node.serve.logs import LogReader, stream_logs
from daemon.node.serve.stats import host_usage, task_usage, with_devices

Handler = UnaryHandler | StreamHandler


class NodeEndpoints:
    """Handlers by method name. Unary handlers take (request), stream handlers take (request, stream)."""

    def __init__(
        self,
        runners: Mapping[str, AllocRunner],
        *,
        data_dir: Path,
        core_mhz: Callable[[], int],
        devices: DeviceManager,
        read_disk: UnaryHandler,
        exec_disabled: bool = False,
    ) -> None:
        self._runners = runners
        self._data_dir = data_dir
        self._core_mhz = core_mhz
        self._devices = devices
        self._exec_disabled = exec_disabled
        self.handlers: dict[str, Callable[..., Any]] = {
            api.ALLOC_RESTART.name: self.restart,
            api.ALLOC_SIGNAL.name: self.signal,
            api.ALLOC_STATS.name: self.alloc_stats,
            api.ALLOC_CHECKS.name: self.checks,
            api.ALLOC_EXEC.name: self.exec,
            api.ALLOC_READ_DISK.name: read_disk,
            api.FS_LIST.name: self.list,
            api.FS_STAT.name: self.stat,
            api.FS_STREAM.name: self.stream,
            api.FS_LOGS.name: self.logs,
            api.NODE_STATS.name: self.host_stats,
        }

    def _runner(self, alloc_id: str) -> AllocRunner:
        """The runner of an allocation, by id or unique prefix. Raises NotFound, InvalidInput."""
        runner = self._runners.get(alloc_id)
        if runner is not None:
            return runner
        found = [one for id_, one in self._runners.items() if len(alloc_id) >= 2 and id_.startswith(alloc_id)]
        if len(found) > 1:
            ids = ", ".join(one.alloc_id for one in found[:5])
            raise InvalidInput(f"allocation prefix {alloc_id!r} is not unique: {ids}")
        if not found:
            raise NotFound(
                f"this node holds no allocation {alloc_id!r} (any more); its files may have been collected",
                alloc_id=alloc_id,
            )
        return found[0]

    async def restart(self, request: api.AllocRestartRequest) -> api.Empty:
        """Allocations.Restart."""
        runner = self._runner(request.id)
        runner.restart(request.task, all_tasks=request.all_tasks, reason="A user asked for a restart")
        return api.Empty()

    async def signal(self, request: api.AllocSignalRequest) -> api.Empty:
        """Allocations.Signal."""
        name = request.signal.upper()
        name = name if name.startswith("SIG") else f"SIG{name}"
        await self._runner(request.id).signal(request.task, name, "A user sent it")
        return api.Empty()

    async def alloc_stats(self, request: api.IdQuery) -> api.AllocStatsResponse:
        """Allocations.Stats."""
        runner = self._runner(request.id)
        tasks = await task_usage(runner, self._core_mhz())
        return api.AllocStatsResponse(tasks=await with_devices(tasks, runner, self._devices))

    async def checks(self, request: api.IdQuery) -> api.AllocChecksResponse:
        """Allocations.Checks."""
        return api.AllocChecksResponse(checks=results(self._runner(request.id).checks))

    async def host_stats(self, _request: api.IdQuery) -> api.HostStatsResponse:
        """ClientStats.Stats."""
        host, devices = await asyncio.gather(host_usage(self._data_dir), self._devices.usage())
        return msgspec.structs.replace(host, devices=devices)

    async def list(self, request: api.FsRequest) -> api.FsListResponse:
        """FileSystem.List."""
        root = self._runner(request.id).layout.root
        return api.FsListResponse(files=tuple(await asyncio.to_thread(list_directory, root, request.path)))

    async def stat(self, request: api.FsRequest) -> api.FsListResponse:
        """FileSystem.Stat."""
        root = self._runner(request.id).layout.root
        return api.FsListResponse(files=(await asyncio.to_thread(stat_path, root, request.path),))

    async def stream(self, request: api.FsRequest, stream: ServerStream) -> api.Empty:
        """FileSystem.Stream: frames of raw bytes."""
        runner = self._runner(request.id)
        await stream_file(
            runner.layout.root,
            request.path,
            stream,
            offset=request.offset,
            origin=request.origin,
            limit=request.limit,
            follow=request.follow,
            ended=runner.done.is_set,
        )
        return api.Empty()

    async def logs(self, request: api.LogsRequest, stream: ServerStream) -> api.Empty:
        """FileSystem.Logs: frames of raw bytes."""
        runner = self._runner(request.id)
        core = runner.core.tasks.get(request.task)
        if core is None:
            known = ", ".join(sorted(runner.core.tasks))
            raise NotFound(f"allocation {runner.alloc_id} has no task {request.task!r} (it has: {known})")
        state = core.record.state
        # a task that is being restarted has a log, even if it has not started again yet
        if not (state.started_at_ns or state.restarts or request.follow):
            raise NotFound(f"task {request.task!r} has not started yet; it has no log")
        await stream_logs(
            LogReader(runner.layout.root, request.task, request.type),
            stream,
            offset=request.offset,
            origin=request.origin,
            follow=request.follow,
            ended=runner.done.is_set,
        )
        return api.Empty()

    async def exec(self, request: api.ExecRequest, stream: ServerStream) -> api.Empty:
        """Allocations.Exec: ExecInput frames in, ExecOutput frames out."""
        if self._exec_disabled:
            raise PermissionDenied("commands in tasks are off on this node (client.disable_remote_exec)")
        if not request.command and not request.action:
            raise InvalidInput("exec needs a command")
        runner = self._runner(request.id)
        names = sorted(runner.core.tasks)
        if not request.task and len(names) > 1:
            raise InvalidInput(
                f"allocation {runner.alloc_id} has several tasks, name one: {', '.join(names)}"
            )
        hand, id_ = runner.running(request.task or names[0])
        command = hand.action(request.action) if request.action else [*request.command]
        await run_command(hand.driver(), id_, command, tty=request.tty, stream=stream)
        return api.Empty()
