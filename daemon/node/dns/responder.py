"""Answers DNS queries over UDP and TCP: for programs of the machine, and for allocations on the bridge.

Theory: allocations send all their queries here, so names that are not ours are forwarded to the machine's name servers.
At the ports that the machine's own resolver asks, they are refused. Queries are read one per iteration of the event
loop, and each client has a limit, so a flood delays neither heartbeats nor other tasks.
"""

import asyncio
import importlib
import ipaddress
import logging
import random
import socket
from collections import Counter
from collections.abc import Callable, Container, Coroutine, Hashable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from daemon.aio.scope import Scope
from daemon.model.networking.service import ServiceInstance
from daemon.node.dns.aliases import Aliases, alias_at
from daemon.node.dns.lookup import TTL_S, Expiry, Lookup
from daemon.node.dns.upstream import Upstream, read_message, write_message
from daemon.node.network.sockets import bound
from daemon.node.services.loopback import substituted, substitutes
from daemon.rpc.transport.preauth_limit import files_for_others
lazy from daemon.node.dns.consul import ConsulNames
lazy from daemon.node.dns.zone import BadQuery, Question
lazy from daemon.node.network.kinds import AllNetworks

log = logging.getLogger("encamp.dns")

#: queries and connections in progress: in all, and of one address. Further ones are dropped.
_BUSY_MAX = 512
CLIENT_MAX = 128
#: each of them needs up to two open files. Where these are few, all together must fit into the agent's reserve.
_FILES_PER_QUERY = 8
#: interval of retries when a connection cannot be accepted.
_RETRY_S = 1.0
#: timeout of one query over TCP, with its answer.
_TCP_TIMEOUT_S = 15.0
#: how long a responder that closes goes on answering the datagrams that it has read; longer than a lookup.
_FINISH_S = 2.5
_QUERY_MAX = 1232
#: an answer with more instances takes so long that a thread builds it, in one order only.
_QUICK_MAX = 80
#: how many CNAME records are followed for one query.
_ALIASES_MAX = 3
_LOOPBACK = ipaddress.IPv4Network("127.0.0.0/8")


@dataclass(frozen=True, eq=False)
class Port:
    """How queries at one address and port are answered."""

    clients: Container[ipaddress.IPv4Address]
    #: names that are not ours are forwarded, and not refused.
    forwards: bool = False
    #: address of an instance -> the one that these clients get.
    substitutes: Mapping[str, str] = field(default_factory=dict)


@dataclass(eq=False)
class Listener:
    """The sockets of one address and port."""

    tcp: socket.socket
    udp: socket.socket
    how: Port
    #: an earlier agent has opened it, and this one has not asked for it yet.
    is_inherited: bool = False
    loops: list[asyncio.Task[None]] = field(default_factory=list)


