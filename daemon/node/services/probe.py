"""Runs one check: connects, and for HTTP sends a request and reads the beginning of the answer."""

from __future__ import annotations

import asyncio
import ssl
from functools import cache

import h11

import encamp
from daemon.node.services.probes import Probe, Result
from plugins.tls import client_context

#: bytes of an answer that are kept.
OUTPUT_MAX = 3072


async def run(probe: Probe) -> Result:
    """Test once. Whatever goes wrong is a result."""
    try:
        async with asyncio.timeout(probe.timeout_s):
            return await (_http(probe) if probe.type == "http" else _tcp(probe))
    except TimeoutError:
        return Result(good=False, output=f"no answer within {probe.timeout_s:g} s")
    except (OSError, ValueError, h11.ProtocolError) as error:
        # ValueError: a path or a header that cannot be sent, after interpolation
        return Result(good=False, output=str(error) or type(error).__name__)


async def _tcp(probe: Probe) -> Result:
    _, writer = await asyncio.open_connection(probe.host, probe.port)
    writer.close()
    return Result(good=True, output="the connection was accepted")


@cache
def _tls(verifies: bool) -> ssl.SSLContext:
    """One context for all probes: reading the machine's certificates takes long."""
    return client_context(verify=verifies)


async def _http(probe: Probe) -> Result:
    tls = _tls(probe.verifies) if probe.protocol == "https" else None
    reader, writer = await asyncio.open_connection(probe.host, probe.port, ssl=tls)
    try:
        connection = h11.Connection(h11.CLIENT)
        body = probe.body.encode()
        request = h11.Request(
            method=probe.method, target=_target(probe.path), headers=_headers(probe, len(body))
        )
        writer.write(connection.send(request) or b"")
        if body:
            writer.write(connection.send(h11.Data(data=body)) or b"")
        writer.write(connection.send(h11.EndOfMessage()) or b"")
        await writer.drain()
        return await _answer(connection, reader)
    finally:
        writer.close()


def _target(path: str) -> str:
    return path if path.startswith("/") else f"/{path}"


def _headers(probe: Probe, length: int) -> list[tuple[str, str]]:
    """Those of the job, and those that every request needs."""
    given = {name.lower() for name, _ in probe.header}
    host = f"[{probe.host}]" if ":" in probe.host else probe.host
    usual = {
        "Host": f"{host}:{probe.port}",
        "User-Agent": f"encamp/{encamp.__version__} (health check)",
        "Accept": "*/*",
        "Connection": "close",
        **({"Content-Length": str(length)} if length else {}),
    }
    return [*((name, value) for name, value in usual.items() if name.lower() not in given), *probe.header]


async def _answer(connection: h11.Connection, reader: asyncio.StreamReader) -> Result:
    """The status, and the beginning of the body."""
    code, body = 0, b""
    while len(body) < OUTPUT_MAX:
        event = connection.next_event()
        if event is h11.NEED_DATA:
            connection.receive_data(await reader.read(OUTPUT_MAX))
        elif isinstance(event, h11.Response):
            code = event.status_code
            if code == 200:
                break
        elif isinstance(event, h11.Data):
            body += event.data
        elif isinstance(event, h11.EndOfMessage | h11.ConnectionClosed):
            break
    text = "the answer was 200" if code == 200 else body[:OUTPUT_MAX].decode(errors="replace")
    return Result(good=0 < code < 400, code=code, output=text)
