"""`cluster init`, `join` and `status` on machines with a public address, several on one interface, or only IPv6."""

import os
import re
import sys

import pytest

from tests.support.harness import wait_for
from tests.support.ingress import APP
from tests.support.jobs import service

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(600)]
NETWORK = """
network {
  mode = "bridge"
  port "db" { static = 5432 }
  port "mail" {
    static        = 25
    to            = 5432
    all_addresses = true
  }
}"""


def deploy(machine, count=1):
    text = service(
        "db", count=count, command=sys.executable, args=f'["-P", "{APP}", "5432", "1"]', group=NETWORK
    )
    return machine.as_root("job", "run", "-", stdin=text)


def responds(desk, address, port):
    words = (
        "curl",
        "-gs",
        "-m",
        "3",
        "--noproxy",
        "*",
        "-w",
        "status %{http_code}",
        f"http://{address}:{port}/",
    )
    return "status 200" in desk.shell(*words, code=None)


def public(machine):
    return f"198.51.100.{machine.name[1:]}"


def set_addresses(machine, *addresses):
    machine.shell("ip", "address", "flush", "dev", "eth0", "scope", "global")
    for address in addresses:
        machine.shell("ip", "address", "add", *address.split(), "dev", "eth0")
    machine.shell("ip", "route", "replace", "default", "dev", "eth0")


@pytest.mark.parametrize("is_private", [True, False])
def test_only_declared_ports_are_public_on_all_machines_of_a_new_cluster(machines, is_private):
    first, second, _, desk = machines
    for machine in (first, second, desk):
        set_addresses(machine, f"{public(machine)}/24", f"{machine.ip}/24")
    first.set_up("init", "-no-ingress", *(["-advertise", first.ip] if is_private else []))
    second.set_up("join", first.token(), "-advertise", second.ip)
    assert "for the cluster's nodes and private networks" in deploy(first, count=2)
    for machine in (first, second):
        wait_for("the task", lambda machine=machine: responds(desk, machine.ip, 5432))
        assert responds(desk, public(machine), 25)
        assert not responds(desk, public(machine), 5432)
        listed = f"public address {public(machine)}: 25\n"
        wait_for("the note", lambda listed=listed: listed in first.status(), 30, first.status)
    assert responds(second, public(first), 5432) != is_private


def test_machines_with_only_ipv6_form_a_cluster_and_map_ports(machines):
    first, second, _, desk = machines
    for number, machine in enumerate((first, second, desk), 1):
        set_addresses(machine, f"169.254.0.{number}/32", f"2001:db8::{number}/64 nodad")
    first.set_up("init", "-no-ingress")
    second.set_up("join", first.token())
    args = '["-m", "http.server", "-b", "::", "5432"]'
    first.as_root(
        "job", "run", "-", stdin=service("db", count=2, command=sys.executable, args=args, group=NETWORK)
    )
    wait_for("both ports", lambda: all(responds(desk, f"[2001:db8::{number}]", 25) for number in (1, 2)), 90)
    wait_for("the other node", lambda: responds(second, "[2001:db8::1]", 5432))
    assert not responds(desk, "[2001:db8::1]", 5432)
    assert first.shell("cat", "/proc/sys/net/ipv6/conf/eth0/accept_ra") == "2\n"


def test_the_advised_rule_opens_an_nftables_firewall_for_dns(machines):
    first = machines[0]
    rules = "type filter hook input priority 0; policy drop; iif lo accept;"
    first.shell("nft", f"table inet own {{ chain input {{ {rules} }}; }}")
    said = first.set_up("init", "-no-ingress", code=None)
    (advised,) = [line.strip() for line in said.splitlines() if line.startswith("    nft ")]
    wait_for("the note", lambda: advised in first.status(), 30, first.status)
    first.shell(*advised.split())
    wait_for("its end", lambda: "nftables" not in first.status(), 30, first.status)


def test_new_ports_follow_a_server_from_its_public_address_to_its_private_one(machines):
    first, *_, desk = machines
    for machine in (first, desk):
        set_addresses(machine, f"{public(machine)}/24", f"{machine.ip}/24")
    first.set_up("init", "-no-ingress", "-advertise", public(first))
    first.run("cluster", "set-address", "-dir", str(first.dir), first.ip)
    wait_for("the node", lambda: first.ip in first.as_root("node", "status", "-verbose", code=None), 60)
    deploy(first)
    wait_for("the task", lambda: responds(desk, first.ip, 5432))
    assert not responds(desk, public(first), 5432)


def test_running_tasks_do_not_keep_a_name_server_that_is_turned_off(machines):
    first = machines[0]
    first.set_up("init", "-no-ingress")
    deploy(first)
    with next(first.dir.glob("data/client/networks/*/*.resolv.conf")).open() as mounted:
        assert re.findall("nameserver (.*)", mounted.read()) == ["172.26.64.1"]
        first.restart_agent(
            lambda: (first.dir / "config/more.hcl").write_text("client { serve_dns = false }")
        )
        wait_for("other servers", lambda: b"172.26.64.1" not in os.pread(mounted.fileno(), 9999, 0), 60)


def test_a_public_address_that_comes_later_gets_no_private_port(machines):
    first, *_, desk = machines
    first.set_up("init", "-no-ingress", "-advertise", first.ip)
    set_addresses(desk, f"{public(desk)}/24", f"{desk.ip}/24")
    first.restart_agent(lambda: set_addresses(first, f"{public(first)}/24", f"{first.ip}/24"))
    wait_for("the node", lambda: "ready" in first.as_root("node", "status", code=None), 60)
    deploy(first)
    wait_for("the task", lambda: responds(desk, first.ip, 5432))
    assert not responds(desk, public(first), 5432)
