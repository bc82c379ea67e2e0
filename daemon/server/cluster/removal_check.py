"""RemovalCheck: a server checks whether its cluster has continued without it, and says what to do.

Theory: the server may have been removed while it was away. Or the others were recovered without it, and their cluster
has a new id now. It can never come back as it is, and must not wait silently. After a recovery it is also fenced
until its next start, because a majority of the abandoned servers would otherwise run as a second cluster.

The same regular check reports a wrong clock (clock_check.py).
"""

import asyncio
import logging

from daemon.consensus.log import Log
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.server import REJOIN_ADVICE
from daemon.server.clock import Clock
from daemon.server.cluster.clock_check import ClockCheck
from daemon.server.cluster.peers import Peers

log = logging.getLogger("encamp.cluster")

POLL_S = 3.0
#: the first check comes before the first election.
_FIRST_CHECK_S = 0.2


class RemovalCheck:
    """One per server. `run` is its task."""

    def __init__(self, log_: Log, peers: Peers, clock: Clock) -> None:
        self._log = log_
        self._peers = peers
        self._clock = clock
        self._clock_check = ClockCheck()
        #: why this server will never find a leader, and what to do; "" while it may find one.
        self.verdict = ""

    async def run(self) -> None:
        """Check at regular intervals. Never returns."""
        await asyncio.sleep(_FIRST_CHECK_S)
        while True:
            if words := self._clock_check.warning(self._clock.mono_s(), self._ahead_s()):
                log.warning("%s", words)
            before, self.verdict = self.verdict, await self._check()
            if self.verdict and self.verdict != before:
                log.error("%s", self.verdict)
            await asyncio.sleep(POLL_S)

    def _ahead_s(self) -> float | None:
        """How far this server's time of day is ahead of the leader's; None when there is nothing to compare it with."""
        state = self._log.state
        if self._log.is_leader or not self._log.is_current:
            return None
        return (self._clock.wall_ns() - state.calendar.day_ns(self._clock.now_ns())) / NS_PER_S

    async def _check(self) -> str:
        engine = self._log.membership.engine
        if engine is None or not self._log.cluster_id:
            return ""
        if engine.is_fenced:
            return self.verdict
        has_leader = self._log.leader and self._log.last_contact_s < POLL_S
        if has_leader and not self._log.is_leader:
            return ""
        if engine.core.is_removed and not has_leader:
            return f"this server was removed from its cluster: use another server; {REJOIN_ADVICE}"
        cluster_id = self._log.cluster_id
        for server_id in self._ids_to_ask():
            if verdict := await self._ask_if_recovered(server_id, cluster_id):
                engine.is_fenced = True
                return verdict
        return ""

    def _ids_to_ask(self) -> list[str]:
        """A leader asks the voters that are silent, and a server without a leader all others."""
        others = [member for member in self._log.members() if member.id != self._log.server_id]
        if self._log.is_leader:
            others = [
                member for member in others if member.is_voter and (member.last_contact_s or 0) >= POLL_S
            ]
        return [member.id for member in others]

    async def _ask_if_recovered(self, server_id: str, cluster_id: str) -> str:
        """The verdict if that server has left the cluster `cluster_id` by a recovery, or else ""."""
        server = self._log.state.server(server_id)
        if server is None:
            return ""
        try:
            answer = await self._peers.status(server.rpc_address)
        except EncampError as error:
            log.debug("server %s does not respond: %s", server.name, error)
            return ""
        if answer.server.id != server_id or answer.cluster_id in ("", cluster_id):
            return ""
        return (
            f"server {server.name or server_id} was recovered as cluster {answer.cluster_id}, without "
            f"this server and its cluster {cluster_id}: {REJOIN_ADVICE}. If that recovery was a mistake, stop that "
            "server, and restart this one"
        )
