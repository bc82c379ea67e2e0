"""Runs the processes that download artifacts, and keeps what may be needed again. One for each node.

Theory: a download runs in a process of its own, without privileges (`daemon.fetch`). What has a checksum, or is a
commit, is downloaded once: the first task that needs it downloads it, the others wait and then unpack it from the
cache.
"""

import asyncio
import logging
import os
import pwd
import sys
from collections.abc import Callable
from weakref import WeakValueDictionary

import msgspec
from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.fetch.order import LOAD, Limits, Order, Reply
from daemon.jobspec.artifact_source import Source
from daemon.model.artifact import Artifact
from daemon.node.artifacts.cache import Cache, key_of
from daemon.node.config import NodeConfig
from plugins.folder import Folder
from plugins.python_command import python_command
from plugins.waits import kill_and_wait

log = logging.getLogger("encamp.artifacts")

#: (bytes so far, bytes in all or 0).
Progress = Callable[[int, int], None]

#: the name of a file whose URL has no path.
UNNAMED = "download"
#: processes at the same time, on the whole node.
_CONCURRENCY = 12
_LINE_MAX = 1 << 20
#: ids of the user without rights where the machine does not name one.
_NOBODY = 65534


class DownloadFailed(Exception):
    """The message is for people. `is_wrong`: the file is another one than its checksum says."""

    def __init__(self, message: str, *, is_wrong: bool = False) -> None:
        super().__init__(message)
        self.is_wrong = is_wrong


def downloader() -> tuple[int, int]:
    """User and group of the processes; (-1, -1): those of the agent, which is not root."""
    if os.geteuid() != 0:
        return -1, -1
    try:
        found = pwd.getpwnam("nobody")
    except KeyError:
        return _NOBODY, _NOBODY
    return found.pw_uid, found.pw_gid


class Fetcher:
    """Owned by the node agent. Shared by all tasks."""

    def __init__(
        self, config: NodeConfig, name_server: Callable[[], tuple[str, int] | None] = lambda: None
    ) -> None:
        """`name_server`: where the agent answers names below `consul.`; None: it does not."""
        self._name_server = name_server
        self._limits = config.client.artifact
        self._agent = f"encamp/{config.version or 'dev'}"
        self._cache = Cache(config.data_dir / "artifacts", self._limits.cache_size)
        self._limit = asyncio.Semaphore(_CONCURRENCY)
        #: downloads in progress, by their key in the cache.
        self._loading: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def fetch(
        self, source: Source, artifact: Artifact, folder: Folder, progress: Progress, *, cached: bool = True
    ) -> None:
        """Leave the result as `OUT` in the folder. Raises: DownloadFailed, OSError."""
        order = self._order(source, artifact)
        key = key_of(source) if cached and self._cache.limit_bytes else ""
        if not key:
            await self._run(order, folder, progress)
            return
        blob, was_here = await self._load(key, order, folder, progress)
        try:
            await self._run(replace(order, step="unpack", blob=blob), folder, progress)
        except DownloadFailed as error:
            if not error.is_wrong or not was_here:
                raise
            log.warning("a file in the cache of artifacts was damaged, and is downloaded again: %s", error)
            await in_thread(self._cache.drop, key)
            await self._run(order, folder, progress)
        finally:
            os.close(blob)

    def check_size(self, name: str, size_bytes: int) -> None:
        """Raises DownloadFailed for an upload that this node would not unpack."""
        if size_bytes > self._limits.decompression_size_limit:
            raise DownloadFailed(f"{name} is larger than artifact.decompression_size_limit of the agent")

    async def unpack_upload(self, artifact: Artifact, archive: int, folder: Folder) -> None:
        """Like `fetch`, for the file descriptor of an uploaded folder's tar archive."""
        order = self._order(Source(is_git=False, url="", name=artifact.source, archive="tar"), artifact)
        # like a repository, it may have many files. Its times are all zero, and would mislead caches
        limits = replace(order.limits, files=self._limits.git_file_count_limit)
        order = replace(order, step="unpack", blob=archive, limits=limits, keeps_times=False)
        await self._run(order, folder, lambda done_bytes, total_bytes: None)

    async def _load(self, key: str, order: Order, folder: Folder, progress: Progress) -> tuple[int, bool]:
        """A file descriptor of what was downloaded, and whether it was in the cache."""
        lock = self._loading.setdefault(key, asyncio.Lock())
        async with lock:
            found = await in_thread(self._cache.open, key)
            if found is not None:
                return found, True
            await self._run(replace(order, step="load"), folder, progress)
            return await in_thread(self._cache.put, key, folder, LOAD), False

    def _order(self, source: Source, artifact: Artifact) -> Order:
        limits = self._limits
        uid, gid = downloader()
        return Order(
            url=source.url,
            name=source.name or UNNAMED,
            limits=Limits(
                download_bytes=limits.http_max_size,
                unpacked_bytes=limits.decompression_size_limit,
                files=limits.git_file_count_limit if source.is_git else limits.decompression_file_count_limit,
            ),
            is_git=source.is_git,
            wants_file=artifact.mode == "file",
            inner=source.inner,
            archive=source.archive,
            checksum=source.checksum,
            checksum_url=source.checksum_url,
            ref=source.ref,
            depth=source.depth,
            ssh_key=source.ssh_key,
            headers=artifact.headers,
            user_agent=self._agent,
            insecure=artifact.insecure,
            refused=limits.refused_networks,
            allow_loopback=limits.allow_loopback,
            name_server=self._name_server(),
            uid=uid,
            gid=gid,
        )

    async def _run(self, order: Order, folder: Folder, progress: Progress) -> None:
        limit_s = self._limits.git_timeout_s if order.is_git else self._limits.http_read_timeout_s
        async with self._limit:
            try:
                async with asyncio.timeout(limit_s):
                    end = await _converse(replace(order, folder=folder.fd), progress)
            except TimeoutError:
                setting = "git_timeout" if order.is_git else "http_read_timeout"
                why = f"it took longer than {limit_s:g} s (artifact.{setting} of the agent)"
                raise DownloadFailed(f"{order.name} was not downloaded: {why}") from None
        if end.error:
            raise DownloadFailed(end.error, is_wrong=end.is_wrong)


async def _converse(order: Order, progress: Progress) -> Reply:
    """Run a process until it has said how it ends."""
    process = await asyncio.create_subprocess_exec(
        *python_command("daemon.fetch"),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        pass_fds=[fd for fd in (order.folder, order.blob) if fd >= 0],
        env=_environment(),
        limit=_LINE_MAX,
        # so that git, which it starts, ends with it
        start_new_session=True,
    )
    assert process.stdin is not None and process.stdout is not None
    last = ""
    try:
        process.stdin.write(msgspec.json.encode(order))
        process.stdin.close()
        async for line in process.stdout:
            try:
                reply = msgspec.json.decode(line, type=Reply)
            except msgspec.DecodeError:
                last = line.decode(errors="replace").strip() or last
                continue
            if reply.is_end:
                return reply
            progress(reply.done_bytes, reply.total_bytes)
    finally:
        await kill_and_wait(process, with_group=True)
    why = last or f"exit code {process.returncode}"
    return Reply(is_end=True, error=f"{order.name}: the download process exited unexpectedly: {why}")


def _environment() -> dict[str, str]:
    """Where programs, modules and certificates are, and nothing else of the agent's environment."""
    names = ("PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "GIT_SSL_CAINFO")
    kept = {name: os.environ[name] for name in names if name in os.environ}
    return {**kept, "PYTHONPATH": os.pathsep.join(path for path in sys.path if path), "LC_ALL": "C.UTF-8"}
