"""Makes the kernel's network what a `RouterPlan` says. Blocking; one thread at a time.

Theory: every step can be repeated, so the same code builds, changes and repairs. Allocations, the tunnel and the
uplink fail separately: without the tunnel, the allocations of one node still reach each other.
"""

import json
import logging
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from daemon.node.network import kernel, links, programs
from daemon.node.network.firewall import with_rules, without_rules
from daemon.node.network.plan import PRIVATE_INSIDE, Bridge, conflict, quiet, routes_ipv4
from daemon.node.network.private import layout
from daemon.node.network.private.layout import TO_NODE, Names, Place
from daemon.node.network.private.peers import TunnelPeer
from daemon.node.network.private.tunnel import KeyPair, Tunnel
from daemon.node.network.programs import NAMESPACES, NetworkProblem, has_link

log = logging.getLogger("encamp.node")

#: a tunnel that cannot be read so often in a row hangs, and is made again.
_UNREADABLE_MAX = 2


class Link(NamedTuple):
    """Between the router and an allocation."""

    address: str
    #: the name of the allocation's namespace; "": it is not known yet, and a link that exists stays as it is.
    namespace: str = ""
    #: for that namespace; "": none.
    rules: str = ""


class TunnelPlan(NamedTuple):
    #: None: it cannot be read or made.
    key: KeyPair | None
    peers: Mapping[str, TunnelPeer]
    #: by slot.
    mtus: Mapping[int, int]


class RouterPlan(NamedTuple):
    place: Place
    rules: str
    #: those that the rules have.
    redirects: Mapping[str, str]
    #: by allocation id.
    links: Mapping[str, Link]
    tunnel: TunnelPlan
    #: the addresses of the primaries of databases, by namespace, job and group.
    primaries: Mapping[tuple[str, str, str], str] = MappingProxyType({})


def overlap(subnet: str, names: Names, bridge: Bridge) -> str:
    """Why the node cannot route this range to its router; "": it can."""
    wanted = Bridge(name=names.uplink, subnet=subnet)
    other = conflict(wanted, kernel.read_routes())
    if not other and wanted.network.overlaps(bridge.network):
        other = f"its bridge_network_subnet {bridge.subnet}"
    return f"the subnet {subnet} overlaps {other}; give the network another -subnet" if other else ""


