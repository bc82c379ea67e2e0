"""ingress: HTTPS requests a second beside the same Caddy with a static configuration, and the time to a new route."""

import json
import os
import re
import shutil
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from tests.meta.bench.report import Figure
from tests.support.harness import wait_for
from tests.support.ingress import CADDY, Browser, certificate, form_cluster, routed
from tests.support.members import members

ROUNDS, OWN_CA = 7, 'tls = "cluster"'
_NGINX = """
import os, sys
server = f"listen {sys.argv[1]}; keepalive_requests 100000000; return 200 ok;"
with open("nginx.conf", "w") as file:
    file.write(f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; server {{ {server} }} }}")
os.execv("/usr/sbin/nginx", ["nginx", "-p", ".", "-e", "stderr", "-c", "nginx.conf"])
"""
_STATIC = """{
admin off
auto_https off
}
https://localhost:%(port)d {
tls p.pem p.pem
@bridge path /bridge /bridge/*
reverse_proxy @bridge %(ip)s:%(mesh_port)d {
transport http {
versions 1.1
tls_insecure_skip_verify
tls_client_auth %(client)s %(client)s
}
}
reverse_proxy %(ip)s:20080
}
"""
#: port of a static Caddy -> its GOGC: Go's default, and the value with which encamp runs Caddy.
_GOGC = {8443: 100, 9443: 300}
#: the URLs of a route and of its reference, after the host name.
_COMPARED = {
    "host mode (aim: 90)": ("/", ":8443/"),
    "host mode, if the static Caddy has GOGC=300 too": ("/", ":9443/"),
    "bridge mode, if the static Caddy uses the same port with mutual TLS": ("/bridge", ":8443/bridge"),
    "bridge mode, if the static Caddy uses a host port without TLS": ("/bridge", ":8443/"),
}


def run(scale: float) -> list[Figure]:
    """Measure."""
    if os.getuid() or not all(map(shutil.which, (CADDY, "wrk", "/usr/sbin/nginx"))):
        print("ingress is skipped: it needs root, caddy, wrk and nginx")
        return []
    with tempfile.TemporaryDirectory() as folder, members(Path(folder), 1) as (node,):
        form_cluster(node)
        (app := node.home / "app.py").write_text(_NGINX)
        shop = routed(route=OWN_CA, host="localhost", app=str(app)).replace(
            '"http" {}', '"http" { static = 20080 }'
        )
        for text in (
            shop,
            routed("bridge", f'{OWN_CA}\npath = "/bridge"', host="localhost", app=str(app), bridge=True),
        ):
            node.as_root("job", "run", "-", stdin=text)
        return [
            *_throughput(node, max(1, round(4 * scale))),
            _new_route(node, shop, max(1, round(10 * scale))),
        ]


def _throughput(node, seconds: int) -> list[Figure]:
    (node.home / "p.pem").write_text("".join(certificate("localhost")[1:]))
    (alloc,) = json.loads(node.as_root("job", "allocs", "-json", "bridge"))
    (mesh,) = json.loads(node.as_root("alloc", "status", "-json", alloc["ID"]))["AllocatedResources"][
        "Shared"
    ]["Ports"]
    values = {"ip": node.ip, "mesh_port": mesh["Value"], "client": next(node.home.rglob("caddy/client.pem"))}
    for port, gogc in _GOGC.items():
        (node.home / "Caddyfile").write_text(_STATIC % (values | {"port": port}))
        start = [*node.net.at(node.ip), "sh", "-c", f'HOME=. GOGC={gogc} "$0" start >{port}.log 2>&1', CADDY]
        subprocess.run(start, cwd=node.home, env=node.env, check=True)

    def rate(place: str) -> float:
        said = node.shell("wrk", "-t1", "-c32", f"-d{seconds}s", f"https://localhost{place}")
        assert "Non-2xx" not in said, said
        return float(re.search(r"Requests/sec: +(\S+)", said)[1])

    places = dict.fromkeys(each for pair in _COMPARED.values() for each in pair)
    rounds = [{each: rate(each) for each in places} for _ in range(ROUNDS)]
    static = [each[":8443/"] for each in rounds]
    how = "wrk with 32 connections, Caddy and nginx on one machine, in turn"
    found = [Figure("static Caddy", statistics.median(static), "requests/s", "higher", how)]
    for name, (ours, theirs) in _COMPARED.items():
        ratios = [100 * each[ours] / each[theirs] for each in rounds]
        found.append(
            Figure(f"a route in {name}", statistics.median(ratios), "%", "higher", how, repeats=ratios)
        )
    return found


def _new_route(node, shop: str, hundreds: int) -> Figure:
    def with_routes(text: str, names: list[str]) -> str:
        return text.replace(
            "route {", "".join(f'route {{\nhost = "{each}"\n{OWN_CA}\n}}\n' for each in names) + "route {"
        )

    for job in range(hundreds):
        names = [f"r{job}-{each}.example.com" for each in range(99)]
        node.as_root("job", "run", "-", stdin=with_routes(routed(f"j{job}", OWN_CA), names))
    ca, times = node.as_root("ingress", "ca"), []
    for number in range(ROUNDS):
        wait_for("the reload", lambda: "ready" in node.as_root("ingress", "status"), 60)
        node.as_root(
            "job", "run", "-detach", "-", stdin=with_routes(shop, [host := f"new{number}.example.com"])
        )
        Browser(node, node, host, ca).wait()
        answered_ns = time.time_ns()
        times.append(
            (answered_ns - int(re.search(r'"SubmitTime": (\d+)', node.as_root("job", "inspect", "shop"))[1]))
            / 1e9
        )
    how = "from the submission to the first response over HTTPS; each route has a certificate of its own"
    return Figure(
        f"a new route among {100 * hundreds:,} (aim: 2)",
        statistics.median(times),
        "s",
        "lower",
        how,
        repeats=times,
    )
