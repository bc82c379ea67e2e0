"""The calling side for agents: a connection to one of several servers, with calls in both directions.

Theory: there is one connection at a time. When it is lost, its calls in flight fail at once. The client then tries the
next server after a short wait with jitter. A call that comes in the meantime waits for a few seconds at most. The
client also fails over from a server that has no leader or does not answer (failover.py). On each new connection `greet`
runs first, then the client calls `on_connect`, so that a node can register again.
"""

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import zmq

from daemon.aio.retry import backoff_s
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.operation import OPERATIONS, Operation
from daemon.model.base import decode, encode
from daemon.model.errors import DeadlineExceeded, EncampError, PermissionDenied, Unavailable
from daemon.rpc.address import Address
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.failover import Failover
from daemon.rpc.peer import Peer
from daemon.rpc.stream import Stream
from daemon.rpc.timeouts import FAILOVER_MAX_S
from daemon.rpc.transport.curve import Credentials
from daemon.rpc.transport.handshake import is_unconfirmed
from daemon.rpc.transport.link import Link

log = logging.getLogger("encamp.rpc")


#: seconds in which a server must accept a connection before the client tries the next one, at first.
CONNECT_S = 3.0
#: default of how many seconds a call waits for a connection.
READY_S = 5.0
_BACKOFF_MAX_S = 2.0
#: longest wait after a server has refused our key: an operator has to fix that first.
_REFUSED_MAX_S = 10.0


def patience_s(round_: int) -> float:
    """How many seconds a server has to accept a connection, in the first, second, ... round over all servers.

    When thousands of clients connect at once, a server needs longer for each. If they all gave up after the same short
    time, it would never finish a handshake.
    """
    return min(CONNECT_S * 2.0 ** min(round_ - 1, 10), FAILOVER_MAX_S)


