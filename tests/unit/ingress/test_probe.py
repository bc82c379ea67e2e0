"""Probes of real sockets."""

import asyncio
import socket

import pytest

from daemon.ingress.probe import send_probe
from daemon.model.networking.ingress import IngressConfig, ProbeRequest, ProbeResult, Transport, Upstream

pytestmark = pytest.mark.real_time
REQUEST = ProbeRequest(method="OPTIONS", target="/", host="shop.test", scheme="http")


async def probe(respond):
    """The result for a server that behaves so, and whether its connection has ended without a reset."""
    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        instance = Upstream("127.0.0.1", listener.getsockname()[1])
        result = asyncio.create_task(send_probe(instance, REQUEST, Transport(), IngressConfig()))
        connection, _ = await loop.sock_accept(listener)
        with connection:
            await loop.sock_recv(connection, 4096)
            try:
                for part in respond:
                    await loop.sock_sendall(connection, part)
                connection.shutdown(socket.SHUT_WR)
                await loop.sock_recv(connection, 1)
            except OSError:
                return await result, False
            return await result, True


@pytest.mark.parametrize("status", [200, 405, 501])
async def test_any_status_is_a_response_and_its_body_is_read(status):
    head = f"HTTP/1.1 {status} X\r\nContent-Length: 900000\r\n\r\n".encode()
    assert await probe([head, *[bytes(1000)] * 900]) == (ProbeResult.RESPONDED, True)


async def test_an_endless_body_is_a_response():
    result, _ = await probe([b"HTTP/1.1 200 OK\r\n\r\n", *[bytes(1 << 16)] * 1000])
    assert result is ProbeResult.RESPONDED


@pytest.mark.parametrize(
    "parts",
    [[], [b"+OK redis\r\n\r\n"], [b"HTTP/1.1 100 Continue\r\n\r\n" * 50_000]],
    ids=["nothing", "not-http", "never-final"],
)
async def test_anything_else_is_a_closed_connection(parts):
    result, _ = await probe(parts)
    assert result is ProbeResult.CLOSED
