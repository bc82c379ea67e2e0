"""Blobs: starts this server's `BlobService` when it is first needed, so that a cluster without uploads pays nothing."""

import tempfile
from pathlib import Path

from daemon.aio.scope import Scope
from daemon.consensus.log import Log
from daemon.model.errors import Unavailable
from daemon.server.cluster.directory import Directory
from daemon.server.cluster.peers import Peers
from daemon.server.config import ServerConfig
from daemon.server.context import ServerContext
from daemon.state.changes import Changes
lazy from daemon.server.uploads.service import BlobService

_DIRECTORY = "uploads"


class Blobs:
    """Owned by the server: `start`, `observe` each change, `await close()`."""

    def __init__(
        self, context: ServerContext, config: ServerConfig, log_: Log, directory: Directory, peers: Peers
    ) -> None:
        self._context = context
        self._config = config
        self._log = log_
        self._servers = directory, peers
        self._scope = Scope("uploads")
        self._is_closed = False
        #: for a server without a data_dir.
        self._temporary: tempfile.TemporaryDirectory[str] | None = None
        self.running: BlobService | None = None

    def start(self) -> None:
        data_dir = self._config.data_dir
        if len(self._context.state.uploads) or (data_dir is not None and (data_dir / _DIRECTORY).exists()):
            self.service()

    def service(self) -> BlobService:
        """Raises: Unavailable."""
        if self._is_closed:
            raise Unavailable("this server is stopping", retry_after_s=1)
        if self.running is None:
            self.running = BlobService(
                self._context,
                self._log,
                self._servers,
                self._scope,
                directory=self._parent_directory() / _DIRECTORY,
                limit_bytes=self._config.server.upload_limit_mb << 20,
                result_limit_bytes=self._config.server.result_limit_mb << 20,
            )
        return self.running

    def _parent_directory(self) -> Path:
        if self._config.data_dir is not None:
            return self._config.data_dir
        self._temporary = tempfile.TemporaryDirectory(prefix="encamp-uploads-")
        return Path(self._temporary.name)

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        if self._is_closed or not ("uploads" in changes.tables or "results" in changes.tables):
            return
        if self.running is not None or len(self._context.state.uploads):
            self.service().keeper.observe(changes)

    async def close(self) -> None:
        self._is_closed = True
        await self._scope.close()
        if self._temporary is not None:
            self._temporary.cleanup()
