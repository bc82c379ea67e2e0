"""Routes keep working when machines get other addresses, and after a clock is corrected."""

import json
import shutil

import pytest

from tests.support.harness import wait_for
from tests.support.ingress import Browser, form_cluster, routed

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("caddy"), reason="needs Caddy"),
]
PLAIN = 'tls = "none"'
AHEAD = """
import time
real_ns = time.time_ns
time.time_ns = lambda: real_ns() + 62 * 86400 * 10**9
time.time = lambda: time.time_ns() / 1e9
"""


def move(machine, address):
    machine.net.move(machine.ip, address)
    machine.ip = address


def test_a_node_needs_no_command_for_a_new_address_and_a_server_one(machines):
    server, node, _, desk = machines
    form_cluster(server, node, role="node")
    # with host networks, ports are mapped at one address only
    (node.dir / "config/lan.hcl").write_text('client {\nhost_network "lan" { interface = "eth0" }\n}')
    node.restart_agent(lambda: None)
    server.as_root("node", "eligibility", "-disable", server.name)
    wait_for(
        "the host network",
        lambda: '"lan"' in server.as_root("node", "status", "-json", node.name),
        60,
    )
    for name in ("host", "bridge"):
        server.as_root("job", "run", "-", stdin=routed(name, PLAIN, bridge=name == "bridge"))

    def allocations():
        return [Browser(desk, server, f"{name}.example.com").wait()["alloc"] for name in ("host", "bridge")]

    before = allocations()
    move(node, "10.46.0.52")
    assert allocations() == before

    server.restart_agent(lambda: move(server, "10.46.0.51"))
    log = server.home / "again.log"
    wait_for("the advice", lambda: log.exists() and "encamp cluster set-address" in log.read_text(), 60)
    files = server.files()
    assert "has no address" in server.run(
        "cluster", "set-address", "-dir", str(server.dir), "10.46.0.9", code=1
    )
    assert server.files() == files
    node.run("cluster", "set-address", "-dir", str(node.dir), server.ip)
    server.run("cluster", "set-address", "-dir", str(server.dir))
    wait_for(
        "both nodes",
        lambda: server.run("-context", "admin", "node", "status", code=None).count("ready") == 2,
        60,
    )
    assert allocations() == before


def test_a_clone_of_a_running_node_does_not_get_its_ports(machines):
    server, node, clone, _ = machines
    form_cluster(server, node, role="node")
    server.as_root("node", "eligibility", "-disable", server.name)
    server.as_root("job", "run", "-", stdin=routed("host", PLAIN))
    [alloc] = json.loads(server.as_root("job", "allocs", "-json", "host"))

    node.restart_agent(lambda: clone.shell("cp", "-a", str(node.dir), str(clone.dir)))
    log = node.home / "again.log"
    wait_for("the node's agent", lambda: log.exists() and "is up" in log.read_text(), 60)
    server.as_root("job", "run", "-", stdin=routed("later", PLAIN))
    config = clone.dir / "config/encamp.hcl"
    config.write_text(config.read_text().replace(str(node.dir), str(clone.dir)))
    assert "is a copy of its data_dir" in clone.run("agent", "-config", str(config.parent), code=1)

    resources = json.loads(server.as_root("alloc", "status", "-json", alloc["ID"]))["AllocatedResources"]
    assert {port["HostIP"] for port in resources["Shared"]["Ports"]} == {node.ip}


def test_certificates_of_a_clock_that_was_ahead_are_renewed(machines):
    machine, *_, desk = machines
    form_cluster(machine)
    (machine.home / "sitecustomize.py").write_text(AHEAD)
    usual = machine.env
    machine.env = usual | {"PYTHONPATH": str(machine.home)}
    machine.restart_agent(lambda: None)
    machine.env = usual
    wait_for("the agent", lambda: "ready" in machine.as_root("node", "status", code=None), 60)
    machine.as_root("job", "run", "-detach", "-", stdin=routed(route=PLAIN, bridge=True))
    # the proxies have the right time
    Browser(desk, machine).wait(502)
    machine.restart_agent(lambda: None)
    Browser(desk, machine).wait()
