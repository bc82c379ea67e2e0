"""Upload.*: what clients do with uploads."""

from msgspec.structs import replace

from daemon.api import uploads as api
from daemon.api.base import Empty, IdQuery, IdWrite, Query
from daemon.model.storage.upload import GRACE_NS, Upload, check_upload, content_id
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import blocking, check_namespace, listed, namespace_of, page
from daemon.server.uploads.limits import require_entries
from daemon.state.commands import UploadDelete, UploadPut


class UploadEndpoints(Endpoints):
    """The handlers."""

    @handles(api.UPLOAD_SURVEY)
    async def survey(self, request: api.UploadSurveyRequest, call: Call) -> api.UploadSurveyResponse:
        """Which of these blobs the namespace has. It fails if the others would not fit."""
        present = await self._blobs.service().survey(namespace_of(request.namespace), request.blobs)
        return api.UploadSurveyResponse(index=self._context.state.index, present=present)

    @handles(api.UPLOAD_WRITE)
    async def write(self, request: api.UploadWriteRequest, call: Call) -> api.UploadWriteResponse:
        """Store pieces of blobs."""
        offsets = await self._blobs.service().write(namespace_of(request.namespace), request.pieces)
        return api.UploadWriteResponse(index=self._context.state.index, offsets=tuple(offsets))

    @handles(api.UPLOAD_PUT)
    async def put(self, request: api.UploadPutRequest, call: Call) -> api.UploadResponse:
        """Store a manifest, as soon as a majority of the servers has its blobs."""
        context = self._context
        given = request.upload
        check_upload(given)
        upload = Upload(
            namespace=namespace_of(request.namespace),
            id=content_id(given),
            kind=given.kind,
            name=given.name,
            job_id=given.job_id,
            variants=given.variants,
            volumes=given.volumes,
            parts=given.parts,
        )
        space = context.state.uploads.space(upload.namespace)
        require_entries(context.state.uploads.of(upload.namespace), upload)
        await self._blobs.service().secure(space, upload)
        changes = await context.propose(UploadPut(time_ns=context.clock.now_ns(), upload=upload, space=space))
        return api.UploadResponse(
            index=changes.index, upload=context.state.uploads.get(*upload.key) or upload
        )

    @handles(api.UPLOAD_GET)
    @blocks_on("uploads")
    def get(self, request: IdQuery, call: Call) -> api.UploadResponse:
        """One upload, by its id or a name."""
        state = self._context.state
        upload = state.uploads.find(namespace_of(request.namespace), request.id)
        return api.UploadResponse(index=state.table_index("uploads"), upload=upload)

    @handles(api.UPLOAD_DELETE)
    async def delete(self, request: IdWrite, call: Call) -> Empty:
        """Remove an upload that is not in use."""
        context = self._context
        upload = context.state.uploads.find(namespace_of(request.namespace), request.id)
        command = UploadDelete(time_ns=context.clock.now_ns(), namespace=upload.namespace, id=upload.id)
        return await self._commit(command)

    @handles(api.UPLOAD_LIST)
    async def list_uploads(self, request: Query, call: Call) -> api.UploadListResponse:
        """The uploaded images and folders, and how much of their limit the namespaces use."""
        state = self._context.state
        check_namespace(state, request, call)
        is_listed = listed(request, call)

        def read() -> api.UploadListResponse:
            uploads = [upload for upload in state.uploads.all() if is_listed(upload.namespace)]
            taken, token = page(self._stubs(uploads), lambda stub: f"{stub.namespace}\0{stub.id}", request)
            namespaces = {upload.namespace for upload in uploads} | {namespace_of(request.namespace)}
            return api.UploadListResponse(
                index=max(1, state.table_index("uploads")),
                next_token=token,
                uploads=tuple(taken),
                usage=tuple(map(self._usage, sorted(namespaces - {"*"}))),
            )

        return await blocking(self._context, request, read, "uploads")

    def _usage(self, namespace: str) -> api.UploadUsage:
        usage = self._blobs.service().usage(namespace)
        return api.UploadUsage(
            namespace=namespace,
            used_bytes=usage.used_bytes,
            unfinished_bytes=usage.unfinished_bytes,
            limit_bytes=usage.limit_bytes,
        )

    def _stubs(self, uploads: list[Upload]) -> list[api.UploadStub]:
        state = self._context.state
        keeper = self._blobs.service().keeper
        lost = keeper.lost()
        users = state.uploads.users()
        newest: dict[tuple[str, str], int] = {}
        for upload in uploads:
            for name, index in upload.names.items():
                newest[upload.namespace, name] = max(index, newest.get((upload.namespace, name), 0))
        stubs = []
        for upload in uploads:
            names = [name for name, index in upload.names.items() if newest[upload.namespace, name] == index]
            stub = api.UploadStub(
                namespace=upload.namespace,
                id=upload.id,
                kind=upload.kind.value,
                names=tuple(reversed(names or list(upload.names)[-1:])),
                is_superseded=bool(upload.names) and not names,
                architectures=tuple(variant.arch for variant in upload.variants),
                size_bytes=upload.size,
                jobs=tuple(sorted(users.get(upload.key, ()))),
                is_kept_by_snapshot=bool(state.uploads.keeping_snapshots(upload)),
                is_incomplete=not lost.isdisjoint(keeper.blobs_of(upload)),
                upload_time_ns=state.calendar.day_ns(upload.modify_time_ns),
            )
            if not stub.jobs and not stub.is_kept_by_snapshot:
                unused_since_ns = upload.unused_since_ns or self._context.clock.now_ns()
                stub = replace(stub, expire_time_ns=state.calendar.day_ns(unused_since_ns) + GRACE_NS)
            stubs.append(stub)
        return stubs
