"""Signing in to the web UI of a cluster from `cluster init`, which has TLS and ACLs, and requires a token."""

import asyncio
import json
import socket
import sys
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

import psutil
import pytest

from contrib.cluster import local
from tests.support import loginkit
from tests.support.harness import environment, wait_for
from tests.support.jobs import service
from tests.support.loopback import reserve_subnet

SHOP = 'namespace "shop" { policy = "write" }'
UNKNOWN_SECRET = "00000000-0000-4000-8000-000000000000"


class Cluster:
    """One server, with the waiting job `cart` in the namespace `shop`, for which the policy `shop` is."""

    def __init__(self, home):
        self.home = home
        self.address = f"{reserve_subnet()}.1"
        # the agent also listens at 127.0.0.1, where another one may have the usual port
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = probe.getsockname()[1]
        self.url = f"https://{self.address}:{self.port}"

    def set_up(self):
        config = self.home / "agent/config"
        config.mkdir(parents=True)
        (config / "local.hcl").write_text(
            f'ports {{ http = {self.port} }}\nacl {{ token_min_expiration_ttl = "1s" }}'
        )
        self._run("cluster", "init", "-dir", self.home / "agent", "-advertise", self.address, "-server-only")
        self.admin("namespace apply shop")
        self.admin("acl policy apply shop -", stdin=SHOP)
        self.admin("job run -namespace shop -detach -", stdin=service("cart"))

    def stop(self):
        with suppress(FileNotFoundError, psutil.NoSuchProcess):
            agent = psutil.Process(int((self.home / "agent/data/agent.lock").read_text()))
            agent.terminate()
            agent.wait(60)

    def admin(self, line, stdin=None):
        return self._run("-address", f"ipc://{self.home}/agent/data/agent.sock", *line.split(), stdin=stdin)

    def token(self, options=""):
        return json.loads(self.admin(f"acl token create -name ada -policy shop -json {options}"))

    def _run(self, *words, stdin=None):
        command = [sys.executable, "-m", "daemon.cli.main", *map(str, words)]
        env = environment() | {"XDG_CONFIG_HOME": str(self.home)}
        done = local.execute(command, env=env, cwd=self.home, input=stdin, timeout=150)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.fixture
def cluster(loopback_only, tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("c"))
    try:
        cluster.set_up()
        yield cluster
    finally:
        cluster.stop()


def shows(page, text, where="main"):
    page.expect(page.locator(where).first).to_contain_text(text)


def shows_form(page):
    page.expect(page.get_by_label("Token")).to_be_visible()


def sign_in(page, secret):
    page.get_by_label("Token").fill(secret)
    page.get_by_role("button", name="Sign in", exact=True).click()


def test_a_link_leads_through_the_form_to_its_view_and_signing_out_back_to_the_form(cluster, page):
    link = f"{cluster.url}/ui/jobs/cart@shop/evaluations?sort=id"
    page.goto(link)
    shows(page, "encamp ui")
    shows(page, "encamp cluster invite")
    sign_in(page, UNKNOWN_SECRET)
    shows(page, "not accepted", "[role=alert]")
    sign_in(page, cluster.token()["SecretID"])
    shows(page, "cart", "h1")
    assert page.url == link

    page.get_by_role("link", name="ada").click()
    page.get_by_role("button", name="Sign out").click()
    shows_form(page)
    assert page.evaluate("localStorage.getItem('encamp.token')") is None


@pytest.mark.long
def test_every_address_has_the_form_also_on_a_phone(cluster, page):
    page.set_viewport_size({"width": 360, "height": 740})
    for path in ("/", "/ui/settings/tokens", "/ui/jobs/run", "/ui/nowhere", f"/ui/?ott={UNKNOWN_SECRET}"):
        page.goto(cluster.url + path)
        page.expect(page.get_by_role("button", name="Sign in", exact=True)).to_be_in_viewport()
        assert page.evaluate("document.documentElement.scrollWidth") == 360
    shows(page, "The login has failed")


