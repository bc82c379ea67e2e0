"""Routes on machines of their own, with a real Caddy, and Pebble as the certificate authority."""

import asyncio
import base64
import json
import shutil
import signal
import ssl
import time
from collections import Counter
from contextlib import ExitStack, closing
from itertools import product

import psutil
import pytest
from grpclib.client import Channel, StreamStreamMethod
from grpclib.config import Configuration
from websockets.sync.client import connect

from tests.support import grpc_app
from tests.support.harness import wait_for
from tests.support.ingress import CADDY, Browser, Load, Pebble, certificate, form_cluster, on, routed
from tests.support.members import ENCAMP

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(900),
    pytest.mark.skipif(
        not (shutil.which("caddy") and shutil.which("pebble")), reason="needs Caddy and Pebble"
    ),
]
SHOP, OWN_CA = "shop.example.com", 'tls = "cluster"\n'


def run(machine, text, *options, **more):
    return machine.as_root("job", "run", *options, "-", stdin=text, **more)


def says(machine, text, *words):
    wait_for(
        text,
        lambda: text in machine.as_root(*words, code=None),
        120,
        lambda: machine.as_root(*words, code=None),
    )


def caddies(machine):
    found = psutil.process_iter(["cwd", "cmdline"])
    return [each for each in found if each.info["cwd"] == f"{machine.dir}/data/client/ingress/caddy"]


def test_three_lines_give_https_on_every_node_after_one_order(machines):
    first, second, third, desk = machines
    pebble = Pebble(desk, 3600)
    form_cluster(first, second, third, role="node")
    pebble.point(SHOP, third)
    assert "-accept-terms" in first.as_root("ingress", "acme", *pebble.options, code=1)
    first.as_root("ingress", "acme", *pebble.options, "-accept-terms")
    assert run(first, routed(count=2)).endswith(f"URL: https://{SHOP}/\n")
    browsers = [Browser(desk, each, ca=pebble.root) for each in (first, second, third)]
    assert len({each.wait()["serial"] for each in browsers}) == pebble.orders == 1
    assert Browser(desk, second).once("/a?b")["location"] == f"https://{SHOP}/a?b"
    assert [each.uids().real for each in caddies(first)] == [79999]
    with Load(*browsers) as load:
        run(first, routed(count=2, version="2"))
        assert {each.get("version") for each in load.next(12)} == {"2"}
    assert not load.failed
    first.as_root("ingress", "approve", "-revoke", third.name)
    left = third.dir / "data/client/ingress"
    wait_for("the end of Caddy", lambda: not ((left / "table").exists() or (left / "caddy").exists()), 60)
    assert "Refused" in browsers[2].once()["status"]


@pytest.mark.long
def test_a_failed_challenge_comes_with_the_remedy_for_its_type(machines):
    node, *_, desk = machines
    pebble = Pebble(desk, 3600)
    form_cluster(node)
    pebble.point(SHOP, desk)
    node.as_root("ingress", "acme", *pebble.options, "-accept-terms", "-skip-check")
    said = run(node, routed(), code=None)
    assert "connection refused" in said and "open their port 80" in said


def test_an_upload_outlasts_a_restart_and_a_renamed_job_takes_over_the_route(machines):
    node, *_, desk = machines
    form_cluster(node)
    folder = node.home / "site"
    folder.mkdir()
    file = folder / "site.nomad.hcl"
    file.write_text(routed("shop", 'tls = "none"'))
    node.as_root("apply", "-yes", str(folder))
    with closing(Browser(desk, node)) as browser:
        alloc = browser.wait()["alloc"]
        browser.request("POST", "/", b"a" * 9000, {"Content-Length": "9001"})
        node.as_root("alloc", "restart", alloc)
        time.sleep(7)  # sleep: outlasts the shutdown delay and the kill timeout
        browser.send(b"b")
        assert json.load(browser.getresponse())["size"] == 9001
        browser.wait()

        file.write_text(routed("store", 'tls = "none"', host=SHOP, version="2"))
        assert "has the requests" in node.as_root("apply", "-yes", str(folder), code=1)
        assert "Removed the job" in node.as_root("apply", "-yes", "-prune", str(folder))
        assert browser.wait()["version"] == "2"


