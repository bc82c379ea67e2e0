"""RemovalCheck: a server without a leader checks whether its cluster has continued without it, and says what to do.

Theory: the server may have been removed while it was away. Or the others were recovered without it, and their cluster
has a new id now. It can never come back as it is, and must not wait silently.

The same regular check reports a wrong clock (clock_check.py).
"""

from __future__ import annotations

import asyncio
import logging

from daemon.consensus.log import Log
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.model.server import REMOVED
from daemon.server.clock import Clock
from daemon.server.cluster.clock_check import ClockCheck
from daemon.server.cluster.peers import Peers
from daemon.state.commands.cluster import CalendarStep

log = logging.getLogger("encamp.cluster")

POLL_S = 3.0
_ADVICE = (
    "to bring this machine back, stop its agent, move its data_dir away, and start it again as a new server"
)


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
        while True:
            await asyncio.sleep(POLL_S)
            if words := self._clock_check.warning(self._clock.mono_s(), self._ahead_s()):
                log.warning("%s", words)
            before, self.verdict = self.verdict, await self._check()
            if self.verdict and self.verdict != before:
                log.error("%s", self.verdict)

    def _ahead_s(self) -> float | None:
        """How far this server's time of day is ahead of the leader's; None when there is nothing to compare it with."""
        state = self._log.state
        # a leader of an older version writes no entries while it is idle
        if self._log.is_leader or not self._log.is_current or state.feature_level < CalendarStep.since:
            return None
        return (self._clock.wall_ns() - state.calendar.day_ns(self._clock.now_ns())) / NS_PER_S

    async def _check(self) -> str:
        if not self._log.cluster_id or (self._log.leader and self._log.last_contact_s < POLL_S):
            return ""
        core = self._log.core
        if core.is_removed:
            return f"{REMOVED}: use another server; {_ADVICE}"
        for member in core.config.members.members:
            server = self._log.state.server(member.id)
            if member.id == core.server_id or server is None:
                continue
            try:
                answer = await self._peers.status(server.rpc_address)
            except EncampError as error:
                log.debug("server %s does not respond: %s", server.name, error)
                continue
            if answer.server.id == member.id and answer.cluster_id not in ("", self._log.cluster_id):
                return (
                    f"server {server.name or member.id} was recovered as cluster {answer.cluster_id}, without "
                    f"this server and its cluster {self._log.cluster_id}: {_ADVICE}"
                )
        return ""
