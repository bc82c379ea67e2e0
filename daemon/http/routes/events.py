"""The event stream.

Theory: a stream outlasts the server that it was opened to. This process subscribes again where it left off, and sends
heartbeats meanwhile. If the client has lost the right to the stream, or would miss events, a last line says so.
"""

import asyncio
from contextlib import aclosing

import msgspec
from starlette.responses import Response

from daemon.api.events import EVENT_SUBSCRIBE, PAYLOADS, EventBatch
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.http.streaming import HEARTBEAT, JSON, Chunks, frames, streamed
from daemon.model.errors import (
    Conflict,
    EncampError,
    InvalidInput,
    PermissionDenied,
)
from daemon.nomad_json.events import batch_json

#: a server sends a frame at least every 10 s.
SILENCE_S = 25.0
AGAIN_S = 0.5


@route(EVENT_SUBSCRIBE)
async def events(exchange: Exchange) -> Response:
    """A line of JSON for each change of the objects in `topic`, from `index` on."""
    topics = tuple(exchange.query.getlist("topic"))
    for topic in topics:
        name, _, key = topic.partition(":")
        if ":" in key:
            raise HttpError(
                400, f"Invalid topic query: Invalid key value pair for topic, topic: {topic[:200]}"
            )
        if name != "*" and name not in PAYLOADS:
            exchange.warnings.append(f"the topic {name[:64]} has no events; there are: {', '.join(PAYLOADS)}")
    return await streamed(_Subscription(exchange, topics).lines(), JSON)


class _Subscription:
    def __init__(self, exchange: Exchange, topics: tuple[str, ...]) -> None:
        self._exchange = exchange
        self._topics = topics
        self._index = exchange.number("index")
        self._has_begun = False

    async def lines(self) -> Chunks:
        while True:
            try:
                stream = self._exchange.stream(
                    EVENT_SUBSCRIBE, topics=self._topics, index=self._index, is_resumed=self._has_begun
                )
                async with aclosing(frames(stream, EventBatch, SILENCE_S)) as batches:
                    async for batch in batches:
                        yield self._line(batch)
            except EncampError as error:
                if not self._has_begun:
                    raise
                if isinstance(error, PermissionDenied | Conflict | InvalidInput):
                    # Nomad's clients take a line without events for a heartbeat
                    yield msgspec.json.encode({"Error": error.message}) + b"\n"
                    return
                yield HEARTBEAT
            await asyncio.sleep(AGAIN_S)

    def _line(self, batch: EventBatch) -> bytes:
        if not (self._has_begun or batch.events) and 0 < self._index < batch.next_index:
            self._exchange.warnings.append(
                f"the events before index {batch.next_index} are no longer kept: read the state again"
            )
        self._index, self._has_begun = batch.next_index, True
        return msgspec.json.encode(batch_json(batch)) + b"\n"
