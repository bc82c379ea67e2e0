"""Answers DNS queries over UDP and TCP: for programs of the machine, and for allocations on the bridge.

Theory: allocations send all their queries here, so names that are not ours are forwarded to the machine's name servers.
On the loopback interface they are refused: there the machine's own resolver is the one that asks. Queries are read one
per iteration of the event loop, and each client has a limit, so a flood delays neither heartbeats nor other tasks.
"""

from __future__ import annotations

import asyncio
import importlib
import ipaddress
import logging
import random
import socket
from collections import Counter
from collections.abc import Coroutine
from contextlib import ExitStack, suppress
from typing import Any

from daemon.aio.scope import Scope
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.upstream import Upstream, read_message, write_message
from daemon.node.network.kinds import AllNetworks
from daemon.node.services.loopback import substituted, substitutes
from daemon.rpc.transport.preauth_limit import files_for_others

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
_QUERY_MAX = 1232
#: ip(7): the address need not exist yet, and the bridge only does while an allocation uses it.
_IP_FREEBIND = 15
_LOOPBACK = ipaddress.IPv4Network("127.0.0.0/8")


class Responder:
    """The node's DNS server. Owned by the node agent."""

    def __init__(self, lookup: Lookup) -> None:
        self._lookup = lookup
        self._upstream = Upstream()
        #: address of an instance -> the one that clients on the bridge get.
        self._for_bridge: dict[str, str] = {}
        self._scope = Scope("dns")
        self._sockets = ExitStack()
        self._busy: Counter[str] = Counter()
        self._is_loaded = False
        #: the port on the loopback interface; 0: nothing is answered there.
        self.port = 0

    async def open(self, address: str, port: int, networks: AllNetworks, host_ip: str) -> None:
        """Listen at this address of the loopback interface, and at that of the bridge. A port in use is only logged.

        `host_ip`: the address at which the node registers its services.
        """
        self.port = await self._listen(address, port, _LOOPBACK)
        if (bridge := networks.bridge) is not None:
            self._for_bridge = substitutes(host_ip, bridge.gateway)
            networks.lead_dns_to(await self._listen(bridge.gateway, port, bridge.network))

    async def _listen(self, address: str, port: int, clients: ipaddress.IPv4Network) -> int:
        try:
            with ExitStack() as opened:
                tcp, udp = (
                    opened.enter_context(socket.socket(type=kind))
                    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)
                )
                tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                for each in (tcp, udp):
                    each.setblocking(False)
                    each.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
                    each.bind((address, port))
                    port = each.getsockname()[1]
                tcp.listen()
                self._sockets.push(opened.pop_all())
        except OSError as error:
            log.info("cannot serve DNS at %s:%d: %s; set ports.dns", address, port, error.strerror)
            return 0
        self._scope.spawn(self._receive(udp, clients), address)
        self._scope.spawn(self._accept(tcp, clients), address)
        log.info("DNS is answered at %s:%d", address, port)
        return port

    async def _receive(self, udp: socket.socket, clients: ipaddress.IPv4Network) -> None:
        while True:
            query, sender = await asyncio.get_running_loop().sock_recvfrom(udp, _QUERY_MAX)
            self._admit(sender[0], clients, self._serve_datagram(udp, query, sender))
            await asyncio.sleep(0)

    async def _accept(self, tcp: socket.socket, clients: ipaddress.IPv4Network) -> None:
        # one at a time: asyncio's own server opens a hundred before it lets us refuse the first
        while True:
            try:
                connection, sender = await asyncio.get_running_loop().sock_accept(tcp)
            except OSError as error:
                log.warning("a connection for DNS was not accepted: %s", error)
                await asyncio.sleep(_RETRY_S)
                continue
            self._connected(connection, sender[0], clients)
            await asyncio.sleep(0)

    def _connected(self, connection: socket.socket, client: str, clients: ipaddress.IPv4Network) -> None:
        if serving := self._admit(client, clients, self._serve_stream(connection, client)):
            serving.add_done_callback(lambda _: connection.close())
        else:
            connection.close()

    def _admit(
        self, client: str, clients: ipaddress.IPv4Network, work: Coroutine[Any, Any, None]
    ) -> asyncio.Task[None] | None:
        # other machines can send packets to the bridge's address, too
        is_known = ipaddress.IPv4Address(client) in clients
        most = min(_BUSY_MAX, files_for_others() // _FILES_PER_QUERY)
        if not is_known or self._busy.total() >= most or self._busy[client] >= min(CLIENT_MAX, most // 2):
            work.close()
            return None
        self._busy[client] += 1
        serving = self._scope.spawn(work, client)
        serving.add_done_callback(lambda _: self._release(client))
        return serving

    def _release(self, client: str) -> None:
        self._busy[client] -= 1
        if not self._busy[client]:
            del self._busy[client]

    async def _serve_datagram(self, udp: socket.socket, query: bytes, sender: tuple[str, int]) -> None:
        if answer := await self._answer(query, sender[0], is_stream=False):
            # as with any lost packet, the client asks again
            with suppress(OSError):
                udp.sendto(answer, sender)

    async def _serve_stream(self, connection: socket.socket, client: str) -> None:
        with suppress(OSError, EOFError), ExitStack() as opened:
            reader, writer = await asyncio.open_connection(sock=connection)
            opened.callback(writer.transport.abort)
            while True:
                async with asyncio.timeout(_TCP_TIMEOUT_S):
                    answer = await self._answer(
                        (await read_message(reader))[:_QUERY_MAX], client, is_stream=True
                    )
                    if not answer:
                        return
                    await write_message(writer, answer)
                await asyncio.sleep(0)

    async def _answer(self, query: bytes, client: str, *, is_stream: bool) -> bytes:
        """The answer; empty when there is none."""
        if not self._is_loaded:
            # the library needs a tenth of a second to load, and many nodes are never asked
            await asyncio.to_thread(importlib.import_module, "daemon.node.dns.zone")
            self._is_loaded = True
        from daemon.node.dns.zone import BadQuery, Question

        try:
            question = Question(query, is_stream=is_stream)
        except BadQuery as bad:
            return bad.answer
        is_on_bridge = not ipaddress.IPv4Address(client).is_loopback
        if not question.is_ours:
            if not is_on_bridge:
                return question.refusal()
            return await self._upstream.forward(query, is_stream=is_stream) or question.failure()
        found = await self._lookup.instances(question.namespace, question.service) if question.service else ()
        if found is None:
            return question.failure()
        if is_on_bridge:
            found = substituted(found, self._for_bridge)
        # most programs take the first address
        return question.answer(random.sample(found, len(found)))

    async def close(self) -> None:
        """Stop listening. Idempotent."""
        await self._scope.close()
        self._sockets.close()
