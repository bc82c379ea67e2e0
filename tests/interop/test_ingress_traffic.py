"""How requests reach instances, with the installer's Caddy and with the distribution's."""

import json
import shutil
import signal
import socket
import ssl
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

import psutil
import pytest
from websockets.sync.client import connect

from tests.interop.conftest import installed
from tests.released import sources
from tests.support.harness import wait_for
from tests.support.ingress import APP, Browser, Load, Pebble, certificate, form_cluster, on, routed
from tests.support.members import machines

__all__ = ["machines"]
pytestmark = [pytest.mark.root, pytest.mark.timeout(600)]
PLAIN = 'tls = "none"\n'


@pytest.fixture(params=["installer", "distribution"])
def caddy(request):
    return installed("caddy") if request.param == "installer" else "caddy"


def run(node, text, **more):
    return node.as_root("job", "run", "-", stdin=text, **more)


def process_of(alloc_id):
    found = psutil.process_iter(["environ"])
    return next(each for each in found if (each.info["environ"] or {}).get("NOMAD_ALLOC_ID") == alloc_id)


def test_a_connection_outlasts_a_renewal_and_a_maintenance_and_no_request_is_lost_after_a_refusal(machines):
    node, *_, desk = machines
    form_cluster(node, caddy=installed("caddy"))

    def renew():
        root, chain, key = certificate("shop.example.com")
        node.as_root("var", "put", "-force", "nomad/jobs/shop", f"certificate={chain}", f"key={key}")
        return root

    root = renew()
    run(node, routed(route='tls = "nomad/jobs/shop"\npath = "/a"', bridge=True))
    with closing(Browser(desk, node, ca=root)) as browser, closing(Browser(desk, node)) as plain:
        for _ in range(3):
            for client, path, status in ((browser, "/b", 404), (browser, "/a/..", 400), (plain, "/a", 308)):
                assert client.ask(path, b"x" * 100)["status"] == status
                assert client.ask(path)["status"] == status
        Browser(desk, node, ca=renew()).wait(200, "/a")
        assert browser.ask("/a", b"order")["status"] == 200
        for switch, status in (("on", 503), ("off", 200)):
            node.as_root("maintenance", switch, "shop")
            assert browser.ask("/a")["status"] == status


@pytest.mark.long
@pytest.mark.parametrize("bridge", [False, True])
def test_a_hanging_instance_costs_few_requests_and_is_reported(machines, caddy, bridge):
    node, *_, desk = machines
    form_cluster(node, caddy=caddy)
    run(node, routed(route=PLAIN, count=2, bridge=bridge))
    victim = Browser(desk, node).wait()["alloc"]
    with ExitStack() as stack:
        process_of(victim).send_signal(signal.SIGSTOP)
        loads = [stack.enter_context(Load(Browser(desk, node, timeout=limit_s))) for limit_s in (0.5, 3)]
        for load in loads:
            load.next(400)
    for load in loads:
        print(len(load.failed), "of", len(load.seen), "failed")
        assert len(load.failed) < 0.03 * len(load.seen)
    wait_for("the alert", lambda: "shop.example.com/hanging" in node.as_root("alerts", code=None), 90)
    process_of(victim).send_signal(signal.SIGCONT)
    wait_for("its return", lambda: Browser(desk, node).once().get("alloc") == victim, 30)


@pytest.mark.long
@pytest.mark.parametrize("change", ["restart", "update"])
def test_planned_work_begins_with_the_instance_that_hangs(machines, change):
    node, *_, desk = machines
    form_cluster(node)
    run(node, routed(route=PLAIN, count=2))
    last = max(json.loads(node.as_root("job", "allocs", "-json", "shop")), key=lambda alloc: alloc["Name"])
    process_of(last["ID"]).send_signal(signal.SIGSTOP)
    with Load(Browser(desk, node, timeout=1)):
        wait_for("the alert", lambda: "/hanging" in node.as_root("alerts", code=None), 90)
    with Load(Browser(desk, node, timeout=3)) as load:
        if change == "restart":
            node.as_root("job", "restart", "shop")
        else:
            run(node, routed(route=PLAIN, count=2, version="2"))
    assert not load.failed


