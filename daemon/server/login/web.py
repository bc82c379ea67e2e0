"""Asks an identity provider for one JSON object, with a deadline and a limit on its size.

Redirects are not followed: the request may contain the client secret.
"""

import asyncio
import json
import logging
import re
import ssl
from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Any
from urllib.parse import urlencode, urlsplit

import h11

import encamp
from daemon.aio.http_client import exchange
from daemon.aio.threads import in_thread
from daemon.model.errors import Unavailable
from plugins.tls import client_context

log = logging.getLogger("encamp.login")

FETCH_S = 5.0
BYTES_MAX = 1 << 20
_JWT = re.compile(rb"[\w-]+\.[\w-]+\.[\w-]+")
ReadJwt = Callable[[str], Awaitable[dict[str, Any]]]


def failure(what: str, why: str) -> Unavailable:
    """An error for a caller who has not logged in, and so does not learn the provider's address."""
    return Unavailable(f"the servers cannot use the {what} of the identity provider: {why}", retry_after_s=5)


async def fetch(
    what: str,
    url: str,
    ca_pem: str,
    *,
    authorization: str = "",
    form: dict[str, str] | None = None,
    read_jwt: ReadJwt | None = None,
) -> tuple[int, dict[str, Any]]:
    """Status and content of the answer; a `form` is posted. Only a status 200 needs content.

    `read_jwt`: verifies an answer that is a signed JWT, and returns its claims. Raises: Unavailable.
    """
    try:
        async with asyncio.timeout(FETCH_S):
            status, body = await _exchange(url, ca_pem, authorization, form)
    except TimeoutError:
        why = f"there was no complete response within {FETCH_S:g} s"
    except ssl.SSLCertVerificationError:
        why = (
            "its certificate is not trusted; DiscoveryCaPem and JWKSCACert of the auth method can name its CA"
        )
    except OSError as error:
        why = f"the connection failed ({type(error).__name__})"
    except OverflowError:
        why = f"the response has more than {BYTES_MAX} bytes"
    except h11.ProtocolError, ValueError:
        why = "the exchange is not valid HTTP"
    else:
        if status == 200 and read_jwt is not None and _JWT.fullmatch(body.strip()):
            return status, await read_jwt(body.strip().decode())
        try:
            found = json.loads(body)
        except ValueError, RecursionError:
            found = None
        if isinstance(found, dict) or status != 200:
            return status, found if isinstance(found, dict) else {}
        why = "the response is not a JSON object"
        why += " or a signed JWT; OIDCDisableUserInfo skips it" if read_jwt is not None else ""
    log.warning("the %s at %s cannot be used: %s", what, url, why)
    raise failure(what, why)


@lru_cache(maxsize=16)
def _tls(ca_pem: str) -> ssl.SSLContext:
    return client_context(ca_pem=ca_pem)


async def _exchange(
    url: str, ca_pem: str, authorization: str, form: dict[str, str] | None
) -> tuple[int, bytes]:
    headers = {
        "User-Agent": f"encamp/{encamp.__version__}",
        "Accept": "application/json",
        "Authorization": authorization,
        "Content-Type": "application/x-www-form-urlencoded" if form else "",
    }
    tls = await in_thread(_tls, ca_pem) if urlsplit(url).scheme == "https" else None
    body = urlencode(form or {}).encode()
    response = await exchange("POST" if form else "GET", url, headers, body, bytes_max=BYTES_MAX, tls=tls)
    return response.status, response.body
