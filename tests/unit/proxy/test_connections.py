"""Two proxies on the loopback interface, with real sockets and real TLS."""

import asyncio
import hashlib
import os
import socket
from contextlib import closing

import pytest
from msgspec.structs import replace

from daemon.api.templates import Found
from daemon.model.networking.intention import Intention
from daemon.model.networking.service import ServiceInstance
from daemon.node.connect.routing import absent
from daemon.proxy import connections, members
from daemon.proxy.members import Members
from daemon.proxy.table import Absent, Endpoint, Exposed, Inbound, Member, Outbound, Table
from daemon.server.authorities import signing
from tests.support.meshkit import HOUR_NS, certificate, new_root

pytestmark = pytest.mark.real_time
HOST, WEB, DB = "127.0.0.1", "default/web", "default/db"


async def echo(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
        await writer.drain()


class Site:
    """`near` has the upstream, and `far` the service."""

    def __init__(self):
        self.root = new_root()
        self.near, self.far = Members(), Members()
        self.servers, self.tasks = [], set()
        self.behaviour = echo

    async def service(self, behaviour=None):
        async def serve(reader, writer):
            self.tasks.add(asyncio.current_task())
            try:
                await (behaviour or self.behaviour)(reader, writer)
            except ConnectionError, asyncio.CancelledError:
                pass
            finally:
                writer.close()

        self.servers.append(await asyncio.start_server(serve, HOST, 0))
        return Endpoint(host=HOST, port=self.servers[-1].sockets[0].getsockname()[1])

    def table(self, identities, **more):
        certificates = {each: certificate(self.root, each) for each in identities}
        return Table(
            roots=self.root.certificate, certificates=certificates, intentions={"default": ()}, **more
        )

    async def start(self):
        inbound = Inbound(host=HOST, port=0, services=(DB,), local=await self.service())
        self.far_table = self.table([DB], members={"db": Member(listeners=(inbound,))})
        await self.far.load(self.far_table)
        outbound = Outbound(host=HOST, port=0, source=WEB, destination=DB, proxies="db")
        self.near_table = self.table(
            [WEB],
            members={"web": Member(listeners=(outbound,))},
            instances={"db": (address(self.far, "db"),)},
        )
        await self.near.load(self.near_table)

    async def change(self, side, **changes):
        setattr(self, f"{side}_table", replace(getattr(self, f"{side}_table"), **changes))
        await getattr(self, side).load(getattr(self, f"{side}_table"))

    async def connect(self, side="near", alloc_id="web"):
        return await asyncio.open_connection(HOST, address(getattr(self, side), alloc_id).port)

    async def ask(self, data=b"ping", *where):
        """The whole answer, after the end of the question; None: a reset."""
        writer = None
        try:
            reader, writer = await self.connect(*where)
            writer.write(data)
            writer.write_eof()
            return await reader.read()
        except OSError:
            return None
        finally:
            if writer is not None:
                writer.close()

    def traffic(self, side="near"):
        return getattr(self, side).report(with_traffic=True).traffic[-1]

    async def close(self):
        for each in (self.near, self.far):
            await each.load(Table())
        for each in self.servers:
            each.close()
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks)


def address(proxy, alloc_id):
    return Endpoint(host=HOST, port=proxy._running[alloc_id]._sockets[0].getsockname()[1])


async def until(condition):
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.005)


@pytest.fixture
async def site():
    made = Site()
    await made.start()
    yield made
    await made.close()


@pytest.fixture
def closed_port():
    with socket.socket() as sock:
        sock.bind((HOST, 0))
        yield Endpoint(host=HOST, port=sock.getsockname()[1])


@pytest.mark.parametrize("size", [0, 1, 16384, 16385, 3_000_000])
async def test_a_client_that_has_closed_its_side_gets_the_whole_answer(site, size):
    async def digest(reader, writer):
        writer.write(hashlib.sha256(await reader.read()).digest() * 20_000)
        await writer.drain()

    site.behaviour, data = digest, os.urandom(size)
    assert await site.ask(data) == hashlib.sha256(data).digest() * 20_000
    await until(lambda: site.traffic().open == site.traffic("far").open == 0)
    for each in (site.traffic(), site.traffic("far")):
        assert (each.source, each.destination, each.connections) == (WEB, DB, 1)
        assert (each.sent_bytes, each.received_bytes) == (size, 640_000)


async def test_a_service_may_speak_first_and_close_its_side_first(site):
    heard = asyncio.get_running_loop().create_future()

    async def greet(reader, writer):
        writer.write(b"hello")
        writer.write_eof()
        heard.set_result(await reader.read())

    site.behaviour = greet
    reader, writer = await site.connect()
    assert await reader.read() == b"hello"
    writer.write(b"goodbye")
    writer.close()
    assert await heard == b"goodbye"


