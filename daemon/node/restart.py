"""Tells the servers that the node's agent is stopping or starting, so that they do not take the node for dead.

Theory: both messages are heartbeats with a status, which need nothing but the node's identity. They have no write id,
because they must not count as the writes of a second agent.
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from daemon.aio.scope import Scope
from daemon.api.nodes import NODE_HEARTBEAT, STARTING, STOPPING, NodeHeartbeatRequest
from daemon.model.errors import EncampError
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import NODE_BEAT_CALL_S, NODE_STOP_CALL_S

log = logging.getLogger("encamp.node")

_INTERVAL_S = 1.0


@asynccontextmanager
async def starting(server: ServerPort, identity: Identity) -> AsyncIterator[None]:
    """Send heartbeats while the node starts, which may wait long for engines and plugins."""

    async def beat() -> None:
        while True:
            # a quick start needs none
            await asyncio.sleep(_INTERVAL_S)
            with suppress(EncampError):  # the ordinary heartbeats will report the cause
                await server.call(NODE_HEARTBEAT, _beat(identity, STARTING), timeout_s=NODE_BEAT_CALL_S)

    async with Scope("start") as scope:
        scope.spawn(beat(), "heartbeats")
        yield


async def announce_stop(server: ServerPort, identity: Identity) -> None:
    """Ask the servers to wait for the agent's return, because its tasks continue. Takes a limited time."""
    try:
        await server.call(NODE_HEARTBEAT, _beat(identity, STOPPING), timeout_s=NODE_STOP_CALL_S)
    except EncampError as error:
        log.warning(
            "the servers were not told that this agent stops, and may soon replace its tasks: %s", error
        )


def _beat(identity: Identity, status: str) -> NodeHeartbeatRequest:
    return NodeHeartbeatRequest(node_id=identity.node_id, secret_id=identity.secret_id, status=status)
