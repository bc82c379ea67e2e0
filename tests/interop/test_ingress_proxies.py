"""An ingress node behind nginx, which ends TLS or passes on TCP with the PROXY protocol."""

import json
import re
import sys
from pathlib import Path

import pytest

from tests.interop.conftest import installed
from tests.support.harness import wait_for
from tests.support.ingress import APP, Browser, Pebble, certificate, form_cluster, routed
from tests.support.members import machines

__all__ = ["machines"]
pytestmark = [pytest.mark.root, pytest.mark.timeout(600)]

SHOP, DJANGO = "shop.example.com", "django.example.com"
ENDS_TLS = """
http {
  access_log off;
  server { listen 80; return 301 https://$host$request_uri; }
  server {
    listen 443 ssl;
    ssl_certificate front.pem;
    ssl_certificate_key front.pem;
    location / {
      proxy_pass %s://NODE;
      proxy_set_header Host $host;
      proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto $scheme;
    }
  }
}
"""
PASSES_TCP = """
stream {
  server { listen 80; proxy_pass NODE:80; proxy_protocol on; }
  server { listen 443; proxy_pass NODE:443; proxy_protocol on; }
}
"""
FRONTS = {
    "http": ("trusted_proxies", ENDS_TLS % "http"),
    "https without SNI": ("trusted_proxies", ENDS_TLS % "https"),
    "tcp": ("proxy_protocol", PASSES_TCP),
}


def start_nginx(front, node, text):
    """Returns the root of its own certificate."""
    root, chain, key = certificate("*.example.com")
    (front.home / "front.pem").write_text(chain + key)
    head = "load_module /usr/lib/nginx/modules/ngx_stream_module.so; pid pid; user root; events {}\n"
    (front.home / "nginx.conf").write_text(head + text.replace("NODE", node.ip))
    front.shell("/usr/sbin/nginx", "-p", f"{front.home}/", "-e", "error.log", "-c", "nginx.conf")
    return root


def curl(machine, *words):
    return machine.shell("curl", "-sk", "--noproxy", "*", *words, code=None)


@pytest.mark.long
@pytest.mark.parametrize("kind", FRONTS)
def test_logins_access_rules_and_certificates_work_behind_a_proxy(machines, kind):
    node, front, stranger, desk = machines
    key, nginx = FRONTS[kind]
    pebble = Pebble(desk, 3600)
    roots = pebble.root + start_nginx(front, node, nginx)
    form_cluster(node, caddy=installed("caddy"), settings=f'{key} = ["{front.ip}"]')
    for host in (SHOP, DJANGO):
        pebble.point(host, front)
    node.as_root("ingress", "acme", *pebble.options, "-accept-terms")

    node.as_root("job", "run", "-", stdin=routed(route=f'allow = ["{desk.ip}", "{front.ip}"]', bridge=True))
    Browser(desk, node, ca=pebble.root).wait()
    seen = Browser(desk, front, ca=roots).once(X_Forwarded_For="1.2.3.4", X_Forwarded_Host="evil.example")
    assert seen["X-Forwarded-For"] == seen["X-Real-Ip"] == desk.ip
    assert (seen["X-Forwarded-Proto"], seen["X-Forwarded-Host"]) == ("https", SHOP)
    for way in (front, node):
        for forged in (desk.ip, f"{desk.ip}, {front.ip}"):
            assert Browser(stranger, way, ca=roots).once(X_Forwarded_For=forged)["status"] == 403

    job = routed("django", bridge=True, app=str(Path(APP).with_name("django_app.py")))
    check = 'check {\ntype = "http"\npath = "/admin/login/"\ninterval = "2s"\ntimeout = "9s"\n}\n'
    job = job.replace(sys.executable, "/usr/bin/python3").replace("route {", check + "route {")
    node.as_root("job", "run", "-", stdin=job)
    Browser(desk, node, DJANGO, pebble.root).wait(302, "/admin/")
    url = f"https://{DJANGO}/admin/login/?next=/admin/"
    session = ("-L", "-b", "jar", "-c", "jar", "--resolve", f"{DJANGO}:443:{front.ip}", url)
    token = re.search(r'csrfmiddlewaretoken" value="(\w+)', curl(desk, *session))[1]
    form = f"username=ann&password=secret&csrfmiddlewaretoken={token}"
    assert "Log out" in curl(desk, *session, "-e", url, "-H", f"Origin: https://{DJANGO}", "-d", form)


