"""An agent without the server role: it forwards requests to its server, and lets that server judge tokens.

Theory: a user of the agent's own socket who asks about the agent could leave the token out. So when no server can
judge the token, that request is answered: `encamp monitor` is needed most when the servers are unreachable. An HTTP
request beyond the basic routes is never answered without a server's consent.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.api.access import MANAGER, Entry, OwnNode, Role, refuse
from daemon.api.acl import ACL_CHECK, CheckRequest
from daemon.api.base import Query
from daemon.api.catalog import OPERATIONS
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, PermissionDenied, Unavailable
from daemon.rpc.client import Client
from daemon.rpc.dispatch import Call, Dispatcher
from daemon.rpc.peer import CALLS_MAX

#: interval at which the token of a stream is checked again.
POLL_S = 2.0
#: HTTP requests that are forwarded at once; the node's own calls need the rest of its connection.
HTTP_CALLS_MAX = CALLS_MAX // 2
_RESENDS = 3


def relay_to(server: Client, dispatcher: Dispatcher, operator: Client | None = None) -> None:
    """Forward what only servers and other nodes can answer. `operator`: a connection with an operator's key."""
    relay = dispatcher.acl = Relay(server, operator or server)
    for operation in OPERATIONS.values():
        if operation.served_by != "agent" and not isinstance(operation.needs, OwnNode):
            dispatcher.serve(operation, relay.forward)


def _is_beyond_basic(call: Call) -> bool:
    return call.caller.role is Role.HTTP and call.caller.entry is not Entry.BASIC


class Relay:
    """Forwards requests, and asks the server about those that this agent answers."""

    def __init__(self, node: Client, operator: Client) -> None:
        self._node = node
        self._operator = operator
        self._http_calls = 0

    async def forward(self, request: Any, call: Call) -> Any:
        """The server's answer."""
        if call.caller.role is not Role.HTTP:
            return await call.forward(self._operator, request)
        if self._http_calls >= HTTP_CALLS_MAX:
            raise Unavailable(
                f"the agent of a node forwards at most {HTTP_CALLS_MAX} HTTP requests at once; ask a server",
                reason="too_many",
            )
        self._http_calls += 1
        try:
            return await self._forward_http(request, call)
        except Unavailable as error:
            has_id = call.operation.served_by == "server" and getattr(request, "write_id", None) is not None
            if call.operation.is_stream or not (
                error.details.get("lost") and call.operation.may_retry(has_id=has_id)
            ):
                raise
            return await self._resend(request, call, error)
        finally:
            self._http_calls -= 1

    async def _resend(self, request: Any, call: Call, lost: Unavailable) -> Any:
        """A node changes its server in an election, and HTTP clients cannot repeat a write safely."""
        if isinstance(request, Query) and request.min_query_index:
            # the whole wait again would exceed the caller's deadline
            request = replace(request, max_query_time_ns=NS_PER_S)
        for _ in range(_RESENDS):
            try:
                return await self._forward_http(request, call)
            except Unavailable as error:
                if not error.details.get("lost"):
                    break
        # a later error would hide that the first attempt may have taken effect
        raise lost

    async def _forward_http(self, request: Any, call: Call) -> Any:
        server = self._node if _is_beyond_basic(call) else self._operator
        return await call.forward(server, request, call.timeout_s)

    def decides(self, request: Any, call: Call) -> bool:
        """Whether the server decides, and not the caller's role."""
        is_local = call.caller.role is Role.LOCAL and call.operation.served_by == "agent"
        return _is_beyond_basic(call) or (is_local and bool(request.token))

    async def identify(self, request: Any, call: Call) -> None:
        """Raises PermissionDenied, if the server says that the caller may not ask this agent."""
        call.rights = MANAGER
        if call.operation.served_by != "agent":
            return
        asked = CheckRequest(operation=call.operation.name, token=request.token, allow_stale=True)
        if call.caller.role is Role.HTTP:
            await self._check(self._node, call.on_behalf(asked))
        elif self._operator.connected:
            try:
                await self._check(self._operator, asked)
            except EncampError as error:
                # a server without ACLs refuses the node's key by its role
                if isinstance(error, PermissionDenied) and "role" not in error.details:
                    raise

    @staticmethod
    async def _check(server: Client, asked: CheckRequest) -> None:
        name = asked.operation
        try:
            answer = await server.call(ACL_CHECK, asked, timeout_s=POLL_S)
        except PermissionDenied as error:
            raise PermissionDenied(error.message.replace(ACL_CHECK.name, name, 1), **error.details) from None
        for verdict in answer.verdicts:
            if not verdict.allowed:
                refuse(
                    name, f"it needs {verdict.needs}, which {answer.caller} does not have: {verdict.reason}"
                )

    def confirm(self, request: Any, call: Call) -> None:
        """The server does that for what it answers, and this agent's own answers do not wait."""

    def readable(self, answer: Any, call: Call) -> Any:
        """The answer as it is: the server has left out what it must."""
        return answer

    @asynccontextmanager
    async def supervising(self, request: Any, call: Call) -> AsyncIterator[None]:
        """Surrounds a handler, and ends it when the server refuses its token."""
        if call.operation.served_by != "agent":
            yield
            return
        refusals: list[EncampError] = []

        async def poll(limit: asyncio.Timeout) -> None:
            try:
                while True:
                    await asyncio.sleep(POLL_S)
                    await self.identify(request, call)
            except EncampError as error:
                refusals.append(error)
                limit.reschedule(0)

        try:
            async with Scope("token of a stream") as scope, asyncio.timeout(None) as limit:
                scope.spawn(poll(limit), "poll")
                yield
        except TimeoutError as error:
            raise (refusals[0] if refusals else error) from None
