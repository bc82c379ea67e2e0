"""The networks of this node's allocations: makes them, keeps them as they should be, and removes them.

Theory: a lease is on disk before anything is made for it, and is removed last. So whatever a crash, a reboot or another
program leaves half-made, `attach` completes it and `detach` removes it. In between, `repair` compares the kernel's
network with the leases, restores what is missing, and reports what it cannot restore. The bridge and the rules exist as
long as there is a lease. An abstract socket, which is gone as soon as its process is, tells a second agent on the same
machine that the bridge is in use. All methods but the coroutines block, and may be called from several threads.
"""

import asyncio
import logging
import shutil
import socket
import threading
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import aclosing, suppress
from pathlib import Path

import msgspec

from daemon.model.networking.addresses import is_loopback
from daemon.model.node import BRIDGE_BLOCKED, CUT_OFF, CUT_OFF_CAUSE, Node, NodeNetwork
from daemon.model.resources import AllocatedPort, DNSConfig
from daemon.node.network import kernel, links, networkd, programs, rule_events
from daemon.node.network.blockage import dns_blocker, why_blocked
from daemon.node.network.drift import Drift, Recurrences, wanted_sysctls
from daemon.node.network.firewall import forwarding, no_forwarding
from daemon.node.network.plan import (
    LOCALHOST,
    MARK_MAX,
    Bridge,
    Lease,
    Membership,
    TaskSettings,
    bridge_links,
    bridge_settings,
    conflict,
    conflict_ipv6,
    free_address,
    mappings,
    mark_of,
    namespace_name,
    plug,
)
from daemon.node.network.plan import Mapping as PortMapping
from daemon.node.network.programs import NetworkProblem, has_link
from daemon.node.network.repair import repair_links
from daemon.node.network.rules import fewer_ports, more_ports, no_rules, ruleset
from daemon.node.network.seals import seal_rules
from daemon.node.network.segments import segment_rules, segment_tables, table_name
from plugins.older_agents import legacy_port_name
from plugins.private import private_directory, replace_private_file

log = logging.getLogger("encamp.node")

_LEASE = "lease.json"
_RELEASED = "released.json"
#: between two checks of what other programs may have removed.
_REPAIR_S = 10.0


class AllocNetwork(msgspec.Struct, frozen=True, kw_only=True):
    """The network of one allocation."""

    address: str
    #: path of the namespace.
    namespace: str
    #: for files about this network, such as /etc/hosts; only the agent may enter it.
    directory: str
    address_ipv6: str = ""
    #: where the node answers for the names of services; "": it does not.
    name_server: str = ""
    #: tasks can rely on it, so they get no other.
    is_only_name_server: bool = False
    warnings: tuple[str, ...] = ()
    #: the node's address on the bridge; "" for a network of CNI plugins.
    gateway: str = ""
    #: the IPv4 gateway that CNI plugins have named, which may be another machine.
    router: str = ""
    #: what CNI plugins have set for the resolver.
    dns: DNSConfig = DNSConfig()
    #: the node's ports that lead to it; () for a network of CNI plugins.
    mappings: tuple[PortMapping, ...] = ()
    #: only if `address` is that in the private network: its other one, from which it asks the name server.
    bridge_address: str = ""


