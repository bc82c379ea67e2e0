"""The operations that a node serves: `served_by="node"` in daemon.api.catalog.

A request names an allocation by its id or a unique prefix of the id. Errors are those of daemon.model.errors.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.api.allocs import CheckResult
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.networking.service import Health
from daemon.node.devices.manager import DeviceManager
from daemon.node.disk.contain import list_directory
from daemon.node.logs.endpoints import ArchiveEndpoints
from daemon.node.meta import NodeMeta
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.serve.command import run_command
from daemon.node.serve.files import describe, stream_file
from daemon.node.serve.log_scan import LogScanner
from daemon.node.serve.logs import LogReader, stream_logs
from daemon.node.serve.stats import host_usage, task_usage, with_devices
from daemon.node.services.checks import Checks
from daemon.rpc.dispatch import Call, handles
lazy from daemon.node.serve.attach import attach

#: how long the client of a run waits for the node to get its allocation.
_ARRIVAL_S = 30.0
_ARRIVAL_POLL_S = 0.01
#: searches of logs take no more of the agent's threads.
_SCANS_MAX = 2


class NodeEndpoints:
    """Handlers of Allocations.*, FileSystem.*, ClientStats.* and NodeMeta.*."""

    def __init__(
        self,
        runners: Mapping[str, AllocRunner],
        *,
        data_dir: Path,
        core_mhz: Callable[[], int],
        devices: DeviceManager,
        read_disk: Callable[[api.ReadDiskRequest], Awaitable[api.DiskPage]],
        meta: NodeMeta,
        collect_all: Callable[[], Awaitable[int]],
        traffic: Callable[[str], Awaitable[api.MeshTrafficResponse]],
        archived: ArchiveEndpoints,
        exec_disabled: bool = False,
    ) -> None:
        self._archived = archived
        self._runners = runners
        self._data_dir = data_dir
        self._core_mhz = core_mhz
        self._devices = devices
        self._exec_disabled = exec_disabled
        self._read_disk = read_disk
        self._meta = meta
        self._collect_all = collect_all
        self._traffic = traffic
        self._scans = asyncio.Semaphore(_SCANS_MAX)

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
                f"this node has no allocation {alloc_id!r} (any more); its files may have been garbage collected",
                alloc_id=alloc_id,
            )
        return found[0]

    @handles(api.ALLOC_RESTART)
    async def restart(self, request: api.AllocRestartRequest, call: Call) -> api.Empty:
        """Allocations.Restart."""
        runner = self._runner(request.id)
        await runner.check_space()
        runner.restart(request.task, all_tasks=request.all_tasks, reason="A user requested a restart")
        return api.Empty()

    @handles(api.ALLOC_SIGNAL)
    async def signal(self, request: api.AllocSignalRequest, call: Call) -> api.Empty:
        """Allocations.Signal."""
        name = request.signal.upper()
        name = name if name.startswith("SIG") else f"SIG{name}"
        await self._runner(request.id).signal(request.task, name, "A user requested the signal")
        return api.Empty()

    @handles(api.ALLOC_STATS)
    async def alloc_stats(self, request: api.IdQuery, call: Call) -> api.AllocStatsResponse:
        """Allocations.Stats."""
        runner = self._runner(request.id)
        tasks = await task_usage(runner, self._core_mhz())
        return api.AllocStatsResponse(tasks=await with_devices(tasks, runner, self._devices))

    @handles(api.ALLOC_CHECKS)
    async def checks(self, request: api.IdQuery, call: Call) -> api.AllocChecksResponse:
        """Allocations.Checks."""
        return api.AllocChecksResponse(checks=results(self._runner(request.id).checks))

    @handles(api.MESH_TRAFFIC)
    async def traffic(self, request: api.IdQuery, call: Call) -> api.MeshTrafficResponse:
        """Allocations.Traffic."""
        return await self._traffic(self._runner(request.id).alloc_id)

    @handles(api.NODE_STATS)
    async def host_stats(self, request: api.IdQuery, call: Call) -> api.HostStatsResponse:
        """ClientStats.Stats."""
        host, devices = await asyncio.gather(host_usage(self._data_dir), self._devices.usage())
        cpu_mhz = host.cpu_percent / 100 * len(host.cores) * self._core_mhz()
        return msgspec.structs.replace(host, devices=devices, cpu_mhz=cpu_mhz)

    @handles(api.NODE_GC)
    async def collect(self, request: api.IdWrite, call: Call) -> api.Empty:
        """Allocations.GarbageCollectAll."""
        await self._collect_all()
        return api.Empty()

    @handles(api.NODE_META_APPLY)
    async def apply_meta(self, request: api.NodeMetaRequest, call: Call) -> api.NodeMetaResponse:
        """NodeMeta.Apply."""
        return await self._meta.apply(request.meta)

    @handles(api.NODE_META_READ)
    async def read_meta(self, request: api.IdQuery, call: Call) -> api.NodeMetaResponse:
        """NodeMeta.Read."""
        return self._meta.read()

    @handles(api.FS_LIST)
    async def list(self, request: api.FsRequest, call: Call) -> api.FsListResponse:
        """FileSystem.List."""
        root = self._runner(request.id).layout.root
        return api.FsListResponse(files=tuple(await asyncio.to_thread(list_directory, root, request.path)))

    @handles(api.FS_STAT)
    async def stat(self, request: api.FsRequest, call: Call) -> api.FsListResponse:
        """FileSystem.Stat."""
        root = self._runner(request.id).layout.root
        return api.FsListResponse(files=(await asyncio.to_thread(describe, root, request.path),))

    @handles(api.ALLOC_READ_DISK)
    async def read_disk(self, request: api.ReadDiskRequest, call: Call) -> api.DiskPage:
        """Allocations.ReadDisk."""
        return await self._read_disk(request)

    @handles(api.FS_STREAM)
    async def stream(self, request: api.FsRequest, call: Call) -> None:
        """FileSystem.Stream: frames of raw bytes."""
        runner = self._runner(request.id)
        await stream_file(
            runner.layout.root,
            request.path,
            call.stream,
            offset=request.offset,
            origin=request.origin,
            limit=request.limit,
            follow=request.follow,
            ended=runner.done.is_set,
            framed=request.framed,
        )

    @handles(api.FS_LOGS)
    async def logs(self, request: api.LogsRequest, call: Call) -> None:
        """FileSystem.Logs: frames of raw bytes."""
        if request.id not in self._runners and await self._archived.send_if_archived(request, call):
            return
        runner = self._runner(request.id)
        self._archived.require_kept(runner.alloc_id)
        core = runner.core.tasks.get(request.task)
        if core is None:
            known = ", ".join(sorted(runner.core.tasks))
            raise NotFound(
                f"allocation {runner.alloc_id} has no task {request.task!r} (it has: {known})",
                reason="no_task",
                task=request.task,
            )
        state = core.record.state
        # a task that is being restarted has a log, even if it has not started again yet
        if not (state.started_at_ns or state.restarts or request.follow):
            raise NotFound(
                f"task {request.task!r} has not started yet; it has no log",
                reason="no_log",
                task=request.task,
            )
        reader = LogReader(runner.layout.root, request.task, request.type)
        await stream_logs(reader, call.stream, request, runner.done.is_set)

    @handles(api.NODE_LOG_SCAN)
    async def scan_log(self, request: api.LogScanRequest, call: Call) -> api.ScanPage:
        """ClientLogs.Scan. Raises: NotFound, InvalidInput."""
        if request.alloc_id not in self._runners and (root := await self._archived.root_of(request.alloc_id)):
            scanner = LogScanner(root, request.task, request.type, folder=request.alloc_id)
        else:
            runner = self._runner(request.alloc_id)
            self._archived.require_kept(runner.alloc_id)
            scanner = LogScanner(runner.layout.root, request.task, request.type)
        async with self._scans:
            return await in_thread(scanner.scan, request)

    @handles(api.ALLOC_EXEC)
    async def exec(self, request: api.ExecRequest, call: Call) -> None:
        """Allocations.Exec: ExecInput frames in, ExecOutput frames out."""
        if self._exec_disabled:
            raise PermissionDenied("remote exec is disabled on this node (client.disable_remote_exec)")
        if not request.command and not request.action:
            raise InvalidInput("exec needs a command")
        runner = self._runner(request.id)
        names = sorted(runner.core.tasks)
        if not request.task and len(names) > 1:
            raise InvalidInput(
                f"allocation {runner.alloc_id} has several tasks, name one: {', '.join(names)}"
            )
        task_runner, id_ = runner.running(request.task or names[0])
        command = task_runner.action(request.action) if request.action else [*request.command]
        await run_command(task_runner.driver(), id_, command, tty=request.tty, stream=call.stream)

    @handles(api.ALLOC_REHEARSE_ACTION)
    async def rehearse_action(self, request: api.ExecRequest, call: Call) -> api.ActionProgress:
        """Allocations.RehearseAction."""
        if self._exec_disabled:
            return api.ActionProgress(has_ended=True, failure="the node has client.disable_remote_exec")
        return self._runner(request.id).rehearse_action()

    @handles(api.ALLOC_ATTACH)
    async def attach(self, request: api.AttachRequest, call: Call) -> None:
        """Allocations.Attach. The client may know of the allocation before this node does."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_ARRIVAL_S):
                while request.id not in self._runners:  # noqa: ASYNC110 - it takes milliseconds
                    await asyncio.sleep(_ARRIVAL_POLL_S)
        await attach(self._runner(request.id), request, call.stream)


_WORDS = {Health.PASSING: "success", Health.WARNING: "warning", Health.FAILING: "failure"}


def results(checks: Checks) -> dict[str, CheckResult]:
    """By the id of the check."""
    found = {}
    for spec, status, result, at_ns in checks.results():
        id_ = hashlib.sha256(spec.id.encode()).hexdigest()
        found[id_] = CheckResult(
            id=id_,
            mode="readiness" if spec.check.may_fail else "healthiness",
            status=_WORDS.get(status, "pending"),
            status_code=result.code if result is not None else 0,
            output=result.output if result is not None else "encamp: waiting to run",
            timestamp=at_ns // NS_PER_S,
            group=spec.group,
            task=spec.task,
            service=spec.service,
            check=spec.check.name,
        )
    return found
