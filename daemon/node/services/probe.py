"""Runs one check over the network: connects, and for HTTP and gRPC sends a request and reads the answer.

Redirects are followed as long as they lead to the same host: frameworks add them by themselves, and the status at the
end is the one that counts. A redirect to another host, such as a login page, says nothing about this instance and
passes.
"""

import asyncio
import os
import ssl
import string
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from functools import cache
from urllib.parse import quote, urljoin, urlsplit

import h11
from msgspec.structs import replace

import encamp
from daemon.aio.http_client import read_response
from daemon.node.services.probes import Probe, Result
from plugins.tls import client_context
lazy from daemon.node.services.grpc_health import check_health

#: bytes of an answer that are kept.
OUTPUT_MAX = 3072
REDIRECTS_MAX = 10
_REDIRECTED_TO_TLS = (
    "it redirects to HTTPS, where TLS fails; exempt this path from the redirect, "
    "or give the check the header X-Forwarded-Proto: https"
)
_RECEIVED_MAX = 1 << 20
_PORTS = {"http": 80, "https": 443}
#: status of a redirect -> whether the next request keeps the method and the body.
_REDIRECTS = {301: False, 302: False, 303: False, 307: True, 308: True}


async def run(probe: Probe) -> Result:
    """Test once. Whatever goes wrong is a result."""
    try:
        if probe.network:
            return await _in_namespace(probe)
        async with asyncio.timeout(probe.timeout_s):
            return await {"http": _http, "grpc": _grpc}.get(probe.type, _tcp)(probe)
    except TimeoutError:
        return Result(good=False, output=f"no response within {probe.timeout_s:g} s", is_inconclusive=True)
    except (OSError, OverflowError, ValueError, h11.ProtocolError) as error:
        if isinstance(error, ConnectionRefusedError) and probe.fallback_host:
            return await run(replace(probe, host=probe.fallback_host, fallback_host=""))
        # ValueError: a path or a header that cannot be sent, after interpolation
        return Result(good=False, output=str(error) or type(error).__name__)


async def _in_namespace(probe: Probe) -> Result:
    """A namespace belongs to a thread, so the check gets one that ends with it."""

    def work() -> Result:
        with open(probe.network) as namespace:  # path: only the agent can write its directory
            os.setns(namespace.fileno(), os.CLONE_NEWNET)
        return asyncio.run(run(replace(probe, network="")))

    thread = ThreadPoolExecutor(1, "check")
    try:
        return await asyncio.wrap_future(thread.submit(work))
    finally:
        thread.shutdown(wait=False)


async def _tcp(probe: Probe) -> Result:
    _, writer = await asyncio.open_connection(probe.host, probe.port)
    writer.close()
    return Result(good=True, output="the connection was accepted")


async def _grpc(probe: Probe) -> Result:
    return await check_health(probe, _tls(probe.verifies, "h2") if probe.protocol == "https" else None)


@cache
def _tls(verifies: bool, *protocols: str) -> ssl.SSLContext:
    """One context for all probes: reading the machine's certificates takes long."""
    context = client_context(verify=verifies)
    if protocols:
        context.set_alpn_protocols(protocols)
    return context


async def _http(probe: Probe) -> Result:
    if probe.protocol not in _PORTS:
        return Result(good=False, output=f'the protocol is "{probe.protocol}", not "http" or "https"')
    declared_protocol = probe.protocol
    for _ in range(REDIRECTS_MAX + 1):
        try:
            result, location = await _request(probe)
        except ssl.SSLError, ConnectionResetError:
            if (declared_protocol, probe.protocol) != ("http", "https"):
                raise
            return Result(good=False, output=_REDIRECTED_TO_TLS)
        following = _redirected(probe, result.code, location) if location else None
        if following is None:
            return result
        probe = following
    return Result(good=False, code=result.code, output=f"more than {REDIRECTS_MAX} redirects")


def _redirected(probe: Probe, code: int, location: bytes) -> Probe | None:
    """The request that a redirect asks for; None when it leads to another host. Raises: ValueError."""
    here = urlsplit(f"{probe.protocol}://{_authority(probe)}{_target(probe.path)}")
    there = urlsplit(urljoin(here.geturl(), quote(location, safe=string.punctuation)))
    if there.scheme not in _PORTS:
        return None
    port = there.port or _PORTS[there.scheme]
    if (there.scheme, there.hostname, port) == (here.scheme, here.hostname, here.port or _PORTS[here.scheme]):
        # the URL may name the virtual host of the job's Host header
        port = probe.port
    elif there.hostname != probe.host or (probe.keeps_port and port != probe.port):
        return None
    if not _REDIRECTS[code]:
        probe = replace(probe, method="HEAD" if probe.method == "HEAD" else "GET", body="")
    path = there.path + (f"?{there.query}" if there.query else "")
    return replace(probe, protocol=there.scheme, port=port, path=path)


async def _request(probe: Probe) -> tuple[Result, bytes]:
    """The result of one request, and where it redirects to; b"": nowhere."""
    tls = _tls(probe.verifies) if probe.protocol == "https" else None
    name = probe.server_name if tls and probe.server_name else None
    reader, writer = await asyncio.open_connection(probe.host, probe.port, ssl=tls, server_hostname=name)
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
    """The path with what cannot be sent percent-encoded; what the job has encoded itself stays."""
    return quote(path if path.startswith("/") else f"/{path}", safe=string.punctuation)


def _authority(probe: Probe) -> str:
    host = f"[{probe.host}]" if ":" in probe.host else probe.host
    return next((value for name, value in probe.header if name.lower() == "host"), f"{host}:{probe.port}")


def _headers(probe: Probe, length: int) -> list[tuple[bytes, bytes]]:
    """The job's headers, and those that every request needs."""
    given = {name.lower() for name, _ in probe.header}
    usual = {
        "Host": _authority(probe),
        "User-Agent": f"encamp/{encamp.__version__} (health check)",
        "Accept": "*/*",
        "Connection": "close",
        **({"Content-Length": str(length)} if length else {}),
    }
    headers = [*((name, value) for name, value in usual.items() if name.lower() not in given), *probe.header]
    return [(name.encode(), value.encode()) for name, value in headers]


async def _answer(connection: h11.Connection, reader: asyncio.StreamReader) -> tuple[Result, bytes]:
    """The status and the beginning of the body, and the location of a redirect."""
    code, body, location = 0, b"", b""
    async with aclosing(read_response(connection, reader, bytes_max=_RECEIVED_MAX)) as parts:
        async for part in parts:
            if isinstance(part, bytes):
                body += part
            else:
                code = part.status_code
                if code in _REDIRECTS and (location := dict(part.headers).get(b"location", b"")):
                    body = b"redirected to " + location
            if code in (101, 200) or location or len(body) >= OUTPUT_MAX:
                break
    text = (
        f"the response status was {code}"
        if code in (101, 200)
        else body[:OUTPUT_MAX].decode(errors="replace")
    )
    return Result(good=0 < code < 400, code=code, output=text), location
