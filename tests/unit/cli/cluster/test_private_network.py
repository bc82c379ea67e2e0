"""What `cluster join` says about the private network."""

from types import SimpleNamespace

import psutil
import pytest
from msgspec.structs import replace

from daemon.cli.cluster import configure, private_network
from daemon.cli.terminal.console import Console
from daemon.model.errors import InvalidInput
from daemon.model.networking.private_network import NetworkSettings
from daemon.model.node import BEHIND_NAT, PRIVATE_NETWORK_PROBLEM, NodeNetwork
from tests.support.serverkit import make_node


@pytest.mark.parametrize(
    ("mode", "attributes", "out", "err"),
    [
        ("private", {}, "It takes part in the private network;", ""),
        ("private", {BEHIND_NAT: "true"}, "from behind NAT", ""),
        (
            "bridge",
            {PRIVATE_NETWORK_PROBLEM: "wg is missing"},
            "",
            "no part in the private network yet: wg is missing",
        ),
        ("bridge", {}, "", "Open the UDP port 4700"),
    ],
)
def test_a_new_node_learns_whether_it_takes_part(monkeypatch, capsys, mode, attributes, out, err):
    monkeypatch.setattr(private_network, "REACHED_S", 0)
    node = make_node(attributes=attributes)
    networks = (NodeNetwork(device="eth0", ip="10.0.0.1", mode=mode),)
    node = replace(node, node_resources=replace(node.node_resources, networks=networks))
    response = SimpleNamespace(node=node, node_id=node.id, private_subnet="")
    session = SimpleNamespace(console=Console(), call=lambda *_, **__: response)
    private_network.report(session, NetworkSettings(port=4700))
    printed = capsys.readouterr()
    assert out in printed.out
    assert err in printed.err
    assert (bool(printed.out), bool(printed.err)) == (bool(out), bool(err))


def test_the_link_to_the_private_network_is_never_offered_as_an_address(monkeypatch):
    def entry(address):
        return [SimpleNamespace(family=2, address=address, netmask="255.255.255.0")]

    monkeypatch.setattr(
        psutil, "net_if_addrs", lambda: {"lan": entry("10.0.0.1"), "vethx-encamp": entry("10.83.0.1")}
    )
    with pytest.raises(InvalidInput, match=r"reach it: 10.0.0.1 \(lan\), 127.0.0.1"):
        configure.own_interface("10.83.0.1")