@pytest.mark.long
def test_a_canary_that_hangs_is_not_promoted(machines):
    node, *_, desk = machines
    form_cluster(node)
    route = PLAIN + "canary_percent = 20"
    run(node, routed(route=route))
    stuck = node.home / "stuck.py"
    # it responds to its first probe, and then to nothing
    stuck.write_text(
        "import signal, socket, sys\ns = socket.create_server(('', int(sys.argv[1])))\n"
        "while not (c := s.accept()[0]).recv(9): pass\nc.sendall(b'HTTP/1.1 204 \\r\\n\\r\\n')\nsignal.pause()"
    )
    job = routed(route=route, app=str(stuck), update="canary = 1\nauto_promote = true")
    with Load(Browser(desk, node, timeout=1)):
        said = run(node, job.replace('"1s"\ncanary', '"50s"\ncanary'), code=None)
    assert "responds to no request" in said
    assert Browser(desk, node).wait()["version"] == "1"


@pytest.mark.long
@pytest.mark.parametrize("bridge", [False, True])
def test_requests_wait_for_the_only_instance(machines, caddy, bridge):
    node, *_, desk = machines
    form_cluster(node, caddy=caddy)
    run(node, routed(route=PLAIN, bridge=bridge))
    with Load(Browser(desk, node)) as load:
        run(node, routed(route=PLAIN, bridge=bridge, version="2"))
    assert not load.failed
    node.as_root("job", "scale", "shop", "0")
    Browser(desk, node).wait(503, "/", b"order")
    wait_for("the error", lambda: "no upstreams" in node.as_root("route", "status", "shop.example.com"), 30)


@pytest.mark.long
@pytest.mark.parametrize(("sticky", "instances"), [("cookie", 2), ("address", 1)])
def test_socket_io_works_with_two_instances(machines, caddy, sticky, instances):
    node = machines[0]
    form_cluster(node, caddy=caddy)
    app = str(Path(APP).with_name("socketio_app.py"))
    job = routed(route=f'{PLAIN}sticky = "{sticky}"', host="localhost", count=2, bridge=True, app=app)
    run(node, job.replace(sys.executable, "/usr/bin/python3"))
    responders = node.shell("/usr/bin/python3", "-P", app, "http://localhost").split()
    assert (len(responders), len(set(responders))) == (20, instances)


@pytest.mark.long
def test_a_sticky_client_keeps_its_version_beside_a_canary(machines, caddy):
    node, *_, desk = machines
    form_cluster(node, caddy=caddy)
    route = f'{PLAIN}sticky = "cookie"\ncanary_percent = 50'
    browser = Browser(desk, node)
    sessions = []
    for version in "12":
        run(node, routed(route=route, count=2, version=version, update="canary = 1"))
        sessions += [browser.once() for _ in range(40)]
    assert {session["version"] for session in sessions} == {"1", "2"}
    for session in sessions:
        assert browser.once(Cookie=session["cookie"])["alloc"] == session["alloc"]


@pytest.mark.long
def test_a_service_gets_the_challenges_for_its_own_certificate(machines, caddy):
    node, *_, desk = machines
    form_cluster(node, caddy=caddy)
    node.as_root("ingress", "acme", *Pebble(desk, 3600).options, "-accept-terms")
    run(node, routed(count=0), code=None)
    run(node, routed("mail", PLAIN + 'path = "/.well-known/acme-challenge"'))
    path = "/.well-known/acme-challenge/token"
    assert Browser(desk, node, "mail.example.com").once(path)["path"] == path
    ca = node.as_root("ingress", "ca")
    for browser in (Browser(desk, node), Browser(desk, node, ca=ca)):
        assert browser.once(path)["text"].startswith(b"token.")
    assert Browser(desk, node, "ingress.encamp", ca).once("/.encamp/health")["status"] == 200
    assert desk.shell("curl", "-sk", "--noproxy", "*", f"https://{node.ip}/.encamp/health") == "ok\n"


@pytest.mark.long
def test_an_upgrade_keeps_the_ports_open_and_lets_connections_end(machines, tmp_path):
    node, *_, desk = machines
    released = sources.unpack(tmp_path, 6)
    if released is None:
        pytest.skip("needs the history of the repository")
    current = node.env
    node.env = current | {"PYTHONPATH": str(released)}
    form_cluster(node, caddy=installed("caddy"))
    run(node, routed(route=PLAIN))
    upload, chat, browser = (Browser(desk, node) for _ in range(3))
    assert browser.wait()["status"] == 200
    by_address = Browser(desk, node, node.ip)
    home = f"{node.dir}/data/client/ingress/caddy"
    (old,) = (each for each in psutil.process_iter(["cwd"]) if each.info["cwd"] == home)
    upload.request("POST", "/", b"a" * 9000, {"Content-Length": "9001"})
    chat.connect()
    chat.sock.settimeout(None)

    node.env = current
    with closing(upload), connect("ws://shop.example.com", sock=chat.sock, ping_interval=None) as websocket:
        with Load(browser) as load:
            node.restart_agent(meanwhile=lambda: None)
            wait_for("the handover", lambda: f"pid={old.pid}," not in node.shell("ss", "-ltnp"), 90)
            load.next(50)
        assert not load.failed
        assert by_address.once("/.encamp/health")["status"] == 200
        upload.send(b"b")
        assert json.load(upload.getresponse())["size"] == 9001
        websocket.send("still there")
        assert websocket.recv(10) == "still there"
    wait_for("the end of the old Caddy", lambda: not old.is_running() or old.status() == "zombie", 60)


