"""Asks an identity provider for one JSON object, with a deadline and a limit on its size.

Redirects are not followed: the request may contain the client secret.
"""

from __future__ import annotations

import asyncio
import json
import logging
import ssl
from functools import lru_cache
from typing import Any
from urllib.parse import urlencode, urlsplit

import h11

import encamp
from daemon.aio.threads import in_thread
from daemon.model.errors import Unavailable
from plugins.tls import client_context

log = logging.getLogger("encamp.login")

FETCH_S = 5.0
BYTES_MAX = 1 << 20
_PIECE = 1 << 16


def failure(what: str, why: str) -> Unavailable:
    """An error for a caller who has not logged in, and so does not learn the provider's address."""
    return Unavailable(f"the servers cannot use the {what} of the identity provider: {why}", retry_after_s=5)


async def fetch(
    what: str, url: str, ca_pem: str, *, authorization: str = "", form: dict[str, str] | None = None
) -> tuple[int, dict[str, Any]]:
    """Status and content of the answer; a `form` is posted. Only a status 200 needs content. Raises: Unavailable."""
    try:
        async with asyncio.timeout(FETCH_S):
            status, body = await _exchange(url, ca_pem, authorization, form)
    except TimeoutError:
        why = f"there was no complete answer within {FETCH_S:g} s"
    except ssl.SSLCertVerificationError:
        why = (
            "its certificate is not trusted; DiscoveryCaPem and JWKSCACert of the auth method can name its CA"
        )
    except OSError as error:
        why = f"the connection failed ({type(error).__name__})"
    except OverflowError:
        why = f"the answer has more than {BYTES_MAX} bytes"
    except (h11.ProtocolError, ValueError):
        why = "the exchange is not valid HTTP"
    else:
        try:
            found = json.loads(body)
        except (ValueError, RecursionError):
            found = None
        if isinstance(found, dict) or status != 200:
            return status, found if isinstance(found, dict) else {}
        why = "the answer is not a JSON object"
    log.warning("the %s at %s cannot be used: %s", what, url, why)
    raise failure(what, why)


@lru_cache(maxsize=16)
def _tls(ca_pem: str) -> ssl.SSLContext:
    return client_context(ca_pem=ca_pem)


async def _exchange(
    url: str, ca_pem: str, authorization: str, form: dict[str, str] | None
) -> tuple[int, bytes]:
    parts, body = urlsplit(url), urlencode(form or {}).encode()
    headers = {
        "Host": parts.netloc,
        "User-Agent": f"encamp/{encamp.__version__}",
        "Accept": "application/json",
        "Connection": "close",
        "Authorization": authorization,
        "Content-Type": "application/x-www-form-urlencoded" if form else "",
        "Content-Length": str(len(body)) if form else "",
    }
    request = h11.Request(
        method="POST" if form else "GET",
        target=(parts.path or "/") + (f"?{parts.query}" if parts.query else ""),
        headers=[each for each in headers.items() if each[1]],
    )
    tls = await in_thread(_tls, ca_pem) if parts.scheme == "https" else None
    reader, writer = await asyncio.open_connection(
        parts.hostname, parts.port or (443 if tls else 80), ssl=tls
    )
    try:
        connection = h11.Connection(h11.CLIENT)
        for sent in (request, h11.Data(data=body), h11.EndOfMessage()):
            writer.write(connection.send(sent) or b"")
        status, content, received = 0, bytearray(), 0
        while not isinstance(event := connection.next_event(), h11.EndOfMessage | h11.ConnectionClosed):
            if event is h11.NEED_DATA:
                data = await reader.read(_PIECE)
                received += len(data)
                if received > BYTES_MAX:
                    raise OverflowError
                connection.receive_data(data)
            elif isinstance(event, h11.Response):
                status = event.status_code
            elif isinstance(event, h11.Data):
                content += event.data
        return status, bytes(content)
    finally:
        writer.transport.abort()
