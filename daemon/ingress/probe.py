"""Sends one request to an instance of a route, on the way that Caddy takes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager, suppress

import h11

import encamp
from daemon.aio.http_client import read_response
from daemon.ingress.suspicion import INTERVAL_S
from daemon.model.ingress import Frontend, IngressConfig, Upstream
from daemon.model.route import NO_TLS
from plugins.tls import client_context, load_key_pair

_HEADERS_MAX = 1 << 20
#: with an empty SETTINGS frame (RFC 9113, 3.4).
_HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000 04 00 00000000")


async def responds(instance: Upstream, frontend: Frontend, config: IngressConfig) -> bool:
    """Whether the instance gives any response in time. It is sent no GET, which might be a long poll."""
    if not frontend.transport.is_http2:
        return await status_of(instance, "OPTIONS", frontend, config) is not None
    with suppress(OSError, ValueError):
        async with _connected(instance, frontend, config) as (reader, writer):
            writer.write(_HTTP2_PREFACE)
            return bool(await reader.read(1))
    return False


async def status_of(instance: Upstream, method: str, frontend: Frontend, config: IngressConfig) -> int | None:
    """The status for the route's own path; None if there is no response in time."""
    route = frontend.route
    headers = {
        "Host": route.host,
        "User-Agent": f"encamp/{encamp.__version__} (route probe)",
        "X-Forwarded-Proto": "http" if route.tls == NO_TLS else "https",
        "Connection": "close",
    }
    with suppress(OSError, ValueError, h11.ProtocolError):
        request = h11.Request(
            method=method, target="/" if route.strip_path else route.path, headers=list(headers.items())
        )
        async with _connected(instance, frontend, config) as (reader, writer):
            connection = h11.Connection(h11.CLIENT)
            writer.write(connection.send(request) + connection.send(h11.EndOfMessage()))
            async with aclosing(read_response(connection, reader, bytes_max=_HEADERS_MAX)) as parts:
                async for part in parts:
                    if not isinstance(part, bytes):
                        return part.status_code
    return None


@asynccontextmanager
async def _connected(
    instance: Upstream, frontend: Frontend, config: IngressConfig
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """A connection to an instance, with TLS if its route uses that.

    The deadline includes the block. Raises: OSError, ValueError.
    """
    transport = frontend.transport
    tls = None
    if transport.authority:
        tls = client_context(ca_pem=config.roots.get(transport.authority, ""))
        if config.client is not None:
            load_key_pair(tls, config.client.chain, config.client.key)
    async with asyncio.timeout(INTERVAL_S):
        reader, writer = await asyncio.open_connection(
            instance.address, instance.port, ssl=tls, server_hostname=transport.server_name if tls else None
        )
        try:
            yield reader, writer
        finally:
            writer.close()
