"""Gives Caddy the certificates of routes: by HTTP for each handshake, or in the configuration of an older Caddy."""

import asyncio
import hashlib
import re
import secrets
from contextlib import suppress

from daemon.ingress.site import DYNAMIC, Json, Site
from daemon.model.networking.ingress import DEFAULT_HOST, IngressConfig, KeyPair

_REQUEST = re.compile(rb"GET /(?P<secret>\w+)\?(?:\S*&)?server_name=(?P<host>[^&\s]*)")
#: longer than Caddy keeps an idle connection.
_IDLE_S = 120.0
_REFUSED = b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n"


class CertificateServer:
    """Serves certificates with their keys to Caddy.

    Any local program can connect, so the URL has a secret. A request has at most the 64 KiB of a stream's limit.
    """

    def __init__(self) -> None:
        self.secret = secrets.token_hex(16)
        self.config = IngressConfig()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Respond to the requests of one connection."""
        with suppress(OSError, EOFError, asyncio.LimitOverrunError):
            while True:
                async with asyncio.timeout(_IDLE_S):
                    writer.write(self.response(await reader.readuntil(b"\r\n\r\n")))
                    await writer.drain()
        writer.close()

    def response(self, request: bytes) -> bytes:
        match = _REQUEST.match(request)
        if match is None or not secrets.compare_digest(match["secret"], self.secret.encode()):
            return _REFUSED
        host = match["host"].decode(errors="replace").lower()
        pair = self.config.certificates.get(host, self.config.default_certificate)
        if pair is None:
            return _REFUSED
        body = (pair.chain + pair.key).encode()
        return b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)


def tls_app(config: IngressConfig, site: Site) -> Json:
    """Caddy's `tls` app: it fetches certificates on demand if it can, and else gets all of them here."""
    if not site.has(DYNAMIC):
        pairs = dict.fromkeys((*config.certificates.values(), config.default_certificate))
        return static_app(*(pair for pair in pairs if pair is not None))
    policy = {
        "get_certificate": [{"via": "http", "url": site.certificates_url}],
        "disable_ocsp_stapling": True,
    }
    # this URL refuses every name, so that Caddy never orders a certificate itself
    permission = {"module": "http", "endpoint": site.certificates_url.rpartition("/")[0]}
    return static_app() | {"automation": {"policies": [policy], "on_demand": {"permission": permission}}}


def static_app(*pairs: KeyPair) -> Json:
    loaded = [{"certificate": pair.chain, "key": pair.key, "tags": [_tag(pair)]} for pair in pairs]
    # with stapling, a job's certificate could make Caddy request any URL, and wait for it in each reload
    return {
        "certificates": {"load_pem": loaded},
        "disable_ocsp_stapling": True,
        "cache": {"capacity": 1_000_000},
    }


def connection_policies(config: IngressConfig, site: Site) -> list[Json]:
    if site.has(DYNAMIC):
        return [{}]
    # by name alone, Caddy could choose the certificate of another job that also lists this name
    policies = [{"match": {"sni": [host]}} | _select(pair) for host, pair in config.certificates.items()]
    if config.default_certificate is not None:
        policies.append({"default_sni": DEFAULT_HOST} | _select(config.default_certificate))
    return list(policies) or [{}]


def _select(pair: KeyPair) -> Json:
    return {"certificate_selection": {"any_tag": [_tag(pair)]}}


def _tag(pair: KeyPair) -> str:
    return hashlib.sha256(pair.chain.encode()).hexdigest()[:32]
