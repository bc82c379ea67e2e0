"""The task hook for artifacts: downloads them before the task's first start.

Theory: each artifact is downloaded once per allocation. A file records the digests of the completed ones, so neither a
restart nor a retry after another artifact has failed downloads them again. Downloads run concurrently, but are
installed in the order of the job file, so a later artifact overwrites the files of an earlier one.
"""

import asyncio
import hashlib
import os
import re
from contextlib import ExitStack
from dataclasses import dataclass

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.fetch.order import printable, shown
from daemon.jobspec.artifact_source import Source, SourceError, read_source
from daemon.jobspec.rules.artifacts import links_problem, mode_problem
from daemon.model.artifact import Artifact
from daemon.model.base import NS_PER_S, encode
from daemon.model.errors import InvalidInput
from daemon.model.tasks import EventType
from daemon.node.artifacts import staging
from daemon.node.artifacts.fetcher import UNNAMED, DownloadFailed, downloader
from daemon.node.disk.layout import AllocLayout
from daemon.node.env.interpolate import Interpolator
from daemon.node.identity import boot_id
from daemon.node.runner import task_events
from daemon.node.runner.hooks.base import HookError, TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.node.templates.files import parts_of
from daemon.node.uploads.folders import fetch_folder
from plugins.driver import Capabilities, DriverError
from plugins.folder import Folder
from plugins.sizes import size
from plugins.supervisor.users import find_account

#: concurrent downloads of one task.
_CONCURRENCY = 3
#: seconds until the first progress event; the interval then doubles.
FIRST_PROGRESS_S = 10.0
#: one move asks several times whether the artifacts can still be downloaded.
_PROVEN_NS = 60 * NS_PER_S
_IN_SECRETS = re.compile(r"(\.?/)?secrets(/|$)|\$\{NOMAD_SECRETS_DIR\}")


class ArtifactError(HookError):
    """An artifact could not be downloaded."""

    event_type = EventType.FAILED_DOWNLOAD


@dataclass(slots=True)
class _Download:
    """The download of one artifact."""

    artifact: Artifact
    source: Source
    #: the destination's path components, relative to the allocation's directory.
    parts: tuple[str, ...]
    owner: tuple[int, int]
    done_bytes: int = 0
    total_bytes: int = 0

    @property
    def name(self) -> str:
        return self.source.name or shown(self.source.url)

    def progress(self, done: int, total: int) -> None:
        self.done_bytes, self.total_bytes = done, total

    def __str__(self) -> str:
        """The name and the progress."""
        of = f" of {size(self.total_bytes)}" if self.total_bytes else ""
        return f"{self.name} ({size(self.done_bytes)}{of})" if self.done_bytes else self.name


