"""What is reported about routes with few visitors, and what is not, with a real Caddy."""

import json
import shutil
import socket
import time
from contextlib import ExitStack

import pytest

from tests.support.harness import wait_for
from tests.support.ingress import CADDY, Browser, Load, form_cluster, on, routed

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which(CADDY), reason="needs Caddy"),
]
PLAIN = 'tls = "none"\n'
#: it behaves as the word in the file that its second argument names says, and logs its requests beside that file.
APP = """
import sys, threading, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Handler(BaseHTTPRequestHandler):
    def note(self):
        with open(sys.argv[2] + ".log", "a") as log:
            print(self.command, self.path, "probe" in self.headers.get("User-Agent", ""), file=log)
        mode = open(sys.argv[2]).read()
        if mode == "deadlock":
            threading.Event().wait()
        return mode

    def do_OPTIONS(self):
        self.note()
        self.send_error(405)

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()

    def do_GET(self):
        mode = self.note()
        if mode == "exhausted" or self.path == "/slow":
            threading.Event().wait()
        if mode == "sluggish":
            time.sleep(1.5)
        self.send_response(500 if self.path.endswith("/fail") else int(mode) if mode.isdecimal() else 200)
        self.send_header("Content-Length", str(10**9 if self.path == "/big" else 0))
        self.end_headers()
        while self.path == "/big":
            self.wfile.write(b"x" * 10000)
            time.sleep(0.5)

ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
"""
#: as gunicorn with a worker that cannot boot.
OPENS_ITS_PORT = """
import socket, sys, time

port = socket.create_server(("", int(sys.argv[1])))
time.sleep(3)
sys.exit(3)
"""


class Site:
    """One machine, whose jobs run `APP`."""

    def __init__(self, machines, bridge):
        self.node, *_, self.desk = machines
        form_cluster(self.node)
        self.bridge = bridge
        self.app = self.node.home / "app.py"
        self.app.write_text(APP)

    def run(self, name, route=""):
        self.set_mode(name, "200")
        mode_file = str(self.node.home / name)
        text = routed(name, PLAIN + route, app=str(self.app), version=mode_file, bridge=self.bridge)
        self.node.as_root("job", "run", "-", stdin=text)

    def set_mode(self, name, mode):
        (self.node.home / name).write_text(mode)

    def browser(self, name, timeout=4):
        return Browser(self.desk, self.node, f"{name}.example.com", timeout=timeout)

    def begin(self, name, head):
        """A connection that has sent this beginning of a request."""
        connection = on(self.desk, socket.socket)
        connection.connect((self.node.ip, 80))
        connection.sendall(
            head.replace("\n", f" HTTP/1.1\r\nHost: {name}.example.com\r\n", 1).encode() + b"\r\n"
        )
        return connection

    def probes(self, name):
        lines = (self.node.home / f"{name}.log").read_text().splitlines()
        return {line.removesuffix(" True") for line in lines if line.endswith(" True")}

    def alerts(self):
        return self.node.as_root("alerts", code=None)

    def failing(self):
        alerts = json.loads(self.node.as_root("alerts", "-json", code=None))["Alerts"]
        return {alert["JobID"] for alert in alerts if alert["JobID"]}


@pytest.mark.parametrize("bridge", [pytest.param(False, marks=pytest.mark.long), True])
def test_a_release_that_only_opens_its_port_replaces_one_instance_and_gets_no_request(machines, bridge):
    node, *_, desk = machines
    form_cluster(node)
    broken = node.home / "broken.py"
    broken.write_text(OPENS_ITS_PORT)
    settings = {
        "route": PLAIN,
        "count": 2,
        "bridge": bridge,
        "group": 'restart {\nattempts = 1\ndelay = "1s"\n}\nreschedule {\nattempts = 0\nunlimited = false\n}',
    }
    node.as_root("job", "run", "-", stdin=routed(**settings))
    with Load(Browser(desk, node, timeout=3)) as load:
        said = node.as_root("job", "run", "-", stdin=routed(**settings, app=str(broken)), code=1)
        load.next(10)
    assert "Exit Code: 3" in said
    assert not load.failed


@pytest.mark.long
@pytest.mark.parametrize("bridge", [False, True])
def test_failures_are_reported_and_end(machines, bridge):
    site = Site(machines, bridge)
    limits = {
        "500": "",
        "403": "error_statuses = [403]",
        "exhausted": 'response_timeout = "1s"',
        "sluggish": 'max_latency = "1s"',
        "deadlock": "",
    }
    names = {mode: f"app-{mode}" for mode in limits}
    for mode, name in names.items():
        site.run(name, limits[mode])
        site.browser(name).wait()
        site.set_mode(name, mode)
    site.browser(names["deadlock"]).once()
    with Load(*(site.browser(name) for mode, name in names.items() if mode != "deadlock")):
        wait_for("the alerts", lambda: site.failing() == set(names.values()), 60, site.alerts)
    print(site.alerts())
    site.set_mode(names["deadlock"], "200")
    wait_for("the end of the hang", lambda: names["deadlock"] not in site.failing(), 30, site.alerts)
    wait_for("the end of the others, without a visitor", lambda: not site.failing(), 170, site.alerts)


@pytest.mark.long
@pytest.mark.parametrize("bridge", [False, True])
def test_open_requests_and_clients_that_leave_raise_no_alert_and_no_get(machines, bridge):
    site = Site(machines, bridge)
    heads = {
        "downloads": "GET /big\n",
        "reports": "GET /slow\n",
        "uploads": "POST /\nContent-Length: 9000\r\n",
    }
    for name in (*heads, *(f"left-{name}" for name in heads)):
        site.run(name)
        site.browser(name).wait()
    site.run("cron", 'path = "/cron"\nallow = ["0.0.0.0/0"]')
    site.browser("cron").wait(500, "/cron/fail")
    with ExitStack() as waiting:
        for _ in range(15):
            with ExitStack() as leaving:
                for name, head in heads.items():
                    waiting.enter_context(site.begin(name, head))
                    leaving.enter_context(site.begin(f"left-{name}", head))
                time.sleep(4)  # sleep: nothing must happen
            assert not site.failing(), site.alerts()
    assert {probe for name in heads for probe in site.probes(name)} == {"OPTIONS /"}
    assert site.probes("cron") == {"OPTIONS *"}
