"""Requests to the HTTP API, through whichever of its addresses responds."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple, TypeVar

import httpx

from .errors import EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from .settings import Settings

#: how long a request is repeated; an election is over by then.
PATIENCE_S = 10.0
_TIMEOUT = httpx.Timeout(60.0, connect=3.0)
_AGAIN_S = 0.5
_AT_ONCE = 40
_BY_STATUS = {
    400: InvalidInput,
    401: PermissionDenied,
    403: PermissionDenied,
    404: NotFound,
    409: InvalidInput,
    413: InvalidInput,
}
#: the errors that may pass by themselves.
_PASSING_STATUSES = (429, 502, 503, 504)
_PASSING_CAUSES = ("unavailable", "not_leader", "deadline", "peer_fault")

_T = TypeVar("_T")
_R = TypeVar("_R")


class Scope(NamedTuple):
    """Where a request applies. `region`: "" is that of the server."""

    namespace: str
    region: str


def at_once(ask: Callable[[_T], _R], subjects: Iterable[_T]) -> list[_R]:
    """Like `map`, for small requests, whose time is mostly that of the way."""
    threads = ThreadPoolExecutor(_AT_ONCE, "encamp")
    try:
        return list(threads.map(ask, subjects))
    finally:
        threads.shutdown(wait=False, cancel_futures=True)


class _NotSent(Unavailable):
    """The request has not reached a server, so it cannot have taken effect."""


class Connection:
    def __init__(self, settings: Settings) -> None:
        self._urls = settings.urls()
        self._has_answered = False
        server_name = settings.tls.get("tls-server-name")
        self._extensions = {"sni_hostname": server_name} if server_name else {}
        # like the command, it uses no proxy of the environment
        self._new_client = partial(
            httpx.Client,
            verify=settings.ssl_context(),
            headers=settings.headers(),
            timeout=_TIMEOUT,
            trust_env=False,
        )
        self._clients = [self._new_client()]
        self._idle_clients = list(self._clients)

    def close(self) -> None:
        for client in self._clients:
            client.close()

    @contextmanager
    def _client(self) -> Iterator[httpx.Client]:
        """One that no other thread uses: for each request, httpx examines all connections of a client."""
        try:
            client = self._idle_clients.pop()
        except IndexError:
            client = self._new_client()
            self._clients.append(client)
        try:
            yield client
        finally:
            self._idle_clients.append(client)

    def request(
        self,
        method: str,
        path: str,
        scope: Scope,
        *,
        query: dict[str, Any] | None = None,
        patience_s: float = PATIENCE_S,
        may_repeat: bool = True,
        **body: Any,
    ) -> httpx.Response:
        """Try each address, and all again for so long. `may_repeat`: also when the request may have taken effect."""
        params = {name: value for name, value in scope._asdict().items() if value} | (query or {})
        # an address that has never worked is more likely wrong than down
        until = time.monotonic() + (patience_s if self._has_answered else min(patience_s, PATIENCE_S))
        while True:
            reasons = []
            for url in self._urls:
                try:
                    return self._send(method, url, path, params, body)
                except Unavailable as error:
                    if not may_repeat and not isinstance(error, _NotSent):
                        raise Unavailable(f"{error}; check whether the request has taken effect") from None
                    reasons.append(str(error))
            if time.monotonic() > until:
                raise Unavailable("\n".join(dict.fromkeys(reasons)))
            time.sleep(_AGAIN_S)

    def _send(
        self, method: str, url: str, path: str, params: dict[str, Any], body: dict[str, Any]
    ) -> httpx.Response:
        try:
            with self._client() as client:
                response = client.request(
                    method, url + path, params=params, extensions=self._extensions, **body
                )
        except (httpx.ConnectError, httpx.ConnectTimeout) as error:
            raise _NotSent(f"cannot connect to {url}: {error}") from None
        except httpx.RequestError as error:
            raise Unavailable(f"{url} has not answered: {error}") from None
        except ValueError as error:
            raise InvalidInput(f"an argument cannot be sent: {error}") from None
        if not response.is_success:
            raise _error_of(response)
        self._has_answered = True
        # the next request must not wait for a server that is down
        self._urls = sorted(self._urls, key=lambda other: other != url)
        return response


def _error_of(response: httpx.Response) -> EncampError:
    """The body may have Nomad's text, and then a header has encamp's."""
    # a long reason is cut off, possibly within an escape
    reason = response.headers.get("X-Encamp-Reason", "").encode().decode("unicode_escape", "ignore")
    text = reason or response.text.strip() or f"HTTP status {response.status_code}"
    cause = response.headers.get("X-Encamp-Cause", "")
    if response.status_code in _PASSING_STATUSES or cause in _PASSING_CAUSES:
        return Unavailable(text, cause=cause)
    # like Nomad, encamp refuses a job or a dispatch with status 500
    is_refusal = reason or cause in ("invalid", "conflict")
    kind = _BY_STATUS.get(response.status_code, InvalidInput if is_refusal else EncampError)
    return kind(text, cause=cause)
