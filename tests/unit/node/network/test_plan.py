"""The pure part of the networks of allocations: addresses, conflicts, rules, and the files that tasks see."""

import pytest

from daemon.model.resources import AllocatedPort, DNSConfig
from daemon.node.network.etc import hosts_file, inherited, is_out_of_reach, read_resolver, resolver_file
from daemon.node.network.firewall import forwarding, no_forwarding
from daemon.node.network.plan import (
    Bridge,
    Lease,
    Mapping,
    conflict,
    free_address,
    mappings,
)
from daemon.node.network.rules import ruleset

SMALL = Bridge(subnet="10.0.0.0/29")


def test_an_address_is_used_again_only_after_all_others() -> None:
    given, last = [], ""
    for _ in range(6):
        last = free_address(SMALL, {"10.0.0.4"}, last)
        given.append(last)
    assert given == ["10.0.0.2", "10.0.0.3", "10.0.0.5", "10.0.0.6", "10.0.0.2", "10.0.0.3"]
    assert free_address(SMALL, {f"10.0.0.{number}" for number in range(8)}, last) == ""


@pytest.mark.parametrize(
    ("line", "who"),
    [
        ("eth1 00001AAC 00000000 0001 0 0 0 0000FFFF 0 0 0", "172.26.0.0/16 of eth1"),
        ("eth1 00401AAC 00000000 0001 0 0 0 00FFFFFF 0 0 0", "172.26.64.0/24 of eth1"),
        ("eth1 0000000A 00000000 0001 0 0 0 000000FF 0 0 0", ""),
        ("eth0 00000000 0100000A 0003 0 0 0 00000000 0 0 0", ""),
        ("encamp 00401AAC 00000000 0001 0 0 0 00F0FFFF 0 0 0", ""),
        ("tun0 00000080 0100080A 0003 0 0 0 00000080 0 0 0", ""),
    ],
    ids=[
        "a wider network",
        "a part of it",
        "another range",
        "the default route",
        "the bridge",
        "a VPN's half",
    ],
)
def test_a_range_that_the_machine_uses_already_is_found(line: str, who: str) -> None:
    assert conflict(Bridge(), f"Iface Destination ...\n{line}\n") == who


def test_a_port_leads_to_the_number_inside_and_without_one_to_its_own() -> None:
    ports = [
        AllocatedPort(label=label, value=9, to=to, host_ip="10.0.0.9")
        for label, to in (("a", 80), ("b", 0), ("c", -1))
    ]
    assert [each.to for each in mappings(ports, everywhere=True)] == [80, 9, 9]
    assert {each.host_ip for each in mappings(ports, everywhere=True)} == {""}
    assert {each.host_ip for each in mappings(ports, everywhere=False)} == {"10.0.0.9"}


def test_the_rules_of_a_port_with_an_address_name_that_address() -> None:
    leases = [
        Lease(alloc_id="a", address="172.26.64.2", mappings=(Mapping("10.0.0.9", 9, 80), Mapping("", 8, 80)))
    ]
    assert [line for line in ruleset(Bridge(), leases).splitlines() if line.startswith("add element")] == [
        "add element ip encamp-nat at { 10.0.0.9 . tcp . 9 : 172.26.64.2 . 80 }",
        "add element ip encamp-nat at { 10.0.0.9 . udp . 9 : 172.26.64.2 . 80 }",
        "add element ip encamp-nat everywhere { tcp . 8 : 172.26.64.2 . 80 }",
        "add element ip encamp-nat everywhere { udp . 8 : 172.26.64.2 . 80 }",
    ]


def test_only_what_is_missing_is_added_where_the_node_drops_what_it_should_forward() -> None:
    bridge = Bridge()
    assert (
        forwarding(bridge, "-P FORWARD ACCEPT\n") == forwarding(bridge, "") == no_forwarding(bridge, "") == ""
    )
    added = forwarding(bridge, "-P FORWARD DROP\n")
    assert added.count("-A FORWARD") == 2
    half = "-P FORWARD DROP\n-A FORWARD -i encamp -j ACCEPT\n"
    assert (
        forwarding(bridge, half).count("-A FORWARD") == no_forwarding(bridge, half).count("-D FORWARD") == 1
    )
    assert forwarding(bridge, f"-P FORWARD DROP\n{added}") == ""


