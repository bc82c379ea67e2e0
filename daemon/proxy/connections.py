"""The life of one connection, for each kind of listener.

Theory: after the handshake the receiving proxy checks the intentions, connects to its service, and answers with one
byte. The sending proxy reads nothing from its client before that byte, so it can try another instance without losing
data, even if the catalog still lists an instance that has just stopped. A connection that cannot be made is reset.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field

from daemon.model.networking.connect import LOOPBACK, Traffic
from daemon.model.networking.intention import parts
from daemon.model.networking.route import INGRESS_IDENTITY
from daemon.proxy import sockets, tls
from daemon.proxy.relay import ByteCount, relay
from daemon.proxy.routes import Routes
from daemon.proxy.table import Endpoint, Exposed, Inbound, Listener, Outbound, Routed
lazy from daemon.proxy.expose import HEAD_MAX, Refused, forwarded

log = logging.getLogger("encamp.proxy")

ACCEPTED, DENIED, UNAVAILABLE = b"\0", b"\1", b"\2"
#: deadlines: of one TCP connection, of one instance with its handshake and answer, and of an exposed path.
CONNECT_S, HANDSHAKE_S, EXPOSED_S = 2.0, 10.0, 60.0
#: the source of connections that have proved no identity.
UNKNOWN = "unknown"


class Denied(Exception):
    """The intentions do not allow the connection."""


@dataclass(slots=True)
class _Counters:
    open: int = 0
    connections: int = 0
    denied: int = 0
    failed: int = 0
    sent: ByteCount = field(default_factory=ByteCount)
    received: ByteCount = field(default_factory=ByteCount)
    last_error: str = ""


class Connections:
    """Serves the connections of one allocation, and counts them."""

    def __init__(self, alloc_id: str, network: sockets.Namespace, routes: Routes) -> None:
        self._alloc_id = alloc_id
        self._network = network
        # other nodes are reached from the node's own network, as the catalog's addresses are meant
        self._node = sockets.Namespace()
        self._routes = routes
        self._counters: dict[tuple[str, str, str], _Counters] = {}

    async def serve(self, listener: Listener, client: socket.socket) -> None:
        """Serve an accepted connection until it ends."""
        with ExitStack() as owned:
            owned.enter_context(client)
            match listener:
                case Outbound():
                    await self._outbound(listener, client, owned)
                case Inbound():
                    await self._inbound(listener, client, owned)
                case Exposed():
                    await self._exposed(listener, client, owned)

    async def _outbound(self, listener: Outbound, client: socket.socket, owned: ExitStack) -> None:
        counters = self._counted("outbound", listener.source, listener.destination)
        try:
            context = self._routes.contexts.of(listener.source, is_server=False)
            instances = self._routes.candidates(listener.proxies, listener.datacenter)
            server = await self._first(
                listener.proxies, instances, lambda each: self._dial(each, context, listener.destination)
            )
        except Denied:
            counters.denied += 1
        except OSError as error:
            self._failed(counters, listener.destination, error)
        else:
            await _relay(client, owned.enter_context(server), counters)

    async def _connect_local(self, local: Endpoint, fallback: Endpoint | None) -> socket.socket:
        try:
            return await _connect(self._network, local)
        except ConnectionRefusedError:
            if fallback is None:
                raise
        return await _connect(self._network, fallback)

    async def _first[S: socket.socket](
        self, service: str, instances: list[Endpoint], connect: Callable[[Endpoint], Awaitable[S]]
    ) -> S:
        """A connection to the first instance that accepts one. Raises: OSError, Denied."""
        why = "it has no healthy instance"
        for instance in instances:
            try:
                sock = await connect(instance)
            except OSError as error:
                tls.clear_error_queue()
                self._routes.failed(instance)
                why = f"{instance.host}:{instance.port}: {_text(error)}"
            else:
                self._routes.connected(service, instance)
                return sock
        raise OSError(why)

    async def _dial(self, instance: Endpoint, context: ssl.SSLContext, destination: str) -> ssl.SSLSocket:
        """Connect to the proxy of one instance, and wait for its answer. Raises: OSError, Denied."""
        with ExitStack() as owned:
            plain = owned.enter_context(await _connect(self._node, instance))
            name = parts(destination)[1]
            sock = owned.enter_context(tls.wrap(context, plain, name))
            async with asyncio.timeout(HANDSHAKE_S):
                if (peer := await tls.handshake(sock)) != destination:
                    raise OSError(f"it has the certificate of {peer}")
                answer = await tls.complete(sock, lambda: sock.recv(1))
            if answer == DENIED:
                raise Denied
            if answer != ACCEPTED:
                raise OSError("its proxy cannot reach the service")
            owned.pop_all()
            return sock

    async def _inbound(self, listener: Inbound, client: socket.socket, owned: ExitStack) -> None:
        source, destination, sock = UNKNOWN, listener.services[0], None
        # Caddy speaks plain TLS, without the byte of the answer
        is_route = isinstance(listener, Routed)
        try:
            context = self._routes.contexts.of(destination, is_server=True)
            sock = owned.enter_context(tls.wrap(context, client))
            async with asyncio.timeout(HANDSHAKE_S):
                source, destination = await self._routes.contexts.accept(sock, listener.services)
            if is_route != (source == INGRESS_IDENTITY) or not (
                is_route or self._routes.allows(source, destination)
            ):
                raise Denied
            if listener.local is not None:
                server = owned.enter_context(await self._connect_local(listener.local, listener.fallback))
            else:
                instances = self._routes.candidates(destination)
                server = owned.enter_context(
                    await self._first(destination, instances, lambda each: _connect(self._node, each))
                )
            if not is_route:
                # one byte always fits into the buffer of a new connection
                sock.send(ACCEPTED)
        except Denied:
            self._counted("inbound", source, destination).denied += 1
            _refuse(sock, DENIED)
        except OSError as error:
            tls.clear_error_queue()
            # the ingress nodes probe this port without a handshake
            if not is_route or source != UNKNOWN or isinstance(error, ssl.SSLCertVerificationError):
                self._failed(self._counted("inbound", source, destination), destination, error)
            _refuse(sock, b"" if is_route or source == UNKNOWN else UNAVAILABLE)
        else:
            await _relay(sock, server, self._counted("inbound", source, destination))

    async def _exposed(self, listener: Exposed, client: socket.socket, owned: ExitStack) -> None:
        loop, data, request = asyncio.get_running_loop(), b"", None
        try:
            async with asyncio.timeout(EXPOSED_S):
                try:
                    while request is None:
                        if not (more := await loop.sock_recv(client, HEAD_MAX)):
                            return
                        request = forwarded(data := data + more, listener.paths)
                    server = await _connect(self._network, Endpoint(host=LOOPBACK, port=request[0]))
                    await loop.sock_sendall(owned.enter_context(server), request[1])
                    while answer := await loop.sock_recv(server, 4 * HEAD_MAX):
                        await loop.sock_sendall(client, answer)
                except Refused as refused:
                    await loop.sock_sendall(client, refused.answer)
            sockets.close(client)
        except OSError:
            pass  # the client gets a reset, as it would without a proxy

    def _counted(self, direction: str, source: str, destination: str) -> _Counters:
        return self._counters.setdefault((direction, source, destination), _Counters())

    def _failed(self, counters: _Counters, destination: str, error: OSError) -> None:
        counters.failed += 1
        counters.last_error = _text(error)
        # a client that retries in a loop must not fill the disk
        if counters.failed.bit_count() == 1:
            what = f"allocation {self._alloc_id}: connection to {destination}"
            log.warning("%s failed (%d so far): %s", what, counters.failed, counters.last_error)

    def traffic(self) -> Iterator[Traffic]:
        for (direction, source, destination), each in self._counters.items():
            yield Traffic(
                alloc_id=self._alloc_id,
                direction=direction,
                source=source,
                destination=destination,
                open=each.open,
                connections=each.connections,
                denied=each.denied,
                failed=each.failed,
                sent_bytes=each.sent.value,
                received_bytes=each.received.value,
                last_error=each.last_error,
            )


async def _connect(network: sockets.Namespace, endpoint: Endpoint) -> socket.socket:
    async with asyncio.timeout(CONNECT_S):
        return await network.connect(endpoint.host, endpoint.port)


async def _relay(client: socket.socket, server: socket.socket, counters: _Counters) -> None:
    counters.connections += 1
    counters.open += 1
    try:
        await relay(client, server, counters.sent, counters.received)
    finally:
        counters.open -= 1


def _refuse(sock: ssl.SSLSocket | None, answer: bytes) -> None:
    """Close gracefully, so that the peer gets the answer, or the alert of a failed handshake."""
    if sock is not None:
        try:
            if answer:
                sock.send(answer)
        except OSError:
            tls.clear_error_queue()  # the peer has given up
        sockets.close(sock)


def _text(error: OSError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the peer's certificate is not valid: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return f"TLS: {(error.reason or str(error)).lower().replace('_', ' ')}"
    if isinstance(error, ConnectionRefusedError):
        return "connection refused"
    return "no response in time" if isinstance(error, TimeoutError) else error.strerror or str(error)
