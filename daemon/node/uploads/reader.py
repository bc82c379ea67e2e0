"""UploadReader: reads the uploads that this node's allocations need.

Theory: the node asks its server for one piece after the other, and that server asks the others for what it lacks. Each
request stands alone, so the transfer continues when the node changes its server.
"""

import asyncio
import hashlib
from collections import deque
from collections.abc import AsyncGenerator
from typing import Any

from msgspec.structs import asdict

from daemon.aio.scope import Scope
from daemon.api import uploads as api
from daemon.api.operation import Operation
from daemon.model.alloc import Allocation
from daemon.model.errors import (
    DeadlineExceeded,
    EncampError,
    InvalidInput,
    NotFound,
    NotLeader,
    PeerFault,
    Unavailable,
)
from daemon.model.storage.upload import Blob, Upload, short_id
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
lazy from daemon.rpc.pieces import READ_BYTES, unpack

#: how long one piece is asked for, and one call for it.
PATIENCE_S = 120.0
_CALL_S = 40.0
_AGAIN_S = 1.0
#: pieces that are on their way to this node, so that the answers to heartbeats do not wait behind many.
_IN_FLIGHT = 2
_SUSPECTS_MAX = 1024


class UploadUnreadable(EncampError):
    """An upload could not be fetched."""

    def __init__(self, message: str, *, is_recoverable: bool) -> None:
        super().__init__(message)
        #: a later attempt may succeed.
        self.is_recoverable = is_recoverable


class UploadReader:
    """One for each node."""

    def __init__(self, identity: Identity, server: ServerPort) -> None:
        self._identity = identity
        self._server = server
        self._asking = asyncio.Semaphore(_IN_FLIGHT)
        #: digests for which wrong bytes have arrived.
        self._suspects: deque[str] = deque(maxlen=_SUSPECTS_MAX)

    async def manifest(self, alloc: Allocation, upload_id: str) -> Upload:
        """Raises: UploadUnreadable."""
        request = self._request(alloc, upload_id)
        return (await self._ask(api.NODE_GET_UPLOAD, request)).upload

    async def read(self, alloc: Allocation, upload_id: str, blob: Blob) -> AsyncGenerator[bytes]:
        """The content in pieces of at most 1 MiB. The last one comes only if the digest is right.

        A caller that may stop early uses `contextlib.aclosing`. Raises: UploadUnreadable.
        """
        hasher = hashlib.sha256()
        offsets = range(0, blob.size, READ_BYTES)
        fields = asdict(self._request(alloc, upload_id))

        async def piece(offset: int) -> bytes:
            is_suspect = blob.digest in self._suspects and offset in offsets[:_IN_FLIGHT]
            request = api.NodeBlobRequest(**fields, digest=blob.digest, offset=offset, is_suspect=is_suspect)
            return await self._content(request, min(READ_BYTES, blob.size - offset))

        # the reader raises the error of a piece when it gets there
        async with Scope("pieces of a blob", on_failure=lambda name, error: None) as scope:
            ahead = deque(scope.spawn(piece(offset), "piece") for offset in offsets[:_IN_FLIGHT])
            for number in range(len(offsets)):
                content = await ahead.popleft()
                if number + _IN_FLIGHT < len(offsets):
                    ahead.append(scope.spawn(piece(offsets[number + _IN_FLIGHT]), "piece"))
                await asyncio.to_thread(hasher.update, content)
                if not ahead:
                    self._check(upload_id, blob, hasher.hexdigest())
                yield content

    def _check(self, upload_id: str, blob: Blob, hex_digest: str) -> None:
        if blob.digest in self._suspects:
            self._suspects.remove(blob.digest)
        if f"sha256:{hex_digest}" != blob.digest:
            self._suspects.append(blob.digest)
            raise UploadUnreadable(
                f"a server has a damaged copy of upload {short_id(upload_id)}; at the next attempt, it replaces "
                f"blob {blob.digest} with the copy of another server",
                is_recoverable=True,
            )

    def _request(self, alloc: Allocation, upload_id: str) -> api.NodeUploadRequest:
        return api.NodeUploadRequest(
            node_id=self._identity.node_id,
            secret_id=self._identity.secret_id,
            alloc_id=alloc.id,
            upload_id=upload_id,
            state_index=max(alloc.create_index, alloc.alloc_modify_index),
        )

    async def _content(self, request: api.NodeBlobRequest, count: int) -> bytes:
        answer = await self._ask(api.NODE_READ_BLOB, request)
        try:
            return await asyncio.to_thread(unpack, answer.data, count)
        except InvalidInput as error:
            raise _unreadable(request, error, is_recoverable=True) from None

    async def _ask[A](self, operation: Operation[Any, A], request: api.NodeUploadRequest) -> A:
        loop = asyncio.get_running_loop()
        until = loop.time() + PATIENCE_S
        while True:
            try:
                async with self._asking:
                    return await self._server.call(operation, request, timeout_s=_CALL_S)
            except (Unavailable, DeadlineExceeded, NotLeader, PeerFault, NotFound) as error:
                # a blob that all servers lack may be on its way from a backup
                if loop.time() > until:
                    raise _unreadable(request, error, is_recoverable=True) from None
            except EncampError as error:
                raise _unreadable(request, error, is_recoverable=False) from None
            await asyncio.sleep(_AGAIN_S)


def _unreadable(
    request: api.NodeUploadRequest, why: EncampError, *, is_recoverable: bool
) -> UploadUnreadable:
    message = f"upload {short_id(request.upload_id)} cannot be fetched: {why}"
    return UploadUnreadable(message, is_recoverable=is_recoverable)
