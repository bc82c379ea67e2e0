"""Jobs with routes, their clients, and an ACME authority, on the machines of tests/support/members.py."""

import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from daemon.server.authorities import signing
from daemon.server.controllers.ingress.pem import new_key
from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.meanwhile import Meanwhile

APP = str(Path(__file__).with_name("web_app.py"))
#: ENCAMP_TEST_CADDY selects another version.
CADDY = os.environ.get("ENCAMP_TEST_CADDY", "caddy")


def routed(
    name="shop", route="", *, host="", version="1", count=1, bridge=False, group="", update="", app=APP
):
    """A job that serves NAME.example.com."""
    network, port = ('mode = "bridge"', "8080") if bridge else ('port "http" {}', "http")
    group += f"""
    network {{\n{network}\n}}
    migrate {{ min_healthy_time = "1s" }}
    service {{
      name = "{name}"
      port = "{port}"
      route {{\nhost = "{host or name + ".example.com"}"\n{route}\n}}
    }}"""
    args = json.dumps(["-P", app, port if bridge else "${NOMAD_PORT_http}", version])
    text = service(name, count=count, command=sys.executable, args=args, group=group)
    return text.replace('"100ms"', f'"1s"\n{update}')


def form_cluster(first, *others, role="server", caddy=CADDY, settings=""):
    """All become ingress nodes, with `settings` in their `ingress` block."""
    for each in (first, *others):
        bridge = f'bridge_network_name = "e{os.getpid()}{each.name}"'
        each.add_settings(f'client {{\n{bridge}\ningress {{\ncaddy = "{caddy}"\n{settings}\n}}\n}}')
        options = ("-role", "server") if role == "server" else ("-ingress",)
        words = ("init",) if each is first else ("join", first.token(*options))
        assert "It is an ingress node" in each.set_up(*words)


def on(machine, work):
    """Sockets that `work` creates stay in the machine's network."""

    def enter():
        with open(machine.net.at(machine.ip)[-1].removeprefix("--net=")) as namespace:
            os.setns(namespace.fileno(), os.CLONE_NEWNET)
        return work()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(enter).result()


class Browser(http.client.HTTPConnection):
    """A connection from `desk` to one ingress node, which never retries. Without `ca`, it is plain HTTP."""

    def __init__(self, desk, node, host="shop.example.com", ca="", timeout=20):
        super().__init__(host, timeout=timeout)
        self.desk, self.node, self.ca = desk, node, ca

    def connect(self):
        self.sock = on(self.desk, socket.socket)
        self.sock.settimeout(self.timeout)
        # before it connects, because `wrap_socket` leaks a connection that was reset
        if self.ca:
            context = ssl.create_default_context(cadata=self.ca)
            self.sock = context.wrap_socket(self.sock, server_hostname=self.host)
        self.sock.connect((self.node.ip, 443 if self.ca else 80))

    def ask(self, path="/", body=None, **headers):
        """The status or the error, with what the application has seen."""
        try:
            self.request(
                "POST" if body else "GET", path, body, {k.replace("_", "-"): v for k, v in headers.items()}
            )
            serial = self.ca and self.sock.getpeercert()["serialNumber"]
            response = self.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.close()
            return {"status": repr(error)}
        seen = json.loads(text) if text.startswith(b"{") else {"text": text}
        return seen | {
            "status": response.status,
            "location": response.getheader("Location"),
            "cookie": response.getheader("Set-Cookie", "").partition(";")[0],
            "serial": serial,
        }

    def once(self, *args, **headers):
        try:
            return self.ask(*args, **headers)
        finally:
            self.close()

    def wait(self, status=200, *args, **headers):
        def ask():
            return self.once(*args, **headers)

        return wait_for(
            self.host, lambda: (seen := ask())["status"] == status and seen, 90, lambda: str(ask())
        )


class Load(Meanwhile):
    """A GET and a POST with each browser in turn."""

    pause_s = 0.02

    def __init__(self, *browsers):
        super().__init__()
        self.browsers, self.seen = browsers, []

    def step(self):
        for browser in self.browsers:
            for body in (None, b"order"):
                self.seen.append(
                    {"at": time.monotonic(), "body": body, "node": browser.node.name} | browser.ask(body=body)
                )

    def __exit__(self, *about):
        super().__exit__(*about)
        for browser in self.browsers:
            browser.close()

    @property
    def failed(self):
        return [each for each in self.seen if each["status"] != 200]

    def next(self, count):
        """The responses to the next requests."""
        start = len(self.seen) + 1
        wait_for("more requests", lambda: len(self.seen) >= start + count, 120)
        return self.seen[start : start + count]


def certificate(*dns, ips=(), now_ns=0, days=30):
    """(root, certificate, key)."""
    common = {"serial": os.urandom(16), "now_ns": now_ns or time.time_ns(), "ttl_ns": days * 86400 * 10**9}
    root, (key, public) = (
        signing.new_root(signing.Names("test"), seed=os.urandom(31), **common),
        new_key(os.urandom(31)),
    )
    return (
        root.certificate,
        signing.sign(root, public, signing.Names(dns=dns, ips=ips), **common).certificate,
        key,
    )


class Pebble:
    """The authority and its name server, which end with the machine."""

    def __init__(self, machine, lifetime_s):
        self.machine, home, ip = machine, machine.home, machine.ip
        for name, text in zip(("ca.pem", "cert.pem", "key.pem"), certificate(ips=[ip]), strict=True):
            (home / name).write_text(text)
        settings = {
            "listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "cert.pem",
            "privateKey": "key.pem", "httpPort": 80, "tlsPort": 443, "certificateValidityPeriod": lifetime_s,
            "domainBlocklist": ["blocked.example.com"],
        }  # fmt: skip
        (home / "pebble.json").write_text(json.dumps({"pebble": settings}))
        env = machine.env | {
            "PEBBLE_VA_NOSLEEP": "1",
            "PEBBLE_WFE_NONCEREJECT": "0",
            "PEBBLE_AUTHZREUSE": "0",
        }
        for command in (
            "pebble-challtestsrv -http01= -https01= -tlsalpn01= -defaultIPv4= -defaultIPv6= >dns.log",
            "pebble -config pebble.json -dnsserver 127.0.0.1:8053 >pebble.log",
        ):
            subprocess.run(
                [*machine.net.at(ip), "sh", "-c", f"{command} 2>&1 &"], cwd=home, env=env, check=True
            )
        self.root = self._curl("--cacert", "ca.pem", f"https://{ip}:15000/roots/0")
        self.options = (
            *("-email", "ops@example.com", "-directory", f"https://{ip}:14000/dir"),
            *("-directory-ca", str(home / "ca.pem"), "-resolver", f"{ip}:8053"),
        )

    def _curl(self, *words):
        return self.machine.shell(
            "curl",
            "-fsS",
            "--noproxy",
            "*",
            "--retry",
            "60",
            "--retry-delay",
            "1",
            "--retry-connrefused",
            *words,
        )

    def point(self, host, *machines):
        record = json.dumps({"host": host, "addresses": [each.ip for each in machines]})
        for change in ("clear-a", "add-a"):
            self._curl("-d", record, f"http://127.0.0.1:8055/{change}")

    @property
    def orders(self):
        return (self.machine.home / "pebble.log").read_text().count("Added order")
