"""One failed request is enough to report the outage of a route, with a real Caddy."""

import shutil
import time

import pytest

from tests.support.harness import wait_for
from tests.support.ingress import Browser, form_cluster, routed

pytestmark = [
    pytest.mark.root,
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("caddy"), reason="needs Caddy"),
]
#: it responds with the status in the file that its second argument names, and hangs for 0.
APP = """
import sys, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        status = 500 if self.path == "/fail" else int(open(sys.argv[2]).read())
        if not status:
            threading.Event().wait()
        self.send_response(status)
        self.end_headers()

    do_OPTIONS = do_GET

ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
"""


@pytest.mark.parametrize("bridge", [False, True])
def test_outages_and_their_ends_are_noticed_without_further_clients(machines, bridge):
    node, *_, desk = machines
    form_cluster(node)
    app = node.home / "app.py"
    app.write_text(APP)
    faults = {"erring": 500, "hanging": 0, "emptied": 404}
    browsers = {name: Browser(desk, node, f"{name}.example.com", timeout=4) for name in ("sound", *faults)}
    for name in browsers:
        (node.home / name).write_text("200")
        text = routed(name, 'tls = "none"', app=str(app), version=str(node.home / name), bridge=bridge)
        node.as_root("job", "run", "-", stdin=text)
    for browser in browsers.values():
        browser.wait()

    def alerts():
        return node.as_root("alerts", code=None)

    def failing():
        listed = alerts()
        return {name for name in browsers if f"job {name} is unhealthy" in listed}

    began_s = time.monotonic()
    assert browsers["sound"].once("/fail")["status"] == 500
    for name, status in faults.items():
        (node.home / name).write_text(str(status))
        assert browsers[name].once()["status"] != 200
    wait_for("the alerts", lambda: failing() == set(faults), 120, alerts)
    print(f"noticed after {time.monotonic() - began_s:.0f} s:\n{alerts()}")
    for name in faults:
        (node.home / name).write_text("200")
    wait_for("the recoveries", lambda: not failing(), 120, alerts)
