"""Uploaded images and folders, and the results of batch jobs. Their data travels uncompressed, in pieces."""

from contextlib import suppress

from starlette.responses import Response

from daemon.aio.threads import in_thread
from daemon.api.batch import RESULT_READ
from daemon.api.uploads import UPLOAD_DELETE, UPLOAD_PUT, UPLOAD_SURVEY, UPLOAD_WRITE, Piece
from daemon.http.bodies import read_body
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.model.base import Wire
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.storage.upload import Blob
from daemon.rpc.pieces import PIECES_MAX, READ_BYTES, WRITE_BYTES_MAX, pack, unpack

_SMALL_RESULT_BYTES = 64 << 10


class _WholeBlob(Wire, frozen=True, kw_only=True):
    digest: str
    data: bytes = b""

    def piece(self) -> Piece:
        return Piece(blob=Blob(digest=self.digest, size=len(self.data)), data=pack(self.data))


serve(UPLOAD_DELETE, summary="Delete an upload that is not in use, by its name or id.", answer=None)
serve(UPLOAD_SURVEY, summary="The sizes of those `Blobs` that the namespace has already.")
serve(
    UPLOAD_PUT,
    summary="Store an upload whose blobs were sent. The `Parts` of the `Kind` folder are a tar archive.",
    body="upload",
    answer="upload",
)


@route(UPLOAD_WRITE, is_raw=True)
async def write(exchange: Exchange) -> dict[str, int]:
    """Store up to 2 MiB of the blob with `digest` and `size`, from `offset` on. The next piece begins at `Offset`."""
    blob = Blob(digest=exchange.query.get("digest", ""), size=exchange.number("size"))
    data = await in_thread(pack, await read_body(exchange, WRITE_BYTES_MAX))
    piece = Piece(blob=blob, offset=exchange.number("offset"), data=data)
    (offset,) = (await exchange.ask(UPLOAD_WRITE, pieces=(piece,))).offsets
    return {"Offset": offset}


@route(UPLOAD_WRITE, "PUT /v1/encamp/blobs/small")
async def write_small(exchange: Exchange) -> None:
    """Store up to 64 `Blobs`, each with its `Digest` and all of its `Data`, of 2 MiB together."""
    blobs = exchange.member("Blobs", tuple[_WholeBlob, ...]) or ()
    if len(blobs) > PIECES_MAX:
        raise InvalidInput(f"a request may have at most {PIECES_MAX} blobs")
    await exchange.ask(UPLOAD_WRITE, pieces=await in_thread(tuple, map(_WholeBlob.piece, blobs)))


@route(RESULT_READ, "GET /v1/encamp/results")
async def small_results(exchange: Exchange) -> dict[str, bytes]:
    """The results of up to 64 `allocations`, by their ids. Those that are missing or over 64 KiB are left out."""
    alloc_ids = [*filter(None, exchange.query.get("allocations", "").split(","))]
    if not 0 < len(alloc_ids) <= PIECES_MAX:
        raise InvalidInput(f"`allocations` must have 1 to {PIECES_MAX} ids, with commas between them")
    results = {}
    for alloc_id in alloc_ids:
        with suppress(NotFound, InvalidInput):
            answer = await exchange.ask(RESULT_READ, id=alloc_id)
            results[alloc_id] = unpack(answer.data, _SMALL_RESULT_BYTES)
    return results


@route(RESULT_READ)
async def result(exchange: Exchange) -> Response:
    """Up to 1 MiB of an allocation's result, a tar archive, from `offset` on."""
    answer = await exchange.ask(RESULT_READ, **exchange.given())
    return Response(await in_thread(unpack, answer.data, READ_BYTES), media_type="application/octet-stream")
