"""Reads from the HTTP API of the Nomad cluster. It sends only GET requests, and follows no redirect."""

import http.client
import ssl
from contextlib import closing
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from daemon.model.errors import InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.nomad_json.read import read_json

ANSWER_S = 30.0
ANSWER_BYTES_MAX = 256 * 2**20


class Nomad:
    """The cluster at an address. `tls`: for an https address."""

    def __init__(self, address: str, token: str, region: str, tls: ssl.SSLContext | None) -> None:
        try:
            parts = urlsplit(address)
            self._place = parts.hostname or "", parts.port
        except ValueError:
            parts = urlsplit("")
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise InvalidInput(f"-from is Nomad's address, such as http://10.0.0.5:4646, and not {address!r}")
        if not (token.isascii() and token.isprintable()):
            raise InvalidInput("-from-token contains an invalid character")
        self._address, self._prefix, self._tls = address, parts.path.rstrip("/"), tls
        self._headers = {"X-Nomad-Token": token} if token else {}
        self._region = {"region": region} if region else {}

    def get(self, path: str, **query: str) -> Any:
        """The JSON at a path below /v1. Raises: NotFound, also for a feature that is off; PermissionDenied;
        Unavailable."""
        connection = (
            http.client.HTTPSConnection(*self._place, timeout=ANSWER_S, context=self._tls)
            if self._tls is not None
            else http.client.HTTPConnection(*self._place, timeout=ANSWER_S)
        )
        try:
            with closing(connection):
                target = f"{self._prefix}/v1/{quote(path)}?{urlencode(query | self._region)}"
                connection.request("GET", target, headers=self._headers)
                answer = connection.getresponse()
                body = answer.read(ANSWER_BYTES_MAX)
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(f"cannot read from Nomad at {self._address}: {error}") from error
        if answer.status == 200:
            return read_json(body)
        if answer.status == 403:
            raise PermissionDenied("Nomad denied read access; give a management token with -from-token")
        text = f"Nomad returned {answer.status} for /v1/{path}: {body[:200].decode(errors='replace').strip()}"
        raise (NotFound if answer.status in (400, 404, 501) else Unavailable)(text)

    def listed(self, path: str, **query: str) -> list[dict[str, Any]]:
        """The objects of a list; none, if Nomad does not have the feature."""
        try:
            found = self.get(path, **query) or []
        except NotFound:
            return []
        if not (isinstance(found, list) and all(isinstance(each, dict) for each in found)):
            raise Unavailable(
                f"the response for /v1/{path} is not a list of objects; is {self._address} a Nomad agent?"
            )
        return found
