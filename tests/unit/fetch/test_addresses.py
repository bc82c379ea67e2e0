"""Which addresses a download may reach. Nothing here opens a connection: names are looked up in a table of the test."""

import socket

import pytest

from daemon.fetch import addresses
from daemon.fetch.addresses import Gate, Refused, networks_of
from daemon.fetch.order import FetchError


@pytest.fixture
def names(monkeypatch):
    """Name -> addresses. Connections go nowhere, and are recorded under `reached`."""
    table = {"reached": []}

    def look_up(host, port, **_):
        if host not in table:
            raise socket.gaierror(-2, "Name or service not known")
        return [(0, 0, 0, "", (address, port)) for address in table[host]]

    def connect(address, timeout):
        table["reached"].append(address)
        if address[0] == "192.0.2.1":
            raise ConnectionRefusedError(111, "Connection refused")
        return "a socket"

    monkeypatch.setattr(addresses, "socket", type("Sockets", (), {
        "getaddrinfo": staticmethod(look_up),
        "create_connection": staticmethod(connect),
        "SOCK_STREAM": socket.SOCK_STREAM,
    }))  # fmt: skip
    return table


@pytest.mark.parametrize(
    "address",
    [
        "169.254.169.254",
        "169.254.0.1",
        "fe80::1%eth0",
        "::ffff:169.254.169.254",
        "64:ff9b::a9fe:a9fe",
        "2002:a9fe:a9fe::1",
        "::169.254.169.254",
        "fd00:ec2::254",
        "100.100.100.200",
        "168.63.129.16",
        "0.0.0.0",
        "::",
        "224.0.0.1",
        "255.255.255.255",
    ],
)
def test_addresses_of_clouds_and_of_no_machine_are_refused_whatever_is_configured(address):
    assert "never fetched from there" in Gate().trouble(address)


def test_private_and_loopback_addresses_are_allowed_unless_they_are_refused_by_name():
    private = ["10.1.2.3", "172.16.0.1", "192.168.1.1", "fd12::1"]
    loopback = ["127.0.0.1", "127.9.9.9", "::1"]
    assert all("allow_loopback = true" in Gate().trouble(each) for each in loopback)
    assert not any(map(Gate(allow_loopback=True).trouble, [*private, *loopback, "192.0.2.7", "2001:db8::1"]))
    gate = Gate(("private", "192.0.2.0/24"), allow_loopback=True)
    assert all(map(gate.trouble, [*private, "192.0.2.7", "::ffff:10.0.0.1"]))
    assert not any(map(gate.trouble, [*loopback, "192.0.3.1"]))
    assert 'refused by "private" in artifact.refused_networks' in gate.trouble("10.1.2.3")
    with pytest.raises(ValueError):
        networks_of("intranet")


def test_a_name_that_stands_for_a_refused_address_is_refused(names):
    names["metadata.example"] = ["169.254.169.254"]
    with pytest.raises(
        Refused, match=r"metadata\.example is 169\.254\.169\.254, which is a link-local address"
    ):
        Gate().connect("metadata.example", 80)
    assert names["reached"] == []


def test_the_connection_goes_to_the_address_that_was_checked(names):
    names["both.example"] = ["169.254.169.254", "192.0.2.1", "192.0.2.2"]
    assert Gate().connect("both.example", 443) == "a socket"
    assert names["reached"] == [("192.0.2.1", 443), ("192.0.2.2", 443)]


def test_names_without_an_address_and_machines_that_are_gone_are_told(names):
    names["gone.example"] = ["192.0.2.1"]
    with pytest.raises(FetchError, match=r"nosuch\.example cannot be resolved: Name or service not known"):
        Gate().connect("nosuch.example", 80)
    with pytest.raises(FetchError, match=r"gone\.example:80 cannot be reached: Connection refused"):
        Gate().connect("gone.example", 80)