def test_only_listed_proxies_can_name_the_client(machines):
    node, http_proxy, tcp_proxy, desk = machines
    lists = f'trusted_proxies = ["{http_proxy.ip}"]\nproxy_protocol = ["{tcp_proxy.ip}"]\npublic_https_port = 8443'
    form_cluster(node, caddy=installed("caddy"), settings=lists)
    route = f'tls = "cluster"\nallow = ["192.0.2.7", "{http_proxy.ip}", "{tcp_proxy.ip}"]'
    assert f"https://{SHOP}:8443/" in node.as_root("job", "run", "-", stdin=routed(route=route, bridge=True))
    claims = {"X_Forwarded_For": "192.0.2.7", "X_Forwarded_Proto": "https"}
    assert Browser(http_proxy, node).wait(**claims)["X-Real-Ip"] == "192.0.2.7"
    assert Browser(desk, node).once(**claims)["location"] == f"https://{SHOP}:8443/"
    for scheme, status in (("wss", 200), ("HTTPS,http", 200), ("http", 308)):
        assert Browser(http_proxy, node).once(**claims | {"X_Forwarded_Proto": scheme})["status"] == status
    chains = {
        "::ffff:192.0.2.7": 200,
        "unknown, 192.0.2.7:4711": 200,
        f"fd00::1, fd00::2,192.0.2.7, {http_proxy.ip}": 200,
        "192.0.2.7, unknown": 403,
        "192.0.2.7, [fd00::1]:80": 403,
        f"192.0.2.7, unix:, {http_proxy.ip}": 403,
    }
    for chain, status in chains.items():
        assert Browser(http_proxy, node).once(**claims | {"X_Forwarded_For": chain})["status"] == status, (
            chain
        )
    ca = node.as_root("ingress", "ca")
    for machine, headers in ((desk, claims), (tcp_proxy, claims), (http_proxy, {})):
        assert Browser(machine, node, ca=ca).once(**headers)["status"] == 403
    for scheme in ("http", "https"):
        assert curl(desk, f"{scheme}://{node.ip}/.encamp/health") == "ok\n"

    node.as_root("job", "run", "-", stdin=routed(route=f"{route}\nredirect_http = false", bridge=True))
    Browser(desk, node).wait(403)
    for machine in (tcp_proxy, http_proxy, desk):
        browser = Browser(machine, node)
        browser.send(f"PROXY TCP4 192.0.2.7 {node.ip} 1234 80\r\n".encode())
        assert (browser.once()["status"] == 200) == (machine is tcp_proxy)

    node.as_root("job", "run", "-", stdin=routed(route='tls = "none"\npublic = true', bridge=True))
    assert Browser(http_proxy, node).wait(X_Forwarded_For="192.0.2.7, unix:")["X-Real-Ip"] == http_proxy.ip


@pytest.mark.long
def test_an_old_caddy_names_the_setting_that_it_lacks_and_admits_no_unknown_client(machines):
    node, front, _, desk = machines
    if not node.shell("caddy", "version").startswith("2.6"):
        pytest.skip("needs Caddy 2.6")
    form_cluster(node, caddy="caddy", settings=f'trusted_proxies = ["{front.ip}"]')
    job = routed(route='tls = "none"\nallow = ["10.0.0.0/8"]')
    assert "trusted_proxies needs Caddy 2.8" in node.as_root("job", "run", "-", stdin=job, code=None)
    Browser(desk, node).wait()
    assert Browser(front, node).once(X_Forwarded_For=desk.ip)["status"] == 403


@pytest.mark.long
def test_the_example_job_renews_a_wildcard_certificate_without_port_80(machines):
    node, *_, desk = machines
    # shorter than the 30 days at which the job renews it
    pebble = Pebble(desk, 20 * 86400)
    form_cluster(node, caddy=installed("caddy"))
    provider = node.home / "provider"
    provider.write_text(
        '#!/bin/sh\n[ "$1" = cleanup ] || curl -fsS --noproxy "*" '
        f'-d "{{\\"host\\": \\"$2\\", \\"value\\": \\"$3\\"}}" http://{desk.ip}:8055/set-txt\n'
    )
    provider.chmod(0o755)
    credentials = (f"EXEC_PATH={provider}", "EXEC_SEQUENCE_INTERVAL=1", "EXEC_PROPAGATION_TIMEOUT=10")
    node.as_root(
        "var", "put", "nomad/jobs/wildcard", *credentials, f"LEGO_CA_CERTIFICATES={desk.home}/ca.pem"
    )
    node.as_root("var", "put", "-job", "shop", "certs/wildcard", "certificate=none")
    policy = (
        'namespace "default" {\nvariables {\npath "certs/wildcard" { capabilities = ["read", "write"] }\n}\n}'
    )
    node.as_root(
        "acl", "policy", "apply", "-namespace", "default", "-job", "wildcard", "wildcard", "-", stdin=policy
    )
    options = (
        f"--dns exec --dns.disable-cp --dns.resolvers {desk.ip}:8053 --server https://{desk.ip}:14000/dir"
    )
    example = Path(__file__).parents[2] / "contrib/jobs/wildcard.nomad.hcl"
    command = Path(sys.executable).with_name("encamp")
    variables = (f"-var=options={options}", f"-var=encamp={command}", "-var=domain=example.org")
    node.as_root("job", "run", *variables, str(example))
    node.as_root(
        "job", "run", "-", stdin=routed(route='tls = "certs/wildcard"', host="shop.example.org"), code=None
    )

    def logs():
        return json.dumps([log.read_text() for log in node.dir.glob("data/alloc/*/alloc/logs/lego.std*")])

    browser = Browser(desk, node, "shop.example.org", pebble.root)
    serials = {None}
    for _ in range(2):
        node.as_root("job", "periodic", "force", "wildcard", code=None)
        wait_for("a new certificate", lambda: browser.once().get("serial") not in serials, 90, logs)
        serials.add(browser.once()["serial"])
    assert "PRIVATE KEY" not in logs()