@pytest.mark.long
def test_a_certificate_is_renewed_and_survives_the_leader_and_a_restore(machines):
    first, second, third, desk = machines
    pebble = Pebble(desk, 180)
    form_cluster(first, second, third)
    first.as_root("ingress", "acme", *pebble.options, "-accept-terms")
    assert "DNS has no address" in run(first, routed(count=3), code=None)
    pebble.point(SHOP, desk)
    says(first, "nothing responds on port 80", "route", "status", SHOP)
    assert f"route/{SHOP}/certificate" in first.as_root("alerts") and pebble.orders == 0
    says(first, "survives 1 more failure", "cluster", "status")
    pebble.point(SHOP, first)
    first.as_root("route", "retry", SHOP, code=None)
    browser = Browser(desk, third, ca=pebble.root)
    serial = browser.wait()["serial"]
    first.as_root("operator", "snapshot", "save", str(desk.home / "saved"))
    assert b"PRIVATE KEY" not in (desk.home / "saved").read_bytes()

    pebble.point(SHOP, second)
    first.net.cut(first.ip)
    says(second, "acme, ", "route", "status", SHOP)
    second.as_root("job", "stop", "-detach", "-yes", "shop")
    wait_for("the end of the route", lambda: "Refused" in str(browser.once()["status"]), 60)
    second.as_root("operator", "snapshot", "restore", "-yes", str(desk.home / "saved"))
    assert (browser.wait()["serial"], pebble.orders) == (serial, 1)
    wait_for("the renewal", lambda: browser.wait()["serial"] != serial, 180)
    assert pebble.orders == 2

    pebble.point("blocked.example.com", third)
    run(second, routed("blocked", count=0), "-detach")
    says(second, "the authority refuses", "route", "status", "blocked.example.com")
    says(second, "Next Attempt", "route", "status", "blocked.example.com")


@pytest.mark.long
@pytest.mark.parametrize("bridge", [False, True])
def test_no_request_fails_while_the_instances_change(machines, bridge):
    first, second, third, desk = machines
    form_cluster(first, second, third, role="node")

    def shop(version, update=""):
        spread = 'spread { attribute = "${node.unique.id}" }'
        return routed(
            "shop",
            OWN_CA + "canary_percent = 10",
            version=version,
            count=3,
            bridge=bridge,
            update=update,
            group=spread,
        )

    def versions(count):
        return Counter(each.get("version") for each in load.next(count))

    run(first, routed("chat", OWN_CA, bridge=bridge))
    run(first, shop("1"))
    ca = first.as_root("ingress", "ca")
    (chat := Browser(desk, second, "chat.example.com", ca)).connect()
    with Load(*(Browser(desk, each, ca=ca) for each in (first, second, third))) as load:
        with connect(
            "ws://chat.example.com", sock=chat.sock, ping_interval=None, close_timeout=0
        ) as websocket:
            run(first, shop("2"))
            websocket.send("still there")
            assert websocket.recv(10) == "still there" and versions(30) == {"2": 30}
        run(first, shop("3", "canary = 1"))
        assert 45 < versions(1000)["3"] < 165
        first.as_root("job", "promote", "shop")
        assert versions(30) == {"3": 30}
        first.as_root("job", "revert", "shop", "1")
        assert versions(30) == {"2": 30}
        for count in (6, 3):
            first.as_root("job", "scale", "shop", str(count))
            wait_for(
                "the instances", lambda n=count: len({each.get("alloc") for each in load.next(120)}) == n, 60
            )
        first.as_root("node", "drain", "-enable", "-yes", second.name)
        for each in (third, first):
            each.restart_agent(meanwhile=lambda: load.next(300))
        says(first, "ready", "route", "status", SHOP)
        run(first, shop("4"))
    assert not load.failed
    print(len(load.seen), "requests")

    with ExitStack() as stack:
        loads = [
            stack.enter_context(Load(Browser(desk, each, ca=ca, timeout=0.5))) for each in (first, second) * 3
        ]
        loads[0].next(50)
        assert third.name in first.as_root("job", "allocs", "-json", "shop")
        first.net.cut_one_way(third.ip, first.ip), first.net.cut_one_way(third.ip, second.ip)
        cut_s = time.monotonic()
        loads[0].next(200)
    last_s = max(each["at"] for load in loads for each in load.failed) - cut_s
    print(f"the last request to the lost node was sent after {last_s:.2f} s")
    assert 0 < last_s < 2