class ArtifactHook(TaskHook):
    """Downloads the artifacts of one task."""

    _next_check_ns = 0

    async def prestart(self, start: Start) -> None:
        """Download the artifacts that the task does not have yet."""
        layout = self.context.layout
        task = self.context.task
        start.wrote_files = True
        done = await in_thread(staging.read_marks, layout, task.name)
        # compared before interpolation, because variables may have changed since the download
        missing = [artifact for artifact in task.artifacts if _digest(artifact) not in done]
        if not missing:
            return
        names = self.context.interpolator(start.capabilities, start.delivered)
        downloads = [
            self._plan(_interpolated(artifact, names), names.text(task.user)) for artifact in missing
        ]
        await in_thread(staging.clear, layout, task.name)
        self._report(f"Downloading {', '.join(map(str, downloads))}")
        stack = ExitStack()
        try:
            problems = await self._download_all(downloads, stack)
        finally:
            await in_thread(stack.close)
        done |= {_digest(artifact) for index, artifact in enumerate(missing) if index not in problems}
        await in_thread(staging.write_marks, layout, task.name, done)
        if problems:
            raise ArtifactError("; ".join(problems.values()))

    async def obstacle(self, capabilities: Capabilities) -> str:
        """Why an artifact cannot be downloaded now, or "". Downloads each without the cache, and discards it."""
        context = self.context
        if context.deps.now_ns() < self._next_check_ns:
            return ""
        names = context.interpolator(capabilities, context.delivered)
        for artifact in context.task.artifacts:
            stack = ExitStack()
            try:
                download = self._plan(_interpolated(artifact, names), user="")
                folder = await self._stage(stack)
                await self._fetch(download, folder, cached=False)
            except (ArtifactError, DownloadFailed) as error:
                return f"Its artifact is unavailable: {error}"
            finally:
                await in_thread(stack.close)
        self._next_check_ns = context.deps.now_ns() + _PROVEN_NS
        return ""

    async def _fetch(self, download: _Download, folder: Folder, *, cached: bool = True) -> None:
        """Raises: DownloadFailed, OSError."""
        deps = self.context.deps
        artifact = download.artifact
        if _is_uploaded(artifact):
            alloc = self.context.placed().alloc
            await fetch_folder(deps.uploads, deps.fetcher, alloc, artifact, folder, download.progress)
        else:
            await deps.fetcher.fetch(download.source, artifact, folder, download.progress, cached=cached)

    async def _stage(self, stack: ExitStack) -> Folder:
        """Create a staging directory for one download, which lasts until `stack` is closed."""
        made = staging.staging(self.context.layout, self.context.name, *downloader())
        return await in_thread(stack.enter_context, made)

    def _plan(self, artifact: Artifact, user: str) -> _Download:
        """Validate an interpolated artifact. Raises: ArtifactError."""
        try:
            if _is_uploaded(artifact):
                source = Source(is_git=False, url="", name=artifact.source, archive="tar")
            else:
                source = read_source(artifact.source, artifact.options)
            problem = mode_problem(artifact.mode, source)
            if problem:
                raise SourceError(*problem)
            default = f"local/{source.name or UNNAMED}" if artifact.mode == "file" else "local/"
            parts = self._destination(artifact.destination or default, is_file=artifact.mode == "file")
            if problem := links_problem(source, parts):
                raise SourceError(*problem)
            owner = os.geteuid(), os.getegid()
            if artifact.chown and user:
                account = find_account(user)
                owner = account.uid, account.gid
        except (SourceError, InvalidInput, DriverError) as error:
            what = shown(artifact.source)
            raise ArtifactError(
                f"the artifact {what} cannot be downloaded: {error}", recoverable=False
            ) from None
        return _Download(artifact, source, parts, owner)

    def _destination(self, path: str, *, is_file: bool) -> tuple[str, ...]:
        """The destination's path components, relative to the allocation's directory. Raises: InvalidInput."""
        if is_file:
            return parts_of(self.context.layout, self.context.name, path)
        # a directory is valid if a file in it would be, which includes the task's own and the shared directory
        try:
            return parts_of(self.context.layout, self.context.name, f"{path}/file")[:-1]
        except InvalidInput:
            raise InvalidInput(f"{path!r} is not inside the directory of the allocation") from None

    async def _download_all(self, downloads: list[_Download], stack: ExitStack) -> dict[int, str]:
        """Download all artifacts, and install those that succeed. Returns the errors of the others, by index."""
        limit = asyncio.Semaphore(_CONCURRENCY)

        async def fetch(download: _Download) -> Folder:
            async with limit:
                folder = await self._stage(stack)
                await self._fetch(download, folder)
                return folder

        work = asyncio.gather(*map(fetch, downloads), return_exceptions=True)
        await self._wait(work, downloads)
        problems = {}
        for at, (download, result) in enumerate(zip(downloads, work.result(), strict=True)):
            try:
                if isinstance(result, BaseException):
                    raise result
                await in_thread(_install, download, result, self.context.layout)
            except DownloadFailed as error:
                problems[at] = str(error)
            except (InvalidInput, OSError) as error:
                problems[at] = printable(f"{download.name} was downloaded, and cannot be used: {error}")
        return problems

    async def _wait(
        self, work: asyncio.Future[list[Folder | BaseException]], downloads: list[_Download]
    ) -> None:
        """Wait for the downloads, and report their progress."""
        wait_s = FIRST_PROGRESS_S
        try:
            while True:
                done, _ = await asyncio.wait([work], timeout=wait_s)
                if done:
                    return
                wait_s *= 2
                self._report(f"Still downloading {', '.join(map(str, downloads))}")
        finally:
            if not work.done():
                work.cancel()
                await asyncio.wait([work])
                if not work.cancelled():
                    work.exception()  # marks it as retrieved: this task is being cancelled itself

    def _report(self, text: str) -> None:
        self.context.emit(task_events.note(EventType.DOWNLOADING, self.context.deps.now_ns(), text))


def _is_uploaded(artifact: Artifact) -> bool:
    return artifact.is_folder and bool(artifact.upload)


def _interpolated(artifact: Artifact, names: Interpolator) -> Artifact:
    return replace(
        artifact,
        source=names.text(artifact.source),
        destination=names.text(artifact.destination),
        options={key: names.text(value) for key, value in artifact.options.items()},
        headers={key: names.text(value) for key, value in artifact.headers.items()},
    )


def _install(download: _Download, folder: Folder, layout: AllocLayout) -> None:
    """Validate the downloaded files, and move them to their destination. Blocking."""
    downloader_uid, _ = downloader()
    if downloader_uid < 0:  # downloads run as the agent's own user
        downloader_uid = os.geteuid()
    is_task_directory = len(download.parts) == 1 and download.parts != ("alloc",)
    # in a task's directory, `private` is reserved for the agent
    reserved = ("private",) if is_task_directory else ()
    inspection = staging.Inspection(downloader_uid, download.owner, reserved)
    inspection.settle(folder, external_links=download.source.external_links)
    staging.put(folder, layout, download.parts)


def _digest(artifact: Artifact) -> str:
    """Identifies an artifact without revealing its headers.

    A reboot empties the `secrets` directory, so the digest of an artifact there changes with each boot.
    """
    boot = boot_id() if _IN_SECRETS.match(artifact.destination) else ""
    return hashlib.sha256(encode(artifact) + boot.encode()).hexdigest()
