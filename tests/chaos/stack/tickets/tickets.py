"""An API with uploads and WebSockets, and a worker that finishes its jobs. `POST /SECONDS/NAME` orders one."""

import base64
import hashlib
import json
import signal
import socket
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

VERSION = Path("/version").read_text().strip()
UPLOADS = Path("/uploads/names")
#: of RFC 6455.
HANDSHAKE = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
stopping = threading.Event()


def redis(command):
    """The texts of the reply."""
    with socket.create_connection(("queue", 6379)) as connection:
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        return [line for line in connection.makefile().read().split() if line[0] not in "*$:+"]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self, text):
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(text.encode())

    def do_POST(self):
        _, seconds, name = self.path.split("/")
        with UPLOADS.open("a") as file:
            print(name, file=file)
        redis(f"LPUSH jobs {time.time()},{seconds},{name}")
        self.respond(VERSION)

    def do_GET(self):
        if key := self.headers["Sec-WebSocket-Key"]:
            self.chat(key)
        elif self.path == "/report":
            report = {"uploads": UPLOADS.read_text().split(), "done": redis("LRANGE done 0 -1")}
            self.respond(json.dumps(report))
        else:
            self.respond(VERSION)

    def chat(self, key):
        self.send_response(101)
        accept = base64.b64encode(hashlib.sha1((key + HANDSHAKE).encode()).digest()).decode()
        for header in (("Upgrade", "websocket"), ("Connection", "Upgrade"), ("Sec-WebSocket-Accept", accept)):
            self.send_header(*header)
        self.end_headers()
        stopping.wait()
        self.close_connection = True

    def log_message(self, *_):
        pass


def api():
    server = ThreadingHTTPServer(("", 3000), Handler, bind_and_activate=False)
    server.daemon_threads, server.request_queue_size = False, 1024
    server.server_bind()
    server.server_activate()
    threading.Thread(target=server.serve_forever, args=(0.05,)).start()
    stopping.wait()
    server.shutdown()
    server.server_close()


def work():
    while not stopping.is_set():
        for job in redis("BRPOP jobs 1")[1:]:
            ordered, seconds, name = job.split(",")
            waited = time.time() - float(ordered)
            # sleep: this is the work of the job
            time.sleep(float(seconds))
            redis(f"LPUSH done {name},{waited:.1f}")


def worker():
    threads = [threading.Thread(target=work) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


if VERSION == "crash":
    sys.exit("this release cannot start")
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
{"api": api, "worker": worker}[sys.argv[1]]()
