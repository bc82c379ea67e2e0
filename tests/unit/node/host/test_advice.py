"""What a machine is told about its firewall. `make chaos FIREWALL=` follows this advice with the real programs."""

import random
from functools import partial

import pytest

from daemon.config.settings import AgentConfig, ClientSettings, IngressNodeSettings
from daemon.node.host import examine
from daemon.node.host.advice import Host, notes
from daemon.node.host.firewalls import Firewalld, Ufw
from daemon.node.network.firewall import denies_bridge
from daemon.node.network.plan import Bridge
from daemon.template.sources import Interface
from tests.support.banks import bank

CONFIG = AgentConfig(client=ClientSettings(enabled=True, ingress=IngressNodeSettings(enabled=True)))
WAN = Interface(name="wan", address="198.51.100.1", prefix=24, is_default=True)
LAN = Interface(name="lan", address="10.0.0.1", prefix=24)
UFW = "-P INPUT DROP\n-A ufw-before-input -j ufw-user-input\n"
CLUSTER, BRIDGE = "ufw allow in on lan from 10.0.0.0/24", "ufw allow in on encamp"
WEB = {"ufw allow 80/tcp", "ufw allow 443/tcp"}
ZONES = """\
external (active)
  target: default
  interfaces: wan
  sources:
  services: http ssh
  ports: 443/udp
  rich rules:
\trule family="ipv4" source address="192.0.2.7" service name="ssh" accept

public
  target: default
  interfaces:

trusted (active)
  target: ACCEPT
  interfaces:
  sources: 10.0.0.0/24
"""


def commands(firewall, own=LAN):
    return {command for note in notes(Host([WAN, LAN], own, firewall), CONFIG) for command in note.commands}


@pytest.mark.parametrize(
    ("rule", "mended"),
    [
        ("-p tcp -m tcp --dport 22", set()),
        ("-p udp -m udp --dport 443", set()),
        ("-s 192.0.2.7/32", set()),
        ("-s 10.0.0.2/32", {CLUSTER}),
        ("-i lan -p tcp -m multiport --dports 20000:32000", {CLUSTER}),
        ("-i encamp", {BRIDGE}),
        ("-s 172.16.0.0/12", {BRIDGE}),
        ("-p tcp -m multiport --dports 80,443 -m comment --comment \"\\'dapp_Web\\'\"", WEB),
    ],
)
def test_a_rule_of_ufw_ends_only_its_advice(rule, mended):
    assert (
        commands(Ufw.read(f"{UFW}-A ufw-user-input {rule} -j ACCEPT\n")) == {CLUSTER, BRIDGE, *WEB} - mended
    )


def test_nobody_is_advised_to_admit_a_public_subnet():
    assert "ufw allow in on wan from ADDRESS" in commands(Ufw.read(UFW), WAN)


def test_firewalld_is_opened_in_the_zone_of_the_interface():
    assert commands(Firewalld.read(ZONES, "public", ["wan", "lan", "encamp"])) == {
        f"firewall-cmd {permanent}{options}"
        for permanent in ("", "--permanent ")
        for options in ("--zone=external --add-port=443/tcp", "--zone=trusted --change-interface=encamp")
    }


@pytest.mark.parametrize("seed", bank(range(5), range(5, 500)))
def test_no_output_of_a_firewall_gives_other_advice_than_an_empty_one(seed):
    chance = random.Random(seed)

    def damaged(text):
        return "".join(chance.choice(' \n\t:-/"9²') if chance.random() < 0.03 else each for each in text)

    rules = damaged("-A ufw-user-input -s 10.0.0.0/8 -i lan -p tcp --dports 80,1:9 -j ACCEPT\n" * 9)
    assert commands(Ufw.read(UFW + rules)) <= {CLUSTER, BRIDGE, *WEB}
    assert len(commands(Firewalld.read(damaged(ZONES), "public", ["wan", "lan", "encamp"]))) <= 6


@pytest.mark.parametrize(
    ("rules", "is_denied"),
    [
        (["-s 172.16.0.0/12 -j DROP", "-i encamp -j ACCEPT"], True),
        (["-i encamp -j ACCEPT", "-s 172.16.0.0/12 -j DROP"], False),
        (["-s 172.16.0.0/12 -i wan -j DROP", "-s 10.0.0.0/8 -j DROP"], False),
    ],
)
def test_an_earlier_denial_of_the_bridge_counts(rules, is_denied):
    assert denies_bridge(Bridge(), "".join(f"-A ufw-user-input {rule}\n" for rule in rules)) == is_denied


