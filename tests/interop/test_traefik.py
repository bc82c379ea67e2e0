"""Traefik's Nomad provider discovers services through the HTTP API, and routes requests to them."""

import http.client
import sys
from contextlib import closing

import pytest

from tests.support.harness import LIMIT_S, port_of, wait_for
from tests.support.jobs import service
from tests.support.meanwhile import Meanwhile

#: answers with its first argument and its port.
SERVER = """
import http.server, os, sys
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{sys.argv[1]} {self.server.server_port}".encode())
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["NOMAD_PORT_http"])), Page).serve_forever()
"""
GROUP = """
network { port "http" {} }
shutdown_delay = "%s"
service {
  name = "%s"
  port = "http"
  tags = ["traefik.enable=%s"]
  check {
    type     = "http"
    path     = "/"
    interval = "1s"
    timeout  = "10s"
  }
}
"""


@pytest.fixture
def traefik(agent, start, request):
    return start(
        "traefik",
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
        "--entryPoints.web.address=127.0.0.1:0",
        "--providers.providersThrottleDuration=100ms",
        f"--providers.nomad.endpoint.address=http://{agent.http}",
        "--providers.nomad.exposedByDefault=false",
        "--providers.nomad.watch=true",
        f"--providers.nomad.endpoint.token={agent.token}",
        *getattr(request, "param", ()),
    )


def deploy(agent, name, answer, *, count=2, enable="true", shutdown_delay="0s"):
    """Run a job until it is healthy; returns what its instances answer."""
    script = agent.job(SERVER, f"{name}-{answer}.py")
    group = GROUP % (shutdown_delay, name, enable)
    job = service(name, count=count, command=sys.executable, args=f'["{script}", "{answer}"]', group=group)
    agent.run("job", "run", agent.job(job), limit_s=120)
    return {(200, f"{answer} {port_of(alloc)}") for alloc in agent.running(name)}


def get(traefik, host):
    address = traefik.url.removeprefix("http://")
    with closing(http.client.HTTPConnection(address, timeout=LIMIT_S)) as connection:
        connection.request("GET", "/", headers={"Host": host})
        response = connection.getresponse()
        return response.status, response.read().decode()


def wait_for_routes(traefik, host, expected):
    wait_for(f"{expected}", lambda: {get(traefik, host) for _ in range(4)} == expected, detail=traefik.log)


def test_requests_reach_every_instance_of_a_tagged_service_until_it_is_stopped(agent, traefik):
    deploy(agent, "hidden", "secret", count=1, enable="false")
    wait_for_routes(traefik, "shop", deploy(agent, "shop", "hello"))
    assert get(traefik, "hidden")[0] == 404
    agent.run("job", "stop", "-yes", "shop")
    wait_for("the route to be removed", lambda: get(traefik, "shop")[0] == 404, detail=traefik.log)


@pytest.mark.long
@pytest.mark.parametrize("agent", ["open", "acl"], indirect=True)
@pytest.mark.parametrize("traefik", [["--providers.nomad.allowEmptyServices=true"]], indirect=True)
def test_a_service_that_is_scaled_to_zero_keeps_its_route(agent, traefik):
    script = agent.job(SERVER, "server.py")
    # Traefik keeps only the services of groups that can be scaled to 0
    group = GROUP % ("0s", "shop", "true") + "scaling {\n  min = 0\n  max = 1\n}"
    job = service("shop", command=sys.executable, args=f'["{script}", "hello"]', group=group)
    agent.run("job", "run", agent.job(job), limit_s=120)
    wait_for("the route", lambda: get(traefik, "shop")[0] == 200, detail=traefik.log)
    agent.run("job", "scale", "shop", "0")
    wait_for("a route without servers", lambda: get(traefik, "shop")[0] == 503, detail=traefik.log)


class Visitor(Meanwhile):
    pause_s = 0.02

    def __init__(self, traefik):
        super().__init__()
        self._traefik = traefik
        self.answers = set()

    def step(self):
        self.answers.add(get(self._traefik, "shop"))


@pytest.mark.long
def test_no_request_fails_during_a_rolling_update(agent, traefik):
    old = deploy(agent, "shop", "old", shutdown_delay="5s")
    wait_for_routes(traefik, "shop", old)
    with Visitor(traefik) as visitor:
        wait_for("the old instances to answer", lambda: visitor.answers == old)
        new = deploy(agent, "shop", "new", shutdown_delay="5s")
        wait_for("the new instances to answer", lambda: visitor.answers >= new, detail=traefik.log)
    assert visitor.answers == old | new
    wait_for_routes(traefik, "shop", new)
