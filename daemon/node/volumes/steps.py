"""Performs the steps of moves, backups and restores on a node, and reports them.

Theory: a step begins only when the leader has confirmed it, and is cancelled as soon as the record has another one.
After a restart, an agent repeats the step from its beginning; only a paused backup fails instead.
"""

import asyncio
import logging
import os
import shlex
import sqlite3
from collections.abc import Iterator
from contextlib import suppress

from msgspec.structs import replace

from daemon.aio.futures import all_or_cancel
from daemon.aio.scope import Scope
from daemon.aio.threads import in_thread
from daemon.api import volume_data as api
from daemon.api.operation import Operation
from daemon.model.errors import (
    Conflict,
    DeadlineExceeded,
    EncampError,
    NotFound,
    NotLeader,
    PeerFault,
    Unavailable,
)
from daemon.model.storage.volume import DynamicVolume, Step
from daemon.node.preflight import require_startable
from daemon.node.volumes.backups import Backups
from daemon.node.volumes.freeze import NotFrozen
from daemon.node.volumes.mirror import Mirror, batches
from daemon.node.volumes.pause import Volumes, await_batch_jobs, check_replaceable
from daemon.node.volumes.site import Site
from daemon.rpc.timeouts import NODE_DISK_CALL_S, NODE_REPORT_CALL_S
from plugins.driver import DriverError

log = logging.getLogger("encamp.volumes")


_TRANSIENT = (Unavailable, DeadlineExceeded, NotLeader, PeerFault)
#: how long a move asks for one page, and the pause between two attempts or two reports of progress.
PATIENCE_S = 120.0
AGAIN_S = 0.5
#: the users stop after a pass that was this short, or after so many passes.
_SHORT_PASS_S = 5.0
_PASSES_MAX = 3
_REQUESTS = 4


