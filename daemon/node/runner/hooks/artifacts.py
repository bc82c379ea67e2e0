"""ArtifactHook: the artifacts of one task, downloaded before its first start.

Theory: each artifact is downloaded once for an allocation. A mark says which ones the task has, so neither a restart
nor a retry after another artifact has failed downloads them again. Several are downloaded at the same time; they take
their places in the order of the job file, so a later one wins where both have a file.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.fetch.order import printable, shown, size
from daemon.jobspec.artifact_source import Source, SourceError, read_source
from daemon.jobspec.rules.artifacts import links_trouble, mode_trouble
from daemon.model.artifact import Artifact
from daemon.model.base import encode
from daemon.model.errors import InvalidInput
from daemon.model.tasks import TaskEvent
from daemon.node.artifacts import staging
from daemon.node.artifacts.fetcher import UNNAMED, DownloadFailed, downloader
from daemon.node.disk.layout import AllocLayout
from daemon.node.runner import task_events
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.taskconfig import Placed, environment_of
from daemon.node.templates.files import parts_of
from plugins.driver import Capabilities, DriverError
from plugins.folder import Folder
from plugins.supervisor.users import find_account

#: downloads of one task at the same time.
_TOGETHER = 3
#: seconds until the first event about progress; then twice as long, and so on.
FIRST_NEWS_S = 10.0


class ArtifactTrouble(Exception):
    """An artifact is missing. `is_final`: another try would not help."""

    def __init__(self, message: str, *, is_final: bool) -> None:
        super().__init__(message)
        self.is_final = is_final


@dataclass(slots=True)
class _Download:
    """One artifact on its way."""

    artifact: Artifact
    source: Source
    #: names from the allocation's directory to the destination.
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
        """How far it is."""
        of = f" of {size(self.total_bytes)}" if self.total_bytes else ""
        return f"{self.name} ({size(self.done_bytes)}{of})" if self.done_bytes else self.name


class ArtifactHook:
    """Owned by the task's hand. `note` adds an event to the task."""

    def __init__(
        self,
        name: str,
        *,
        placed: Callable[[], Placed],
        layout: AllocLayout,
        deps: RunnerDeps,
        note: Callable[[TaskEvent], None],
    ) -> None:
        self._name = name
        self._placed = placed
        self._layout = layout
        self._deps = deps
        self._note = note

    async def fetch(self, capabilities: Capabilities, secrets: Mapping[str, str]) -> None:
        """Download what the task does not have yet. Raises: ArtifactTrouble, OSError."""
        if not self._placed().task(self._name).artifacts:
            return
        has = await in_thread(staging.read_marks, self._layout, self._name)
        # as the job has them: variables may have other values by now
        missing = [each for each in self._placed().task(self._name).artifacts if _mark(each) not in has]
        if not missing:
            return
        downloads = self._plans(missing, capabilities, secrets)
        await in_thread(staging.clear, self._layout, self._name)
        self._tell(f"Downloading {', '.join(map(str, downloads))}")
        stack = ExitStack()
        try:
            problems = await self._load(downloads, stack)
        finally:
            await in_thread(stack.close)
        has |= {_mark(each) for at, each in enumerate(missing) if at not in problems}
        await in_thread(staging.write_marks, self._layout, self._name, has)
        if problems:
            raise ArtifactTrouble("; ".join(problems.values()), is_final=False)

    def _plans(
        self, artifacts: list[Artifact], capabilities: Capabilities, secrets: Mapping[str, str]
    ) -> list[_Download]:
        """What to download, with all variables filled in. Raises: ArtifactTrouble."""
        placed, node = self._placed(), self._deps.view()
        task = placed.task(self._name)
        _, names = environment_of(
            placed, task, layout=self._layout, node=node, capabilities=capabilities, secrets=secrets
        )
        wanted = [
            replace(
                each,
                source=names.text(each.source),
                destination=names.text(each.destination),
                options={key: names.text(value) for key, value in each.options.items()},
                headers={key: names.text(value) for key, value in each.headers.items()},
            )
            for each in artifacts
        ]
        return [self._plan(each, names.text(task.user)) for each in wanted]

    def _plan(self, artifact: Artifact, user: str) -> _Download:
        """Raises: ArtifactTrouble, when the artifact cannot be downloaded as the job wants it."""
        try:
            source = read_source(artifact.source, artifact.options)
            trouble = mode_trouble(artifact.mode, source)
            if trouble:
                raise SourceError(*trouble)
            usual = f"local/{source.name or UNNAMED}" if artifact.mode == "file" else "local/"
            parts = self._destination(artifact.destination or usual, is_file=artifact.mode == "file")
            if trouble := links_trouble(source, parts):
                raise SourceError(*trouble)
            owner = os.geteuid(), os.getegid()
            if artifact.chown and user:
                account = find_account(user)
                owner = account.uid, account.gid
        except (SourceError, InvalidInput, DriverError) as error:
            what = shown(artifact.source)
            raise ArtifactTrouble(
                f"the artifact {what} cannot be downloaded: {error}", is_final=True
            ) from None
        return _Download(artifact, source, parts, owner)

    def _destination(self, path: str, *, is_file: bool) -> tuple[str, ...]:
        """Names from the allocation's directory to the destination. Raises: InvalidInput."""
        if is_file:
            return parts_of(self._layout, self._name, path)
        # a folder is good if a file in it is: so are the task's own directory and the shared one
        try:
            return parts_of(self._layout, self._name, f"{path}/file")[:-1]
        except InvalidInput:
            raise InvalidInput(f"{path!r} is not inside the directory of the allocation") from None

    async def _load(self, downloads: list[_Download], stack: ExitStack) -> dict[int, str]:
        """Download all, and put the good ones in their places. Returns what is wrong with the others, by place."""
        turns = asyncio.Semaphore(_TOGETHER)

        async def load(download: _Download) -> Folder:
            async with turns:
                made = staging.staging(self._layout, self._name, *downloader())
                folder = await in_thread(stack.enter_context, made)
                await self._deps.fetcher.fetch(download.source, download.artifact, folder, download.progress)
                return folder

        work = asyncio.gather(*map(load, downloads), return_exceptions=True)
        await self._wait(work, downloads)
        problems = {}
        for at, (download, result) in enumerate(zip(downloads, work.result(), strict=True)):
            try:
                if isinstance(result, BaseException):
                    raise result
                await in_thread(_place, download, result, self._layout)
            except DownloadFailed as error:
                problems[at] = str(error)
            except (InvalidInput, OSError) as error:
                problems[at] = printable(f"{download.name} was downloaded, and cannot be used: {error}")
        return problems

    async def _wait(
        self, work: asyncio.Future[list[Folder | BaseException]], downloads: list[_Download]
    ) -> None:
        """Wait for the downloads, and tell from time to time how far they are."""
        wait_s = FIRST_NEWS_S
        try:
            while not (await asyncio.wait([work], timeout=wait_s))[0]:
                wait_s *= 2
                self._tell(f"Still downloading {', '.join(map(str, downloads))}")
        finally:
            if not work.done():
                work.cancel()
                await asyncio.wait([work])
                if not work.cancelled():
                    work.exception()  # marks it as retrieved: this task is being cancelled itself

    def _tell(self, text: str) -> None:
        self._note(task_events.downloading(self._deps.now_ns(), text))


def _place(download: _Download, folder: Folder, layout: AllocLayout) -> None:
    """Look at the result, and move it to its place. Blocking."""
    made_by = downloader()[0]
    # in the directory of a task, this name is the agent's
    reserved = ("private",) if len(download.parts) == 1 and download.parts != ("alloc",) else ()
    inspection = staging.Inspection(made_by if made_by >= 0 else os.geteuid(), download.owner, reserved)
    inspection.settle(folder, external_links=download.source.external_links)
    staging.put(folder, layout, download.parts)


def _mark(artifact: Artifact) -> str:
    """Names an artifact without revealing its headers."""
    return hashlib.sha256(encode(artifact)).hexdigest()
