"""The handlers with which servers list and read a node's archived logs."""

from pathlib import Path

from daemon.api import catalog as api
from daemon.model.errors import NotFound
from daemon.node.logs.retention import LogRetention
from daemon.node.serve.logs import LogReader, stream_logs
from daemon.rpc.dispatch import Call, handles

_PAGE = 1000


class ArchiveEndpoints:
    """A server has checked that the caller may read the logs of a request's `owner`."""

    def __init__(self, retention: LogRetention) -> None:
        self._retention = retention
        self._archive = retention.archive

    @handles(api.NODE_ARCHIVE_LIST)
    async def list_logs(self, request: api.NodeArchiveListRequest, call: Call) -> api.ArchiveListResponse:
        """ClientLogArchive.List."""
        if not self._archive.budget_bytes:
            return api.ArchiveListResponse(problem="the node has client.log_archive_mb = 0")
        await self._retention.archive_ended()
        found = [
            logs
            for logs in filter(request.owner.includes, self._archive.all())
            if request.job_id in (logs.job_id, logs.top_job_id)
            and logs.ended_ns >= request.since_ns
            and logs.alloc_id >= request.next_token
        ]
        found.sort(key=lambda logs: logs.alloc_id)
        gap = self._archive.gaps.get(request.owner.key)
        return api.ArchiveListResponse(
            logs=tuple(found[:_PAGE]),
            next_token=found[_PAGE].alloc_id if len(found) > _PAGE else "",
            deleted_until_ns=gap.ended_ns if gap and gap.create_index >= request.owner.first_index else 0,
        )

    @handles(api.NODE_ARCHIVE_READ)
    async def read(self, request: api.NodeArchiveReadRequest, call: Call) -> None:
        """ClientLogArchive.Read. Raises: NotFound."""
        await self._retention.archive_ended()
        logs = self._archive.get(request.log.id)
        if logs is None or not request.owner.includes(logs):
            raise NotFound(
                f"this node has no logs of allocation {request.log.id[:36]!r} of that job (any more)"
            )
        await self._send(request.log, call)

    async def send_if_archived(self, request: api.LogsRequest, call: Call) -> bool:
        """For an allocation that the servers still know, but whose directory is gone."""
        await self._retention.archive_ended()
        if self._archive.get(request.id) is None:
            return False
        await self._send(request, call)
        return True

    async def root_of(self, alloc_id: str) -> Path | None:
        """The archive's directory, if it has a folder for this allocation."""
        await self._retention.archive_ended()
        return None if self._archive.get(alloc_id) is None else self._archive.root

    def require_kept(self, alloc_id: str) -> None:
        """Raises: NotFound."""
        if alloc_id in self._retention.evicted:
            raise NotFound(f"the logs of allocation {alloc_id[:8]} were deleted; raise client.log_archive_mb")

    async def _send(self, request: api.LogsRequest, call: Call) -> None:
        reader = LogReader(self._archive.root, request.task, request.type, folder=request.id)
        await stream_logs(reader, call.stream, request, ended=lambda: True)
