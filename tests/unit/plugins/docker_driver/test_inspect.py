"""The inspection of a container, against a socket that plays the engine."""

import asyncio
import threading
from contextlib import asynccontextmanager

import pytest

from plugins.docker_driver.engine import THREADS, Engine
from plugins.docker_driver.stream import Address, EngineDown


@asynccontextmanager
async def engine_that_sends(body):
    async def respond(reader, writer):
        request = await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n")
        writer.write(b'{"ApiVersion": "1.41"}' if b"/version" in request else body)
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        engine = Engine(Address(url=f"tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}"))
        try:
            yield engine
        finally:
            await engine.close()


async def test_it_does_not_wait_for_the_starts_of_other_containers():
    have_started = threading.Event()
    async with engine_that_sends(b'{"Id": "a"}') as engine:
        starts = asyncio.gather(*(engine.call(lambda _: have_started.wait(20)) for _ in range(THREADS)))
        assert await asyncio.create_task(engine.inspect("a")) == {"Id": "a"}
        have_started.set()
        assert all(await starts)


@pytest.mark.parametrize("body", [b"", b'{"State": {"Running": tr'])
async def test_a_response_that_is_cut_off_says_nothing_about_the_container(body):
    async with engine_that_sends(body) as engine:
        with pytest.raises(EngineDown):
            await engine.inspect("a")
