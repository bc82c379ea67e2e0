"""What visitors see while a route's only instance is away, with a real Caddy."""

import json
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from websockets.sync.client import connect

from tests.support.harness import wait_for
from tests.support.ingress import CADDY, Browser, form_cluster, routed
from tests.support.meanwhile import Meanwhile

pytestmark = [pytest.mark.root, pytest.mark.skipif(not shutil.which(CADDY), reason="needs Caddy")]


class Customer(Meanwhile):
    """Posts one order after another, each of which takes the application a moment."""

    def __init__(self, name, browser):
        super().__init__()
        self._name, self._browser = name, browser
        self.responses = {}
        self.longest_s = 0.0

    def step(self):
        order = f"{self._name}{len(self.responses)}"
        began_s = time.monotonic()
        seen = self._browser.once("/order", f"{order} ".encode().ljust(20_000))
        self.longest_s = max(self.longest_s, time.monotonic() - began_s)
        self.responses[order] = seen["status"], seen.get("size")


class Shop:
    """One instance with a volume, which therefore stops before its successor starts."""

    def __init__(self, machines, *, bridge):
        self.node, *_, self.desk = machines
        self._bridge = bridge
        self._orders = self.node.home / "orders"
        form_cluster(self.node)
        self.node.as_root("volume", "create", "-", stdin='name = "data"')
        self.deploy("1")
        self.browser().wait()

    def browser(self):
        return Browser(self.desk, self.node, timeout=90)

    def deploy(self, version, *, code=0, **keys):
        volume = 'volume "data" { source = "data" }'
        text = routed(route='tls = "none"', version=version, bridge=self._bridge, group=volume, **keys)
        text = text.replace("kill_timeout", f'env {{ ORDERS = "{self._orders}" }}\nkill_timeout')
        return self.node.as_root("job", "run", "-", stdin=text, code=code)

    def deploy_during_an_upload(self, version):
        """The upload ends only when the old instance has served other visitors for a while after its stop."""
        old = self.browser().once()["alloc"]
        with closing(self.browser()) as upload, ThreadPoolExecutor(1) as thread:
            upload.request("POST", "/", b"first", {"Content-Length": "9"})
            deployment = thread.submit(self.deploy, version)
            wait_for("its stop", lambda: "shutdown_delay" in self.node.as_root("alloc", "status", old))
            for _ in range(15):
                assert self.browser().once("/slow")["alloc"] == old
            upload.send(b"last")
            assert json.load(upload.getresponse())["size"] == 9
            deployment.result()

    def serves_each_order_once(self, change):
        with ExitStack() as stack:
            chat = stack.enter_context(closing(self.browser()))
            chat.connect()
            stack.enter_context(
                connect(f"ws://{chat.host}", sock=chat.sock, ping_interval=None, close_timeout=0)
            )
            customers = [stack.enter_context(Customer(name, self.browser())) for name in "abc"]
            change()
        responses = {order: seen for each in customers for order, seen in each.responses.items()}
        longest_s = max(each.longest_s for each in customers)
        print(f"{len(responses)} orders, of which the slowest took {longest_s:.1f} s")
        assert set(responses.values()) == {(200, 20_000)}
        assert sorted(self._orders.read_text().split()) == sorted(responses)
        self._orders.unlink()
        return longest_s


@pytest.mark.parametrize("bridge", [True, pytest.param(False, marks=pytest.mark.long)])
def test_planned_work_on_the_only_instance_fails_no_request_and_repeats_none(machines, bridge):
    shop = Shop(machines, bridge=bridge)
    # the open WebSocket could delay the stop by 30 s
    assert shop.serves_each_order_once(lambda: shop.deploy("2")) < 25
    assert shop.browser().once()["version"] == "2"
    assert shop.serves_each_order_once(lambda: shop.node.as_root("job", "restart", "shop")) < 25
    assert shop.serves_each_order_once(lambda: shop.deploy_during_an_upload("3")) < 25

    shop.node.as_root("maintenance", "on", "-page", "-", "shop", stdin="Back {soon}")
    assert shop.browser().once("/order", b"early")["text"] == b"Back {soon}"
    shop.node.as_root("maintenance", "on", "-allow", shop.desk.ip, "shop")
    assert shop.browser().once("/", b"order")["size"] == 5
    assert Browser(shop.node, shop.node).once(Encamp_Client=shop.desk.ip)["status"] == 503
    shop.node.as_root("maintenance", "off", "shop")
    assert Browser(shop.node, shop.node).once()["status"] == 200

    shop.node.as_root("job", "scale", "shop", "0")
    shop.browser().wait(503)
    with closing(shop.browser()) as browser:
        browser.request("POST", "/order", b"late")
        response = browser.getresponse()
        assert (response.status, response.getheader("Retry-After")) == (503, "30")
        assert b"temporarily unavailable" in response.read()


@pytest.mark.long
def test_a_crashing_release_that_is_rolled_back_fails_no_request(machines):
    shop = Shop(machines, bridge=True)
    update = 'auto_revert = true\nprobation = "2m"'
    shop.deploy("2", update=update)

    def release():
        shop.deploy("3", update=update, app="/nonexistent.py", code=None)
        assert shop.browser().wait()["version"] == "2"

    shop.serves_each_order_once(release)


@pytest.mark.long
def test_a_maintenance_outlasts_a_deployment_and_a_stop_without_an_alert_or_a_closed_connection(machines):
    shop = Shop(machines, bridge=True)
    run = shop.node.as_root
    with closing(shop.browser()) as chat:
        chat.connect()
        with connect(f"ws://{chat.host}", sock=chat.sock, ping_interval=None, close_timeout=0) as websocket:
            run("maintenance", "page", "shop", "-", stdin="Sorry")
            run("maintenance", "on", "shop")
            websocket.send("still there")
            assert websocket.recv(10) == "still there"
    with Customer("a", shop.browser()) as customer:
        shop.deploy("2", update='auto_revert = true\nprobation = "2m"')
        assert "Maintenance" in run("job", "status", "shop") and "maintenance" in run("route", "list")
        assert "maintenance page" in run("job", "why", "shop")
        run("job", "stop", "shop")
        assert shop.browser().once()["text"] == b"Sorry"
        assert "shop" not in run("alerts", code=None)
        shop.deploy("3")
    assert set(customer.responses.values()) == {(503, None)}
    run("maintenance", "off", "shop")
    assert shop.browser().once()["version"] == "3"
