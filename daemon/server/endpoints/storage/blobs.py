"""What nodes and other servers ask about uploads. A node gets only what its allocations need."""

from daemon.api import uploads as api
from daemon.api.base import Empty
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.storage.upload import Upload, short_id, uploads_of
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import own_alloc
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import namespace_of


class BlobEndpoints(Endpoints):
    """The handlers."""

    @handles(api.NODE_GET_UPLOAD)
    async def get_upload(self, request: api.NodeUploadRequest, call: Call) -> api.UploadResponse:
        """The manifest."""
        upload = await self._permitted(request)
        # the names of other jobs are none of this node's business
        content = Upload(
            namespace=upload.namespace,
            id=upload.id,
            kind=upload.kind,
            name=upload.name,
            variants=upload.variants,
            volumes=upload.volumes,
            parts=upload.parts,
        )
        return api.UploadResponse(index=self._context.state.index, upload=content)

    @handles(api.NODE_READ_BLOB)
    async def read_for_node(self, request: api.NodeBlobRequest, call: Call) -> api.BlobResponse:
        """One piece, from this server or another."""
        upload = await self._permitted(request)
        return await self._piece(upload, request.digest, request.offset, is_suspect=request.is_suspect)

    @handles(api.UPLOAD_READ)
    async def read_for_client(self, request: api.UploadReadRequest, call: Call) -> api.BlobResponse:
        """The same for a command that copies an image to another namespace or cluster."""
        upload = self._context.state.uploads.find(namespace_of(request.namespace), request.id)
        return await self._piece(upload, request.digest, request.offset, is_suspect=False)

    async def _piece(self, upload: Upload, digest: str, offset: int, *, is_suspect: bool) -> api.BlobResponse:
        blob = next((blob for blob in upload.blobs if blob.digest == digest), None)
        if blob is None:
            raise InvalidInput(f"upload {upload.label} has no blob {digest[:80]}")
        space = self._context.state.uploads.space(upload.namespace)
        asked = api.ServerReadBlobRequest(space=space, blob=blob, offset=offset, is_suspect=is_suspect)
        return api.BlobResponse(data=await self._blobs.service().read_anywhere(asked))

    async def _permitted(self, request: api.NodeUploadRequest) -> Upload:
        """Raises: PermissionDenied, also if the upload does not exist; Unavailable."""
        await self._context.catch_up(request.state_index)
        upload = self._upload_for(request)
        if upload is None and not self._context.is_leader():
            # an upload that is fetched ahead of an update may be newer than this server's state
            await self._context.index_signal.wait_past(self._context.state.index, 1.0)
            upload = self._upload_for(request)
        if upload is None:
            raise PermissionDenied(
                f"the job of allocation {request.alloc_id} has no upload {short_id(request.upload_id)}"
            )
        return upload

    def _upload_for(self, request: api.NodeUploadRequest) -> Upload | None:
        state = self._context.state
        alloc = own_alloc(state, request.node_id, request.secret_id, request.alloc_id)
        upload = state.uploads.get(alloc.namespace, request.upload_id)
        job = state.job(alloc.namespace, alloc.job_id)
        if upload is None or job is None:
            return None
        for job_id in dict.fromkeys((job.id, job.principal_id)):
            versions = state.job_versions(alloc.namespace, job_id)
            if job_id in upload.job_ids or any(upload.id in uploads_of(version) for version in versions):
                return upload
        return None

    @handles(api.SERVER_READ_BLOB)
    async def read_for_server(self, request: api.ServerReadBlobRequest, call: Call) -> api.BlobResponse:
        """One piece, or no data if this server lacks it."""
        return api.BlobResponse(data=await self._blobs.service().read_here(request))

    @handles(api.SERVER_WRITE_BLOBS)
    async def write(self, request: api.ServerWriteBlobsRequest, call: Call) -> Empty:
        """Store the pieces that the leader passes on."""
        await self._blobs.service().take(request.space, request.pieces)
        return Empty()

    @handles(api.SERVER_HOLD_BLOBS)
    async def hold(self, request: api.ServerHoldBlobsRequest, call: Call) -> api.ServerHoldBlobsResponse:
        """Keep the blobs of a manifest that the leader is about to write."""
        return await self._blobs.service().copies.hold(request.space, request.blobs)

    @handles(api.SERVER_BLOB_BACKLOG)
    async def backlog(self, request: api.ServerBacklogRequest, call: Call) -> api.ServerBacklogResponse:
        """What this server has yet to copy."""
        await self._context.catch_up(request.state_index)
        return await self._blobs.service().keeper.backlog()