@pytest.mark.long
def test_an_invitation_signs_in_a_member_who_lands_in_their_only_namespace(cluster, page):
    page.goto(cluster.url)
    sign_in(page, cluster.admin("cluster invite everybody -login"))
    shows(page, "has no token", "[role=alert]")
    sign_in(page, "encamp-invite-?")
    shows(page, "incomplete", "[role=alert]")
    sign_in(page, cluster.admin("cluster invite ada -policy shop"))
    shows(page, "Overview", "h1")
    page.expect(page.get_by_role("link", name="cart", exact=True).first).to_be_visible()
    page.goto(f"{cluster.url}/ui/jobs/cart")
    shows(page, "cart", "h1")


@pytest.mark.long
def test_a_deleted_token_leads_to_the_form_and_back(cluster, page):
    for link, title in (("Sign in again", "Jobs"), ("cart", "cart")):
        token = cluster.token()
        page.goto(f"{cluster.url}/ui/jobs")
        sign_in(page, token["SecretID"])
        shows(page, "cart", "tbody")
        cluster.admin(f"acl token delete {token['AccessorID']}")
        shows(page, "Sign in again")
        page.get_by_role("link", name=link).click()
        shows(page, "not accepted", "[role=alert]")
        sign_in(page, cluster.token()["SecretID"])
        shows(page, title, "h1")
        page.evaluate("localStorage.clear()")


@pytest.mark.long
def test_an_expired_token_leads_to_the_form_whether_it_is_stored_or_pasted(cluster, page):
    secret = cluster.token("-ttl 1s")["SecretID"]
    headers = {"X-Nomad-Token": secret}
    wait_for("its end", lambda: not page.request.get(f"{cluster.url}/v1/acl/token/self", headers=headers).ok)
    page.goto(cluster.url)
    sign_in(page, secret)
    shows(page, "has expired", "[role=alert]")
    page.evaluate("secret => localStorage.setItem('encamp.token', secret)", secret)
    page.reload()
    shows(page, "has expired", "[role=alert]")
    shows_form(page)


@pytest.fixture
def issuer(monkeypatch):
    """The URL of an OIDC provider that signs everybody in."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self, form=None):
            url = urlsplit(self.path)
            if url.path == "/authorization":
                self.send_response(302)
                back = dict(parse_qsl(url.query))["redirect_uri"]
                self.send_header("Location", f"{back}?{urlencode(provider.visit(self.path))}")
                return self.end_headers()
            asking = provider.exchange(url.path, "", self.headers["Authorization"], form)
            status, body = asyncio.run(asking)
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            return self.wfile.write(body)

        def do_POST(self):
            self.do_GET(dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode())))

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        monkeypatch.setattr(loginkit, "ISSUER", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setattr(loginkit, "time_ns", time.time_ns)
        provider = loginkit.Provider()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield loginkit.ISSUER
        server.shutdown()


@pytest.mark.long
def test_a_login_with_oidc_returns_to_the_view(cluster, page, issuer):
    config = {
        "OIDCDiscoveryURL": issuer,
        "OIDCClientID": "encamp",
        "OIDCClientSecret": "hunter2",
        "SigningAlgs": ["ES256"],
        "AllowedRedirectURIs": [f"{cluster.url}/ui/settings/tokens"],
    }
    (cluster.home / "sso.json").write_text(json.dumps(config))
    method = "-name sso -type OIDC -max-token-ttl 10m -token-locality local -config @sso.json"
    cluster.admin(f"acl auth-method create {method}")
    cluster.admin("acl binding-rule create -auth-method sso -bind-type policy -bind-name shop")

    page.goto(f"{cluster.url}/ui/jobs?sort=id")
    page.get_by_role("button", name="Sign in with sso").click()
    shows(page, "cart", "tbody")
    assert page.url.endswith("/ui/jobs?sort=id")
