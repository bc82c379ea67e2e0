"""Converts how a service is reached: its names, its ports, and its labels for Traefik. Pure."""

from __future__ import annotations

import re
from typing import Any

from daemon.compose import forms
from daemon.compose.service import Service
from daemon.compose.writer import Writer
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import DiagnosticError
from daemon.jobspec.rules.group import ALIAS
from daemon.jobspec.source import Range

_TRAEFIK_PORT = re.compile(r"traefik\.\w+\.services\.[^.]+\.loadbalancer\.server\.port", re.IGNORECASE)
_TRAEFIK_SERVICE = re.compile(r"traefik\.\w+\.routers\.[^.]+\.service=([^@]+)", re.IGNORECASE)


class Network:
    """The `network` block of one service, and the attributes of its `service` block."""

    def __init__(self, service: Service, *, count: int, spread: bool) -> None:
        self._service = service
        self._count, self._spread = count, spread
        self.mode = service.get("network_mode", "bridge")
        #: label -> attributes and place.
        self._ports: dict[str, tuple[dict[str, Any], Range]] = {}
        if self.mode == "default":
            self.mode = "bridge"
        elif self.mode not in ("bridge", "host", "none"):
            service.error(
                "network_mode",
                f'the network_mode "{self.mode}" is not supported',
                "convert the file without it, and move the task into the other group",
            )
        for entry in service.listed("ports") if self.mode == "bridge" else ():
            self._guarded(entry, entry.plain())
        if spread and self.mode == "bridge":
            # other nodes reach the service at the node's address, so each port must keep its number there
            inner = [(each, str(each.plain().get("target"))) for each in service.listed("ports")]
            for entry, span in (
                *inner,
                *((each, each.data.partition("/")[0]) for each in service.listed("expose")),
            ):
                before = len(self._ports)
                for port in forms.numbers(entry, span):
                    self._guarded(entry, {"target": port, "published": str(port)})
                if len(self._ports) > before:
                    service.warn(entry, f"with spread, other machines can reach the port {span} of the node")
        labels = service.get("labels", {}) | service.get("deploy.labels", {})
        wanted = [value for key, value in labels.items() if _TRAEFIK_PORT.fullmatch(key)]
        #: Traefik takes the port of the service, so the label with the container's port must go.
        self.tags = [
            f"{key}={value or ''}"
            for key, value in labels.items()
            if key.startswith("traefik.")
            and not _TRAEFIK_PORT.fullmatch(key)
            and key != "traefik.docker.network"
        ]
        if len(set(wanted)) > 1:
            service.error(
                "labels",
                "Traefik gets only one port of a service",
                "convert the file, and add a service block for each port",
            )
        exposed = [each.data.partition("/")[0] for each in service.listed("expose") if self.tags]
        self.port = self._label_of(
            next((each for each in (*wanted, *exposed) if each and each.isdecimal()), "")
        )
        if self.tags and "traefik.enable=false" not in self.tags:
            self._check_traefik()

    def _check_traefik(self) -> None:
        service = self._service
        if self.port is None:
            service.warn("labels", "Traefik gets no port of this service", "list the port in `expose`")
        for tag in self.tags:
            found = _TRAEFIK_SERVICE.fullmatch(tag)
            if (
                found
                and found[1] != service.name
                and not any(f".services.{found[1]}." in each for each in self.tags)
            ):
                message = f'Traefik gets no service "{found[1]}" from these labels'
                service.warn(
                    "labels",
                    message,
                    "remove the router's `service` label, unless it means another container",
                )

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
        if static and self._count > 1 and not self._spread:
            forms.refuse(
                entry,
                f"{self._count} replicas on one node cannot all have the port {static}",
                f'write only "{target}", or set `x-encamp: {{spread: true}}`',
            )
        is_loopback = address.startswith("127.") or address == "::1"
        if address not in ("", "0.0.0.0", "::") and not is_loopback:
            forms.refuse(
                entry,
                f"a port cannot be published at {address} only",
                "convert the file, and give the port a host_network",
            )
        # a port is mapped for both TCP and UDP
        label = f"p{target}" if static in (0, target) else f"p{static}_{target}"
        if label in self._ports and (self._ports[label][0]["static"] or 0) != static:
            label += "_too"
        if label in self._ports and bool(self._ports[label][0]["loopback"]) != is_loopback:
            self._service.warn(entry, "this port gets the address of the earlier entry, for both TCP and UDP")
        self._ports.setdefault(
            label, ({"static": static or None, "to": target, "loopback": is_loopback or None}, entry.range)
        )

    def _label_of(self, target: str) -> str | None:
        """The port of the service: the one that leads to this port of the container, or else the first."""
        if not target or self.mode != "bridge":
            return target or next(iter(self._ports), None)
        for label, (port, _) in self._ports.items():
            if port["to"] == int(target[:6]) and not port["loopback"]:
                return label
        self._ports["traefik"] = {"to": int(target[:6])}, self._service.at("labels")
        self._service.warn(
            "labels",
            f"the port {target} is published at a dynamic port, where other machines reach it without passing Traefik",
            "if Traefik authenticates its users, keep other machines away from the node's dynamic ports",
        )
        return "traefik"

    def write(self, out: Writer, links: list[str], *, has_names: bool) -> None:
        """`links`: the names that other services give to this one."""
        service = self._service
        hostname = ".".join(
            filter(None, (service.get("hostname"), service.get("hostname") and service.get("domainname")))
        )
        names = [service.name, service.get("container_name"), service.get("hostname"), *links]
        for label, attachment in service.get("networks", {}).items():
            names += (attachment or {}).get("aliases", [])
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
            out.set(mode=self.mode)
            if self.mode == "bridge":
                aliases = dict.fromkeys(each.lower() for each in names if each and ALIAS.fullmatch(each))
                out.set(aliases=list(aliases) if has_names else None)
                out.set(service.at("hostname"), hostname=hostname.replace("_", "-") or None)
            for label, (values, place) in self._ports.items():
                with out.block("port", label, place):
                    out.set(**values)
            dns = {
                "servers": service.get("dns"),
                "searches": service.get("dns_search"),
                "options": service.get("dns_opt"),
            }
            out.mapping("dns", {key: each for key, each in dns.items() if each}, service.at("dns"))
        if self.mode == "bridge" and dns["servers"]:
            service.warn("dns", "these name servers do not know the names of the other services")
        if self.mode != "bridge" and len(service.project.section("services")) > 1:
            service.warn("network_mode", "this service and the others cannot reach each other by name")
