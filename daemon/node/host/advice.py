"""From facts about a machine to what its operator should change. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import ip_interface

from daemon.api.diagnosis import HostNote
from daemon.config.settings import AgentConfig
from daemon.model.networking.addresses import CONTAINER_BRIDGES, is_loopback, is_public, parse_ip
from daemon.node.host.firewalls import Firewalld, Traffic, Ufw
from daemon.node.network.firewall import IPTABLES_INPUT
from daemon.template.sources import Interface
from plugins.cgroups.detect import ENABLE_MEMORY
from plugins.fingerprint.cpu import ASSUMED_MHZ


@dataclass(frozen=True)
class Host:
    """The facts."""

    interfaces: Sequence[Interface]
    #: the one with the advertised address; None if the machine has lost that.
    own: Interface | None
    firewall: Ufw | Firewalld | None = None
    #: the chain that keeps allocations from the agent's name server, or "".
    dns_blocker: str = ""
    #: a route that overlaps the bridge's subnet, with its interface; or "".
    overlapping_route: str = ""
    #: Podman or CNI networks are in use, which, unlike Docker, do not open the firewall for their ports.
    needs_forwarding: bool = False
    #: the bridges of the default networks of the installed container engines, which may not exist yet.
    engine_bridges: Sequence[str] = ()
    lacks_memory_cgroup: bool = False
    enforces_selinux: bool = False
    #: the kernel does not tell the frequency of the cores, and the configuration does not either.
    assumes_cpu_frequency: bool = False
    #: what is wrong with encamp's own files and libraries.
    damage: str = ""
    #: the UDP port of the private network; 0 while that is off.
    tunnel_port: int = 0
    #: the interface through which routes and the mesh reach a node behind NAT, or "".
    tunnel_link: str = ""


def notes(host: Host, config: AgentConfig) -> Iterator[HostNote]:
    if host.damage:
        yield HostNote(text=host.damage, advice="`encamp help install` shows how to repair it.")
    if host.own is not None:
        yield from _address(host, host.own)
        if host.firewall is not None:
            yield from _firewall(host, host.own, host.firewall, config)
            if host.tunnel_port and config.client.enabled:
                yield from _tunnel(host, host.own, host.firewall, config)
    if not config.client.enabled:
        return
    if host.dns_blocker == IPTABLES_INPUT:
        bridge = config.client.bridge_network_name
        is_ufw = isinstance(host.firewall, Ufw)
        first = f"ufw delete allow in on {bridge}", f"ufw prepend allow in on {bridge}"
        yield HostNote(
            text="a firewall rule that denies the bridge's addresses keeps bridged tasks from resolving services",
            advice="Put a rule before it, and restart the agent:",
            commands=first if is_ufw else (f"iptables -I INPUT -i {bridge} -j ACCEPT",),
        )
    elif host.dns_blocker:
        rule = f"iifname {config.client.bridge_network_name} ct status dnat accept"
        yield HostNote(
            text=f"the nftables chain `{host.dns_blocker}` keeps bridged tasks from resolving services",
            advice="Add this rule, also to the file of your rules, and restart the agent:",
            commands=(f"nft insert rule {host.dns_blocker} {rule}",),
        )
    if host.overlapping_route:
        yield HostNote(
            text=f"the route {host.overlapping_route} overlaps {config.client.bridge_network_subnet}, "
            "which bridged tasks need",
            advice="Set `client.bridge_network_subnet` to a free range, and restart the agent.",
        )
    if host.lacks_memory_cgroup:
        yield HostNote(
            text="the memory cgroup is off, so exec and java cannot run, and containers get no memory limit",
            advice=f"To turn it on, {ENABLE_MEMORY}.",
        )
    if host.assumes_cpu_frequency:
        yield HostNote(
            text=f"the kernel does not tell the CPU's frequency, so each core counts as only {ASSUMED_MHZ:,} MHz",
            advice="To fit more work, set `client.cpu_total_compute` to the number of cores times their MHz, and "
            "restart the agent.",
        )
    if host.enforces_selinux:
        yield HostNote(
            text="SELinux is enforcing, and encamp labels only the directories that it has created",
            advice='For any other that containers mount, set `selinux_label = "z"` in the job\'s `volume_mount`, or '
            "run `chcon -R -t container_file_t DIR`.",
        )


def _is_shared(interface: Interface) -> bool:
    """Whether other machines can probably reach its address."""
    address = parse_ip(interface.address)
    if address is None or address.is_loopback or address.is_link_local:
        return False
    return not interface.name.startswith(CONTAINER_BRIDGES)


def _address(host: Host, own: Interface) -> Iterator[HostNote]:
    private = [each.address for each in host.interfaces if _is_shared(each) and not is_public(each.address)]
    if is_public(own.address) and private:
        yield HostNote(
            text=f"the public address {own.address} is advertised, although there is a private one, {private[0]}",
            advice="`encamp help hosts` shows how to keep a cluster in a private network.",
        )


def _firewall(
    host: Host, own: Interface, firewall: Ufw | Firewalld, config: AgentConfig
) -> Iterator[HostNote]:
    client = config.client
    bridge = Traffic(client.bridge_network_name, client.max_dynamic_port, client.bridge_network_subnet)

    def is_closed(traffic: Traffic) -> bool:
        return not any(rule.admits(traffic) for rule in firewall.rules)

    subnet = _private_subnet(own)
    ports = [config.ports.rpc, config.ports.serf, config.ports.raft] if config.server.enabled else []
    if client.enabled:
        ports += [client.min_dynamic_port, client.max_dynamic_port]
    if not is_loopback(own.address) and any(is_closed(Traffic(own.device, port, subnet)) for port in ports):
        yield HostNote(
            text=f"{firewall.name} keeps the cluster's other machines out",
            advice="If you trust that network, run:" if subnet else "With the ADDRESS of each of them, run:",
            commands=tuple(firewall.open_sources(own.device, subnet or "ADDRESS")),
        )
    if client.enabled and is_closed(bridge):
        yield HostNote(
            text=f"{firewall.name} blocks connections of bridged tasks, such as those to their own machine",
            advice="Run:",
            commands=tuple(firewall.open_interface(bridge.interface)),
        )
    # firewalld needs none: the engines put their bridges into zones that accept
    if client.enabled and isinstance(firewall, Ufw):
        closed_bridges = [name for name in host.engine_bridges if is_closed(Traffic(name, bridge.port))]
        if closed_bridges:
            yield HostNote(
                text="ufw blocks connections of containers outside the bridge, such as those to their own machine",
                advice="Run:",
                commands=tuple(line for name in closed_bridges for line in firewall.open_engine_bridge(name)),
            )
    if client.enabled and host.needs_forwarding and isinstance(firewall, Ufw) and not firewall.forwards:
        yield HostNote(
            text="ufw keeps other machines from the ports that Podman or CNI plugins publish",
            advice="If you trust that network, run:" if subnet else "With the ADDRESS of each of them, run:",
            commands=(f"ufw route allow in on {own.device} from {subnet or 'ADDRESS'}",),
        )
    uplink = next((each.device for each in host.interfaces if each.is_default), own.device)
    closed = [
        port for port in _public_ports(config) if is_closed(Traffic(uplink, port, is_from_everybody=True))
    ]
    if closed:
        yield HostNote(
            text=f"{firewall.name} keeps the clients of routes or of the API out",
            advice="Run:",
            commands=tuple(firewall.open_ports(uplink, closed)),
        )


def _tunnel(host: Host, own: Interface, firewall: Ufw | Firewalld, config: AgentConfig) -> Iterator[HostNote]:
    peers = Traffic(own.device, host.tunnel_port, _private_subnet(own), protocol="udp")
    if not any(rule.admits(peers) for rule in firewall.rules):
        yield HostNote(
            text=f"{firewall.name} closes the UDP port of the private network",
            advice="Run:",
            commands=tuple(firewall.open_ports(own.device, [host.tunnel_port], "udp")),
        )
    # the agent itself opens ufw, whose rules are in iptables
    if host.tunnel_link and isinstance(firewall, Firewalld):
        of_routes = Traffic(host.tunnel_link, config.client.max_dynamic_port, is_from_everybody=True)
        if not any(rule.admits(of_routes) for rule in firewall.rules):
            yield HostNote(
                text="firewalld keeps routes from reaching tasks in host mode through the private network",
                advice="Run:",
                commands=tuple(firewall.open_interface(host.tunnel_link)),
            )


def _private_subnet(own: Interface) -> str:
    """ "" if strangers share it, or if the address says nothing about those of the other machines."""
    if is_public(own.address) or own.prefix is None:
        return ""
    subnet = ip_interface(f"{own.address}/{own.prefix}").network
    return str(subnet) if subnet.num_addresses > 1 else ""


def _public_ports(config: AgentConfig) -> list[int]:
    ingress = config.client.ingress
    ports = [ingress.http_port, ingress.https_port] if config.client.enabled and ingress.enabled else []
    if config.acl.enabled and config.tls.auto and is_public(config.http.address):
        ports.append(config.ports.http)
    return ports
