"""Copies: how blobs get from one server to another.

Theory: the leader passes each piece on as it arrives, so a new leader can continue the upload, and little is left to do
at its end. That is only a shortcut. A server that lacks something fetches it from any other, and what counts before a
manifest is written is that a majority has answered `hold`.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple

from daemon.aio.scope import Scope
from daemon.api import uploads as api
from daemon.api.operation import Operation
from daemon.consensus.log import Log
from daemon.model.errors import EncampError, InvalidInput, NotFound, Unavailable
from daemon.model.server import ServerRecord
from daemon.model.storage.upload import Blob
from daemon.server.cluster.directory import Directory
from daemon.server.cluster.peers import Peers
from daemon.server.uploads.files import BlobKey, Stored
from daemon.server.uploads.store import BlobStore

log = logging.getLogger("encamp.uploads")


#: a call to another server, and how long that server waits for its own fetching before it answers.
CALL_S = 10.0
FETCH_WAIT_S = 5.0
_SILENT_S = 3.0
#: requests that wait for one follower. If it is slower, it fetches the rest by itself.
_PASSED_ON_MAX = 3
#: blobs that are fetched at once, and that wait for that.
_FETCHES = 2
_FETCHES_WAITING_MAX = 4096


class Outcome(NamedTuple):
    """What one voter has answered: a value, or an error."""

    answer: api.ServerHoldBlobsResponse | None = None
    error: EncampError | None = None

    @property
    def is_complete(self) -> bool:
        return self.answer is not None and self.answer.is_complete


class Copies:
    """Both sides of it, for one server."""

    def __init__(self, store: BlobStore, log_: Log, directory: Directory, peers: Peers, scope: Scope) -> None:
        self._store = store
        self._log = log_
        self._directory = directory
        self._peers = peers
        self._scope = scope
        self._fetches: dict[BlobKey, asyncio.Task[EncampError | None]] = {}
        self._fetching = asyncio.Semaphore(_FETCHES)
        #: by server id.
        self._passed_on: Counter[str] = Counter()
        self._in_order: dict[str, asyncio.Lock] = {}
        #: the id of the server that has last had what this one lacked.
        self._source = ""
        #: by server id: until when it is not asked, because each of many blobs would wait for its timeout.
        self._silent_until: dict[str, float] = {}

    def _others(self, ids: Sequence[str]) -> list[ServerRecord]:
        known = self._directory.all()
        return [known[id_] for id_ in ids if id_ != self._log.server_id and id_ in known]

    async def _call[Q, A](self, server: ServerRecord, operation: Operation[Q, A], request: Q) -> A:
        connection = await self._peers.at(server.rpc_address)
        return await connection.call(operation, request, timeout_s=CALL_S)

    # ---- a server that lacks something ----

    async def read_elsewhere(self, request: api.ServerReadBlobRequest) -> bytes:
        """A packed piece from any other server. Raises: NotFound if all lack it; Unavailable if some are silent."""
        servers = self._others(self._log.core.config.ids)
        servers.sort(key=lambda server: (server.id != self._source, server.id != self._log.leader))
        silent = []
        loop = asyncio.get_running_loop()
        for server in servers:
            if loop.time() < self._silent_until.get(server.id, 0.0):
                silent.append(server.name)
                continue
            try:
                answer = await self._call(server, api.SERVER_READ_BLOB, request)
            except EncampError:
                self._silent_until[server.id] = loop.time() + _SILENT_S
                silent.append(server.name)
                continue
            if answer.data:
                self._source = server.id
                return answer.data
        digest = request.blob.digest
        if silent:
            raise Unavailable(
                f"none of the servers that respond has blob {digest}; start server {', '.join(sorted(silent))}",
                reason="missing_blobs",
                digests=[digest],
            )
        raise NotFound(
            f"no server has blob {digest}; upload it again with `encamp deploy`, `encamp job run` or "
            "`encamp image push`",
            reason="missing_blobs",
            digests=[digest],
        )

    def fetch(self, space: str, blob: Blob, *, leases: bool = True) -> asyncio.Task[EncampError | None]:
        """Copy what the others have of a blob. The task's result says why it is not complete here."""
        key = BlobKey(space, blob.digest)
        if key not in self._fetches:
            if len(self._fetches) >= _FETCHES_WAITING_MAX:
                raise Unavailable("too many blobs wait to be copied", reason="copying", copied_bytes=0)
            self._fetches[key] = self._scope.spawn(self._fetch(key, blob, leases), "copy of a blob")
        return self._fetches[key]

    async def _fetch(self, key: BlobKey, blob: Blob, leases: bool) -> EncampError | None:
        try:
            async with self._fetching:
                try:
                    await self._copy(key, blob, leases, is_suspect=False)
                except InvalidInput:
                    await self._copy(key, blob, leases, is_suspect=True)
        except EncampError as error:
            return error
        finally:
            del self._fetches[key]
        return None

    async def _copy(self, key: BlobKey, blob: Blob, leases: bool, *, is_suspect: bool) -> None:
        stored = await self._store.stored(key)
        if stored.is_complete and stored.size != blob.size:
            await self._store.verify(key)
            stored = await self._store.stored(key)
        offset = stored.size if stored.size <= blob.size else 0
        while not stored.is_complete:
            request = api.ServerReadBlobRequest(
                space=key.space,
                blob=blob,
                offset=offset,
                is_suspect=is_suspect and not offset,
                accepts_partial=not is_suspect,
            )
            piece = api.Piece(blob=blob, offset=offset, data=await self.read_elsewhere(request))
            (stored,) = await self._store.write(key.space, [piece], leases=leases)
            offset = stored.size

    async def hold(self, space: str, blobs: Sequence[Blob]) -> api.ServerHoldBlobsResponse:
        """Keep the blobs for a day, and fetch those that are missing. Answers after FETCH_WAIT_S at most.

        Raises: why one cannot be fetched, with all `digests` that no server has.
        """
        digests = [blob.digest for blob in blobs]
        held = await self._store.hold(space, digests)
        missing = [blob for blob in blobs if held[blob.digest] != Stored(blob.size, is_complete=True)]
        if not missing:
            return api.ServerHoldBlobsResponse(
                is_complete=True, stored_bytes=sum(blob.size for blob in blobs)
            )
        fetches = [self.fetch(space, blob) for blob in missing]
        done, _ = await asyncio.wait(fetches, timeout=FETCH_WAIT_S)
        errors = [error for fetch in fetches if fetch in done and (error := fetch.result()) is not None]
        if errors:
            raise _summary(errors)
        held = await self._store.hold(space, digests)
        for blob in blobs:
            stored = held[blob.digest]
            if stored.is_complete and stored.size != blob.size:
                raise InvalidInput(f"blob {blob.digest} has {stored.size} bytes, not {blob.size}")
        return api.ServerHoldBlobsResponse(
            is_complete=all(stored.is_complete for stored in held.values()),
            stored_bytes=sum(stored.size for stored in held.values()),
        )

    # ---- the leader ----

    def pass_on(self, space: str, pieces: Sequence[api.Piece]) -> list[asyncio.Task[Outcome]]:
        """Send pieces to the voters that keep up."""
        request = api.ServerWriteBlobsRequest(space=space, pieces=tuple(pieces))
        tasks = []
        for server in self._others(self._log.core.config.voters):
            if self._passed_on[server.id] < _PASSED_ON_MAX:
                self._passed_on[server.id] += 1
                tasks.append(self._spawn(self._write_at, server, request))
        return tasks

    async def _write_at(
        self, server: ServerRecord, request: api.ServerWriteBlobsRequest
    ) -> api.ServerHoldBlobsResponse:
        try:
            async with self._in_order.setdefault(server.id, asyncio.Lock()):
                await self._call(server, api.SERVER_WRITE_BLOBS, request)
        finally:
            self._passed_on[server.id] -= 1
        return api.ServerHoldBlobsResponse(is_complete=True)

    async def keep_pace(self, tasks: Sequence[asyncio.Task[Outcome]]) -> None:
        """Wait until a majority has the pieces. Raises: Unavailable, if full disks rule a majority out."""
        outcomes = await self._majority_of(tasks, FETCH_WAIT_S)
        full = [outcome.error for outcome in outcomes if _reason(outcome.error) == "disk_full"]
        config = self._log.core.config
        if len(config.voters) - len(full) < config.quorum and full[0] is not None:
            raise full[0]

    async def require_majority(self, space: str, blobs: Sequence[Blob]) -> None:
        """Return only if a majority holds the blobs. This server must hold them already. Raises: Unavailable."""
        config = self._log.core.config
        request = api.ServerHoldBlobsRequest(space=space, blobs=tuple(blobs))
        tasks = [self._spawn(self._hold_at, server, request) for server in self._others(config.voters)]
        outcomes = await self._majority_of(tasks, CALL_S)
        if sum(outcome.is_complete for outcome in outcomes) >= self._others_needed():
            return
        answers = [outcome.answer for outcome in outcomes if outcome.answer is not None]
        if len(answers) >= self._others_needed():
            raise copying(sum(answer.stored_bytes for answer in answers))
        errors = [outcome.error for outcome in outcomes if outcome.error is not None]
        is_full = any(_reason(error) == "disk_full" for error in errors)
        raise Unavailable(
            f"the upload must be on {config.quorum} of the {len(config.voters)} servers: "
            f"{'; '.join(error.message for error in errors) or 'the others do not respond'}",
            reason="disk_full" if is_full else "no_majority",
        )

    async def backlogs(self, leaving_id: str) -> dict[str, api.ServerBacklogResponse | None]:
        """By name, those of the other members that stay. None: it has not responded."""
        servers = [server for server in self._others(self._log.core.config.ids) if server.id != leaving_id]
        answers = await asyncio.gather(*map(self._backlog_of, servers))
        return {server.name: answer for server, answer in zip(servers, answers, strict=True)}

    async def _backlog_of(self, server: ServerRecord) -> api.ServerBacklogResponse | None:
        request = api.ServerBacklogRequest(state_index=self._log.state.index)
        try:
            return await self._call(server, api.SERVER_BLOB_BACKLOG, request)
        except EncampError:
            return None

    @asynccontextmanager
    async def yielding_if_full(self, needed_bytes: int) -> AsyncIterator[None]:
        """If this server's disk has no room but a majority has, let the one with most lead. Raises: Unavailable."""
        try:
            yield
        except Unavailable as error:
            successor = await self._roomiest(needed_bytes) if _reason(error) == "disk_full" else None
            if successor is None:
                raise
            self._log.transfer(successor.id)
            log.warning("this disk has no room for an upload, so server %s takes the lead", successor.name)
            raise Unavailable(
                f"server {successor.name} takes the lead, because it has room for the upload", retry_after_s=1
            ) from error

    async def _roomiest(self, needed_bytes: int) -> ServerRecord | None:
        """None, unless a majority has more room than is needed, and than this server has."""
        config = self._log.core.config
        bar_bytes = max(needed_bytes, await self._store.room_bytes() + 1)
        servers = self._others(config.voters)
        answers = await asyncio.gather(*map(self._backlog_of, servers))
        room = {
            server.id: answer.room_bytes - answer.size_bytes
            for server, answer in zip(servers, answers, strict=True)
            if answer is not None
        }
        roomy = [server for server in servers if room.get(server.id, 0) >= bar_bytes]
        return max(roomy, key=lambda server: room[server.id]) if len(roomy) >= config.quorum else None

    async def _hold_at(
        self, server: ServerRecord, request: api.ServerHoldBlobsRequest
    ) -> api.ServerHoldBlobsResponse:
        return await self._call(server, api.SERVER_HOLD_BLOBS, request)

    def _spawn[Q](
        self,
        ask: Callable[[ServerRecord, Q], Awaitable[api.ServerHoldBlobsResponse]],
        server: ServerRecord,
        request: Q,
    ) -> asyncio.Task[Outcome]:
        async def outcome() -> Outcome:
            try:
                return Outcome(answer=await ask(server, request))
            except EncampError as error:
                return Outcome(error=error)

        return self._scope.spawn(outcome(), f"blobs for {server.name}")

    def _others_needed(self) -> int:
        config = self._log.core.config
        return config.quorum - (self._log.server_id in config.voters)

    async def _majority_of(self, tasks: Sequence[asyncio.Task[Outcome]], timeout_s: float) -> list[Outcome]:
        """The outcomes so far, as soon as enough of them are complete. The other tasks continue."""
        loop = asyncio.get_running_loop()
        until = loop.time() + timeout_s
        outcomes: list[Outcome] = []
        pending = set(tasks)
        while pending and sum(outcome.is_complete for outcome in outcomes) < self._others_needed():
            done, pending = await asyncio.wait(
                pending, timeout=until - loop.time(), return_when=asyncio.FIRST_COMPLETED
            )
            if not done:
                break
            outcomes += [task.result() for task in tasks if task in done]
        return outcomes


def copying(copied_bytes: int) -> Unavailable:
    """The same request will succeed later."""
    return Unavailable(
        "the servers are still copying the upload among themselves",
        reason="copying",
        copied_bytes=copied_bytes,
    )


def _reason(error: EncampError | None) -> str:
    return str(error.details.get("reason", "")) if error is not None else ""


def _summary(errors: Sequence[EncampError]) -> EncampError:
    """One error for several fetches that have failed."""
    for error in errors:
        if _reason(error) != "missing_blobs":
            return error
    digests = [digest for error in errors for digest in error.details["digests"]]
    return type(errors[0])(errors[0].message, reason="missing_blobs", digests=digests)
