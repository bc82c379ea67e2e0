"""After any one part of a bridged allocation's network is removed, one repair lets clients reach it again."""

import os
import shlex
import socket
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from daemon.model.resources import AllocatedPort
from daemon.node.network import programs
from daemon.node.network.networks import Networks
from daemon.node.network.plan import Bridge, Membership, TaskSettings
from tests.released.sources import unpack
from tests.support.nodekit import make_job, make_task
from tests.support.own_network import HERE, THERE, needs_networks, neighbour, own_network, run
from tests.support.serverkit import make_node

pytestmark = [pytest.mark.root, needs_networks]

WEB, PEER, STRANGER = (f"{name}{os.getpid()}" for name in ("web", "peer", "stranger"))
BRIDGE = Bridge(subnet_ipv6="fd00:a110:c8::/80", hairpin=True)
ADDRESS, ADDRESS_IPV6 = "172.26.64.2", "fd00:a110:c8::2"
PORTS = {WEB: (AllocatedPort(label="http", value=20001, to=80, host_ip=HERE),), PEER: (), STRANGER: ()}
MEMBERS = {WEB: Membership(segments=("back",)), PEER: Membership(segments=("back",))}
HOST = "/proc/thread-self/ns/net"
INSIDE = f"nsenter --net=/run/netns/encamp-{WEB}"

REMOVALS = f"""
ip link delete encamp
ip link set encamp down
ip -4 address flush dev encamp
ip -6 address flush dev encamp
ip route delete 172.26.64.0/20 dev encamp
ip route delete fd00:a110:c8::/80 dev encamp
ip link delete PORT
ip link set PORT down
ip link set PORT nomaster
ip link set PORT type bridge_slave hairpin off
{INSIDE} ip link delete eth0
{INSIDE} ip link set eth0 down
{INSIDE} sh -c 'ip link set eth0 down && ip link set eth0 name other'
{INSIDE} ip link set eth0 address 02:00:00:00:00:99
{INSIDE} ip link set lo down
{INSIDE} ip -4 address flush dev lo
{INSIDE} ip -4 address flush dev eth0
{INSIDE} ip -6 address flush dev eth0
{INSIDE} ip route delete default
{INSIDE} ip -6 route delete default
{INSIDE} ip route delete 172.26.64.0/20
{INSIDE} sysctl net.ipv4.ip_unprivileged_port_start=1024
ip netns delete encamp-{WEB}
sysctl net.ipv4.ip_forward=0
sysctl net.ipv4.conf.encamp.forwarding=0
sysctl net.ipv4.conf.encamp.route_localnet=0
sysctl net.ipv6.conf.all.forwarding=0
nft flush ruleset
nft flush chain ip encamp-nat outgoing
nft delete element ip encamp-nat everywhere '{{ tcp . 20001 }}'
nft add table ip encamp-nat '{{ flags dormant; }}'
nft chain ip encamp-nat guard '{{ policy drop; }}'
nft delete table bridge encamp-segments
iptables -F FORWARD
""".strip().splitlines()

#: the last release makes the networks, and ends without removing them.
RELEASED_AGENT = f"""
import sys
from pathlib import Path
from daemon.model.resources import AllocatedPort
from daemon.node.network.networks import Networks
from daemon.node.network.plan import Bridge, Membership
networks = Networks({BRIDGE!r}, Path(sys.argv[1]))
networks.open()
networks.attach({PORTS!r}, dict.fromkeys({list(MEMBERS)!r}, Membership(segments=("back",))))
"""


def socket_in(namespace, family=socket.AF_INET):
    with open(HOST) as here, open(namespace) as there:
        os.setns(there.fileno(), os.CLONE_NEWNET)
        try:
            return socket.socket(family)
        finally:
            os.setns(here.fileno(), os.CLONE_NEWNET)


@contextmanager
def listening(namespace):
    """On port 80. The kernel completes connections by itself."""
    with socket_in(namespace, socket.AF_INET6) as listener:
        listener.bind(("::", 80))
        listener.listen(1000)
        yield


def connects(namespace, host, port, timeout_s=10):
    with socket_in(namespace, socket.AF_INET6 if ":" in host else socket.AF_INET) as client:
        client.settimeout(timeout_s)
        return client.connect_ex((host, port)) == 0


def namespace(alloc_id):
    return f"/run/netns/encamp-{alloc_id}"


def port_of_web():
    """By the index that its other end shows."""
    index = run(*INSIDE.split(), "ip", "-o", "link", "show", "eth0").split("@if")[1].split(":")[0]
    return socket.if_indextoname(int(index))


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        stack.enter_context(own_network())
        outside = stack.enter_context(neighbour())
        stack.enter_context(listening(outside))
        run("iptables", "-P", "FORWARD", "DROP")
        run("iptables", "-A", "INPUT", "-j", "ACCEPT")

        def start(settings=None):
            networks = stack.enter_context(closing(Networks(BRIDGE, tmp_path / "networks")))
            networks.open()
            stack.callback(networks.keep_only, ())
            networks.keep_only(PORTS)
            networks.attach(PORTS, MEMBERS, settings)
            networks.repair()
            stack.enter_context(listening(namespace(WEB)))
            task = stack.enter_context(
                subprocess.Popen([*INSIDE.split(), "sh", "-c", "echo; exec cat"], stdin=-1, stdout=-1)
            )
            task.stdout.readline()
            return networks

        yield SimpleNamespace(outside=outside, start=start)


