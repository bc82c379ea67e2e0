"""Service discovery."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator, Sequence
from typing import Any

from msgspec.structs import replace
from starlette.responses import Response, StreamingResponse

from daemon.api.agent import EVENT_STREAM
from daemon.api.base import Query
from daemon.api.services import SERVICE_GET, SERVICE_LIST
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.model.errors import EncampError, InvalidInput, PermissionDenied
from daemon.model.service import ServiceInstance

_CONTAINS = re.compile(r'\s*Tags\s+(not\s+)?contains\s+"((?:[^"\\]|\\.)*)"\s*\Z')
_IN = re.compile(r'\s*"((?:[^"\\]|\\.)*)"\s+(not\s+)?in\s+Tags\s*\Z')


@route(SERVICE_LIST)
async def services(exchange: Exchange) -> list[dict[str, Any]]:
    """The names and tags of the services, by namespace."""
    if exchange.query.get("filter"):
        raise InvalidInput("the list of services has no filter; /v1/service/NAME has one for tags")
    found: dict[str, list[dict[str, Any]]] = {}
    for stub in (await exchange.ask(SERVICE_LIST)).services:
        found.setdefault(stub.namespace, []).append({"ServiceName": stub.service_name, "Tags": stub.tags})
    return [{"Namespace": namespace, "Services": each} for namespace, each in found.items()]


@route(SERVICE_GET)
async def service(exchange: Exchange) -> Sequence[ServiceInstance]:
    """The instances of a service that work; with `all`, also those whose checks fail."""
    answer = await exchange.ask(SERVICE_GET, **exchange.given() | {"passing": "all" not in exchange.query})
    return matching(answer.instances, exchange.query.get("filter", ""))


@route(EVENT_STREAM)
async def events(exchange: Exchange) -> Response:
    """A line whenever services have changed, so that proxies ask again."""
    if set(exchange.query.getlist("topic")) not in ({"Service"}, {"Service:*"}):
        raise InvalidInput("over HTTP, only the events of all services are available: use topic=Service")
    query = exchange.request(SERVICE_LIST, per_page=1, min_query_index=0)
    first = await exchange.call(SERVICE_LIST, query)
    query = replace(query, min_query_index=first.index, max_query_time_ns=10**10)
    return StreamingResponse(_changes(exchange, query), media_type="application/json")


async def _changes(exchange: Exchange, query: Query) -> AsyncIterator[bytes]:
    yield service_event(query.min_query_index, query.namespace)
    while True:
        try:
            index = (await exchange.client.call(SERVICE_LIST, query, timeout_s=20)).index
        except PermissionDenied:
            return
        except EncampError:
            index = query.min_query_index
        yield service_event(index, query.namespace) if index != query.min_query_index else b"{}\n"
        query = replace(query, min_query_index=index)
        await asyncio.sleep(0.2)


def service_event(index: int, namespace: str) -> bytes:
    """A line of GET /v1/event/stream, which says only that services have changed."""
    event = {
        "Topic": "Service",
        "Type": "ServicesChanged",
        "Namespace": namespace,
        "Index": index,
        "Payload": {},
    }
    return json.dumps({"Index": index, "Events": [event]}).encode() + b"\n"


def matching(rows: Sequence[ServiceInstance], text: str) -> Sequence[ServiceInstance]:
    """The instances that fit a filter expression. Raises: InvalidInput, unless it is about tags."""
    if not text:
        return rows
    found = _CONTAINS.match(text)
    if found is not None:
        negated, tag = found[1], found[2]
    elif (found := _IN.match(text)) is not None:
        tag, negated = found[1], found[2]
    else:
        raise InvalidInput(
            f"the filter {text!r} is not supported; use a filter such as 'Tags contains \"a\"'"
        )
    tag = re.sub(r"\\(.)", r"\1", tag)
    return [row for row in rows if (tag in row.tags) != bool(negated)]