@pytest.mark.long
def test_protocols_options_and_statistics(machines):
    node, other, _, desk = machines
    form_cluster(node)
    run(node, routed(route=OWN_CA + 'redirect_from = ["www.example.com"]', bridge=True))
    ca = node.as_root("ingress", "ca")
    shop = Browser(desk, node, ca=ca)
    seen = shop.once(
        "/a%2Fb?c", b"x" * 200_000_000, X_Forwarded_For="1.2.3.4", X_Real_Ip="1.2.3.4", Forwarded="for=x"
    )
    assert (seen["size"], seen["path"], seen["Host"], seen["X-Forwarded-Proto"]) == (
        200_000_000,
        "/a%2Fb?c",
        SHOP,
        "https",
    )
    assert seen["X-Forwarded-For"] == seen["X-Real-Ip"] == desk.ip and "Forwarded" not in seen
    assert Browser(desk, node, "www.example.com", ca).once("/x")["location"] == f"https://{SHOP}/x"
    (alloc,) = json.loads(node.as_root("job", "allocs", "-json", "shop"))
    (port,) = json.loads(node.as_root("alloc", "status", "-json", alloc["ID"]))["AllocatedResources"][
        "Shared"
    ]["Ports"]
    for scheme in ("http", "https"):
        assert "alloc" not in desk.shell(
            "curl", "-sk", "--noproxy", "*", f"{scheme}://{node.ip}:{port['Value']}", code=None
        )

    guarded = f'path = "/admin"\nstrip_path = true\nallow = ["{desk.ip}"]\nbasic_auth = "nomad/jobs/admin"'
    assert "bypass" in run(node, routed("admin", OWN_CA + guarded, host=SHOP, version="admin"), code=None)
    shop.wait(503, "/admin")
    node.as_root("var", "put", "nomad/jobs/admin", "ann={env.HOME}*ä")
    password = {"Authorization": "Basic " + base64.b64encode("ann:{env.HOME}*ä".encode()).decode()}
    seen = shop.wait(200, "/admin/x", **password)
    assert (seen["version"], seen["path"], seen["X-Forwarded-Prefix"]) == ("admin", "/x", "/admin")
    assert {shop.once(each)["status"] for each in ("/admin", "/ADMIN/", "//admin", "/%61dmin")} == {401}
    assert shop.once("/x/../admin")["status"] == 400
    for query in ("", "?a=b"):
        assert (
            shop.once(f"/admin{query}", Accept="text/html,*/*", **password)["location"] == f"/admin/{query}"
        )
    assert (
        shop.once("/admin/", Accept="text/html", **password)["path"]
        == shop.once("/admin", **password)["path"]
        == "/"
    )
    assert shop.once("/admins")["version"] == "1"
    assert Browser(other, node, ca=ca).once("/admin", **password)["status"] == 403

    # the certificate of one job also names the host of another
    root, chain, key = certificate("*.example.com", SHOP)
    node.as_root("var", "put", "nomad/jobs/own", f"certificate={chain}", f"key={key}")
    run(node, routed("own", 'tls = "nomad/jobs/own"'))
    assert Browser(desk, node, "own.example.com", root).once()["status"] == shop.once()["status"] == 200

    async def echo():
        context = ssl.create_default_context(cadata=ca)
        context.set_alpn_protocols(["h2"])
        settings = Configuration(ssl_target_name_override="rpc.example.com")
        async with Channel(node.ip, 443, ssl=context, codec=grpc_app.Bytes(), config=settings) as channel:
            channel._authority = "rpc.example.com"
            async with StreamStreamMethod(channel, "/test/Echo", bytes, bytes).open(timeout=20) as stream:
                for word in (b"one", b"two"):
                    await stream.send_message(word)
                    assert await stream.recv_message() == word
                await stream.end()
            transport = channel._protocol.connection._transport._ssl_protocol._transport
        # the event loop ends before an orderly TLS shutdown would
        transport.abort()

    for bridge in (False, True):
        run(node, routed("rpc", OWN_CA + 'protocol = "h2c"', app=grpc_app.__file__, bridge=bridge))
        on(desk, lambda: asyncio.run(echo()))

    node.as_root("ingress", "ui", "-tls", "cluster", "ui.example.com")
    ui = Browser(desk, node, "ui.example.com", ca)
    assert (
        b"encamp" in ui.wait(200, "/ui/", Origin="https://ui.example.com")["text"]
        and ui.once("/v1/jobs")["status"] == 403
    )

    assert shop.once("/fail")["status"] == 500
    says(node, "1 with a 5xx status", "route", "usage", SHOP)
    assert "encamp_route_errors_total" in node.as_root("operator", "metrics")
    node.as_root("connect", "rotate", "-revoke")
    for victim, number in product(
        (lambda caddy: caddy, psutil.Process.parent), (signal.SIGSTOP, signal.SIGKILL)
    ):
        (caddy,) = caddies(node)
        victim(caddy).send_signal(number)
        wait_for("a new Caddy", lambda old=caddy: caddies(node) not in ([], [old]), 60)
        shop.wait()


