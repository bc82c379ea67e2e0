"""Programs that were written for Consul use encamp's API, and its answers are compared with those of a real Consul."""

import http.client
import json
import re
import socket
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack, closing

import dns.message
import dns.query
import pytest

from tests import ROOT
from tests.interop.conftest import installed
from tests.interop.test_prometheus import read
from tests.interop.test_traefik import SERVER, Visitor, deploy, get, wait_for_routes
from tests.support.dnskit import told
from tests.support.harness import LIMIT_S, port_of, wait_for
from tests.support.jobs import service


@pytest.fixture
def agent(make_agent):
    """`api`: host and port of Consul's API."""
    agent = make_agent('name = "alpha"\nconsul { public_kv_prefixes = ["app", "traefik"] }').start()
    attributes = agent.json("node", "status", "-self", "-json")["Node"]["Attributes"]
    agent.api, agent.dns_port = (
        f"127.0.0.1:{attributes['consul.http.port']}",
        int(attributes["consul.dns.port"]),
    )
    return agent


def start_traefik(start, *arguments):
    return start(
        "traefik",
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
        "--entryPoints.web.address=127.0.0.1:0",
        "--providers.providersThrottleDuration=100ms",
        *arguments,
    )


@pytest.mark.parametrize("pace", ["watch=true", pytest.param("refreshInterval=1s", marks=pytest.mark.long)])
def test_traefik_follows_a_rolling_update_without_a_failed_request(agent, start, pace):
    keys = (f"endpoint.address={agent.api}", "exposedByDefault=false", pace)
    traefik = start_traefik(start, *(f"--providers.consulCatalog.{each}" for each in keys))
    old = deploy(agent, "shop", "old", shutdown_delay="5s")
    wait_for_routes(traefik, "shop", old)
    with Visitor(traefik) as visitor:
        wait_for("the old instances to answer", lambda: visitor.answers == old)
        new = deploy(agent, "shop", "new", shutdown_delay="5s")
        wait_for("the new instances to answer", lambda: visitor.answers >= new, detail=traefik.log)
    assert visitor.answers == old | new
    wait_for_routes(traefik, "shop", new)
    assert "ERR" not in traefik.log()


def test_traefik_reads_its_configuration_from_public_keys(agent, start):
    [(_, answer)] = deploy(agent, "shop", "hello", count=1)
    url = f"url=http://127.0.0.1:{answer.split()[1]}"
    agent.run("var", "put", "traefik/http/services/shop/loadBalancer/servers/0", url)
    agent.run("var", "put", "traefik/http/routers/shop", "rule=Host(`first`)", "service=shop")
    traefik = start_traefik(start, f"--providers.consul.endpoints={agent.api}")
    wait_for_routes(traefik, "first", {(200, answer)})
    agent.run("var", "put", "-force", "traefik/http/routers/shop", "rule=Host(`second`)", "service=shop")
    wait_for("the changed route", lambda: get(traefik, "second") == (200, answer), detail=traefik.log)


def test_the_example_stack_serves_whoever_knows_its_secret(agent):
    [port] = free_ports(1)
    agent.run("var", "put", "secret/default/stack/web", "password=sesame")
    variables = ("-var", f"traefik={installed('traefik')}", "-var", f"port={port}")
    agent.run("job", "run", *variables, str(ROOT / "contrib/jobs/stack.nomad.hcl"), limit_s=120)

    def visit(password):
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT_S)) as connection:
            connection.request("GET", "/", headers={"X-Password": password})
            response = connection.getresponse()
            return response.status, response.read().decode()

    both = {(200, f"Hello from stack.web[{at}]\n") for at in range(2)}
    wait_for("both servers", lambda: {visit("sesame") for _ in range(4)} == both, detail=agent.tail)
    assert visit("guess") == (403, "")


PROMETHEUS = """
scrape_configs:
  - job_name: shop
    scrape_interval: 1s
    consul_sd_configs:
      - server: "%s"
        tags: ["traefik.enable=true"]
        refresh_interval: 1s
    relabel_configs:
      - source_labels: [__meta_consul_node, __meta_consul_dc, __meta_consul_service, __meta_consul_health]
        target_label: place
"""


def test_prometheus_finds_its_targets_and_follows_them(agent, start, tmp_path):
    (tmp_path / "prometheus.yml").write_text(PROMETHEUS % agent.api)
    prometheus = start("prometheus", "--config.file=prometheus.yml", "--web.listen-address=127.0.0.1:0")
    deploy(agent, "hidden", "x", count=1, enable="false")

    def targets():
        found = read(prometheus, "targets").get("activeTargets", ())
        return {(each["labels"]["instance"], each["labels"]["place"]) for each in found}

    for count in (2, 1):
        deploy(agent, "shop", "x", count=count)
        wanted = {(f"127.0.0.1:{port_of(each)}", "alpha;dc1;shop;passing") for each in agent.running("shop")}
        wait_for("the targets", lambda wanted=wanted: targets() == wanted, detail=lambda: f"{targets()}")


