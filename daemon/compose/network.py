"""Converts how a service is reached: its names, its networks and its ports. Pure."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from daemon.compose import forms
from daemon.compose.service import Service
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import DiagnosticError
from daemon.jobspec.rules.group import ALIAS
from daemon.jobspec.source import Range
from daemon.jobspec.writer import Writer
from daemon.model.networking.mapped_ports import mapped_ports
from daemon.model.resources import PRIVATE_MODE


class Network:
    """The `network` block of one service."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self.mode = service.get("network_mode", "bridge")
        #: label -> attributes and place.
        self._ports: dict[str, tuple[dict[str, Any], Range]] = {}
        if self.mode == "default":
            self.mode = "bridge"
        elif self.mode not in ("bridge", "host", "none"):
            service.error(
                "network_mode",
                f'the network_mode "{self.mode}" is not supported',
                "use bridge, host, none or service:NAME",
            )
        self._segments = _segments(service) if self.mode == "bridge" else {}
        for entry in service.listed("ports") if self.mode == "bridge" else ():
            if all(each["internal"] for each in self._segments.values()):
                service.warn(
                    entry,
                    "as in Compose, the port is not published: all networks of the service are internal",
                )
            else:
                self._guarded(entry, entry.plain())

    @property
    def first_port(self) -> str | None:
        """The label of the first port."""
        return next(iter(self._ports), None)

    def _guarded(self, entry: Value, port: dict[str, Any]) -> None:
        try:
            self._add(entry, port)
        except DiagnosticError as failure:
            self._service.found += failure.diagnostics

    def _add(self, entry: Value, port: dict[str, Any]) -> None:
        target, address = (
            port.get("target") or forms.refuse(entry, "a port needs a target"),
            port.get("host_ip", ""),
        )
        published = forms.numbers(entry, port.get("published") or "0")
        if len(published) > 1:
            self._service.warn(entry, "the port gets a dynamic number, which may be outside of this range")
        static = published[0] if len(published) == 1 else 0
        count = self._service.replicas
        if static and count > 1 and not self._service.project.is_spread:
            forms.refuse(
                entry,
                f"{count} replicas on one node cannot all have the port {static}",
                f'write only "{target}", or set `x-encamp: {{spread: true}}`',
            )
        is_loopback = address.startswith("127.") or address == "::1"
        is_specific = address not in ("", "0.0.0.0", "::") and not is_loopback
        protocol = port.get("protocol", "tcp").lower()
        if protocol not in ("tcp", "udp"):
            forms.refuse(entry, f"a port cannot be published for {protocol}", "use tcp or udp")
        if ":" in address and not is_specific:
            self._service.warn(
                entry, f"the port is published at {'127.0.0.1' if is_loopback else 'IPv4 addresses, too'}"
            )
        new = {"static": static or None, "to": target, "loopback": is_loopback or None, "protocol": protocol}
        label = f"p{target}" if static in (0, target) else f"p{static}_{target}"
        cluster = self._service.cluster
        # elsewhere it would change nothing, but replace the containers
        is_mark_needed = cluster.has_private_ports or cluster.guards_ports
        new["all_addresses"] = (is_mark_needed and address in ("0.0.0.0", "::")) or None
        if not address:
            new["private"] = self._is_private(entry, label, port) or None
        new["address"] = address if is_specific else None
        while label in self._ports and _differs(self._ports[label][0], new):
            label += "_too"
        known, _ = self._ports.setdefault(label, (new, entry.range))
        if known["protocol"] != protocol:
            known["protocol"] = None
        if known["loopback"] != new["loopback"] or (new["all_addresses"] and not known["all_addresses"]):
            self._service.warn(entry, "this port gets the address of the earlier entry, for both TCP and UDP")

    def _is_private(self, entry: Value, label: str, port: dict[str, Any]) -> bool:
        """Whether the file says so of a port without an address. It must, if that would be open, or is."""
        service = self._service
        if (setting := service.project.section("x-encamp").get("ports")) is not None:
            if setting.data != "private":
                forms.refuse(
                    setting, 'expected "private"', "to open a port to everybody, begin it with 0.0.0.0:"
                )
            return True
        running = service.cluster.running_job
        group = running.group(service.group) if running is not None else None
        is_open = group is not None and any(
            each.public and each.label == label for each in mapped_ports(group)
        )
        if is_open or service.cluster.opens_ports:
            written = f"{port.get('published') or ''}:{port['target']}"
            service.error(
                entry,
                f"this port {'is' if is_open else 'would be'} open to everybody, whatever the machine's firewall says",
                f'write "0.0.0.0:{written}" if it should be. Otherwise add `x-encamp: {{ports: private}}` at the top '
                "level: ports without an address then respond only to the cluster's nodes and to private networks",
            )
        return False

    @property
    def has_static_ports(self) -> bool:
        return any(port.get("static") for port, _ in self._ports.values())

    def label_of(self, target: str, protocol: str) -> str | None:
        """The port at which other nodes reach this one of the container."""
        if not target.isdecimal():
            return None
        number = int(target[:6])
        for label, (port, _) in self._ports.items():
            if port["to"] == number and not port.get("loopback") and port["protocol"] in (protocol, None):
                return label
        return None

    @staticmethod
    def share_numbers(networks: Iterable[Network]) -> None:
        """Let ports with different protocols or addresses have one number; the scheduler counts only numbers."""
        by_number = defaultdict(list)
        for network in networks:
            for port, _ in network._ports.values():
                by_number[port.get("static")].append(port)
        for number, ports in by_number.items():
            addresses = {each.get("address") or each.get("loopback") for each in ports} - {None}
            are_apart = len(addresses) == len(ports) > 1
            if number and (are_apart or sorted(str(each["protocol"]) for each in ports) == ["tcp", "udp"]):
                for each in ports:
                    each["ignore_collision"] = True

    def write(self, out: Writer, links: list[str]) -> None:
        """`links`: the names that other services give to this one."""
        service = self._service
        hostname = ".".join(
            filter(None, (service.get("hostname"), service.get("hostname") and service.get("domainname")))
        )
        names = [service.name, service.get("container_name"), service.get("hostname"), *links]
        if self._segments and service.replicas == 1 and not service.get("container_name"):
            names.append(f"{service.project.name}-{service.name}-1")
        for label, attachment in service.get("networks", {}).items():
            if (attachment or {}).keys() & {"ipv4_address", "ipv6_address", "mac_address", "link_local_ips"}:
                service.error(
                    f"networks.{label}", "an allocation cannot have a fixed address", "use its name"
                )
            if label != "default" and label not in service.project.section("networks"):
                service.error(
                    f"networks.{label}",
                    f'the project has no network "{label}"',
                    "add it to `networks:` at the top level",
                )
        with out.block("network", place=service.at("network_mode")):
            is_private = self.mode == "bridge" and service.project.is_spread
            out.set(mode=PRIVATE_MODE if is_private else self.mode)
            if self.mode == "bridge":
                out.set(aliases=_aliases(names))
                out.set(service.at("hostname"), hostname=hostname.replace("_", "-") or None)
            for name, values in self._segments.items():
                with out.block("segment", name, service.at("networks")):
                    out.set(**values)
            for label, (values, place) in self._ports.items():
                with out.block("port", label, place):
                    out.set(**values)
            dns = {
                "servers": service.get("dns"),
                "searches": service.get("dns_search"),
                "options": service.get("dns_opt"),
            }
            out.mapping("dns", {key: each for key, each in dns.items() if each}, service.at("dns"))


def _differs(known: dict[str, Any], new: dict[str, Any]) -> bool:
    """Whether they must be two ports. One protocol must not make the other public."""
    is_other_protocol = known["protocol"] not in (None, new["protocol"])
    if is_other_protocol and known.get("all_addresses") != new["all_addresses"]:
        return True
    return any(known.get(key) != new[key] for key in ("static", "address", "loopback"))


def _aliases(names: Iterable[str | None]) -> list[str]:
    return list(dict.fromkeys(each.lower() for each in names if each and ALIAS.fullmatch(each)))


def _segments(service: Service) -> dict[str, dict[str, Any]]:
    """The attributes of a `segment` for each network, by the name that Compose gives that network."""
    project, found = service.project, {}
    networks = project.section("networks")
    for label, attachment in (service.get("networks") or {"default": None}).items():
        declared = networks[label].plain() if label in networks else {}
        external = declared.get("external")
        name = declared.get("name") or (isinstance(external, dict) and external.get("name"))
        name = str(name or (label if external else f"{project.name}_{label}"))
        found[name] = {
            "aliases": _aliases([*(attachment or {}).get("aliases", []), f"{service.name}.{name}"]) or None,
            "internal": declared.get("internal") or None,
        }
    return found
