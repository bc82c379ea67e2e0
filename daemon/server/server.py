"""The server role of an agent: state, log, endpoints, and the leader's services while it leads.

Start-up, in order: log (restores the state) -> consumers -> endpoints -> bootstrap of the cluster -> leadership.
Shutdown is the reverse, and works after a start that is only half done. Only the log decides whether this server leads:
each leadership creates a new `Leader`, and closes it at its end.
"""

import asyncio
import gc
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.diagnosis import Diagnosis
from daemon.consensus.log import Log
from daemon.consensus.membership import Sources
from daemon.consensus.options import LogOptions
from daemon.model.errors import EncampError, NotLeader
from daemon.model.levels import OLDEST_LEVEL
from daemon.model.monitoring.internal_errors import without_secrets
from daemon.rpc.dispatch import Dispatcher
from daemon.server.auth.acl import Acl
from daemon.server.auth.authorize import find_and_authorize
from daemon.server.auth.keyring import Keyring
from daemon.server.auth.tokens import TokenStore
from daemon.server.backups import Backups
from daemon.server.clock import resume
from daemon.server.cluster.bootstrap import Bootstrap
from daemon.server.cluster.directory import Directory
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.cluster.member import MemberInfo
from daemon.server.cluster.peers import Peers
from daemon.server.cluster.recovery import Recovery
from daemon.server.cluster.remote_workers import RemoteWorkers
from daemon.server.cluster.removal_check import RemovalCheck
from daemon.server.cluster.transport import ServerTransport
from daemon.server.config import ServerConfig
from daemon.server.consumers import GuardedConsumer
from daemon.server.context import ServerContext
from daemon.server.controllers.alerts.delivery import Deliveries
from daemon.server.controllers.alerts.messages import own_ui_url
from daemon.server.controllers.databases.disks import Disks
from daemon.server.controllers.heartbeats.grace import GracePeriod
from daemon.server.controllers.ingress.routes import RouteController
from daemon.server.controllers.replication import is_shared_write
from daemon.server.endpoints.base import Parts
from daemon.server.endpoints.jobs.rehearsals import ask_action
from daemon.server.endpoints.machines.cluster import ClusterEndpoints
from daemon.server.endpoints.machines.departures import Departures
from daemon.server.endpoints.machines.diagnosis import DiagnosisEndpoints
from daemon.server.endpoints.machines.gossip import GossipEndpoints
from daemon.server.endpoints.machines.patching import PatchEndpoints
from daemon.server.endpoints.machines.removal import RemovalEndpoints
from daemon.server.endpoints.machines.servers import ServerEndpoints
from daemon.server.endpoints.machines.snapshots import SnapshotEndpoints
from daemon.server.endpoints.registry import endpoints
from daemon.server.events.buffer import ChangeBuffer
from daemon.server.leader import Leader
from daemon.server.nodes.connections import NodeConnections
from daemon.server.nodes.handover import Handover
from daemon.server.nodes.network_maps import NetworkMaps
from daemon.server.nodes.public_addresses import PublicAddresses
from daemon.server.nodes.watch import NodeWatch
from daemon.server.ports import ServerPorts
from daemon.server.routing.heartbeat_batch import HeartbeatBatcher
from daemon.server.routing.relay import Relay
from daemon.server.routing.to_leader import LeaderRouter
from daemon.server.routing.to_node import NodeRouter
from daemon.server.routing.to_region import RegionRouter
from daemon.server.uploads.on_demand import Blobs
from daemon.server.variables.encrypter import Encrypter
from daemon.server.variables.sealing import WrappingKeys
from daemon.server.views.watching import Views
from daemon.state.changes import Changes
from daemon.state.commands import Command
from daemon.state.commands.cluster import FeatureLevelSet
lazy from daemon.server.audit.auditor import Auditor

log = logging.getLogger("encamp.server")

_RETRY_S = 1.0


