"""One agent: its sockets, its server role, its node role.

Theory: one Dispatcher holds the handlers of all roles, and every listener serves it. If the server role runs in this
process, the node role calls it directly, without a socket. A node-only agent has one connection to a server. The server
calls the node back over the same connection, and the agent relays to the server the requests on its own ipc socket.
"""

import asyncio
import dataclasses
import fcntl
import logging
import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from daemon.agent.advertise import advertised, check_addresses
from daemon.agent.diagnosis import NodeDiagnosis, ServerDiagnosis
from daemon.agent.endpoints import AgentEndpoints, NodeMonitor
from daemon.agent.http_listener import HttpListener
from daemon.agent.keys import AgentKeys, enroller, load_keys, removal_error, wrapping_keys
from daemon.agent.logs import MonitorHandler, set_level
from daemon.agent.metrics.telemetry import Telemetry
from daemon.agent.notify import Notifier
from daemon.agent.redact import redact_plugins
from daemon.agent.relay import relay_to
from daemon.agent.reload import accept, pending
from daemon.agent.roles import node_config, server_config
from daemon.agent.runs import Runs
from daemon.agent.socket_claim import WellKnownName, socket_path
from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.api.operation import Operation
from daemon.config.settings import AgentConfig
from daemon.jobspec import driverconfig
from daemon.model.base import decode, encode
from daemon.model.errors import DeadlineExceeded, Unavailable
from daemon.model.monitoring.internal_errors import without_secrets
from daemon.model.networking.addresses import host_port
from daemon.node.config import NodeConfig
from daemon.node.identity import load_identity
from daemon.node.ports import ServerPort
from daemon.node.restart import starting
from daemon.rpc.address import Address, parse_address
from daemon.rpc.client import Client
from daemon.rpc.discovery import Discovery
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.peer import Peer
from daemon.rpc.transport.listener import Listener
from plugins.private import private_directory
lazy from daemon.agent.cluster import open_ports
lazy from daemon.consensus.sockets import RaftSockets
lazy from daemon.node.agent import NodeAgent
lazy from daemon.server.server import Server
lazy from encamp import __version__
lazy from plugins.hosts.hosts import RECORDS, Hosts
lazy from plugins.manager import PluginManager
lazy from plugins.supervisor.client import SupervisorClient

log = logging.getLogger("encamp.agent")