class Router:
    """The router of one agent."""

    def __init__(self, names: Names, bridge: Bridge) -> None:
        self.names = names
        self.tunnel = Tunnel(names)
        self.path = NAMESPACES / names.namespace
        self._bridge = bridge
        #: what has failed: the router as a whole under "", and otherwise by part or by allocation id.
        self.problems: dict[str, str] = {}
        self._applied: RouterPlan | None = None
        #: the links whose allocation's end this agent has set up.
        self._connected: dict[str, Link] = {}
        self._unreadable = 0
        #: the last one that each database has had.
        self._primaries: dict[tuple[str, str, str], str] = {}

    def is_current(self, plan: RouterPlan) -> bool:
        return plan == self._applied

    def apply(self, plan: RouterPlan, *, repairs: bool) -> None:
        """Apply what has changed since the last call. `repairs`: and all the rest."""
        before, self._applied = self._applied, plan
        if before is not None and before.place != plan.place:
            self._attempt("", self.remove)
            self._applied, before = plan, None
        former_redirects = before.redirects if before is not None else plan.redirects
        if repairs or "" in self.problems:
            before = None
        self._attempt("", lambda: self._apply(plan, before))
        self._forget_flows({address for address, _ in plan.redirects.items() ^ former_redirects.items()})
        for database, address in plan.primaries.items():
            former = self._primaries.get(database, address)
            self._primaries[database] = address
            if former != address:
                self._disconnect(former, plan.links.values())

    def _disconnect(self, address: str, links: Iterable[Link]) -> None:
        """A client that awaits the response of a machine that has died would wait for hours."""
        for namespace in filter(None, (link.namespace for link in links if link.address != address)):
            try:
                programs.run(*programs.entering(namespace), "ss", "--kill", "--tcp", "dst", address)
            except NetworkProblem as problem:
                log.warning("connections to the former primary %s stay open: %s", address, problem)

    def _forget_flows(self, addresses: set[str]) -> None:
        """The kernel remembers where a flow of UDP leads, for as long as its client sends."""
        inside = programs.entering(self.names.namespace)
        for address in sorted(addresses) if programs.is_installed("conntrack") else ():
            # it fails where there is no such flow
            with suppress(NetworkProblem):
                programs.run(*inside, "conntrack", "--delete", "--proto", "udp", "--orig-dst", address)

    def _attempt(self, part: str, step: Callable[[], None]) -> None:
        try:
            step()
        except (NetworkProblem, OSError) as error:
            if str(error) != self.problems.get(part):
                log.warning("private network: %s", error)
            self.problems = self.problems | {part: str(error)}
        else:
            self.problems = {other: problem for other, problem in self.problems.items() if other != part}

    def _apply(self, plan: RouterPlan, before: RouterPlan | None) -> None:
        if before is None:
            self._make_namespace(plan.place)
            self._forget_damaged(plan.place)
        has_new_links = before is None or plan.links != before.links
        devices = self._devices()
        # in this order, no rule for an earlier owner of an address leads to the next one
        if has_new_links:
            devices -= self._unplug_others(plan, devices)
        if before is None or plan.rules != before.rules:
            programs.nft(plan.rules, namespace=self.names.namespace)
        if has_new_links:
            self._plug(plan, devices)
        if before is None:
            self._attempt("uplink", lambda: self._keep_uplink(plan.place, devices))
        if before is None or plan.tunnel != before.tunnel:
            self._attempt("tunnel", lambda: self._keep_tunnel(plan.place, plan.tunnel, devices))

    def _ip(self, lines: list[str]) -> None:
        programs.ip(lines, namespace=self.names.namespace)

    def _devices(self) -> set[str]:
        return kernel.in_namespaces([(self.path, kernel.interface_names)])[0]

    def _make_namespace(self, place: Place) -> None:
        if not links.is_namespace(self.path):
            self.path.unlink(missing_ok=True)
            programs.ip([f"netns add {self.names.namespace}"])
        listed = programs.run(*programs.entering(self.names.namespace), "ip", "-json", "rule", "show")
        present = {rule.get("priority") for rule in json.loads(listed or "[]")}
        missing = {
            priority: rule for priority, rule in layout.ROUTING_POLICY.items() if priority not in present
        }
        self._ip(
            [
                *(f"rule add pref {priority} {rule}" for priority, rule in missing.items()),
                *layout.router_basics(place),
            ]
        )
        # only now, so that it never forwards without that policy
        kernel.in_namespaces([(self.path, _set_sysctls)])

    # allocations

    def _forget_damaged(self, place: Place) -> None:
        """An allocation that lacks a route is connected again. It loses all with its address or its carrier."""
        wanted = {(subnet, PRIVATE_INSIDE) for subnet in layout.alloc_ranges(place)}
        for alloc_id, link in list(self._connected.items()):
            # the allocation may be ending
            with suppress(OSError):
                [routes] = kernel.in_namespaces([(NAMESPACES / link.namespace, kernel.read_routes)])
                present = {(str(destination), device) for device, destination in routes_ipv4(routes)}
                if not wanted <= present:
                    del self._connected[alloc_id]

    def _unplug_others(self, plan: RouterPlan, devices: set[str]) -> set[str]:
        """Returns the interfaces that it has removed."""
        wanted = set(map(layout.link_name, plan.links))
        unwanted = {name for name in devices - wanted if layout.is_alloc_link(name)}
        for name in sorted(unwanted):
            # the kernel removes it with its allocation's namespace, which may be just now
            with suppress(NetworkProblem):
                self._ip([f"link delete dev {name}"])
        for alloc_id in self._connected.keys() - plan.links.keys():
            del self._connected[alloc_id]
        kept = {"", "uplink", "tunnel", *plan.links}
        self.problems = {part: problem for part, problem in self.problems.items() if part in kept}
        return unwanted

    def _plug(self, plan: RouterPlan, devices: set[str]) -> None:
        lines = []
        for alloc_id, link in plan.links.items():
            name = layout.link_name(alloc_id)
            if name in devices and (not link.namespace or self._connected.get(alloc_id) == link):
                lines += layout.router_end(plan.place, name, link.address)
            elif link.namespace:
                self._attempt(
                    alloc_id, partial(self._connect, plan.place, alloc_id, link, is_new=name not in devices)
                )
        self._ip(lines)

    def _connect(self, place: Place, alloc_id: str, link: Link, *, is_new: bool) -> None:
        if link.rules:
            programs.nft(link.rules, namespace=link.namespace)
        made = [layout.new_link(alloc_id, link.namespace)] if is_new else []
        self._ip([*made, *layout.router_end(place, layout.link_name(alloc_id), link.address)])
        programs.ip(
            [*_quiet(PRIVATE_INSIDE), *layout.alloc_end(place, link.address)], namespace=link.namespace
        )
        self._connected[alloc_id] = link

    # the node

    def _keep_uplink(self, place: Place, devices: set[str]) -> None:
        uplink = self.names.uplink
        if TO_NODE not in devices:
            if problem := overlap(place.settings.subnet, self.names, self._bridge):
                raise NetworkProblem(problem)
            # the kernel takes its time to remove the link of a deleted namespace
            stale = [f"link delete dev {uplink}"] if has_link(uplink) else []
            programs.ip([*stale, layout.new_uplink(self.names), *_quiet(uplink)])
        self._ip(layout.router_to_node(place))
        # other programs watch the node's addresses and routes, so they are not written without need
        if (place.settings.subnet, uplink) not in kernel.observe().routes:
            programs.ip(layout.node_end(place, self.names))
        programs.change_iptables("ip", lambda listed: with_rules(self._firewall_rules, listed))

    @property
    def _firewall_rules(self) -> tuple[tuple[str, str]]:
        """For routes to tasks in the node's own network. The router lets nothing else through."""
        return (("INPUT", f"-i {self.names.uplink} -j ACCEPT"),)

    def _keep_tunnel(self, place: Place, plan: TunnelPlan, devices: set[str]) -> None:
        if plan.key is None:
            return
        port = place.settings.port
        if self._unreadable >= _UNREADABLE_MAX and self.names.tunnel in devices:
            log.warning("private network: the tunnel does not respond, and is made again")
            self._ip([f"link delete dev {self.names.tunnel}"])
            devices = devices - {self.names.tunnel}
        if self.names.tunnel not in devices:
            self._unreadable = 0
            self.tunnel.create(port)
        self._unreadable += 1
        device = self.tunnel.read()
        self._unreadable = 0
        self.tunnel.configure(device, plan.key, port, plan.peers)
        self._ip(layout.tunnel_routes(place.settings, self.names, plan.mtus))

    def remove(self) -> None:
        """Remove whatever exists of it. Raises: NetworkProblem, OSError."""
        self._applied, self._connected, self.problems = None, {}, {}
        if links.is_namespace(self.path):
            # one by one, so that the port and the names are free at once
            ours = {
                name
                for name in self._devices()
                if layout.is_alloc_link(name) or name in (TO_NODE, self.names.tunnel)
            }
            self._ip([f"link delete dev {name}" for name in sorted(ours)])
            programs.ip([f"netns delete {self.names.namespace}"])
        self.tunnel.remove_leftovers()
        programs.change_iptables("ip", lambda listed: without_rules(self._firewall_rules, listed))


def _set_sysctls() -> None:
    for name, value in layout.ROUTER_SYSCTLS.items():
        file = Path("/proc/sys/net/ipv4", name)
        if file.read_text().strip() != value:
            file.write_text(value)


def _quiet(device: str) -> list[str]:
    return [quiet(device)] if Path("/proc/sys/net/ipv6").exists() else []
