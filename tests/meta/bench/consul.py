"""The part of the workload `services` about Consul's API and names."""

import asyncio
import re
import sys
import time
from collections.abc import AsyncIterator
from contextlib import closing
from functools import partial

from daemon.aio.scope import Scope
from daemon.api import catalog as api
from daemon.model.networking.consul import CatalogMember, LocalAgent
from daemon.node.consul.clients import Clients
from daemon.node.consul.feed import changes
from daemon.node.consul.listener import ApiListener
from daemon.node.dns.consul import ConsulNames
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.responder import Port, Responder
from daemon.node.identity import Identity
from daemon.rpc.address import Address
from daemon.rpc.client import Client
from tests.meta.bench.cluster import node_id
from tests.meta.bench.fleet_site import Site
from tests.meta.bench.report import Figure

CLIENTS, NAMES, QUERIES = 100, 100, 50_000
SETTLE_S = 1.0
_DEFAULT = ("default",)
_AGENT = LocalAgent(member=CatalogMember(id=node_id(0), name="bench", address="10.0.0.1", datacenter="dc1"))
#: sends COUNT queries to PORT for the names on its input, 32 at a time. Each answer must have a record.
_ASKER = """
import socket, sys, dns.message
port, count = map(int, sys.argv[1:])
queries = [dns.message.make_query(f"{name}.service.consul", "SRV").to_wire() for name in sys.stdin.read().split()]
with socket.socket(type=socket.SOCK_DGRAM) as udp:
    udp.connect(("127.0.0.1", port))
    udp.settimeout(30)
    for at in range(count + 32):
        if at < count:
            udp.send(queries[at % len(queries)])
        if at >= 32:
            assert udp.recv(2000)[6:8] != b"\\0\\0"
"""


def _identity(number: int) -> Identity:
    return Identity(node_id=node_id(number), secret_id=f"secret-{number}")


async def measure(here: Site, names: list[str], rest_s: float, scale: float) -> list[Figure]:
    """`names`: of the services; the last five are removed."""
    server = Client(Address("ipc", here.socket))
    await server.start()
    try:
        queries = max(2000, round(QUERIES * scale))
        return [*await _api(here, server, names, rest_s), await _dns(server, names[:-5], queries)]
    finally:
        await server.close()


async def _api(here: Site, server: Client, names: list[str], rest_s: float) -> list[Figure]:
    before = (await here.shares(rest_s))["leader"]
    with closing(ApiListener(partial(changes, _identity(0), server, _DEFAULT))) as listener:
        port = listener.listen("127.0.0.1", 0)
        async with Scope("clients") as scope:
            scope.spawn(listener.run(_AGENT), "api")
            # the worst case for the leader: each client asks another node
            for number in range(1, CLIENTS):
                feed = changes(_identity(number), server, _DEFAULT)
                await anext(feed)
                scope.spawn(_drain(feed), "feed")
            delays = []
            for name in names[-5:]:
                paths = [
                    "health/state/any",
                    *9 * ["catalog/services"],
                    *(CLIENTS - 10) * [f"health/service/{name}"],
                ]
                indexes = {path: await _get(port, path) for path in set(paths)}
                waiting = [
                    scope.spawn(_get(port, f"{path}?index={indexes[path]}"), "client") for path in paths
                ]
                await asyncio.sleep(SETTLE_S)
                if not delays:
                    share = (await here.shares(rest_s))["leader"]
                assert not any(each.done() for each in waiting)
                (found,) = (
                    await here.client.call(api.SERVICE_GET, api.ServiceGetRequest(name=name))
                ).instances
                began = time.monotonic()
                await here.client.call(api.SERVICE_DELETE, api.ServiceDeleteRequest(name=name, id=found.id))
                await asyncio.gather(*waiting)
                delays.append(1000 * (time.monotonic() - began))
    return [
        Figure(
            name="services.consul",
            value=share - before,
            unit="% of a core",
            better="lower",
            includes=f"what {CLIENTS} waiting clients of Consul's API, each on another node, add to the idle leader",
            phases={"without them": before, "with them": share},
        ),
        Figure(
            name="services.consul_change",
            value=max(delays),
            unit="ms",
            better="lower",
            includes=f"from the removal of an instance until all {CLIENTS} clients have an answer, ten of them about "
            "all services; the slowest of five",
            repeats=delays,
        ),
    ]


async def _drain(feed: AsyncIterator[object]) -> None:
    async for _ in feed:
        pass


async def _get(port: int, target: str) -> int:
    """The index of the answer."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write(f"GET /v1/{target} HTTP/1.0\r\n\r\n".encode())
        found = re.search(rb"x-consul-index: (\d+)", await reader.read())
    assert found is not None
    return int(found[1])


async def _dns(server: Client, names: list[str], queries: int) -> Figure:
    lookup = Lookup(_identity(0), server)
    responder = Responder(lookup)
    responder.consul = ConsulNames(lookup, _DEFAULT, _AGENT)
    port = responder.listen("127.0.0.1", 0, Port(Clients()), "")

    async def rate(asked: list[str], count: int) -> float:
        began = time.process_time()
        asker = await asyncio.create_subprocess_exec(
            sys.executable, "-c", _ASKER, str(port), str(count), stdin=asyncio.subprocess.PIPE
        )
        await asker.communicate(" ".join(asked).encode())
        assert asker.returncode == 0
        return count / (time.process_time() - began)

    try:
        await rate(names[:1], 32)
        usual, cold = await rate(names[:NAMES], queries), await rate(names[NAMES:], len(names[NAMES:]))
    finally:
        await responder.close()
    return Figure(
        name="services.dns",
        value=usual,
        unit="queries/s",
        better="higher",
        includes=f"SRV queries over UDP for {NAMES} services, for each second of the node's processor time",
        phases={"each for another service": cold},
    )
