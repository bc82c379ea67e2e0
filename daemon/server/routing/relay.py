"""Relay: reaches the leader through a third server when the link between two servers is down.

Nodes elsewhere connect to another server by themselves. Commands, and the node in this process, cannot do that. For
them, this server passes the request to another server, which answers as if it had received the request directly.
"""

import logging
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.api.operation import Operation
from daemon.consensus.log import Log
from daemon.model.errors import EncampError, Unavailable
from daemon.rpc.dispatch import Call, Dispatcher, handles
from daemon.rpc.timeouts import inner_s
from daemon.server.cluster.peers import Peers

log = logging.getLogger("encamp.cluster")

#: a server that can be reached answers within this time, or within a quarter of the caller's timeout.
PROBE_S = 2.0


class Relay:
    """Sends requests to the other servers, and answers those that they send in the same way."""

    def __init__(self, log_: Log, peers: Peers, dispatcher: Dispatcher) -> None:
        self._log = log_
        self._peers = peers
        self._dispatcher = dispatcher
        #: the server that was used last is asked first.
        self._last_used = ""

    async def ask(self, operation: Operation[Any, Any], body: bytes, timeout_s: float) -> bytes | None:
        """The answer from another server; None when none of them can reach a leader.

        Raises: what the leader raised.
        """
        request = api.RelayRequest(method=operation.name, body=body, timeout_s=inner_s(timeout_s))
        others = [server for server in self._log.state.servers() if server.id != self._log.server_id]
        for server in sorted(others, key=lambda server: server.id != self._last_used):
            try:
                connection = await self._peers.at(server.rpc_address)
                # a link may be broken in one direction only: then nothing refuses the connection, and nothing answers
                await connection.call(api.SERVER_STATUS, api.Query(), timeout_s=min(PROBE_S, timeout_s / 4))
            except EncampError:
                continue
            try:
                answer = await connection.call(api.SERVER_RELAY, request, timeout_s=timeout_s)
            except Unavailable as error:
                if not _cannot_relay(operation, error):
                    raise
                log.debug("server %s does not reach the leader for this one: %s", server.name, error)
            else:
                self._last_used = server.id
                return answer.body
        return None

    @handles(api.SERVER_RELAY)
    async def relay(self, request: api.RelayRequest, call: Call) -> api.RelayResponse:
        """Answer a request that another server has passed on."""
        asking = replace(call.caller, role=Role.LOCAL, is_relayed=True)
        body = await self._dispatcher.call(request.method, request.body, asking, request.timeout_s)
        return api.RelayResponse(body=body)


def _cannot_relay(operation: Operation[Any, Any], error: EncampError) -> bool:
    """True when that server cannot be reached, or has no leader either."""
    details = error.details
    is_lost = bool(details.get("lost")) and operation.may_retry(has_id=True)
    return is_lost or bool(details.get("no_leader") or details.get("unsent"))
