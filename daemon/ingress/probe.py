"""Sends one request to an instance of a route, on the way that Caddy takes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from typing import NamedTuple

import h11

import encamp
from daemon.aio.http_client import read_response
from daemon.model.networking.ingress import IngressConfig, ProbeRequest, ProbeResult, Transport, Upstream
from plugins.tls import client_context, load_key_pair

_CONNECT_S, _RESPONSE_S, _BODY_S = 5.0, 10.0, 0.25
_RESPONSE_MAX = 1 << 20
_ERRORS = (OSError, ValueError, OverflowError, h11.ProtocolError)
#: with an empty SETTINGS frame (RFC 9113, 3.4).
_HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000 04 00 00000000")


class Outcome(NamedTuple):
    result: ProbeResult
    #: 0 without a response, and for HTTP/2.
    status: int = 0


async def send_probe(
    instance: Upstream, request: ProbeRequest, transport: Transport, config: IngressConfig
) -> ProbeResult:
    """Any status counts as a response."""
    return (await ask(instance, request, transport, config)).result


async def ask(
    instance: Upstream, request: ProbeRequest, transport: Transport, config: IngressConfig
) -> Outcome:
    """An HTTP/2 server is only greeted."""
    try:
        async with asyncio.timeout(_CONNECT_S):
            reader, writer = await asyncio.open_connection(instance.address, instance.port)
    except ConnectionRefusedError:
        return Outcome(ProbeResult.REFUSED)
    except OSError:
        return Outcome(ProbeResult.UNREACHABLE)
    try:
        async with asyncio.timeout(_RESPONSE_S):
            if transport.authority:
                await _start_tls(writer, transport, config)
            if transport.is_http2:
                writer.write(_HTTP2_PREFACE)
                return Outcome(ProbeResult.RESPONDED if await reader.read(1) else ProbeResult.CLOSED)
            status = await _exchange(reader, writer, request)
        return Outcome(ProbeResult.RESPONDED if status else ProbeResult.CLOSED, status)
    except TimeoutError:
        return Outcome(ProbeResult.TIMED_OUT)
    except _ERRORS:
        return Outcome(ProbeResult.CLOSED)
    finally:
        writer.transport.abort()


async def _start_tls(writer: asyncio.StreamWriter, transport: Transport, config: IngressConfig) -> None:
    context = client_context(ca_pem=config.roots.get(transport.authority, ""))
    if config.client is not None:
        load_key_pair(context, config.client.chain, config.client.key)
    await writer.start_tls(context, server_hostname=transport.server_name)


async def _exchange(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: ProbeRequest) -> int:
    """Returns the status; 0: the connection was closed without one."""
    headers = {
        "Host": request.host,
        "User-Agent": f"encamp/{encamp.__version__} (route probe)",
        "X-Forwarded-Proto": request.scheme,
        "Connection": "close",
    }
    message = h11.Request(method=request.method, target=request.target, headers=list(headers.items()))
    connection = h11.Connection(h11.CLIENT)
    writer.write(connection.send(message) + connection.send(h11.EndOfMessage()))
    async with aclosing(read_response(connection, reader, bytes_max=_RESPONSE_MAX)) as parts:
        head = await anext(parts, None)
        await _skip_body(parts)
    return head.status_code if isinstance(head, h11.Response) else 0


async def _skip_body(parts: AsyncIterator[object]) -> None:
    """A connection that is closed with unread data is reset, which many programs log as an error."""
    with suppress(*_ERRORS):
        async with asyncio.timeout(_BODY_S):
            async for _ in parts:
                pass
