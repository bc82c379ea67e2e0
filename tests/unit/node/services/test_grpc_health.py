"""gRPC checks and `tls_server_name`, against servers that answer well and badly."""

import asyncio
import ssl
from contextlib import asynccontextmanager, closing

import pytest
from grpclib.const import Cardinality, Handler, Status
from grpclib.encoding.base import CodecBase
from grpclib.exceptions import GRPCError
from grpclib.server import Server
from msgspec.structs import replace

from daemon.cli import certificates
from daemon.model.networking.service import Check, Service
from daemon.model.policies import SECOND
from daemon.node.services import probe
from daemon.node.services.probes import Probe
from plugins.tls import client_context
from tests.support import nodekit

#: request -> answer, as bytes, so that the server shares no code with the client.
ANSWERS = {
    b"": b"\x08\x01",
    b"\x0a\x04down": b"\x08\x02",
    b"\x0a\x04huge": b"\x08\x01" * 10**6,
    b"\x0a\x04junk": b"\x08",
}


class Raw(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message, message_type):
        return message

    decode = encode


class Health:
    async def check(self, stream):
        request = await stream.recv_message()
        if request.endswith(b"hang"):
            await asyncio.Event().wait()
        if request not in ANSWERS:
            raise GRPCError(Status.NOT_FOUND, "unknown service")
        await stream.send_message(ANSWERS[request])

    def __mapping__(self):
        return {"/grpc.health.v1.Health/Check": Handler(self.check, Cardinality.UNARY_UNARY, bytes, bytes)}


@asynccontextmanager
async def serving(tls=None):
    server = Server([Health()], codec=Raw())
    await server.start("127.0.0.1", 0, ssl=tls)
    try:
        yield server._server.sockets[0].getsockname()[1]
    finally:
        server.close()
        await server.wait_closed()


def run(port, **facts):
    facts = {"type": "grpc", "timeout_s": 30, **facts}
    return probe.run(Probe(host="127.0.0.1", port=port, interval_s=1, **facts))


@pytest.mark.parametrize(
    ("service", "words"),
    [
        ("", "is SERVING"),
        ("down", "NOT_SERVING"),
        ("other", "NOT_FOUND: unknown service"),
        ("huge", "larger than"),
        ("junk", "cannot be read"),
        ("hang", "no response within"),
    ],
)
async def test_only_a_serving_service_passes(service, words):
    async with serving() as port:
        result = await run(port, grpc_service=service, timeout_s=0.1 if service == "hang" else 30)
    assert result.good == (not service) and words in result.output


async def test_a_server_that_does_not_speak_grpc_fails():
    async def answer(reader, writer):
        with closing(writer):
            await reader.read(1)
            writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        result = await run(server.sockets[0].getsockname()[1])
    assert not result.good and "UNAVAILABLE" in result.output


async def test_the_certificate_must_have_the_server_name(tmp_path, monkeypatch):
    ca = certificates.new_ca(dict.fromkeys(certificates.SUBJECT, "xx"), 1, ())
    ca_pem = ca.texts()[0]
    pair = certificates.new_certificate(ca, ["db.example"], (), 1, serves=True)
    (tmp_path / "both.pem").write_text("".join(pair.texts()))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "both.pem")
    tls.set_alpn_protocols(["h2"])
    monkeypatch.setattr(probe, "client_context", lambda verify: client_context(verify=verify, ca_pem=ca_pem))
    monkeypatch.setattr(probe, "_tls", probe._tls.__wrapped__)

    async def answer(reader, writer):
        with closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")

    async with serving(tls) as port, await asyncio.start_server(answer, "127.0.0.1", 0, ssl=tls) as web:
        for kind, at in (("grpc", port), ("http", web.sockets[0].getsockname()[1])):
            assert (await run(at, type=kind, protocol="https", server_name="db.example")).good
            assert (await run(at, type=kind, protocol="https", verifies=False)).good
            assert "mismatch" in (await run(at, type=kind, protocol="https")).output


async def test_the_settings_of_a_job_reach_its_grpc_check(tmp_path):
    async with serving() as port:
        check = Check(type="grpc", interval_ns=SECOND // 20, timeout_ns=30 * SECOND)
        services = tuple(
            Service(name=name, port_label=str(port), address="127.0.0.1", checks=(replace(check, **facts),))
            for name, facts in (
                ("up", {}),
                ("down", {"grpc_service": "down"}),
                ("tls", {"grpc_use_tls": True}),
            )
        )
        servers = nodekit.Server()
        async with nodekit.running(tmp_path, servers):
            alloc = servers.place(nodekit.make_job(services=services))
            expected = ["passing", "failing", "failing"]
            await nodekit.until(lambda: [each.status for each in servers.services.get(alloc, ())] == expected)
