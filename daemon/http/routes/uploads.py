"""Uploaded images and folders, and the results of batch jobs. Their data travels uncompressed, in pieces."""

from starlette.responses import Response

from daemon.aio.threads import in_thread
from daemon.api.batch import RESULT_READ
from daemon.api.uploads import UPLOAD_DELETE, UPLOAD_PUT, UPLOAD_SURVEY, UPLOAD_WRITE, Piece
from daemon.http.bodies import read_body
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.model.storage.upload import Blob
from daemon.rpc.pieces import READ_BYTES, WRITE_BYTES_MAX, pack, unpack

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


@route(RESULT_READ)
async def result(exchange: Exchange) -> Response:
    """Up to 1 MiB of an allocation's result, a tar archive, from `offset` on."""
    answer = await exchange.ask(RESULT_READ, **exchange.given())
    return Response(await in_thread(unpack, answer.data, READ_BYTES), media_type="application/octet-stream")