class Responder:
    """The node's DNS server. Owned by the node agent; closes its `Lookup`."""

    def __init__(self, lookup: Lookup, aliases: Aliases | None = None) -> None:
        self._lookup = lookup
        self._aliases = aliases
        self._upstream = Upstream()
        self._recent = RecentAnswers()
        self._scope = Scope("dns")
        self._datagrams = Scope("dns datagrams")
        #: by address and port.
        self.listeners: dict[tuple[str, int], Listener] = {}
        #: set when a name of ours or an alias is asked for, or a task gets no other name server.
        self.is_used = asyncio.Event()
        #: the interface that exists as long as there are such tasks.
        self.bridge = ""
        self._building = asyncio.Lock()
        self._busy: Counter[str] = Counter()
        self._is_loaded = False
        #: the port on the loopback interface; 0: nothing is answered there.
        self.port = 0
        #: the first address and port on the loopback interface at which it answers.
        self.local: tuple[str, int] | None = None
        #: None: names below `consul.` are not ours.
        self.consul: ConsulNames | None = None

    def open(self, address: str, port: int, networks: AllNetworks, host_ip: str) -> None:
        """Listen at this address of the loopback interface, and at that of the bridge.

        `host_ip`: the address at which the node registers its services.
        """
        self.port = self.listen(address, port, Port(_LOOPBACK), "ports.dns")
        if (bridge := networks.bridge) is not None:
            how = Port(bridge.network, forwards=True, substitutes=substitutes(host_ip, bridge.gateway))
            networks.lead_dns_to(self.listen(bridge.gateway, port, how, "ports.dns"))
            networks.on_dns_client = self.is_used.set
            self.bridge = bridge.name

    def listen(self, address: str, port: int, how: Port, setting: str, *, must_exist: bool = False) -> int:
        """Returns the port; 0: it cannot be used, which is only logged, with the setting that changes it."""
        listener = self.listeners.get((address, port))
        if listener is not None and listener.is_inherited:
            listener.how, listener.is_inherited = how, False
        else:
            try:
                with ExitStack() as opened:
                    tcp = opened.enter_context(
                        bound(socket.SOCK_STREAM, address, port, must_exist=must_exist)
                    )
                    port = int(tcp.getsockname()[1])
                    udp = opened.enter_context(bound(socket.SOCK_DGRAM, address, port))
                    opened.pop_all()
            except OSError as error:
                log.info("cannot serve DNS at %s:%d: %s; set %s", address, port, error.strerror, setting)
                return 0
            self.serve(Listener(tcp, udp, how))
        if self.local is None and address.startswith("127."):
            self.local = address, port
        log.info("DNS listening on %s:%d", address, port)
        return port

    def serve(self, listener: Listener) -> None:
        """Answer at sockets that are open already, and own them."""
        address, port = listener.udp.getsockname()
        self.listeners[address, port] = listener
        if port == 53:
            self._upstream.own.add(address)
        for loop in (self._receive, self._accept):
            listener.loops.append(self._scope.keep("DNS", partial(loop, listener), address))

    async def _receive(self, listener: Listener) -> None:
        loop, udp = asyncio.get_running_loop(), listener.udp
        while True:
            query, sender = await loop.sock_recvfrom(udp, _QUERY_MAX)
            port = listener.how
            # other machines can send packets to the bridge's address, too
            if ipaddress.IPv4Address(sender[0]) in port.clients:
                if answer := self._recent.answer(port, query, loop.time()):
                    _send(udp, answer, sender)
                else:
                    self._admit(self._datagrams, sender[0], self._serve_datagram(udp, query, sender, port))
            await asyncio.sleep(0)

    async def _accept(self, listener: Listener) -> None:
        # one at a time: asyncio's own server opens a hundred before it lets us refuse the first
        while True:
            try:
                connection, sender = await asyncio.get_running_loop().sock_accept(listener.tcp)
            except OSError as error:
                log.warning("a connection for DNS was not accepted: %s", error)
                await asyncio.sleep(_RETRY_S)
                continue
            self._connected(connection, sender[0], listener.how)
            await asyncio.sleep(0)

    def _connected(self, connection: socket.socket, client: str, port: Port) -> None:
        is_known = ipaddress.IPv4Address(client) in port.clients
        if is_known and (
            serving := self._admit(self._scope, client, self._serve_stream(connection, client, port))
        ):
            serving.add_done_callback(lambda _: connection.close())
        else:
            connection.close()

    def _admit(self, scope: Scope, client: str, work: Coroutine[Any, Any, None]) -> asyncio.Task[None] | None:
        most = min(_BUSY_MAX, files_for_others() // _FILES_PER_QUERY)
        if self._busy.total() >= most or self._busy[client] >= min(CLIENT_MAX, most // 2):
            work.close()
            return None
        self._busy[client] += 1
        serving = scope.spawn(work, client)
        serving.add_done_callback(lambda _: self._release(client))
        return serving

    def _release(self, client: str) -> None:
        self._busy[client] -= 1
        if not self._busy[client]:
            del self._busy[client]

    async def _serve_datagram(
        self, udp: socket.socket, query: bytes, sender: tuple[str, int], port: Port
    ) -> None:
        if answer := await self._answer(query, sender[0], port, is_stream=False):
            _send(udp, answer, sender)

    async def _serve_stream(self, connection: socket.socket, client: str, port: Port) -> None:
        with suppress(OSError, EOFError), ExitStack() as opened:
            reader, writer = await asyncio.open_connection(sock=connection)
            opened.callback(writer.transport.abort)
            while True:
                async with asyncio.timeout(_TCP_TIMEOUT_S):
                    answer = await self._answer(
                        (await read_message(reader))[:_QUERY_MAX], client, port, is_stream=True
                    )
                    if not answer:
                        return
                    await write_message(writer, answer)
                await asyncio.sleep(0)

    async def _answer(
        self, query: bytes, client: str, port: Port, *, is_stream: bool, depth: int = 0
    ) -> bytes:
        """The response; empty if the query gets no response. `depth`: how many CNAME records have led to this query."""
        if not self._is_loaded:
            # the library needs a tenth of a second to load, and many nodes are never asked
            await asyncio.to_thread(importlib.import_module, "daemon.node.dns.zone")
            self._is_loaded = True
        try:
            question = Question(query, is_stream=is_stream, with_consul=self.consul is not None)
        except BadQuery as bad:
            return bad.answer
        if not question.is_ours:
            if not port.forwards:
                if self.consul is not None and (address := question.reversed_address):
                    return question.pointer(await self.consul.node_at(address))
                return question.refusal()
            return await self._answer_foreign(
                question, query, "" if depth else client, port, is_stream=is_stream
            )
        if self._aliases is not None and self._aliases.is_sealed(client):
            return question.addresses(())
        self.is_used.set()
        now_s = asyncio.get_running_loop().time
        expiry = Expiry(now_s() + TTL_S)
        if question.is_consul and self.consul is not None:
            found = await self.consul.find(question, expiry)
        else:
            found = (
                await self._lookup.instances(question.namespace, question.service, expiry)
                if question.service
                else ()
            )
        if found is None:
            return question.failure()
        wanted = question.selected(substituted(found, port.substitutes))
        answers = await self._answers(question, random.sample(wanted, len(wanted)), client, port, depth)
        if not (is_stream or depth):
            self._recent.keep(port, query, answers, now_s(), expiry.at_s)
        return answers.answer(query)

    async def _answer_foreign(
        self, question: Question, query: bytes, client: str, port: Port, *, is_stream: bool
    ) -> bytes:
        """For a name outside our zones. `client`: whose aliases and name servers count; "": nobody's."""
        servers: tuple[str, ...] = ()
        network = ""
        if self._aliases is not None and client:
            known = self._aliases.of_jobs(client)
            if (address := question.reversed_address) and (alias := alias_at(known, address)):
                return question.pointer(alias)
            own = await self._aliases.find(known, question.name, port.substitutes)
            if own is not None:
                self.is_used.set()
                return question.addresses(random.sample(own, len(own)))
            if chosen := next((each for each in known if each.servers), None):
                servers, network = chosen.servers, chosen.network
        return (
            await self._upstream.forward(query, servers, network, is_stream=is_stream) or question.failure()
        )

    async def _answers(
        self, question: Question, wanted: Sequence[ServiceInstance], client: str, port: Port, depth: int
    ) -> Rotation:
        if depth < _ALIASES_MAX and (onward := question.onward(wanted)):
            found = await self._answer(
                onward, client, replace(port, forwards=True), is_stream=False, depth=depth + 1
            )
            answer = question.canonical(onward, found)
        elif min(len(wanted), question.instances_max) > _QUICK_MAX:
            async with self._building:
                answer = await asyncio.to_thread(question.answer, wanted)
        else:
            return Rotation(wanted, question.answer)
        return Rotation((), lambda _: answer)

    async def drop(self, is_meant: Callable[[Listener], bool]) -> None:
        """Close some listeners."""
        for place, listener in list(self.listeners.items()):
            if is_meant(listener):
                for each in listener.loops:
                    each.cancel()
                await asyncio.wait(listener.loops)
                listener.tcp.close()
                listener.udp.close()
                del self.listeners[place]

    async def close(self) -> None:
        """Stop listening. Idempotent."""
        try:
            await self._scope.close()
            # a client notices a closed connection at once, but a dropped datagram only after its timeout
            with suppress(TimeoutError):
                async with asyncio.timeout(_FINISH_S):
                    await self._datagrams.drain()
        finally:
            await self._datagrams.close()
            await self._lookup.close()
            await self.drop(lambda _: True)


def _send(udp: socket.socket, answer: bytes, client: tuple[str, int]) -> None:
    # as with any lost packet, the client asks again
    with suppress(OSError):
        udp.sendto(answer, client)


# Remembers answers for as long as their data is valid, because building one takes ten times as long as sending it.

_QUERIES_MAX = 4096
#: all answers are dropped this often, so that those which nobody asks for again take no memory.
_SWEEP_S = 10.0


class Rotation:
    """The answers to one query. Each begins with the next instance, because most programs take the first address."""

    def __init__(
        self, instances: Sequence[ServiceInstance], build: Callable[[Sequence[ServiceInstance]], bytes]
    ) -> None:
        self._instances = list(instances)
        self._build = build
        self._answers: list[bytes] = []
        self._turn = -1

    def answer(self, query: bytes) -> bytes:
        """The next answer, with the id of this query."""
        at = self._turn = (self._turn + 1) % max(1, len(self._instances))
        if at == len(self._answers):
            self._answers.append(self._build(self._instances[at:] + self._instances[:at])[2:])
        return query[:2] + self._answers[at]


class RecentAnswers:
    """By the bytes of the query without its id."""

    def __init__(self) -> None:
        self._kept: dict[tuple[Hashable, bytes], tuple[float, Rotation]] = {}
        self._sweep_s = 0.0

    def answer(self, port: Hashable, query: bytes, now_s: float) -> bytes | None:
        """The answer to a query that arrived at this port; None when it must be looked up."""
        kept = self._kept.get((port, query[2:]))
        return kept[1].answer(query) if kept is not None and now_s < kept[0] else None

    def keep(self, port: Hashable, query: bytes, answers: Rotation, now_s: float, until_s: float) -> None:
        """Remember the answers to a query."""
        if len(self._kept) >= _QUERIES_MAX or now_s >= self._sweep_s:
            self._kept.clear()
            self._sweep_s = now_s + _SWEEP_S
        self._kept[port, query[2:]] = until_s, answers
