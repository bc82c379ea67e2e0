"""Tells Caddy by DNS where the instances of a route are, without those on machines that have stopped responding.

Theory: the servers need many seconds to notice a lost node, and Caddy notices one only by failing requests. So this
process probes each machine of the routes that are in use. A refused connection counts as a response.
"""

import asyncio
import random
import socket
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from time import monotonic

import dns.exception
import dns.flags
import dns.message
import dns.rdatatype
import dns.rrset

from daemon.aio.scope import Scope
from daemon.ingress.forwarding import ALL, DOWN, OVERTIME, STREAM, WAITING, host_name
from daemon.model.networking.ingress import Upstream

_PROBE_S, _PROBES_A_SECOND = 0.3, 500
#: a machine is avoided when so many probes in a row have had no response, including the one that has just begun.
_SILENT = 4
_IN_USE_S, _DEADLINE_S = 10.0, 5.0
#: Caddy's work for each request grows with the response. A larger pool is sampled anew for each query.
_RECORDS_MAX = 64
#: a sticky route needs the same instances in each response, as many as a DNS message holds.
_STICKY_RECORDS_MAX = 900


def eligible_instances(
    pool: Sequence[Upstream], silent: Mapping[str, int], ejected: Collection[Upstream] = (), *, subset: str
) -> list[Upstream]:
    """The instances that get requests. Pure.

    `subset`: `ALL`; `CANARY` to prefer the canaries; or "" to exclude them. `silent`: the number of
    unanswered probes by address. A filter that would leave no instance is skipped, because the probes may be
    wrong.
    """
    allowed = [each for each in pool if subset or not each.is_canary]
    reachable = [each for each in allowed if silent.get(each.address, 0) < _SILENT] or allowed
    alive = [each for each in reachable if each not in ejected] or reachable
    if subset == ALL:
        return alive
    return [each for each in alive if each.is_canary] or alive


@lru_cache(8192)
def _response(query: bytes, upstreams: tuple[Upstream, ...], substitute: str, kind: str) -> bytes:
    """The response to a DNS query: the instances for SRV, and else the address that the name encodes.

    Both messages lack their id. `substitute`: the name for an empty pool. `kind`: that of the instances' names,
    unless the query is for streams. Raises: DNSException, ValueError.
    """
    response = dns.message.make_response(dns.message.from_wire(b"\0\0" + query))
    response.flags |= dns.flags.AA
    (question,) = response.question
    if question.rdtype == dns.rdatatype.SRV:
        if question.name.labels[1] == STREAM.encode():
            kind = STREAM
        records = [f"0 0 {each.port} {host_name(each, kind)}" for each in upstreams]
        if substitute:
            records.append(f"0 0 1 {substitute}")
    else:
        address = ip_address(bytes.fromhex(question.name.labels[0].decode()))
        is_asked = question.rdtype == (dns.rdatatype.A if address.version == 4 else dns.rdatatype.AAAA)
        records = [str(address)] if is_asked else []
    if records:
        response.answer.append(dns.rrset.from_text_list(question.name, 0, "IN", question.rdtype, records))
    return response.to_wire(max_size=65535)[2:]


class Upstreams:
    """The name server and the probes."""

    def __init__(self) -> None:
        self.pools: Mapping[str, Sequence[Upstream]] = {}
        self.sticky_pools: Collection[str] = ()
        self.is_ejected: Callable[[Upstream], bool] = lambda _: False
        #: whether Caddy can send a request's body after an attempt with the name `WAITING`.
        self.keeps_bodies = False
        #: the empty pools for which an instance is expected.
        self.awaited: Collection[str] = ()
        #: the stopping instances that may be listed again. Each is alone in its pools.
        self.in_overtime: Set[Upstream] = frozenset()
        #: pool -> when Caddy has last asked for it.
        self._asked: dict[str, float] = {}
        #: address -> the probes since its last response.
        self._silent: dict[str, int] = {}

    def _substitute(self, name: str) -> str:
        """The name in the record of an empty pool; "": it gets no record."""
        if name not in self.awaited:
            return DOWN
        return WAITING if self.keeps_bodies else ""

    def asked_since(self, time_s: float) -> tuple[str, ...]:
        """The pools that are in use, so that their instances are worth watching."""
        return tuple(name for name, at_s in self._asked.items() if at_s >= time_s)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Respond to one query."""
        with suppress(OSError, EOFError, ValueError, IndexError, dns.exception.DNSException):
            async with asyncio.timeout(_DEADLINE_S):
                length = int.from_bytes(await reader.readexactly(2))
                query = await reader.readexactly(min(512, length))
            # after the 12 bytes of the header come the length and text of the first label, `[SUBSET-]POOL`.
            # Only `_response`, which is cached, parses the whole query
            label = query[13 : 13 + query[12]].decode()
            name = label.rpartition("-")[2]
            if name in self.pools:
                self._asked[name] = monotonic()
            instances = self._instances(name, subset=label.removesuffix(name))
            substitute = "" if instances else self._substitute(name)
            kind = "" if self.in_overtime.isdisjoint(instances) else OVERTIME
            response = query[:2] + _response(query[2:], tuple(instances), substitute, kind)
            writer.write(len(response).to_bytes(2) + response)
        writer.close()

    def _instances(self, name: str, *, subset: str) -> list[Upstream]:
        """The instances of a pool that one DNS response lists."""
        pool = self.pools.get(name, ())
        ejected = set(filter(self.is_ejected, pool))
        instances = eligible_instances(pool, self._silent, ejected, subset=subset)
        if name in self.sticky_pools:
            instances = instances[:_STICKY_RECORDS_MAX]
        elif len(instances) > _RECORDS_MAX:
            instances = random.sample(instances, _RECORDS_MAX)
        return instances

    async def probe(self) -> None:
        """Keep connecting to the machines of the pools that are in use. Runs for ever."""
        async with Scope("probes") as scope:
            while True:
                self._asked = {
                    name: at_s for name, at_s in self._asked.items() if at_s > monotonic() - _IN_USE_S
                }
                ports = defaultdict(list)
                for name in self._asked:
                    pool = self.pools.get(name, ())
                    if len({instance.address for instance in pool}) <= 1:
                        continue  # there is no other machine to choose
                    for instance in pool:
                        ports[instance.address].append(instance.port)
                # each probe counts as unanswered until `_connect` resets the count
                self._silent = {address: self._silent.get(address, 0) + 1 for address in ports}
                for address, candidates in ports.items():
                    scope.spawn(self._connect(address, random.choice(candidates)), "probe")
                await asyncio.sleep(max(_PROBE_S, len(ports) / _PROBES_A_SECOND))

    async def _connect(self, address: str, port: int) -> None:
        with suppress(OSError), socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as sock:
            sock.setblocking(False)
            with suppress(ConnectionError):
                async with asyncio.timeout(_DEADLINE_S):
                    await asyncio.get_running_loop().sock_connect(sock, (address, port))
            self._silent[address] = 0