class Networks:
    """Owned by the node's machine."""

    def __init__(
        self, bridge: Bridge, directory: Path, *, everywhere: bool = True, is_loopback_node: bool = False
    ) -> None:
        """`everywhere`: mapped ports answer at all addresses of the node, not only at their own."""
        self._is_loopback_node = is_loopback_node
        self.bridge = bridge
        #: why allocations cannot have networks of their own here; "": they can.
        self.problem = "the agent has not checked yet"
        #: the port at the bridge's address at which the agent answers DNS; 0: none. Set before the first `attach`.
        self.dns_port = 0
        #: why other machines cannot reach the mapped ports, as of the last repair.
        self.blockage = ""
        #: the allocations whose own network cannot be repaired, each with the reason.
        self.cut_off: dict[str, str] = {}
        self._recurrences = Recurrences()
        #: the allocations that this agent has attached, and the node's addresses of their ports.
        self._attached: dict[str, TaskSettings] = {}
        self._port_addresses: dict[str, set[str]] = {}
        #: why the bridge could not be made now, while no allocation has it. Docker may have taken its range.
        self._overlap = ""
        #: see `dns_blocker`; None: not known yet.
        self._dns_blocker: str | None = None
        self._directory = directory
        self._everywhere = everywhere
        self._leases: dict[str, Lease] = {}
        self._last = ""
        #: free address -> the name of its last owner, if that one's replacement shall get it.
        self._released: dict[str, str] = {}
        self._lock = threading.Lock()
        #: the allocations that the rules know.
        self._shown: set[str] = set()
        #: the rules as they should be listed; "": not known yet.
        self._rules = ""
        self._claim: socket.socket | None = None

    def open(self) -> None:
        """Read the leases of earlier agents, and find out what this machine can do. Raises: OSError."""
        for path in sorted(self._directory.glob(f"*/{_LEASE}")):
            try:
                lease = msgspec.json.decode(path.read_bytes(), type=Lease)
            except msgspec.MsgspecError:
                log.error("%s was damaged; its network is recreated", path)
                continue
            has_legacy_port = has_link(legacy_port_name(lease.alloc_id))
            self._leases[lease.alloc_id] = msgspec.structs.replace(lease, has_legacy_port=has_legacy_port)
            # other settings count as soon as the agent starts without such allocations
            self.bridge = lease.bridge
        # without this file, replacements get new addresses
        with suppress(FileNotFoundError, msgspec.MsgspecError):
            subnet, released = msgspec.json.decode(
                (self._directory / _RELEASED).read_bytes(), type=tuple[str, dict[str, str]]
            )
            self._released = released if subnet == self.bridge.subnet else {}
        self.problem = programs.why_unable(self.bridge) or self._taken()
        if self.problem:
            log.info("no networks of mode bridge on this node: %s", self.problem)

    def _taken(self) -> str:
        """Claim the bridge. Returns why that is not possible."""
        name = self.bridge.name
        advice = "give this agent another bridge_network_name and bridge_network_subnet"
        claim = socket.socket(socket.AF_UNIX)
        try:
            claim.bind(f"\0encamp/bridge/{name}")
        except OSError:
            claim.close()
            return f"another agent on this machine uses the bridge {name}; {advice}"
        self._claim = claim
        try:
            if has_link(name):
                owner = str(programs.links("dev", name)[0].get("ifalias", ""))
                is_ours = owner == mark_of(str(self._directory))
                # a name that was cut off says nothing about its directory
                is_gone = 0 < len(owner) < MARK_MAX and not Path(owner).exists()
                if not is_ours and not is_gone:
                    return f"the bridge {name} belongs to {owner or 'another program'}; {advice}"
                if not is_ours or not self._leases:
                    self._clear()
            # what runs already is left alone
            return "" if self._leases else self._conflict()
        except NetworkProblem as problem:
            return str(problem)

    def _conflict(self) -> str:
        bridge = self.bridge
        if other := conflict(bridge, kernel.read_routes()):
            return f"bridge_network_subnet {bridge.subnet} overlaps {other}; choose another range"
        if bridge.subnet_ipv6 and (other := conflict_ipv6(bridge, kernel.read_routes_ipv6())):
            return f"bridge_network_subnet_ipv6 {bridge.subnet_ipv6} overlaps {other}; choose another range"
        return ""

    def advertise(self, node: Node) -> Node:
        """The node's record, with its network for allocations, or the reason why there is none."""
        if problem := self.problem or self._overlap:
            attributes = {**node.attributes, "network.bridge.problem": problem}
            return msgspec.structs.replace(node, attributes=attributes)
        own = NodeNetwork(device=self.bridge.name, ip=self.bridge.gateway, mode="bridge")
        total = msgspec.structs.replace(node.node_resources, networks=(*node.node_resources.networks, own))
        attributes = {**node.attributes, "network.bridge": self.bridge.subnet}
        if self.blockage:
            attributes[BRIDGE_BLOCKED] = self.blockage
        if cut_off := self.cut_off:
            first = min(cut_off)
            attributes[CUT_OFF] = ",".join(sorted(cut_off))
            attributes[CUT_OFF_CAUSE] = f"allocation {first[:8]} is cut off: {cut_off[first]}"
        return msgspec.structs.replace(node, attributes=attributes, node_resources=total)

    # allocations

    def attach(
        self,
        wanted: Mapping[str, Collection[AllocatedPort]],
        members: Mapping[str, Membership] | None = None,
        settings: Mapping[str, TaskSettings] | None = None,
    ) -> list[AllocNetwork]:
        """Make what is missing of the networks of these allocations, with their ports.

        Raises: NetworkProblem, OSError.
        """
        if self.problem:
            raise NetworkProblem(self.problem)
        settings = {alloc_id: (settings or {}).get(alloc_id, TaskSettings()) for alloc_id in wanted}
        with self._lock:
            leases = [
                self._lease(each, ports, (members or {}).get(each, Membership()))
                for each, ports in wanted.items()
            ]
            # first, so that no member is ever connected without its rules
            self._isolate(leases)
            self._make_bridge()
            if self.dns_port and self._dns_blocker is None:
                self._dns_blocker = dns_blocker(self.bridge)
            is_dns_open = bool(self.dns_port) and not self._dns_blocker
            new = [each for each in leases if not (each.is_complete and links.is_connected(each))]
            self._mark(new, is_complete=False)
            links.connect(self.bridge, new, settings)
            self._seal(leases, self._leases.values())
            self._show()
            static = [port for each in new for port in wanted[each.alloc_id] if port.static]
            programs.forget_flows(self.bridge, [port.value for port in static if port.protocol != "tcp"])
            self._mark(leases, is_complete=True)
            self._attached |= settings
            for alloc_id, ports in wanted.items():
                self._port_addresses[alloc_id] = {port.host_ip for port in ports}
        return [
            AllocNetwork(
                address=lease.address,
                namespace=str(links.namespace_of(lease)),
                directory=str(self._directory / lease.alloc_id),
                address_ipv6=self.bridge.ipv6_of(lease.address),
                name_server=self.bridge.gateway if self.dns_port else "",
                is_only_name_server=is_dns_open,
                gateway=self.bridge.gateway,
                mappings=lease.mappings,
            )
            for lease in leases
        ]

    def _lease(self, alloc_id: str, ports: Collection[AllocatedPort], membership: Membership) -> Lease:
        if alloc_id in self._leases:
            # an older agent has not stored the name
            self._leases[alloc_id] = msgspec.structs.replace(self._leases[alloc_id], membership=membership)
            self._follow_addresses(self._leases[alloc_id], ports)
            return self._leases[alloc_id]
        taken = self._addresses_in_use()
        released = [at for at, name in self._released.items() if name == membership.name and at not in taken]
        namesakes = self._namesakes(membership)
        # so a name never has more addresses than it has had allocations at one time
        spare = {at: each for each in namesakes for at in each.inherited}
        kept = next(iter((*released, *spare)), "")
        address = (
            kept
            or free_address(self.bridge, taken | self._released.keys(), self._last)
            or free_address(self.bridge, taken, self._last)
        )
        if not address:
            raise NetworkProblem(
                f"all addresses of {self.bridge.subnet} are in use; configure a larger bridge_network_subnet"
            )
        for port in ports:
            if ":" in port.host_ip and port.host_ip != "::" and not self.bridge.subnet_ipv6:
                raise NetworkProblem(
                    f"port {port.label!r} is at {port.host_ip}, and only ports at IPv4 addresses can be mapped; choose "
                    "another host_network, or set bridge_network_subnet_ipv6"
                )
            if port.ignore_collision:
                self._check_free(port)
        mapped = self.planned(ports)
        lease = Lease(
            alloc_id=alloc_id,
            address=address,
            mappings=mapped,
            bridge=self.bridge,
            membership=membership,
            inherited=tuple(released[1:]),
            generation=namesakes[-1].generation + 1 if namesakes else 0,
        )
        if address in spare:
            self._disinherit(spare[address], address)
        self._store(lease)
        for at in (address, *lease.inherited):
            self._released.pop(at, None)
        self._last = self._last if kept else address
        return lease

    def _addresses_in_use(self) -> set[str]:
        return {address for lease in self._leases.values() for address in (lease.address, *lease.inherited)}

    def _namesakes(self, membership: Membership) -> list[Lease]:
        """The allocations that share its addresses over time, the newest last."""
        if not membership.name or membership.seal:
            return []
        found = (lease for lease in self._leases.values() if lease.membership.name == membership.name)
        return sorted(found, key=lambda lease: lease.generation)

    def _disinherit(self, lease: Lease, address: str) -> None:
        links.remove_inherited(lease, address)
        others = tuple(at for at in lease.inherited if at != address)
        self._store(msgspec.structs.replace(lease, inherited=others))

    def planned(self, ports: Collection[AllocatedPort]) -> tuple[PortMapping, ...]:
        """The mappings of a new allocation."""
        # other allocations are told the bridge's address in place of a node's loopback address
        for_bridge = [
            msgspec.structs.replace(port, host_ip=self.bridge.gateway)
            for port in ports
            if self._is_loopback_node and is_loopback(port.host_ip) and not port.loopback
        ]
        return tuple(dict.fromkeys(mappings([*ports, *for_bridge], everywhere=self._everywhere)))

    def mapped(self, alloc_id: str) -> tuple[PortMapping, ...] | None:
        """None if the allocation has no lease."""
        lease = self._leases.get(alloc_id)
        return lease.mappings if lease is not None else None

    def _follow_addresses(self, lease: Lease, ports: Collection[AllocatedPort]) -> None:
        """Ports that are mapped at one address of the node move with it."""
        addresses = {"", self.bridge.gateway, *LOCALHOST, *(port.host_ip for port in ports)}
        if ports and any(each.host_ip not in addresses for each in lease.mappings):
            self._store(msgspec.structs.replace(lease, mappings=mappings(ports, everywhere=False)))
            self._shown = set()

    def _check_free(self, port: AllocatedPort) -> None:
        """The scheduler counts only numbers, and has not checked this one."""
        address = self.planned([port])[0].host_ip
        for lease in self._leases.values():
            near = (each for each in lease.mappings if not address or each.host_ip in ("", address))
            if any(each.port == port.value and port.protocol in each.protocols for each in near):
                raise NetworkProblem(
                    f"port {port.value}/{port.protocol} is in use by allocation {lease.alloc_id}; choose another port"
                )

    def _isolate(self, changed: Iterable[Lease]) -> None:
        """Write the rules of all segments, if any of these allocations is in one."""
        if any(each.membership.segments for each in changed):
            self._rules = ""
            try:
                programs.nft(segment_rules(self.bridge, self._leases.values()))
            except NetworkProblem as problem:
                raise NetworkProblem(
                    f"segments need a kernel with nftables for bridges: {problem}"
                ) from problem

    def _seal(self, changed: Iterable[Lease], remaining: Collection[Lease]) -> None:
        """Write the rules inside all remaining allocations that share a seal with a changed one."""
        seals = {lease.membership.seal for lease in changed} - {""}
        for lease in remaining if seals else ():
            # after a reboot, the others get their namespace and their rules when they are attached
            if lease.membership.seal in seals and links.keep_name(lease):
                rules = seal_rules(lease, remaining, has_name_server=bool(self.dns_port))
                programs.nft(rules, namespace=namespace_name(self.bridge, lease.alloc_id))

    def _store(self, lease: Lease) -> None:
        directory = self._directory / lease.alloc_id
        private_directory(directory)
        replace_private_file(directory / _LEASE, msgspec.json.encode(lease))
        self._leases[lease.alloc_id] = lease

    def _mark(self, leases: Iterable[Lease], *, is_complete: bool) -> None:
        for lease in leases:
            inode = links.namespace_of(lease).stat().st_ino if is_complete else 0
            marked = msgspec.structs.replace(lease, is_complete=is_complete, namespace_inode=inode)
            if self._leases[lease.alloc_id].is_complete != is_complete:
                self._store(marked)
            # the lease of an older agent gets its inode without a write, which a full disk would refuse
            self._leases[lease.alloc_id] = marked

    def detach(self, alloc_ids: Iterable[str]) -> None:
        """Remove all that was made for allocations whose tasks have ended. Raises: NetworkProblem, OSError."""
        with self._lock:
            known = [each for each in dict.fromkeys(alloc_ids) if each in self._leases]
            if not known:
                return
            # first, because another job may get these addresses next
            remaining = [lease for lease in self._leases.values() if lease.alloc_id not in known]
            self._seal((self._leases[alloc_id] for alloc_id in known), remaining)
            for alloc_id in known:
                self._attached.pop(alloc_id, None)
                self._port_addresses.pop(alloc_id, None)
            links.disconnect(self.bridge, [self._leases[alloc_id] for alloc_id in known])
            ended = {each: self._leases.pop(each) for each in known}
            try:
                if self._leases:
                    self._change(fewer_ports(self.bridge, ended.values(), self._leases.values()))
                else:
                    self._clear()
            except NetworkProblem:
                self._leases.update(ended)
                raise
            mapped = (mapping for lease in ended.values() for mapping in lease.mappings)
            programs.forget_flows(self.bridge, (each.port for each in mapped if "udp" in each.protocols))
            # rules that stay behind admit nobody, and must not keep a lease that has never had them
            self._try(lambda: self._isolate(ended.values()))
            self._try(lambda: self._release(ended.values()))
            # last, so that an agent which starts after a crash repeats all of this
            for alloc_id in known:
                shutil.rmtree(self._directory / alloc_id)

    def _release(self, ended: Iterable[Lease]) -> None:
        """Give their addresses to their replacements, which may run already, or come after a restart of the agent."""
        named: dict[str, str] = {}
        for lease in ended:
            addresses = (lease.address, *lease.inherited)
            if namesakes := self._namesakes(lease.membership):
                self._bequeath(namesakes[-1], addresses)
            elif lease.membership.name and not lease.membership.seal:
                named |= dict.fromkeys(addresses, lease.membership.name)
        if named:
            self._released |= named
            replace_private_file(
                self._directory / _RELEASED, msgspec.json.encode((self.bridge.subnet, self._released))
            )

    def _bequeath(self, heir: Lease, addresses: Iterable[str]) -> None:
        # an agent that has crashed here may have passed them on already
        taken = self._addresses_in_use()
        inherited = (*heir.inherited, *(address for address in addresses if address not in taken))
        heir = msgspec.structs.replace(heir, inherited=inherited)
        self._store(heir)
        # first, so that no address is ever outside of its segment
        self._isolate([heir])
        links.add_inherited(heir)

    # what all allocations share

    def _make_bridge(self) -> None:
        """Make the bridge, unless it exists, and plug in what should be connected."""
        if has_link(self.bridge.name):
            return
        if problem := self._conflict():
            raise NetworkProblem(problem)
        programs.ip(bridge_links(self.bridge, str(self._directory)))
        self._try(lambda: networkd.release_new_bridge(self.bridge))
        kept = [lease.port for lease in self._leases.values() if has_link(lease.port)]
        plugs = [line for port in kept for line in plug(self.bridge, port)]
        programs.ip([*bridge_settings(self.bridge), *plugs])
        for sysctl in wanted_sysctls(self.bridge):
            kernel.switch_on(sysctl, self.bridge)
        programs.change_filter_rules(self.bridge, forwarding)

    def _clear(self) -> None:
        """Remove the bridge with everything that is still plugged in, and the rules."""
        links.remove_bridge(self.bridge)
        programs.nft(no_rules(self.bridge))
        # an agent that is gone may have left them; a kernel that refuses this has none
        with suppress(NetworkProblem):
            programs.nft(segment_rules(self.bridge, ()))
        self._shown = set()
        self._dns_blocker = None
        programs.change_filter_rules(self.bridge, no_forwarding)

    def _show(self) -> None:
        """Let the rules know all allocations that have come meanwhile."""
        new = [lease for alloc_id, lease in self._leases.items() if alloc_id not in self._shown]
        if new and self._shown:
            self._change(more_ports(self.bridge, new))
        elif new:
            self._replace()

    def _change(self, script: str) -> None:
        """Change the rules by this script. If another program has removed them, or if a port still leads to an
        allocation that is gone, all are replaced."""
        try:
            if script:
                self._rules = ""
                programs.nft(script)
            self._shown = set(self._leases)
        except NetworkProblem:
            self._replace()

    def _replace(self) -> None:
        programs.nft(ruleset(self.bridge, tuple(self._leases.values()), self.dns_port))
        self._shown = set(self._leases)
        self._rules = ""

    # over time

    def keep_only(self, alloc_ids: Collection[str]) -> None:
        """Remove the networks of all other allocations, and put back what the machine has lost of these."""
        self._try(lambda: self.detach(set(self._leases) - set(alloc_ids)))
        self.repair()

    def repair(self) -> None:
        """Put back what other programs have removed, and note what stays wrong."""
        if self.problem:
            return
        with self._lock:
            errors = self._repair() if self._leases else {}
            self._dns_blocker = None
            port_addresses = set[str]().union(*self._port_addresses.values())
        for drift, error in errors.items():
            if self._recurrences.is_new(drift):
                subject = f"network of allocation {drift.alloc_id}" if drift.alloc_id else "bridge network"
                log.warning("%s: %s; %s", subject, drift.what, error or "repaired")
        problems = self._recurrences.problems(errors)
        blockage = problems.pop("", "")
        # some builds of nft have no JSON
        with suppress(NetworkProblem, OSError):
            if self._leases and not blockage:
                blockage = why_blocked(port_addresses)
        self.blockage = blockage
        self.cut_off = problems

    def _repair(self) -> dict[Drift, str]:
        """Returns each difference with the error of its repair, or ""."""
        errors: dict[Drift, str] = {}

        def attempt(what: str, restore: Callable[[], bool | None]) -> None:
            """`restore` says whether anything was missing."""
            try:
                if restore():
                    errors[Drift(what)] = ""
            except (NetworkProblem, OSError) as error:
                errors[Drift(what)] = str(error)

        bridge = self.bridge
        # first, so that no member of a segment is connected without its rules
        attempt(f"the nftables rules of {bridge.name} are missing or changed", self._restore_rules)
        attempt(f"the bridge {bridge.name} is missing", self._restore_bridge)
        if has_link(bridge.name):
            devices = [bridge.name, *(lease.port for lease in self._leases.values())]
            self._try(lambda: networkd.release(bridge, networkd.managed(devices)))
            attempt(
                f"the interfaces of {bridge.name} cannot be read",
                lambda: errors.update(repair_links(bridge, self._leases, self._attached)),
            )
        attempt(
            f"the iptables rules that accept the packets of {bridge.name} are missing",
            lambda: programs.change_filter_rules(bridge, forwarding),
        )
        return errors

    def _restore_bridge(self) -> bool:
        was_missing = not has_link(self.bridge.name)
        self._make_bridge()
        return was_missing

    def _restore_rules(self) -> bool:
        """After a change of our own, all rules are written again, and what nft then lists is expected."""
        tables = [f"{family} {self.bridge.table}" for family in self.bridge.families]
        tables += segment_tables(self.bridge, self._leases.values())
        expected = self._rules
        if expected and programs.rules(tables) == expected:
            return False
        try:
            self._isolate(self._leases.values())
        finally:
            self._replace()
        self._rules = programs.rules(tables)
        if expected:
            mapped = (mapping for lease in self._leases.values() for mapping in lease.mappings)
            programs.forget_flows(
                self.bridge, (mapping.port for mapping in mapped if "udp" in mapping.protocols)
            )
        return bool(expected)

    def _try(self, work: Callable[[], None]) -> None:
        try:
            work()
        except (NetworkProblem, OSError) as error:
            log.error("networks of allocations: %s", error)

    async def watch(self, on_change: Callable[[], None]) -> None:
        """Repair for ever. Other programs flush rules, for example when a firewall is loaded again."""
        reported: tuple[str, str, dict[str, str]] = "", "", {}
        while True:
            if (self.blockage, self._overlap, self.cut_off) != reported:
                reported = self.blockage, self._overlap, self.cut_off
                on_change()
            await asyncio.sleep(_REPAIR_S)
            if not self.problem:
                await asyncio.to_thread(self.repair)
                self._overlap = "" if self._leases else await asyncio.to_thread(self._conflict)

    async def guard_segments(self) -> None:
        """Restore their rules as soon as another program removes them: until then, the segments are open."""
        if self.problem:
            return
        async with aclosing(rule_events.changes_of(table_name(self.bridge))) as changes:
            async for _ in changes:
                await asyncio.to_thread(self._try, self._restore_segments)

    def _restore_segments(self) -> None:
        with self._lock:
            tables = segment_tables(self.bridge, self._leases.values())
            if tables and not programs.tables().issuperset(tables):
                self._restore_rules()
                log.warning("bridge network: the nftables rules of the segments are missing; repaired")

    def close(self) -> None:
        """Let another agent have the bridge. The networks stay. Idempotent."""
        if self._claim is not None:
            self._claim.close()
            self._claim = None