class Steps:
    """The steps of one operation for one record."""

    def __init__(self, site: Site, volumes: Volumes, record: DynamicVolume) -> None:
        assert record.operation is not None
        self._site = site
        self._record = record
        self._operation = record.operation
        self._volumes = volumes
        self._backups = Backups(site, volumes, record.operation, self._progress, self._meet)
        self._run_id = os.urandom(8).hex()
        self._mirror: Mirror | None = None
        self._has_copied = False
        self._report: api.StepReport

    async def perform(self, step: Step) -> None:
        """Perform a step, and report it. Returns when the servers have the result, or want none."""
        identity = self._site.identity
        self._report = api.StepReport(
            node_id=identity.node_id,
            secret_id=identity.secret_id,
            operation_id=self._operation.id,
            volume_id=self._record.id,
            step=step,
        )
        why = ""
        is_interrupted = False
        try:
            grant = await self._call(api.NODE_BEGIN_STEP, self._report)
            async with Scope("progress") as scope:
                scope.spawn(self._report_progress(), "progress")
                await self._work(step, grant)
        except (EncampError, DriverError, OSError, ValueError, sqlite3.Error) as error:
            why = f"on node {self._site.config.name}: {error}"
            is_interrupted = isinstance(error, EncampError) and "interrupted" in error.details
            self._report = replace(self._report, is_unfrozen=isinstance(error, NotFrozen))
        except Exception as error:
            # a bug must not keep the volume's jobs stopped
            log.exception("the step %s of volume %s has failed", step, self._record.name)
            why = f"internal error on node {self._site.config.name}: {error!r}"
        with suppress(NotFound):
            why = why[:2000].encode(errors="replace").decode()
            report = replace(self._report, has_ended=True, error=why, is_interrupted=is_interrupted)
            await self._call(api.NODE_REPORT_STEP, report)

    async def _call[Q, A](self, operation: Operation[Q, A], request: Q, *, is_page: bool = False) -> A:
        """Retry while no server answers: for PATIENCE_S if it asks for a page, and else until the step is cancelled."""
        until_s = asyncio.get_running_loop().time() + PATIENCE_S
        while True:
            try:
                return await self._site.server.call(
                    operation, request, timeout_s=NODE_DISK_CALL_S if is_page else NODE_REPORT_CALL_S
                )
            except _TRANSIENT:
                if is_page and asyncio.get_running_loop().time() > until_s:
                    raise
            await asyncio.sleep(AGAIN_S)

    async def _meet(self, attempt: int, meeting: api.Meeting, problem: str) -> api.FreezeVerdict:
        vote = api.FreezeVote(
            node_id=self._report.node_id,
            secret_id=self._report.secret_id,
            operation_id=self._operation.id,
            volume_id=self._record.id,
            run_id=self._run_id,
            attempt=attempt,
            meeting=meeting,
            problem=problem[:1000].encode(errors="replace").decode(),
        )
        return await self._call(api.NODE_MEET_FOR_FREEZE, vote)

    def _progress(self, done: int, total: int) -> None:
        self._report = replace(self._report, done_bytes=done, total_bytes=max(done, total))

    async def _report_progress(self) -> None:
        sent = self._report
        while True:
            await asyncio.sleep(AGAIN_S)
            if self._report != sent:
                sent = self._report
                with suppress(EncampError):
                    await self._call(api.NODE_REPORT_STEP, sent)

    async def _work(self, step: Step, grant: api.StepGrant) -> None:
        await self._preflight(step, grant)
        if step.uses_restic:
            await self._run_restic(step, grant)
            for storage_id, written in grant.written.items() if step is Step.RESTORE else ():
                await self._volumes.swap(storage_id, written, is_trial=True)
        elif step is Step.SWAP:
            if self._record.storage_id in grant.written:
                written = grant.written[self._record.storage_id]
                warnings = list(await self._volumes.swap(self._record.storage_id, written, is_trial=False))
                self._report = replace(self._report, warning="; ".join(warnings)[:2000])
        elif step is Step.STOP:
            warnings = await self._volumes.take_offline(self._record.storage_id)
            self._report = replace(self._report, warning="; ".join(warnings)[:2000])
        elif step is Step.WAIT:
            await await_batch_jobs(self._site, [self._record])
            if self._operation.source_node_id != self._operation.target_node_id:
                await check_replaceable(self._site, [self._record])
        else:
            path = await self._volumes.path(self._record.storage_id)
            await self._copy(path, grant.index, is_final=step is Step.SYNC)
            # check again: during a long copy, the pulled images may have been removed, or their tags changed
            await self._preflight(step, grant)

    async def _preflight(self, step: Step, grant: api.StepGrant) -> None:
        """Check that this node can start the grant's tasks; for a move, with the images that the source runs."""
        images: dict[str, tuple[str, ...]] = {}
        if step is Step.COPY and any("image" in task.config for task in grant.tasks):
            page = await self._page(self._fetch_request(grant.index), api.FileQuery(lists_images=True))
            images = page.images
        for task in grant.tasks:
            digests = images.get(str(task.config.get("image")), ())
            try:
                await require_startable(task, self._site.driver, digests)
            except Conflict as error:
                if step is not Step.RESTORE:
                    raise
                # what the job lacks may be in the very data, as a Dockerfile is
                stop = f"encamp job stop {shlex.quote(task.job_id)}"
                raise Conflict(f"{error.message}. To restore only the data, first run `{stop}`") from None

    async def _run_restic(self, step: Step, grant: api.StepGrant) -> None:
        """Perform a step of a backup or restore, and add its snapshots and warnings to the report."""
        try:
            await self._backups.perform(step, grant.orders)
        finally:
            listings = self._backups.listings
            warning = "; ".join(self._backups.warnings)[:2000]
            self._report = replace(self._report, listings=listings, warning=warning)

    # ---- moves ----

    def _fetch_request(self, index: int) -> api.FetchFilesRequest:
        return api.FetchFilesRequest(
            node_id=self._report.node_id,
            secret_id=self._report.secret_id,
            operation_id=self._operation.id,
            source_node_id=self._operation.source_node_id,
            namespace=self._record.namespace,
            name=self._record.copy_of,
            state_index=index,
            query=api.FileQuery(),
        )

    async def _copy(self, path: str, state_index: int, *, is_final: bool) -> None:
        """Mirror the source volume: once if its users have stopped, and else until a pass is short."""
        mirror = self._mirror or await in_thread(Mirror, path)
        # the mirror is kept for the next step only on success, because an interrupted pass leaves its index incomplete
        self._mirror = None
        request = self._fetch_request(state_index)
        now_s = asyncio.get_running_loop().time
        for _ in range(1 if is_final else _PASSES_MAX):
            began_s = now_s()
            self._has_copied = False
            page = await self._page(request, api.FileQuery(surveys=not is_final))
            await in_thread(mirror.begin, page)
            self._progress(0, page.total_bytes)
            while page.entries:
                page = await self._copy_page(mirror, request, page, is_final=is_final)
            await in_thread(mirror.end, is_final=is_final)
            # after a pass that copied no data, another one would not be shorter
            if now_s() - began_s < _SHORT_PASS_S or not self._has_copied:
                break
        self._mirror = mirror

    async def _copy_page(
        self, mirror: Mirror, request: api.FetchFilesRequest, page: api.FilePage, *, is_final: bool
    ) -> api.FilePage:
        """Copy the entries of a page while the source lists the next page, and return the next page."""
        following = []

        async def list_next() -> None:
            following.append(await self._page(request, api.FileQuery(after=page.entries[-1].path)))

        async def copy() -> None:
            wanted = await in_thread(mirror.prepare, page.entries)
            self._advance(sum(entry.size for entry in page.entries) - sum(entry.size for entry in wanted))
            self._has_copied |= any(entry.size for entry in wanted)
            await self._fill(mirror, request, batches(wanted))
            await in_thread(mirror.finish, wanted, is_final=is_final)

        await all_or_cancel([list_next(), copy()])
        return following[0]

    async def _fill(
        self, mirror: Mirror, request: api.FetchFilesRequest, waiting: Iterator[list[api.FileRange]]
    ) -> None:
        """Fetch and write the batches of ranges, with several requests at a time."""

        async def fetch() -> None:
            for batch in waiting:
                parts = await in_thread(mirror.with_digests, batch)
                while parts:
                    page = await self._page(request, api.FileQuery(ranges=tuple(parts)))
                    parts = await in_thread(mirror.write, parts, page.ranges)
                    self._advance(sum(each.length for each in page.ranges))

        await all_or_cancel(fetch() for _ in range(_REQUESTS))

    def _advance(self, count: int) -> None:
        self._report = replace(self._report, done_bytes=self._report.done_bytes + count)

    async def _page(self, request: api.FetchFilesRequest, query: api.FileQuery) -> api.FilePage:
        async with self._site.pages:
            return await self._call(api.NODE_FETCH_FILES, replace(request, query=query), is_page=True)