@pytest.mark.long
def test_an_invitation_through_the_route_of_the_web_ui_trusts_the_routes_certificate(machines):
    node, *_, desk = machines
    form_cluster(node)
    node.as_root("ingress", "ui", "-tls", "cluster", "ui.example.com")
    invite = ("cluster", "invite", "ada", "-management")
    assert "`encamp ingress ui -address ipc:" in node.as_root(*invite, code=None)
    through_route = (*invite, "-url", "https://ui.example.com")
    assert "either the route or" in node.as_root(*through_route, "-url", f"https://{node.ip}:4646", code=1)

    desk.run(*node.as_root(*through_route).split()[1:])
    (desk.home / "hosts").write_text(f"{node.ip} ui.example.com\n")
    with_hosts = ("unshare", "--mount", "sh", "-ec", 'mount --bind hosts /etc/hosts; exec "$@"', "sh")
    wait_for(
        "the route", lambda: node.name in desk.shell(*with_hosts, *ENCAMP, "node", "status", code=None), 120
    )


@pytest.mark.long
def test_a_request_is_repeated_only_if_that_is_safe(machines):
    node, *_, desk = machines
    form_cluster(node)
    run(node, routed(route='tls = "none"'))
    shop = Browser(desk, node)
    assert shop.once("/drop", b"order")["status"] == 502 and shop.once()["dropped"] == 1
    assert shop.once("/drop")["status"] == 502 and 2 <= shop.once()["dropped"] <= 7
    says(node, "status 502: EOF", "route", "status", SHOP)
    assert "Timeout" in Browser(desk, node, timeout=3).once("/hang")["status"]
    caddies(node)[0].kill()
    says(node, "ago, Caddy was killed by signal 9 (SIGKILL)", "route", "status", SHOP)
    shop.wait()
    if not node.shell(CADDY, "version").lstrip("v").startswith("2.6"):
        shop.request("PUT", "/", b"a" * 9000, {"Content-Length": "9001"})
        response = shop.getresponse()
        shop.send(b"b")
        assert response.read() == b"a" * 9000 + b"b"
        shop.close()
