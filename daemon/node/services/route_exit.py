"""Asks the leader whether the ingress nodes are done with the last instance of a route."""

import asyncio
from contextlib import suppress

from daemon.api.ingress import NODE_AWAIT_RELEASE, AwaitReleaseRequest, AwaitReleaseResponse
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.networking.route import REQUEST_DRAIN_NS
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort

_CALL_S = 1.0


async def await_release(
    server: ServerPort, node: Identity, alloc_id: str, wait_s: float
) -> AwaitReleaseResponse:
    """What the ingress nodes say about a stopping allocation. No news take `wait_s`, also if no leader can say."""
    try:
        return await _ask(server, node, alloc_id, wait_s)
    except EncampError:
        await asyncio.sleep(wait_s)
        return AwaitReleaseResponse()


async def work_overtime(server: ServerPort, node: Identity, alloc_id: str) -> None:
    """Have a stopping allocation listed again, and return when its slow requests have ended or had their time."""
    # without a leader, the stop goes on as if they had
    with suppress(EncampError):
        await _ask(server, node, alloc_id, REQUEST_DRAIN_NS / NS_PER_S, wants_overtime=True)


async def _ask(
    server: ServerPort, node: Identity, alloc_id: str, wait_s: float, *, wants_overtime: bool = False
) -> AwaitReleaseResponse:
    request = AwaitReleaseRequest(
        node_id=node.node_id,
        secret_id=node.secret_id,
        alloc_id=alloc_id,
        wants_overtime=wants_overtime,
        max_query_time_ns=int(wait_s * NS_PER_S),
    )
    return await server.call(NODE_AWAIT_RELEASE, request, timeout_s=wait_s + _CALL_S)
