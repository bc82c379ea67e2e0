"""The search in the logs of a job."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from datetime import UTC, datetime
from functools import lru_cache

import msgspec
from starlette.responses import Response

from daemon.api.log_search import LOG_SEARCH, SEARCH_SILENCE_S, LogFrame
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.http.streaming import JSON, TEXT, Chunks, frames, streamed
from daemon.model.monitoring.log_lines import LineFilter, without_controls


@route(LOG_SEARCH, missing="job not found")
async def search(exchange: Exchange) -> Response:
    """A job's output that has `text`, searched on its nodes: lines of JSON, or `plain` text. Only in encamp."""
    query = exchange.query
    wanted = LineFilter(
        text=query.get("text", ""),
        invert=exchange.flag("invert"),
        since_ns=_time_ns(exchange, "since"),
        until_ns=_time_ns(exchange, "until"),
    )
    choice = {name: query.get(name, "") for name in ("group", "alloc_id", "task", "type")}
    stream = exchange.stream(
        LOG_SEARCH,
        job_id=exchange.path["job_id"],
        wanted=wanted,
        last=exchange.number("last"),
        follow=exchange.flag("follow"),
        **choice,
    )
    is_plain = exchange.flag("plain")
    return await streamed(
        _chunks(frames(stream, LogFrame, SEARCH_SILENCE_S), is_plain), TEXT if is_plain else JSON
    )


def _time_ns(exchange: Exchange, name: str) -> int:
    if not (text := exchange.query.get(name)):
        return 0
    try:
        moment = datetime.fromisoformat(text)
        time_s = moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
    except ValueError, OverflowError:
        raise HttpError(400, f"{name} must be a time such as 2026-01-31T14:00:00Z") from None
    return min(max(1, round(time_s * 1e6) * 1000), 2**62)


async def _chunks(found: AsyncGenerator[LogFrame], is_plain: bool) -> Chunks:
    async with aclosing(found):
        async for frame in found:
            yield _as_text(frame) if is_plain else msgspec.json.encode(frame.for_display()) + b"\n"


def _as_text(frame: LogFrame) -> bytes:
    parts = []
    for gap in frame.gaps:
        before = f" from before {_timestamp(gap.before_ns)}" if gap.before_ns else ""
        parts.append(f"Warning: gap: {gap.message}{before}\n".encode())
    for time_ns, alloc_id, task, _, data in frame.lines:
        parts += [f"{_timestamp(time_ns)} {alloc_id[:8]}/{task} ".encode(), data, b"\n"]
    return without_controls(b"".join(parts))


@lru_cache(2)
def _timestamp(time_ns: int) -> str:
    moment = datetime.fromtimestamp(time_ns // 1_000_000 / 1000, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
