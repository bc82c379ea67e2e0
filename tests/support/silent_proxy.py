"""A TCP proxy behind which clients can vanish: it then passes nothing on, and keeps its connections to the server."""

import asyncio
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace


@asynccontextmanager
async def silent_proxy(server_port):
    """Yields `port`, the switch `is_silent`, and `closed_by_server`, an event."""
    proxy = SimpleNamespace(is_silent=False, closed_by_server=asyncio.Event())
    writers = []

    async def copy(reader, writer):
        with suppress(OSError):
            while data := await reader.read(65536):
                if not proxy.is_silent:
                    writer.write(data)
                    await writer.drain()
        if not proxy.is_silent:
            writer.close()

    async def serve(from_client, to_client):
        from_server, to_server = await asyncio.open_connection("127.0.0.1", server_port)
        writers.extend((to_client, to_server))
        upward = asyncio.create_task(copy(from_client, to_server))
        await copy(from_server, to_client)
        proxy.closed_by_server.set()
        await upward

    server = await asyncio.start_server(serve, "127.0.0.1")
    proxy.port = server.sockets[0].getsockname()[1]
    try:
        yield proxy
    finally:
        server.close()
        for writer in writers:
            writer.transport.abort()
