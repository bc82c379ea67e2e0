"""Performs the steps of moves, backups and restores on a node, and reports them.

Theory: a step begins only when the leader has confirmed it, and is cancelled as soon as the record has another one.
Every step can be repeated from its beginning, which is what an agent does after a restart.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import nullcontext, suppress
from typing import TypeVar

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.threads import in_thread
from daemon.api import volume_data as api
from daemon.api.operation import Operation
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType
from daemon.model.errors import (
    Conflict,
    DeadlineExceeded,
    EncampError,
    NotFound,
    NotLeader,
    PeerFault,
    Unavailable,
)
from daemon.model.volume import DynamicVolume, Step
from daemon.node.services.script import OutputTail
from daemon.node.volumes import files
from daemon.node.volumes.mirror import Mirror, batches
from daemon.node.volumes.site import Site, User
from daemon.restic.client import STALL_S, Restic
from daemon.rpc.timeouts import NODE_DISK_CALL_S, NODE_REPORT_CALL_S
from plugins.driver import DriverError
from plugins.folder import Folder

log = logging.getLogger("encamp.volumes")

Q = TypeVar("Q")
A = TypeVar("A")

_PASSING = (Unavailable, DeadlineExceeded, NotLeader, PeerFault)
#: how long a move asks for one page, and the pause between two attempts or two reports of progress.
PATIENCE_S = 120.0
AGAIN_S = 0.5
#: for poststop tasks, and for the action of `before`.
_POSTSTOP_S = 300.0
ACTION_S = 6 * 3600.0
#: for batch jobs, and for a storage that accepts no data while jobs are stopped.
_BATCH_S = 3600.0
_OFFLINE_STALL_S = 60.0
#: the users stop after a pass that was this short, or after so many passes.
_SHORT_PASS_S = 5.0
_PASSES_MAX = 3
_REQUESTS = 4
_ACTION_LOG = "backup-action.log"
_RESTORING = ".encamp-restore"


class Steps:
    """The steps of one operation for one record."""

    def __init__(self, site: Site, record: DynamicVolume) -> None:
        assert record.operation is not None
        self._site = site
        self._record = record
        self._operation = record.operation
        self._mirror: Mirror | None = None
        self._report: api.StepReport

    async def perform(self, step: Step, path: Callable[[], str]) -> None:
        """Returns when the servers have the result, or want none. `path` raises if the volume cannot be used."""
        identity = self._site.identity
        self._report = api.StepReport(
            node_id=identity.node_id,
            secret_id=identity.secret_id,
            operation_id=self._operation.id,
            volume_id=self._record.id,
            step=step,
        )
        why = ""
        try:
            grant = await self._call(api.NODE_BEGIN_STEP, self._report)
            async with Scope("progress") as scope:
                scope.spawn(self._report_progress(), "progress")
                await (
                    self._await_users(step)
                    if step in (Step.WAIT, Step.STOP)
                    else self._work(step, path(), grant)
                )
        except (EncampError, DriverError, OSError, ValueError, sqlite3.Error) as error:
            why = f"on node {self._site.config.name}: {error}"
        except Exception as error:
            # a bug must not keep the volume's jobs stopped
            log.exception("the step %s of volume %s has failed", step, self._record.name)
            why = f"internal error on node {self._site.config.name}: {error!r}"
        with suppress(NotFound):
            why = why[:2000].encode(errors="replace").decode()
            await self._call(api.NODE_REPORT_STEP, replace(self._report, has_ended=True, error=why))

    async def _call(self, operation: Operation[Q, A], request: Q, *, is_page: bool = False) -> A:
        """Retry while no server answers: for PATIENCE_S if it asks for a page, and else until the step is cancelled."""
        until_s = asyncio.get_running_loop().time() + PATIENCE_S
        while True:
            try:
                return await self._site.server.call(
                    operation, request, timeout_s=NODE_DISK_CALL_S if is_page else NODE_REPORT_CALL_S
                )
            except _PASSING:
                if is_page and asyncio.get_running_loop().time() > until_s:
                    raise
            await asyncio.sleep(AGAIN_S)

    def _progress(self, done: int, total: int) -> None:
        self._report = replace(self._report, done_bytes=done, total_bytes=max(done, total))

    async def _report_progress(self) -> None:
        sent = self._report
        while True:
            await asyncio.sleep(AGAIN_S)
            if self._report != sent:
                with suppress(EncampError):
                    await self._call(api.NODE_REPORT_STEP, sent := self._report)

    async def _work(self, step: Step, path: str, grant: api.StepGrant) -> None:
        if not await asyncio.to_thread(os.path.isdir, path):
            raise Conflict(f"the volume's directory {path} is gone; is the disk mounted?")
        if grant.access is None:
            await self._copy(path, grant.index, is_final=step == Step.SYNC)
            return
        restic, policy = Restic(grant.access, self._site.config.state_path / "restic"), self._record.backup
        # stopped jobs and restores do not wait for other backups
        async with nullcontext() if step in (Step.OFFLINE_BACKUP, Step.RESTORE) else self._site.backups:
            if policy is None:
                await self._restore(restic, path)
            elif step == Step.CHECK:
                if await restic.prepare():
                    self._report = replace(self._report, snapshots={})
                if policy.before and (
                    Step.STOP not in self._operation.steps or self._site.users(self._record)
                ):
                    await self._run_action(policy.before)
            elif step == Step.PRUNE:
                await self._prune(restic, path, policy.keep)
            else:
                stall_s = _OFFLINE_STALL_S if step == Step.OFFLINE_BACKUP else STALL_S
                await restic.back_up(await asyncio.to_thread(os.path.realpath, path), self._progress, stall_s)

    async def _await_users(self, step: Step) -> None:
        """The servers stop them, except for batch jobs; only this node knows when they have ended."""

        def awaited() -> list[User]:
            found = self._site.users(self._record)
            return [
                each
                for each in found
                if step == Step.STOP or each.placed.job.type in (JobType.BATCH, JobType.SYSBATCH)
            ]

        stop_s = _POSTSTOP_S + sum(each.placed.group.stop_limit_ns for each in awaited()) / NS_PER_S
        try:
            async with asyncio.timeout(limit_s := stop_s if step == Step.STOP else _BATCH_S):
                while users := awaited():
                    await users[0].done.wait()
        except TimeoutError:
            raise Conflict(
                f'job "{users[0].placed.job.id}" did not finish within {limit_s:.0f} s; stop it, and try again'
            ) from None

    async def _prune(self, restic: Restic, path: str, keep: dict[str, int]) -> None:
        """An empty volume may be a disk that is not mounted, and its snapshot must not displace those with data."""
        self._report = replace(self._report, snapshots=await restic.snapshots())
        doing = "it may be unusable, because the check of the repository has failed"
        try:
            await restic.check()
            doing = "old ones were not removed"
            with Folder.at(path) as root:
                if keep and not await in_thread(files.is_empty, root):
                    await restic.prune(keep)
                    self._report = replace(self._report, snapshots=await restic.snapshots())
        except Conflict as error:
            raise Conflict(f"a snapshot was stored, but {doing}: {error}") from None

    async def _run_action(self, name: str) -> None:
        if self._site.config.client.disable_remote_exec:
            raise Conflict(
                "`before` cannot run, because the agent has client.disable_remote_exec; use stop_tasks"
            )
        having = [
            (runner, task.name)
            for runner in self._site.users(self._record)
            for task in runner.placed.group.tasks
            if not runner.is_leaving and any(each.name == name for each in task.actions)
        ]
        if not having:
            raise Conflict(f'no running task that uses the volume has the action "{name}"')
        for runner, task in having:
            (running, task_id), output = runner.running(task), OutputTail()
            try:
                async with asyncio.timeout(ACTION_S):
                    ended = await running.driver().exec(task_id, running.action(name), tty=False, io=output)
            except TimeoutError:
                raise Conflict(
                    f'the action "{name}" did not finish within {ACTION_S / 3600:g} hours'
                ) from None
            if not ended.successful:
                # not in the error, because the readers of a volume may not be allowed to see logs
                with suppress(OSError), Folder.at(runner.layout.root) as root, root.folder("alloc") as shared:
                    await in_thread(shared.write, _ACTION_LOG, output.data)
                how = ended.error or (
                    f"signal {ended.signal}" if ended.signal else f"exit code {ended.exit_code}"
                )
                raise Conflict(
                    f'the action "{name}" failed with {how}; `encamp alloc fs {runner.placed.alloc.id[:8]} '
                    f"alloc/{_ACTION_LOG}` shows its last output"
                )

    async def _restore(self, restic: Restic, path: str) -> None:
        snapshots = await restic.snapshots()
        self._report = replace(self._report, snapshots=snapshots)
        if not snapshots:
            raise Conflict("the repository has no snapshots")
        await in_thread(_clear, path)
        await restic.restore(
            self._operation.snapshot or [*snapshots][-1], f"{path}/{_RESTORING}", self._progress
        )
        await in_thread(_unwrap, path)

    # ---- moves ----

    async def _copy(self, path: str, index: int, *, is_final: bool) -> None:
        mirror = self._mirror = self._mirror or await in_thread(Mirror, path)
        request = api.FetchFilesRequest(
            node_id=self._report.node_id,
            secret_id=self._report.secret_id,
            operation_id=self._operation.id,
            source_node_id=self._operation.source_node_id,
            namespace=self._record.namespace,
            name=self._record.copy_of,
            state_index=index,
            query=api.FileQuery(),
        )
        now_s = asyncio.get_running_loop().time
        for _ in range(1 if is_final else _PASSES_MAX):
            began_s = now_s()
            page = await self._page(request, api.FileQuery(surveys=not is_final))
            await in_thread(mirror.begin, page)
            self._progress(0, page.total_bytes)
            while page.entries:
                wanted = await in_thread(mirror.prepare, page.entries)
                self._advance(sum(each.size for each in page.entries) - sum(each.size for each in wanted))
                await self._fill(mirror, request, batches(wanted))
                await in_thread(mirror.finish, wanted, is_final=is_final)
                page = await self._page(request, api.FileQuery(after=page.entries[-1].path))
            await in_thread(mirror.end, is_final=is_final)
            if now_s() - began_s < _SHORT_PASS_S:
                return

    async def _fill(
        self, mirror: Mirror, request: api.FetchFilesRequest, waiting: Iterator[list[api.FileRange]]
    ) -> None:
        async def fetch() -> None:
            for batch in waiting:
                parts = await in_thread(mirror.with_digests, batch)
                while parts:
                    page = await self._page(request, api.FileQuery(ranges=tuple(parts)))
                    parts = await in_thread(mirror.write, parts, page.ranges)
                    self._advance(sum(each.length for each in page.ranges))

        async with Scope("move", on_failure=lambda name, error: None) as scope:
            tasks = [scope.spawn(fetch(), "blocks") for _ in range(_REQUESTS)]
            for task in (await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION))[0]:
                task.result()

    def _advance(self, count: int) -> None:
        self._report = replace(self._report, done_bytes=self._report.done_bytes + count)

    async def _page(self, request: api.FetchFilesRequest, query: api.FileQuery) -> api.FilePage:
        async with self._site.pages:
            return await self._call(api.NODE_FETCH_FILES, replace(request, query=query), is_page=True)


def _clear(path: str) -> None:
    """Remove what an interrupted attempt has restored."""
    with Folder.at(path) as root:
        for name in root.names():
            root.remove(name)
        root.make(_RESTORING, 0o700).close()


def _unwrap(path: str) -> None:
    """A snapshot has the volume's directory as its only entry."""
    with Folder.at(path) as root, root.folder(_RESTORING) as restored:
        if len(names := restored.names()) != 1:
            raise ValueError("the snapshot is not the backup of a volume")
        os.rename(names[0], unique := os.urandom(16).hex(), src_dir_fd=restored.fd, dst_dir_fd=root.fd)
        root.remove(_RESTORING)
        files.lift(root, unique)
