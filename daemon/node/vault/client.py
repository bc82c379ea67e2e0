"""Sends requests to the HTTP API of Vault or OpenBao, and says in words why one has failed."""

import asyncio
import json
import os
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, urljoin, urlsplit

import h11

from daemon.aio.http_client import Response, exchange
from daemon.aio.threads import in_thread
from daemon.config.vault import is_url
from daemon.model.security.vault import VaultSettings
from daemon.node.vault import answers
from daemon.node.vault.core import Failure
from plugins.tls import client_context

ANSWER_S = 30.0
_REDIRECTS_MAX = 3
_REASON_MAX = 300


class Mount(NamedTuple):
    """Where a path lies. `path` ends with a slash. `is_versioned`: it is key-value of version 2."""

    path: str = ""
    is_key_value: bool = False
    is_versioned: bool = False

    def locate(self, path: str, api: str) -> str:
        """The path of a request. Version 2 needs `api`, which is `data` or `metadata`, after the mount."""
        rest = f"{path}/".removeprefix(self.path)
        if not self.is_versioned or rest == f"{path}/" or rest.startswith(("data/", "metadata/", "subkeys/")):
            return path
        return f"{self.path}{api}/{rest}".removesuffix("/")


class Client:
    """One Vault. All methods raise Failure, whose message has no token."""

    def __init__(self, settings: VaultSettings) -> None:
        self.settings = settings
        #: the times of its files, and the context that was made of them.
        self._tls: tuple[object, ssl.SSLContext] | None = None

    async def request(
        self,
        path: str,
        *,
        token: str = "",
        namespace: str = "",
        body: Mapping[str, Any] | None = None,
        query: str = "",
    ) -> str:
        """The answer for a path below /v1/. With a `body`, the request is a PUT."""
        if not self.settings.address:
            raise Failure(
                0, "the configuration of this node has no vault block with an address for this cluster"
            )
        headers = {"X-Vault-Token": token, "X-Vault-Namespace": namespace, "X-Vault-Request": "true"}
        try:
            url = f"{self.settings.address.rstrip('/')}/v1/{quote(path)}" + (
                query and f"?{quote(query, '=&%')}"
            )
            async with asyncio.timeout(ANSWER_S):
                response = await self._follow(url, headers, body)
            if response.status not in (200, 204):
                raise _failure(response)
            return response.body.decode() or "{}"
        except TimeoutError:
            why = f"it has not responded within {ANSWER_S:g} s"
        except ssl.SSLCertVerificationError as error:
            why = f"its certificate is not trusted ({error.verify_message}); `ca_file` can name its CA"
        except OSError as error:
            why = (
                os.strerror(error.errno) if isinstance(error, ConnectionError) and error.errno else str(error)
            )
        except OverflowError:
            why = f"its response has more than {answers.BYTES_MAX} bytes"
        except h11.ProtocolError, ValueError:
            why = "the exchange is not valid HTTP"
        raise Failure(0, f"Vault at {self.settings.address} cannot be reached: {why}")

    async def mount(self, path: str, *, token: str, namespace: str) -> Mount | None:
        """The mount of a path; None if Vault does not tell."""
        try:
            text = await self.request(f"sys/internal/ui/mounts/{path}", token=token, namespace=namespace)
        except Failure as failure:
            if failure.is_outage or failure.is_token_gone:
                raise
            return None
        data = answers.member(answers.parse(text), "data")
        is_key_value = data.get("type") in ("kv", "generic")
        is_versioned = is_key_value and answers.member(data, "options").get("version") == "2"
        return Mount(str(data.get("path", "")), is_key_value, is_versioned)

    async def _follow(self, url: str, headers: dict[str, str], body: Mapping[str, Any] | None) -> Response:
        """A standby redirects to the active server."""
        method, data = ("GET", b"") if body is None else ("PUT", json.dumps(body).encode())
        for _ in range(_REDIRECTS_MAX + 1):
            tls = await in_thread(self._context) if urlsplit(url).scheme == "https" else None
            name = self.settings.tls_server_name
            response = await exchange(
                method, url, headers, data, bytes_max=answers.BYTES_MAX, tls=tls, server_name=name
            )
            if response.status != 307:
                return response
            url = urljoin(url, response.location)
            if not is_url(url) or (tls is not None and urlsplit(url).scheme != "https"):
                raise Failure(
                    0, "Vault redirects to an address without TLS, or to none; check its `api_addr`"
                )
        raise Failure(0, f"Vault redirects more than {_REDIRECTS_MAX} times; check its `api_addr`")

    def _context(self) -> ssl.SSLContext:
        """Made again when a file has changed, so that certificates can be replaced. Blocking. Raises: OSError."""
        settings = self.settings
        roots = [Path(settings.ca_file)] if settings.ca_file else []
        roots += sorted(filter(Path.is_file, Path(settings.ca_path).iterdir())) if settings.ca_path else []
        files = (*roots, *map(Path, filter(None, (settings.cert_file, settings.key_file))))
        times = [(each, each.stat().st_mtime_ns) for each in files]
        if self._tls is None or self._tls[0] != times:
            context = client_context(
                verify=not settings.tls_skip_verify, ca_file=str(roots[0]) if roots else ""
            )
            for each in roots[1:]:
                context.load_verify_locations(each)
            if settings.cert_file:
                # with a password, so that an encrypted key is an error and no prompt
                context.load_cert_chain(settings.cert_file, settings.key_file or None, password="")
            self._tls = times, context
        return self._tls[1]


def _failure(response: Response) -> Failure:
    try:
        answer = answers.parse(response.body)
    except Failure:
        answer = {}
    errors = answer.get("errors")
    reason = " ".join(" ".join(map(str, errors)).split()) if isinstance(errors, list) else ""
    status = response.status
    if status == 503 and "sealed" in reason:
        return Failure(status, "Vault is sealed")
    if status == 404 and not reason:
        is_deleted = bool(answers.member(answers.member(answer, "data"), "metadata"))
        return Failure(status, "it was deleted in Vault" if is_deleted else "it does not exist in Vault")
    if status == 403:
        is_gone = "invalid token" in reason
        what = "the token is not valid" if is_gone else "no policy allows it, or there is no such mount"
        return Failure(status, f"Vault says permission denied: {what}", is_token_gone=is_gone)
    return Failure(status, f"Vault returned {status}" + (reason and f": {reason[:_REASON_MAX]}"))
