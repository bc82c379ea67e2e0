"""`cluster join` tells a node whose address the servers do not see."""

import pytest

pytestmark = [pytest.mark.root, pytest.mark.timeout(300)]
HOME_ADDRESS = "192.168.46.4"


def put_behind(router, machine):
    """From now on, the machine's connections seem to come from the router."""
    router.shell("ip", "address", "add", "192.168.46.1/24", "dev", "eth0")
    router.shell(
        "sysctl",
        "net.ipv4.ip_forward=1",
        "net.ipv4.conf.all.send_redirects=0",
        "net.ipv4.conf.eth0.send_redirects=0",
    )
    router.shell(
        "iptables",
        "-w",
        "-t",
        "nat",
        "-A",
        "POSTROUTING",
        "-s",
        HOME_ADDRESS,
        "-j",
        "SNAT",
        "--to",
        router.ip,
    )
    machine.shell("ip", "address", "flush", "dev", "eth0")
    machine.shell("ip", "address", "add", f"{HOME_ADDRESS}/24", "dev", "eth0")
    machine.shell("ip", "route", "replace", "default", "via", "192.168.46.1")


def test_only_a_node_behind_nat_is_warned_also_through_a_follower(machines):
    leader, follower, router, home = machines
    leader.set_up("init", "-advertise", leader.ip)
    assert "advertises" not in follower.set_up("join", leader.token("-role", "server"), code=None)
    put_behind(router, home)
    leader.net.cut(leader.ip, router.ip)
    said = home.set_up("join", leader.token(), code=None)
    assert f"advertises {HOME_ADDRESS}, but its connections reach the servers from {router.ip}" in said
    assert "has joined the cluster" in said