class Server:
    """The server role. `await start()`, then its endpoints answer; `await close()`."""

    def __init__(self, config: ServerConfig, ports: ServerPorts | None = None) -> None:
        self.config = config
        self.ports = ports or ServerPorts()
        self.connections = NodeConnections()
        self.change_buffer = ChangeBuffer()
        self.watch = NodeWatch()
        #: what other servers may call on this one over its own connections to them.
        self.back = Dispatcher()
        self.peers = Peers(self.ports.connect, self.back, self.ports.resolve)
        self.directory = Directory(config, self.peers, lambda: self._leader is not None)
        self.departures = Departures(self.connections, self.directory.leader, self.get_leader)
        self.context: ServerContext
        self.to_node: NodeRouter
        self.removal_check: RemovalCheck
        self.bootstrap: Bootstrap | None = None
        self.backups: Backups | None = None
        self.blobs: Blobs | None = None
        #: where its agent serves the web UI; "": nowhere.
        self.page_url: Callable[[], str] = str
        #: None: this server does not gossip.
        self.pool: GossipPool | None = None
        #: the pool of all regions.
        self.wan: GossipPool | None = None
        self.regions: RegionRouter
        #: RPC addresses of servers of other regions.
        self.retry_join_wan = config.cluster.retry_join_wan if config.cluster is not None else ()
        self.workers = self.ports.workers(self.config.server.num_schedulers)
        self._remote_workers: RemoteWorkers | None = None
        self._heartbeats: HeartbeatBatcher | None = None
        self._scope = Scope("server", on_failure=self._failed)
        self._transport: ServerTransport | None = None
        self._log: Log | None = None
        self._leader: Leader | None = None
        self._auditor: Auditor | None = None
        self._consumers: tuple[GuardedConsumer, ...] = ()
        self._served_term = Signal()
        #: held while the leader's services start or stop.
        self._transition = asyncio.Lock()
        self._on_fatal: Callable[[str], None] | None = None

    async def start(self, dispatcher: Dispatcher, *, on_fatal: Callable[[str], None] | None = None) -> None:
        """Restore the state, start to serve on `dispatcher`, and join the cluster.

        A server that is alone leads when this returns.
        """
        self._on_fatal = on_fatal
        # there is hardly any cyclic garbage here: a search for it after every 700 objects would take a tenth of the
        # time, and one after very many objects would block the event loop
        gc.set_threshold(10_000, 5)
        clock, ids = self.ports.clock, self.ports.ids
        if self.ports.wire is not None:
            self._transport = ServerTransport(self.ports.wire, self.peers, self.directory.all)
        log_ = self._log = await Log.open(
            self.config.data_dir,
            options=LogOptions(discard_entry=self.config.server.discard_entry),
            store=self.ports.store,
            transport=self._transport,
            sources=Sources(clock.now_ns, ids.new, ids.below),
        )
        self.directory.log = log_
        self._grace = GracePeriod(has_restarted=bool(log_.cluster_id))
        self.context = ServerContext(log_.state, log_.propose, clock, ids, region=self.config.region)
        self.context.jobs_read_all_variables = self.config.server.jobs_read_all_variables
        self.context.job_max_priority = self.config.server.job_max_priority
        self.context.has_acls = self.config.acl.enabled
        self.context.is_http_open = self.config.is_http_open and not self.config.acl.enabled
        self.context.oidc_issuer = self.config.server.oidc_issuer
        resume(clock, log_.state)
        self.context.is_leader = lambda: log_.is_leader
        self.context.read_barrier = log_.read_barrier
        self.context.admit = lambda what, stopping=False: self.leader.admission.check(what, stopping=stopping)
        self.keyring = Keyring(log_.state)
        self.encrypter = Encrypter(log_.state, ids, self.ports.wrapping_keys, self.ports.signing_key)
        self.acl = Acl(self.context, requires_token=self.config.acl.require_token)
        self.tokens = TokenStore(self.context, self.encrypter, lambda: self.leader.key_rotation.ensure_key())
        self._attach_consumers(dispatcher, log_)
        self._join_cluster(dispatcher, log_)
        self._register_endpoints(dispatcher, log_)
        await self.workers.start()
        if log_.is_leader:
            self.encrypter.check()
            await self._lead(log_)
        self._scope.spawn(self._follow_leadership(log_), "leadership")
        self._scope.spawn(self._watch_log(log_), "log")
        self._scope.spawn(self._check_keys(log_), "the check of key_file")
        if self.config.server.snapshot.directory:
            self.backups = Backups(log_.state, self.config.server.snapshot, clock, lambda: log_.is_current)
            self._scope.spawn(self.backups.run(), "backups")
        for pool in (self.pool, self.wan):
            if pool is not None:
                self._scope.spawn(pool.run(), "pool")
        if self.bootstrap is not None:
            self._scope.spawn(self.bootstrap.run(), "bootstrap")
            self._scope.spawn(self.removal_check.run(), "removal check")

    def _attach_consumers(self, dispatcher: Dispatcher, log_: Log) -> None:
        """They get the changes of each entry, in this order."""
        handover = self._handover = Handover(log_.state, self.watch.touch)
        self._network_maps = NetworkMaps(log_.state)
        self._public_addresses = PublicAddresses(log_.state)
        views = Views(
            self.context, log_, self.config.name, self.directory.all, self.get_leader, self._in_pool
        )
        dispatcher.add(views)
        guarded = partial(GuardedConsumer, state=log_.state, now_s=self.ports.clock.mono_s)
        self._consumers = (
            guarded("the check of tokens", self.acl.observe, is_vital=True),
            guarded("the health of jobs", self.context.health.observe),
            guarded("the list of servers", self._observe_servers),
            guarded("the store of uploads", self._observe_uploads),
            guarded("the leader's services", self._observe_as_leader),
            guarded("the watch of nodes", self.watch.observe),
            guarded("the handover of allocations", handover.observe),
            guarded("the map of the private network", self._network_maps.observe),
            guarded("the public addresses of nodes", self._public_addresses.observe),
            guarded("the event stream", self.change_buffer.observe),
            guarded("the check of keys", self.keyring.observe, is_vital=True),
            guarded("the views", views.observe),
            guarded("the blocking queries", self.context.observe),
        )
        log_.attach(self._consumers)

    def _register_endpoints(self, dispatcher: Dispatcher, log_: Log) -> None:
        context = self.context
        self.to_node = NodeRouter(context.state, self.connections, self.directory.leader)
        for each in (dispatcher, self.back):
            each.find_and_authorize = partial(find_and_authorize, context.state)
            self.to_node.serve_on(each)
        self._ask_action = partial(ask_action, dispatcher)
        self.blobs = Blobs(context, self.config, log_, self.directory, self.peers)
        self.blobs.start()
        parts = Parts(
            context=context,
            config=self.config,
            leader=self.get_leader,
            log=log_,
            directory=self.directory,
            peers=self.peers,
            dispatcher=dispatcher,
            regions=self.regions,
            acl=self.acl,
            tokens=self.tokens,
            keyring=self.keyring,
            connections=self.connections,
            to_node=self.to_node,
            watch=self.watch,
            handover=self._handover,
            network_maps=self._network_maps,
            public_addresses=self._public_addresses,
            changes=self.change_buffer,
            blobs=self.blobs,
        )
        dispatcher.acl = self.acl if self.config.acl.enabled else None
        dispatcher.task_acl, dispatcher.is_http_open = self.acl, context.is_http_open
        if self.config.audit.enabled:
            dispatcher.audit = self._auditor = Auditor(
                context, self.config.audit, self.directory.record(log_)
            )
        self._diagnosis = DiagnosisEndpoints(parts)
        servers = ServerEndpoints(parts, self._in_pool)
        dispatcher.add(
            *endpoints(parts),
            self._diagnosis,
            servers,
            RemovalEndpoints(parts, servers),
            PatchEndpoints(parts, self._in_pool, self.config.boot_id),
            SnapshotEndpoints(parts, self.without_services),
        )
        if self.bootstrap is not None:
            dispatcher.add(ClusterEndpoints(parts, self.bootstrap))

    def _join_cluster(self, dispatcher: Dispatcher, log_: Log) -> None:
        """Make the parts that deal with other servers."""
        context, to_leader = self.context, self.directory.leader
        record, region = self.directory.record(log_), self.config.region
        if self.config.cluster is not None:
            refresh = self._transport.refresh if self._transport is not None else lambda: None
            if self.ports.gossip is not None:
                seeds = self.directory.seeds
                self.pool = GossipPool(
                    self.ports.gossip,
                    log_,
                    self.peers,
                    record,
                    region,
                    seeds,
                    refresh,
                    boot_id=self.config.boot_id,
                )
                self.directory.pool = self.pool
            if self.ports.gossip_wan is not None:
                make = self.ports.gossip_wan
                self.wan = GossipPool(make, log_, self.peers, record, region, self._seeds_wan, is_wide=True)
            self.bootstrap = Bootstrap(
                log_, self.peers, self.config.cluster, record, refresh, region, self.pool, self.wan
            )
            self.directory.bootstrap = self.bootstrap
        self.regions = RegionRouter(region, self.wan, self.peers, context.ids.new, bool(self.retry_join_wan))
        self.regions.authoritative = self.config.server.authoritative_region
        self.regions.is_shared_write = partial(is_shared_write, context.state)
        self.regions.is_rehearsal = lambda: context.state.volumes.writer.is_rehearsal
        self.removal_check = RemovalCheck(log_, self.peers, context.clock)
        relay = Relay(log_, self.peers, dispatcher)
        heartbeats = self._heartbeats = HeartbeatBatcher(dispatcher)
        dispatcher.add(
            GossipEndpoints(self.pool, self.wan),
            Recovery(log_, self.peers, record),
            *(relay, heartbeats, self.departures),
        )
        router = LeaderRouter(
            log_,
            to_leader,
            self.connections,
            context.ids,
            relay,
            heartbeats,
            lambda: self.removal_check.verdict,
            self._served_term,
        )
        self._scope.spawn(router.watch(), "router")
        self._scope.spawn(router.lagging.watch(), "lag")
        dispatcher.router, dispatcher.to_region = router, self.regions.route

    def _in_pool(self) -> Sequence[MemberInfo]:
        """The other servers of this region, as the gossip knows them."""
        return self.pool.others if self.pool is not None else ()

    def _seeds_wan(self) -> list[str]:
        """RPC addresses at which servers of all regions may be: those of this region join each other there, too."""
        return [*self.retry_join_wan, *self.directory.seeds()]

    # ---- leading ----

    @property
    def leader(self) -> Leader:
        """The leader's services. Raises: NotLeader."""
        if self._leader is None:
            raise NotLeader("this server is not the leader at the moment; try again")
        return self._leader

    def get_leader(self) -> Leader:
        """Like `leader`, as a function, for components that need the leader later."""
        return self.leader

    async def _lead(self, log_: Log) -> None:
        log.info("this server is the leader in term %d", log_.term)
        if not await self._reach_oldest_level(log_):
            return
        assert self.blobs is not None
        leader = Leader(
            self.context,
            self.config,
            log_,
            workers=self.workers,
            me=lambda: self.directory.record(log_),
            on_failure=self._failed,
            pool=self._in_pool,
            waiting_connections=self.ports.waiting_connections,
            regions=self.regions,
            encrypter=self.encrypter,
            tokens=self.tokens,
            examine=self._diagnosis.examine,
            ask_action=self._ask_action,
            disks=Disks(self.context.state, self.to_node),
            routes=RouteController(self.context, self.config, self.encrypter, self.acl.of_task),
            acme=self.ports.acme,
            blobs=self.blobs,
            deliveries=Deliveries(
                self.context, self.encrypter, self.ports.notify, partial(self._ui_url, log_)
            ),
        )
        self._leader = leader
        self._served_term.raise_to(log_.term)
        self._grace.note(self.ports.clock.mono_s(), has_leader=True)
        await leader.start(self._grace.grace_s(self.ports.clock.mono_s(), len(log_.state.servers())))

    async def _reach_oldest_level(self, log_: Log) -> bool:
        """Raise the level of old data to the lowest that the services work at. False: that has failed.

        It waits for no member: one that is older cannot stay, and one that is dead would hold the level for ever.
        """
        if log_.state.feature_level >= OLDEST_LEVEL:
            return True
        try:
            await log_.propose(FeatureLevelSet(time_ns=self.ports.clock.now_ns(), level=OLDEST_LEVEL))
        except EncampError as error:
            log.warning("the data of an older version could not be upgraded; trying again: %s", error)
            await asyncio.sleep(_RETRY_S)
            return False
        return True

    def _ui_url(self, log_: Log) -> str:
        return own_ui_url(self.page_url(), self.directory.record(log_).rpc_address, self.config.name)

    async def _follow_leadership(self, log_: Log) -> None:
        """Start and stop the leader's services as the log says. One leadership is one term."""
        term = log_.term
        while True:
            seen = log_.changed.value
            async with self._transition:
                self._grace.note(self.ports.clock.mono_s(), has_leader=bool(log_.leader))
                if self._leader is not None and not (log_.is_leader and log_.term == term):
                    log.info("this server is no longer the leader")
                    await self._stop_leading()
                    continue
                if self._leader is None and log_.is_leader:
                    term = log_.term
                    await self._lend(None)
                    await self._lead(log_)
                    continue
                if self._leader is None and self._remote_workers is None and log_.leader:
                    await self._lend(log_)
                    continue
            await log_.changed.wait_past(seen)

    async def _stop_leading(self) -> None:
        leader, self._leader = self._leader, None
        if leader is not None:
            await leader.close()

    async def without_services(self, work: Callable[[], Awaitable[None]]) -> None:
        """Do something while the leader's services are stopped. They start again from the state as it is then."""
        async with self._transition:
            await self._stop_leading()
            try:
                await work()
            finally:
                if self._log is not None and self._log.is_leader:
                    await self._lead(self._log)

    async def _lend(self, log_: Log | None) -> None:
        """Lend the workers to the leader; None: take them back."""
        if self._remote_workers is not None:
            remote, self._remote_workers = self._remote_workers, None
            await remote.close()
        if log_ is not None:
            self._remote_workers = RemoteWorkers(self.workers, self.directory.leader, log_.server_id)
            self._remote_workers.start()

    def _observe_servers(self, changes: Changes) -> None:
        if self._transport is not None and (changes.reset or "cluster" in changes.tables):
            self._transport.refresh()

    def _observe_uploads(self, changes: Changes) -> None:
        if self.blobs is not None:
            self.blobs.observe(changes)

    def _observe_as_leader(self, changes: Changes) -> None:
        if self._leader is not None:
            self._leader.observe(changes)

    async def propose(self, command: Command) -> Changes:
        """Write a command to the log."""
        return await self.context.propose(command)

    # ---- failures, figures, end ----

    def _failed(self, task: str, error: BaseException) -> None:
        log.critical("%s failed: %s", task, error, exc_info=error)
        if self._on_fatal is not None:
            self._on_fatal(f"{task} failed: {without_secrets(error)}")

    def diagnosed(self, common: Diagnosis) -> Diagnosis:
        """The diagnosis of its agent, with the failures of the log and of its consumers."""
        behind = {each.name: each.problem for each in self._consumers if each.problem}
        return replace(
            common,
            failing_loops=common.failing_loops | behind,
            log_problem=self._log.problem if self._log is not None else "",
            discarded_entry=self._log.recent_discard if self._log is not None else "",
        )

    async def _watch_log(self, log_: Log) -> None:
        """Log it clearly when the log can no longer be written: reads continue, writes fail until a restart."""
        fault = await log_.wait_fault()
        if log_.is_state_lost:
            raise fault
        log.critical(
            "this server no longer accepts writes: %s; reads still work; fix the cause, then restart the server",
            fault,
        )

    async def _check_keys(self, log_: Log) -> None:
        """End this server when its key file cannot open the variables, as soon as it has caught up with the others."""
        while not log_.is_current:
            await log_.changed.wait_past(log_.changed.value, timeout_s=1)
        self.encrypter.check()

    def use_wrapping_keys(self, keys: WrappingKeys) -> None:
        """Use these from now on. Raises: InvalidInput, when they cannot open the variables; then nothing changes."""
        self.encrypter.use(keys)
        if self._leader is not None:
            self._leader.key_rotation.wake()

    def stats(self) -> dict[str, dict[str, object]]:
        """Figures for `Agent.Self`."""
        return {
            "state": {"index": self.context.state.index, "allocations": self.context.state.alloc_count},
            "log": self._log.status() if self._log is not None else {},
            **(self._leader.stats() if self._leader is not None else {}),
        }

    async def close(self) -> None:
        """Stop the services, newest first, then the log. Idempotent; also works half-way through a start."""
        await self._scope.close()
        if self._heartbeats is not None:
            await self._heartbeats.close()
        await self.departures.close()
        await self._stop_leading()
        await self._lend(None)
        if self.blobs is not None:
            await self.blobs.close()
        await self.workers.close()
        if self._log is not None:
            await self._log.close()
            self._log = self.directory.log = None
        await self.peers.close()
        if self._auditor is not None:
            self._auditor.close()