def test_a_route_that_overlaps_the_bridge_is_named():
    (note,) = notes(Host([WAN, LAN], LAN, overlapping_route="172.16.0.0/12 of vpn"), CONFIG)
    assert "172.16.0.0/12 of vpn" in note.text
    assert "bridge_network_subnet" in note.advice


@pytest.mark.parametrize("rule", ["", "-A ufw-user-forward -s 10.0.0.0/24 -i lan -j ACCEPT\n"])
def test_podman_needs_a_route_rule_under_ufw(rule):
    host = Host([WAN, LAN], LAN, Ufw.read(f"{UFW}-P FORWARD DROP\n{rule}"), needs_forwarding=True)
    printed = {command for note in notes(host, CONFIG) for command in note.commands}
    assert ("ufw route allow in on lan from 10.0.0.0/24" in printed) is (not rule)


def test_the_containers_of_the_engines_need_rules_under_ufw():
    def advised(rules):
        host = Host([WAN, LAN], LAN, Ufw.read(UFW + rules), engine_bridges=["docker0", "podman0"])
        return {command for note in notes(host, CONFIG) for command in note.commands} - {
            CLUSTER,
            BRIDGE,
            *WEB,
        }

    of_podman = {"ufw allow in on podman0", "ufw route allow in on podman0"}
    assert advised("") == {"ufw allow in on docker0", *of_podman}
    assert advised("-A ufw-user-input -i docker0 -j ACCEPT\n") == of_podman


@pytest.mark.parametrize(
    ("cpuinfo", "total_mhz", "has_note"),
    [("BogoMIPS : 50.00", 0, True), ("BogoMIPS : 50.00", 6000, False), ("cpu MHz : 2400", 0, False)],
)
def test_a_machine_whose_frequency_is_assumed_is_told_how_to_set_it(
    tmp_path, monkeypatch, cpuinfo, total_mhz, has_note
):
    (tmp_path / "cpuinfo").write_text(f"processor : 0\n{cpuinfo}\n")
    monkeypatch.setattr(examine, "ProbeContext", partial(examine.ProbeContext, proc=tmp_path, sys=tmp_path))
    config = AgentConfig(client=ClientSettings(enabled=True, cpu_total_compute=total_mhz))
    advice = [note.advice for note in examine.examine(config, "127.0.0.1")]
    assert any("cpu_total_compute" in text for text in advice) is has_note


@pytest.mark.parametrize(
    ("rule", "is_advised"),
    [("-p tcp -m tcp --dport 4651", True), ("-p udp -m udp --dport 4651", False), ("-s 10.0.0.0/24", False)],
)
def test_ufw_must_admit_the_udp_port_of_the_private_network(rule, is_advised):
    firewall = Ufw.read(f"{UFW}-A ufw-user-input {rule} -j ACCEPT\n")
    advised = {
        line for note in notes(Host([LAN], LAN, firewall, tunnel_port=4651), CONFIG) for line in note.commands
    }
    assert ("ufw allow 4651/udp" in advised) == is_advised
    assert "ufw allow 4651/udp" not in commands(firewall)


@pytest.mark.parametrize(("port", "is_advised"), [(4651, True), (80, True), (443, False)])
def test_firewalld_must_admit_the_udp_port_of_the_private_network(port, is_advised):
    host = Host(
        [WAN],
        WAN,
        Firewalld.read(ZONES.replace("10.0.0.0/24", ""), "public", ["wan", "encamp"]),
        tunnel_port=port,
    )
    advised = {line for note in notes(host, CONFIG) for line in note.commands}
    assert (f"firewall-cmd --zone=external --add-port={port}/udp" in advised) == is_advised


@pytest.mark.parametrize(("trusted", "is_advised"), [("", True), ("vethx-encamp", False)])
def test_firewalld_must_admit_the_link_of_a_node_behind_nat(trusted, is_advised):
    zones = ZONES.replace("ACCEPT\n  interfaces:", f"ACCEPT\n  interfaces: {trusted}")
    firewall = Firewalld.read(zones, "public", ["lan", "encamp", "vethx-encamp"])
    host = Host([LAN], LAN, firewall, tunnel_port=4651, tunnel_link="vethx-encamp")
    advised = {line for note in notes(host, CONFIG) for line in note.commands}
    assert ("firewall-cmd --zone=trusted --change-interface=vethx-encamp" in advised) == is_advised
