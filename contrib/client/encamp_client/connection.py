"""Requests to the HTTP API, through whichever of its addresses responds."""

from __future__ import annotations

import time
from typing import Any

import httpx

from .errors import EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from .settings import Settings

_TIMEOUT = httpx.Timeout(60.0, connect=5.0)
_AGAIN_S = 1.0
_BY_STATUS = {400: InvalidInput, 403: PermissionDenied, 404: NotFound, 409: InvalidInput, 413: InvalidInput}
#: the errors that may pass by themselves.
_PASSING_STATUSES = (429, 502, 503, 504)
_PASSING_CAUSES = ("unavailable", "not_leader", "deadline", "peer_fault")


class Connection:
    def __init__(self, settings: Settings) -> None:
        self._urls = settings.urls
        self._region = settings.region
        server_name = settings.tls.get("tls-server-name")
        self._extensions = {"sni_hostname": server_name} if server_name else {}
        headers = {"X-Nomad-Token": settings.token} if settings.token else {}
        self._http = httpx.Client(verify=settings.ssl_context(), headers=headers, timeout=_TIMEOUT)

    def close(self) -> None:
        self._http.close()

    def request(
        self,
        method: str,
        path: str,
        namespace: str,
        *,
        query: dict[str, Any] | None = None,
        patience_s: float = 30.0,
        may_repeat: bool = True,
        **body: Any,
    ) -> httpx.Response:
        """Try all addresses for so long. `may_repeat`: also when the request may have taken effect."""
        scope = {"namespace": namespace, "region": self._region}
        params = {name: value for name, value in scope.items() if value} | (query or {})
        until = time.monotonic() + patience_s
        while True:
            url = self._urls[0]
            try:
                response = self._http.request(
                    method, url + path, params=params, extensions=self._extensions, **body
                )
            except httpx.TransportError as problem:
                error: EncampError = Unavailable(
                    f"{url} does not respond: {problem or type(problem).__name__}"
                )
                if "CERTIFICATE_VERIFY_FAILED" in str(problem):
                    raise InvalidInput(f"the certificate of {url} is not trusted: {problem}") from None
                is_repeatable = may_repeat or isinstance(problem, (httpx.ConnectError, httpx.ConnectTimeout))
            else:
                if response.is_success:
                    return response
                error = _error_of(response)
                is_repeatable = may_repeat and isinstance(error, Unavailable)
            if not is_repeatable or time.monotonic() > until:
                raise error
            self._urls = [*self._urls[1:], url]
            time.sleep(_AGAIN_S)


def _error_of(response: httpx.Response) -> EncampError:
    """The body may have Nomad's text, and then a header has encamp's."""
    reason = response.headers.get("X-Encamp-Reason", "").encode().decode("unicode_escape")
    text = reason or response.text.strip() or f"HTTP status {response.status_code}"
    cause = response.headers.get("X-Encamp-Cause", "")
    if response.status_code in _PASSING_STATUSES or cause in _PASSING_CAUSES:
        return Unavailable(text)
    # like Nomad, encamp refuses a job or a dispatch with status 500
    is_refusal = reason or cause in ("invalid", "conflict")
    return _BY_STATUS.get(response.status_code, InvalidInput if is_refusal else EncampError)(text)
