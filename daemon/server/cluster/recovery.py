"""Recovery: one server continues alone when the majority is lost for good.

Theory: only an operator can know that servers never come back. So this server only checks which others still answer and
which of them have more data, and refuses while there is a better way. Entries that others had acknowledged, and that
this server does not have, are lost. The cluster gets a new id, so that its old servers can never contradict it.
"""

import logging
from functools import partial

from msgspec.structs import replace

from daemon.aio.retry import retry
from daemon.aio.scope import run_all
from daemon.api import catalog as api
from daemon.consensus.log import Log
from daemon.model.errors import Conflict, EncampError
from daemon.model.server import ServerHealth, ServerRecord
from daemon.rpc.dispatch import Call, handles
from daemon.server.cluster.health import ALIVE, FAILED, server_health
from daemon.server.cluster.peers import Peers

log = logging.getLogger("encamp.cluster")

#: how often a server is asked: a slow one must not count as lost, because data that only it has would be lost.
ASKED_MAX = 3


class Recovery:
    """Serves Operator.Recover."""

    def __init__(self, log_: Log, peers: Peers, record: ServerRecord) -> None:
        """`record`: of this server."""
        self._log = log_
        self._peers = peers
        self._record = record

    @handles(api.OPERATOR_RECOVER)
    async def recover(self, request: api.RecoverRequest, call: Call) -> api.RecoverResponse:
        """Report what would be lost; if the request is confirmed, continue alone."""
        self._check_lost()
        servers = await self._survey()
        self._check_best(servers)
        was = self._log.cluster_id
        if request.confirmed:
            log.warning(
                "an operator is recovering the cluster with this server alone; the other servers of cluster %s "
                "are abandoned",
                was,
            )
            await self._log.membership.recover_alone(self._record)
        state = self._log.state
        return api.RecoverResponse(
            index=state.index,
            time_ns=state.calendar.day_ns(state.time_ns),
            cluster_id=self._log.cluster_id,
            replaces=was if request.confirmed else "",
            servers=servers,
        )

    def _check_lost(self) -> None:
        core = self._log.core
        if self._log.is_leader or (core.leader and core.silent_ticks < 2 * core.election_ticks):
            raise Conflict(
                f"server {core.leader} is the leader: the cluster has a quorum and needs no recovery; `encamp "
                "operator raft remove-peer` removes a server that is lost"
            )

    async def _survey(self) -> tuple[ServerHealth, ...]:
        """All members: which of them answer, and how far each one's log is."""
        found = {
            member.id: replace(server_health(member, self._log.state.server(member.id)), status=FAILED)
            for member in self._log.members()
        }

        async def ask(server: ServerHealth) -> None:
            try:
                if server.id == self._log.server_id:
                    found[server.id] = replace(server, status=ALIVE, last_index=self._log.state.index)
                    return
                answer = await retry(
                    f"the question to server {server.name or server.id}",
                    partial(self._peers.status, server.address),
                    on=(EncampError,),
                    attempts=ASKED_MAX,
                )
            except EncampError as error:
                log.info("server %s does not respond: %s", server.name or server.id, error)
                return
            if answer.server.id == server.id and answer.cluster_id == self._log.cluster_id:
                found[server.id] = replace(server, status=ALIVE, last_index=answer.index)

        await run_all("recovery", map(ask, found.values()))
        return tuple(found.values())

    def _check_best(self, servers: tuple[ServerHealth, ...]) -> None:
        voters = [server for server in servers if server.voter]
        alive = [server for server in voters if server.status == ALIVE]
        if len(alive) > len(voters) // 2:
            raise Conflict(
                f"{len(alive)} of the {len(voters)} servers respond, which is a majority: they elect a leader as "
                "soon as their raft ports reach each other; no recovery is needed"
            )
        best = max(servers, key=lambda server: (server.status == ALIVE, server.last_index))
        if best.last_index > self._log.state.index:
            raise Conflict(
                f"server {best.name or best.id} is alive and has a newer log (index {best.last_index}, here "
                f"{self._log.state.index}): run this command there, or stop that server first"
            )
