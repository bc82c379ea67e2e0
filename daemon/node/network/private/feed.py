"""A node's conversation with the servers about the private network: it follows its map, and sends its reports."""

import asyncio
import logging
import random
from collections.abc import Callable

from daemon.aio.retry import backoff_s
from daemon.api.private_network import (
    NODE_REPORT_NETWORK,
    NODE_WATCH_NETWORK,
    NetworkReportRequest,
    NetworkWatchRequest,
    NetworkWatchResponse,
)
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError, InvalidInput
from daemon.model.networking.private_network import Directory, Roster
from daemon.node.identity import Identity
from daemon.node.network.private.core import Claims
from daemon.node.ports import ServerPort
from daemon.rpc.timeouts import NODE_WATCH_CALL_S, NODE_WATCH_S

log = logging.getLogger("encamp.node")

_RETRY_MAX_S = 5.0
_REPORT_S = 10.0
#: the pause before a report is repeated that has had no effect.
_REPEAT_S, _AFTER_FAILURE_S = 5.0, 0.5


class Feed:
    """Owned by the node's `PrivateNetwork`."""

    def __init__(self, node: Identity, server: ServerPort, state_index: Callable[[], int]) -> None:
        self._node = node
        self._server = server
        self._state_index = state_index
        self._answer = NetworkWatchResponse()
        self._sent: NetworkReportRequest | None = None
        self._repeat_s = 0.0
        #: why the servers do not take this node as a member.
        self.refusal = ""

    async def follow(self, on_map: Callable[[Roster, Directory], None]) -> None:
        """Runs for ever."""
        roster, directory = Roster(), Directory()
        failures, random_ = 0, random.Random()
        while True:
            request = NetworkWatchRequest(
                node_id=self._node.node_id,
                secret_id=self._node.secret_id,
                known_index=max(self._answer.index, self._state_index()),
                roster_version=self._answer.roster_version,
                directory_version=self._answer.directory_version,
                max_query_time_ns=int(NODE_WATCH_S * NS_PER_S),
            )
            try:
                answer = await self._server.call(NODE_WATCH_NETWORK, request, timeout_s=NODE_WATCH_CALL_S)
            except EncampError as error:
                # the node's other loops log that the servers are unreachable
                log.debug("cannot read the map of the private network: %s", error)
                failures += 1
                await asyncio.sleep(backoff_s(failures, first_s=0.1, max_s=_RETRY_MAX_S, random_=random_))
                continue
            failures = 0
            self._answer = answer
            roster = roster if answer.roster is None else answer.roster
            directory = directory if answer.directory is None else answer.directory
            on_map(roster, directory)

    async def report(self, public_key: str, endpoints: tuple[str, ...], claims: Claims) -> None:
        """Send it, unless that has just been done."""
        request = NetworkReportRequest(
            node_id=self._node.node_id,
            secret_id=self._node.secret_id,
            known_index=self._answer.index,
            public_key=public_key,
            endpoints=endpoints,
            slot=claims.slot,
            attachments=claims.attachments,
            sightings=claims.sightings,
        )
        now_s = asyncio.get_running_loop().time
        if request == self._sent and now_s() < self._repeat_s:
            return
        self._sent, self._repeat_s = request, now_s() + _REPEAT_S
        try:
            await self._server.call(NODE_REPORT_NETWORK, request, timeout_s=_REPORT_S)
            self.refusal = ""
        except (Conflict, InvalidInput) as error:
            # the next map wakes the caller
            if not error.details.get("is_overtaken"):
                self.refusal = error.message
        except EncampError as error:
            log.debug("cannot report on the private network: %s", error)
            self._repeat_s = now_s() + _AFTER_FAILURE_S