SERVICES = """
network {
  port "http" {}
  port "closed" {}
}
shutdown_delay = "1ms"
%s
service {
  name = "plain"
  port = "http"
}
service {
  name     = "native"
  provider = "nomad"
}
"""
CHECKED = """
service {
  name     = "web"
  provider = "consul"
  port     = "%s"
  tags     = ["all", "%s"]
  meta { zone = "a" }
  check {
    type      = "tcp"
    interval  = "1s"
    timeout   = "5s"
    on_update = "ignore"
  }
}
"""
PATHS = """catalog/services catalog/datacenters catalog/nodes catalog/service/web catalog/service/plain
    catalog/service/web?tag=up catalog/service/nosuch health/service/web health/service/WEB?passing
    health/service/plain?passing health/service/web?tag=down health/service/native health/checks/web health/state/any
    health/state/critical health/node/alpha catalog/node/nosuch kv/app/x/a kv/app/x/a?raw kv/app?recurse kv/app/?keys
    kv/app/?keys&separator=/ kv/nosuch kv/nosuch?recurse kv/ catalog/services?dc=mars catalog/services?wait=soon
    catalog/services?index=soon health/service/"""
NAMES = """web.service WEB.service.dc1 up.web.service down.web.service _web._tcp.service _web._up.service
    plain.service nosuch.service native.service web.service.mars nosuch"""
#: fields whose values differ between any two clusters, or that say what encamp does not store of a check.
OWN = ("CreateIndex", "ModifyIndex", "Output", "Type")
#: services of the agents themselves.
AGENTS = ("consul", "nomad", "nomad-client")


def fetch(address, path, body=None):
    data = json.dumps(body).encode() if isinstance(body, dict) else body
    request = urllib.request.Request(f"http://{address}/v1/{path}", data, method="PUT" if data else "GET")
    try:
        with urllib.request.urlopen(request, timeout=LIMIT_S) as response:
            text = response.read().decode()
            return 200, text if path.endswith("raw") or data else json.loads(text)
    except urllib.error.HTTPError as error:
        with error:
            return error.code, None
    except urllib.error.URLError:
        return 0, None


def comparable(value):
    """With the type in place of a value that differs, and with lists in one order."""
    if isinstance(value, list):
        return sorted(map(comparable, value), key=lambda each: json.dumps(each, sort_keys=True))
    if not isinstance(value, dict):
        return value
    hidden = (*AGENTS, "consul-network-segment")
    return {
        key: type(each).__name__ if key in OWN else comparable(each)
        for key, each in value.items()
        if key not in hidden
    }


def free_ports(count):
    with ExitStack() as held:
        return [
            held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)
        ]


@pytest.mark.long
def test_the_answers_agree_with_those_of_a_real_consul(agent, start):
    group = SERVICES % (CHECKED % ("http", "up") + CHECKED % ("closed", "down"))
    script = agent.job(SERVER, "server.py")
    agent.run(
        "job", "run", agent.job(service(command=sys.executable, args=f'["{script}", "x"]', group=group))
    )
    agent.run("var", "put", "app/x", "a=1", "b=two")
    api, names, lan, wan, raft = free_ports(5)
    node_id = agent.running("web")[0]["NodeID"]
    start(
        "consul", "agent", "-dev", "-node=alpha", f"-node-id={node_id}", "-bind=127.0.0.1", f"-http-port={api}",
        f"-dns-port={names}", f"-serf-lan-port={lan}", f"-serf-wan-port={wan}", f"-server-port={raft}",
        "-grpc-port=-1", "-hcl=disable_update_check = true",
    )  # fmt: skip
    real = f"127.0.0.1:{api}"
    wait_for("Consul's leader", lambda: fetch(real, "catalog/nodes")[1])
    # what Nomad would register
    for name in ("web", "plain"):
        for each in agent.json("service", "info", "-json", name):
            body = {key: each[key] for key in ("ID", "Tags", "Address", "Port")} | {
                "Name": name,
                "Meta": {"external-source": "nomad"},
            }
            if name == "web":
                body |= {
                    "Meta": body["Meta"] | {"zone": "a"},
                    "Check": {"TCP": f"127.0.0.1:{each['Port']}", "Interval": "1s"},
                }
            assert fetch(real, "agent/service/register", body)[0] == 200
    for key, value in (("a", b"1"), ("b", b"two")):
        fetch(real, f"kv/app/x/{key}", value)
    for address in (real, agent.api):
        wait_for("a passing check", lambda address=address: fetch(address, "health/service/web?passing")[1])
        wait_for("the keys", lambda address=address: fetch(address, "kv/app/x/b")[1])
    for path in PATHS.split():
        (status, ours), (real_status, theirs) = fetch(agent.api, path), fetch(real, path)
        assert (status, comparable(ours)) == (real_status, comparable(theirs)), f"{path}:\n{ours}\n{theirs}"
    assert fetch(agent.api, "agent/self")[1]["Config"].keys() <= fetch(real, "agent/self")[1]["Config"].keys()

    def resolve(port, name, kind):
        answer = dns.query.udp(dns.message.make_query(f"{name}.consul", kind), "127.0.0.1", LIMIT_S, port)
        # for an instance at the address of its node, Consul may name the node as the target
        return re.sub(r"(7f000001\.addr|alpha\.node)", "TARGET", str(told(answer))), bool(answer.authority)

    asked = [(name, kind) for name in NAMES.split() for kind in ("SRV", "A", "AAAA")]
    asked += [("_web._tcp", "SRV"), ("alpha.node", "A"), ("nosuch.node", "A"), ("7f000001.addr.dc1", "A")]
    assert {each: resolve(agent.dns_port, *each) for each in asked} == {
        each: resolve(names, *each) for each in asked
    }
