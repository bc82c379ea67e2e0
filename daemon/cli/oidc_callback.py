"""The web server to which an identity provider redirects the browser at the end of a login."""

import os
import queue
import socket
import sys
import threading
import webbrowser
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from daemon.model.errors import DeadlineExceeded, InvalidInput, Unavailable

PATH = "/oidc/callback"
WAIT_S = 600


class _Handler(BaseHTTPRequestHandler):
    server: Callback
    timeout = 10

    def do_GET(self) -> None:
        """Other pages and programs can send requests here too; only the provider knows the state."""
        path, _, query = self.path.partition("?")
        said = dict(parse_qsl(query))
        is_ours = path == PATH and said.get("state") == self.server.state
        text = (
            b"You can close this page, and return to the terminal." if is_ours else b"This is not the login."
        )
        try:
            self.send_response(200 if is_ours else 404)
            self.send_header("Content-Type", "text/plain")
            self.send_header("Cache-Control", "no-store")
            self.end_headers()
            self.wfile.write(text)
        finally:
            if is_ours and not self.server.answers.full():
                self.server.answers.put_nowait(said)

    def log_message(self, format: str, *args: Any) -> None:
        """The URL contains the code."""


class Callback(ThreadingTCPServer):
    """Listens from its creation on. It has threads, because browsers open connections that they do not use."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, address: str) -> None:
        """Raises: InvalidInput; Unavailable, when the port is in use."""
        try:
            url = urlsplit(f"//{address}")
            host, port = url.hostname, url.port
        except ValueError:
            host = port = None
        if not host or not port:
            raise InvalidInput(
                f"-oidc-callback-addr is a host and a port, such as localhost:4649, not {address!r}"
            )
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.uri = f"http://{address}{PATH}"
        self.state = ""
        self.answers: queue.Queue[dict[str, str]] = queue.Queue(1)
        try:
            super().__init__((host, port), _Handler)
        except OSError as error:
            raise Unavailable(
                f"cannot listen for the browser on {address}: {error.strerror}; choose another port with "
                "-oidc-callback-addr, whose URL must be among the AllowedRedirectURIs of the auth method"
            ) from error

    def wait(self, state: str, begin: Callable[[], None]) -> dict[str, str]:
        """The parameters of the redirect with this state. Raises: DeadlineExceeded."""
        self.state = state
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        # some browsers return only when they are closed
        threading.Thread(target=begin, daemon=True).start()
        try:
            return self.answers.get(timeout=WAIT_S)
        except queue.Empty:
            raise DeadlineExceeded(
                f"the browser did not finish the login within {WAIT_S // 60} minutes"
            ) from None
        finally:
            self.shutdown()

    def handle_error(self, *_: Any) -> None:
        """A connection that breaks is no problem for the login."""


def open_browser(url: str) -> None:
    """Without a display, this would start a text browser in the terminal that shows the URL."""
    if sys.platform == "darwin" or any(map(os.environ.get, ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY"))):
        webbrowser.open(url)
