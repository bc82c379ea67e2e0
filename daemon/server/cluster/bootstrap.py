"""Bootstrap: a new server joins its cluster or founds it with others; every server announces its addresses."""

import asyncio
import logging
import random
from collections.abc import Callable

from msgspec.structs import replace

from daemon.aio.retry import backoff_s
from daemon.aio.scope import run_all
from daemon.api import catalog as api
from daemon.consensus.bootstrap import InitialLog
from daemon.consensus.log import Log
from daemon.consensus.port import Entry, HardState
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, PermissionDenied
from daemon.model.server import ServerRecord
from daemon.server.cluster.bootstrap_rules import Begin, Found, Join, Wait, next_step
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.cluster.peers import Peers
from daemon.server.config import ClusterConfig

log = logging.getLogger("encamp.cluster")

_POLL_S = 0.5
_CALL_S = 2.0
_REGISTER_S = 10.0
#: a promise to a founder ends after this long, unless the founder asks again.
_PLEDGE_S = 10.0
_RETRY_MAX_S = 10.0


class Bootstrap:
    """Owned by the server. `run` ends when the server is a member and its cluster knows its addresses."""

    def __init__(
        self,
        log_: Log,
        peers: Peers,
        config: ClusterConfig,
        record: ServerRecord,
        on_known: Callable[[], None],
        region: str = "",
        pool: GossipPool | None = None,
        wan: GossipPool | None = None,
    ) -> None:
        """`on_known`: called when `known` has grown. `pool`: finds servers that `retry_join` does not name. `wan`: the
        pool of all regions."""
        self._log = log_
        self._peers = peers
        self._config = config
        self._record = record
        self._on_known = on_known
        self._region = region
        self._pool = pool
        self._wan = wan
        self._pledged_to = ""
        self._pledged_until_s = 0.0
        self._random = random.Random(record.id)
        #: all servers that this one has heard of, also before there is a state that contains them.
        self.known: dict[str, ServerRecord] = {}
        #: why there is no cluster yet; "" when there is.
        self.waits_for = ""

    @property
    def retry_join(self) -> tuple[str, ...]:
        """RPC addresses of the configured servers."""
        return self._config.retry_join

    def use_retry_join(self, addresses: tuple[str, ...]) -> None:
        """Use another list of servers to join."""
        self._config = replace(self._config, retry_join=addresses)

    def status(self) -> api.ServerStatusResponse:
        """What this server reports about itself."""
        cluster_id = self._log.cluster_id
        # without a cluster id, the entries are not on disk yet
        initial = self._log.membership.initial if cluster_id else None
        return api.ServerStatusResponse(
            index=self._log.state.index,
            server=self._record,
            cluster_id=cluster_id,
            bootstrap_expect=self._config.bootstrap_expect,
            founders=initial.server_ids if initial else (),
            beginning=encode((initial.entries, initial.hard_state)) if initial else b"",
            gossip_address=self._pool.address if self._pool is not None else "",
            gossip_wan_address=self._wan.address if self._wan is not None else "",
            region=self._region,
        )

    def pledge(self, founder: str) -> api.PledgeResponse:
        """Promise to follow this founder and no other, for a limited time."""
        now = asyncio.get_running_loop().time()
        if self._log.cluster_id:
            return api.PledgeResponse(promised_to=self._log.cluster_id)
        if self._pledged_to not in ("", founder) and now < self._pledged_until_s:
            return api.PledgeResponse(promised_to=self._pledged_to)
        self._pledged_to, self._pledged_until_s = founder, now + _PLEDGE_S
        return api.PledgeResponse(granted=True, promised_to=founder)

    async def run(self) -> None:
        """Become a member, then announce this server's addresses until the cluster knows them."""
        while not self._log.cluster_id:
            await self._step()
            if not self._log.cluster_id:
                await asyncio.sleep(_POLL_S * (0.5 + self._random.random()))
        self.waits_for = ""
        log.info("server %s is of cluster %s", self._record.id, self._log.cluster_id)
        await self._announce()
        # The snapshot may have had the present record, although a later entry replaces it: a server can return to an
        # earlier address or version.
        while not self._log.has_replayed:
            await asyncio.sleep(_POLL_S)
            await self._announce()

    async def _step(self) -> None:
        answers = await self._ask_all()
        step = next_step(self.status(), answers)
        if isinstance(step, Wait):
            if step.reason != self.waits_for:
                log.info("no cluster yet: %s", step.reason)
            self.waits_for = step.reason
        elif isinstance(step, Join):
            await self._log.membership.join(step.cluster_id)
        elif isinstance(step, Begin):
            entries, hard_state = decode(step.beginning, tuple[tuple[Entry, ...], HardState])
            await self._log.membership.start_with(InitialLog(step.cluster_id, entries, hard_state))
        else:
            await self._found(step)

    async def _others(self) -> tuple[str, ...]:
        """RPC addresses of all servers that are configured, or that are in the pool now."""
        configured = await self._peers.resolve(self._config.retry_join)
        found = self._pool.addresses() if self._pool is not None else ()
        return tuple(dict.fromkeys((*configured, *found)))

    async def _ask_all(self) -> dict[str, api.ServerStatusResponse | None]:
        """Ask all other servers for their status, at the same time."""
        answers: dict[str, api.ServerStatusResponse | None] = dict.fromkeys(await self._others())

        async def ask(address: str) -> None:
            try:
                answers[address] = status = await self._peers.status(address)
                self._note(status.server)
            except EncampError as error:
                log.debug("server %s does not respond: %s", address, error)

        await run_all("bootstrap", map(ask, answers))
        return answers

    async def _found(self, step: Found) -> None:
        if not self.pledge(self._record.id).granted:
            self.waits_for = f"promised to follow server {self._pledged_to}"
            return
        for address, other in step.others.items():
            try:
                connection = await self._peers.at(address)
                answer = await connection.call(
                    api.SERVER_PLEDGE, api.PledgeRequest(founder=self._record.id), timeout_s=_CALL_S
                )
            except EncampError as error:
                self.waits_for = f"server {other.server.name} has not promised to follow: {error}"
                return
            if not answer.granted:
                self.waits_for = f"server {other.server.name} follows {answer.promised_to}"
                return
        servers = (self._record, *(other.server for other in step.others.values()))
        await self._log.membership.bootstrap(servers)

    async def _announce(self) -> None:
        """Register this server until the cluster has its record and it is a member."""
        tries = 0
        while not self._is_known():
            for address in await self._addresses():
                if await self._register_at(address):
                    break
            tries += 1
            await asyncio.sleep(backoff_s(tries, first_s=0.2, max_s=_RETRY_MAX_S, random_=self._random))

    async def _register_at(self, address: str) -> bool:
        """True when the server at that address has stored the record."""
        request = api.ServerRegisterRequest(
            server=self._record,
            cluster_id=self._log.cluster_id,
            # a server with a log was a member before; if it is none now, it was removed
            is_new=self._log.core.last_index == 0,
        )
        try:
            connection = await self._peers.at(address)
            answer = await connection.call(api.SERVER_REGISTER, request, timeout_s=_REGISTER_S)
        except PermissionDenied as error:
            log.error("the cluster refuses this server: %s", error)
            return False
        except EncampError as error:
            log.debug("%s does not register this server: %s", address, error)
            return False
        self._note(*answer.servers)
        return True

    def _note(self, *servers: ServerRecord) -> None:
        self.known.update((server.id, server) for server in servers)
        self._on_known()

    def _is_known(self) -> bool:
        known = self._log.state.server(self._record.id)
        return self._record.id in self._log.core.config.ids and self._record.says_same(known)

    async def _addresses(self) -> list[str]:
        """Where to register: at this server itself when it leads, else at the leader; then at all others known."""
        leader = self._log.state.server(self._log.leader)
        known = [server.rpc_address for server in self._log.state.servers()]
        mine = self._record.rpc_address
        found = [mine] if self._log.is_leader else [leader.rpc_address if leader else ""]
        found += [address for address in (*known, *await self._others()) if address != mine]
        return list(dict.fromkeys(address for address in found if address))
