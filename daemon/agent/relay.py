"""Lets a node-only agent answer commands too: it relays requests for servers to its server."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from daemon.api.catalog import OPERATIONS
from daemon.api.operation import Operation
from daemon.rpc.client import Client
from daemon.rpc.dispatch import Caller, Dispatcher
from daemon.rpc.stream import Stream, splice
from daemon.rpc.timeouts import ANSWER_S


def relay_all(dispatcher: Dispatcher, client: Client) -> None:
    """Serve every method of servers and nodes by calling the server. Node-only methods are not served."""
    for method in OPERATIONS.values():
        if method.target == "agent" or method.node_only:
            continue
        if method.stream:
            dispatcher.serve_stream(method, _stream(client, method))
        else:
            dispatcher.serve(method, _unary(client, method))


def _unary(client: Client, method: Operation[Any, Any]) -> Callable[[Any, Caller], Awaitable[Any]]:
    async def handle(request: Any, caller: Caller) -> Any:
        return await client.call(method, request, timeout_s=ANSWER_S)

    return handle


def _stream(client: Client, method: Operation[Any, Any]) -> Callable[[Any, Stream, Caller], Awaitable[None]]:
    async def handle(request: Any, stream: Stream, caller: Caller) -> None:
        async with client.stream(method, request) as remote:
            await splice(stream, remote)

    return handle
