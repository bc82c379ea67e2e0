"""The application behind the quiet route. It tells the outside of each GET that no visitor has sent."""

import base64
import hashlib
import os
import time
import urllib.request
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

CHUNK = b"x" * 16384
#: from RFC 6455.
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class Handler(BaseHTTPRequestHandler):
    """Like many applications, it responds to OPTIONS with 501."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        agent = self.headers["User-Agent"] or ""
        is_first_probe = self.path == "/" and agent.endswith("(route probe)")
        if agent != "visitor" and not is_first_probe:
            self.report_stranger()
        path, _, seconds = self.path.partition("?")
        # visitors leave in the middle of a response
        with suppress(ConnectionError):
            if path == "/slow":
                time.sleep(int(seconds))  # sleep: a report that takes minutes
                self.send_head(200, 0)
            elif path == "/download":
                self.send_file(int(seconds))
            elif path == "/socket":
                self.hold_websocket()
            else:
                self.send_head(500 if path == "/bug" else 200, 0)

    def report_stranger(self):
        text = f"GET {self.path} from {self.headers['User-Agent']}"
        urllib.request.urlopen(os.environ["OUTSIDE"] + "/stranger", text.encode(), timeout=5).close()

    def send_head(self, status, length):
        self.send_response(status)
        self.send_header("Content-Length", str(length))
        self.end_headers()

    def send_file(self, seconds):
        self.send_head(200, seconds * len(CHUNK))
        for _ in range(seconds):
            self.wfile.write(CHUNK)
            time.sleep(1)  # sleep: a slow line

    def hold_websocket(self):
        digest = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest()
        self.send_response(101)
        self.send_header("Connection", "Upgrade")
        self.send_header("Upgrade", "websocket")
        self.send_header("Sec-WebSocket-Accept", base64.b64encode(digest).decode())
        self.end_headers()
        self.close_connection = True
        self.rfile.read()


ThreadingHTTPServer(("0.0.0.0", 8080), Handler).serve_forever()
