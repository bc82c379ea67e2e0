"""Several server roles in this process, joined in memory; calls go through the dispatchers' coding."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from daemon.api.access import Caller, Role
from daemon.config.settings import AclSettings, ServerSettings
from daemon.consensus.log import Log
from daemon.consensus.memory_store import MemoryStore
from daemon.consensus.raft.messages import decode_message, encode_message
from daemon.model.base import decode, encode
from daemon.model.errors import DeadlineExceeded, EncampError, Unavailable
from daemon.rpc.cluster_key import derive, new_cluster_key
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.stream import Stream
from daemon.server.cluster.member import MemberInfo
from daemon.server.config import ClusterConfig, ServerConfig
from daemon.server.server import Server
from daemon.server.variables.sealing import KEY_BYTES, WrappingKeys
from daemon.state.commands.base import SCHEMA
from gossip import Status
from tests.support.local_workers import LocalWorkers
from tests.support.serverkit import server_ports, with_heartbeat_grace
from tests.support.virtual_time import monotonic


class Host:
    """One server; `is_cut`: it hears and says nothing; `is_frozen`: nor does anybody learn that it does not.

    With a `data_dir` its store is the real one.
    """

    def __init__(
        self,
        network: Network,
        name: str,
        data_dir: Path | None = None,
        level: int = SCHEMA,
        region: str = "global",
        acl: AclSettings | None = None,
        is_http_open: bool = False,
        authoritative_region: str = "",
        **cluster: Any,
    ) -> None:
        self.network = network
        self.name = name
        self.is_cut = self.is_frozen = False
        self.store = MemoryStore()
        self.dispatcher = Dispatcher()
        self.config = ServerConfig(
            data_dir=data_dir,
            region=region,
            feature_level=level,
            server=ServerSettings(authoritative_region=authoritative_region),
            acl=acl or AclSettings(),
            is_http_open=is_http_open,
            cluster=ClusterConfig(name=name, rpc_address=name, raft_address=name, **cluster),
        )
        self.server = self._server()

    def _server(self) -> Server:
        self.dispatcher = Dispatcher()
        wire = MemoryWire(self)
        store = self.store if self.config.data_dir is None else None
        keys = self.network.wrapping_keys
        ports = server_ports(
            store=store, wire=wire, connect=self._connect, wrapping_keys=keys, workers=self.network.workers
        )
        return Server(with_heartbeat_grace(self.config), ports)

    def _connect(self, address: str, back: Dispatcher) -> Any:
        return MemoryConnection(self, address)

    async def start(self) -> Host:
        await self.server.start(self.dispatcher)
        return self

    async def restart(self, **changes: Any) -> None:
        """Stop it, and start it again, perhaps with another configuration."""
        await self.server.close()
        self.config = replace(self.config, **changes)
        self.server = self._server()
        await self.start()

    @property
    def log(self) -> Log:
        assert self.server._log is not None
        return self.server._log

    @property
    def id(self) -> str:
        return self.log.server_id

    @property
    def leads(self) -> bool:
        log = self.server._log
        return log is not None and log.is_leader and self.server._leader is not None

    def stream(self, method: Any, request: Any) -> AbstractAsyncContextManager[Stream]:
        """A stream as commands open it."""
        return MemoryConnection(self, self.name, Caller(Role.LOCAL)).stream(method, request)

    async def call(
        self, method: Any, request: Any, caller: Caller | None = None, timeout_s: float = 15.0
    ) -> Any:
        body = await self.dispatcher.call(
            method.name, encode(request), caller or Caller(Role.LOCAL), timeout_s
        )
        return decode(body, method.response)


class Network:
    """All hosts, by name, which is their address too."""

    def __init__(self) -> None:
        self.wrapping_keys = WrappingKeys((b"w" * KEY_BYTES,))
        self.secrets = derive((new_cluster_key(),))
        self.hosts: dict[str, Host] = {}
        #: agents that are no servers; they need only `name`, `dispatcher` and `is_cut`.
        self.others: dict[str, Any] = {}
        self.workers: Any = LocalWorkers
        #: links that let nothing through: (from, to).
        self.cut: set[tuple[str, str]] = set()

    async def host(self, name: str, **cluster: Any) -> Host:
        host = self.hosts[name] = Host(self, name, **cluster)
        return await host.start()

    async def in_region(self, name: str, region: str, **cluster: Any) -> Host:
        """A host that knows the hosts of other regions, and the cluster key."""
        return self.join(await self.host(name, region=region, **cluster))

    def join(self, host: Host) -> Host:
        """The same for a host that has restarted."""
        host.server.regions._wan = Gossip(self, host)  # type: ignore[assignment]
        host.server.keyring.use(self.secrets, lambda keys: None)
        return host

    async def three(self, directory: Path | None = None) -> list[Host]:
        """Three that found a cluster together; with a directory on real disks."""
        names = ("a", "b", "c")
        return [
            await self.host(
                name,
                data_dir=directory / name if directory is not None else None,
                retry_join=names,
                bootstrap_expect=3,
            )
            for name in names
        ]

    async def leader(self, but: Host | None = None) -> Host:
        def leading() -> Host | None:
            return next((h for h in self.hosts.values() if h.leads and h is not but and not h.is_cut), None)

        return await until("a leader", leading)

    def way(self, sender: Host, address: str) -> Host | None:
        found = self.hosts.get(address) or self.others.get(address)
        if (sender.name, address) in self.cut:
            return None
        return found if found is sender or not (found is None or found.is_cut or sender.is_cut) else None

    async def close(self) -> None:
        for host in self.hosts.values():
            await host.server.close()


class Gossip:
    """What the pool of all regions tells one server: who is there, and who is not."""

    def __init__(self, network: Network, own: Host) -> None:
        self._network = network
        self._own = own

    @property
    def others(self) -> tuple[MemberInfo, ...]:
        return tuple(
            MemberInfo(
                each.server.directory.record(each.log),
                each.log.cluster_id,
                Status.FAILED if each.is_cut else Status.ALIVE,
                False,
                each.config.region,
            )
            for each in self._network.hosts.values()
            # a server that is still starting has not joined yet
            if each is not self._own and each.server._log is not None
        )


class MemoryWire:
    def __init__(self, host: Host) -> None:
        self._host = host
        self._addresses: dict[str, str] = {}
        self.on_message: Any = None

    def listen(self, on_message: Any, on_unreachable: Any) -> None:
        self.on_message, self._on_unreachable = on_message, on_unreachable
        self._host.wire = self  # type: ignore[attr-defined]

    def follow(self, addresses: dict[str, str]) -> None:
        self._addresses = addresses

    def send(self, receiver: str, message: Any) -> None:
        peer = self._host.network.way(self._host, self._addresses.get(receiver, ""))
        wire = getattr(peer, "wire", None)
        loop = asyncio.get_running_loop()
        if wire is None:
            loop.call_soon(self._on_unreachable, receiver)
        else:
            loop.call_soon(wire.on_message, message.sender, decode_message(encode_message(message)))


class MemoryConnection:
    connected = True
    connections = 1

    def __init__(self, host: Host, address: str, caller: Caller | None = None) -> None:
        self._host = host
        self._address = address
        self._caller = caller or Caller(transport="tcp", role=Role.SERVER)

    def _peer(self) -> Host:
        peer = self._host.network.way(self._host, self._address)
        if peer is None:
            raise Unavailable(f"{self._address} cannot be reached", unsent=True)
        return peer

    async def start(self) -> None:
        pass

    async def close(self) -> None:
        pass

    async def call(self, method: Any, request: Any, *, timeout_s: float = 10.0) -> Any:
        return decode(await self.call_raw(method.name, encode(request), timeout_s=timeout_s), method.response)

    async def call_raw(self, name: str, body: bytes, *, timeout_s: float = 10.0) -> bytes:
        try:
            async with asyncio.timeout(timeout_s):
                if getattr(self._host.network.hosts.get(self._address), "is_frozen", False):
                    await asyncio.Event().wait()
                answer = await self._peer().dispatcher.call(name, body, self._caller, timeout_s)
                if (self._address, self._host.name) in self._host.network.cut:
                    await asyncio.Event().wait()  # it is never heard
                return answer
        except TimeoutError:
            raise DeadlineExceeded(f"no response to {name}") from None

    @asynccontextmanager
    async def stream(self, method: Any, request: Any) -> AsyncIterator[Stream]:
        loop = asyncio.get_running_loop()
        ends: dict[bool, Stream] = {}

        def to(side: bool) -> Callable[..., None]:
            return lambda header, body: loop.call_soon(ends[side].feed, header.kind, header.number, body)

        ends[True], ends[False] = Stream(1, True, to(False)), Stream(1, False, to(True))

        async def serve() -> None:
            error = None
            try:
                await self._peer().dispatcher.call(
                    method.name, encode(request), self._caller, stream=ends[False]
                )
            except EncampError as caught:
                error = caught
            # after the frames that are on their way
            loop.call_soon(ends[True].finish, error)

        task = asyncio.create_task(serve())
        try:
            yield ends[True]
        finally:
            task.cancel()
            await asyncio.wait([task])


async def until(what: str, condition: Callable[[], Any], limit_s: float = 30.0) -> Any:
    end = monotonic() + limit_s
    while not (found := condition()):
        assert monotonic() < end, f"waited {limit_s:g} s for {what}"
        await asyncio.sleep(0.01)
    return found
