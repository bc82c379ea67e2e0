"""What ufw and firewalld admit, and the commands that admit what a cluster needs. Pure.

Theory: only rules that accept are read, and a condition that is not understood counts as met. So advice may be missing
for an unusual firewall, but never stays after the operator has opened the ports in some other way.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import NamedTuple

#: the services of firewalld that matter here.
_SERVICES = {"http": "80", "https": "443"}


class Traffic(NamedTuple):
    """Incoming connections. `sources`: a range that has some of the clients; "": they may be anywhere."""

    interface: str
    port: int
    sources: str = ""
    is_from_everybody: bool = False
    protocol: str = "tcp"


class Rule(NamedTuple):
    """Accepts connections. An empty field matches all."""

    interface: str = ""
    sources: str = ""
    #: such as `80,443,20000-32000`.
    ports: str = ""
    protocol: str = ""

    def admits(self, traffic: Traffic) -> bool:
        if self.interface not in ("", traffic.interface) or self.protocol not in ("", traffic.protocol):
            return False
        return self._admits_sources(traffic) and (not self.ports or _has_port(self.ports, traffic.port))

    def _admits_sources(self, traffic: Traffic) -> bool:
        try:
            admitted = ip_network(self.sources, strict=False)
        except ValueError:
            return True
        if traffic.is_from_everybody:
            # a rule that names the port is a choice, such as that of a CDN's addresses
            return admitted.prefixlen == 0 or bool(self.ports)
        return not traffic.sources or admitted.overlaps(ip_network(traffic.sources))


def _has_port(ports: str, port: int) -> bool:
    ranges = re.findall(r"(\d{1,5})(?:[-:](\d{1,5}))?", ports)
    return any(int(first) <= port <= int(last or first) for first, last in ranges)


@dataclass
class Ufw:
    """An active ufw that denies by default."""

    rules: Sequence[Rule]
    #: whether it lets other machines reach forwarded ports, by its policy or by any rule.
    forwards: bool = False
    name = "ufw"

    @classmethod
    def read(cls, listed: str) -> Ufw | None:
        """`listed`: the output of `iptables -S` and `ip6tables -S`."""
        if "-P INPUT DROP" not in listed or not re.search(
            r"-A ufw6?-before-input -j ufw6?-user-input", listed
        ):
            return None
        rules = []
        for line in re.findall(
            r"(?m)^-A ufw6?-user-input (.*)-j (?:ACCEPT|ufw6?-user-limit-accept)$", listed
        ):
            options = dict(re.findall(r"(?:^| )(-i|-s|-p|--dport)s? (\S+)", line))
            rules.append(Rule(*(options.get(name, "") for name in ("-i", "-s", "--dport", "-p"))))
        has_route_rule = re.search(r"(?m)^-A ufw-user-forward .*-j ACCEPT$", listed) is not None
        return cls(rules, forwards=has_route_rule or "-P FORWARD DROP" not in listed)

    def open_sources(self, interface: str, sources: str) -> list[str]:
        return [f"ufw allow in on {interface} from {sources}"]

    def open_interface(self, interface: str) -> list[str]:
        return [f"ufw allow in on {interface}"]

    def open_engine_bridge(self, interface: str) -> list[str]:
        """Docker lets its containers out by itself, but Podman's rules for that are in a table of their own."""
        outgoing = [f"ufw route allow in on {interface}"] if interface.startswith("podman") else []
        return [*self.open_interface(interface), *outgoing]

    def open_ports(self, interface: str, ports: Sequence[int], protocol: str = "tcp") -> list[str]:
        return [f"ufw allow {port}/{protocol}" for port in ports]


@dataclass
class Firewalld:
    """A running firewalld."""

    rules: list[Rule] = field(default_factory=list)
    #: by interface.
    zones: dict[str, str] = field(default_factory=dict)
    name = "firewalld"

    @classmethod
    def read(cls, listed: str, default_zone: str, interfaces: Sequence[str]) -> Firewalld:
        """`listed`: the output of `firewall-cmd --list-all-zones`."""
        texts = dict(re.findall(r"(?m)^(\S+).*\n((?:[ \t].*\n)*)", listed + "\n"))
        settings = {zone: dict(re.findall(r"(?m)^  ([\w-]+):(.*)", text)) for zone, text in texts.items()}
        found = cls(zones=dict.fromkeys(interfaces, default_zone))
        for zone, own in settings.items():
            found.zones.update(dict.fromkeys(own.get("interfaces", "").split(), zone))
        for zone, own in settings.items():
            for rule in _zone_rules(own, texts[zone]):
                found.rules += [
                    rule._replace(interface=name) for name, its in found.zones.items() if its == zone
                ]
                found.rules += [rule._replace(sources=sources) for sources in own.get("sources", "").split()]
        return found

    def open_sources(self, interface: str, sources: str) -> list[str]:
        return _now_and_for_good(f"--zone=trusted --change-source={sources}")

    def open_interface(self, interface: str) -> list[str]:
        return _now_and_for_good(f"--zone=trusted --change-interface={interface}")

    def open_ports(self, interface: str, ports: Sequence[int], protocol: str = "tcp") -> list[str]:
        options = " ".join(f"--add-port={port}/{protocol}" for port in ports)
        return _now_and_for_good(f"--zone={self.zones[interface]} {options}")


def _zone_rules(settings: Mapping[str, str], text: str) -> Iterator[Rule]:
    if settings.get("target", "").strip() == "ACCEPT":
        yield Rule()
    for entry in settings.get("ports", "").split():
        ports, _, protocol = entry.partition("/")
        yield Rule(ports=ports, protocol=protocol)
    for name in settings.get("services", "").split():
        if name in _SERVICES:
            yield Rule(ports=_SERVICES[name], protocol="tcp")
    for rich_rule in re.findall(r"(?m)^\s+rule (.*) accept", text):
        values = dict(re.findall(r'(source address|service name|port|protocol)="([^"]*)"', rich_rule))
        service = values.get("service name", "")
        if not service or service in _SERVICES:
            yield Rule(
                sources=values.get("source address", ""),
                ports=_SERVICES.get(service, values.get("port", "")),
                protocol=values.get("protocol", ""),
            )


def _now_and_for_good(options: str) -> list[str]:
    """`--reload` would drop the operator's other temporary rules."""
    return [f"firewall-cmd {options}", f"firewall-cmd --permanent {options}"]
