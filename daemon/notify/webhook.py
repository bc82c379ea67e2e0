"""Posts encamp's own JSON, or calls a heartbeat URL."""

import base64
import hmac
import json
import time
import urllib.request
from dataclasses import replace
from http.client import HTTPResponse
from typing import Any
from urllib.parse import unquote, urlsplit

from daemon.notify.attempt import BODY_BYTES, FINAL_STATUSES, Attempt, retry_after_s
from daemon.notify.outcome import Fate, Outcome
from plugins.tls import client_context

#: healthchecks.io responds with the status 200 also to a ping that it does not record, and says so in the body.
_IGNORED_PINGS = {
    b"OK (not found)": "the monitoring service does not know this check; it was deleted, or the URL is wrong",
    b"OK (rate limited)": "the monitoring service has ignored the call, because this check gets too many",
}


class Webhook(Attempt):
    """Needs only the standard library, since a heartbeat runs every minute."""

    def __init__(self, order: dict[str, Any]) -> None:
        super().__init__(order)
        self._refusal: HTTPResponse | None = None
        self._is_accepted = False
        # without the handler for redirects, which would drop the body and report success
        self._opener = urllib.request.OpenerDirector()
        self._opener.add_handler(urllib.request.ProxyHandler())
        self._opener.add_handler(urllib.request.HTTPHandler())
        self._opener.add_handler(urllib.request.HTTPSHandler(context=client_context()))

    def send(self) -> Outcome:
        """One request."""
        with self._opener.open(self._request()) as response:
            if 200 <= response.status < 300:
                self._is_accepted = True
                return Outcome() if "payload" in self.order else _of_heartbeat(response.read1(BODY_BYTES))
            self._refusal = response
            return self._refused(response, response.read(BODY_BYTES))

    def interrupted(self, cause: str) -> Outcome:
        """The status counts even if the body does not arrive."""
        if self._is_accepted:
            return Outcome()
        return Outcome(Fate.RETRIED, cause) if self._refusal is None else self._refused(self._refusal, b"")

    def _refused(self, response: HTTPResponse, body: bytes) -> Outcome:
        is_final = "payload" in self.order and response.status in FINAL_STATUSES
        refusal = self.redactor.refusal(response.status, body, is_final=is_final)
        return replace(refusal, retry_after_s=retry_after_s(response.headers.get("Retry-After", "")))

    def _request(self) -> urllib.request.Request:
        parts = urlsplit(self.order["url"])
        headers = {"User-Agent": "encamp"}
        login, _, host = parts.netloc.rpartition("@")
        if login:
            encoded = base64.b64encode(unquote(login).encode()).decode()
            self.redactor.hide(encoded)
            headers["Authorization"] = f"Basic {encoded}"
        body = None
        if "payload" in self.order:
            body = json.dumps(self.order["payload"]).encode()
            now = str(int(time.time()))
            headers |= {"Content-Type": "application/json", "X-Encamp-Timestamp": now}
            if secret := self.order.get("secret"):
                signature = hmac.new(secret.encode(), f"{now}.".encode() + body, "sha256").hexdigest()
                self.redactor.hide(signature)
                headers["X-Encamp-Signature"] = f"sha256={signature}"
        return urllib.request.Request(parts._replace(netloc=host).geturl(), body, headers)  # noqa: S310


def _of_heartbeat(body: bytes) -> Outcome:
    reason = _IGNORED_PINGS.get(body.strip())
    return Outcome(Fate.RETRIED, reason) if reason else Outcome()