async def test_a_slow_reader_slows_the_service_down_and_nobody_else(site):
    chunk, total, is_blocked = os.urandom(1 << 20), 40, asyncio.Event()

    async def flood(reader, writer):
        for _ in range(total):
            writer.write(chunk)
            while not is_blocked.is_set():
                try:
                    await asyncio.wait_for(writer.drain(), 0.2)
                    break
                except TimeoutError:
                    is_blocked.set()
            await writer.drain()

    site.behaviour = flood
    reader, writer = await site.connect()
    await asyncio.wait_for(is_blocked.wait(), 30)
    assert site.traffic("far").received_bytes < (total - 1) << 20
    site.behaviour = echo
    assert await site.ask() == b"ping"
    assert await reader.read() == chunk * total
    writer.close()


async def test_a_connection_that_is_cut_does_not_look_complete(site):
    reader, writer = await site.connect()
    writer.write(b"x")
    assert await reader.read(1) == b"x"
    await site.far.load(Table())
    with pytest.raises(ConnectionResetError):
        await reader.read()
    writer.close()


async def test_a_download_that_is_cancelled_does_not_cut_an_upload(site):
    async def flood(reader, writer):
        while True:
            writer.write(bytes(1 << 16))
            await writer.drain()

    upload_reader, upload = await site.connect()
    upload.write(b"x")
    assert await upload_reader.read(1) == b"x"
    site.behaviour = flood
    for _ in range(5):
        download_reader, download = await site.connect()
        await download_reader.read(1)
        download.transport.abort()
        await until(lambda: site.traffic("far").open <= 1)
        # a whole record makes the proxy read until it would block
        upload.write(bytes(16384))
        assert await upload_reader.readexactly(16384) == bytes(16384)
    upload.close()


async def test_without_an_instance_the_connection_is_reset(site):
    await site.change("near", instances={})
    assert await site.ask() is None
    assert (site.traffic().failed, site.traffic().last_error) == (1, "it has no healthy instance")


async def test_instances_that_are_dead_silent_or_without_their_service_are_skipped(
    site, closed_port, monkeypatch
):
    stopped = Inbound(host=HOST, port=0, services=(DB,), local=closed_port)
    await site.change("far", members={**site.far_table.members, "stopped": Member(listeners=(stopped,))})
    bad = (closed_port, address(site.far, "stopped"), await site.service(echo))
    await site.change("near", instances={"db": (*bad, address(site.far, "db"))})
    assert [await site.ask() for _ in range(8)] == [b"ping"] * 8
    assert site.traffic("far").failed == 1, "an instance that has failed is tried last"
    monkeypatch.setattr(connections, "HANDSHAKE_S", 0.05)
    await site.change("near", instances={"db": (await site.service(lambda *_: asyncio.Event().wait()),)})
    assert await site.ask() is None
    assert "no response in time" in site.traffic().last_error


async def test_intentions_decide_each_new_connection(site):
    reader, writer = await site.connect()
    writer.write(b"x")
    await reader.read(1)
    deny = Intention(
        namespace="default", destination_name="db", source_namespace="*", source_name="*", action="deny"
    )
    await site.change("far", intentions={"default": (deny,)})
    assert await site.ask() is None
    assert site.traffic().denied == site.traffic("far").denied == 1
    writer.write(b"y")
    assert await reader.read(1) == b"y"
    writer.close()
    allow = replace(deny, source_namespace="default", source_name="web", action="allow")
    await site.change("far", intentions={"default": (deny, allow)})
    assert await site.ask() == b"ping"
    await site.change("far", intentions={})
    assert await site.ask() is None, "unknown intentions must not count as none"


@pytest.mark.parametrize(
    ("side", "fault", "error"),
    [
        ("near", "foreign", "TLS: tlsv1 alert unknown ca"),
        ("near", "expired", "certificate expired"),
        ("near", "other namespace", ""),
        ("far", "foreign", "the peer's certificate is not valid"),
        ("far", "expired", "certificate has expired"),
        ("far", "other namespace", "it has the certificate of shop/db"),
        ("far", "other case", "it has the certificate of default/DB"),
    ],
)
async def test_a_wrong_certificate_never_reaches_the_service(site, side, fault, error):
    name = WEB if side == "near" else DB
    wrong = {
        "foreign": lambda: certificate(new_root("other"), name),
        "expired": lambda: certificate(site.root, name, age_ns=2 * HOUR_NS),
        "other namespace": lambda: certificate(site.root, name.replace("default", "shop")),
        "other case": lambda: certificate(site.root, "default/DB"),
    }[fault]()
    heard = []

    async def listen(reader, writer):
        heard.append(await reader.read())

    site.behaviour = listen
    await site.change(side, certificates={name: wrong})
    assert await site.ask() is None
    assert error in site.traffic().last_error and not site.traffic().connections and not any(heard)


async def test_a_client_without_tls_never_reaches_the_service(site):
    assert b"ping" not in (await site.ask(b"ping\r\n\r\n", "far", "db") or b"")
    assert (site.traffic("far").source, site.traffic("far").failed) == ("unknown", 1)
    assert not site.tasks


