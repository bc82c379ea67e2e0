"""What an ingress node asks a new instance, and what it reports."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.ingress.first_probes import FirstProbes
from daemon.ingress.probe import ask
from daemon.ingress.table import Table
from daemon.model.networking.ingress import FirstProbe, FrontPage, ProbeRequest, ProbeResult, Upstream
from tests.support.nodekit import until

pytestmark = pytest.mark.real_time
OPTIONS = ProbeRequest(method="OPTIONS", target="/", host="shop.test", scheme="http")


async def program(stack, front_page):
    """It responds to OPTIONS, and to GET with this status. None: it closes that connection."""

    async def serve(reader, writer):
        request = await reader.readuntil(b"\r\n\r\n")
        if status := front_page if request.startswith(b"GET / ") else 204:
            writer.write(f"HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n".encode())
        writer.close()

    server = await stack.enter_async_context(await asyncio.start_server(serve, "127.0.0.1"))
    return Upstream("127.0.0.1", server.sockets[0].getsockname()[1])


@pytest.mark.parametrize(
    ("status", "reported"),
    [
        (302, FrontPage(status=302)),
        (500, FrontPage(status=500, reference_status=200)),
        (None, FrontPage(reference_status=200)),
    ],
)
async def test_the_old_instance_is_asked_only_if_the_new_one_does_not_serve_its_front_page(status, reported):
    async with AsyncExitStack() as stack, Scope("probes") as scope:
        probe = FirstProbe(
            id="new",
            instance=await program(stack, status),
            request=OPTIONS,
            front_page=replace(OPTIONS, method="GET"),
            reference=await program(stack, 200),
        )
        probes = FirstProbes(scope, lambda: Table(first_probes=(probe,)), ask)
        probes.follow_table()
        await until(lambda: probes.results)
        assert (probes.results, probes.front_pages) == ({"new": ProbeResult.RESPONDED}, {"new": reported})