@pytest.mark.long
def test_another_caddy_takes_over_with_open_ports(machines):
    node, *_, desk = machines
    program = node.home / "caddy"
    program.symlink_to(shutil.which("caddy"))
    form_cluster(node, caddy=program)
    run(node, routed(route=PLAIN))
    program.unlink()
    program.symlink_to(installed("caddy"))
    with Load(Browser(desk, node)) as load:
        node.restart_agent(meanwhile=lambda: None)
        wait_for("the header of a newer Caddy", lambda: "Via" in load.next(1)[0], 90)
    assert not load.failed

    program.unlink()
    program.symlink_to(shutil.which("false"))
    node.restart_agent(meanwhile=lambda: None)
    wait_for("the report", lambda: "does not work" in node.as_root("alerts", code=None), 120)
    # the route is pending until the previous Caddy has started again and loaded it
    wait_for("a degraded route", lambda: "degraded" in node.as_root("route", "list", code=None), 60)
    run(node, routed(route=PLAIN, version="2"))
    assert Browser(desk, node).wait()["version"] == "2"


def test_no_header_gives_the_service_another_path_or_client(machines, caddy):
    node, *_, desk = machines
    form_cluster(node, caddy=caddy)
    run(node, routed(route=PLAIN + 'path = "/a"'))
    names = (
        "SCRIPT_NAME PATH_INFO X-Original-URL X_Rewrite-Url X_Forwarded_For x-forwarded_for X_FORWARDED-PREFIX "
        "X_Real_Ip X-Real_IP X_Real-Ip True-Client-IP X-Client-IP Client-IP True_Client_IP X_Client-IP"
    )
    with closing(Browser(desk, node)) as browser:
        browser.request("GET", "/a", headers=dict.fromkeys(names.split(), "forged") | {"Api_key": "mine"})
        seen = json.load(browser.getresponse())
    assert "forged" not in str(seen)
    assert (seen["Api_key"], seen["True-Client-Ip"]) == ("mine", desk.ip)


class DistantBrowser(Browser):
    """Its packets take a while, so that a reload meets it in a handshake, or between two requests."""

    def connect(self):
        sock = on(self.desk, lambda: socket.create_connection((self.node.ip, 443), self.timeout))
        time.sleep(0.15)  # sleep: the latency of the network
        self.sock = ssl.create_default_context(cadata=self.ca).wrap_socket(sock, server_hostname=self.host)


@pytest.mark.long
@pytest.mark.parametrize("address", ["", "10.46.0.1"])
def test_the_new_routes_of_another_job_cost_no_request(machines, caddy, address):
    node, *_, desk = machines
    form_cluster(node, caddy=caddy, settings=f'address = "{address}"')
    run(node, routed(route='tls = "cluster"'))
    ca = node.as_root("ingress", "ca")
    visitor = DistantBrowser(desk, node, ca=ca)
    visitor.ask = lambda body: DistantBrowser(desk, node, ca=ca).once(body=body)
    with Load(visitor) as new, Load(DistantBrowser(desk, node, ca=ca)) as kept:
        for number in range(8):
            run(node, routed("other", PLAIN, host=f"n{number}.example.com"))
    print(len(new.seen), len(kept.seen), "requests")
    assert not new.failed + kept.failed


@pytest.mark.long
def test_idle_websockets_keep_no_requests_from_their_instance(machines, caddy):
    node, *_, desk = machines
    form_cluster(node, caddy=caddy)
    run(node, routed(route=PLAIN, count=2))
    chat = Browser(desk, node)
    chat.connect()
    with connect("ws://shop.example.com", sock=chat.sock, ping_interval=None, close_timeout=0):
        assert len({Browser(desk, node).once()["alloc"] for _ in range(40)}) == 2