class LocalServer:
    """The node role's access to a server in the same process: through the dispatcher, without a socket."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher

    async def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> A:
        """Call a method of the server role, with the same encoding and timeouts as over the network."""
        try:
            async with asyncio.timeout(timeout_s):
                body = await self._dispatcher.call(method.name, encode(request), Caller(Role.LOCAL))
        except TimeoutError:
            raise DeadlineExceeded(f"no response to {method.name} within {timeout_s:g} s") from None
        return decode(body, method.response)


class Agent:
    """Made by run.py. `start` and `close` are ordered lists of steps; `close` also works after a partial `start`."""

    def __init__(
        self, config: AgentConfig, data_dir: Path, monitor: MonitorHandler, notifier: Notifier
    ) -> None:
        self.config = config
        self.data_dir = data_dir
        self._monitor = monitor
        self._dispatcher = Dispatcher()
        self._listeners: list[Listener] = []
        self._client: Client | None = None
        #: where the servers of a node without the server role are.
        self._places: Discovery | None = None
        self._server: Any = None
        self._node: NodeAgent | None = None
        #: the processes of plugins of third parties.
        self._plugins: Hosts | None = None
        self._lock: int | None = None
        self._name: WellKnownName | None = None
        self._fatal: asyncio.Future[str] | None = None
        self._keys = AgentKeys()
        #: relays the commands that the node's own key may not run.
        self._operator: Client | None = None
        #: sends consensus messages to the other servers.
        self._sockets: RaftSockets | None = None
        self.address = ""
        self._http = HttpListener(config)
        self.runs = Runs(data_dir)
        self._diagnosis = NodeDiagnosis(config, data_dir, self._http, self.runs, lambda: self._node)
        self._telemetry = Telemetry(
            config, notifier, lambda: (self._server, self._node), self._http.certificate_expires_ns
        )

    # ---- start ----

    async def start(self) -> None:
        """Start all roles.

        Raises: EncampError with what to do. The caller then closes with `close` what was started.
        """
        self._fatal = asyncio.get_running_loop().create_future()
        self._telemetry.start()
        self._take_data_dir()
        self.runs.begin()
        self._keys = load_keys(self.config, self.data_dir)
        self._dispatcher.add(
            AgentEndpoints(
                self._describe, self._telemetry.gather, self._monitor, self._http.page_url, self._http.urls
            )
        )
        if self.config.server.enabled:
            await self._start_server()
            # at once, because the silence of other nodes counts while this agent's own node starts
            await self._listen_on_tcp()
        else:
            await self._connect()
        port = self._client if self._client is not None else LocalServer(self._dispatcher)
        if self.config.client.enabled:
            node = node_config(self.config, self.data_dir)
            private_directory(node.state_path)
            async with starting(port, load_identity(node.state_path)):
                await self._start_node(node, port)
        else:
            await asyncio.to_thread(driverconfig.prepare)
        await self._listen()
        self._http.open(self._dispatcher, self.data_dir)
        if self.config.tls.auto:
            self._http.renew_from(port, self._node.node_id if self._node else "", self.data_dir)
        self._telemetry.up()
        roles = [name for name, on in (("server", self._server), ("node", self._node)) if on]
        log.info("agent %s is up: %s, %s", self.config.name, " and ".join(roles), self.address)

    def _take_data_dir(self) -> None:
        """Lock the data_dir, since only one agent may use it. The lock is released when the process ends."""
        private_directory(self.data_dir, passable=True)
        path = self.data_dir / "agent.lock"
        self._lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            raise Unavailable(
                f"{self.data_dir} is in use by a running agent; stop that agent or set data_dir"
            ) from None
        os.ftruncate(self._lock, 0)
        os.pwrite(self._lock, f"{os.getpid()}\n".encode(), 0)

    async def _start_server(self) -> None:
        check_addresses(self.config)
        cluster, ports, self._sockets = await open_ports(self.config, self._keys, self.data_dir)
        config = msgspec.structs.replace(server_config(self.config, self.data_dir), cluster=cluster)
        ports = dataclasses.replace(
            ports,
            wrapping_keys=wrapping_keys(self._keys, self.data_dir),
            waiting_connections=self._waiting_connections,
        )
        self._server = Server(config, ports)
        self._server.page_url = self._http.page_url
        await self._server.start(self._dispatcher, on_fatal=self._die)
        self._dispatcher.add(ServerDiagnosis(self._diagnosis, self._server))
        self._server.connections.use(self._peer_of)
        if self._keys.cluster is not None:
            self._server.keyring.use(self._keys.cluster, self._review)

    async def _connect(self) -> None:
        """Connect to a server, for a node without the server role in this process."""
        places = self._places = Discovery(self.config.client.servers)
        mine = Dispatcher()
        node = node_config(self.config, self.data_dir)
        private_directory(node.state_path)
        identity = load_identity(node.state_path)
        self._client = Client(
            places.configured,
            mine,
            credentials=self._keys.credentials,
            greet=enroller(lambda: self._keys, identity.node_id, node.name),
            explain_refusal=lambda server: removal_error(self._keys, identity, server),
            on_connect=self._connected,
            discover=places.discover,
        )
        self._back = mine
        await self._client.start()
        if self._keys.operator is not None:
            self._operator = Client(
                places.configured, credentials=self._keys.operator, discover=places.discover
            )
            await self._operator.start()
        relay_to(self._client, self._dispatcher, self._operator)

    def _hear_of_servers(self, addresses: Sequence[str]) -> None:
        """Without keys, nobody has proved to be a server."""
        if self._places is not None and self._keys.credentials is not None:
            self._places.learn(addresses)

    def _connected(self) -> None:
        log.info("connected to server %s", self._client.address if self._client else "")

    async def _start_node(self, config: NodeConfig, port: ServerPort) -> None:
        self._plugins = Hosts(
            self.data_dir / RECORDS, logging.getLogger("encamp.plugin"), self.config.plugins
        )
        # a plugin that hangs must not keep the node from looking after its allocations
        with self._plugins.hurry(any(config.alloc_path.glob("[!.]*"))):
            plugins = PluginManager(hosts=self._plugins, may_replace=self.config.client.plugins_may_replace)
            await asyncio.to_thread(plugins.load_all)
            driverconfig.prepare(plugins)
            self._node = NodeAgent(
                config,
                port,
                drivers=plugins.drivers(),
                fingerprinters=plugins.fingerprinters(),
                devices=plugins.devices(),
                refused=plugins.refused,
                # the plugins of third parties call the supervisor themselves, and cannot start it
                supervisor=partial(SupervisorClient.ensure, may_idle=not plugins.foreign()),
                on_servers=self._hear_of_servers,
                serve_api=self._http.channel.add if self.config.http.enabled else None,
            )
            await self._node.start()
        self._dispatcher.add(self._node.shutdown)
        endpoints = (
            self._node.endpoints,
            self._node.access_endpoints,
            self._node.volume_endpoints,
            self._node.archive_endpoints,
            self._node.preflight_endpoints,
            self._node.image_endpoints,
            self._node.usage,
            self._node.private_network,
            *filter(None, [self._node.ingress]),
            NodeMonitor(self._monitor),
            self._diagnosis,
        )
        if self._server is not None:
            self._server.to_node.use_local(self._node.node_id, *endpoints)
        else:
            self._back.add(*endpoints)

    async def _listen(self) -> None:
        own = socket_path(self.data_dir)
        await self._bind(Address("ipc", str(own)))
        self._name = WellKnownName(own)
        if not self._name.claim():
            log.warning(
                "commands without -address will not reach this agent: %s is not its socket. Use `-address "
                "ipc://%s`, or set ENCAMP_ADDR to that address",
                self._name.path,
                own,
            )
        self.address = self.address or f"ipc://{own}"

    async def _listen_on_tcp(self) -> None:
        if self.config.serves_tcp:
            self.address = await self._bind(
                parse_address(host_port(self.config.listens_on("rpc"), self.config.ports.rpc))
            )
            port = int(self.address.rpartition(":")[2])
            self._server.directory.address = f"tcp://{advertised(self.config, 'rpc', port)}"

    async def _bind(self, address: Address) -> str:
        identify = self._server.keyring.identify if self._server is not None else None
        # every local user and task can reach a TCP port
        role = Role.GUEST if address.transport == "tcp" and self.config.acl.enabled else Role.LOCAL
        listener = Listener(
            self._dispatcher, credentials=self._keys.credentials, identify=identify, role=role
        )
        self._listeners.append(listener)
        if self._server is not None:
            listener.on_gone = self._server.departures.note
        return await listener.start(address)

    # ---- while it runs ----

    def reload(self, config: AgentConfig) -> None:
        """Use what can change while the agent runs, and log what needs a restart.

        Raises: InvalidInput, OSError; then nothing has changed.
        """
        keys = load_keys(config, self.data_dir)
        if self._server is not None and self._keys.cluster is not None and keys.cluster is not None:
            self._server.use_wrapping_keys(wrapping_keys(keys, self.data_dir))
        self._keys, is_new = accept(self._keys, keys)
        if self._server is not None and self._keys.cluster is not None:
            self._server.keyring.use(self._keys.cluster, self._review)
            self._review(None)
            for pool in (self._server.pool, self._server.wan):
                if pool is not None:
                    pool.use_keys(self._keys.cluster.gossip)
        if self._server is not None and self._server.bootstrap is not None:
            self._server.bootstrap.use_retry_join(config.server.retry_join)
            self._server.retry_join_wan = config.server.retry_join_wan
        if self._places is not None and self._places.configure(config.client.servers):
            for client in (self._client, self._operator):
                if client is not None:
                    client.use(self._places.configured)
        self._http.use_tls(config.tls)
        set_level(config.log.level)
        late = [*(["the agent's own key"] if is_new else []), *pending(self.config, config)]
        log.info("the configuration was reloaded; the log level is %s", config.log.level)
        if late:
            log.warning("these changes take effect when the agent is restarted: %s", ", ".join(late))

    def _peer_of(self, caller: Caller) -> Peer | None:
        """The live connection of a caller, on any of the listeners."""
        for listener in self._listeners:
            if listener.transport == caller.transport:
                return listener.peer(caller.peer)
        return None

    def _waiting_connections(self) -> int:
        return sum(listener.waiting_connections() for listener in self._listeners)

    def _review(self, keys: tuple[str, ...] | None) -> None:
        """Apply changed permissions of these keys to all connections."""
        for listener in self._listeners:
            listener.review(keys)

    def _die(self, reason: str) -> None:
        if self._fatal is not None and not self._fatal.done():
            self._fatal.set_result(reason)

    async def wait_fatal(self) -> str:
        """Wait for an error after which the process must not continue; return its description."""
        assert self._fatal is not None
        waits: list[asyncio.Future[Any]] = [asyncio.shield(self._fatal)]
        if self._node is not None:
            waits.append(asyncio.ensure_future(self._node.run()))
        try:
            done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            first = next(iter(done))
            if (error := first.exception()) is not None:
                log.critical("the node role has failed: %s", error, exc_info=error)
                return without_secrets(error)
            return str(first.result() or "the node role has stopped")
        finally:
            for wait in waits:
                wait.cancel()

    def _describe(self) -> api.AgentSelfResponse:
        return api.AgentSelfResponse(
            address=self._server.directory.address.removeprefix("tcp://") if self._server is not None else "",
            name=self.config.name,
            region=self.config.region,
            datacenter=self.config.datacenter,
            version=__version__,
            node_id=self._node.node_id if self._node is not None else "",
            server=self._server is not None,
            client=self._node is not None,
            config={
                **msgspec.to_builtins(self.config, enc_hook=str),
                "plugins": redact_plugins(self.config.plugins),
            },
            stats=msgspec.to_builtins(self._server.stats()) if self._server is not None else {},
        )

    # ---- end ----

    @property
    def is_stopping_tasks(self) -> bool:
        """Whether its node is stopping them for a shutdown of the machine."""
        return self._node is not None and self._node.shutdown.is_stopping_tasks

    async def close(self) -> None:
        """Stop everything, in reverse order. Tasks end only with `-dev`; otherwise they continue to run."""
        # after a crash, the link leads `cluster status` to the data_dir
        if self._name is not None and not self.runs.has_failed:
            self._name.release()
        await self._http.close()
        drivers_in_use = None
        if self._node is not None:
            await self._node.stop(kill_tasks=self.config.dev)
            drivers_in_use = self._node.drivers_in_use()
            self._node = None
        if self._plugins is not None:
            await asyncio.to_thread(self._plugins.close, drivers_in_use)
            self._plugins = None
        while self._listeners:
            await self._listeners.pop().close()
        for client in (self._operator, self._client):
            if client is not None:
                await client.close()
        self._operator = self._client = None
        if self._server is not None:
            await self._server.close()
            self._server = None
        if self._sockets is not None:
            await self._sockets.close()
            self._sockets = None
        await self._telemetry.close()
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None
