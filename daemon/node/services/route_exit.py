"""Asks the leader whether the ingress nodes are done with the last instance of a route."""

import asyncio

from daemon.api.ingress import NODE_AWAIT_RELEASE, AwaitReleaseRequest
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort

_CALL_S = 1.0


async def is_released(server: ServerPort, node: Identity, alloc_id: str, wait_s: float) -> bool:
    """Whether the allocation may get its stop signal now. A no takes `wait_s`, also if no leader can say."""
    request = AwaitReleaseRequest(
        node_id=node.node_id,
        secret_id=node.secret_id,
        alloc_id=alloc_id,
        max_query_time_ns=int(wait_s * NS_PER_S),
    )
    try:
        answer = await server.call(NODE_AWAIT_RELEASE, request, timeout_s=wait_s + _CALL_S)
    except EncampError:
        await asyncio.sleep(wait_s)
        return False
    return answer.is_released