@pytest.mark.parametrize("rotated", ["near", "far"])
async def test_a_proxy_that_has_missed_a_rotation_goes_on(site, rotated):
    reader, writer = await site.connect()
    writer.write(b"x")
    await reader.read(1)
    new, name = new_root("new"), WEB if rotated == "near" else DB
    cross = signing.cross_sign(site.root, new.certificate, serial=b"1")
    certificates = {name: certificate(new, name, through=cross)}
    await site.change(rotated, roots=site.root.certificate + new.certificate, certificates=certificates)
    assert await site.ask() == b"ping"
    writer.write(b"y")
    assert await reader.read(1) == b"y"
    writer.close()
    await site.change(rotated, roots=new.certificate)
    assert await site.ask() is None, "the old root is revoked"


async def test_a_terminating_gateway_has_the_identity_that_is_asked_for(site):
    async def other(reader, writer):
        writer.write(b"other")

    gateway = Inbound(host=HOST, port=0, services=("default/other", DB))
    instances = {DB: (await site.service(),), "default/other": (await site.service(other),)}
    table = site.table(
        gateway.services, members={"gateway": Member(listeners=(gateway,))}, instances=instances
    )
    await site.far.load(table)
    await site.change("near", instances={"db": (address(site.far, "gateway"),)})
    assert await site.ask() == b"ping"
    assert site.traffic("far").destination == DB


async def test_a_full_listener_accepts_again_when_a_connection_ends(site, monkeypatch):
    monkeypatch.setattr(members, "CONNECTIONS_MAX", 1)
    await site.near.load(Table())
    await site.change("near")
    _, first = await site.connect()
    await until(lambda: site.near.report(with_traffic=True).traffic and site.traffic().open)
    second = asyncio.ensure_future(site.ask())
    assert not (await asyncio.wait([second], timeout=0.1))[0]
    first.close()
    assert await second == b"ping"


async def test_a_taken_port_is_the_problem_of_one_allocation(site):
    taken = Outbound(host=HOST, port=address(site.far, "db").port, source=WEB, destination=DB, proxies="db")
    await site.change("near", members={**site.near_table.members, "late": Member(listeners=(taken,))})
    problems = site.near.report(with_traffic=False).problems
    assert problems == {"late": f"cannot listen on {HOST}:{taken.port}: Address already in use"}
    assert await site.ask() == b"ping"


@pytest.mark.parametrize(
    ("asked", "answer"),
    [
        (b"GET /metrics?a=1 HTTP/1.0\r\n\r\n", b"GET /metrics?a=1 HTTP/1.1\r\n"),
        (
            b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\nGET /admin HTTP/1.1\r\nHost: a\r\n\r\n",
            b"GET /metrics HTTP/1.1",
        ),
        (b"GET /metrics HTTP/1.1\r\nHost: a\r\nContent-Length: 6\r\n\r\n/admin", b"GET /metrics HTTP/1.1"),
        (b"GET /metrics/../admin HTTP/1.1\r\nHost: a\r\n\r\n", b"HTTP/1.1 404"),
        (b"POST /metrics HTTP/1.1\r\nHost: a\r\n\r\n", b"HTTP/1.1 405"),
        (b"\x16\x03\x01\r\n\r\n", b"HTTP/1.1 400"),
    ],
)
async def test_only_the_exposed_path_is_open(site, asked, answer):
    async def mirror(reader, writer):
        writer.write(await reader.read(65536))

    exposed = Exposed(host=HOST, port=0, paths={"/metrics": (await site.service(mirror)).port})
    await site.change("far", members={"open": Member(listeners=(exposed,))})
    got = await site.ask(asked, "far", "open")
    assert got.startswith(answer) and b"admin" not in got and b"content-length: 6" not in got


async def test_waiting_connections_are_accepted_together(site, monkeypatch):
    accepted = []

    async def serve(self, listener, client):
        accepted.append(client)
        client.close()

    monkeypatch.setattr(connections.Connections, "serve", serve)
    for _ in range(32):
        socket.create_connection((HOST, address(site.far, "db").port)).close()
    for _ in range(8):
        await asyncio.sleep(0)
    assert len(accepted) == 32


@pytest.mark.parametrize(
    ("history", "survives"),
    [
        ("listed gone", True),
        ("listed silent listed gone", True),
        ("timed-out gone", True),
        ("listed silent", True),
        ("listed silent gone", False),
    ],
)
async def test_an_open_connection_ends_if_its_instance_is_dismissed_on_a_silent_node(site, history, survives):
    reader, writer = await site.connect()
    with closing(writer):
        writer.write(b"1")
        assert await reader.read(1) == b"1"
        one = (ServiceInstance(id="db", service_name="db", address=HOST, port=address(site.far, "db").port),)
        answers = {"listed": (one, ()), "silent": ((), one), "timed-out": (one, one), "gone": ((), ())}
        known = Absent()
        for instances, suspects in map(answers.get, history.split()):
            known = absent(known, Found(at=0, index=1, instances=instances, suspects=suspects))
            await site.change("near", absent={"db": known})
        if survives:
            writer.write(b"2")
            assert await reader.read(1) == b"2"
        else:
            with pytest.raises(ConnectionResetError):
                await reader.read(1)
