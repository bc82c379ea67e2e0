"""Follows the servers' catalog with one blocking query, and defines what the API's process gets of it."""

import asyncio
import logging
import random
from collections.abc import AsyncIterator

import msgspec
from msgspec.structs import replace

from daemon.aio.retry import backoff_s
from daemon.api.consul import NODE_CATALOG, CatalogRequest, CatalogResponse
from daemon.model.errors import EncampError
from daemon.model.networking.consul import LocalAgent
from daemon.node.consul.clients import Containers
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import NODE_WATCH_CALL_S, NODE_WATCH_S

log = logging.getLogger("encamp.consul")

#: minimum interval of queries, so that a busy cluster sends its changes in batches.
_PAUSE_S = 0.2
_RETRY_MAX_S = 5.0


class ApiSetup(msgspec.Struct, frozen=True, kw_only=True):
    """The first message to the process."""

    agent: LocalAgent
    #: file descriptors of the sockets that listen.
    sockets: tuple[int, ...]
    containers: Containers


class Update(msgspec.Struct, frozen=True):
    """Each later message."""

    containers: Containers | None = None
    catalog: CatalogResponse | None = None


def framed(message: ApiSetup | Update) -> bytes:
    """A message after its length."""
    data = msgspec.msgpack.encode(message)
    return len(data).to_bytes(4) + data


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    """One message. Raises: EOFError."""
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


async def changes(
    identity: Identity, server: ServerPort, namespaces: tuple[str, ...]
) -> AsyncIterator[CatalogResponse]:
    """The whole catalog, and then its changes for ever. Retries while no server answers."""
    request = CatalogRequest(
        node_id=identity.node_id,
        secret_id=identity.secret_id,
        namespaces=namespaces,
        max_query_time_ns=int(NODE_WATCH_S * 1e9),
    )
    tries, random_ = 0, random.Random()
    while True:
        try:
            answer = await _all_pages(server, request)
        except EncampError as error:
            tries += 1
            if tries == 1:
                log.warning("Consul's API keeps its last data, because no server responds: %s", error)
            await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=random_))
            continue
        tries = 0
        if answer is not None:
            request = replace(_with_digests(request, answer), known_index=answer.index)
            if answer.has_news:
                yield answer
        await asyncio.sleep(_PAUSE_S)


def _with_digests(request: CatalogRequest, answer: CatalogResponse) -> CatalogRequest:
    return replace(request, members_digest=answer.members_digest, keys_digest=answer.keys_digest)


async def _all_pages(server: ServerPort, request: CatalogRequest) -> CatalogResponse | None:
    """One answer with the lowest index of its pages, so that the next query finds what changed between them.

    None: the pages do not fit together, because another server has answered.
    """
    page = answer = await server.call(NODE_CATALOG, request, timeout_s=NODE_WATCH_CALL_S)
    while page.next_token:
        request = replace(_with_digests(request, page), next_token=page.next_token, max_query_time_ns=0)
        page = await server.call(NODE_CATALOG, request, timeout_s=NODE_WATCH_CALL_S)
        if page.is_whole != answer.is_whole:
            return None
        answer = replace(
            answer, index=min(answer.index, page.index), services=answer.services + page.services
        )
    return answer
