"""The helper process that sends one notification, so that no library or receiver can block a server.

It reads an order as JSON: `url`, `payload` and `secret`. Without a payload, an HTTP URL gets a heartbeat, and an
Apprise URL is only parsed. After a failure it prints the reason, without the URL, and exits with 1.
"""

from __future__ import annotations

import base64
import hmac
import json
import logging
import os
import re
import signal
import sys
import time
import urllib.request
from typing import Any
from urllib.parse import unquote, urlsplit

from daemon.model.alert import REJECTED

#: in Apprise's log: statuses of HTTP and SMTP with which a retry of the same message would fail, too.
_FINAL = re.compile(r"error=(400|413|422)\b|\(55[0-4], ")


def _request(url: str, payload: dict[str, Any] | None, secret: str) -> str:
    parts, headers, body = urlsplit(url), {"User-Agent": "encamp"}, None
    login, _, host = parts.netloc.rpartition("@")
    if login:
        headers["Authorization"] = f"Basic {base64.b64encode(unquote(login).encode()).decode()}"
    if payload is not None:
        body, now = json.dumps(payload).encode(), str(int(time.time()))
        headers |= {"Content-Type": "application/json", "X-Encamp-Timestamp": now}
        if secret:
            signature = hmac.new(secret.encode(), f"{now}.".encode() + body, "sha256")
            headers["X-Encamp-Signature"] = f"sha256={signature.hexdigest()}"
    # without the handler for redirects, which would drop the body and report success
    opener = urllib.request.OpenerDirector()
    for handler in (urllib.request.ProxyHandler, urllib.request.HTTPHandler, urllib.request.HTTPSHandler):
        opener.add_handler(handler())
    request = urllib.request.Request(parts._replace(netloc=host).geturl(), body, headers)  # noqa: S310
    with opener.open(request) as response:
        if 200 <= response.status < 300:
            return ""
        is_final = payload is not None and response.status in (400, 413, 422)
        return f"{REJECTED if is_final else ''}the receiver responded with status {response.status}"


def _apprise(url: str, payload: dict[str, Any] | None) -> str:
    import apprise

    if roots := os.environ.get("SSL_CERT_FILE"):
        os.environ.setdefault("REQUESTS_CA_BUNDLE", roots)
    with apprise.LogCapture(level=logging.DEBUG, fmt="%(levelname)s %(message)s") as captured:  # type: ignore[no-untyped-call]
        service = apprise.Apprise.instantiate(url)
        if service is None or not service.enabled:
            return "Apprise cannot use this URL; check its format in Apprise's documentation of the service"
        if payload is None:
            return ""
        if "overflow=" not in url:
            # a message that the service rejects for its length would be lost
            service.overflow_mode = apprise.OverflowMode.TRUNCATE
        is_good = set(payload["counts"]) == {"resolved"}
        kind = apprise.NotifyType.SUCCESS if is_good else apprise.NotifyType.FAILURE
        if apprise.Apprise(service).notify(
            payload["text"], payload["title"], notify_type=kind, body_format=apprise.NotifyFormat.TEXT
        ):
            return ""
        # the cause is only among the debug messages, whose other lines have the payload
        log = " ".join(
            re.findall(r"^(?:WARNING|ERROR|DEBUG Socket Exception:) (.*)", captured.getvalue(), re.MULTILINE)
        )
        text = _redacted(re.sub(r"HTTPS?ConnectionPool.*?Caused by ", "(", log), url)
        return (REJECTED if _FINAL.search(log) else "") + (text or "Apprise could not deliver the message")


def _redacted(text: str, url: str) -> str:
    rest = re.sub(r"[?&]\w+=", " ", url.partition("://")[2])
    words = set(re.findall(r"\w+", f"{rest} {unquote(rest)}".lower()))
    return " ".join(re.sub(r"\w+", lambda word: "*" if word[0].lower() in words else word[0], text).split())


def main() -> int:
    """The argument is the time after which it ends even if its server has died."""
    signal.alarm(int(sys.argv[1]))
    order = json.load(sys.stdin)
    url, payload = order["url"], order.get("payload")
    try:
        if url.lower().startswith(("http://", "https://")):
            problem = _request(url, payload, order.get("secret", ""))
        else:
            problem = _apprise(url, payload)
    except Exception as error:
        problem = _redacted(str(getattr(error, "reason", error)), url) or type(error).__name__
    sys.stdout.write(problem)
    return bool(problem)


if __name__ == "__main__":
    sys.exit(main())
