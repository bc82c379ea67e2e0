"""Which address takes over the ports of a lost one, and how a server's files follow its new address."""

import pytest

from daemon.cli.commands.cluster.address import with_address
from daemon.node.addresses import successor

OWN, OTHER, NAMED = ["interface eth1"], ["interface eth0"], ["host_network db"]


@pytest.mark.parametrize(
    ("uses", "now", "expected"),
    [
        (OWN, {"10.0.0.9": OWN}, "10.0.0.9"),
        (NAMED, {"10.0.0.8": OWN, "10.0.0.9": NAMED}, "10.0.0.9"),
        (NAMED, {"10.0.0.8": OWN}, ""),
        (OWN + NAMED, {"10.0.0.9": OWN}, ""),
        (OWN, {"10.1.0.9": OTHER}, ""),
        (OWN, {"93.184.216.34": OWN}, ""),
        (OWN, {"169.254.3.4": OWN}, ""),
        (OWN, {"fd00::9": OWN}, ""),
    ],
)
def test_ports_move_only_to_an_address_of_the_same_kind(uses, now, expected):
    assert successor("10.0.0.1", {"10.0.0.1": uses}, now) == expected


def test_only_the_whole_address_is_replaced():
    text = '"10.0.0.1" https://10.0.0.1:4646/ 10.0.0.11 110.0.0.1 10.0.0.1/24 10.0.0.1.example.com'
    assert (
        with_address(text, "10.0.0.1", "NEW")
        == '"NEW" https://NEW:4646/ 10.0.0.11 110.0.0.1 10.0.0.1/24 10.0.0.1.example.com'
    )
    assert (
        with_address('"fd00::1" [fd00::1]:4647 fd00::1:2', "fd00::1", "NEW") == '"NEW" [NEW]:4647 fd00::1:2'
    )
