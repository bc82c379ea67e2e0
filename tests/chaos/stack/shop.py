"""The replicated application. It starts slowly, and needs the database only for orders."""

import os
import signal
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

sick = threading.Event()
signal.signal(signal.SIGUSR1, lambda *_: sick.set())
signal.signal(signal.SIGUSR2, lambda *_: sick.clear())


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/orders":
            self.query("select id from orders")
        elif self.path == "/health":
            self.respond(503 if sick.is_set() else 200, b"")
        else:
            if self.path == "/export":
                time.sleep(15)  # sleep: a request that outlasts the shutdown delay and the kill timeout
            self.respond(200, os.environ["NOMAD_ALLOC_ID"].encode())

    def do_POST(self):
        number = int(self.path.removeprefix("/orders/"))
        self.query(f"insert into orders values ({number}) returning 'stored'")

    def query(self, sql):
        psql = [os.environ["PSQL"], "-h", "127.0.0.1", "-U", "postgres", "-qtAc", sql]
        try:
            self.respond(200, subprocess.run(psql, capture_output=True, check=True, timeout=13).stdout)
        except subprocess.SubprocessError as error:
            self.respond(500, b"database: " + (error.stderr or b"no response"))

    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


# sleep: as long as Rails or Java take to start
time.sleep(int(os.environ["START_S"]))
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("127.0.0.1", 8080), Handler).serve_forever()