def check_all_paths(site):
    web = namespace(WEB)
    assert connects(site.outside, HERE, 20001), "from another machine"
    assert connects(HOST, "127.0.0.1", 20001), "from the node"
    assert connects(HOST, ADDRESS_IPV6, 80), "over IPv6"
    assert connects(namespace(PEER), ADDRESS, 80), "from its segment"
    assert connects(web, HERE, 20001), "to its own mapped port"
    assert connects(web, "127.0.0.1", 80), "between its tasks"
    assert connects(web, THERE, 80), "to another machine"
    assert not connects(namespace(STRANGER), ADDRESS, 80, 0.05), "from outside its segment"
    assert "default via fd00:a110:c8::1" in run(*INSIDE.split(), "ip", "-6", "route")
    assert run("sysctl", "-n", "net.ipv6.conf.all.forwarding") == "1\n"
    assert run(*INSIDE.split(), "sysctl", "-n", "net.ipv4.ip_unprivileged_port_start") == "0\n"


def remove(command):
    run(*shlex.split(command.replace("PORT", port_of_web())))


def problems(networks):
    attributes = networks.advertise(make_node()).attributes
    return {name: text for name, text in attributes.items() if name.startswith("unique.network.")} or None


def test_each_removal_is_repaired_at_once(site, caplog):
    networks = site.start()
    before = problems(networks)
    for command in REMOVALS:
        remove(command)
        networks.repair()
        try:
            check_all_paths(site)
            caplog.clear()
            networks.repair()
            assert (caplog.text, problems(networks)) == ("", before)
        except AssertionError as error:
            raise AssertionError(f"after `{command}`: {error}") from None


def test_allocations_of_the_last_release_are_kept_and_repaired(site, tmp_path):
    released = unpack(tmp_path / "released", 5) or pytest.skip("this clone has no history")
    run("env", "-C", str(released), sys.executable, "-c", RELEASED_AGENT, str(tmp_path / "networks"))
    old_port = port_of_web()
    old_index = socket.if_nametoindex(old_port)
    assert old_port.startswith("enc")
    run("ip", "link", "set", old_port, "nomaster")
    networks = site.start()
    assert socket.if_nametoindex(old_port) == old_index
    check_all_paths(site)
    for command in (f"ip netns delete encamp-{WEB}", "ip link delete PORT"):
        remove(command)
        networks.repair()
        check_all_paths(site)
    networks.keep_only(())
    assert [name for _, name in socket.if_nameindex()] == ["lo", "cable0"]


def test_no_port_has_a_name_that_network_managers_claim(site):
    site.start()
    assert [link["ifname"][:4] for link in programs.links("master", "encamp")] == ["veth"] * 3


@pytest.mark.parametrize(
    ("command", "cause", "cure"),
    [
        (
            "sysctl net.ipv6.conf.encamp.disable_ipv6=1",
            "the bridge encamp lacks the address fd00:a110:c8::1/80, and the repair fails",
            "sysctl net.ipv6.conf.encamp.disable_ipv6=0",
        ),
        ("ip link set PORT nomaster", "is not in the bridge encamp again after each repair", "true"),
        ("sysctl net.ipv4.ip_forward=0", "IP forwarding (net.ipv4.ip_forward) is off again", "true"),
        (
            "sysctl net.ipv4.conf.cable0.forwarding=0",
            "IP forwarding is off for the interface cable0",
            "sysctl net.ipv4.conf.cable0.forwarding=1",
        ),
    ],
)
def test_what_cannot_be_repaired_is_reported_until_it_ends(site, command, cause, cure):
    networks = site.start()
    for _ in range(3):
        remove(command)
        networks.repair()
    node = networks.advertise(make_node())
    assert cause in node.network_problem
    assert node.attributes.get("unique.network.cut-off") == (WEB if "PORT" in command else None)
    remove(cure)
    for _ in range(2):
        networks.repair()
    assert not networks.advertise(make_node()).network_problem
    check_all_paths(site)


def test_running_tasks_get_no_empty_namespace_in_place_of_theirs(site):
    networks = site.start()
    remove("ip link delete PORT")
    run("ip", "netns", "delete", f"encamp-{WEB}")
    for _ in range(3):
        networks.repair()
    assert "namespace was deleted" in networks.advertise(make_node()).network_problem
    assert not Path(namespace(WEB)).exists()


@pytest.mark.parametrize(
    ("config", "has_route", "lowest_port"),
    [
        ({"cap_add": ["CAP_NET_ADMIN"]}, False, "90"),
        ({"privileged": True}, False, "90"),
        ({"cap_add": ["net_raw"], "sysctl": {"net.ipv4.ip_unprivileged_port_start": "90"}}, True, "90"),
        ({"sysctl": [{"net.ipv4.ip_unprivileged_port_start": "90"}]}, True, "90"),
        ({}, True, "0"),
    ],
)
def test_what_a_job_changes_on_purpose_stays(site, config, has_route, lowest_port):
    [group] = make_job(make_task("t", driver="docker", config=config)).task_groups
    networks = site.start({WEB: TaskSettings.of(group)})
    remove(f"{INSIDE} ip route delete default")
    remove(f"{INSIDE} sysctl net.ipv4.ip_unprivileged_port_start=90")
    networks.repair()
    assert connects(namespace(WEB), THERE, 80) is has_route
    assert run(*INSIDE.split(), "sysctl", "-n", "net.ipv4.ip_unprivileged_port_start").strip() == lowest_port
