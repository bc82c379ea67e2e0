"""`python web_app.py PORT VERSION`: describes each request as JSON, and echoes on WebSockets."""

import base64
import hashlib
import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    dropped = 0

    def do_GET(self):
        if key := self.headers["Sec-WebSocket-Key"]:
            return self.echo(key)
        received = self.rfile.read(int(self.headers["Content-Length"] or 0))
        size = len(received)
        if self.path in ("/order", "/slow"):
            time.sleep(0.2)  # sleep: so that a stop meets open requests
        if self.path == "/order":
            with open(os.environ["ORDERS"], "ab") as orders:
                orders.write(received.partition(b" ")[0] + b"\n")
        if self.path == "/hang":
            self.rfile.read()
        if self.path == "/drop":
            Handler.dropped += 1
            self.close_connection = True
            return None
        about = {
            "dropped": self.dropped,
            "version": sys.argv[2],
            "alloc": os.environ.get("NOMAD_ALLOC_ID"),
            # `self.path` has its leading slashes merged
            "path": self.requestline.split()[1],
            "size": size,
        }
        body = json.dumps(about | dict(self.headers)).encode()
        self.send_response(500 if self.path == "/fail" else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return self.wfile.write(body)

    def do_PUT(self):
        """Responds while it reads."""
        self.send_response(200)
        self.send_header("Connection", "close")
        self.end_headers()
        for _ in range(int(self.headers["Content-Length"])):
            self.wfile.write(self.rfile.read(1))

    def do_POST(self):
        self.do_GET()

    def echo(self, key):
        accept = hashlib.sha1(
            f"{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encode(), usedforsecurity=False
        ).digest()
        self.send_response(101)
        self.send_header("Upgrade", "websocket")
        self.send_header("Connection", "Upgrade")
        self.send_header("Sec-WebSocket-Accept", base64.b64encode(accept).decode())
        self.end_headers()
        while head := self.rfile.read(6):
            data = bytes(each ^ head[2 + at % 4] for at, each in enumerate(self.rfile.read(head[1] & 127)))
            self.wfile.write(bytes([head[0], len(data)]) + data)

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