@pytest.mark.parametrize(
    ("rules", "place"),
    [
        (["-A FORWARD -j REJECT --reject-with icmp-host-prohibited"], 1),
        (["-A FORWARD -d 192.0.2.1/32 -j DROP", "-A FORWARD -j DROP"], 2),
        (['-A FORWARD -m comment --comment "the -j end" -j DROP'], 1),
        (["-A FORWARD -m conntrack --ctstate INVALID -j DROP", "-A FORWARD -m state --state NEW -j DROP"], 2),
        (
            [
                "-A FORWARD -j open",
                "-A FORWARD -j shut",
                "-A open -j RETURN",
                "-A open -j DROP",
                "-A shut -j DROP",
            ],
            2,
        ),
        (["-A FORWARD -o docker0 -j DROP", "-A FORWARD -j loop", "-A loop -j loop"], 0),
    ],
)
def test_the_rules_go_before_the_first_one_that_drops_everything(rules, place) -> None:
    script = forwarding(Bridge(), "\n".join(["-P FORWARD ACCEPT", *rules])).splitlines()[1:-1]
    assert [line.split()[:3] for line in script] == [
        ["-I", "FORWARD", str(place + at)] for at in range(2 if place else 0)
    ]


def test_name_servers_that_the_job_leaves_out_come_from_the_network_and_then_from_the_node() -> None:
    host = read_resolver("# by hand\nnameserver 10.0.0.1\nnameserver 10.0.0.2\nsearch a b\noptions edns0\n")
    assert resolver_file(DNSConfig(searches=("x",)), DNSConfig(searches=("y",), options=("z",)), host) == (
        "nameserver 10.0.0.1\nnameserver 10.0.0.2\nsearch x\noptions z\n"
    )
    assert resolver_file(DNSConfig(), host).splitlines()[2] == "search a b"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("search old\nsearch a b", DNSConfig(searches=("a", "b"))),
        ("search a b\ndomain lan more", DNSConfig(searches=("lan",))),
        ("domain lan\nsearch a ; why", DNSConfig(searches=("a",))),
        (
            "nameserver 10.0.0.53 # first\r\nnameserver fe80::1%eth0 second",
            DNSConfig(servers=("10.0.0.53", "fe80::1%eth0")),
        ),
        ("nameserver\nnameserver dns.example\n; nameserver 10.0.0.1\nsearch", DNSConfig()),
        ("options rotate\noptions ndots:2", DNSConfig(options=("rotate", "ndots:2"))),
    ],
)
def test_the_file_of_the_host_is_read_as_the_c_library_reads_it(text, expected) -> None:
    assert read_resolver(text) == expected


def test_tasks_always_ask_the_agent_first_and_never_the_loopback_interface_of_the_node() -> None:
    host = DNSConfig(servers=("127.0.0.53", "10.0.0.1"), options=("rotate", "edns0"))
    assert inherited(host, "172.26.64.1") == DNSConfig(
        servers=("172.26.64.1", "10.0.0.1"), options=("edns0",)
    )
    assert inherited(host, "") == DNSConfig(servers=("10.0.0.1",), options=("rotate", "edns0"))


def test_a_value_cannot_add_a_line_to_the_file() -> None:
    assert resolver_file(DNSConfig(searches=("a\nnameserver 10.6.6.6",))) == "search a nameserver 10.6.6.6\n"


def test_a_name_server_on_the_loopback_interface_of_the_node_is_out_of_reach() -> None:
    assert is_out_of_reach(DNSConfig(servers=("127.0.0.53",)))
    assert not is_out_of_reach(DNSConfig(servers=("127.0.0.53", "10.0.0.1")))
    assert not is_out_of_reach(DNSConfig())


def test_host_gateway_in_extra_hosts_is_the_bridge_and_other_words_are_refused() -> None:
    assert hosts_file("10.0.0.2", "h", ["node:host-gateway"], "10.0.0.1").endswith("\n10.0.0.1 node\n")
    for entry, gateway in (("node:host-gateway", ""), ("db:db.example", "10.0.0.1"), ("db", "10.0.0.1")):
        with pytest.raises(ValueError, match="needs an IP address"):
            hosts_file("10.0.0.2", "h", [entry], gateway)


def test_extra_hosts_may_have_ipv6_addresses() -> None:
    assert hosts_file("10.0.0.2", "h", ["a:::1", "b:[fd::2]"]).splitlines()[2:] == [
        "10.0.0.2 h",
        "::1 a",
        "fd::2 b",
    ]
