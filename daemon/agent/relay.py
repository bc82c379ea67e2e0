"""An agent without the server role: it forwards requests to its server, and lets that server judge tokens.

Theory: only a user of the agent's own socket can ask about the agent, and could leave the token out. So when no server
can judge the token, the request is answered: `encamp monitor` is needed most when the servers are unreachable.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from daemon.aio.scope import Scope
from daemon.api.access import RIGHTS, OwnNode, Role, refuse
from daemon.api.acl import ACL_CHECK, CheckRequest
from daemon.api.catalog import OPERATIONS
from daemon.model.errors import EncampError, PermissionDenied
from daemon.rpc.client import Client
from daemon.rpc.dispatch import Call, Dispatcher

#: interval at which the token of a stream is checked again.
POLL_S = 2.0


def relay_to(server: Client, dispatcher: Dispatcher) -> None:
    """Forward what only servers and other nodes can answer."""
    dispatcher.acl = RemoteAcl(server)
    for operation in OPERATIONS.values():
        if operation.served_by != "agent" and not isinstance(operation.needs, OwnNode):
            dispatcher.serve(operation, lambda request, call: call.forward(server, request))


class RemoteAcl:
    """Asks the server about the tokens of requests that this agent answers."""

    def __init__(self, server: Client) -> None:
        self._server = server

    def decides(self, request: Any, call: Call) -> bool:
        """Whether the request is for this agent and has a token."""
        return bool(request.token) and call.operation.served_by == "agent" and call.caller.role is Role.LOCAL

    async def identify(self, request: Any, call: Call) -> None:
        """Raises PermissionDenied, if the server says that the token may not call the operation."""
        call.rights, name = RIGHTS[call.caller.role], call.operation.name
        if not self._server.connected:
            return
        try:
            asked = CheckRequest(operation=name, token=request.token, allow_stale=True)
            answer = await self._server.call(ACL_CHECK, asked, timeout_s=POLL_S)
        except EncampError as error:
            # a server without ACLs refuses the node's key by its role
            if isinstance(error, PermissionDenied) and "role" not in error.details:
                raise PermissionDenied(error.message.replace(ACL_CHECK.name, name, 1)) from None
            return
        for verdict in answer.verdicts:
            if not verdict.allowed:
                refuse(name, f"it needs {verdict.needs}; {answer.caller} lacks that: {verdict.reason}")

    @asynccontextmanager
    async def supervising(self, request: Any, call: Call) -> AsyncIterator[None]:
        """Surrounds a handler, and ends it when the server refuses its token."""
        refusals: list[PermissionDenied] = []

        async def poll(limit: asyncio.Timeout) -> None:
            try:
                while True:
                    await asyncio.sleep(POLL_S)
                    await self.identify(request, call)
            except PermissionDenied as error:
                refusals.append(error)
                limit.reschedule(0)

        try:
            async with Scope("token of a stream") as scope, asyncio.timeout(None) as limit:
                scope.spawn(poll(limit), "poll")
                yield
        except TimeoutError as error:
            raise (refusals[0] if refusals else error) from None