class Client:
    """Calls one of the servers at `addresses`. `dispatcher` serves the calls that the server makes to us."""

    def __init__(
        self,
        addresses: Address | Sequence[Address],
        dispatcher: Dispatcher | None = None,
        *,
        credentials: Credentials | None = None,
        greet: Callable[[Peer], Awaitable[None]] | None = None,
        on_connect: Callable[[], None] | None = None,
        random_: random.Random | None = None,
        ready_s: float = READY_S,
        link: type[Link] = Link,
        discover: Callable[[], Awaitable[Sequence[Address]]] | None = None,
        explain_refusal: Callable[[Address], Awaitable[EncampError | None]] | None = None,
    ) -> None:
        """`ready_s`: how long a call waits when there is no connection. `link`: the class that makes one connection;
        the simulation has its own. `discover`: finds the addresses; it is called before the first connection, and again
        each time that no address has answered. `explain_refusal`: may find out why a server refuses our key."""
        self._addresses = [addresses] if isinstance(addresses, Address) else list(addresses)
        self._dispatcher = dispatcher or Dispatcher()
        self._credentials = credentials
        self._greet = greet
        self._on_connect = on_connect
        self._random = random_ or random.Random()
        self._ready_s = ready_s
        self._discover = discover
        self._explain_refusal = explain_refusal
        self._refusal: EncampError | None = None
        self._must_discover = discover is not None
        self._context: zmq.Context[zmq.Socket[bytes]] | None = None
        self._link_type = link
        self._link: Link | None = None
        self._changed = Signal()
        #: how many connections it has had; the server may be another one whenever this changes.
        self.connections = 0
        self._why = "no server has responded yet"
        #: the servers whose last handshake broke off.
        self._broken_off: set[Address] = set()
        self._failover = Failover()
        self._scope = Scope("rpc client", on_failure=self._failed)
        self._closing = Scope("closed connections")

    @property
    def address(self) -> Address:
        """The server that we are connected to, or the first one that the client will try."""
        return self._link.address if self._link is not None else self._addresses[0]

    @property
    def connected(self) -> bool:
        """Whether a call can be sent at once."""
        return self._link is not None and not self._link.peer.closed

    async def start(self) -> None:
        """Start connecting. Calls may be made at once.

        Raises: InvalidInput when an address needs keys and there are none.
        """
        if self._credentials is None:
            for address in self._addresses:
                address.need_keys()
        # each agent starts with another server, so that the servers share the load
        self._random.shuffle(self._addresses)
        self._context = self._link_type.context()
        self._scope.spawn(self._keep_connected(self._context), "connection")

    async def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> A:
        """Call a unary method. Raises what Peer.call raises; Unavailable, with the reason, when no server answers."""
        return decode(await self.call_raw(method.name, encode(request), timeout_s=timeout_s), method.response)

    async def call_raw(self, name: str, body: bytes, *, timeout_s: float = 10.0) -> bytes:
        """The same as `call`, for a body that the caller has encoded. The answer stays encoded, too."""
        loop, method = asyncio.get_running_loop(), OPERATIONS.get(name)
        is_urgent = method is not None and method.is_urgent
        if self._link is not None and self.connected:
            peer = self._link.peer
        else:
            # the server gets only what is left of the time, so a timeout is no reason to leave it
            is_urgent = False
            until = loop.time() + timeout_s
            peer = await self._ready(timeout_s)
            timeout_s = until - loop.time()
        try:
            answer = await peer.call_raw(name, body, timeout_s=timeout_s)
        except Unavailable as error:
            if error.details.get("no_leader"):
                self._on_failure(peer, self._failover.should_switch, error)
            raise
        except DeadlineExceeded as error:
            if is_urgent:
                self._on_failure(peer, self._failover.should_switch_after_timeout, error)
            raise
        if method is not None and method.is_write:
            self._failover.reset()
        return answer

    def _on_failure(self, peer: Peer, should_switch: Callable[[float], bool], why: EncampError) -> None:
        """A call has failed. That counts only if its connection is still the one in use."""
        link, now = self._link, asyncio.get_running_loop().time()
        if link is not None and link.peer is peer and not link.lost.done() and should_switch(now):
            self._closing.spawn(self._fail_over(link, why), "change of server")

    async def _fail_over(self, link: Link, why: EncampError) -> None:
        """Move to the next server, if there is one. Others may have become known since the last discovery."""
        known: Sequence[Address] = self._addresses
        if len(known) == 1 and self._discover is not None:
            known = await self._discover()
        if not link.lost.done() and any(address != link.address for address in known):
            link.lost.set_result(Unavailable(f"{link.address} was left: {why}", retry_after_s=1))

    def use(self, addresses: Sequence[Address]) -> None:
        """Use another list of servers. The connection stays if its server is still in the list."""
        if not addresses or set(addresses) == set(self._addresses):
            return
        self._addresses = list(addresses)
        self._random.shuffle(self._addresses)
        self._must_discover = self._discover is not None
        link = self._link
        if link is not None and link.address not in self._addresses and not link.lost.done():
            link.lost.set_result(Unavailable(f"{link.address} is no longer configured", retry_after_s=1))

    @asynccontextmanager
    async def stream[Q](self, method: Operation[Q, Any], request: Q) -> AsyncIterator[Stream]:
        """Open a stream."""
        async with (await self._ready(self._ready_s)).stream(method, request) as stream:
            yield stream

    async def _ready(self, timeout_s: float) -> Peer:
        """The peer, as soon as there is a connection."""
        loop = asyncio.get_running_loop()
        until = loop.time() + min(timeout_s, self._ready_s)
        while self._link is None or not self.connected:
            seen = self._changed.value
            if self._context is None or not await self._changed.wait_past(seen, until - loop.time()):
                if self._refusal is not None:
                    raise PermissionDenied(self._refusal.message, **self._refusal.details)
                raise Unavailable(f"no server can be reached: {self._why}", retry_after_s=1, unsent=True)
        return self._link.peer

    async def _keep_connected(self, context: zmq.Context[zmq.Socket[bytes]]) -> None:
        round_ = place = tries = 0
        last: Address | None = None
        while True:
            if self._must_discover and self._discover is not None:
                self._must_discover = False
                found = list(await self._discover()) or self._addresses
                # the server that was just left, or did not answer, comes last
                self._addresses, place = sorted(found, key=lambda each: each == last), 0
            last = self._addresses[place]
            link = self._link_type(context, last, self._dispatcher, self._credentials, round_)
            try:
                await link.established(patience_s(self._round(tries)))
                if self._greet is not None:
                    await self._greet(link.peer)
                tries = 0
                self._broken_off.clear()
                self._use(link)
                error = await link.lost
            except EncampError as caught:
                error = self._confirmed(caught, last)
            finally:
                self._link = None
                link.close()
                # a slow handler must not delay the connection to the next server
                self._closing.spawn(link.peer.close(), "close peer")
            if error.details.get("key_refused") and self._explain_refusal is not None:
                self._refusal = self._refusal or await self._explain_refusal(last)
            self._note(error, tries)
            place, tries = place + 1, tries + 1
            if place >= len(self._addresses):
                round_, place = round_ + 1, 0
                self._must_discover = self._discover is not None
            await asyncio.sleep(self._wait_s(error, tries))

    def _confirmed(self, error: EncampError, address: Address) -> EncampError:
        """The error of a connection attempt. It blames the keys only from the second time in a row."""
        if not is_unconfirmed(error):
            self._broken_off.discard(address)
        elif address not in self._broken_off:
            self._broken_off.add(address)
            return Unavailable(f"the connection to {address} broke off during the handshake", retry_after_s=1)
        return error

    def _round(self, tries: int) -> int:
        """Number of the current round over all servers and all their keys, after `tries` failures in a row."""
        keys = len(self._credentials.servers) if self._credentials is not None else 1
        return 1 + tries // (len(self._addresses) * keys)

    def _wait_s(self, error: EncampError, tries: int) -> float:
        """Seconds until the next try. The wait grows after each round without success, not after each try."""
        max_s = _REFUSED_MAX_S if isinstance(error, PermissionDenied) else _BACKOFF_MAX_S
        return backoff_s(self._round(tries), first_s=0.1, max_s=max_s, random_=self._random)

    def _use(self, link: Link) -> None:
        self._link = link
        self._refusal = None
        self.connections += 1
        self._changed.notify()
        if self._on_connect is not None:
            self._on_connect()

    def _note(self, error: EncampError, tries: int) -> None:
        if str(error) != self._why or tries == 0:
            log.warning("%s; trying again%s", error, " elsewhere" if len(self._addresses) > 1 else "")
        self._why = str(error)

    def _failed(self, task: str, error: BaseException) -> None:
        self._why = f"{task} failed: {error}"
        log.critical("%s", self._why, exc_info=error)

    async def close(self) -> None:
        """End all calls and the connection. Idempotent."""
        await self._scope.close()
        await self._closing.close()
        context, self._context = self._context, None
        self._why = "the client is closed"
        self._changed.notify()
        if context is not None:
            context.term()
