"""The tables that the servers search, sort and page for people, as in the terminal UI."""

import zlib
from contextlib import aclosing

import msgspec
from msgspec.structs import replace
from starlette.responses import Response

from daemon.api.views import VIEW_STREAM, ViewFrame, ViewSpec
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.http.streaming import JSON, Chunks, frames, streamed
from daemon.nomad_json.write import to_nomad

#: a server sends a frame every 5 s.
SILENCE_S = 60.0


@route(VIEW_STREAM)
async def view(exchange: Exchange) -> Response:
    """A page of a `table`, and `counts` by status; with `follow`, a line of JSON for each change. Only in encamp."""
    query, usual = exchange.query, ViewSpec()
    spec = ViewSpec(
        table=query.get("table", usual.table),
        namespace=query.get("namespace") or "default",
        job=query.get("job", ""),
        node=query.get("node", ""),
        search=query.get("search", ""),
        sort=query.get("sort", ""),
        reverse=exchange.flag("reverse"),
        start=exchange.number("start"),
        count=exchange.number("count") if "count" in query else usual.count,
    )
    lines = _lines(exchange, spec, follow=exchange.flag("follow"))
    if "gzip" in exchange.connection.headers.get("accept-encoding", ""):
        exchange.headers |= {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
        lines = _compressed(lines)
    return await streamed(lines, JSON)


async def _lines(exchange: Exchange, spec: ViewSpec, *, follow: bool) -> Chunks:
    wanted = set(filter(None, exchange.query.get("columns", "").split(",")))
    stream = exchange.stream(VIEW_STREAM, spec=spec, without_counts=not exchange.flag("counts"))
    async with aclosing(frames(stream, ViewFrame, SILENCE_S)) as pages:
        async for page in pages:
            yield _line(page, wanted)
            if not follow:
                return


def _line(frame: ViewFrame, wanted: set[str]) -> bytes:
    """`wanted`: the names of the columns; none means all."""
    kept = [at for at, name in enumerate(frame.columns) if not wanted or name in wanted]
    # cells are plain values, and converting 100,000 of them one by one would take long
    cells = {
        "Columns": [frame.columns[at] for at in kept],
        "Rows": [[row[at] for at in kept] for row in frame.rows],
    }
    return msgspec.json.encode(to_nomad(replace(frame, rows=())) | cells) + b"\n"


async def _compressed(lines: Chunks) -> Chunks:
    packer = zlib.compressobj(3, wbits=16 + zlib.MAX_WBITS)
    async with aclosing(lines):
        async for line in lines:
            yield packer.compress(line) + packer.flush(zlib.Z_SYNC_FLUSH)
    yield packer.flush()
