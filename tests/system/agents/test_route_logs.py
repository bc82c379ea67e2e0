"""`route logs` with real Caddys: the rights of two teams, and ingress nodes that cannot be asked."""

import json
import shutil
import subprocess

import pytest

from tests.support.harness import wait_for
from tests.support.ingress import CADDY, Browser, form_cluster, routed
from tests.support.members import ENCAMP

pytestmark = [pytest.mark.root, pytest.mark.skipif(not shutil.which(CADDY), reason="needs Caddy")]

HOST = "shop.example.com"
PLAIN = 'tls = "none"'


def logged(machine, *words, **more):
    return [json.loads(line) for line in machine.run("route", "logs", "-json", *words, **more).splitlines()]


def invite(server, desk, name, rules):
    server.as_root("acl", "policy", "apply", name, "-", stdin=rules)
    desk.run(*server.as_root("cluster", "invite", name, "-policy", name).split()[1:], "-name", name)


def test_each_team_sees_the_requests_of_its_own_paths_on_all_nodes(machines):
    first, second, _, desk = machines
    form_cluster(first, second, role="node")
    for team in ("shop", "data"):
        first.as_root("namespace", "apply", team)
    first.as_root("job", "run", "-namespace", "shop", "-", stdin=routed(route=PLAIN))
    api = routed("api", f'{PLAIN}\npath = "/api"\nstrip_path = true', host=HOST)
    first.as_root("job", "run", "-namespace", "shop", "-", stdin=api)
    # it keeps the ingress processes alive while the other routes are gone
    first.as_root("job", "run", "-namespace", "data", "-", stdin=routed("reports", PLAIN))
    invite(first, desk, "reader", 'namespace "shop" { capabilities = ["read-job"] }')
    invite(first, desk, "data", 'namespace "data" { capabilities = ["read-logs"] }')
    invite(first, desk, "shop", 'namespace "shop" { capabilities = ["read-logs"] }')
    desk.run("context", "use", "shop")
    for node in (first, second):
        Browser(desk, node).wait()
        Browser(desk, node, "reports.example.com").wait(200, "/report")

    def await_log(path):
        # Caddy logs a request after its response, so the next one could overtake it
        wait_for(path, lambda: any(request["Path"].startswith(path) for request in logged(desk, HOST)))

    Browser(desk, first).once("/cart?token=SECRET", Cookie="id=SECRET", Authorization="Bearer SECRET")
    await_log("/cart")
    Browser(desk, second).once("/api/orders", b"SECRET")
    await_log("/api/orders")
    Browser(desk, second).once("/a%20b%0A%1B%5B2J%FF/%7Benv.HOME%7D;jsessionid=SECRET")
    await_log("/a%20")
    seen = {request["Path"]: request for request in logged(desk, HOST)}
    assert list(seen) == ["/", "/cart", "/api/orders", "/a%20b%0A%1B%5B2J%EF%BF%BD/%7Benv.HOME%7D"]
    expected = {"Node": "m1", "Client": desk.ip, "Method": "GET", "Status": 200, "Namespace": "shop"}
    assert seen["/cart"].items() >= expected.items()
    (order,) = logged(desk, f"https://{HOST}/api/orders?page=2")
    assert (order["Node"], order["Method"], order["JobID"]) == ("m2", "POST", "api")
    everything = first.as_root("route", "logs", HOST)
    assert "/cart" in everything and "SECRET" not in everything and "/report" not in everything
    assert "no running job whose logs" in desk.run("route", "logs", "-context", "data", HOST, code=1)
    assert "read-logs" in desk.run("route", "logs", "-namespace", "data", HOST, code=1)
    assert "read-logs" in desk.run("route", "logs", "-context", "reader", HOST, code=1)

    words = [*desk.net.at(desk.ip), *ENCAMP, "route", "logs", "-f", "-n", "1", HOST]
    with subprocess.Popen(words, env=desk.env, stdout=subprocess.PIPE, text=True) as following:
        try:
            assert "/a%20b" in following.stdout.readline()
            for number, node in enumerate((first, second, first)):
                Browser(desk, node).once(f"/later/{number}")
                assert following.stdout.readline().endswith(f" GET /later/{number}\n")
        finally:
            following.kill()

    for job in ("shop@shop", "api@shop"):
        first.as_root("job", "stop", "-purge", job)
    first.as_root("job", "run", "-namespace", "data", "-", stdin=routed(route=PLAIN))
    Browser(desk, first).wait(200, "/successor")
    assert "no running job whose logs" in desk.run("route", "logs", HOST, code=1)
    second.agent().kill()
    output = desk.run("route", "logs", "-context", "data", HOST, code=1)
    assert "the requests of ingress node m2 are missing" in output
    assert "/successor" in output and "/cart" not in output
